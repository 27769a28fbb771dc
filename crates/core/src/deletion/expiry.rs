//! Finds what retention rules hide, and hides it when whoever applies the rule has seen to the states that
//! need it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;

use super::hider::{Hider, StateNeeds, Takes};
use crate::change::Precondition;
use crate::error::{Error, Result};
use crate::filter::{Filter, Pattern};
use crate::format::state::StateKind;
use crate::format::tombstone::Removal;
use crate::host::random_uuid;
use crate::index::name_hash;
use crate::log::View;
use crate::positions::Positions;
use crate::query::{ReadSpec, Subject, matching};
use crate::raw::{RawStore, nothing};
use crate::state::{StateLog, StateSlot, snapshot_name};

/// Most events that are hidden in one commit.
const COMMIT_EVENTS: usize = 1 << 20;
/// Events that are checked in one step.
const STEP_EVENTS: usize = 1 << 16;
/// Entities whose bounds are remembered.
const ENTITIES_MAX: usize = 1 << 18;
/// Sets of deleted events that are distinguished by their times.
const DECISIONS_MAX: usize = 64;

/// The age above which events are hidden.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Age {
    /// Microseconds since the event was recorded.
    Recorded(u64),
    /// Microseconds since the time of its clock. Clocks that are no times have no age.
    Clock(u64),
}

/// A retention rule, without what its events match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retention {
    /// Its name.
    pub name: String,
    /// Hides older events.
    pub max_age: Option<Age>,
    /// Hides all but this number of the newest events of each entity.
    pub max_count: Option<u64>,
    /// Hides only events that are older than the newest event in the snapshot of this name. With
    /// neither an age nor a count, hides all of these.
    pub behind_snapshot: Option<String>,
}

/// An event that is to be hidden.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// Its position.
    pub position: u64,
    /// Its entity.
    pub entity: String,
    /// Its version.
    pub version: u64,
}

/// The events from which a state of an entity would be made again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NeededEvents {
    /// The entity.
    pub entity: String,
    /// Their versions.
    pub versions: Range<u64>,
    /// Which of these the state needs.
    pub needs: StateNeeds,
}

/// The application of a rule, in steps. Hidden events of an entity precede two bounds, so few things
/// have to be remembered.
#[derive(Debug)]
pub struct Expiry {
    store: Arc<RawStore>,
    state: Arc<StateSlot>,
    rule: Retention,
    /// Events that the rule is about.
    filters: Vec<Filter>,
    /// The next position to check, and the end of the search.
    next: u64,
    end: u64,
    /// Events before this position are too old.
    recorded_end: u64,
    /// Clocks below this time in nanoseconds are too old.
    clock_end: u64,
    /// For entities, by their hashes, the position of the oldest event that the count keeps.
    counted: HashMap<[u64; 2], u64>,
    /// For entities, by their hashes, the position before which a snapshot has everything.
    contained: HashMap<[u64; 2], u64>,
    /// Events that somebody has hidden or shown again, with the recorded time of that. The first set
    /// has those of all earlier times too.
    decisions: Vec<(u64, Positions)>,
    /// The number of these decisions.
    decision_count: u64,
    /// Events that are to be hidden.
    found: Vec<u64>,
    /// The copy of a node on which that was decided.
    precondition: Precondition,
    rule_changes: u64,
    /// On a node, the entities that got an encrypted snapshot since [`Expiry::encrypted_snapshots`].
    newly_encrypted: Arc<Mutex<Vec<String>>>,
}

impl Expiry {
    pub(crate) fn new(
        store: &Arc<RawStore>,
        state: &Arc<StateSlot>,
        filters: Vec<Filter>,
        rule: Retention,
    ) -> Result<Self> {
        store.check_writable()?;
        let now_us = store.shared().host.unix_ns() / 1000;
        let (mut recorded_end, mut clock_end) = (0, 0);
        match rule.max_age {
            Some(Age::Recorded(age)) => {
                let time = now_us.saturating_sub(age);
                recorded_end = store.with_view(|view| view.recorded_before(time))?;
            }
            Some(Age::Clock(age)) => clock_end = now_us.saturating_sub(age).saturating_mul(1000),
            None => {}
        }
        let is_by_recorded_age = matches!(rule.max_age, Some(Age::Recorded(_)));
        let ends_early = is_by_recorded_age && rule.max_count.is_none();
        let mut expiry = Self {
            store: Arc::clone(store),
            state: Arc::clone(state),
            filters,
            next: 0,
            end: if ends_early { recorded_end } else { store.watermark() },
            recorded_end,
            clock_end,
            counted: HashMap::new(),
            contained: HashMap::new(),
            decisions: Vec::new(),
            decision_count: 0,
            found: Vec::new(),
            precondition: store.precondition(),
            rule_changes: store.node.rule_changes.load(Ordering::Acquire),
            newly_encrypted: Arc::default(),
            rule,
        };
        expiry.renew_decisions()?;
        Ok(expiry)
    }

