//! The state log: small values by name, of which only the newest counts. It is a second store of
//! the same engine inside the store's directory, made with the first value.
//!
//! Invariants: a value depends on synced events only, so the state log is never ahead of the log. A value
//! that may have been lost is never taken for one that was never set. Retention rules count as lost unless the log
//! vouches for them.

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
use std::sync::atomic::Ordering;
use std::time::Instant;

use parking_lot::Mutex;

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
use value::Stored;

/// Most values of a page of a list.
const PAGE_VALUES: usize = 256;
/// Bytes at which a page of a list ends.
const PAGE_BYTES: usize = 1 << 20;

impl StateKind {
    /// Whether a lost value has to be noticed when it is asked for. Snapshots are made again, and hidden
    /// events reveal those that cannot be. A key that is set aside is lost with its consumer.
    fn is_missed(self) -> bool {
        matches!(self, Self::Meta | Self::Consumer | Self::Model | Self::Retention)
    }
}

/// Some values of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatePage {
    /// Names and values, in bytewise order of the names. A missing value is lost. If the list may lack
    /// names that nobody knows, it ends with the prefix itself, without a value.
    pub values: Vec<(String, Option<Vec<u8>>)>,
    /// The cursor after which the list goes on; `None` at its end.
    pub next: Option<String>,
}

/// The state log as it was found last.
#[derive(Debug, Clone, Default)]
enum Found {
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

/// The answers of a read for a store without a state log, and for one whose state log is lost.
type Nothing<T> = (T, T);

/// Keeps the state log of a store open once it was needed, and lets one thread at a time write to it.
#[derive(Debug, Default)]
pub(crate) struct StateSlot {
    found: Mutex<Found>,
    /// Held while values are written.
    writing: Mutex<()>,
    /// When the definitions of indexes were read. Held while they are.
    indexes_loaded_at: Mutex<Option<Instant>>,
}

impl StateSlot {
    /// Closes the state log for good, after the values that are being written.
    pub(crate) fn close(&self) {
        let _alone = self.writing.lock();
        self.change(Found::Closed);
    }

    /// Closes the state log that is open, before another one can be opened in its place.
    fn change(&self, next: Found) {
        let mut found = self.found.lock();
        if let Found::Open(open) = &*found {
            // Every value that was set is durable, whatever closing meets.
            let _ = open.store.close();
        }
        *found = next;
    }
}

/// The newest event of a value.
#[derive(Debug)]
enum Newest {
    Stored(Stored),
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
        match self.read((Newest::Absent, Newest::Lost), |open| open.newest(kind, name))? {
            Newest::Absent => Ok(None),
            Newest::Stored(stored) if (kind, name) == (StateKind::Node, COMPLETE) => {
                Ok(stored.value.filter(|value| *value == complete_value(self.store.stubs())))
            }
            // The log is read after the state log, so it has everything that the value depends on.
            Newest::Stored(stored) if self.is_within_log(&stored)? => Ok(stored.value),
            // A running consumer looks keys up without reading its checkpoint again.
            Newest::Lost
                if kind == StateKind::Waiting
                    && self.read((false, false), |open| open.knows(kind, name))? =>
            {
                Err(Error::StateLost { name: name.to_owned() })
            }
            Newest::Stored(_) | Newest::Lost if !kind.is_missed() => Ok(None),
            Newest::Stored(_) | Newest::Lost => Err(Error::StateLost { name: name.to_owned() }),
        }
    }

