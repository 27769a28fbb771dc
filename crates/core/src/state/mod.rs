//! The state log: a key-value store for checkpoints, snapshots, retention rules and application
//! values. These change often and only the newest version matters, so they do not belong in the
//! event log. The state log is a second instance of the engine inside the store's directory,
//! created when the first value is set.
//!
//! Invariants: a value depends only on synced events, so the state log is never ahead of the log. A
//! value that may have been lost is never mistaken for one that was never set. Retention rules
//! count as lost unless the log accepts their anchor.

mod anchors;
mod check;
mod compacting;
mod current;
mod encrypted;
mod indexes;
mod keys;
mod loss;
mod name;
mod replacement;
mod setting;
mod state_store;
pub(crate) mod switch;
mod value;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::{FairMutex, Mutex};

use crate::change::{COMPLETE, complete_value};
use crate::error::{Error, Result};
use crate::format::state::{DIRECTORY, StateKind, StateValue};
use crate::fs::wait_policy;
use crate::progress::WorkCounter;
use crate::query::BatchEvent;
use crate::raw::RawStore;

pub(crate) use current::Current;
pub(crate) use indexes::DefinitionLoader;
use name::prefix_of;
pub(crate) use name::{entity_of_encrypted, snapshot_name, snapshots_of};
use state_store::Entry;
pub(crate) use state_store::{StateStore, directory_of};
use value::StoredValue;

/// Maximum number of values in one page of a list.
const PAGE_VALUES: usize = 256;
/// Bytes at which a page of a list ends.
const PAGE_BYTES: usize = 1 << 20;

impl StateKind {
    /// Whether reading a lost value of this kind must fail. Snapshots need not: they are rebuilt,
    /// and a fold detects expired events by itself. A consumer's waiting keys are reported through
    /// its checkpoint.
    fn reports_loss(self) -> bool {
        matches!(self, Self::Meta | Self::Consumer | Self::Model | Self::Retention)
    }
}

/// One page of a list of values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatePage {
    /// Names and values, in bytewise order of the names. A value of `None` is lost. If values with
    /// unknown names may be lost too, the list ends with the prefix itself and `None`.
    pub values: Vec<(String, Option<Vec<u8>>)>,
    /// The cursor for the next page; `None` on the last page.
    pub next: Option<String>,
}

/// The last known status of the state log.
#[derive(Debug, Clone, Default)]
enum StateStatus {
    #[default]
    Unknown,
    /// No value was ever set.
    Nothing,
    /// The state log is missing or unreadable.
    Lost,
    Open(Arc<StateStore>),
    /// The store is closed.
    Closed,
}

/// The results of a read if the store has no state log, and if its state log is lost.
type Fallbacks<T> = (T, T);

/// Holds a store's lazily opened state log, and serialises writes to it.
#[derive(Debug, Default)]
pub(crate) struct StateSlot {
    found: Mutex<StateStatus>,
    /// Held while values are written.
    writing: FairMutex<()>,
    /// See [`StateLog::write_count`].
    writes: AtomicU64,
    /// When the index definitions were last loaded. Locked while they load.
    indexes_loaded_at: Mutex<Option<Instant>>,
}

impl StateSlot {
    /// Waits for running writes, and closes the state log permanently.
    pub(crate) fn close(&self) {
        let _alone = self.writing.lock();
        self.change(StateStatus::Closed);
    }

    /// Checks the state log's writer, if the state log is open.
    pub(crate) fn probe_writer(&self) -> Result<()> {
        let found = self.found.lock().clone();
        if let StateStatus::Open(open) = found { open.store.probe_writer() } else { Ok(()) }
    }

    /// Closes the state log that is open, before another one can be opened in its place.
    fn change(&self, next: StateStatus) {
        let mut found = self.found.lock();
        if let StateStatus::Open(open) = &*found {
            // Every acknowledged value is already durable, so an error on closing loses nothing.
            let _ = open.store.close();
        }
        *found = next;
    }
}

