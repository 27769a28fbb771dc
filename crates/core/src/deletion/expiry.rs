//! Applies a retention rule in two phases. The search collects *candidates*: the events that the
//! rule no longer keeps. The caller then protects the states that need them, by saving those states
//! or sparing the events, and finally hides the remaining candidates.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;

use crate::change::Precondition;
use crate::error::{Error, Result};
use crate::filter::{Filter, Pattern};
use crate::format::state::StateKind;
use crate::format::tombstone::Removal;
use crate::host::random_uuid;
use crate::index::name_hash;
use crate::log::{ExpiredFacts, ExpiryRule, StateNeeds, View};
use crate::positions::Positions;
use crate::query::{ReadSpec, Subject, matching};
use crate::raw::{RawStore, nothing};
use crate::state::{StateLog, StateSlot, snapshot_name};
use crate::submission::{AppendOptions, Condition, SubmissionBuilder};

/// Maximum number of events to expire in one commit.
const COMMIT_EVENTS: usize = 1 << 20;
/// Number of events that one search step checks.
const STEP_EVENTS: usize = 1 << 16;
/// Maximum number of entities whose bounds are cached.
const ENTITIES_MAX: usize = 1 << 18;
/// Maximum number of entities that expire whole in one commit, whose condition names them all.
const ENDING_AT_ONCE: usize = 1 << 14;
/// Maximum number of decisions that are tracked separately. Older ones are merged.
const DECISIONS_MAX: usize = 64;

/// The age at which events expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Age {
    /// Microseconds since the event was recorded.
    Recorded(u64),
    /// Microseconds since the time in the event's clock. A clock that is not a timestamp has no
    /// age.
    Clock(u64),
}

/// The limits of a retention rule. Its filters are passed separately.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retention {
    /// The rule's name.
    pub name: String,
    /// Expires events that are older than this.
    pub max_age: Option<Age>,
    /// Keeps only this many of each entity's newest events.
    pub max_count: Option<u64>,
    /// Expires only events that precede the newest event in the snapshot with this name. Without
    /// `max_age` and `max_count`, all such events expire.
    pub behind_snapshot: Option<String>,
}

/// Identifies an event that is about to expire, or was lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventRef {
    /// Its position.
    pub position: u64,
    /// Its entity.
    pub entity: String,
    /// Its version.
    pub version: u64,
}

/// The events that would be needed to rebuild a state of an entity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NeededEvents {
    /// The entity.
    pub entity: String,
    /// The range of versions that the state covers.
    pub versions: Range<u64>,
    /// Which of these the state needs.
    pub needs: StateNeeds,
}

