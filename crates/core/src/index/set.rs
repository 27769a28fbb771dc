//! Sets of a part's local numbers in a file. A small set is a list, a large one a bitmap.

use std::ops::{Range, RangeInclusive};

use roaring::RoaringBitmap;

use super::intersect::{ChunkBits, Set, put_bit, words_of};
use crate::codec::{Reader, put_varint, u16_at, u32_at, u64_at};

/// Sets with at most this many numbers are stored as lists.
const LIST_MAX: u64 = 16;
/// The first byte of a set that is stored as a list.
const LIST: u8 = 1;
/// The first byte of a set that is stored as a bitmap.
const BITMAP: u8 = 0;

/// The first four bytes of a roaring bitmap in the portable format without runs. After them come:
///
/// - the number of containers, u32;
/// - for each container its chunk, u16, and the number of its values less one, u16;
/// - for each container its offset, u32, counted from the first of these four bytes;
/// - the containers. One with at most [`VALUES_MAX`] values is a list of u16, another one a bit for each
///   possible value.
const WITHOUT_RUNS: u32 = 12_346;
const WITHOUT_RUNS_LEN: usize = 4;
const DESCRIPTORS_AT: usize = 4;
const DESCRIPTOR_LEN: usize = 4;
const OFFSET_LEN: usize = 4;
pub(super) const VALUES_MAX: usize = 4096;
const BITS_LEN: usize = 8192;

/// Appends a set.
pub(super) fn put(out: &mut Vec<u8>, set: &RoaringBitmap) {
    if set.len() > LIST_MAX {
        out.push(BITMAP);
        let start = out.len();
        // Writing to a vector cannot fail.
        let _ = set.serialize_into(&mut *out);
        debug_assert!(
            RoaringBitmap::deserialize_from(out.get(start..).unwrap_or_default())
                .is_ok_and(|stored| stored == *set),
            "a stored bitmap is valid, because reads do not check it"
        );
        return;
    }
    out.push(LIST);
    let mut last = 0;
    for local in set {
        put_varint(out, u64::from(local - last));
        last = local;
    }
}

/// Reads a set into memory.
pub(super) fn read(stored: &[u8]) -> RoaringBitmap {
    if let Some((&BITMAP, bytes)) = stored.split_first() {
        // The CRCs of its blocks have matched, so these are the bytes that were written.
        return RoaringBitmap::deserialize_unchecked_from(bytes).unwrap_or_default();
    }
    let mut set = RoaringBitmap::new();
    add(stored, 0, &mut set);
    set
}

/// Adds a stored set to `set`, with `shift` added to each number.
pub(super) fn add(stored: &[u8], shift: u32, set: &mut RoaringBitmap) {
    let Some((kind, bytes)) = stored.split_first() else { return };
    if *kind == BITMAP {
        let bitmap = read(stored);
        if shift == 0 {
            *set |= bitmap;
        } else {
            bitmap.into_iter().for_each(|local| push_or_insert(set, local.wrapping_add(shift)));
        }
        return;
    }
    let mut reader = Reader::new(bytes);
    let mut last = shift;
    while let Some(step) = reader.varint() {
        last = last.wrapping_add(step as u32);
        push_or_insert(set, last);
    }
}

/// Inserts a number. It is usually the largest so far, which needs no search.
fn push_or_insert(set: &mut RoaringBitmap, number: u32) {
    if set.try_push(number).is_err() {
        set.insert(number);
    }
}

/// A stored bitmap that is read in place.
#[derive(Debug)]
pub(super) struct StoredBitmap<'a> {
    /// The bitmap from the number of containers on.
    bytes: &'a [u8],
}

/// Opens a stored set, in place if it is a bitmap.
pub(super) fn stored(value: &[u8]) -> Set<'_> {
    match value.split_first() {
        Some((&BITMAP, bytes)) if u32_at(bytes, 0) == WITHOUT_RUNS => {
            Set::StoredBitmap(StoredBitmap {
                bytes: bytes.get(WITHOUT_RUNS_LEN..).unwrap_or_default(),
            })
        }
        _ => Set::InMemory(read(value)),
    }
}

