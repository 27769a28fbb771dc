//! Swaps rewritten segment files into the live store, in coordination with the writer and the
//! maintenance thread.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::compress::compress;
use super::offload::await_offloading;
use super::rewrite::RemovalPlan;
use crate::error::{AtPath, Error, Result};
use crate::format::manifest::feature_of;
use crate::fs::{OpenMode, SegmentForm};
use crate::index::{IndexFile, Part};
use crate::log::View;
use crate::maintenance;
use crate::positions::Positions;
use crate::progress::WorkCounter;
use crate::raw::RawStore;
use crate::segment::Segment;
use crate::writer::Writer;

pub(super) fn compacting_writer(store: &RawStore) -> Result<&Arc<Writer>> {
    store.shared().check_open()?;
    store.working_writer()?.ok_or(Error::Closed)
}

/// Seals the active segment if it has a part that `is_due`, and waits until all sealed segments have
/// their indexes.
pub(super) fn seal_if(
    store: &RawStore,
    is_due: impl Fn(&View, &Part) -> Result<bool>,
) -> Result<()> {
    let writer = compacting_writer(store)?;
    writer.begin()?;
    let is_due = maintenance::with_view(store.shared(), |view| {
        for part in view.parts().iter().filter(|part| !part.segment().is_sealed()) {
            if is_due(view, part)? {
                return Ok(true);
            }
        }
        Ok(false)
    })?;
    if is_due {
        writer.seal()?;
    }
    writer.wait_for_indexes()
}

/// Indexes a rewritten segment, swaps it in, and removes the old files. If a deletion or an
/// undelete since `view` has made the rewrite stale, removes the new file instead and returns
/// false.
pub(super) fn use_rewritten(
    store: &RawStore,
    sources: &[RemovalPlan],
    view: &View,
    new: &Arc<Segment>,
    watch: &WorkCounter<'_>,
) -> Result<bool> {
    let (mut was_compressed, mut was_cold) = (true, false);
    for source in sources {
        was_compressed &= source.index.segment().stored_length()?.is_some();
        was_cold |= source.index.segment().is_cold()?;
    }
    let index = maintenance::index_rewritten(store.shared(), new, watch);
    let index = index.inspect_err(|_| remove_files(store, new))?;
    let keeps_value_files = store.shared().exchanging.lock();
    maintenance::add_value_files(store.shared(), &index, &[], &mut || watch.report());
    let exchanged = exchange(store, sources, view, new, index);
    drop(keeps_value_files);
    // Indexes may have been declared or deleted meanwhile.
    if let Some(indexes) = &store.shared().layout().declared {
        indexes.wake_builder();
    }
    // Recompress now. By the end of the compaction, the uncompressed log could have filled the
    // disk.
    if was_compressed && matches!(exchanged, Ok(true)) {
        match compress(store, new, watch) {
            // Purging the other segments matters more.
            Err(Error::DiskFull { .. }) => {}
            compressed => compressed?,
        }
    }
    if was_cold && matches!(exchanged, Ok(true)) {
        await_offloading(store, watch)?;
    }
    exchanged
}

/// Converts a segment to its compressed or cold form. `write` creates and syncs the new file at
/// `temporary`. Does nothing if the segment has meanwhile been replaced, or has reached that form
/// or a later one.
pub(super) fn replace_form(
    store: &RawStore,
    segment: &Arc<Segment>,
    form: SegmentForm,
    temporary: &Path,
    write: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (shared, fs, writer) = (store.shared(), store.fs(), compacting_writer(store)?);
    let (path, directory) = (form.path_of(&segment.path), shared.segments_directory());
    let replace = || {
        write()?;
        // Compression, offloading and compaction can overlap. The lock keeps one from installing a
        // file for a segment that another has just replaced.
        let _one_at_a_time = shared.exchanging.lock();
        shared.check_open()?;
        let is_in_use = shared.layout().segments.iter().any(|own| Arc::ptr_eq(own, segment));
        if !is_in_use || fs.form_of(&segment.path) >= form {
            return fs.remove(temporary).at(temporary);
        }
        writer.note_features(feature_of(form))?;
        shared.has_cold.fetch_or(form == SegmentForm::Cold, Ordering::Relaxed);
        fs.rename(temporary, &path).at(&path)?;
        fs.sync_dir(&directory).at(&directory)?;
        fs.remove_forms_before(&segment.path, form).at(&segment.path)
    };
    replace().inspect_err(|_| drop(fs.remove(temporary)))?;
    segment.recheck_form(form);
    fs.finish_removals();
    writer.announce_form()
}

