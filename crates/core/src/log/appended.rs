//! Looks up events by caller-supplied ids, and finds the appends that contained them.

use hashbrown::HashMap;

use super::purged::with_removed_id;
use super::view::View;
use crate::derived_id::derive_ids;
use crate::error::{Error, Result};
use crate::format::record::KeptContent;
use crate::fs::borrowing;
use crate::index::{ANY_ENTITY, hashes_in_purge_stubs, id_hash, keys};

/// A stored append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredAppend {
    /// Position of its first event.
    pub position: u64,
    /// Entity and version of each event.
    pub events: Vec<(String, u64)>,
    /// Whether any of the events is now hidden from readers.
    pub deleted: bool,
}

impl View {
    /// Finds the position of an entity's event by its caller-supplied id. A derived id can be
    /// looked up under [`ANY_ENTITY`]. The search uses the key index where it exists, and the parts
    /// elsewhere.
    pub(crate) fn find_id(&self, entity: &str, id: &[u8; 16]) -> Result<Option<u64>> {
        let Some(store_id) = self.store_id() else { return Ok(None) };
        let hash = id_hash(store_id, entity, id);
        let mut upto = self.end();
        while upto > 0 {
            let found = if let Some(file) = self.layout.ids.covering(upto - 1) {
                match keys::positions_of(file, hash, entity == ANY_ENTITY) {
                    // The damaged file is now excluded, so the next iteration uses another index.
                    Err(Error::StaleIndex { .. }) => continue,
                    found => {
                        upto = file.positions().start;
                        found?
                    }
                }
            } else {
                let Some(part) = self.part_before(upto) else { break };
                upto = part.base();
                let locals = borrowing(|| {
                    let mut locals = part.with_id(entity, id)?;
                    locals.extend(with_removed_id(part, hash)?);
                    Ok::<_, Error>(locals)
                })?;
                locals.into_iter().map(|local| part.base() + u64::from(local)).collect()
            };
            for position in found.into_iter().filter(|position| *position < self.end()) {
                if self.has_id(position, entity, id, hash)? {
                    return Ok(Some(position));
                }
            }
        }
        Ok(None)
    }

    /// Whether the event at a position has an id, which has this hash.
    fn has_id(&self, position: u64, entity: &str, id: &[u8; 16], hash: u64) -> Result<bool> {
        let is_among =
            |purge_stubs: &[u8; 16]| hashes_in_purge_stubs(purge_stubs).any(|own| own == hash);
        if let Some(purge_stub) = self.purge_stub(position)? {
            return Ok(purge_stub.id.is_some_and(|id| is_among(&id.hashes)));
        }
        self.with_record(position, |segment, record| {
            if record.kept == KeptContent::RetainedRecord {
                return Ok(is_among(record.id));
            }
            let is_own = || Ok(segment.string(record.entity)? == entity);
            Ok(record.id == id && (entity == ANY_ENTITY || is_own()?))
        })
    }

    /// The version of an event that has a caller-supplied id.
    pub(crate) fn version_with_id(&self, position: u64) -> Result<u64> {
        match self.purge_stub(position)? {
            Some(purge_stub) => Ok(purge_stub.id.map_or(0, |id| id.version)),
            None => Ok(self.with_outline(position, |_, own| Ok(own.version))?.unwrap_or(0)),
        }
    }

    /// Whether an append ends with the event at a position.
    pub(crate) fn ends_append(&self, position: u64) -> Result<bool> {
        match self.purge_stub(position)? {
            Some(purge_stub) => Ok(purge_stub.ends_append),
            None => self.with_record(position, |_, record| Ok(record.ends_append)),
        }
    }

    /// Returns the entity of each event in the append with this idempotency key. A purged event's
    /// entity is recovered from the hash of its id, if an earlier event of the append has the same
    /// entity. Otherwise its name is empty.
    pub(crate) fn entities_of(
        &self,
        append: StoredAppend,
        idempotency_key: &[u8],
    ) -> Result<Vec<String>> {
        let Some(store_id) = self.store_id() else { return Ok(Vec::new()) };
        let ids = derive_ids(idempotency_key, append.events.len() as u32);
        let mut by_next_version: HashMap<u64, Vec<String>> = HashMap::new();
        let mut entities = Vec::new();
        for ((position, id), (mut entity, version)) in
            (append.position..).zip(ids).zip(append.events)
        {
            if entity.is_empty()
                && let Some(names) = by_next_version.get(&version)
                && let Some(removed) =
                    self.purge_stub(position)?.and_then(|purge_stub| purge_stub.id)
            {
                let own = hashes_in_purge_stubs(&removed.hashes).next();
                let is_own = |name: &&String| own == Some(id_hash(store_id, name, &id));
                entity = names.iter().find(is_own).cloned().unwrap_or_default();
            }
            if !entity.is_empty() {
                by_next_version.entry(version + 1).or_default().push(entity.clone());
            }
            entities.push(entity);
        }
        Ok(entities)
    }

    /// Finds the append that contains a derived id. Purged events without a record have an empty
    /// entity name.
    pub(crate) fn appended(&self, id: &[u8; 16]) -> Result<Option<StoredAppend>> {
        let Some(found) = self.find_id(ANY_ENTITY, id)? else { return Ok(None) };
        let (mut first, mut last) = (found, found);
        while first > 0 && !self.ends_append(first - 1)? {
            first -= 1;
        }
        while !self.ends_append(last)? {
            last += 1;
        }
        self.events_between(first, last).map(Some)
    }

    /// Finds the events whose ids are derived from an idempotency key. It ignores the bounds of
    /// appends, which an import changes.
    pub(crate) fn appended_for(&self, idempotency_key: &[u8]) -> Result<Option<StoredAppend>> {
        let Some(store_id) = self.store_id() else { return Ok(None) };
        let mut ids = derive_ids(idempotency_key, u32::MAX);
        let id = ids.next().unwrap_or_default();
        let Some(first) = self.find_id(ANY_ENTITY, &id)? else { return Ok(None) };
        let mut last = first;
        for (position, id) in (first + 1..self.end()).zip(ids) {
            match self.has_id(position, ANY_ENTITY, &id, id_hash(store_id, ANY_ENTITY, &id)) {
                Ok(true) => last = position,
                Ok(false) => break,
                Err(Error::Corrupt { .. }) if self.ends_append(last)? => break,
                Err(error) => return Err(error),
            }
        }
        self.events_between(first, last).map(Some)
    }

    fn events_between(&self, first: u64, last: u64) -> Result<StoredAppend> {
        let event = |position| {
            let entity = self.entity_at(position)?;
            Ok((entity.unwrap_or_default(), self.version_with_id(position)?))
        };
        let events = (first..=last).map(event).collect::<Result<_>>()?;
        let deleted = (first..=last).any(|position| self.hides(position));
        Ok(StoredAppend { position: first, events, deleted })
    }
}
