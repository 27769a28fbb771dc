//! Caches which entities have no visible events left, so that `stats()` can subtract them. Appends
//! can only shrink that set, so it is recomputed in full only after a deletion.

use std::sync::Arc;

use super::{CancelCheck, each_entity};
use crate::error::{Error, Result};
use crate::fs::wait_policy;
use crate::index::is_placeholder;
use crate::log::{TombstoneSet, View};
use crate::positions::Positions;

/// Number of entities whose heads are looked up in one batch.
const LOOKUP_BATCH: usize = 256;
/// Maximum number of new events to scan on a thread that must not block.
const MAX_INLINE_SCAN: u64 = 1 << 10;
const NEVER_CANCELLED: CancelCheck<'_> = &|| Ok(());

/// The entities that were empty at one moment.
#[derive(Debug, Default)]
pub(crate) struct EmptyEntities {
    /// The hidden events at that time.
    tombstones: Arc<TombstoneSet>,
    /// The end of the log at that time.
    end: u64,
    /// The position of each empty entity's newest event.
    newest: Positions,
}

impl EmptyEntities {
    /// Number of entities that are empty in a view.
    pub(crate) fn count(&mut self, view: &View) -> Result<u64> {
        let tombstones = view.tombstones();
        let is_known = Arc::ptr_eq(tombstones, &self.tombstones);
        match view.end().checked_sub(self.end) {
            _ if tombstones.emptied.is_empty() => return Ok(0),
            Some(0) if is_known => {}
            Some(new) if is_known && new < tombstones.emptied.len() => {
                if new > MAX_INLINE_SCAN && wait_policy::must_not_wait() {
                    return Err(Error::WouldWait);
                }
                self.newest.remove(&continued(view, self.end)?);
            }
            _ => self.newest = find(view)?,
        }
        self.tombstones = Arc::clone(tombstones);
        self.end = view.end();
        Ok(self.newest.len())
    }
}

/// For each entity with events at or after `end`, the position of its newest event before `end`.
fn continued(view: &View, end: u64) -> Result<Positions> {
    let before = view.cut(end);
    let mut newest = Vec::new();
    each_entity(view, &Positions::from_sorted(end..view.end()), NEVER_CANCELLED, |entity| {
        newest.extend(before.head_of(entity)?.map(|head| head.position));
        Ok(())
    })?;
    newest.sort_unstable();
    Ok(Positions::from_sorted(newest.into_iter()))
}

/// Rechecks every entity that a deletion has ever emptied, and returns the newest positions of
/// those that are still empty.
fn find(view: &View) -> Result<Positions> {
    let mut recent = None;
    let mut newest = Vec::new();
    let mut left = view.tombstones().emptied.iter().peekable();
    while left.peek().is_some() {
        let positions: Vec<u64> = left.by_ref().take(LOOKUP_BATCH).collect();
        let mut names = Vec::with_capacity(positions.len());
        let mut of_names = Vec::with_capacity(positions.len());
        for position in &positions {
            let name = view.entity_at(*position)?;
            // The newest event of an entity always has a record.
            let Some(name) = name else { continue };
            of_names.push(*position);
            names.push(if is_placeholder(name.as_bytes()) {
                let recent = recent.get_or_insert_with(|| view.recent_names());
                recent.get(&view.name_hash(&name)).cloned().unwrap_or(name)
            } else {
                name
            });
        }
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        for ((position, name), head) in of_names.iter().zip(&names).zip(view.heads_of(&names)?) {
            let Some(head) = head.filter(|head| head.position == *position) else { continue };
            // An entity with one event has no earlier one.
            if head.version == 0 || view.newest_up_to(name, head)?.is_none() {
                newest.push(*position);
            }
        }
    }
    Ok(Positions::from_sorted(newest.into_iter()))
}
