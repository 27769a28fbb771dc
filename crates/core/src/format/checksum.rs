//! Checksums of segments: CRC-32 (IEEE 802.3, reflected, as in zlib), salted with the segment and the offset.
//! Because of the salt, intact bytes do not match in another file, at another offset or inside a payload.
//!
//! A protected segment stores a MAC beside each CRC. A *piece* is a definition, a record or a block of purge
//! stubs in its stored form: the CRC, the content and, in a protected segment, the MAC. The CRC covers the MAC.

use std::sync::Arc;

use super::mac::{MAC_LEN, Mac, MacDomain};
use crate::codec::{patch, u32_at};
use crate::integrity::FileKey;

pub(crate) use crate::codec::{CRC_LEN, crc_of as plain};

/// Computes the checksums of one segment.
#[derive(Debug, Clone)]
pub(crate) struct Checksum {
    salted: crc32fast::Hasher,
    /// Bytes of each MAC; 0 in a segment without any.
    mac_len: usize,
    /// `None` if there are no MACs, or no key to check them with.
    keyed: Option<Arc<(FileKey, Mac)>>,
}

impl Checksum {
    pub(crate) fn new(salt: [u8; 8]) -> Self {
        let mut salted = crc32fast::Hasher::new();
        salted.update(&salt);
        Self { salted, mac_len: 0, keyed: None }
    }

    /// Creates the checksum of a protected segment. Without the key, MACs are skipped.
    pub(crate) fn protected(salt: [u8; 8], key: Option<FileKey>) -> Self {
        let keyed = key.map(|key| {
            let mac = Mac::new(&key, salt);
            Arc::new((key, mac))
        });
        Self { mac_len: MAC_LEN, keyed, ..Self::new(salt) }
    }

    /// Returns a copy that checks only CRCs.
    pub(crate) fn without_key(&self) -> Self {
        Self { keyed: None, ..self.clone() }
    }

    /// Bytes of each MAC; 0 in a segment without any.
    #[inline]
    pub(crate) fn mac_len(&self) -> usize {
        self.mac_len
    }

    /// Computes the segment's MACs, if they are checked.
    #[inline]
    pub(crate) fn mac(&self) -> Option<&Mac> {
        self.keyed.as_deref().map(|(_, mac)| mac)
    }

    /// The key of the segment and its indexes, if MACs are checked.
    pub(crate) fn keys(&self) -> &[FileKey] {
        self.keyed.as_deref().map_or(&[], |(key, _)| std::slice::from_ref(key))
    }

    /// Fills in the MAC and the CRC of a piece that has its final offset.
    pub(crate) fn finish(&self, of: MacDomain, offset: u64, piece: &mut [u8]) {
        if let Some(mac) = self.mac()
            && let Some((rest, tag)) = piece.split_last_chunk_mut()
        {
            *tag = mac.of(of, offset, rest.get(CRC_LEN..).unwrap_or_default());
        }
        self.put_crc(offset, piece);
    }

    /// Fills in and returns the CRC of an otherwise complete piece.
    #[inline]
    pub(crate) fn put_crc(&self, offset: u64, piece: &mut [u8]) -> u32 {
        let crc = self.of(offset, piece.get(CRC_LEN..).unwrap_or_default());
        patch(piece, 0, &crc.to_le_bytes());
        crc
    }

    /// Whether a piece is intact. If MACs are checked, the MAC alone decides.
    #[inline]
    pub(crate) fn holds(&self, of: MacDomain, offset: u64, piece: &[u8]) -> bool {
        let Some(mac) = self.mac() else { return self.matches_crc(offset, piece) };
        let parts = piece.get(CRC_LEN..).and_then(<[u8]>::split_last_chunk::<MAC_LEN>);
        parts.is_some_and(|(bytes, tag)| mac.holds(of, offset, bytes, tag))
    }

    /// Whether a piece matches its CRC.
    #[inline]
    pub(crate) fn matches_crc(&self, offset: u64, piece: &[u8]) -> bool {
        piece.get(CRC_LEN..).is_some_and(|rest| u32_at(piece, 0) == self.of(offset, rest))
    }

    /// The reason to report for a piece that failed its check. `what` names the piece.
    #[cold]
    pub(crate) fn fault(&self, what: &str, offset: u64, piece: &[u8]) -> String {
        if self.matches_crc(offset, piece) {
            format!("{what} matches its CRC but not its MAC")
        } else {
            format!("{what} does not match its CRC")
        }
    }

    /// Starts a checksum of the bytes at `offset` of the segment. It covers the salt, the offset as
    /// u64, and the bytes.
    #[inline]
    pub(crate) fn at(&self, offset: u64) -> Crc {
        let mut hasher = self.salted.clone();
        hasher.update(&offset.to_le_bytes());
        Crc(hasher)
    }

    /// The checksum of bytes at an offset of the segment.
    #[inline]
    pub(crate) fn of(&self, offset: u64, bytes: &[u8]) -> u32 {
        let mut crc = self.at(offset);
        crc.update(bytes);
        crc.finalize()
    }
}

/// A checksum that is being computed.
#[derive(Debug)]
pub(crate) struct Crc(crc32fast::Hasher);

impl Crc {
    #[inline]
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    #[inline]
    pub(crate) fn finalize(self) -> u32 {
        // A fuzzer cannot guess checksums, so for fuzzing all of them are equal.
        if cfg!(fuzzing) { 0 } else { self.0.finalize() }
    }
}
