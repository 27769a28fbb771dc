//! Replaces the state log with a new one that holds only the newest values. The old one stays
//! authoritative until `CURRENT` names the new one.

use std::sync::atomic::Ordering;

use super::current::{self, Current};
use super::loss::Cause;
use super::name::{entity_of, is_newest_snapshot, kind_of, others_of};
use super::state_store::{Entry, StateStore, directory_of};
use super::value::{StoredValue, copy_of, is_set, lost, name_of_lost};
use super::{DIRECTORY, NewestValue, StateKind, StateValue, loss};
use crate::change::COMPLETE;
use crate::error::{AtPath, Error, Result};
use crate::format::record::MIN_LEN;
use crate::fs::remove_all;
use crate::progress::WorkCounter;
use crate::query::BatchEvent;
use crate::raw::RawStore;
use crate::submission::AppendOptions;

/// Minimum growth in bytes before the state log is replaced. Stores with smaller segments use their
/// segment size.
const GROWTH_MIN_BYTES: u64 = 8 << 20;

/// Values and bytes that are copied in one append, which costs a sync. A larger value goes alone.
const COPY_VALUES: usize = 8192;
const COPY_BYTES: usize = 4 << 20;

/// A value of the kind `Node`, which changes whenever a replacement drops data of the application.
/// It tells a compaction whether a bucket's history has anything to purge.
const DROPPED: &str = "dropped";

/// Whether a state log has grown so much since it was made that more than half of it may be
/// outdated.
pub(super) fn is_due(outer: &RawStore, open: &StateStore) -> Result<bool> {
    let (bytes, made) = (open.store.stats()?.bytes, open.current.bytes);
    let least = GROWTH_MIN_BYTES.min(outer.options().segment_max_bytes);
    let is_due = bytes > (made + made.max(least)).max(open.postponed_to.load(Ordering::Relaxed));
    if is_due {
        // If this attempt fails, wait for further growth before retrying.
        open.postponed_to.store(bytes + least, Ordering::Relaxed);
    }
    Ok(is_due)
}

/// Makes the first state log of a store.
pub(super) fn make_first(outer: &RawStore) -> Result<StateStore> {
    make(outer, Current { number: 1, first: 1, bytes: 0 }, None)
}

/// Creates a state log to replace a lost one, whose remains are kept.
pub(super) fn make_after_loss(outer: &RawStore) -> Result<StateStore> {
    let number = numbers(outer)?.into_iter().max().unwrap_or(0).max(1) + 1;
    make(outer, Current { number, first: number, bytes: 0 }, None)
}

/// Creates an empty state log in which no value counts as lost, to replace any existing one.
pub(super) fn make_empty(outer: &RawStore) -> Result<StateStore> {
    let number = numbers(outer)?.into_iter().max().unwrap_or(0) + 1;
    make(outer, Current { number, first: 1, bytes: 0 }, None)
}

/// Makes a state log with the newest values of another one, and the names of those that are lost.
pub(super) fn make_next(
    outer: &RawStore,
    open: &StateStore,
    watch: &WorkCounter<'_>,
) -> Result<StateStore> {
    make(outer, next_of(open)?, Some((open, watch)))
}

/// The `CURRENT` entry for the successor of a state log.
pub(super) fn next_of(open: &StateStore) -> Result<Current> {
    let number = open.current.number + 1;
    let first = if open.unknown_below()? > 0 { number } else { open.current.first };
    Ok(Current { number, first, bytes: 0 })
}

/// The state log to copy from, and the counter for the progress.
type CopySource<'a> = (&'a StateStore, &'a WorkCounter<'a>);

fn make(outer: &RawStore, current: Current, from: Option<CopySource<'_>>) -> Result<StateStore> {
    let mut made = StateStore::create(outer, current)?;
    let finished = finish(outer, &mut made, from);
    if finished.is_err() {
        // Its threads must stop before it is reopened or removed.
        let _ = made.store.close();
    }
    if matches!(finished, Err(Error::Cancelled)) {
        // `CURRENT` does not name it yet. What cannot be removed is left to the next replacement.
        let _ = remove_all(outer.fs(), &directory_of(outer.directory(), current.number));
    }
    finished.map(|()| made)
}

/// Copies the values of the state log before, and makes `CURRENT` name the new one.
fn finish(outer: &RawStore, made: &mut StateStore, from: Option<CopySource<'_>>) -> Result<()> {
    if let Some((from, watch)) = from {
        let mut has_lost = made.current.first != from.current.first;
        let (marker, mut dropped) = (entity_of(StateKind::Node, DROPPED), None);
        let drops_data = each_newest(from, outer, &made.current, &mut |events| {
            has_lost |= events.iter().any(|event| event.metadata.is_empty());
            if let Some(event) = events.iter().find(|event| event.entity == marker) {
                dropped = Some(event.payload.clone());
            }
            let others = events.iter().filter(|event| event.entity != marker);
            let copies: Vec<_> = others.map(copy_of).collect();
            made.store.append(&copies, &AppendOptions::default())?;
            watch.advance(0, events.iter().map(length_of).sum())
        })?;
        if from.has_new_damage() {
            // Values that were copied as lost may be correctable, so fail and let the caller
            // correct them first.
            return Err(Error::Corrupt { damage: from.store.damage() });
        }
        let (kind, name) = (StateKind::Node, COMPLETE);
        if let Some(id) = drops_data.then(|| made.store.id().to_vec()).or(dropped) {
            let value = StateValue { kind, name: DROPPED, value: Some(&id), depends_on: None };
            made.append(&[value], &[None])?;
        }
        if has_lost
            && !from.is_whole()
            && matches!(made.newest(kind, name)?, NewestValue::Stored(_))
        {
            made.append(&[StateValue { kind, name, value: None, depends_on: None }], &[None])?;
        }
    }
    let is_tampered = from.is_some_and(|(from, _)| from.is_tampered());
    if is_tampered || from.map_or(made.current.first > 1, |(from, _)| !from.is_whole()) {
        loss::note(outer, if is_tampered { Cause::Tampering } else { Cause::Damage })?;
    }
    made.current.bytes = made.store.stats()?.bytes;
    made.current.write(outer.fs(), &outer.directory().join(DIRECTORY), outer.id())?;
    made.is_settled.store(true, Ordering::Relaxed);
    Ok(())
}

