//! Recovery runs when a store is opened. It finds out what the files contain, how much of it is
//! intact, and where the log continues. Its main task is to distinguish a write that a crash
//! interrupted, which can be discarded, from damage to acknowledged events, which must be reported.
//!
//! Invariant: nothing that could have been acknowledged as durable is discarded. Let D be the
//! highest offset in the active segment that is known to have been synced, from the `durable_upto`
//! of an intact frame, from HEAD or from a clean close.
//!
//! Damage below D is left untouched, and the store opens read-only. Torn bytes above D are copied
//! aside, then zeroed. Intact frames above D may exist only in the page cache, so they are
//! rewritten and synced before anything is published or a run covers them.

mod active;
mod aside;
mod creation;
mod leftover;
mod linked;
mod listed;
mod lock;
mod names;
mod protection;
mod sealed;
mod torn;
mod unreadable;

use std::path::Path;
use std::sync::Arc;

use crate::error::{AtPath, Error, Result};
use crate::format::manifest::Manifest;
use crate::format::published::{HeadContents, PublishedPage};
use crate::fs::{OpenMode, borrowing};
use crate::log::{End, FrameAddress, Shared, TombstoneSet, hide_removed, restore_deletions};
use crate::maintenance::thread::Spare;
use crate::maintenance::{load_key_index, rebuild, remove_unused_files};
use crate::progress::{Unobserved, WorkCounter};
use crate::segment::{HEADER_PAGE, Segment};

pub(crate) use aside::{DAMAGED, bytes_in, new_directory, remove_aside};
pub(crate) use creation::{LOST_LOG, create, make_directory, refuse_network, survey};
pub(crate) use leftover::{continues_beyond_manifest, leftovers_of};
pub(crate) use linked::{is_linked, separate};
pub(crate) use lock::{LOCK, Lock};
pub(crate) use names::{NODE, UNFINISHED, find_foreign, refuse_linked_folders};

use active::recover_active;
use listed::open_segments;
pub(crate) use protection::{admit, listed_headers};
use sealed::load_sealed;

/// Name of the directory for torn bytes.
pub(crate) const TORN: &str = "torn";

/// A summary of what recovery did when the store was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recovery {
    /// Whether the store was closed cleanly, or is new.
    pub clean: bool,
    /// Bytes after the last intact frame that were copied aside and zeroed.
    pub torn_bytes: u64,
    /// Events that were read again because no index file covered them.
    pub replayed_events: u64,
}

/// The log as recovery found it.
#[derive(Debug)]
pub(crate) struct RecoveredLog {
    pub(crate) end: End,
    /// Length of the last segment's file.
    pub(crate) active_size: u64,
    /// The newest clock value that the store generated.
    pub(crate) store_clock: u64,
    pub(crate) spare: Option<Spare>,
    pub(crate) recovery: Recovery,
}

