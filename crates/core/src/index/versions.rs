//! The versions of an entity's events in a part. They have gaps where a compaction has left no record of
//! purged events.

use crate::codec::{Reader, put_varint};

/// Versions by the place of their events among those of the entity in a part.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Versions {
    first: u64,
    /// For each gap the place of the event after it, and the number of versions that are missing up to
    /// there.
    gaps: Vec<(u32, u64)>,
}

impl Versions {
    pub(crate) fn starting_at(first: u64) -> Self {
        Self { first, gaps: Vec::new() }
    }

    /// Adds a gap before the event at a place.
    pub(super) fn skip(&mut self, place: u32, versions: u64) {
        let missing = self.missing() + versions;
        if versions > 0 {
            self.gaps.push((place, missing));
        }
    }

    /// Number of versions that are missing.
    pub(super) fn missing(&self) -> u64 {
        self.gaps.last().map_or(0, |(_, missing)| *missing)
    }

    /// The version of the event at a place.
    #[inline]
    pub(crate) fn at(&self, place: u32) -> u64 {
        let before = if self.gaps.is_empty() {
            0
        } else {
            self.gaps.partition_point(|(after, _)| *after <= place)
        };
        let missing = before.checked_sub(1).and_then(|nth| self.gaps.get(nth));
        self.first + u64::from(place) + missing.map_or(0, |(_, missing)| *missing)
    }

    /// Whether versions are missing right before the event at a place.
    pub(crate) fn has_gap_before(&self, place: u32) -> bool {
        self.gaps.binary_search_by_key(&place, |(after, _)| *after).is_ok()
    }

    /// The place of the first of `count` events that has at least this version.
    pub(crate) fn place_of(&self, version: u64, count: u32) -> u32 {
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
        for (place, upto) in &next.gaps {
            self.skip(count + place, upto - missing);
            missing = *upto;
        }
    }

    /// Appends the gaps, the number of missing versions first. Most entities have none, and take no bytes.
    pub(super) fn put_gaps(&self, out: &mut Vec<u8>) {
        if self.gaps.is_empty() {
            return;
        }
        put_varint(out, self.missing());
        let (mut place, mut missing) = (0, 0);
        for (after, upto) in &self.gaps {
            put_varint(out, u64::from(after - place));
            put_varint(out, upto - missing);
            (place, missing) = (*after, *upto);
        }
    }

    /// Reads the number of missing versions from what [`Versions::put_gaps`] writes.
    pub(super) fn read_missing(gaps: &[u8]) -> u64 {
        Reader::new(gaps).varint().unwrap_or_default()
    }

    /// Reads gaps as [`Versions::put_gaps`] writes them.
    pub(super) fn read(first: u64, gaps: &[u8]) -> Self {
        let (mut versions, mut reader, mut place) =
            (Self::starting_at(first), Reader::new(gaps), 0);
        reader.varint();
        while let (Some(step), Some(missing)) = (reader.varint(), reader.varint()) {
            place += step as u32;
            versions.skip(place, missing);
        }
        versions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_with_and_without_gaps_are_found_by_place_and_the_other_way_round() {
        for gaps in [&[][..], &[(2, 5)], &[(1, 1), (2, 70_000), (9, 3)]] {
            let mut versions = Versions::starting_at(10);
            for (place, missing) in gaps {
                versions.skip(*place, *missing);
            }
            let all: Vec<u64> = (0..12).map(|place| versions.at(place)).collect();
            let mut next = 10;
            for place in 0..12 {
                next += gaps.iter().find(|(after, _)| *after == place).map_or(0, |(_, more)| *more);
                assert_eq!(all[place as usize], next);
                assert_eq!(versions.place_of(next, 12), place);
                assert_eq!(versions.place_of(next + 1, 12), place + 1);
                next += 1;
            }
            assert_eq!(versions.place_of(0, 12), 0);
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