/// The newest event of a value.
#[derive(Debug)]
enum NewestValue {
    Stored(StoredValue),
    /// The value was never set.
    Absent,
    /// It is unknown whether the value was ever set.
    Lost,
}

/// Reads and sets the values in the state log of a store.
#[derive(Debug, Clone, Copy)]
pub struct StateLog<'a> {
    store: &'a RawStore,
    slot: &'a StateSlot,
}

impl<'a> StateLog<'a> {
    pub(crate) fn new(store: &'a RawStore, slot: &'a StateSlot) -> Self {
        Self { store, slot }
    }

    /// Returns a value; `None` if there is none.
    ///
    /// Fails with [`Error::StateLost`] if a value of the application, a consumer's checkpoint or a
    /// retention rule may have been lost, or if a consumer's waiting key is. Setting or removing the value ends that.
    pub fn get(self, kind: StateKind, name: &str) -> Result<Option<Vec<u8>>> {
        if kind == StateKind::Retention && !self.has_current_rules()? {
            return Err(Error::StateLost { name: name.to_owned() });
        }
        match self.read((NewestValue::Absent, NewestValue::Lost), |open| open.newest(kind, name))? {
            NewestValue::Absent => Ok(None),
            NewestValue::Stored(stored) if (kind, name) == (StateKind::Node, COMPLETE) => {
                Ok(stored.value.filter(|value| *value == complete_value(self.store.stubs())))
            }
            // The log is read after the state log, so it has everything that the value depends on.
            NewestValue::Stored(stored) if self.is_within_log(&stored)? => Ok(stored.value),
            // A running consumer looks keys up without reading its checkpoint again.
            NewestValue::Lost
                if kind == StateKind::Waiting
                    && self.read((false, false), |open| open.knows(kind, name))? =>
            {
                Err(Error::StateLost { name: name.to_owned() })
            }
            NewestValue::Stored(_) | NewestValue::Lost if !kind.reports_loss() => Ok(None),
            NewestValue::Stored(_) | NewestValue::Lost => {
                Err(Error::StateLost { name: name.to_owned() })
            }
        }
    }

    /// The position of the newest event that a value is made from. `None` if there is no value, or it
    /// depends on no event.
    pub fn newest_event_of(self, kind: StateKind, name: &str) -> Result<Option<u64>> {
        let newest =
            self.read((NewestValue::Absent, NewestValue::Lost), |open| open.newest(kind, name))?;
        let NewestValue::Stored(stored) = newest else { return Ok(None) };
        let is_there = stored.value.is_some() && self.is_within_log(&stored)?;
        Ok(stored.depends_on.filter(|_| is_there).map(|event| event.position))
    }

    /// Lists values whose names begin with a prefix. `after` is [`StatePage::next`] of the page
    /// before.
    pub fn list(self, kind: StateKind, prefix: &str, after: Option<&str>) -> Result<StatePage> {
        if kind == StateKind::Retention && !self.has_current_rules()? {
            return Ok(StatePage { values: vec![(prefix.to_owned(), None)], next: None });
        }
        self.list_stored(kind, prefix, after)
    }

