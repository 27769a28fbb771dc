//! Finds a changed byte by a CRC-32. The CRC is linear: its error depends only on the changed bits
//! and on their distance from the end, not on the bytes around them. So one pass over the offsets
//! finds every single byte whose change explains the error.

/// A correction of one byte: its offset, and the bits to flip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Flip {
    pub(super) at: usize,
    pub(super) bits: u8,
}

const POLYNOMIAL: u32 = 0xedb8_8320;

/// The contribution of one byte to the CRC, by its value.
const TABLE: [u32; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = byte as u32;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 1 == 1 { crc >> 1 ^ POLYNOMIAL } else { crc >> 1 };
            bit += 1;
        }
        #[expect(clippy::indexing_slicing, reason = "at compile time, below 256")]
        {
            table[byte] = crc;
        }
        byte += 1;
    }
    table
};

/// Index into `TABLE` by the highest byte of an entry. Each highest byte occurs once.
const BY_HIGHEST_BYTE: [u8; 256] = {
    let mut inverse = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        #[expect(clippy::indexing_slicing, reason = "at compile time, below 256")]
        {
            inverse[(TABLE[byte] >> 24) as usize] = byte as u8;
        }
        byte += 1;
    }
    inverse
};

/// Finds the single bytes whose change makes `length` bytes match their CRC. `syndrome` is the CRC
/// of the bytes, XOR the stored one.
pub(super) fn changed_bytes(syndrome: u32, length: usize) -> impl Iterator<Item = Flip> {
    let mut off_by = syndrome;
    (0..length).rev().filter_map(move |at| {
        let bits = BY_HIGHEST_BYTE.get((off_by >> 24) as usize).copied().unwrap_or_default();
        let own = TABLE.get(usize::from(bits)).copied().unwrap_or_default();
        let flip = (bits != 0 && own == off_by).then_some(Flip { at, bits });
        // Runs the CRC backwards by one byte, to get the error at the previous offset.
        off_by = (off_by ^ own) << 8 | u32::from(bits);
        flip
    })
}

/// Finds the changed byte of the stored CRC itself, if exactly one changed.
pub(super) fn changed_in_crc(syndrome: u32) -> Option<Flip> {
    let bytes = syndrome.to_le_bytes();
    let mut changed = bytes.iter().enumerate().filter(|(_, bits)| **bits != 0);
    let (at, bits) = changed.next()?;
    changed.next().is_none().then_some(Flip { at, bits: *bits })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::seeded::cases(256))]

        #[test]
        fn a_changed_byte_is_found(
            bytes in proptest::collection::vec(any::<u8>(), 1..500),
            at: proptest::sample::Index,
            bits in 1..=255_u8,
        ) {
            let stored = crc32fast::hash(&bytes);
            let at = at.index(bytes.len());
            let mut changed = bytes;
            changed[at] ^= bits;
            let found: Vec<_> =
                changed_bytes(crc32fast::hash(&changed) ^ stored, changed.len()).collect();
            prop_assert!(found.contains(&Flip { at, bits }), "{found:?}");
        }
    }

    #[test]
    fn a_changed_byte_of_the_crc_is_found_and_two_are_not_guessed() {
        assert_eq!(changed_in_crc(0x0000_4000), Some(Flip { at: 1, bits: 0x40 }));
        assert_eq!(changed_in_crc(0x0100_4000), None);
        assert_eq!(changed_in_crc(0), None);
    }
}
