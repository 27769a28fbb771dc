//! Encodes and decodes little-endian integers and LEB128. Reading never passes the end of the
//! bytes, and never allocates by a length that was read.

pub(crate) const CRC_LEN: usize = 4;

/// The checksum of bytes that belong to no segment. It has no salt.
pub(crate) fn crc_of(bytes: &[u8]) -> u32 {
    // A fuzzer cannot guess checksums, so for fuzzing all of them are equal.
    if cfg!(fuzzing) { 0 } else { crc32fast::hash(bytes) }
}

/// Reads untrusted bytes from their start. Every method returns `None` instead of passing the end.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(crate) fn remaining(&self) -> usize {
        self.rest.len()
    }

    pub(crate) fn rest(self) -> &'a [u8] {
        self.rest
    }

    #[inline]
    pub(crate) fn take(&mut self, n: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(n)?;
        self.rest = rest;
        Some(taken)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk::<N>()?;
        self.rest = rest;
        Some(*taken)
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    #[inline]
    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    #[inline]
    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub(crate) fn f64(&mut self) -> Option<f64> {
        self.array().map(f64::from_le_bytes)
    }

    /// Reads an unsigned LEB128 integer of at most ten bytes. It must be in its shortest form, so
    /// that a value has one encoding.
    #[expect(clippy::inline_always, reason = "a record has seven, and their calls slow scans down")]
    #[inline(always)]
    pub(crate) fn varint(&mut self) -> Option<u64> {
        match self.rest.first_chunk::<8>() {
            Some(bytes) => match short_varint(u64::from_le_bytes(*bytes)) {
                Some((value, length)) => self.take(length).map(|_| value),
                None => self.long_varint(),
            },
            None => self.long_varint(),
        }
    }

    /// Reads a varint byte by byte, if it is long or stands near the end of the bytes.
    #[cold]
    fn long_varint(&mut self) -> Option<u64> {
        let first = self.u8()?;
        if first < 0x80 {
            return Some(u64::from(first));
        }
        let mut value = u64::from(first & 0x7f);
        let mut shift = 7;
        loop {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                return None;
            }
            value |= bits << shift;
            if byte < 0x80 {
                return (byte != 0).then_some(value);
            }
            shift += 7;
            if shift > 63 {
                return None;
            }
        }
    }

    /// Reads a u32 length and that number of bytes.
    pub(crate) fn bytes32(&mut self) -> Option<&'a [u8]> {
        let len = self.u32()? as usize;
        self.take(len)
    }
}

/// Decodes the varint at the low end of eight bytes, and returns its value and length.
///
/// Returns `None` if it is longer or not in its shortest form. All bytes are decoded at once: the
/// groups of seven bits are joined to pairs, the pairs to fours, and the fours to the value.
#[expect(clippy::inline_always, reason = "it is the body of `Reader::varint`")]
#[inline(always)]
fn short_varint(bytes: u64) -> Option<(u64, usize)> {
    let ends = !bytes & 0x8080_8080_8080_8080;
    let length = ends.trailing_zeros() / 8 + 1;
    if length > 8 {
        return None;
    }
    let own = bytes & (u64::MAX >> (64 - 8 * length));
    if length > 1 && own >> (8 * (length - 1)) == 0 {
        return None;
    }
    let x = own & 0x7f7f_7f7f_7f7f_7f7f;
    let x = (x & 0x007f_007f_007f_007f) | (x & 0x7f00_7f00_7f00_7f00) >> 1;
    let x = (x & 0x0000_3fff_0000_3fff) | (x & 0x3fff_0000_3fff_0000) >> 2;
    let x = (x & 0x0000_0000_0fff_ffff) | (x & 0x0fff_ffff_0000_0000) >> 4;
    Some((x, length as usize))
}

#[inline]
pub(crate) fn put_u32(out: &mut Vec<u8>, value: u32) {
    out.extend_from_slice(&value.to_le_bytes());
}

#[inline]
pub(crate) fn put_u64(out: &mut Vec<u8>, value: u64) {
    out.extend_from_slice(&value.to_le_bytes());
}

pub(crate) fn put_f64(out: &mut Vec<u8>, value: f64) {
    out.extend_from_slice(&value.to_le_bytes());
}

pub(crate) fn put_bytes32(out: &mut Vec<u8>, bytes: &[u8]) {
    put_u32(out, bytes.len() as u32);
    out.extend_from_slice(bytes);
}

#[inline]
pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Overwrites bytes that were written before.
#[inline]
pub(crate) fn patch(out: &mut [u8], at: usize, bytes: &[u8]) {
    if let Some(target) = out.get_mut(at..at + bytes.len()) {
        target.copy_from_slice(bytes);
    } else {
        debug_assert!(false, "patched past the end");
    }
}

/// Like [`u32_at`], for a byte.
#[inline]
pub(crate) fn u8_at(bytes: &[u8], at: usize) -> u8 {
    bytes.get(at).copied().unwrap_or(0)
}

/// Like [`u32_at`], for a double.
#[inline]
pub(crate) fn f64_at(bytes: &[u8], at: usize) -> f64 {
    f64::from_bits(u64_at(bytes, at))
}

/// Like [`u32_at`], for 16 bits.
#[inline]
pub(crate) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |chunk| u16::from_le_bytes(*chunk))
}

/// Reads a little-endian integer at an offset; zero past the end.
#[inline]
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |chunk| u32::from_le_bytes(*chunk))
}

/// Like [`u32_at`], for 64 bits.
#[inline]
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |chunk| u64::from_le_bytes(*chunk))
}

/// Length of the bytes without the zeros at their end. Files are prepared with megabytes of zeros, so it compares blocks.
pub fn used_length(bytes: &[u8]) -> usize {
    static ZEROS: [u8; 1024] = [0; 1024];
    let blank = bytes.rchunks_exact(ZEROS.len()).take_while(|block| *block == ZEROS).count();
    let rest = bytes.get(..bytes.len() - blank * ZEROS.len()).unwrap_or_default();
    rest.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_used_length_ends_with_the_last_byte_that_is_not_zero() {
        for length in [0, 1, 1023, 1024, 1025, 2048, 3000] {
            let mut bytes = vec![0; length];
            assert_eq!(used_length(&bytes), 0);
            for at in 0..length {
                bytes[at] = 1;
                assert_eq!(used_length(&bytes), at + 1);
                bytes[at] = u8::from(at % 700 == 0);
            }
        }
    }

    proptest! {
        #![proptest_config(crate::seeded::cases(256))]

        #[test]
        fn a_varint_reads_back_as_written_whatever_follows_it(
            value: u64,
            shift in 0..64_u32,
            rest in proptest::collection::vec(any::<u8>(), 0..9),
        ) {
            let mut out = Vec::new();
            put_varint(&mut out, value >> shift);
            out.extend_from_slice(&rest);
            let mut reader = Reader::new(&out);
            prop_assert_eq!(reader.varint(), Some(value >> shift));
            prop_assert_eq!(reader.rest(), &rest[..]);
        }

        #[test]
        fn a_varint_has_one_encoding_only(bytes in proptest::collection::vec(any::<u8>(), 0..20)) {
            let mut reader = Reader::new(&bytes);
            if let Some(value) = reader.varint() {
                let mut again = Vec::new();
                put_varint(&mut again, value);
                prop_assert_eq!(&bytes[..bytes.len() - reader.remaining()], &again[..]);
            }
        }
    }
}