/// Calls `each` with batches of the events that the state log `next` needs: the newest event of
/// each value, or a marker if the value is lost. Returns whether the rest has application data.
pub(super) fn each_newest(
    from: &StateStore,
    outer: &RawStore,
    next: &Current,
    each: &mut dyn FnMut(&[BatchEvent]) -> Result<()>,
) -> Result<bool> {
    let unknown_below = from.unknown_below()?;
    let others = StateKind::ALL.map(others_of);
    let (mut after, mut drops_data) = (None, false);
    loop {
        let listed = from.entities("", after.as_deref(), COPY_VALUES)?;
        let (mut events, mut bytes) = (Vec::new(), 0);
        for (entity, position) in &listed {
            if next.first != from.current.first && others.contains(entity) {
                continue;
            }
            let entry = from.entry(entity, *position, unknown_below)?;
            drops_data |= matches!(&entry, Entry::Whole(event) if replaces_data(event));
            let event = match entry {
                Entry::Whole(event) if !is_needed(outer, next, &event)? => continue,
                Entry::Whole(event) => event,
                Entry::Lost(name) => lost(entity.clone(), name),
            };
            bytes += event.payload.len() + event.metadata.len();
            events.push(event);
            if bytes >= COPY_BYTES {
                each(&std::mem::take(&mut events))?;
                bytes = 0;
            }
        }
        each(&events)?;
        if listed.len() < COPY_VALUES {
            return Ok(drops_data);
        }
        after = listed.into_iter().next_back().map(|(entity, _)| entity);
    }
}

/// Whether an event has replaced or removed a value or a snapshot of the application. Folds replace
/// their newest snapshots all the time, so only the removal of those counts.
fn replaces_data(event: &BatchEvent) -> bool {
    let is_by_program = |name: String| {
        name.starts_with("entity\0") && !(is_set(event) && is_newest_snapshot(&name))
    };
    event.version > 0
        && match kind_of(&event.entity) {
            Some(StateKind::Meta) => true,
            Some(StateKind::Snapshot) => name_of_lost(event).is_none_or(is_by_program),
            _ => false,
        }
}

/// Whether the newest event of a value has to be in the state log `next`.
fn is_needed(outer: &RawStore, next: &Current, event: &BatchEvent) -> Result<bool> {
    let kind = kind_of(&event.entity);
    if kind.is_none_or(StateKind::reports_loss) {
        // After a loss, removals must be kept, or removed values would count as lost. Projection
        // records are the exception: their names contain filters, which may have been removed to
        // erase personal data.
        let is_erased =
            kind == Some(StateKind::Model) && event.entity != others_of(StateKind::Model);
        return Ok(is_set(event) || next.first > 1 && !is_erased);
    }
    let depends_on = StoredValue::depends_on(event);
    Ok(is_set(event) && depends_on.map_or(Ok(true), |checkpoint| outer.has_event(checkpoint))?)
}

/// The approximate size of a value in the log.
pub(super) fn length_of(event: &BatchEvent) -> u64 {
    (MIN_LEN + event.entity.len() + event.metadata.len() + event.payload.len()) as u64
}

/// Removes outdated state logs, and what interrupted replacements have left.
pub(super) fn remove_outdated(outer: &RawStore, in_use: u64) -> Result<()> {
    let directory = outer.directory().join(DIRECTORY);
    let is_outdated = |number: u64| Current::is_outdated(outer.fs(), &directory, number);
    remove(outer, |number| number > in_use || number < in_use && is_outdated(number))
}

/// Removes every state log except the one in use, including lost and damaged ones.
pub(super) fn remove_others(outer: &RawStore, in_use: u64) -> Result<()> {
    remove(outer, |number| number != in_use)
}

fn remove(outer: &RawStore, which: impl Fn(u64) -> bool) -> Result<()> {
    let mut others = numbers(outer)?;
    others.retain(|number| which(*number));
    for number in &others {
        let directory = directory_of(outer.directory(), *number);
        remove_all(outer.fs(), &directory).at(&directory)?;
    }
    if others.is_empty() {
        return Ok(());
    }
    let directory = outer.directory().join(DIRECTORY);
    outer.fs().sync_dir(&directory).at(&directory)
}

/// The numbers of all state logs that have a directory.
pub(super) fn numbers(outer: &RawStore) -> Result<Vec<u64>> {
    current::numbers(outer.fs(), &outer.directory().join(DIRECTORY))
}
