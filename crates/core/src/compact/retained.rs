//! Chooses the purged events that retain a minimal record, instead of only a purge stub. These few
//! records show, for each entity, what was hidden and by which rule or decision:
//!
//! - The entity's first and newest event, because its states and its next event depend on them.
//! - Its newest expired event for each rule and fact, to detect a state that lacks such events.
//! - Its first and newest event in each group that the same deletions affected, to detect a state
//!   that was saved before one of those deletions.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use roaring::RoaringBitmap;

use crate::error::Result;
use crate::index::{Coordinate, IndexFile, Part, name_hash};
use crate::log::{View, record_of};
use crate::positions::Positions;

/// Maximum number of records to track from later segments. Beyond it, more records are retained
/// than necessary.
const LATER_MAX: usize = 1 << 21;

/// Why an event is hidden.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum HiddenBy {
    /// No known tombstone covers it.
    Lost,
    /// Only a retention rule hides it. The number is a hash of the rule and the event's fact.
    Expired(u64),
    /// A delete, redact or undelete affected it. Holds the number of the newest such decision, and
    /// the group that the event was in before.
    Decision(usize, u32),
}

impl HiddenBy {
    fn expired(store_id: [u8; 16], rule: &str, fact: &[u8]) -> Self {
        let [[rule, _], [fact, _]] = [rule.as_bytes(), fact].map(|name| name_hash(store_id, name));
        Self::Expired(rule.rotate_left(1) ^ fact)
    }

    fn needs_oldest_record(self) -> bool {
        !matches!(self, Self::Expired(_))
    }
}

/// The expired events whose records later segments retain, as hashes of entity, rule and fact. An
/// earlier event with the same hash needs no record.
#[derive(Debug, Default)]
pub(super) struct LaterRecords(HashSet<u64>);

impl LaterRecords {
    /// Adds the retained records of a segment.
    pub(super) fn add(&mut self, view: &View, index: &Arc<IndexFile>) -> Result<()> {
        let (part, tombstones) = (Part::File(Arc::clone(index)), view.tombstones());
        for local in part.retained_records()? {
            let position = index.base() + u64::from(local);
            let rule = tombstones.expired_by().find(|(_, events)| events.contains(position));
            let Some((rule, _)) = rule.filter(|_| tombstones.is_expired(position)) else {
                continue;
            };
            if self.0.len() >= LATER_MAX {
                return Ok(());
            }
            let found = record_of(&part, local)?;
            let (record, store_id) = (found.parse()?, found.segment.header.store_id);
            let name = found.segment.string(record.entity)?;
            let [entity, _] = name_hash(store_id, name.as_bytes());
            let fact = found.segment.string(record.fact)?;
            if let HiddenBy::Expired(hash) = HiddenBy::expired(store_id, rule, fact.as_bytes()) {
                self.0.insert(entity ^ hash);
            }
        }
        Ok(())
    }

    fn has(&self, entity: u64, hidden: HiddenBy) -> bool {
        matches!(hidden, HiddenBy::Expired(hash) if self.0.contains(&(entity ^ hash)))
    }
}

/// Chooses which of a segment's `removed` events retain a record.
pub(super) fn choose_retained(
    view: &View,
    index: &Arc<IndexFile>,
    removed: &RoaringBitmap,
    later: &LaterRecords,
) -> Result<RoaringBitmap> {
    let removed = removed - index.purged()?;
    let mut retained = RoaringBitmap::new();
    if removed.is_empty() {
        return Ok(retained);
    }
    let groups = Groups::find(view, index, &removed)?;
    let store_id = index.segment().header.store_id;
    // The groups of an entity's events, each with its oldest event.
    let mut own: Vec<(u32, u32)> = Vec::new();
    index.each_history(|name, previous, locals, versions| {
        own.clear();
        let [entity, _] = name_hash(store_id, name);
        for local in locals.iter().rev().copied().filter(|local| removed.contains(*local)) {
            let group = groups.of(local)?;
            if let Some((_, oldest)) = own.iter_mut().find(|(known, _)| *known == group) {
                *oldest = local;
                continue;
            }
            own.push((group, local));
            if !later.has(entity, groups.hidden(group)) {
                retained.insert(local);
            }
        }
        let decided = own.iter().filter(|(group, _)| groups.hidden(*group).needs_oldest_record());
        retained.extend(decided.map(|(_, oldest)| *oldest));
        // The stub of a later version may be the entity's first record.
        if versions.at(0) == 0 || index.segment().header.is_salvaged && previous.is_none() {
            retained.extend(locals.first().filter(|first| removed.contains(**first)));
        }
        Ok(())
    })?;
    Ok(retained)
}

