//! A cache of the blocks of compressed and cold segments, which all segments of a store share.

use std::sync::Arc;

use hashbrown::HashMap;
use parking_lot::Mutex;

use super::compressed::BLOCK;

/// A number that identifies a segment, and the number of a block in it.
type Key = (u64, usize);
pub(super) type Block = Arc<Vec<u8>>;

/// An approximate LRU cache with two generations. When the young generation is full it replaces the old one, so
/// a hit does not have to update a list.
#[derive(Debug, Default)]
pub(crate) struct BlockCache {
    blocks_per_generation: usize,
    generations: Mutex<Generations>,
}

#[derive(Debug, Default)]
struct Generations {
    young: HashMap<Key, Block>,
    old: HashMap<Key, Block>,
}

impl BlockCache {
    pub(super) fn new(bytes: u64) -> Self {
        let blocks = usize::try_from(bytes / BLOCK as u64).unwrap_or(usize::MAX);
        Self { blocks_per_generation: (blocks / 2).max(1), generations: Mutex::default() }
    }

    pub(super) fn get(&self, key: Key) -> Option<Block> {
        let mut generations = self.generations.lock();
        if let Some(block) = generations.young.get(&key) {
            return Some(Arc::clone(block));
        }
        let block = generations.old.remove(&key)?;
        drop(generations);
        self.insert(key, Arc::clone(&block));
        Some(block)
    }

    /// Whether a block is cached. This does not count as a use.
    pub(super) fn has(&self, key: Key) -> bool {
        let generations = self.generations.lock();
        generations.young.contains_key(&key) || generations.old.contains_key(&key)
    }

    pub(super) fn insert(&self, key: Key, block: Block) {
        let mut generations = self.generations.lock();
        let evicted = (generations.young.len() >= self.blocks_per_generation).then(|| {
            let young = std::mem::take(&mut generations.young);
            std::mem::replace(&mut generations.old, young)
        });
        generations.young.insert(key, block);
        // Other readers need not wait while the memory is freed.
        drop(generations);
        drop(evicted);
    }

    /// Keeps only the blocks for which `keeps` returns true.
    pub(super) fn retain(&self, keeps: impl Fn(Key) -> bool) {
        let mut generations = self.generations.lock();
        let Generations { young, old } = &mut *generations;
        let removed =
            [young, old].map(|blocks| blocks.extract_if(|key, _| !keeps(*key)).collect::<Vec<_>>());
        drop(generations);
        drop(removed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_stays_within_its_size_and_keeps_a_block_that_is_in_use() {
        let cache = BlockCache::new(8 * BLOCK as u64);
        for block in 0..100 {
            cache.insert((1, block), Block::default());
            assert!(cache.get((1, 0)).is_some());
            let generations = cache.generations.lock();
            assert!(generations.young.len() + generations.old.len() <= 8);
        }
        assert!(cache.get((1, 1)).is_none());
        assert!(cache.get((2, 0)).is_none());
    }
}
