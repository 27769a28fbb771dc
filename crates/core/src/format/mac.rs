//! The MAC of protected stores: the tag of AES-256-GCM-SIV (RFC 8452) for an empty plaintext.
//!
//! Each file uses a single nonce, so the RFC's subkeys are derived once per file. This is safe only because
//! GCM-SIV resists nonce reuse. GMAC or Poly1305 would leak their key when a crash or a restore reuses an
//! offset.

use std::fmt;

use aes::cipher::{BlockCipherEncrypt, KeyInit};
use aes::{Aes256Enc, Block};

use super::polyval::Hasher;
use crate::integrity::FileKey;

/// Bytes of a MAC.
pub(crate) const MAC_LEN: usize = 16;

pub(crate) type Tag = [u8; MAC_LEN];

/// The kind of structure that a MAC covers. The number is part of the MAC's input, so one kind of structure
/// cannot be substituted for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MacDomain {
    HeaderPage = 0,
    FrameHeader = 1,
    Definition = 2,
    Record = 3,
    PurgeStubs = 4,
    Frame = 5,
    /// A part of a file that is derived from the log.
    Derived = 6,
    /// The outlines of the records in a block of a cold segment.
    Outlines = 7,
}

/// Computes the MACs of one file.
pub(crate) struct Mac {
    hasher: Hasher,
    cipher: Aes256Enc,
    nonce: u128,
}

impl Mac {
    pub(crate) fn new(key: &FileKey, salt: [u8; 8]) -> Self {
        Self::with_nonce(key, u64::from_le_bytes(salt).into())
    }

    /// `nonce` has the RFC's twelve bytes, little-endian.
    fn with_nonce(key: &FileKey, nonce: u128) -> Self {
        let mut blocks =
            [0, 1, 2, 3, 4, 5].map(|nth| Block::from((nonce << 32 | nth).to_le_bytes()));
        Aes256Enc::new(&key.0.into()).encrypt_blocks(&mut blocks);
        let (mut for_hash, mut for_cipher) = ([0; 16], [0; 32]);
        let halves = blocks.iter().flat_map(|block| block.iter().take(8));
        for_hash.iter_mut().chain(&mut for_cipher).zip(halves).for_each(|(to, from)| *to = *from);
        Self { hasher: Hasher::new(for_hash), cipher: Aes256Enc::new(&for_cipher.into()), nonce }
    }

    /// The MAC of a structure at an offset of the file.
    #[inline]
    pub(crate) fn of(&self, of: MacDomain, offset: u64, bytes: &[u8]) -> Tag {
        let mut tags = [self.begin(of, offset, bytes)];
        self.finish(&mut tags);
        let [tag] = tags;
        tag
    }

    /// The hashing step of [`Mac::of`]. The result is not yet a MAC, and must stay secret.
    #[inline]
    pub(crate) fn begin(&self, of: MacDomain, offset: u64, bytes: &[u8]) -> Tag {
        let location = (u128::from(offset) | (of as u128) << 64).to_le_bytes();
        let bits = (8 * (location.len() + bytes.len()) as u128).to_le_bytes();
        let (blocks, partial) = bytes.as_chunks();
        let last: &[Tag] =
            if partial.is_empty() { &[bits] } else { &[padded_end(bytes, partial.len()), bits] };
        self.tag_input(self.hasher.hash(location, blocks, last))
    }

    /// The encryption step of [`Mac::of`], for a batch. Encrypting many blocks takes hardly longer than one.
    #[inline]
    pub(crate) fn finish(&self, begun: &mut [Tag]) {
        self.cipher.encrypt_blocks(Block::cast_slice_from_core_mut(begun));
    }

    /// Whether a structure has this MAC.
    #[inline]
    pub(crate) fn holds(&self, of: MacDomain, offset: u64, bytes: &[u8], tag: &[u8]) -> bool {
        is_same(self.of(of, offset, bytes), tag)
    }

    /// Returns the block that is encrypted to turn a hash into a tag.
    #[inline]
    fn tag_input(&self, hash: Tag) -> Tag {
        ((u128::from_le_bytes(hash) ^ self.nonce) & u128::MAX >> 1).to_le_bytes()
    }
}