/// The purged events of a segment that have a record, grouped by why they are hidden.
struct Groups<'a> {
    index: &'a IndexFile,
    /// The group of each record.
    of_records: Vec<u32>,
    numbers: HashMap<HiddenBy, u32>,
    all: Vec<HiddenBy>,
}

impl<'a> Groups<'a> {
    fn find(view: &View, index: &'a Arc<IndexFile>, removed: &RoaringBitmap) -> Result<Self> {
        let records = index.count() - index.purged()?.len() as u32;
        let mut groups = Self {
            index,
            of_records: vec![0; records as usize],
            numbers: HashMap::from([(HiddenBy::Lost, 0)]),
            all: vec![HiddenBy::Lost],
        };
        let range = index.base()..index.base() + u64::from(index.count());
        let own = |events: &Positions| events.locals(&range) & removed;
        for (rule, events) in view.tombstones().expired_by() {
            groups.expire(rule, &own(events), &Part::File(Arc::clone(index)))?;
        }
        for (number, address) in view.tombstones().decisions().enumerate() {
            let events = own(&view.tombstone_at(address)?.1.positions);
            groups.divide(&events, |before| HiddenBy::Decision(number, before))?;
        }
        Ok(groups)
    }

    /// Groups the events that `rule` expired by their fact.
    fn expire(&mut self, rule: &str, events: &RoaringBitmap, part: &Part) -> Result<()> {
        if events.is_empty() {
            return Ok(());
        }
        let (index, store_id) = (self.index, self.index.segment().header.store_id);
        let retained = part.retained_records()?;
        index.each_name(Coordinate::Fact, |fact, own| {
            let hidden = HiddenBy::expired(store_id, rule, fact);
            self.divide(&(own & (events - &retained)), |_| hidden)
        })?;
        // A record retained by an earlier compaction has its fact, but is not indexed under it.
        for local in retained & events {
            let found = record_of(part, local)?;
            let fact = found.segment.string(found.parse()?.fact)?;
            let hidden = HiddenBy::expired(store_id, rule, fact.as_bytes());
            self.divide(&[local].into_iter().collect(), |_| hidden)?;
        }
        Ok(())
    }

    /// Moves each event to the group that `next` derives from its current group.
    fn divide(&mut self, events: &RoaringBitmap, next: impl Fn(u32) -> HiddenBy) -> Result<()> {
        // Neighbours usually move together.
        let mut last = None;
        for local in events {
            let Some(nth) = self.index.record_rank(local)? else { continue };
            let Some(group) = self.of_records.get_mut(nth as usize) else { continue };
            let (before, after) = last.filter(|(before, _)| before == group).unwrap_or_else(|| {
                let after = self.numbers.entry(next(*group)).or_insert_with_key(|hidden| {
                    self.all.push(*hidden);
                    self.all.len() as u32 - 1
                });
                (*group, *after)
            });
            *group = after;
            last = Some((before, after));
        }
        Ok(())
    }

    fn of(&self, local: u32) -> Result<u32> {
        let nth = self.index.record_rank(local)?.unwrap_or_default();
        Ok(self.of_records.get(nth as usize).copied().unwrap_or_default())
    }

    fn hidden(&self, group: u32) -> HiddenBy {
        self.all.get(group as usize).copied().unwrap_or(HiddenBy::Lost)
    }
}
