//! The versions of an entity's events in a part. They have gaps where a compaction has left no record of
//! purged events.

use crate::codec::{Reader, put_varint};

/// Maps the index of an event among its entity's postings in a part to its version.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Versions {
    first: u64,
    /// For each gap, the index of the event after it and the total number of versions missing up to there.
    gaps: Vec<(u32, u64)>,
}

impl Versions {
    pub(crate) fn starting_at(first: u64) -> Self {
        Self { first, gaps: Vec::new() }
    }

    /// Adds a gap before the event at an index.
    pub(super) fn skip(&mut self, index: u32, versions: u64) {
        let missing = self.missing() + versions;
        if versions > 0 {
            self.gaps.push((index, missing));
        }
    }

    /// Number of versions that are missing.
    pub(super) fn missing(&self) -> u64 {
        self.gaps.last().map_or(0, |(_, missing)| *missing)
    }

    /// The version of the event at an index.
    #[inline]
    pub(crate) fn at(&self, index: u32) -> u64 {
        let before = if self.gaps.is_empty() {
            0
        } else {
            self.gaps.partition_point(|(after, _)| *after <= index)
        };
        let missing = before.checked_sub(1).and_then(|nth| self.gaps.get(nth));
        self.first + u64::from(index) + missing.map_or(0, |(_, missing)| *missing)
    }

    /// Whether versions are missing directly before the event at an index.
    pub(crate) fn has_gap_before(&self, index: u32) -> bool {
        self.gaps.binary_search_by_key(&index, |(after, _)| *after).is_ok()
    }

    /// The index of the first of `count` events whose version is at least `version`.
    pub(crate) fn index_of(&self, version: u64, count: u32) -> u32 {
        let (mut low, mut high) = (0, count);
        if self.gaps.is_empty() {
            return version.saturating_sub(self.first).min(u64::from(count)) as u32;
        }
        while low < high {
            let middle = low.midpoint(high);
            if self.at(middle) < version { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Adds the versions of the events that follow the first `count` ones.
    pub(super) fn extend(&mut self, count: u32, next: &Self) {
        self.skip(count, next.first.saturating_sub(self.at(count)));
        let mut missing = 0;
        for (index, upto) in &next.gaps {
            self.skip(count + index, upto - missing);
            missing = *upto;
        }
    }

    /// Encodes the total of missing versions, followed by the gaps. Writes nothing if there are no gaps,
    /// as for most entities.
    pub(super) fn put_gaps(&self, out: &mut Vec<u8>) {
        if self.gaps.is_empty() {
            return;
        }
        put_varint(out, self.missing());
        let (mut index, mut missing) = (0, 0);
        for (after, upto) in &self.gaps {
            put_varint(out, u64::from(after - index));
            put_varint(out, upto - missing);
            (index, missing) = (*after, *upto);
        }
    }

    /// Reads the number of missing versions from what [`Versions::put_gaps`] writes.
    pub(super) fn read_missing(gaps: &[u8]) -> u64 {
        Reader::new(gaps).varint().unwrap_or_default()
    }

    /// Reads gaps as [`Versions::put_gaps`] writes them.
    pub(super) fn read(first: u64, gaps: &[u8]) -> Self {
        let (mut versions, mut reader, mut index) =
            (Self::starting_at(first), Reader::new(gaps), 0);
        reader.varint();
        while let (Some(step), Some(missing)) = (reader.varint(), reader.varint()) {
            index += step as u32;
            versions.skip(index, missing);
        }
        versions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_with_and_without_gaps_are_found_by_index_and_the_other_way_round() {
        for gaps in [&[][..], &[(2, 5)], &[(1, 1), (2, 70_000), (9, 3)]] {
            let mut versions = Versions::starting_at(10);
            for (index, missing) in gaps {
                versions.skip(*index, *missing);
            }
            let all: Vec<u64> = (0..12).map(|index| versions.at(index)).collect();
            let mut next = 10;
            for index in 0..12 {
                next += gaps.iter().find(|(after, _)| *after == index).map_or(0, |(_, more)| *more);
                assert_eq!(all[index as usize], next);
                assert_eq!(versions.index_of(next, 12), index);
                assert_eq!(versions.index_of(next + 1, 12), index + 1);
                next += 1;
            }
            assert_eq!(versions.index_of(0, 12), 0);
            let mut stored = Vec::new();
            versions.put_gaps(&mut stored);
            assert_eq!(Versions::read(10, &stored), versions);
            assert_eq!(Versions::read_missing(&stored), versions.missing());
            let mut longer = versions.clone();
            longer.extend(12, &versions);
            assert_eq!(longer.at(11), versions.at(11));
            assert_eq!(longer.at(12), versions.at(12), "it cannot begin before the last one ends");
            assert_eq!(stored.is_empty(), gaps.is_empty());
        }
    }
}