    /// Like [`StateLog::list`], but without checking the anchor of the rules.
    fn list_stored(self, kind: StateKind, prefix: &str, after: Option<&str>) -> Result<StatePage> {
        let all_lost = kind.reports_loss().then(|| (prefix.to_owned(), None));
        let all_lost = StatePage { values: all_lost.into_iter().collect(), next: None };
        self.read((StatePage::default(), all_lost), |open| {
            let mut page = StatePage::default();
            let mut bytes = 0;
            let listed = open.entities(&prefix_of(kind, prefix), after, PAGE_VALUES)?;
            let is_whole = listed.len() < PAGE_VALUES;
            let unknown_below = open.unknown_below()?;
            for (entity, position) in listed {
                if bytes >= PAGE_BYTES {
                    return Ok(page);
                }
                let (name, value) = match open.entry(&entity, position, unknown_below)? {
                    Entry::Whole(event) => self.value_in(kind, event)?,
                    Entry::Lost(name) => (name, Some(None)),
                };
                page.next = Some(entity);
                if let Some(value) = value.filter(|_| name.starts_with(prefix)) {
                    bytes += value.as_ref().map_or(0, Vec::len);
                    page.values.push((name, value));
                }
            }
            if is_whole {
                page.next = None;
                if open.lacks_names(kind)? {
                    page.values.push((prefix.to_owned(), None));
                }
            }
            Ok(page)
        })
    }

    /// The name and the value in a whole event. The value is `None` if it was removed, and `Some(None)` if
    /// it is lost with the event that it depends on.
    #[expect(clippy::option_option, reason = "a removed value and a lost one are two things")]
    fn value_in(
        self,
        kind: StateKind,
        event: BatchEvent,
    ) -> Result<(String, Option<Option<Vec<u8>>>)> {
        let Some(stored) = StoredValue::of(event) else { return Ok(Default::default()) };
        if self.is_lost_with_event(kind, &stored)? {
            return Ok((stored.name, Some(None)));
        }
        let is_there = stored.value.is_some() && self.is_within_log(&stored)?;
        Ok((stored.name, stored.value.filter(|_| is_there).map(Some)))
    }

    /// Whether a value must be reported as lost, because the log lacks the event that it depends
    /// on.
    fn is_lost_with_event(self, kind: StateKind, stored: &StoredValue) -> Result<bool> {
        Ok(kind.reports_loss() && stored.value.is_some() && !self.is_within_log(stored)?)
    }

    /// Whether a value whose name begins with a prefix may be there. It may have been removed.
    pub(crate) fn may_have(self, kind: StateKind, prefix: &str) -> Result<bool> {
        self.read((false, false), |open| {
            let found = open.entities(&prefix_of(kind, prefix), None, 1)?;
            Ok(!found.is_empty() || open.unknown_below()? > 0)
        })
    }

    /// Returns the open state log and its `CURRENT` entry for a backup, or `None` if it is absent
    /// or lost. Fails if only some values are lost, because a backup must have all or none.
    pub(crate) fn whole(self) -> Result<Option<(Arc<StateStore>, Current)>> {
        loop {
            let StateStatus::Open(open) = self.find()? else { return Ok(None) };
            if self.handle_damage(&open)? {
                continue;
            }
            if open.is_whole() {
                let current = open.current;
                return Ok(Some((open, current)));
            }
            let reason = "has lost some values, which a backup would lack: open the store for writing, or use Store.repair()";
            return Err(Error::format(&self.store.directory().join(DIRECTORY), reason));
        }
    }

    /// Whether the log has the event that a value depends on.
    fn is_within_log(self, stored: &StoredValue) -> Result<bool> {
        stored.depends_on.map_or(Ok(true), |event| self.store.has_event(event))
    }

    /// Runs `work`, and retries if it failed because the writer replaced the state log meanwhile.
    pub(crate) fn retry_if_replaced<T>(self, work: impl Fn() -> Result<T>) -> Result<T> {
        loop {
            match (self.find()?, work()) {
                (_, Err(Error::Cancelled)) => return Err(Error::Cancelled),
                (StateStatus::Open(before), Err(_)) if !self.is_current(&before)? => {}
                (_, result) => return result,
            }
        }
    }