    /// The position of the newest event that a value is made from. `None` if there is no value, or it
    /// depends on no event.
    pub fn newest_event_of(self, kind: StateKind, name: &str) -> Result<Option<u64>> {
        let newest = self.read((Newest::Absent, Newest::Lost), |open| open.newest(kind, name))?;
        let Newest::Stored(stored) = newest else { return Ok(None) };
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

    /// Like [`StateLog::list`], whether the log vouches for the values or not.
    fn list_stored(self, kind: StateKind, prefix: &str, after: Option<&str>) -> Result<StatePage> {
        let all_lost = kind.is_missed().then(|| (prefix.to_owned(), None));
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
        let Some(stored) = Stored::of(event) else { return Ok(Default::default()) };
        if self.is_lost_with_event(kind, &stored)? {
            return Ok((stored.name, Some(None)));
        }
        let is_there = stored.value.is_some() && self.is_within_log(&stored)?;
        Ok((stored.name, stored.value.filter(|_| is_there).map(Some)))
    }

    /// Whether a value has to be missed because the log does not have the event that it depends on.
    fn is_lost_with_event(self, kind: StateKind, stored: &Stored) -> Result<bool> {
        Ok(kind.is_missed() && stored.value.is_some() && !self.is_within_log(stored)?)
    }

    /// Whether a value whose name begins with a prefix may be there. It may have been removed.
    pub(crate) fn may_have(self, kind: StateKind, prefix: &str) -> Result<bool> {
        self.read((false, false), |open| {
            let found = open.entities(&prefix_of(kind, prefix), None, 1)?;
            Ok(!found.is_empty() || open.unknown_below()? > 0)
        })
    }

    /// The store of the values, with the entry that names it, for a backup. `None` if there is none, or
    /// it is lost. Fails if only some values are lost, because a backup has them all or none.
    pub(crate) fn whole(self) -> Result<Option<(Arc<StateStore>, Current)>> {
        loop {
            let Found::Open(open) = self.find()? else { return Ok(None) };
            if self.tend(&open)? {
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
    fn is_within_log(self, stored: &Stored) -> Result<bool> {
        stored.depends_on.map_or(Ok(true), |event| self.store.has_event(event))
    }

    /// Repeats work that has failed while the writer replaced the state log, which closes and removes the old one.
    pub(crate) fn retry_if_replaced<T>(self, work: impl Fn() -> Result<T>) -> Result<T> {
        loop {
            match (self.find()?, work()) {
                (_, Err(Error::Cancelled)) => return Err(Error::Cancelled),
                (Found::Open(before), Err(_)) if !self.is_current(&before)? => {}
                (_, result) => return result,
            }
        }
    }

    /// Reads from the state log.
    fn read<T>(self, nothing: Nothing<T>, step: impl Fn(&StateStore) -> Result<T>) -> Result<T> {
        loop {
            let open = match self.find()? {
                Found::Open(open) => open,
                Found::Lost => return Ok(nothing.1),
                Found::Unknown | Found::Nothing => return Ok(nothing.0),
                Found::Closed => return Err(Error::Closed),
            };
            let answer = step(&open);
            if self.tend(&open)? {
                continue;
            }
            match answer {
                // The writer may have replaced it meanwhile.
                Err(_) if !self.is_current(&open)? => {}
                answer => return answer,
            }
        }
    }

    /// Handles damage that was met, once: corrects it, and writes the values anew where that is
    /// possible. Returns whether they have to be read again.
    fn tend(self, open: &Arc<StateStore>) -> Result<bool> {
        let is_whole = open.is_named && !open.is_damaged();
        if !is_whole && wait_policy::must_not_wait() {
            return Err(Error::WouldWait);
        }
        if is_whole || open.is_tended.swap(true, Ordering::Relaxed) {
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

    /// Corrects damage that was met since the state log was opened. The caller holds `writing`.
    fn correct(self, open: &Arc<StateStore>) -> Result<()> {
        let mut found = self.slot.found.lock();
        let is_current = matches!(&*found, Found::Open(current) if Arc::ptr_eq(current, open));
        if is_current && open.has_new_damage() {
            let _ = open.store.close();
            // If this fails, the next call opens it.
            *found = Found::Unknown;
            let corrected = StateStore::correct(self.store, open.current)?;
            *found = corrected.map_or(Found::Lost, |open| Found::Open(Arc::new(open)));
        }
        Ok(())
    }

    /// Closes the state log if another process has replaced it, which frees its files.
    pub(crate) fn close_if_replaced(self) -> Result<()> {
        let mut found = self.slot.found.lock();
        if let Found::Open(open) = &*found
            && self.current()?.is_none_or(|(current, _)| current != open.current)
        {
            *found = Found::Unknown;
        }
        Ok(())
    }

    pub(crate) fn is_current(self, open: &StateStore) -> Result<bool> {
        Ok(matches!(self.find()?, Found::Open(current) if current.current == open.current))
    }

    /// Finds the state log in use, and opens it if that has not been done.
    fn find(self) -> Result<Found> {
        self.store.check_open()?;
        if wait_policy::must_not_wait() {
            return self.find_open();
        }
        let mut found = self.slot.found.lock();
        let is_settled = if self.store.follows() {
            // Another process may have made or replaced it.
            matches!(&*found, Found::Open(open) if self.current()?.is_some_and(|(current, _)| current == open.current))
        } else {
            !matches!(*found, Found::Unknown)
        };
        if !is_settled {
            *found = self.open()?;
        }
        Ok(found.clone())
    }

    /// Like [`StateLog::find`], on a thread that must not wait. It opens nothing.
    fn find_open(self) -> Result<Found> {
        let found = self.slot.found.try_lock().ok_or(Error::WouldWait)?.clone();
        let is_settled = match &found {
            Found::Unknown | Found::Lost => false,
            _ if !self.store.follows() => true,
            _ if self.store.options().network_file_system => false,
            // Another process may have replaced it, or made one.
            Found::Open(open) => self.current()? == Some((open.current, true)),
            _ => matches!(self.store.fs().kind(&self.store.directory().join(DIRECTORY)), Ok(None)),
        };
        if is_settled { Ok(found) } else { Err(Error::WouldWait) }
    }

    /// The state log in use, and whether the file that says so is intact.
    fn current(self) -> Result<Option<(Current, bool)>> {
        let directory = self.store.directory().join(DIRECTORY);
        Current::find(self.store.fs(), &directory, self.store.id())
    }

    fn open(self) -> Result<Found> {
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
                None => return Ok(Found::Nothing),
            };
            // The writer may have replaced it while it was opened.
            if self.current()? == current {
                return Ok(opened?.map_or(Found::Lost, |open| Found::Open(Arc::new(open))));
            }
        }
    }

    /// The state log for writing. Makes one if there is none, and another one if it is damaged.
    fn writable(self) -> Result<Arc<StateStore>> {
        if let Found::Open(open) = self.find()? {
            self.correct(&open)?;
        }
        let open = match self.find()? {
            Found::Open(open) if !open.is_damaged() => open,
            Found::Open(damaged) => self.replace_with_next(&damaged, &WorkCounter::unobserved())?,
            Found::Lost => self.replace(replacement::make_after_loss(self.store))?,
            Found::Unknown | Found::Nothing => {
                let first = self.replace(replacement::make_first(self.store))?;
                self.note_no_rules(&first)?;
                first
            }
            Found::Closed => return Err(Error::Closed),
        };
        open.settle(self.store)?;
        // A loss that nobody can notice is worse than a value that was not set.
        self.store.note_state_log()?;
        Ok(open)
    }

    /// Uses another state log from now on.
    fn replace(self, made: Result<StateStore>) -> Result<Arc<StateStore>> {
        let open = match made {
            Ok(made) => Arc::new(made),
            Err(Error::Cancelled) => return Err(Error::Cancelled),
            Err(error) => {
                // `CURRENT` may name either of them.
                self.slot.change(Found::Unknown);
                return Err(error);
            }
        };
        self.slot.change(Found::Open(Arc::clone(&open)));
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
            if let Found::Open(corrected) = self.find()? {
                return self.replace_with_next(&corrected, watch);
            }
        }
        if made.is_ok() && !open.is_whole() {
            // It stays for whoever wants to recover it.
            let directory = self.store.directory().join(DIRECTORY);
            Current::keep(self.store.fs(), &directory, open.current.number);
        }
        self.replace(made)
    }
}

/// Notes in the manifest that a store has a state log, if it has one in any state. An older version may have
/// cleared the note. In a backup that was interrupted, it first finishes the switch to the new state log.
pub(crate) fn note_if_there(store: &RawStore) -> Result<()> {
    if switch::is_staged(store.fs(), store.directory())? {
        switch::finish(store.fs(), store.directory(), |_| store.end_state_switch())?;
    }
    let is_there = Current::exists(store.fs(), &store.directory().join(DIRECTORY))?;
    if is_there { store.note_state_log() } else { Ok(()) }
}
