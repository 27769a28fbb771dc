//! Which fields are redacted in which events.
//!
//! Erasing people by their tags makes a distinct list of fields for each. So lists are kept by blocks of
//! positions: a lookup searches one block, and a copy shares the blocks that do not change.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::format::tombstone::Field;
use crate::positions::Positions;

const BLOCK_EVENTS: u64 = 1024;

/// A bit for each event of a block.
type Bits = [u64; BLOCK_EVENTS as usize / 64];
/// Sorted by the lists, so that equal redactions compare equal in whichever order they were made.
type Block = Vec<(Arc<[Field]>, Bits)>;

#[derive(Debug, Clone, Default)]
pub(super) struct Redactions {
    blocks: BTreeMap<u64, Arc<Block>>,
    /// The events with any redaction.
    events: Positions,
}

/// The word and the mask of a position in the bits of its block.
fn bit_of(position: u64) -> (usize, u64) {
    ((position % BLOCK_EVENTS / 64) as usize, 1 << (position % 64))
}

impl Redactions {
    pub(super) fn add(&mut self, fields: &[Field], positions: &Positions) {
        self.change(fields, positions, |word, mask| word | mask);
        self.events.add(positions);
    }

    pub(super) fn remove(&mut self, fields: &[Field], positions: &Positions) {
        self.change(fields, positions, |word, mask| word & !mask);
        let whole = positions.iter().filter(|position| self.of(*position).next().is_none());
        let whole = Positions::from_sorted(whole);
        self.events.remove(&whole);
    }

    fn change(&mut self, fields: &[Field], positions: &Positions, next: impl Fn(u64, u64) -> u64) {
        let fields: Arc<[Field]> = fields.into();
        let mut positions = positions.iter().peekable();
        while let Some(number) = positions.peek().map(|position| position / BLOCK_EVENTS) {
            let block = Arc::make_mut(self.blocks.entry(number).or_default());
            let (nth, mut bits) = match block.binary_search_by(|(own, _)| own.cmp(&fields)) {
                Ok(nth) => (nth, block.remove(nth).1),
                Err(nth) => (nth, Bits::default()),
            };
            while let Some(position) = positions.next_if(|at| at / BLOCK_EVENTS == number) {
                let (word, mask) = bit_of(position);
                if let Some(word) = bits.get_mut(word) {
                    *word = next(*word, mask);
                }
            }
            if bits != Bits::default() {
                block.reserve_exact(1);
                block.insert(nth, (Arc::clone(&fields), bits));
            }
        }
    }

    /// The lists of fields that are redacted in an event.
    pub(super) fn of(&self, position: u64) -> impl Iterator<Item = &[Field]> {
        let (word, mask) = bit_of(position);
        let block = self.blocks.get(&(position / BLOCK_EVENTS));
        let lists = block.map_or(&[][..], |block| block.as_slice()).iter();
        lists
            .filter(move |(_, bits)| bits.get(word).is_some_and(|word| word & mask != 0))
            .map(|(fields, _)| &**fields)
    }

    #[inline]
    pub(super) fn events(&self) -> &Positions {
        &self.events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_overlap_across_blocks_and_a_copy_keeps_its_own() {
        let every = |step| Positions::from_sorted((0..5000).step_by(step));
        let tags = [Field::AllTags];
        let mut redactions = Redactions::default();
        redactions.add(&tags, &every(3));
        redactions.add(&[], &every(5));
        let before = redactions.clone();
        redactions.remove(&tags, &every(2));
        for at in 0..5000_u64 {
            for (set, has_tags) in [(&before, at % 3 == 0), (&redactions, at % 6 == 3)] {
                let lists = [(at % 5 == 0).then_some(&[][..]), has_tags.then_some(&tags[..])];
                assert!(set.of(at).eq(lists.into_iter().flatten()), "{at}");
                assert_eq!(set.events().contains(at), lists != [None, None], "{at}");
            }
        }
    }
}
