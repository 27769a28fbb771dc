//! The heads of recently used entities: version, position and link of the newest event.

use crate::chain::{GENESIS, Hash};
use crate::error::{Expected, Result};
use crate::index::EntityHead;
use crate::log::View;
use crate::name_map::NameMap;

/// The maximum number of cached entities. Beyond it, the cache is cleared and refills from the
/// index.
const MAX_ENTITIES: usize = 131_072;
/// The maximum total size of their names, so that long names cannot use hundreds of mebibytes.
const MAX_NAME_BYTES: usize = 8 << 20;

/// Entities that are looked up in the index together.
const LOOKUP_ENTITIES: usize = 256;

/// The newest event of an entity as the writer sees it, durable or not.
#[derive(Debug, Clone, Copy)]
pub(super) struct WriterHead {
    pub(super) next_version: u64,
    /// The version after the newest event that readers see; 0 if they see none.
    pub(super) next_visible: u64,
    /// Position of the newest event; meaningless if there is none.
    pub(super) position: u64,
    /// Link of the newest event whose frame is finished.
    pub(super) link: Hash,
    /// An upper bound: none of the entity's events at or after this position has a generated id.
    pub(super) made_ids_end: u64,
}

impl WriterHead {
    const NONE: Self =
        Self { next_version: 0, next_visible: 0, position: 0, link: GENESIS, made_ids_end: 0 };

    /// The version after the newest event that readers see once the append has added this number of
    /// events.
    pub(super) fn next_visible_after(&self, added: u64) -> u64 {
        if added > 0 { self.next_version + added } else { self.next_visible }
    }

    pub(super) fn satisfies(&self, expected: Expected, added: u64) -> bool {
        let next = self.next_visible_after(added);
        match expected {
            Expected::Any => true,
            Expected::None | Expected::New => next == 0,
            Expected::Exists => next > 0,
            Expected::Version(version) => next == version + 1,
        }
    }
}

/// An entity in the cache.
#[derive(Debug)]
struct CachedEntity {
    head: WriterHead,
    /// The version after the newest written event. Open groups, trials and rollbacks change only
    /// `head`, so this is an independent value to check it against.
    next_written: u64,
    /// The dictionary's epoch, and the offset at which the entity's name was defined in that epoch.
    defined: (u64, u32),
    /// Base position of a tail, and the entity's number there.
    indexed: (u64, Option<u32>),
    /// The last counting pass that included the entity, and the number of its events in that pass.
    counted: (u64, u64),
}

/// The cache of heads. A slot is an entity's number, valid while a group is built.
#[derive(Debug, Default)]
pub(super) struct Heads {
    entities: NameMap<CachedEntity>,
    counting: u64,
}

impl Heads {
    /// Forgets all entities if there are too many. Call it only between groups, because it makes
    /// slots invalid.
    pub(super) fn trim(&mut self) {
        if self.entities.len() > MAX_ENTITIES || self.entities.bytes() > MAX_NAME_BYTES {
            self.entities.clear();
        }
    }

    /// Clears the cache, which is necessary when the set of hidden events changes. This invalidates
    /// all slots.
    pub(super) fn clear(&mut self) {
        self.entities.clear();
    }

