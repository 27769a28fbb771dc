//! Compaction. A tombstone only hides events, so their bytes stay on disk. Compaction purges them
//! by rewriting the affected segments, which frees space and makes an erasure permanent. Positions
//! and versions do not change, and reads and appends continue meanwhile.
//!
//! `segments` plans the work, `rewrite` writes each new file, `exchange` swaps it in, and `join`
//! merges small neighbours. Key rotation uses the same path. Compression and offloading also
//! replace segment files, so they live here too.

mod compress;
mod exchange;
mod finished;
mod join;
mod names;
mod offload;
mod output;
mod retained;
mod rewrite;
mod segments;

pub(crate) use compress::{compress, due_for_compression};
pub(crate) use exchange::has_old_key_index;
pub(crate) use finished::FinishedRedactions;
pub(crate) use offload::{cold_file, due_for_offloading, offload};
pub(crate) use output::check_room_for_macs;
use segments::with_freed_space;

use crate::error::{Error, Result};
use crate::integrity::KeyId;
use crate::log::TombstoneSet;
use crate::maintenance::{rebuild, remove_replaced};
use crate::progress::{Unobserved, WorkCounter};
use crate::raw::{Purpose, RawStore};
use crate::recovery::remove_aside;
use crate::segment::SegmentHeader;
use crate::state::StateLog;

/// Maximum number of passes over the log when replacing the MACs of segments.
const PASSES_MAX: usize = 3;

/// What a compaction removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compaction {
    /// All hidden events and outdated values, and the files that recovery and repair set aside, if
    /// those may contain hidden data.
    All,
    /// Like `All`, and also rewrites all files of older keys under the first key of the ring.
    Rekey,
    /// Like `All`, on a node that follows another node's compaction. Tombstones written since then
    /// can still be undone.
    Final,
    /// Only expired events, and only in segments where they make up at least half of the remaining
    /// events.
    Expired,
    /// Only the outdated values of the state log.
    State,
}

/// The parameters of one compaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Task<'a> {
    pub(crate) what: Compaction,
    /// On a node, the tombstones that are final. Another node may still undo the rest.
    pub(crate) finals: Option<&'a TombstoneSet>,
    /// Events deleted after this deletion epoch are not purged.
    pub(crate) deletion_epoch: usize,
    /// The segments to rewrite even if they have nothing to purge.
    pub(crate) renewed: MacRenewal,
    /// Set if segments may be cold.
    pub(crate) finished: Option<&'a FinishedRedactions>,
}

/// Selects the segments that need new MACs under the first key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MacRenewal {
    None,
    /// Protected segments that use any other key.
    OtherThan(KeyId),
    /// Segments without MACs. Such a run purges nothing.
    Legacy,
}

impl MacRenewal {
    fn includes(self, header: &SegmentHeader) -> bool {
        match self {
            Self::None => false,
            Self::OtherThan(first) => header.protected.is_some_and(|own| own.key_id != first),
            Self::Legacy => header.protected.is_none(),
        }
    }
}

/// Compacts the log. A pass skips a segment whose index turns out to be damaged, so passes are
/// repeated until no selected segment has its old MACs.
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
        "a segment could not be indexed, so it did not get its new MACs: verify the store, and try again",
    ))
}

/// Rewrites the legacy segments with MACs, newest first.
pub(crate) fn protect_history(store: &RawStore, watch: &WorkCounter<'_>) -> Result<()> {
    let task = Task {
        what: Compaction::All,
        finals: None,
        deletion_epoch: 0,
        renewed: MacRenewal::Legacy,
        finished: None,
    };
    compact_log(store, task, false, watch)?;
    remove_replaced(store.shared()).map(drop)
}

/// The result of a compaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Number of events purged from the files.
    pub events: u64,
    /// Number of bytes freed.
    pub bytes: u64,
    /// Number of log segments rewritten.
    pub segments: u64,
    /// Number of old files that could not be removed yet. They still contain the purged data.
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
        Compaction::State => {
            let bytes = store.with_reserve(Purpose::Rewrite, || state.compact(dry_run, watch))?;
            Compacted { bytes, ..Compacted::default() }
        }
        Compaction::All | Compaction::Rekey | Compaction::Final => {
            compact_all(store, state, task, dry_run, watch)?
        }
    };
    if !dry_run {
        compacted.files_left = remove_replaced(store.shared())? + store.fs().finish_removals();
        store.shared().reserve.refill();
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
        // Older saved states of projections can no longer prove that they exclude the purged
        // events, so anchor the current ones. Errors are ignored, because a full disk must not stop
        // the compaction from freeing space.
        let _ = state.anchor_states();
    }
    let compact_state = || state.compact(dry_run, watch);
    compacted.bytes += with_freed_space(store, compacted.segments > 0, watch, compact_state)?;
    if task.what == Compaction::Rekey && !dry_run {
        state.rekey(watch)?;
    }
    // Files that were set aside may be the only copy of some events. Unless something was ever
    // hidden, leave them for the operator.
    if store.shared().layout().tombstones.has_hidden() {
        compacted.bytes += remove_aside(store.fs(), store.directory(), dry_run)?;
    }
    Ok(compacted)
}