/// Recovers the log from the segments that the manifest lists.
pub(crate) fn recover(
    shared: &Shared,
    manifest: &Manifest,
    published: Option<HeadContents>,
    watch: &WorkCounter<'_>,
) -> Result<RecoveredLog> {
    let published = published.filter(|published| published.store_id == manifest.store_id);
    let mode = if shared.options.read_only { OpenMode::Read } else { OpenMode::Write };
    let names = FileNames::list(shared);
    let mut found = open_segments(shared, manifest, mode, published, &names.segments)?;
    if leftover::drop_segment_after_close(&mut found.segments, manifest, published)?
        && let Some(last) = found.segments.last_mut()
        && let Ok(opened) = shared.open_segment(&last.path, mode)?
    {
        // The segment was not kept open for writing while another one followed it.
        *last = Arc::new(opened);
    }
    let Some(mut active) = found.segments.pop() else {
        found.unreadable.locate(&shared.layout(), published);
        return Err(found.unreadable.as_error());
    };
    if mode == OpenMode::Write && active.header.protected.is_some() && shared.integrity().is_none()
    {
        return Err(Error::no_keys(&shared.directory));
    }
    let is_whole = !shared.options.read_only
        && found.unreadable.damage().is_empty()
        && found.corrected.is_empty()
        && manifest.damage.is_none();
    if is_whole {
        // The last segment is compressed if a crash has taken the header of the next one.
        if active.is_known_compressed() || is_linked(&*active.file()?) {
            separate(&*shared.fs, &active.path)?;
            if let Ok(own) = shared.open_segment(&active.path, mode)? {
                active = Arc::new(own);
            }
        }
        // A hard-linked spare must not be written to. A new file will replace it.
        found.spare.take_if(|spare| is_linked(&*spare.file));
    }
    let mut leftovers = if is_whole {
        leftover::find(shared, manifest, published, &names.segments, &active, found.spare.as_ref())?
    } else {
        Vec::new()
    };
    // Report the damage first, so that the following steps write nothing that assumes an intact
    // log.
    shared.report(found.unreadable.damage());
    shared.report(&found.corrected);
    shared.report(manifest.damage.as_slice());
    if let Some(catalog) = found.catalog.take() {
        let lazy = catalog.segments(shared);
        shared.change_layout(|layout| (layout.segments, layout.parts) = lazy.into_iter().unzip());
        *shared.catalog.lock() = Some(catalog);
    }
    shared.recheck_forms(manifest.latest_form());
    declare_work(shared, &found.segments, &active, published, watch)?;
    for (nth, segment) in found.segments.iter().enumerate() {
        let next = found.segments.get(nth + 1).unwrap_or(&active);
        load_sealed(shared, segment, &next.header, watch)?;
    }
    let number = active.header.number;
    let mut unreadable = found.unreadable;
    let ahead = published.is_some_and(|published| published.segment > number);
    let is_last = !ahead && unreadable.damage().iter().all(|damage| damage.segment < number);
    let recovered =
        recover_active(shared, &active, published, found.spare, &names.runs, is_last, watch)?;
    unreadable.add_lost_next(shared, manifest, published, &recovered.end)?;
    unreadable.locate(&shared.layout(), published);
    shared.report(unreadable.damage());
    if let Some(end) =
        unreadable.end_after(shared, published, number, recovered.end.next_position())
    {
        shared.publish(end);
    }
    if shared.integrity().is_some() && !shared.is_damaged() {
        protection::check_continuity(shared);
    }
    let first = shared.layout().segments.first().map_or(0, |first| first.header.base_position);
    if first > 0 && !shared.is_damaged() {
        let reason = format!("the MANIFEST lists no segment with the first {first} events");
        shared.report(&[crate::format::manifest::damage(0, &reason)]);
    }
    load_tombstones(shared)?;
    load_key_index(shared, &names.runs);
    if is_whole && !shared.is_damaged() {
        leftovers.extend(leftover::found_again(shared, &names.segments));
        leftover::settle(shared, &leftovers)?;
    }
    if !shared.options.read_only {
        remove_unused_files(shared, &names.runs, &names.segments);
    }
    Ok(recovered)
}

/// Builds the tombstone set, reading only the frames that have a tombstone.
fn load_tombstones(shared: &Shared) -> Result<()> {
    loop {
        let mut damage = Vec::new();
        let found = borrowing(|| {
            let layout = shared.layout();
            let found = TombstoneSet::catch_up(&layout, FrameAddress::default(), &mut damage)?;
            let mut tombstones = found.unwrap_or_default();
            let is_suspect = shared.is_damaged() || !damage.is_empty();
            damage.extend(hide_removed(&layout, &mut tombstones, is_suspect)?);
            Ok(Some(tombstones).filter(|tombstones| !tombstones.is_empty()))
        });
        match found {
            Err(Error::StaleIndex { path }) => {
                rebuild(shared, &shared.view(), &path, &Unobserved)?;
            }
            found => {
                shared.report(&damage);
                if let Some(tombstones) = found? {
                    shared.publish_tombstones(Arc::new(tombstones), 0);
                }
                return if shared.is_damaged() { restore_deletions(shared) } else { Ok(()) };
            }
        }
    }
}

/// The names in a store's directories.
struct FileNames {
    segments: Vec<String>,
    runs: Vec<String>,
}

impl FileNames {
    fn list(shared: &Shared) -> Self {
        let list = |folder: &Path| shared.fs.list(folder).unwrap_or_default();
        Self { segments: list(&shared.segments_directory()), runs: list(&shared.runs_directory()) }
    }
}

/// Estimates how many bytes recovery will read, for progress reports.
fn declare_work(
    shared: &Shared,
    sealed: &[Arc<Segment>],
    active: &Segment,
    published: Option<HeadContents>,
    watch: &WorkCounter<'_>,
) -> Result<()> {
    for segment in sealed {
        let path = segment.index_path();
        if shared.fs.kind(&path).at(&path)?.is_none() {
            watch.add_total(segment.file_length()?);
        }
    }
    let own = published.filter(|published| published.segment == active.header.number);
    let length = active.file_length()?;
    watch.add_total(
        own.map_or(length, |published| published.offset.min(length)).saturating_sub(HEADER_PAGE),
    );
    watch.report()
}

/// Reads HEAD, if it can be read.
pub(crate) fn read_published(shared: &Shared) -> Option<HeadContents> {
    PublishedPage::open(&*shared.fs, &shared.directory)?.read()
}