fn exchange(
    store: &RawStore,
    sources: &[RemovalPlan],
    view: &View,
    new: &Arc<Segment>,
    index: IndexFile,
) -> Result<bool> {
    let _no_deletion_meanwhile = (store.lock_deletions(), store.node.hold_changes());
    let fresh = store.shared().view();
    for source in sources {
        if !is_up_to_date(source, view, &fresh).inspect_err(|_| remove_files(store, new))? {
            remove_files(store, new);
            return Ok(false);
        }
    }
    // Running reads, and events already returned, still need the old files.
    for source in sources {
        source.index.segment().keep_open()?;
        source.index.keep_open()?;
    }
    let tombstone_offsets = index.tombstone_offsets()?;
    let listed = compacting_writer(store)?.list_rewritten(new);
    listed.inspect_err(|_| remove_files(store, new))?;
    store.shared().exchange(&Arc::new(index), &tombstone_offsets);
    for source in sources {
        remove_files(store, source.index.segment());
    }
    Ok(true)
}

/// Whether the key index may still contain links of purged events.
pub(crate) fn has_old_key_index(store: &RawStore) -> Result<bool> {
    let note = old_key_index(store);
    Ok(store.shared().fs.kind(&note).at(&note)?.is_some())
}

/// Creates the marker that tells the next compaction to rebuild the key index, in case this one is
/// interrupted. Returns whether the marker already existed.
pub(super) fn note_old_key_index(store: &RawStore) -> Result<bool> {
    if has_old_key_index(store)? {
        return Ok(true);
    }
    let (fs, runs, note) =
        (&store.shared().fs, store.shared().runs_directory(), old_key_index(store));
    fs.create_dir_all(&runs).at(&runs)?;
    fs.open(&note, OpenMode::Create).at(&note)?;
    fs.sync_dir(&runs).at(&runs)?;
    Ok(false)
}

/// Rebuilds the key index files that cover any of `positions`, and removes the marker.
pub(super) fn renew_key_index(store: &RawStore, positions: Positions) -> Result<()> {
    compacting_writer(store)?.renew_key_index(positions)?;
    let note = old_key_index(store);
    store.shared().fs.remove(&note).at(&note)
}

/// Path of the empty marker file that exists while the key index may contain links of purged
/// events.
fn old_key_index(store: &RawStore) -> PathBuf {
    store.shared().runs_directory().join("old-keys")
}

/// Removes a segment's file and its indexes. Anything left behind is removed when the store is next
/// opened.
pub(super) fn remove_files(store: &RawStore, segment: &Segment) {
    let fs = store.fs();
    let _ = fs.remove(&segment.path);
    let _ = fs.remove(&segment.index_path());
    maintenance::remove_value_files(store.shared(), segment);
}

/// Whether the plan that was made from `view` is still valid in `fresh`.
fn is_up_to_date(source: &RemovalPlan, view: &View, fresh: &View) -> Result<bool> {
    let part = Part::File(Arc::clone(&source.index));
    let (before, after) = (view.tombstones(), fresh.tombstones());
    let mut redacted = source.redacted.iter().map(|local| part.base() + u64::from(local));
    // Events purged earlier stay hidden even if damage destroyed their tombstone, so check only the
    // newly purged ones.
    let newly_removed = &source.removed - part.removed()?;
    if !newly_removed.is_subset(&fresh.hidden_in(&part, &(0..part.count())))
        || !redacted.all(|position| before.has_same_removals(after, position))
    {
        return Ok(false);
    }
    // The retained records were chosen from the decisions known at that time.
    let range = part.base()..part.base() + u64::from(part.count());
    for address in after.decisions().skip(before.decision_count()) {
        let own = fresh.tombstone_at(address)?.1.positions.locals(&range);
        if !own.is_disjoint(&source.removed) {
            return Ok(false);
        }
    }
    Ok(true)
}