/// One run of a retention rule, performed in steps. An entity's expiring events lie before two
/// bounds, one from the count limit and one from the snapshot, so little has to be cached per
/// entity.
#[derive(Debug)]
pub struct Expiry {
    store: Arc<RawStore>,
    state: Arc<StateSlot>,
    rule: Retention,
    /// Selects the events to which the rule applies.
    filters: Vec<Filter>,
    /// The next position to check, and the end of the search.
    next: u64,
    end: u64,
    /// Events before this position are too old.
    recorded_end: u64,
    /// Clocks below this time in nanoseconds are too old.
    clock_end: u64,
    /// By entity hash, the position of the oldest event that `max_count` keeps.
    count_bounds: HashMap<[u64; 2], u64>,
    /// By entity hash, the position before which the snapshot covers all events.
    snapshot_bounds: HashMap<[u64; 2], u64>,
    /// The recorded time and the events of each delete, redact and undelete, oldest first. The
    /// first entry also holds all older decisions that were merged into it.
    decisions: Vec<(u64, Positions)>,
    /// The deletion epoch at which `decisions` was read.
    decision_count: u64,
    /// The positions of the candidates, in ascending order.
    candidates: Vec<u64>,
    /// The entities that were not spared because they expire whole.
    ending: BTreeSet<String>,
    /// None of `ending` has other events before this position.
    ending_checked_to: u64,
    /// On a node, the state of the store that the search saw.
    precondition: Precondition,
    rule_changes: u64,
    /// On a node, the entities that got an encrypted snapshot since [`Expiry::encrypted_snapshots`].
    newly_encrypted: Arc<Mutex<Vec<String>>>,
    is_unannounced: bool,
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
            count_bounds: HashMap::new(),
            snapshot_bounds: HashMap::new(),
            decisions: Vec::new(),
            decision_count: 0,
            candidates: Vec::new(),
            ending: BTreeSet::new(),
            ending_checked_to: 0,
            precondition: store.precondition(),
            rule_changes: store.node.rule_changes.load(Ordering::Acquire),
            newly_encrypted: Arc::default(),
            is_unannounced: false,
            rule,
        };
        expiry.reload_decisions()?;
        Ok(expiry)
    }

    /// Commits the tombstone that expires `positions`. Returns how many of these events were
    /// visible.
    fn expire(&mut self, rule: &str, positions: &Positions, append: &[u8]) -> Result<u64> {
        let (store, of) = (&self.store, &Subject::Query(self.filters.clone()));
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
            store.commit(append, &tombstone, self.precondition, &[])?;
            self.precondition.tombstone_count += 1;
        }
        Ok(events)
    }

    /// Reloads `decisions` if the deletion epoch has changed, and returns whether it did.
    fn reload_decisions(&mut self) -> Result<bool> {
        let count = self.store.deletion_epoch();
        if self.rule.behind_snapshot.is_none() || count == self.decision_count {
            return Ok(false);
        }
        self.decisions = self.store.with_view(decisions)?;
        self.decision_count = count;
        self.snapshot_bounds.clear();
        Ok(true)
    }

    /// Runs one step of the search. Returns `None` if more steps are needed, and otherwise the
    /// number of candidates. A large expiry takes several rounds of searching and hiding, and 0
    /// means that the run is complete.
    pub fn search(&mut self) -> Result<Option<u64>> {
        self.precondition = self.store.precondition();
        if self.rule_changes != self.store.node.rule_changes.load(Ordering::Acquire) {
            return Err(Error::Outdated);
        }
        if self.next < self.end {
            self.scan_step()?;
        }
        let is_enough =
            self.next >= self.end || self.candidates.len() + STEP_EVENTS > COMMIT_EVENTS;
        Ok(is_enough.then_some(self.candidates.len() as u64))
    }

    /// The newest candidate that matches `query`.
    pub fn newest(&self, query: &ReadSpec) -> Result<Option<EventRef>> {
        self.locate(self.matching(query)?.iter().last())
    }

    /// Like [`Expiry::newest`], but leaves out the entities that are about to expire whole.
    pub fn newest_of_lasting(&self, query: &ReadSpec) -> Result<Option<EventRef>> {
        self.locate(self.of_lasting(query, &mut |_| {})?.last().copied())
    }

    fn locate(&self, position: Option<u64>) -> Result<Option<EventRef>> {
        let Some(position) = position else { return Ok(None) };
        self.store.with_view(|view| {
            view.with_record(position, |segment, record| {
                let entity = segment.string(record.entity)?.into_owned();
                Ok(Some(EventRef { position, entity, version: record.version }))
            })
        })
    }

    /// Spares the candidates that match `query` until the rule's next run.
    pub fn spare(&mut self, query: &ReadSpec) -> Result<()> {
        let spared = self.matching(query)?;
        self.candidates.retain(|position| !spared.contains(*position));
        Ok(())
    }

    /// Like [`Expiry::spare`], but lets an entity expire if all of its events are candidates.
    pub fn spare_lasting(&mut self, query: &ReadSpec) -> Result<()> {
        let mut ending = std::mem::take(&mut self.ending);
        if ending.is_empty() {
            self.ending_checked_to = self.store.watermark();
        }
        let spared = self.of_lasting(query, &mut |entity| {
            ending.insert(entity.to_owned());
        })?;
        self.ending = ending;
        self.candidates.retain(|position| spared.binary_search(position).is_err());
        Ok(())
    }

    /// The candidates that match `query`, and whose entity has a visible event that is no candidate.
    /// `on_ending` gets the entities of the other matches.
    fn of_lasting(&self, query: &ReadSpec, on_ending: &mut dyn FnMut(&str)) -> Result<Vec<u64>> {
        let matching: Vec<u64> = self.matching(query)?.iter().collect();
        let mut lasts: HashMap<String, bool> = HashMap::new();
        let mut found = Vec::new();
        for step in matching.chunks(STEP_EVENTS) {
            if lasts.len() >= ENTITIES_MAX {
                lasts.clear();
            }
            for (position, entity) in self.with_entities(step)? {
                let is_lasting = match lasts.get(&entity) {
                    Some(known) => *known,
                    None => self.is_lasting(&entity)?,
                };
                if is_lasting {
                    found.push(position);
                } else {
                    on_ending(&entity);
                }
                lasts.insert(entity, is_lasting);
            }
        }
        Ok(found)
    }

    fn is_lasting(&self, entity: &str) -> Result<bool> {
        // The newest event decides for most entities, so a long stream is rarely read.
        for limit in [Some(1), None] {
            let own = ReadSpec::new(Subject::Stream(entity.to_owned()));
            let own = self.store.read(ReadSpec { backwards: true, limit, ..own })?;
            if own.visible_positions()?.iter().any(|at| self.candidates.binary_search(at).is_err())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Pairs candidates with their entities. It leaves out those that were deleted and purged since
    /// the search found them.
    fn with_entities(&self, candidates: &[u64]) -> Result<Vec<(u64, String)>> {
        self.store.with_view(|view| {
            let entity = |position: &u64| {
                view.with_record_left(*position, |segment, record| {
                    Ok((*position, segment.string(record.entity)?.into_owned()))
                })
            };
            candidates.iter().map(entity).filter_map(Result::transpose).collect()
        })
    }

    /// The entities of the candidates.
    pub fn entities(&mut self) -> Result<Vec<String>> {
        let mut entities = BTreeSet::new();
        for step in self.candidates.chunks(STEP_EVENTS) {
            entities.extend(self.with_entities(step)?.into_iter().map(|(_, one)| one));
        }
        Ok(entities.into_iter().collect())
    }

    /// The names of the encrypted snapshots that the candidates' entities may have.
    pub fn encrypted_snapshots(&mut self) -> Result<Vec<String>> {
        *self.store.node.newly_encrypted.lock() = Arc::downgrade(&self.newly_encrypted);
        let state = StateLog::new(&self.store, &self.state);
        if !state.may_have_snapshots()? {
            return Ok(Vec::new());
        }
        let mut names = BTreeSet::new();
        for step in self.candidates.chunks(STEP_EVENTS) {
            let entities = self.with_entities(step)?.into_iter().map(|(_, one)| one).collect();
            names.extend(state.encrypted_snapshots(&entities)?);
        }
        Ok(names.into_iter().collect())
    }

    /// Spares the candidates that `states` need until the rule's next run. Returns for each state
    /// whether it needed any.
    pub fn spare_needed(&mut self, states: &[NeededEvents]) -> Result<Vec<bool>> {
        let needed = states.iter().map(|state| self.needed(state)).collect::<Result<Vec<_>>>()?;
        let spared: HashSet<&u64> = needed.iter().flatten().collect();
        self.candidates.retain(|position| !spared.contains(position));
        Ok(needed.iter().map(|events| !events.is_empty()).collect())
    }

    /// The candidates that a state needs.
    fn needed(&self, NeededEvents { entity, versions, needs }: &NeededEvents) -> Result<Vec<u64>> {
        let own = self.store.read(ReadSpec::new(Subject::Stream(entity.clone())))?;
        let own = own.visible_positions()?.into_iter();
        let waiting =
            Positions::from_sorted(own.filter(|at| self.candidates.binary_search(at).is_ok()));
        let is_needed = |view: &View, position: u64| {
            view.with_record_left(position, |segment, record| {
                let fact = segment.string(record.fact)?;
                let is_about = |facts: &Vec<String>| facts.iter().any(|own| *own == fact);
                Ok(versions.contains(&record.version) && needs.facts.as_ref().is_none_or(is_about))
            })
        };
        let mut needed = Vec::new();
        for (expired_facts, events) in self.split_by_facts(waiting)? {
            if needs.may_need(&self.expiry_rule(expired_facts)) {
                needed.extend(self.store.with_view(|view| {
                    let checked = events
                        .iter()
                        .map(|at| Ok((is_needed(view, at)? == Some(true)).then_some(at)));
                    checked.filter_map(Result::transpose).collect::<Result<Vec<_>>>()
                })?);
            }
        }
        Ok(needed)
    }

    fn matching(&self, query: &ReadSpec) -> Result<Positions> {
        let Subject::Query(filters) = &query.subject else { return Ok(Positions::default()) };
        let Range { start, end } = query.positions();
        let within =
            self.candidates.iter().copied().filter(|position| (start..end).contains(position));
        let within = Positions::from_sorted(within);
        self.store.with_view(|view| matching(view, filters, &within))
    }

    /// Expires the candidates, and returns how many of them were visible. Entities that expire whole
    /// have commits of their own.
    pub fn hide(&mut self) -> Result<u64> {
        let mut candidates = std::mem::take(&mut self.candidates);
        self.precondition.tombstone_count = self.store.precondition().tombstone_count;
        // A deletion may have invalidated snapshots since the search began.
        if self.reload_decisions()? {
            candidates = self.select_expiring(&candidates)?;
        }
        let mut candidates = Positions::from_sorted(candidates.into_iter());
        // Spare the entities that have just got an encrypted snapshot. The next run checks whether
        // their states need these events.
        let entities = std::mem::take(&mut *self.newly_encrypted.lock());
        candidates.remove(&self.store.events_of(entities, &candidates)?);
        let ending: Vec<String> = std::mem::take(&mut self.ending).into_iter().collect();
        let mut hidden = 0;
        for entities in ending.chunks(ENDING_AT_ONCE) {
            let own = self.store.events_of(entities.to_vec(), &candidates)?;
            candidates.remove(&own);
            hidden += self.hide_ending(entities.to_vec(), own)?;
        }
        hidden += self.hide_with(candidates, &nothing())?;
        // Dropping the shared list stops the node from collecting entities.
        self.newly_encrypted = Arc::default();
        Ok(hidden)
    }

    /// Says whether the caller has failed to note which consumers lose the candidates. Their tombstone
    /// then records that, for [`crate::Store::unannounced_expiries`].
    pub fn set_unannounced(&mut self, is_unannounced: bool) {
        self.is_unannounced = is_unannounced;
    }

    /// Expires entities whole, except those that have got an event since they were checked. The
    /// commit has that as its condition, so no append can come in between.
    fn hide_ending(&mut self, mut entities: Vec<String>, mut events: Positions) -> Result<u64> {
        let named = |entities: &[String]| {
            let entity = Some(entities.iter().cloned().map(Pattern::Exact).collect());
            vec![Filter { entity, ..Filter::default() }]
        };
        while !events.is_empty() {
            let after = self.store.watermark().checked_sub(1);
            let from = Some(self.ending_checked_to);
            let later = ReadSpec { from, ..ReadSpec::new(Subject::Query(named(&entities))) };
            let later = self.with_entities(&self.store.read(later)?.visible_positions()?)?;
            let active: BTreeSet<String> = later.into_iter().map(|(_, entity)| entity).collect();
            entities.retain(|entity| !active.contains(entity));
            events.remove(&self.store.events_of(active.into_iter().collect(), &events)?);
            let unless = vec![Condition { filters: named(&entities), after }];
            let mut append = SubmissionBuilder::new();
            append.push(0, &[], &AppendOptions { unless, ..AppendOptions::default() });
            match self.hide_with(events.clone(), &append.finish()) {
                Err(Error::ConditionFailed { .. }) => {}
                hidden => return hidden,
            }
        }
        Ok(0)
    }

    /// Expires events together with a packed append. This takes one commit, or two if only some of
    /// the rule's filters name facts.
    fn hide_with(&mut self, events: Positions, append: &[u8]) -> Result<u64> {
        let mut hidden = 0;
        for (expired_facts, events) in self.split_by_facts(events)? {
            if !events.is_empty() {
                let expiry_rule = self.expiry_rule(expired_facts).text();
                hidden += self.expire(&expiry_rule, &events, append)?;
            }
        }
        Ok(hidden)
    }

    /// Splits events into those matched by a filter without facts, and those matched only by
    /// filters that name facts.
    fn split_by_facts(&self, candidates: Positions) -> Result<[(ExpiredFacts, Positions); 2]> {
        let (whole, named): (Vec<Filter>, Vec<Filter>) =
            self.filters.iter().cloned().partition(|filter| filter.fact.is_none());
        let histories = match (whole.is_empty(), named.is_empty()) {
            (true, _) => Positions::default(),
            (_, true) => candidates.clone(),
            _ => self.store.with_view(|view| matching(view, &whole, &candidates))?,
        };
        let mut facts = candidates;
        facts.remove(&histories);
        Ok([(ExpiredFacts::by(&whole), histories), (ExpiredFacts::by(&named), facts)])
    }

    fn expiry_rule(&self, expired_facts: ExpiredFacts) -> ExpiryRule<'_> {
        let Retention { name, behind_snapshot, .. } = &self.rule;
        ExpiryRule {
            name,
            kinds: ExpiryRule::kinds_of(&self.filters),
            expired_facts: Some(expired_facts),
            snapshot: behind_snapshot.as_deref(),
            is_unannounced: self.is_unannounced,
        }
    }

    /// Selects the events that exceed the rule's limits.
    fn select_expiring(&mut self, events: &[u64]) -> Result<Vec<u64>> {
        let mut hidden = Vec::new();
        for event in self.store.with_view(|view| load_events(view, events))? {
            if self.expires(&event)? {
                hidden.push(event.position);
            }
        }
        Ok(hidden)
    }

    /// Scans the next batch of matching events for candidates.
    fn scan_step(&mut self) -> Result<()> {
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
            self.candidates.extend(events);
        } else {
            let hidden = self.select_expiring(&events)?;
            self.candidates.extend(hidden);
        }
        self.next = next;
        Ok(())
    }

    fn expires(&mut self, event: &Event) -> Result<bool> {
        let Event { position, entity, time_ns } = event;
        let is_beyond = (self.rule.max_age.is_none() && self.rule.max_count.is_none())
            || *position < self.recorded_end
            || time_ns.is_some_and(|time| time < self.clock_end)
            || *position < self.count_bound(entity)?;
        Ok(is_beyond && *position < self.snapshot_bound(entity)?)
    }

    /// The position of the entity's oldest event that `max_count` keeps, or 0 if it keeps all.
    fn count_bound(&mut self, entity: &str) -> Result<u64> {
        let Some(count) = self.rule.max_count else { return Ok(0) };
        let key = self.key(entity);
        if let Some(first) = self.count_bounds.get(&key) {
            return Ok(*first);
        }
        let head = self.store.with_view(|view| view.head_of(entity))?;
        if head.is_none_or(|head| head.version < count) {
            return Ok(cache_bound(&mut self.count_bounds, key, 0));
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
        Ok(cache_bound(&mut self.count_bounds, key, oldest.copied().unwrap_or(0)))
    }

    /// The position before which the snapshot covers all events of the entity. The snapshot's
    /// newest event stays visible, so that the entity keeps its version.
    fn snapshot_bound(&mut self, entity: &str) -> Result<u64> {
        let Some(name) = &self.rule.behind_snapshot else { return Ok(u64::MAX) };
        let key = self.key(entity);
        if let Some(end) = self.snapshot_bounds.get(&key) {
            return Ok(*end);
        }
        let name = snapshot_name(entity, name);
        let newest =
            StateLog::new(&self.store, &self.state).newest_event_of(StateKind::Snapshot, &name)?;
        let end = match newest {
            Some(newest) if !self.is_outdated(entity, newest)? => newest,
            _ => 0,
        };
        Ok(cache_bound(&mut self.snapshot_bounds, key, end))
    }

    /// Whether a delete, redact or undelete may have invalidated the snapshot that ends at the
    /// position `newest`. Such a snapshot has to be rebuilt from all events, so none may expire
    /// behind it.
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
    /// The time in its clock, if the clock is a timestamp.
    time_ns: Option<u64>,
}

fn load_events(view: &View, positions: &[u64]) -> Result<Vec<Event>> {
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

/// Caches a bound and returns it. A full cache is cleared first.
fn cache_bound(bounds: &mut HashMap<[u64; 2], u64>, key: [u64; 2], bound: u64) -> u64 {
    if bounds.len() >= ENTITIES_MAX {
        bounds.clear();
    }
    bounds.insert(key, bound);
    bound
}

fn decisions(view: &View) -> Result<Vec<(u64, Positions)>> {
    let mut sets: Vec<(u64, Positions)> = Vec::new();
    for address in view.tombstones().decisions() {
        let (time, block) = view.tombstone_at(address)?;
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
