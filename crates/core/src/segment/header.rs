//! The first page of a segment's file.

use super::{ELSEWHERE, NO_HEADER};
use crate::chain;
use crate::codec::{Reader, patch, put_u32, put_u64};
use crate::format::checksum::Checksum;
use crate::format::correction;
use crate::format::mac::{MAC_LEN, MacDomain, Tag};
use crate::host::Host;
use crate::integrity::{Integrity, KeyId};

/// Bytes of the header page; the first frame starts after it.
pub(crate) const HEADER_PAGE: u64 = 4096;
/// The format of a segment, which is the same in all formats of a store.
const FORMAT: u32 = 1;
/// First bytes of every segment.
const MAGIC: [u8; 8] = *b"TETRALOG";
/// Feature: content was removed from the file, and some records are purge stubs.
const COMPACTED: u64 = 1;
/// Feature: purged events may have no record, or one that names their facts, and the file may represent
/// several segments.
const THINNED: u64 = 2;
/// Feature: a repair has written the file, which may have stubs of lost events.
const SALVAGED: u64 = 4;
/// Feature: a MAC is stored beside every CRC.
const PROTECTED: u64 = 8;
/// The features that this release supports. A reader must support all incompatible features, and a
/// writer the read-compatible ones too. Both may ignore the third feature word.
const INCOMPATIBLE_KNOWN: u64 = COMPACTED | THINNED | SALVAGED | PROTECTED;
const READ_COMPATIBLE_KNOWN: u64 = 0;

/// Offsets in the page of the generation, of the fields of a protected segment, and of its MAC.
const GENERATION_AT: usize = 72;
const PROTECTION_AT: usize = 120;
const MAC_AT: usize = 136;
/// Bytes of the page that have fields.
pub(crate) const FIELDS_LEN: usize = MAC_AT + MAC_LEN;

/// The fields of a protected segment's header page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Protected {
    pub(crate) key_id: KeyId,
    /// When the file was created, every event at or after this position had a MAC.
    pub(crate) from: u64,
    /// The page's MAC.
    mac: Tag,
}

/// The content of a header page.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a feature of its own")]
pub(crate) struct SegmentHeader {
    pub(crate) store_id: [u8; 16],
    pub(crate) number: u64,
    /// The number of the first segment that the file represents. It equals `number` unless
    /// compaction has merged segments.
    pub(crate) first_number: u64,
    pub(crate) generation: u64,
    pub(crate) base_position: u64,
    /// Number of the segment's first frame among all frames of the log.
    pub(crate) base_log_index: u64,
    /// A random value that is mixed into every CRC of the file.
    pub(crate) salt: [u8; 8],
    /// Microseconds since 1970.
    pub(crate) created_us: u64,
    /// Whether content of events was removed from the file.
    pub(crate) is_compacted: bool,
    /// Whether purged events may have no record, or one that names their facts.
    pub(crate) is_thinned: bool,
    /// Whether the file may have stubs of lost events, and frames whose time is an estimate.
    pub(crate) is_salvaged: bool,
    /// Set for a format of a newer version, which older versions may read but not append to.
    pub(crate) read_only: bool,
    /// `None` in a segment without MACs.
    pub(crate) protected: Option<Protected>,
}

/// The first page of a segment's file, as it was found.
#[derive(Debug)]
pub(crate) enum HeaderPage {
    /// Zeros: a spare that was never used.
    Zero,
    /// A header of a format that this version reads.
    Whole(SegmentHeader),
    /// A header of a format that this version must not touch.
    Newer(String),
    /// No header at all, or a damaged one.
    Damaged(&'static str),
}

impl HeaderPage {
    /// The reason why a page is no usable header.
    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::Zero => NO_HEADER,
            Self::Damaged(reason) => reason,
            Self::Newer(reason) => reason,
            Self::Whole(_) => ELSEWHERE,
        }
    }
}

