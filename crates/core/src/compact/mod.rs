//! Compaction: removes from the files what readers do not see any more.

mod compress;
mod exchange;
mod join;
mod names;
mod offload;
mod output;
mod places;
mod rewrite;
mod segments;

pub(crate) use compress::{compress, due_for_compression};
pub(crate) use exchange::has_old_key_index;
pub(crate) use offload::{cold_file, due_for_offloading, offload};
pub(crate) use output::check_room_for_macs;

use crate::error::{Error, Result};
use crate::integrity::KeyId;
use crate::log::TombstoneSet;
use crate::maintenance::{rebuild, remove_replaced};
use crate::progress::{Unobserved, WorkCounter};
use crate::raw::RawStore;
use crate::recovery::remove_aside;
use crate::segment::SegmentHeader;
use crate::state::StateLog;

/// Most passes over the log that replace the MACs of segments.
const PASSES_MAX: usize = 3;

/// The extent of a compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compaction {
    /// All that is hidden or outdated, and what recovery and repair have set aside, where that can hold
    /// something hidden.
    All,
    /// The same, and all files of older keys are written again under the first key of the ring.
    Rekey,
    /// The same on a node, after another one has compacted. Later tombstones can still be taken back.
    Final,
    /// Events that retention rules have hidden, in segments of which these are half or more.
    Expired,
}

/// A compaction with what it may remove.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Task<'a> {
    pub(crate) what: Compaction,
    /// On a node, what is hidden for good. Other nodes may still show the rest again.
    pub(crate) finals: Option<&'a TombstoneSet>,
    /// The events of deletions after this deletion epoch stay.
    pub(crate) deletion_epoch: usize,
    /// The segments that are written again although nothing is removed from them.
    pub(crate) renewed: Renewed,
}

/// Segments that are to get MACs under the first key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Renewed {
    None,
    /// Protected segments with another key than this one.
    OtherThan(KeyId),
    /// Segments without MACs. Nothing is removed meanwhile.
    Legacy,
}

impl Renewed {
    fn includes(self, header: &SegmentHeader) -> bool {
        match self {
            Self::None => false,
            Self::OtherThan(first) => header.protected.is_some_and(|own| own.key_id != first),
            Self::Legacy => header.protected.is_none(),
        }
    }
}

/// Compacts the log. A pass leaves out a segment whose index turns out to be damaged, but none may keep its old MACs.
fn compact_log(
    store: &RawStore,
    task: Task<'_>,
    dry_run: bool,
    watch: &WorkCounter<'_>,
) -> Result<Compacted> {
    let mut sum = Compacted::default();
    let (shared, mut passes) = (store.shared(), 0);
    let mut rebuilt = Vec::new();
    while passes < PASSES_MAX {
        let pass = match segments::compact(store, task, dry_run, watch) {
            Err(Error::StaleIndex { path })
                if !rebuilt.contains(&path) && shared.view().index_file(&path).is_some() =>
            {
                rebuild(shared, &shared.view(), &path, &Unobserved)?;
                rebuilt.push(path);
                continue;
            }
            pass => pass?,
        };
        passes += 1;
        sum.events += pass.events;
        sum.bytes += pass.bytes;
        sum.segments += pass.segments;
        let layout = shared.layout();
        if dry_run || !layout.segments.iter().any(|segment| task.renewed.includes(&segment.header))
        {
            return Ok(sum);
        }
    }
    Err(Error::format(
        store.directory(),
        "a segment cannot be indexed, and has not got its new MACs: verify the store, and try again",
    ))
}

/// Writes the legacy segments again with MACs, the newest first.
pub(crate) fn protect_history(store: &RawStore, watch: &WorkCounter<'_>) -> Result<()> {
    let task =
        Task { what: Compaction::All, finals: None, deletion_epoch: 0, renewed: Renewed::Legacy };
    compact_log(store, task, false, watch)?;
    remove_replaced(store.shared()).map(drop)
}

/// The result of a compaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Events that were removed from the files.
    pub events: u64,
    /// Bytes by which the files have become smaller.
    pub bytes: u64,
    /// Segments of the log that were written again.
    pub segments: u64,
    /// Old files that could not be removed yet. They still have what was taken out.
    pub files_left: u64,
}

/// Compacts a store, or only reports what that would remove.
pub(crate) fn run(
    store: &RawStore,
    state: StateLog<'_>,
    task: Task<'_>,
    dry_run: bool,
    watch: &WorkCounter<'_>,
) -> Result<Compacted> {
    let mut compacted = match task.what {
        Compaction::Expired => segments::compact(store, task, dry_run, watch)?,
        Compaction::All | Compaction::Rekey | Compaction::Final => {
            compact_all(store, state, task, dry_run, watch)?
        }
    };
    if !dry_run {
        compacted.files_left = remove_replaced(store.shared())? + store.fs().finish_removals();
    }
    Ok(compacted)
}

fn compact_all(
    store: &RawStore,
    state: StateLog<'_>,
    task: Task<'_>,
    dry_run: bool,
    watch: &WorkCounter<'_>,
) -> Result<Compacted> {
    watch.add_total(state.bytes()?);
    let mut compacted = compact_log(store, task, dry_run, watch)?;
    let has_expired = !store.shared().layout().tombstones.expired.is_empty();
    if !dry_run && compacted.events > 0 && has_expired && state.may_have_projections()? {
        // Earlier states of projections cannot show any more that the purged events are not theirs. A full disk must
        // not keep the rest from freeing space.
        let _ = state.anchor_states();
    }
    compacted.bytes += state.compact(dry_run, watch)?;
    if task.what == Compaction::Rekey && !dry_run {
        state.rekey(watch)?;
    }
    // A log from which nothing was ever hidden leaves it to people. It may be all that is left of events.
    if store.shared().layout().tombstones.has_hidden() {
        compacted.bytes += remove_aside(store.fs(), store.directory(), dry_run)?;
    }
    Ok(compacted)
}
