//! Lets a read-only store follow compactions by a writer in another process. It switches to a
//! rewritten segment when it is notified of it, or when it finds the old file missing.

use std::sync::Arc;

use crate::error::{Argument, BucketFault, Error, Result};
use crate::format::manifest::Manifest;
use crate::fs::{OpenMode, wait_policy};
use crate::index::{IndexFile, Part};
use crate::log::{Layout, Shared, View};
use crate::positions::Positions;
use crate::segment::{HEADER_PAGE, Segment, file_name};

/// Switches to the rewritten or merged segments that the manifest lists. Returns whether there were
/// any.
///
/// The writer may have merged sealed segments with the one that is still being read. Then `read_on`
/// is called, which reads up to the writer's current end and so finishes that segment.
pub(crate) fn take_rewritten(
    shared: &Shared,
    mut read_on: impl FnMut() -> Result<()>,
) -> Result<bool> {
    let last = || shared.layout().segments.last().map(|last| last.header.number);
    let mut found = false;
    loop {
        let before = last();
        let taken = take_sealed(shared)?;
        found |= taken.any;
        if taken.all {
            return Ok(found);
        }
        read_on()?;
        if last() == before {
            return Ok(found);
        }
        found = true;
    }
}

/// Which of the rewritten segments were swapped in.
struct Taken {
    any: bool,
    /// False if one of them also replaces the segment that is being read.
    all: bool,
}

fn take_sealed(shared: &Shared) -> Result<Taken> {
    let _one_at_a_time = shared.rebuilding.lock();
    let (mut taken, mut generation) = (Taken { any: false, all: true }, None);
    while let Some(manifest) = Manifest::read(&*shared.fs, &shared.directory)? {
        if generation.replace(manifest.generation) == Some(manifest.generation) {
            break;
        }
        shared.recheck_forms(manifest.latest_form());
        let (mut is_whole, mut previous) = (true, 0);
        for listed in &manifest.segments {
            let layout = shared.layout();
            // The last segment is still being read.
            let sealed = layout.segments.split_last().map_or_default(|(_, sealed)| sealed);
            let nth = sealed.partition_point(|own| own.header.number < listed.0);
            let Some(own) = sealed.get(nth) else {
                taken.all = sealed.last().is_none_or(|own| own.header.number <= previous);
                break;
            };
            previous = listed.0;
            if (own.header.number, own.header.generation) != *listed {
                let index = open_rewritten(shared, &layout, *listed)?;
                is_whole &= index.is_some();
                taken.any |= index.is_some();
                if let Some(index) = index {
                    index.segment().may_close(&shared.fs, Some(index.summary().next_position()));
                    take(shared, &layout, &index)?;
                }
            }
        }
        // Otherwise files were rewritten again meanwhile, so reread the manifest.
        if is_whole {
            break;
        }
    }
    Ok(taken)
}

/// Switches to all rewritten segments. One may replace the segment that is being read, so this
/// first catches up with the log.
pub(crate) fn catch_up(shared: &Shared) -> Result<bool> {
    let refresh = || shared.tailer.get().map_or(Ok(()), |tailer| tailer.refresh(shared));
    refresh()?;
    take_rewritten(shared, refresh)
}

/// Switches to a merged segment that replaces the one being read and extends beyond it. Returns
/// `None` if it was rewritten again meanwhile.
pub(crate) fn take_joined(shared: &Shared, listed: (u64, u64)) -> Result<Option<Arc<IndexFile>>> {
    let _one_at_a_time = shared.rebuilding.lock();
    let layout = shared.layout();
    let Some(index) = open_rewritten(shared, &layout, listed)? else { return Ok(None) };
    take(shared, &layout, &index)?;
    Ok(Some(index))
}

/// Swaps a segment in for those that it replaces.
fn take(shared: &Shared, layout: &Layout, index: &Arc<IndexFile>) -> Result<()> {
    let header = &index.segment().header;
    for old in layout.segments.iter().filter(|old| header.stands_for(old.header.number)) {
        // If the old file is already gone, events that were read earlier can no longer resolve
        // their names from it.
        let _ = old.keep_open();
    }
    for old in &layout.parts {
        if let Part::File(old) = old
            && header.stands_for(old.segment().header.number)
        {
            let _ = old.keep_open();
        }
    }
    let (tombstone_offsets, base) = (index.tombstone_offsets()?, index.base());
    let removed = Part::File(Arc::clone(index)).removed()?;
    // The frames that hide these events may not have been read yet.
    let removed = removed.iter().map(|local| base + u64::from(local));
    shared.change_layout(|layout| {
        let hidden = &mut Arc::make_mut(&mut layout.tombstones).hidden;
        hidden.add(&Positions::from_sorted(removed));
    });
    shared.exchange(index, &tombstone_offsets);
    Ok(())
}

/// Opens a rewritten segment from the manifest, with its index.
fn open_rewritten(
    shared: &Shared,
    layout: &Layout,
    (number, generation): (u64, u64),
) -> Result<Option<Arc<IndexFile>>> {
    let path = shared.segments_directory().join(file_name(number, generation));
    let opened = match shared.open_segment(&path, OpenMode::Read) {
        // The segment was rewritten again meanwhile.
        Err(Error::Io { errno, .. }) if errno == "ENOENT" => return Ok(None),
        opened => opened?,
    };
    let is_next = |new: &Segment| {
        let mut own = layout.segments.iter();
        let first = own.find(|own| new.header.stands_for(own.header.number));
        new.header.belongs_to(&shared.store_id, (number, generation))
            && first.is_some_and(|first| first.header.base_position == new.header.base_position)
    };
    let Some(segment) = opened.ok().filter(is_next).map(Arc::new) else { return Ok(None) };
    Ok(sealed_index(shared, &segment))
}

/// Opens the index of a segment that the writer has sealed, and prepares the segment for reads
/// through it. The segment's file stays open until [`Segment::may_close`] is called. Returns `None`
/// if the index is missing or does not match.
pub(crate) fn sealed_index(shared: &Shared, segment: &Arc<Segment>) -> Option<Arc<IndexFile>> {
    segment.set_sealed();
    let index = IndexFile::open(&shared.fs, &segment.index_path(), segment, HEADER_PAGE)
        .filter(|index| index.matches_log().unwrap_or(false))?;
    segment.advance(index.extent().end);
    Some(Arc::new(index))
}

/// Whether a read failed only because a file was replaced meanwhile, so that it can be retried with
/// a new view.
pub(crate) fn was_replaced(shared: &Shared, view: &View, error: &Error) -> Result<bool> {
    // The object of a cold segment is deleted after its compaction, while a read may still use it.
    let lacks_object = matches!(error, Error::Bucket { fault: BucketFault::Missing, .. });
    if lacks_object && !shared.options.read_only {
        return Ok(!view.has_segments_of(&shared.layout()));
    }
    let is_missing = match error {
        Error::Corrupt { .. } => true,
        Error::Io { errno, .. } => errno == "ENOENT",
        _ => false,
    };
    // A reader learns of compacted files and of deletions in separate steps, so for a moment it may meet a purged
    // event that it does not hide yet.
    let is_purged = matches!(error, Error::InvalidArgument { argument: Argument::Position, .. });
    let may_be = shared.options.read_only && (is_missing || is_purged || lacks_object);
    if may_be && wait_policy::must_not_wait() {
        return Err(Error::WouldWait);
    }
    if !may_be || catch_up(shared)? {
        return Ok(may_be);
    }
    let newer = shared.layout();
    Ok(!view.has_segments_of(&newer) || (is_purged && !view.has_tombstones_of(&newer)))
}