impl SegmentHeader {
    /// The header of a log's first segment.
    pub(crate) fn first(store_id: [u8; 16], host: &dyn Host) -> Self {
        let mut salt = [0; 8];
        host.random(&mut salt);
        Self {
            store_id,
            number: 1,
            first_number: 1,
            generation: 1,
            base_position: 0,
            base_log_index: 0,
            salt,
            created_us: host.unix_ns() / 1000,
            is_compacted: false,
            is_thinned: false,
            is_salvaged: false,
            read_only: false,
            protected: None,
        }
    }

    /// Completes the header of a new file, whose other fields must be final. If there are keys, the
    /// first one protects the file. `from` is the log's protection watermark.
    pub(crate) fn protected_by(mut self, integrity: Option<&Integrity>, from: u64) -> Self {
        let key_id = integrity.map(|integrity| integrity.keys().first().id());
        let from = from.min(self.base_position);
        self.protected = key_id.map(|key_id| Protected { key_id, from, mac: Tag::default() });
        if let Some(mac) = self.checksum(integrity).mac() {
            let mac = mac.of(MacDomain::HeaderPage, 0, &mac_input(&self.encode()));
            self.protected = self.protected.map(|protected| Protected { mac, ..protected });
        }
        self
    }

    /// Returns the checksum calculator for the segment. If its key is not in the key ring, no MAC
    /// will match.
    pub(crate) fn checksum(&self, integrity: Option<&Integrity>) -> Checksum {
        let Some(Protected { key_id, .. }) = self.protected else {
            return Checksum::new(self.salt);
        };
        let key = integrity.map(|integrity| {
            let keys = integrity.keys();
            integrity.file_key(keys.find(key_id).unwrap_or(keys.first()), self.store_id)
        });
        Checksum::protected(self.salt, key)
    }

    /// Whether the page of a segment with these checksums matches its MAC, if that is checked.
    pub(crate) fn is_authentic(page: &[u8], checksum: &Checksum) -> bool {
        let tag = page.get(MAC_AT..FIELDS_LEN).unwrap_or_default();
        checksum.mac().is_none_or(|mac| mac.holds(MacDomain::HeaderPage, 0, &mac_input(page), tag))
    }

    /// Whether the header belongs to this store, and has the number and generation in the file's
    /// `name`.
    pub(crate) fn belongs_to(&self, store_id: &[u8; 16], name: (u64, u64)) -> bool {
        self.store_id == *store_id && (self.number, self.generation) == name
    }

    /// Whether the file represents the segment with a number.
    pub(crate) fn stands_for(&self, number: u64) -> bool {
        (self.first_number..=self.number).contains(&number)
    }