/// The last `count` bytes, 1 to 15, padded with zeros.
#[inline]
fn padded_end(bytes: &[u8], count: usize) -> Tag {
    let end = match bytes.last_chunk() {
        Some(last) => u128::from_le_bytes(*last) >> (8 * (MAC_LEN - count)),
        None => bytes.iter().rev().fold(0, |end, byte| end << 8 | u128::from(*byte)),
    };
    end.to_le_bytes()
}

/// Compares a computed MAC with a stored one in constant time.
#[inline]
pub(crate) fn is_same(own: Tag, stored: &[u8]) -> bool {
    let difference = |stored| u128::from_le_bytes(own) ^ u128::from_le_bytes(stored);
    Tag::try_from(stored).is_ok_and(|stored| std::hint::black_box(difference(stored)) == 0)
}

impl fmt::Debug for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Mac")
    }
}

/// Computes the MACs of a file that is derived from the whole log. Such a file does not record which key it
/// uses, so a check tries all of them.
#[derive(Debug)]
pub(crate) struct DerivedMacs {
    first: Mac,
    older: Vec<Mac>,
}

impl DerivedMacs {
    /// `None` if there is no key.
    pub(crate) fn new(keys: &[FileKey], salt: [u8; 8]) -> Option<Self> {
        let mut macs = keys.iter().map(|key| Mac::new(key, salt));
        Some(Self { first: macs.next()?, older: macs.collect() })
    }

    /// The MAC of bytes at an offset, under the first key.
    pub(crate) fn of(&self, offset: u64, bytes: &[u8]) -> Tag {
        self.first.of(MacDomain::Derived, offset, bytes)
    }

    /// Whether bytes at an offset have this MAC under any key.
    pub(crate) fn holds(&self, offset: u64, bytes: &[u8], tag: &[u8]) -> bool {
        let mut macs = std::iter::once(&self.first).chain(&self.older);
        macs.any(|mac| mac.holds(MacDomain::Derived, offset, bytes, tag))
    }
}

#[cfg(test)]
mod tests {
    use aes_gcm_siv::{AeadInOut, Aes256GcmSiv};
    use proptest::prelude::*;

    use super::*;

    /// The vectors of RFC 8452, appendix C.2, that have no plaintext.
    #[test]
    fn the_tags_of_the_rfc_come_out() {
        let vectors: [([u128; 2], u128, u128); 2] = [
            ([1 << 120, 0], 3 << 88, 0x07f5_f416_9bbf_55a8_400c_d47e_a6fd_400f),
            (
                [
                    0xe660_21d5_eb8e_4f40_66d4_adb9_c335_60e4,
                    0xf46e_44bb_3da0_015c_94f7_0887_3686_4200,
                ],
                0xe0ea_f528_4d88_4a0e_77d3_1646,
                0x169f_bb2f_bf38_9a99_5f63_90af_2222_8a62,
            ),
        ];
        for (key, nonce, tag) in vectors {
            let key = FileKey(key.map(u128::to_be_bytes).concat().try_into().unwrap());
            let mac = Mac::with_nonce(&key, (nonce << 32).swap_bytes());
            let mut tags = [mac.tag_input(mac.hasher.hash([0; 16], &[], &[]))];
            mac.finish(&mut tags);
            assert_eq!(tags, [tag.to_be_bytes()]);
        }
    }

    proptest! {
        #![proptest_config(crate::seeded::cases(256))]

        #[test]
        fn another_implementation_makes_the_same_tags(
            key: [u8; 32],
            salt: [u8; 8],
            offset: u64,
            bytes in prop::collection::vec(any::<u8>(), 0..1200),
        ) {
            let nonce: [u8; 12] = [&salt[..], &[0; 4]].concat().try_into().unwrap();
            let data = [&offset.to_le_bytes()[..], &3_u64.to_le_bytes(), &bytes].concat();
            let theirs = Aes256GcmSiv::new(&key.into())
                .encrypt_inout_detached(&nonce.into(), &data, (&mut [0_u8; 0][..]).into())
                .unwrap();
            let mac = Mac::new(&FileKey(key), salt);
            prop_assert!(mac.holds(MacDomain::Record, offset, &bytes, &theirs));
            prop_assert!(!mac.holds(MacDomain::Frame, offset, &bytes, &theirs));
            prop_assert!(!mac.holds(MacDomain::Record, offset ^ 8, &bytes, &theirs));
            prop_assert!(!mac.holds(MacDomain::Record, offset, &bytes, &theirs[..15]));
        }
    }
}