    /// Hides events for good, because a rule does not keep them. Returns the number of those that readers
    /// saw.
    fn expire(&mut self, of: &Subject, rule: &str, positions: &Positions) -> Result<u64> {
        let store = &self.store;
        let _one_at_a_time = store.lock_deletions();
        let id = random_uuid(&*store.shared().host);
        let mut tombstone = store.with_view(|view| {
            let removal = Removal::Expire(rule.to_owned());
            super::remove(view, of, id, removal, positions.clone(), &|| store.check_open())
        })?;
        let events = tombstone.events;
        if events > 0 {
            let state = StateLog::new(store, &self.state);
            if self.rule.behind_snapshot.is_some() || state.may_have_projections()? {
                // Expiry frees space, so it goes on without an anchor if the disk is full.
                tombstone.id = state.next_generation().ok().flatten().map_or(id, |anchor| anchor.0);
            }
            store.commit(nothing(), tombstone, self.precondition, &[])?;
            self.precondition.tombstone_count += 1;
        }
        Ok(events)
    }

    /// Learns what somebody has hidden or shown again. Returns whether that is more than before.
    fn renew_decisions(&mut self) -> Result<bool> {
        let count = self.store.deletion_epoch();
        if self.rule.behind_snapshot.is_none() || count == self.decision_count {
            return Ok(false);
        }
        self.decisions = self.store.with_view(decisions)?;
        self.decision_count = count;
        self.contained.clear();
        Ok(true)
    }

    /// Does a step of the search. Returns `None` while it goes on, and then the number of events that wait to
    /// be hidden. It is 0 at the end. There are several such times if there are very many events.
    pub fn search(&mut self) -> Result<Option<u64>> {
        self.precondition = self.store.precondition();
        if self.rule_changes != self.store.node.rule_changes.load(Ordering::Acquire) {
            return Err(Error::Outdated);
        }
        if self.next < self.end {
            self.look()?;
        }
        let is_enough = self.next >= self.end || self.found.len() + STEP_EVENTS > COMMIT_EVENTS;
        Ok(is_enough.then_some(self.found.len() as u64))
    }

    /// The newest of the waiting events that a query matches.
    pub fn newest(&self, query: &ReadSpec) -> Result<Option<Found>> {
        let Some(position) = self.matching(query)?.iter().last() else { return Ok(None) };
        self.store.with_view(|view| {
            view.with_record(position, |segment, record| {
                let entity = segment.string(record.entity)?.into_owned();
                Ok(Some(Found { position, entity, version: record.version }))
            })
        })
    }

    /// Leaves the waiting events that a query matches to the next application of the rule.
    pub fn spare(&mut self, query: &ReadSpec) -> Result<()> {
        let spared = self.matching(query)?;
        self.found.retain(|position| !spared.contains(*position));
        Ok(())
    }

    /// The names of the encrypted snapshots that the entities of the waiting events may have.
    pub fn encrypted_snapshots(&mut self) -> Result<Vec<String>> {
        *self.store.node.newly_encrypted.lock() = Arc::downgrade(&self.newly_encrypted);
        let state = StateLog::new(&self.store, &self.state);
        if !state.may_have_snapshots()? {
            return Ok(Vec::new());
        }
        let mut names = BTreeSet::new();
        for step in self.found.chunks(STEP_EVENTS) {
            let events = self.store.with_view(|view| looked_up(view, step))?;
            let entities = events.into_iter().map(|event| event.entity).collect();
            names.extend(state.encrypted_snapshots(&entities)?);
        }
        Ok(names.into_iter().collect())
    }

    /// Leaves the waiting events that some states need to the next application of the rule. Reports for each state
    /// whether there were any.
    pub fn spare_needed(&mut self, states: &[NeededEvents]) -> Result<Vec<bool>> {
        let needed = states.iter().map(|state| self.needed(state)).collect::<Result<Vec<_>>>()?;
        let spared: HashSet<&u64> = needed.iter().flatten().collect();
        self.found.retain(|position| !spared.contains(position));
        Ok(needed.iter().map(|events| !events.is_empty()).collect())
    }