    /// Whether this is the header of the segment right after another one.
    pub(crate) fn follows(&self, before: &Self) -> bool {
        self.first_number == before.number + 1
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER_PAGE as usize);
        out.extend_from_slice(&MAGIC);
        put_u32(&mut out, FORMAT);
        put_u32(&mut out, HEADER_PAGE as u32);
        let incompatible = [
            (self.is_compacted, COMPACTED),
            (self.is_thinned, THINNED),
            (self.is_salvaged, SALVAGED),
            (self.protected.is_some(), PROTECTED),
        ]
        .into_iter()
        .fold(0, |all, (is_set, feature)| all | if is_set { feature } else { 0 });
        for features in [incompatible, 0, 0] {
            put_u64(&mut out, features);
        }
        put_u32(&mut out, chain::ALGORITHM);
        put_u32(&mut out, 0);
        out.extend_from_slice(&self.store_id);
        put_u64(&mut out, self.number);
        put_u64(&mut out, self.generation);
        put_u64(&mut out, self.base_position);
        put_u64(&mut out, self.base_log_index);
        out.extend_from_slice(&self.salt);
        put_u64(&mut out, self.created_us);
        if self.first_number != self.number {
            put_u64(&mut out, self.first_number);
        }
        if let Some(Protected { key_id, from, mac }) = self.protected {
            out.resize(PROTECTION_AT, 0);
            out.extend_from_slice(&key_id);
            put_u64(&mut out, from);
            out.extend_from_slice(&mac);
        }
        out.resize(HEADER_PAGE as usize, 0);
        let end = out.len() - 4;
        let crc = crate::format::checksum::plain(out.get(..end).unwrap_or_default());
        patch(&mut out, end, &crc.to_le_bytes());
        out
    }

    /// Decodes a header page of exactly [`HEADER_PAGE`] bytes. It checks the CRC first, then
    /// whether the format and features are supported.
    pub(crate) fn decode(page: &[u8]) -> HeaderPage {
        if page.iter().all(|byte| *byte == 0) {
            return HeaderPage::Zero;
        }
        let end = HEADER_PAGE as usize - 4;
        if page.get(..8) != Some(&MAGIC[..]) {
            return HeaderPage::Damaged("the header page does not start with the magic bytes");
        }
        if crate::codec::u32_at(page, end)
            != crate::format::checksum::plain(page.get(..end).unwrap_or_default())
        {
            return HeaderPage::Damaged("the header page does not match its CRC");
        }
        Self::fields(page).unwrap_or(HeaderPage::Damaged("the header page is cut off"))
    }

    /// Corrects a changed byte of a page. Returns the header, and the page as it was written.
    pub(super) fn correct(page: &[u8]) -> Option<(Self, Vec<u8>)> {
        let mut ways = correction::correct_bytes(page).into_iter();
        ways.find_map(|page| Some((Self::decode_whole(&page)?, page)))
    }

    /// The header of a page that holds a usable one.
    pub(crate) fn decode_whole(page: &[u8]) -> Option<Self> {
        match Self::decode(page) {
            HeaderPage::Whole(header) => Some(header),
            _ => None,
        }
    }

    /// Reads the first [`FIELDS_LEN`] bytes of a page, and checks no CRC.
    pub(crate) fn fields(page: &[u8]) -> Option<HeaderPage> {
        let mut reader = Reader::new(page.get(8..)?);
        let format = reader.u32()?;
        let page_len = reader.u32()?;
        let incompatible = reader.u64()?;
        let read_compatible = reader.u64()?;
        let _compatible = reader.u64()?;
        let algorithm = reader.u32()?;
        let _zero = reader.u32()?;
        if format != FORMAT || u64::from(page_len) != HEADER_PAGE {
            return Some(HeaderPage::Newer(format!(
                "format {format} is newer than {FORMAT}, which this version reads"
            )));
        }
        if incompatible & !INCOMPATIBLE_KNOWN != 0 || algorithm != chain::ALGORITHM {
            return Some(HeaderPage::Newer(format!(
                "it uses features (0x{incompatible:x}, chain algorithm {algorithm}) that this version \
                 does not know"
            )));
        }
        let store_id = reader.array()?;
        let (number, generation) = (reader.u64()?, reader.u64()?);
        let (base_position, base_log_index) = (reader.u64()?, reader.u64()?);
        let (salt, created_us) = (reader.array()?, reader.u64()?);
        let first_number = match reader.u64()? {
            first if (1..number).contains(&first) && incompatible & THINNED != 0 => first,
            _ => number,
        };
        let protected =
            Protected { key_id: reader.array()?, from: reader.u64()?, mac: reader.array()? };
        Some(HeaderPage::Whole(Self {
            store_id,
            number,
            first_number,
            generation,
            base_position,
            base_log_index,
            salt,
            created_us,
            is_compacted: incompatible & COMPACTED != 0,
            is_thinned: incompatible & THINNED != 0,
            is_salvaged: incompatible & SALVAGED != 0,
            read_only: read_compatible & !READ_COMPATIBLE_KNOWN != 0,
            protected: (incompatible & PROTECTED != 0).then_some(protected),
        }))
    }
}

/// Returns the bytes that a page's MAC covers. The generation is excluded, so that a backup can
/// change it without the key.
fn mac_input(page: &[u8]) -> Vec<u8> {
    let mut covered = page.get(..HEADER_PAGE as usize - 4).unwrap_or_default().to_vec();
    patch(&mut covered, GENERATION_AT, &[0; 8]);
    patch(&mut covered, MAC_AT, &Tag::default());
    covered
}
