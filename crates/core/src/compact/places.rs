//! Chooses the purged events of which a record stays, because something depends on it. From these few one
//! can determine for each entity what was hidden, and by whom.
//!
//! - The first and the newest event of an entity: its states and its next event depend on them.
//! - The newest event of an entity that a retention rule has hidden, for each rule and fact: a state that
//!   lacks such events is detected through them.
//! - The first and the newest event of an entity among those that the same decisions of people concern: a
//!   state that was made before such a decision is detected through them.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use roaring::RoaringBitmap;

use crate::error::Result;
use crate::index::{Coordinate, IndexFile, Part, name_hash};
use crate::log::{View, record_of};
use crate::positions::Positions;

/// Most events that are remembered of later segments. Without them, more records stay than have to.
const LATER_MAX: usize = 1 << 21;

/// Who has hidden an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Hidden {
    /// Nobody knows.
    Lost,
    /// Only a retention rule. The number is a hash of the rule and the event's fact.
    Expired(u64),
    /// People, by a decision and by the earlier ones that concern the same group of events.
    Decided(usize, u32),
}

impl Hidden {
    fn expired(store_id: [u8; 16], rule: &str, fact: &[u8]) -> Self {
        let [[rule, _], [fact, _]] = [rule.as_bytes(), fact].map(|name| name_hash(store_id, name));
        Self::Expired(rule.rotate_left(1) ^ fact)
    }

    fn is_by_people(self) -> bool {
        !matches!(self, Self::Expired(_))
    }
}

/// The events that only retention rules have hidden and of which later segments keep a record, as hashes of
/// entity, rule and fact.
#[derive(Debug, Default)]
pub(super) struct Later(HashSet<u64>);

impl Later {
    /// Adds those of a segment.
    pub(super) fn add(&mut self, view: &View, index: &Arc<IndexFile>) -> Result<()> {
        let (part, tombstones) = (Part::File(Arc::clone(index)), view.tombstones());
        for local in part.places()? {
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
            if let Hidden::Expired(hash) = Hidden::expired(store_id, rule, fact.as_bytes()) {
                self.0.insert(entity ^ hash);
            }
        }
        Ok(())
    }

    fn has(&self, entity: u64, hidden: Hidden) -> bool {
        matches!(hidden, Hidden::Expired(hash) if self.0.contains(&(entity ^ hash)))
    }
}

/// Chooses the events of a segment, among those that are removed from it, of which a record stays.
pub(super) fn places(
    view: &View,
    index: &Arc<IndexFile>,
    removed: &RoaringBitmap,
    later: &Later,
) -> Result<RoaringBitmap> {
    let removed = removed - index.purged()?;
    let mut places = RoaringBitmap::new();
    if removed.is_empty() {
        return Ok(places);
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
                places.insert(local);
            }
        }
        let decided = own.iter().filter(|(group, _)| groups.hidden(*group).is_by_people());
        places.extend(decided.map(|(_, oldest)| *oldest));
        // The stub of a later version may be the entity's first record.
        if versions.at(0) == 0 || index.segment().header.is_salvaged && previous.is_none() {
            places.extend(locals.first().filter(|first| removed.contains(**first)));
        }
        Ok(())
    })?;
    Ok(places)
}

/// The purged events of a segment that have a record, in groups by who has hidden them.
struct Groups<'a> {
    index: &'a IndexFile,
    /// The group of each record.
    of_records: Vec<u32>,
    numbers: HashMap<Hidden, u32>,
    all: Vec<Hidden>,
}

impl<'a> Groups<'a> {
    fn find(view: &View, index: &'a Arc<IndexFile>, removed: &RoaringBitmap) -> Result<Self> {
        let records = index.count() - index.purged()?.len() as u32;
        let mut groups = Self {
            index,
            of_records: vec![0; records as usize],
            numbers: HashMap::from([(Hidden::Lost, 0)]),
            all: vec![Hidden::Lost],
        };
        let range = index.base()..index.base() + u64::from(index.count());
        let own = |events: &Positions| events.locals(&range) & removed;
        for (rule, events) in view.tombstones().expired_by() {
            groups.expire(rule, &own(events), &Part::File(Arc::clone(index)))?;
        }
        for (number, place) in view.tombstones().decisions().enumerate() {
            let events = own(&view.tombstone_at(place)?.1.positions);
            groups.divide(&events, |before| Hidden::Decided(number, before))?;
        }
        Ok(groups)
    }

    /// Notes the events that a rule has hidden.
    fn expire(&mut self, rule: &str, events: &RoaringBitmap, part: &Part) -> Result<()> {
        if events.is_empty() {
            return Ok(());
        }
        let (index, store_id) = (self.index, self.index.segment().header.store_id);
        let places = part.places()?;
        index.each_name(Coordinate::Fact, |fact, own| {
            let hidden = Hidden::expired(store_id, rule, fact);
            self.divide(&(own & (events - &places)), |_| hidden)
        })?;
        // A record that stayed earlier names its fact, but is not found by it.
        for local in places & events {
            let found = record_of(part, local)?;
            let fact = found.segment.string(found.parse()?.fact)?;
            let hidden = Hidden::expired(store_id, rule, fact.as_bytes());
            self.divide(&[local].into_iter().collect(), |_| hidden)?;
        }
        Ok(())
    }

    /// Moves events to other groups, by the groups that they were in.
    fn divide(&mut self, events: &RoaringBitmap, next: impl Fn(u32) -> Hidden) -> Result<()> {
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

    fn hidden(&self, group: u32) -> Hidden {
        self.all.get(group as usize).copied().unwrap_or(Hidden::Lost)
    }
}