    /// Reads from the state log.
    fn read<T>(self, nothing: Fallbacks<T>, step: impl Fn(&StateStore) -> Result<T>) -> Result<T> {
        loop {
            let open = match self.find()? {
                StateStatus::Open(open) => open,
                StateStatus::Lost => return Ok(nothing.1),
                StateStatus::Unknown | StateStatus::Nothing => return Ok(nothing.0),
                StateStatus::Closed => return Err(Error::Closed),
            };
            let answer = step(&open);
            if self.handle_damage(&open)? {
                continue;
            }
            match answer {
                // The writer may have replaced it meanwhile.
                Err(_) if !self.is_current(&open)? => {}
                answer => return answer,
            }
        }
    }

    /// Handles detected damage once: corrects it in memory and, if the store is writable, rewrites
    /// the state log. Returns whether the caller must repeat its read.
    fn handle_damage(self, open: &Arc<StateStore>) -> Result<bool> {
        let is_whole = open.is_named && !open.is_damaged();
        if !is_whole && wait_policy::must_not_wait() {
            return Err(Error::WouldWait);
        }
        if is_whole || open.is_damage_handled.swap(true, Ordering::Relaxed) {
            return Ok(false);
        }
        let _alone = self.slot.writing.lock();
        self.correct(open)?;
        if self.store.check_writable().is_ok() {
            // What cannot be written now stays corrected in memory until the next value is set.
            let _ = self.writable();
        }
        Ok(true)
    }

    /// Corrects damage detected since the state log was opened. The caller holds `writing`.
    fn correct(self, open: &Arc<StateStore>) -> Result<()> {
        let mut found = self.slot.found.lock();
        let is_current =
            matches!(&*found, StateStatus::Open(current) if Arc::ptr_eq(current, open));
        if is_current && open.has_new_damage() {
            let _ = open.store.close();
            // If this fails, the next call opens it.
            *found = StateStatus::Unknown;
            let corrected = StateStore::correct(self.store, open.current)?;
            *found = corrected.map_or(StateStatus::Lost, |open| StateStatus::Open(Arc::new(open)));
        }
        Ok(())
    }

    /// Closes the state log if another process has replaced it, which frees its files.
    pub(crate) fn close_if_replaced(self) -> Result<()> {
        let mut found = self.slot.found.lock();
        if let StateStatus::Open(open) = &*found
            && self.current()?.is_none_or(|(current, _)| current != open.current)
        {
            *found = StateStatus::Unknown;
        }
        Ok(())
    }

    pub(crate) fn is_current(self, open: &StateStore) -> Result<bool> {
        Ok(matches!(self.find()?, StateStatus::Open(current) if current.current == open.current))
    }

    /// Finds the state log in use, and opens it if that has not been done.
    fn find(self) -> Result<StateStatus> {
        self.store.check_open()?;
        if wait_policy::must_not_wait() {
            return self.find_open();
        }
        let mut found = self.slot.found.lock();
        let is_settled = if self.store.follows() {
            // Another process may have made or replaced it.
            matches!(&*found, StateStatus::Open(open) if self.current()?.is_some_and(|(current, _)| current == open.current))
        } else {
            !matches!(*found, StateStatus::Unknown)
        };
        if !is_settled {
            *found = self.open()?;
        }
        Ok(found.clone())
    }

    /// Like [`StateLog::find`], on a thread that must not wait. It opens nothing.
    fn find_open(self) -> Result<StateStatus> {
        let found = self.slot.found.try_lock().ok_or(Error::WouldWait)?.clone();
        let is_settled = match &found {
            StateStatus::Unknown | StateStatus::Lost => false,
            _ if !self.store.follows() => true,
            _ if self.store.options().network_file_system => false,
            // Another process may have replaced it, or made one.
            StateStatus::Open(open) => self.current()? == Some((open.current, true)),
            _ => matches!(self.store.fs().kind(&self.store.directory().join(DIRECTORY)), Ok(None)),
        };
        if is_settled { Ok(found) } else { Err(Error::WouldWait) }
    }

    /// The state log in use, and whether the file that says so is intact.
    fn current(self) -> Result<Option<(Current, bool)>> {
        let directory = self.store.directory().join(DIRECTORY);
        Current::find(self.store.fs(), &directory, self.store.id())
    }