    /// Returns the slots of entities, and looks up in the index those that are not in the cache.
    pub(super) fn slots<'a>(
        &mut self,
        entities: impl Iterator<Item = &'a str>,
        written: &View,
    ) -> Result<Vec<u32>> {
        let mut unknown = Vec::new();
        let mut slots: Vec<u32> = Vec::with_capacity(entities.size_hint().0);
        for (nth, entity) in entities.enumerate() {
            slots.push(self.entities.find(entity).unwrap_or_else(|| {
                unknown.push((nth, entity));
                0
            }));
        }
        for missing in unknown.chunks(LOOKUP_ENTITIES) {
            self.look_up(missing, &mut slots, written)?;
        }
        Ok(slots)
    }

    /// Looks up some entities in the index, and writes their slots into `slots`.
    fn look_up(
        &mut self,
        missing: &[(usize, &str)],
        slots: &mut [u32],
        written: &View,
    ) -> Result<()> {
        let names: Vec<&str> = missing.iter().map(|(_, entity)| *entity).collect();
        let heads = written.heads_of(&names)?;
        if names.len() > 1 {
            let unlinked = heads.iter().flatten().filter(|head| head.link.is_none());
            written.prefetch_links(unlinked.map(|head| head.position));
        }
        for ((nth, entity), head) in missing.iter().zip(heads) {
            let slot = match self.entities.find(entity) {
                Some(slot) => slot,
                None => self.insert(entity, head, written)?,
            };
            if let Some(target) = slots.get_mut(*nth) {
                *target = slot;
            }
        }
        Ok(())
    }

    fn insert(&mut self, entity: &str, head: Option<EntityHead>, written: &View) -> Result<u32> {
        let head = match head {
            Some(head) => WriterHead {
                next_version: head.version + 1,
                next_visible: written
                    .newest_up_to(entity, head)?
                    .map_or(0, |newest| newest.version + 1),
                position: head.position,
                link: head.link.map_or_else(|| written.link_at(head.position), Ok)?,
                made_ids_end: head.position + 1,
            },
            None => WriterHead::NONE,
        };
        let cached = CachedEntity {
            head,
            next_written: head.next_version,
            defined: (0, 0),
            indexed: (0, None),
            counted: (0, 0),
        };
        Ok(self.entities.insert(entity, cached))
    }

    pub(super) fn entity(&self, slot: u32) -> &str {
        self.entities.name(slot)
    }

    pub(super) fn get(&self, slot: u32) -> WriterHead {
        self.entities.get(slot).map_or(WriterHead::NONE, |cached| cached.head)
    }

    pub(super) fn get_mut(&mut self, slot: u32) -> Option<&mut WriterHead> {
        self.entities.get_mut(slot).map(|cached| &mut cached.head)
    }

    /// Counts an event that is about to be written, and returns the version that it must have.
    pub(super) fn count_written(&mut self, slot: u32) -> u64 {
        let Some(cached) = self.entities.get_mut(slot) else { return u64::MAX };
        cached.next_written += 1;
        cached.next_written - 1
    }

    /// Starts counting the events of an append by entity.
    pub(super) fn start_counting(&mut self) {
        self.counting += 1;
    }

    /// Counts an event of an entity, and returns how many were counted before it.
    pub(super) fn count(&mut self, slot: u32) -> u64 {
        let counting = self.counting;
        let Some(cached) = self.entities.get_mut(slot) else {
            return 0;
        };
        let before = if cached.counted.0 == counting { cached.counted.1 } else { 0 };
        cached.counted = (counting, before + 1);
        before
    }

    /// Offset at which the entity's name is defined, if it is in this epoch of the dictionary.
    pub(super) fn defined(&self, slot: u32, epoch: u64) -> Option<u32> {
        let (of, offset) = self.entities.get(slot)?.defined;
        (of == epoch).then_some(offset)
    }

    /// Sets the offset at which the entity's name is defined. Epoch 0 means that it is not.
    pub(super) fn set_defined(&mut self, slot: u32, epoch: u64, offset: u32) {
        if let Some(cached) = self.entities.get_mut(slot) {
            cached.defined = (epoch, offset);
        }
    }

    /// The entity's number in the tail that begins at a position, if it is known.
    pub(super) fn indexed(&self, slot: u32, tail: u64) -> Option<u32> {
        let (of, number) = self.entities.get(slot)?.indexed;
        number.filter(|_| of == tail)
    }

    pub(super) fn set_indexed(&mut self, slot: u32, tail: u64, number: Option<u32>) {
        if let Some(cached) = self.entities.get_mut(slot) {
            cached.indexed = (tail, number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cached_entity() -> CachedEntity {
        CachedEntity {
            head: WriterHead::NONE,
            next_written: 0,
            defined: (0, 0),
            indexed: (0, None),
            counted: (0, 0),
        }
    }

    #[test]
    fn entities_with_long_names_are_forgotten_by_their_bytes() {
        let mut heads = Heads::default();
        let long = "x".repeat(1000);
        let mut most = 0;
        for nth in 0..20_000 {
            heads.entities.insert(&format!("{long}{nth}"), cached_entity());
            heads.trim();
            most = most.max(heads.entities.bytes());
        }
        assert!(most > MAX_NAME_BYTES / 2 && most <= MAX_NAME_BYTES);
    }
}