impl StoredBitmap<'_> {
    /// Number of containers.
    fn containers(&self) -> usize {
        u32_at(self.bytes, 0) as usize
    }

    /// The chunk of a container.
    fn key(&self, nth: usize) -> u16 {
        u16_at(self.bytes, DESCRIPTORS_AT + nth * DESCRIPTOR_LEN)
    }

    /// Finds the container of a chunk. Most sets have a container for every chunk, so the chunk's own
    /// number is tried first.
    fn find(&self, chunk: u16) -> Option<usize> {
        let count = self.containers();
        let guess = usize::from(chunk);
        if guess < count && self.key(guess) == chunk {
            return Some(guess);
        }
        let (mut low, mut high) = (0, count.min(guess));
        while low < high {
            let middle = low.midpoint(high);
            if self.key(middle) < chunk {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        (low < count && self.key(low) == chunk).then_some(low)
    }

    /// The number of values in a container.
    fn values(&self, nth: usize) -> usize {
        usize::from(u16_at(self.bytes, DESCRIPTORS_AT + nth * DESCRIPTOR_LEN + 2)) + 1
    }

    /// Number of events in the set.
    pub(super) fn len(&self) -> u64 {
        (0..self.containers()).map(|nth| self.values(nth) as u64).sum()
    }

    /// Number of a chunk's events in the set.
    pub(super) fn count(&self, chunk: u16) -> u64 {
        self.find(chunk).map_or(0, |nth| self.values(nth) as u64)
    }

    /// The values in a container: a list of them, or a bit for each possible one.
    fn container(&self, nth: usize) -> Container<'_> {
        let values = self.values(nth);
        let offsets_at = DESCRIPTORS_AT + self.containers() * DESCRIPTOR_LEN;
        let offset = u32_at(self.bytes, offsets_at + nth * OFFSET_LEN) as usize;
        let at = offset.checked_sub(WITHOUT_RUNS_LEN);
        let rest = at.and_then(|at| self.bytes.get(at..)).unwrap_or_default();
        if values <= VALUES_MAX {
            Container::List(rest.get(..values * 2).unwrap_or_default())
        } else {
            Container::Bits(rest.get(..BITS_LEN).unwrap_or_default())
        }
    }

    pub(super) fn contains(&self, local: u32) -> bool {
        let value = local & u32::from(u16::MAX);
        match self.find((local >> 16) as u16).map(|nth| self.container(nth)) {
            Some(Container::List(list)) => Locals::new(list, 2).contains(value),
            Some(Container::Bits(bits)) => {
                bits.get(value as usize / 8).is_some_and(|byte| byte >> (value % 8) & 1 == 1)
            }
            None => false,
        }
    }

    /// Sets the bits of the set's events in `among`, a range within the chunk, or in its words.
    pub(super) fn put(&self, chunk: u16, among: &RangeInclusive<u32>, words: &mut ChunkBits) {
        match self.find(chunk).map(|nth| self.container(nth)) {
            // Using `Locals` here would make counting a third slower, because of its variable width.
            Some(Container::List(list)) => {
                let values = list.as_chunks::<2>().0;
                let start = values.partition_point(|one| u16_at(one, 0) < *among.start() as u16);
                let end = values.partition_point(|one| u16_at(one, 0) <= *among.end() as u16);
                for value in values.get(start..end).unwrap_or_default() {
                    put_bit(words, u16_at(value, 0));
                }
            }
            Some(Container::Bits(bits)) => {
                let bits = bits.as_chunks::<8>().0.get(words_of(among)).unwrap_or_default();
                let words = words.get_mut(words_of(among)).unwrap_or_default();
                for (word, bits) in words.iter_mut().zip(bits) {
                    *word |= u64_at(bits, 0);
                }
            }
            None => {}
        }
    }
}

enum Container<'a> {
    List(&'a [u8]),
    Bits(&'a [u8]),
}

/// Decodes a local number of an entity's event.
pub(super) fn local_number(stored: &[u8]) -> u32 {
    stored.iter().rev().fold(0, |local, byte| local << 8 | u32::from(*byte))
}

/// An ascending list of numbers that is read in place, such as an entity's postings in a file.
#[derive(Debug)]
pub(super) struct Locals<'a> {
    bytes: &'a [u8],
    /// Bytes of each number.
    width: usize,
}