    /// The waiting events that a state would miss.
    fn needed(&self, NeededEvents { entity, versions, needs }: &NeededEvents) -> Result<Vec<u64>> {
        let own = self.store.read(ReadSpec::new(Subject::Stream(entity.clone())))?;
        let own = own.visible_positions()?.into_iter();
        let waiting = Positions::from_sorted(own.filter(|at| self.found.binary_search(at).is_ok()));
        let is_needed = |view: &View, position: u64| {
            view.with_record(position, |segment, record| {
                let fact = segment.string(record.fact)?;
                let is_about = |facts: &Vec<String>| facts.iter().any(|own| *own == fact);
                Ok(versions.contains(&record.version) && needs.facts.as_ref().is_none_or(is_about))
            })
        };
        let mut needed = Vec::new();
        for (takes, events) in self.divided(waiting)? {
            if needs.concern(&self.hider(takes)) {
                needed.extend(self.store.with_view(|view| {
                    let checked = events.iter().map(|at| Ok(is_needed(view, at)?.then_some(at)));
                    checked.filter_map(Result::transpose).collect::<Result<Vec<_>>>()
                })?);
            }
        }
        Ok(needed)
    }

    fn matching(&self, query: &ReadSpec) -> Result<Positions> {
        let Subject::Query(filters) = &query.subject else { return Ok(Positions::default()) };
        let Range { start, end } = query.positions();
        let within = self.found.iter().copied().filter(|position| (start..end).contains(position));
        let within = Positions::from_sorted(within);
        self.store.with_view(|view| matching(view, filters, &within))
    }

    /// Hides the waiting events. Returns the number of those that readers saw. They are hidden in one commit,
    /// or in two if only some of the rule's filters name facts.
    pub fn hide(&mut self) -> Result<u64> {
        let mut found = std::mem::take(&mut self.found);
        self.precondition.tombstone_count = self.store.precondition().tombstone_count;
        // A deletion may have outdated snapshots while events were found, or while they waited.
        if self.renew_decisions()? {
            found = self.those_hidden(&found)?;
        }
        let mut found = Positions::from_sorted(found.into_iter());
        // Whether their states need these events is decided in the next application.
        let entities = std::mem::take(&mut *self.newly_encrypted.lock());
        found.remove(&self.store.events_of(entities, &found)?);
        let subject = Subject::Query(self.filters.clone());
        let mut hidden = 0;
        for (takes, events) in self.divided(found)? {
            if !events.is_empty() {
                let hider = self.hider(takes).text();
                hidden += self.expire(&subject, &hider, &events)?;
            }
        }
        // The node stops collecting.
        self.newly_encrypted = Arc::default();
        Ok(hidden)
    }

    /// Divides events into those that the rule takes whatever their facts, and those that it takes for their facts.
    fn divided(&self, found: Positions) -> Result<[(Takes, Positions); 2]> {
        let (whole, named): (Vec<Filter>, Vec<Filter>) =
            self.filters.iter().cloned().partition(|filter| filter.fact.is_none());
        let histories = match (whole.is_empty(), named.is_empty()) {
            (true, _) => Positions::default(),
            (_, true) => found.clone(),
            _ => self.store.with_view(|view| matching(view, &whole, &found))?,
        };
        let mut facts = found;
        facts.remove(&histories);
        Ok([(Takes::by(&whole), histories), (Takes::by(&named), facts)])
    }

