//! Intersects the sets of several coordinates.
//!
//! The work is done in chunks of 65,536 events, whose bits fit into the L1 cache. Sets in files are
//! read in place.

use std::ops::{Range, RangeInclusive};

use roaring::RoaringBitmap;

use super::set::{Locals, StoredBitmap};

/// The base-2 logarithm of the number of events in a chunk.
const CHUNK_BITS: u32 = 16;
/// Words with a bit for each event of a chunk.
const WORDS: usize = (1 << CHUNK_BITS) / 64;
/// Up to this many events, testing each one is faster than intersecting a whole chunk.
pub(super) const FEW: u64 = 16;

/// A bit for each event of a chunk.
pub(super) type ChunkBits = [u64; WORDS];

/// A set of a part's events, in a file or in memory.
#[derive(Debug)]
pub(super) enum Set<'a> {
    StoredBitmap(StoredBitmap<'a>),
    Locals(Locals<'a>),
    InMemory(RoaringBitmap),
}

impl Set<'_> {
    /// Number of events in the set.
    fn len(&self) -> u64 {
        match self {
            Self::StoredBitmap(stored) => stored.len(),
            Self::Locals(locals) => locals.len() as u64,
            Self::InMemory(set) => set.len(),
        }
    }

    fn contains(&self, local: u32) -> bool {
        match self {
            Self::StoredBitmap(stored) => stored.contains(local),
            Self::Locals(locals) => locals.contains(local),
            Self::InMemory(set) => set.contains(local),
        }
    }

    /// An upper bound for the number of the set's events in `among`, a range within the chunk.
    fn count(&self, chunk: u16, among: &RangeInclusive<u32>) -> u64 {
        match self {
            Self::StoredBitmap(stored) => stored.count(chunk),
            Self::Locals(locals) => locals.within(among).len() as u64,
            Self::InMemory(set) => set.range_cardinality(among.clone()),
        }
    }

    /// Sets the bits of the set's events in `among`, a range within the chunk. Other bits of the
    /// first and the last word may be set too.
    fn put(&self, chunk: u16, among: &RangeInclusive<u32>, words: &mut ChunkBits) {
        match self {
            Self::StoredBitmap(stored) => stored.put(chunk, among, words),
            Self::Locals(locals) => locals.put(among, words),
            Self::InMemory(set) => {
                for local in set.range(among.clone()) {
                    put_bit(words, local as u16);
                }
            }
        }
    }
}

/// The words of a chunk that have the bits of a range within it.
pub(super) fn words_of(among: &RangeInclusive<u32>) -> Range<usize> {
    let word = |local: u32| usize::from(local as u16 >> 6);
    word(*among.start())..word(*among.end()) + 1
}

/// Sets the bit of an event.
#[inline]
pub(super) fn put_bit(words: &mut ChunkBits, local: u16) {
    if let Some(word) = words.get_mut(usize::from(local >> 6)) {
        *word |= 1 << (local & 63);
    }
}

/// The local numbers of a chunk.
fn locals(chunk: u16) -> RangeInclusive<u32> {
    let first = u32::from(chunk) << CHUNK_BITS;
    first..=first | u32::from(u16::MAX)
}

/// Sets for one coordinate. An event has to be in at least one of them.
#[derive(Debug, Default)]
pub(super) struct AnyOf<'a> {
    sets: Vec<Set<'a>>,
}

impl<'a> AnyOf<'a> {
    pub(super) fn push(&mut self, set: Set<'a>) {
        self.sets.push(set);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    pub(super) fn contains(&self, local: u32) -> bool {
        self.sets.iter().any(|set| set.contains(local))
    }

    /// The events, if there is a single in-memory set with at most [`FEW`] of them.
    fn few(&self) -> Option<&RoaringBitmap> {
        match self.sets.as_slice() {
            [Set::InMemory(set)] if set.len() <= FEW => Some(set),
            _ => None,
        }
    }

    fn count(&self, chunk: u16, among: &RangeInclusive<u32>) -> u64 {
        self.sets.iter().map(|set| set.count(chunk, among)).sum()
    }

    /// Replaces the words for `among` with the bits of the events there, and returns those words.
    fn bits<'w>(
        &self,
        chunk: u16,
        among: &RangeInclusive<u32>,
        words: &'w mut ChunkBits,
    ) -> &'w mut [u64] {
        words.get_mut(words_of(among)).unwrap_or_default().fill(0);
        self.sets.iter().for_each(|set| set.put(chunk, among, words));
        words.get_mut(words_of(among)).unwrap_or_default()
    }
}