    fn open(self) -> Result<StateStatus> {
        loop {
            let current = self.current()?;
            let opened = match current {
                Some((current, is_whole)) => StateStore::open(self.store, current).map(|open| {
                    open.map(|mut open| {
                        open.is_named = is_whole;
                        open
                    })
                }),
                None if self.store.had_state_log()? => Ok(None),
                None => return Ok(StateStatus::Nothing),
            };
            // The writer may have replaced it while it was opened.
            if self.current()? == current {
                return Ok(
                    opened?.map_or(StateStatus::Lost, |open| StateStatus::Open(Arc::new(open)))
                );
            }
        }
    }

    /// Returns the state log for writing. Creates it if it is missing, and replaces it if it is
    /// damaged.
    fn writable(self) -> Result<Arc<StateStore>> {
        if let StateStatus::Open(open) = self.find()? {
            self.correct(&open)?;
        }
        let open = match self.find()? {
            StateStatus::Open(open) if !open.is_damaged() => open,
            StateStatus::Open(damaged) => {
                self.replace_with_next(&damaged, &WorkCounter::unobserved())?
            }
            StateStatus::Lost => self.replace(replacement::make_after_loss(self.store))?,
            StateStatus::Unknown | StateStatus::Nothing => {
                self.replace(replacement::make_first(self.store))?
            }
            StateStatus::Closed => return Err(Error::Closed),
        };
        open.settle(self.store)?;
        // Fail the write unless the manifest records the state log. Otherwise its loss could go
        // undetected.
        self.store.note_state_log()?;
        Ok(open)
    }

    /// Switches to a newly created state log.
    fn replace(self, made: Result<StateStore>) -> Result<Arc<StateStore>> {
        let open = match made {
            Ok(made) => Arc::new(made),
            Err(Error::Cancelled) => return Err(Error::Cancelled),
            Err(error) => {
                // `CURRENT` may name either of them.
                self.slot.change(StateStatus::Unknown);
                return Err(error);
            }
        };
        self.slot.change(StateStatus::Open(Arc::clone(&open)));
        // What cannot be removed is left to the next replacement.
        let _ = replacement::remove_outdated(self.store, open.current.number);
        Ok(open)
    }

    /// Replaces the state log if that is due.
    fn replace_if_due(self, open: &Arc<StateStore>) -> Result<()> {
        if replacement::is_due(self.store, open)? {
            self.replace_with_next(open, &WorkCounter::unobserved())?;
        }
        Ok(())
    }

    /// Replaces the state log by one that has only what is needed.
    fn replace_with_next(
        self,
        open: &Arc<StateStore>,
        watch: &WorkCounter<'_>,
    ) -> Result<Arc<StateStore>> {
        let made = replacement::make_next(self.store, open, watch);
        if made.is_err() && open.has_new_damage() {
            self.correct(open)?;
            if let StateStatus::Open(corrected) = self.find()? {
                return self.replace_with_next(&corrected, watch);
            }
        }
        if made.is_ok() && !open.is_whole() {
            // Keep the damaged files for manual recovery.
            let directory = self.store.directory().join(DIRECTORY);
            Current::keep(self.store.fs(), &directory, open.current.number);
        }
        self.replace(made)
    }
}

/// Records in the manifest that the store has a state log, damaged or not, because a repair or an
/// early 0.1.0 may have cleared that flag. In an interrupted backup, first finishes the switch to the new state
/// log.
pub(crate) fn note_if_there(store: &RawStore) -> Result<()> {
    if switch::is_staged(store.fs(), store.directory())? {
        switch::finish(store.fs(), store.directory(), |_| store.end_state_switch())?;
    }
    let is_there = Current::exists(store.fs(), &store.directory().join(DIRECTORY))?;
    if is_there { store.note_state_log() } else { Ok(()) }
}