    fn hider(&self, takes: Takes) -> Hider<'_> {
        let Retention { name, behind_snapshot, .. } = &self.rule;
        Hider { name, takes: Some(takes), snapshot: behind_snapshot.as_deref() }
    }

    /// Selects the events that the rule hides.
    fn those_hidden(&mut self, events: &[u64]) -> Result<Vec<u64>> {
        let mut hidden = Vec::new();
        for event in self.store.with_view(|view| looked_up(view, events))? {
            if self.hides(&event)? {
                hidden.push(event.position);
            }
        }
        Ok(hidden)
    }

    /// Scans the next events.
    fn look(&mut self) -> Result<()> {
        let step = ReadSpec {
            from: Some(self.next),
            as_of: Some(self.end),
            limit: Some(STEP_EVENTS as u64),
            ..ReadSpec::new(Subject::Query(self.filters.clone()))
        };
        let events = self.store.read(step)?.visible_positions()?;
        let last = events.last().filter(|_| events.len() == STEP_EVENTS);
        let next = last.map_or(self.end, |last| last + 1);
        let is_by_recorded_age = matches!(self.rule.max_age, Some(Age::Recorded(_)));
        if is_by_recorded_age
            && self.rule.max_count.is_none()
            && self.rule.behind_snapshot.is_none()
        {
            self.found.extend(events);
        } else {
            let hidden = self.those_hidden(&events)?;
            self.found.extend(hidden);
        }
        self.next = next;
        Ok(())
    }

    fn hides(&mut self, event: &Event) -> Result<bool> {
        let Event { position, entity, time_ns } = event;
        let is_beyond = (self.rule.max_age.is_none() && self.rule.max_count.is_none())
            || *position < self.recorded_end
            || time_ns.is_some_and(|time| time < self.clock_end)
            || *position < self.first_counted(entity)?;
        Ok(is_beyond && *position < self.end_contained(entity)?)
    }

    /// The position of the oldest event of an entity that the count keeps.
    fn first_counted(&mut self, entity: &str) -> Result<u64> {
        let Some(count) = self.rule.max_count else { return Ok(0) };
        let key = self.key(entity);
        if let Some(first) = self.counted.get(&key) {
            return Ok(*first);
        }
        let head = self.store.with_view(|view| view.head_of(entity))?;
        if head.is_none_or(|head| head.version < count) {
            return Ok(remember(&mut self.counted, key, 0));
        }
        let is_its_own = |filter: &&Filter| {
            let patterns = filter.entity.as_ref();
            patterns.is_none_or(|patterns| patterns.iter().any(|one| one.matches(entity)))
        };
        let own = Some(vec![Pattern::Exact(entity.to_owned())]);
        let filters = self.filters.iter().filter(is_its_own);
        let filters = filters.map(|filter| Filter { entity: own.clone(), ..filter.clone() });
        let newest = ReadSpec {
            backwards: true,
            as_of: Some(self.end),
            limit: Some(count),
            ..ReadSpec::new(Subject::Query(filters.collect()))
        };
        let newest = self.store.read(newest)?.visible_positions()?;
        let oldest = newest.last().filter(|_| newest.len() as u64 == count);
        Ok(remember(&mut self.counted, key, oldest.copied().unwrap_or(0)))
    }

    /// The position before which a snapshot has all events of an entity. The newest event in it stays
    /// visible, so that the entity keeps its version.
    fn end_contained(&mut self, entity: &str) -> Result<u64> {
        let Some(name) = &self.rule.behind_snapshot else { return Ok(u64::MAX) };
        let key = self.key(entity);
        if let Some(end) = self.contained.get(&key) {
            return Ok(*end);
        }
        let name = snapshot_name(entity, name);
        let newest =
            StateLog::new(&self.store, &self.state).newest_event_of(StateKind::Snapshot, &name)?;
        let end = match newest {
            Some(newest) if !self.is_outdated(entity, newest)? => newest,
            _ => 0,
        };
        Ok(remember(&mut self.contained, key, end))
    }

    /// Whether somebody may have hidden an event of an entity, or shown it again, since its event at a
    /// position. A snapshot of that event is then made again, from all events.
    fn is_outdated(&self, entity: &str, newest: u64) -> Result<bool> {
        let time = self.store.with_view(|view| {
            // The age of an event without a record is unknown.
            Ok(if view.purge_stub(newest)?.is_some() { 0 } else { view.recorded_at(newest)? })
        })?;
        let mut later = self.decisions.iter().filter(|(at, _)| *at >= time).peekable();
        if later.peek().is_none() {
            return Ok(false);
        }
        let subject = Subject::Stream(entity.to_owned());
        let events = ReadSpec { as_of: Some(newest + 1), ..ReadSpec::new(subject) };
        let events = self.store.read(events)?.positions()?;
        Ok(later.any(|(_, touched)| touched.overlaps(&events)))
    }

    fn key(&self, entity: &str) -> [u64; 2] {
        name_hash(self.store.id(), entity.as_bytes())
    }
}

/// The parts of an event that a rule checks.
#[derive(Debug)]
struct Event {
    position: u64,
    entity: String,
    /// The time of its clock, if that is one.
    time_ns: Option<u64>,
}

fn looked_up(view: &View, positions: &[u64]) -> Result<Vec<Event>> {
    let event = |position: &u64| {
        view.with_record(*position, |segment, record| {
            let time_ns = record.clock.try_into().map(u64::from_be_bytes).ok();
            let entity = segment.string(record.entity)?.into_owned();
            Ok((entity, time_ns))
        })
        .map(|(entity, time_ns)| Event { position: *position, entity, time_ns })
    };
    positions.iter().map(event).collect()
}

/// Remembers a bound, and forgets the others if there are too many.
fn remember(bounds: &mut HashMap<[u64; 2], u64>, key: [u64; 2], bound: u64) -> u64 {
    if bounds.len() >= ENTITIES_MAX {
        bounds.clear();
    }
    bounds.insert(key, bound);
    bound
}

fn decisions(view: &View) -> Result<Vec<(u64, Positions)>> {
    let mut sets: Vec<(u64, Positions)> = Vec::new();
    for place in view.tombstones().decisions() {
        let (time, block) = view.tombstone_at(place)?;
        sets.push((time, block.positions));
        if sets.len() > DECISIONS_MAX {
            let (_, oldest) = sets.remove(0);
            if let Some((_, next)) = sets.first_mut() {
                next.add(&oldest);
            }
        }
    }
    Ok(sets)
}