impl From<RoaringBitmap> for AnyOf<'_> {
    fn from(set: RoaringBitmap) -> Self {
        let sets = if set.is_empty() { Vec::new() } else { vec![Set::InMemory(set)] };
        Self { sets }
    }
}

/// Intersects the coordinates within `range`, one chunk at a time. Calls `each` with the
/// resulting bits, and the local number of the first bit. The work is proportional to the range.
pub(super) fn intersect(
    coordinates: &[AnyOf<'_>],
    range: Range<u32>,
    mut each: impl FnMut(u32, &[u64]),
) {
    let Some(last) = range.end.checked_sub(1).filter(|last| *last >= range.start) else { return };
    let (mut all, mut other) = ([0; WORDS], [0; WORDS]);
    for chunk in (range.start >> CHUNK_BITS) as u16..=(last >> CHUNK_BITS) as u16 {
        let (first, end) = locals(chunk).into_inner();
        let among = range.start.max(first)..=last.min(end);
        let mut rarest_first: Vec<(u64, &AnyOf<'_>)> = coordinates
            .iter()
            .map(|coordinate| (coordinate.count(chunk, &among), coordinate))
            .collect();
        rarest_first.sort_unstable_by_key(|(count, _)| *count);
        let mut rest = rarest_first.into_iter();
        let all = match rest.next() {
            Some((0, _)) => continue,
            Some((_, rarest)) => rarest.bits(chunk, &among, &mut all),
            None => {
                let all = all.get_mut(words_of(&among)).unwrap_or_default();
                all.fill(u64::MAX);
                all
            }
        };
        for (_, coordinate) in rest {
            let other = coordinate.bits(chunk, &among, &mut other);
            all.iter_mut().zip(&*other).for_each(|(word, other)| *word &= other);
        }
        if let Some(word) = all.first_mut() {
            *word &= u64::MAX << (among.start() % 64);
        }
        if let Some(word) = all.last_mut() {
            *word &= u64::MAX >> (63 - among.end() % 64);
        }
        each(among.start() / 64 * 64, all);
    }
}

/// The events of a range that are in all coordinates.
pub(super) fn intersection(coordinates: &[AnyOf<'_>], range: Range<u32>) -> RoaringBitmap {
    if let Some(few) = coordinates.iter().find_map(AnyOf::few) {
        let is_in_all = |local: &u32| {
            range.contains(local) && coordinates.iter().all(|any| any.contains(*local))
        };
        return few.iter().filter(is_in_all).collect();
    }
    let mut hits = RoaringBitmap::new();
    intersect(coordinates, range, |first, words| {
        let bytes: Vec<_> = words.iter().map(|word| word.to_le_bytes()).collect();
        hits |= RoaringBitmap::from_lsb0_bytes(first, bytes.as_flattened());
    });
    hits
}

/// The size of the intersection over a whole part, if there is only one set and its stored length
/// can be used.
pub(super) fn count_all(coordinates: &[AnyOf<'_>]) -> Option<u64> {
    match coordinates {
        [AnyOf { sets }] if sets.len() == 1 => sets.first().map(Set::len),
        _ => None,
    }
}

/// The number of events of a range that are in all coordinates.
pub(super) fn count(coordinates: &[AnyOf<'_>], range: Range<u32>) -> u64 {
    let mut count = 0;
    intersect(coordinates, range, |_, words| {
        count += words.iter().map(|word| u64::from(word.count_ones())).sum::<u64>();
    });
    count
}
