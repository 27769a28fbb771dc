//! A set of positions of the log. It is stored in chunks, so that a changed copy shares most of its
//! memory with the original.

use std::ops::Range;
use std::sync::Arc;

use roaring::RoaringBitmap;

use crate::codec::{Reader, put_varint};

/// Positions of a chunk, as a power of two.
const CHUNK_BITS: u32 = 16;
/// Positions of a chunk.
const CHUNK: u64 = 1 << CHUNK_BITS;

/// A set of positions.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Positions {
    /// Each chunk counts from its own start.
    chunks: Vec<Arc<RoaringBitmap>>,
    count: u64,
}

impl Positions {
    /// Collects positions in ascending order.
    pub(crate) fn from_sorted(positions: impl Iterator<Item = u64>) -> Self {
        let mut set = Self::default();
        let mut current = (0, RoaringBitmap::new());
        for position in positions {
            let chunk = position >> CHUNK_BITS;
            if chunk != current.0 {
                let (full, locals) = std::mem::replace(&mut current, (chunk, RoaringBitmap::new()));
                set.add_chunk(full as usize, &locals);
            }
            current.1.insert(local(position));
        }
        set.add_chunk(current.0 as usize, &current.1);
        set
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Number of positions in the set.
    pub(crate) fn len(&self) -> u64 {
        self.count
    }

    #[inline]
    pub(crate) fn contains(&self, position: u64) -> bool {
        let chunk = self.chunks.get((position >> CHUNK_BITS) as usize);
        chunk.is_some_and(|chunk| chunk.contains(local(position)))
    }

    /// Number of positions of a range in the set.
    pub(crate) fn count(&self, range: Range<u64>) -> u64 {
        self.pieces(range).map(|(_, chunk, locals)| chunk.range_cardinality(locals)).sum()
    }

    /// The first run of consecutive positions within `range`. Runs end at chunk boundaries, so the
    /// next may be adjacent.
    pub(crate) fn next_row(&self, range: Range<u64>) -> Option<Range<u64>> {
        self.pieces(range).find_map(|(base, chunk, locals)| {
            let run = chunk.range(locals).next_range()?;
            Some(base + u64::from(*run.start())..base + u64::from(*run.end()) + 1)
        })
    }

    /// The positions of a range, counted from its start.
    pub(crate) fn locals(&self, range: &Range<u64>) -> RoaringBitmap {
        let mut set = RoaringBitmap::new();
        for (base, chunk, locals) in self.pieces(range.clone()) {
            let mut runs = chunk.range(locals);
            while let Some(run) = runs.next_range() {
                let at = |local: u32| (base + u64::from(local) - range.start) as u32;
                set.insert_range(at(*run.start())..=at(*run.end()));
            }
        }
        set
    }

    /// The positions that are in both sets.
    pub(crate) fn common(&self, other: &Self) -> Self {
        let mut common = Self::default();
        for (nth, (own, chunk)) in self.chunks.iter().zip(&other.chunks).enumerate() {
            common.add_chunk(nth, &(&**own & &**chunk));
        }
        common
    }

    /// Whether two sets have a position in common.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.chunks.iter().zip(&other.chunks).any(|(own, chunk)| !own.is_disjoint(chunk))
    }

    /// Adds the positions of another set.
    pub(crate) fn add(&mut self, other: &Self) {
        for (nth, chunk) in other.chunks.iter().enumerate() {
            self.add_chunk(nth, chunk);
        }
    }

    /// Removes the positions of another set.
    pub(crate) fn remove(&mut self, other: &Self) {
        for (own, chunk) in self.chunks.iter_mut().zip(&other.chunks) {
            let common = own.intersection_len(chunk);
            if common > 0 {
                *Arc::make_mut(own) -= &**chunk;
                self.count -= common;
            }
        }
    }

