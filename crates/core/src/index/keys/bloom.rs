//! A blocked Bloom filter. All bits of a hash are in one cache line, and the lines have the order
//! of the hashes, so a filter of any size is written front to back.

use crate::codec::u64_at;
use crate::error::Result;
use crate::index::hash::scaled;

/// Bytes of a line.
pub(super) const LINE: usize = 64;
/// Number of hashes per line, allowing ten bits for each.
const HASHES_PER_LINE: usize = LINE * 8 / 10;
/// Number of bits set per hash, for a false positive rate of about 1%.
const BITS: u32 = 6;
/// A file with fewer rows has no filter, because a lookup without one costs about the same.
const ROWS_MIN: usize = 64;

/// Number of lines of a filter for `count` hashes.
pub(super) fn lines(count: usize) -> usize {
    if count < ROWS_MIN { 0 } else { count.div_ceil(HASHES_PER_LINE) }
}

/// The line of a hash.
pub(super) fn line_of(hash: u64, lines: usize) -> usize {
    scaled(hash, lines)
}

/// The bits of a hash within its line.
fn bits_of(hash: u64) -> impl Iterator<Item = usize> {
    // The upper bits already selected the line. Multiplying spreads the lower bits over the whole
    // word.
    let mixed = (hash ^ hash >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = mixed ^ mixed >> 29;
    (0..BITS).map(move |nth| (mixed >> (nth * 9)) as usize % (LINE * 8))
}

/// Whether a line may contain a hash.
pub(super) fn may_have(line: &[u8], hash: u64) -> bool {
    bits_of(hash).all(|bit| u64_at(line, bit / 64 * 8) >> (bit % 64) & 1 == 1)
}

/// Builds a filter from hashes in ascending order, line by line.
#[derive(Debug)]
pub(super) struct BloomBuilder {
    lines: usize,
    /// The line that is being filled.
    current: usize,
    words: [u64; LINE / 8],
}

impl BloomBuilder {
    pub(super) fn new(lines: usize) -> Self {
        Self { lines, current: 0, words: [0; LINE / 8] }
    }

    pub(super) fn lines(&self) -> usize {
        self.lines
    }

    pub(super) fn add(
        &mut self,
        hash: u64,
        mut put: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        while self.current < line_of(hash, self.lines) {
            self.put_line(&mut put)?;
        }
        for bit in bits_of(hash) {
            if let Some(word) = self.words.get_mut(bit / 64) {
                *word |= 1 << (bit % 64);
            }
        }
        Ok(())
    }

    pub(super) fn finish(mut self, mut put: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        while self.current < self.lines {
            self.put_line(&mut put)?;
        }
        Ok(())
    }

    fn put_line(&mut self, put: &mut impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let words = std::mem::take(&mut self.words);
        self.current += 1;
        words.iter().try_for_each(|word| put(&word.to_le_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mixed(n: u64) -> u64 {
        let n = (n ^ n >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let n = (n ^ n >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        n ^ n >> 31
    }

    #[test]
    fn added_hashes_pass_and_few_others_do() {
        let mut hashes: Vec<u64> = (1..=50_000).map(mixed).collect();
        hashes.sort_unstable();
        let count = lines(hashes.len());
        let mut bytes = Vec::new();
        let mut builder = BloomBuilder::new(count);
        let mut put = |line: &[u8]| {
            bytes.extend_from_slice(line);
            Ok(())
        };
        for hash in &hashes {
            builder.add(*hash, &mut put).unwrap();
        }
        builder.finish(&mut put).unwrap();
        assert_eq!(bytes.len(), count * LINE);
        let passes = |hash| {
            let at = line_of(hash, count) * LINE;
            may_have(&bytes[at..at + LINE], hash)
        };
        assert!(hashes.iter().all(|hash| passes(*hash)));
        let strangers = (50_001..=150_000).filter(|n| passes(mixed(*n))).count();
        assert!(strangers < 2_500, "{strangers} of 100,000 pass");
    }
}