impl<'a> Locals<'a> {
    pub(super) fn new(bytes: &'a [u8], width: usize) -> Self {
        Self { bytes, width }
    }

    /// Number of events in the set.
    pub(super) fn len(&self) -> usize {
        self.bytes.len() / self.width
    }

    fn at(&self, nth: usize) -> u32 {
        let start = nth * self.width;
        self.bytes.get(start..start + self.width).map_or(u32::MAX, local_number)
    }

    /// The index of the first number that is at least `local`.
    fn first_from(&self, local: u32) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            if self.at(middle) < local {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    pub(super) fn contains(&self, local: u32) -> bool {
        let nth = self.first_from(local);
        nth < self.len() && self.at(nth) == local
    }

    /// The index range of the numbers in `among`.
    pub(super) fn within(&self, among: &RangeInclusive<u32>) -> Range<usize> {
        let end = among.end().checked_add(1).map_or(self.len(), |next| self.first_from(next));
        self.first_from(*among.start())..end
    }

    /// Sets the bits of the set's events in `among`, a range within a chunk.
    pub(super) fn put(&self, among: &RangeInclusive<u32>, words: &mut ChunkBits) {
        self.within(among).for_each(|nth| put_bit(words, self.at(nth) as u16));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::index::intersect::{AnyOf, count, count_all, intersection};

    /// Sparse, dense and clustered sets over several chunks.
    fn numbers() -> impl Strategy<Value = RoaringBitmap> {
        let some = proptest::collection::btree_set(0_u32..300_000, 0..40)
            .prop_map(|numbers| numbers.into_iter().collect::<RoaringBitmap>());
        let dense = (1_u32..40, 0_u32..300_000, 0_u32..200_000).prop_map(|(step, from, length)| {
            (from..from + length).step_by(step as usize).collect::<RoaringBitmap>()
        });
        prop_oneof![some, dense]
    }

    proptest! {
        #![proptest_config(crate::seeded::cases(64))]

        #[test]
        fn stored_sets_intersect_like_those_in_memory(
            coordinates in proptest::collection::vec(
                proptest::collection::vec((numbers(), 0..3_u8), 1..4), 0..4),
            (start, length) in (0_u32..320_000, prop_oneof![0_u32..200, 0_u32..320_000]),
        ) {
            let range = start..start + length;
            let mut wanted = RoaringBitmap::new();
            wanted.insert_range(range.clone());
            let mut values = Vec::new();
            for sets in &coordinates {
                let mut any = RoaringBitmap::new();
                for (numbers, kind) in sets {
                    any |= numbers;
                    let mut value = Vec::new();
                    if *kind == 0 {
                        value.extend(numbers.iter().flat_map(u32::to_le_bytes));
                    } else {
                        put(&mut value, numbers);
                    }
                    values.push(value);
                }
                wanted &= any;
            }
            let mut values = values.iter();
            let mut all = Vec::new();
            for sets in &coordinates {
                let mut any = AnyOf::default();
                for (numbers, kind) in sets {
                    let value = values.next().unwrap();
                    any.push(match kind {
                        0 => Set::Locals(Locals::new(value, 4)),
                        1 => Set::InMemory(numbers.clone()),
                        _ => stored(value),
                    });
                }
                for local in [start, start + length].into_iter().chain(sets.iter().filter_map(|set| set.0.min())) {
                    let wanted = sets.iter().any(|(numbers, _)| numbers.contains(local));
                    prop_assert_eq!(any.contains(local), wanted);
                }
                all.push(any);
            }
            prop_assert_eq!(count(&all, range.clone()), wanted.len());
            if let Some(len) = count_all(&all) {
                prop_assert_eq!(len, count(&all, 0..u32::MAX));
            }
            // Compares values, because a set made from bits has another kind of container than
            // `wanted` at exactly 4096 values.
            prop_assert!(intersection(&all, range).iter().eq(wanted.iter()));
        }
    }
}