    /// All positions, in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = u64> {
        let bases = (0..).step_by(CHUNK as usize);
        bases.zip(&self.chunks).flat_map(|(base, chunk): (u64, _)| {
            chunk.iter().map(move |local| base + u64::from(local))
        })
    }

    pub(crate) fn last(&self) -> Option<u64> {
        let mut chunks = self.chunks.iter().enumerate().rev();
        chunks.find_map(|(nth, chunk)| Some(nth as u64 * CHUNK + u64::from(chunk.max()?)))
    }

    /// Encodes the set as runs: their number, then for each run its distance from the end of the
    /// previous one, and its length minus 1.
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let (mut rows, mut count, mut end) = (Vec::new(), 0, 0);
        for (base, chunk, locals) in self.pieces(0..u64::MAX) {
            let mut runs = chunk.range(locals);
            while let Some(run) = runs.next_range() {
                let (first, last) = (base + u64::from(*run.start()), base + u64::from(*run.end()));
                put_varint(&mut rows, first - end);
                put_varint(&mut rows, last - first);
                end = last + 1;
                count += 1;
            }
        }
        put_varint(out, count);
        out.extend_from_slice(&rows);
    }

    /// Reads a set of positions below `end`, as [`Positions::put`] writes it.
    pub(crate) fn read(reader: &mut Reader<'_>, end: u64) -> Option<Self> {
        let mut set = Self::default();
        let mut current = (0, RoaringBitmap::new());
        let mut next = 0_u64;
        for _ in 0..reader.varint()? {
            let first = next.checked_add(reader.varint()?)?;
            next =
                first.checked_add(reader.varint()?)?.checked_add(1).filter(|next| *next <= end)?;
            for (chunk, locals) in split(first..next) {
                if chunk != current.0 {
                    let full = std::mem::replace(&mut current, (chunk, RoaringBitmap::new()));
                    set.add_chunk(full.0, &full.1);
                }
                current.1.insert_range(locals);
            }
        }
        set.add_chunk(current.0, &current.1);
        Some(set)
    }

    fn add_chunk(&mut self, nth: usize, locals: &RoaringBitmap) {
        if locals.is_empty() {
            return;
        }
        if self.chunks.len() <= nth {
            self.chunks.resize_with(nth + 1, Arc::default);
        }
        if let Some(chunk) = self.chunks.get_mut(nth) {
            self.count += locals.len() - chunk.intersection_len(locals);
            *Arc::make_mut(chunk) |= locals;
        }
    }

    /// The chunks of a range that may have positions of the set, with their start and the part of
    /// them that is in the range.
    fn pieces(&self, range: Range<u64>) -> impl Iterator<Item = (u64, &RoaringBitmap, Range<u32>)> {
        let end = range.end.min(self.chunks.len() as u64 * CHUNK);
        split(range.start.min(end)..end).filter_map(|(nth, locals)| {
            let chunk = self.chunks.get(nth).filter(|chunk| !chunk.is_empty())?;
            Some((nth as u64 * CHUNK, &**chunk, locals))
        })
    }
}

/// A position, counted from the start of its chunk.
#[inline]
fn local(position: u64) -> u32 {
    (position % CHUNK) as u32
}

/// Splits a range into the parts of each chunk.
fn split(range: Range<u64>) -> impl Iterator<Item = (usize, Range<u32>)> {
    let mut next = range.start;
    std::iter::from_fn(move || {
        let start = next;
        next = (start / CHUNK * CHUNK + CHUNK).min(range.end);
        let length = next.checked_sub(start).filter(|length| *length > 0)? as u32;
        Some(((start >> CHUNK_BITS) as usize, local(start)..local(start) + length))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Positions beside the ends of chunks, and others.
    fn rows() -> impl Strategy<Value = Vec<(u64, u64)>> {
        vec((prop_oneof![0..200_000_u64, 65_500..65_600_u64], 1..200_u64), 0..20)
    }

    fn model(rows: &[(u64, u64)]) -> BTreeSet<u64> {
        rows.iter().flat_map(|(start, length)| *start..start + length).collect()
    }

    proptest! {
        #![proptest_config(crate::seeded::cases(256))]

        #[test]
        fn a_set_answers_as_a_sorted_set_does(one in rows(), two in rows(), at in 0..210_000_u64) {
            let (a, b) = (model(&one), model(&two));
            let mut set = Positions::from_sorted(a.iter().copied());
            let other = Positions::from_sorted(b.iter().copied());
            let before = set.clone();
            set.add(&other);
            prop_assert!(set.iter().eq(a.union(&b).copied()));
            set.remove(&before);
            let left: BTreeSet<u64> = b.difference(&a).copied().collect();
            prop_assert!(set.iter().eq(left.iter().copied()));
            prop_assert!(before.iter().eq(a.iter().copied()), "the copy has not changed");
            prop_assert!(before.common(&other).iter().eq(a.intersection(&b).copied()));
            prop_assert_eq!(set.len(), left.len() as u64);
            prop_assert!(!set.overlaps(&before));
            prop_assert_eq!(other.overlaps(&before), !a.is_disjoint(&b));
            prop_assert_eq!(set.contains(at), left.contains(&at));
            prop_assert_eq!(set.count(at..at + 999), left.range(at..at + 999).count() as u64);
            let locals = set.locals(&(at..at + 70_000));
            prop_assert!(locals.iter().map(|local| at + u64::from(local)).eq(left.range(at..at + 70_000).copied()));
            let run = set.next_row(at..u64::MAX);
            prop_assert_eq!(run.clone().map(|run| run.start), left.range(at..).next().copied());
            prop_assert!(run.into_iter().flatten().all(|position| left.contains(&position)));
        }

        #[test]
        fn a_set_reads_back_as_written(rows in rows()) {
            let set = Positions::from_sorted(model(&rows).into_iter());
            let mut out = Vec::new();
            set.put(&mut out);
            let end = set.iter().last().map_or(0, |last| last + 1);
            let read = Positions::read(&mut Reader::new(&out), end).unwrap();
            prop_assert!(read.iter().eq(set.iter()));
            if end > 0 {
                prop_assert_eq!(Positions::read(&mut Reader::new(&out), end - 1), None);
                prop_assert_eq!(Positions::read(&mut Reader::new(&out[..out.len() - 1]), end), None);
            }
        }
    }
}
