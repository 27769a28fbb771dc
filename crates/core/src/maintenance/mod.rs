//! Maintains the files that are derived from the log.
//!
//! New events are indexed in memory, in a tail. To bound memory and the time needed to open the
//! store, a full tail is written to disk as a run. The runs of a sealed segment are merged into one
//! index, and the key index covers them all. The layout shows which files are missing, so work that
//! was skipped, failed or lost is simply done in the next pass.

mod declared;
mod rebuild;
mod rewritten;
pub(crate) mod thread;

pub(crate) use declared::{add_value_files, remove_value_files};
pub(crate) use rebuild::{index_rewritten, part_from, rebuild, with_view};
pub(crate) use rewritten::{catch_up, sealed_index, take_joined, take_rewritten, was_replaced};

use std::collections::HashSet;
use std::ffi::OsStr;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::error::{AtPath, Error, Result};
use crate::fs::{SegmentForm, borrowing, without_fetching};
use crate::index::keys::{self, Coverage, Family, KeyFile, Pace};
use crate::index::{Extent, IndexFile, Part, RUN_MAX_EVENTS, Tail, first_to_merge, merge_parts};
use crate::log::{Catalog, DELETION_COPY, Layout, Shared, View};
use crate::positions::Positions;
use crate::progress::Unobserved;
use crate::segment::{HEADER_PAGE, Segment, parse_file_name};

/// The suffixes of temporary files.
const UNFINISHED: [&str; 2] = [".tmp", ".sort"];

/// Writes a finished tail as a run, which replaces it in the layout.
pub(crate) fn write_run(shared: &Shared, tail: &Tail) -> Result<()> {
    if let Some(run) = make_run(shared, tail)? {
        add_value_files(shared, &run, &[], &mut || Ok(()));
        shared.adopt(run);
    }
    Ok(())
}

/// Writes a finished tail as a run, unless events of it are lost.
pub(crate) fn make_run(shared: &Shared, tail: &Tail) -> Result<Option<IndexFile>> {
    make_run_at(shared, tail, &shared.run_path(tail.segment().header.number, tail.extent().start))
}

fn make_run_at(shared: &Shared, tail: &Tail, path: &Path) -> Result<Option<IndexFile>> {
    let Some(totals) = tail.totals().filter(|_| tail.holes().is_empty()) else {
        return Ok(None);
    };
    let (segment, start) = (tail.segment(), tail.extent().start);
    let runs = shared.runs_directory();
    shared.fs.create_dir_all(&runs).at(&runs)?;
    tail.write(&*shared.fs, path, totals)?;
    Ok(IndexFile::open(&shared.fs, path, segment, start))
}

/// Finished tails that have no file yet, oldest first.
pub(crate) fn unwritten(layout: &Layout) -> Vec<Arc<Tail>> {
    let tails = layout.parts.iter().filter_map(|part| match part {
        Part::Tail(tail) if tail.totals().is_some() && tail.holes().is_empty() => {
            Some(Arc::clone(tail))
        }
        _ => None,
    });
    tails.collect()
}

/// Whether any derived file is missing or due to be merged.
pub(crate) fn is_due(shared: &Shared) -> bool {
    let layout = &*shared.layout();
    let is_uncovered = |family| first_uncovered(layout, family, 0).is_some();
    let unmerged_files = |family| layout.key_index(family).due(0).is_some();
    !unwritten(layout).is_empty()
        || !unmerged(layout).is_empty()
        || Family::ALL.into_iter().any(|family| is_uncovered(family) || unmerged_files(family))
        || runs_due(layout).is_some()
        || Catalog::of(layout) != *shared.catalog.lock()
}

/// Writes the catalog if the layout has changed. Removes it if there is nothing to list.
pub(crate) fn update_catalog(shared: &Shared) -> Result<()> {
    let catalog = Catalog::of(&shared.layout());
    let mut kept = shared.catalog.lock();

    if *kept != catalog {
        match &catalog {
            Some(catalog) => catalog.write(shared)?,
            None => Catalog::remove(&*shared.fs, &shared.runs_directory())?,
        }
        *kept = catalog;
    }
    Ok(())
}

/// Sealed segments without one index for the whole segment, oldest first.
fn unmerged(layout: &Layout) -> Vec<Arc<Segment>> {
    let own = |part: &Part| matches!(part, Part::File(file) if file.is_of_whole_segment());
    let mut segments: Vec<Arc<Segment>> = Vec::new();
    for part in layout.parts.iter().filter(|part| part.segment().is_sealed() && !own(part)) {
        if segments.last().is_none_or(|last| !Arc::ptr_eq(last, part.segment())) {
            segments.push(Arc::clone(part.segment()));
        }
    }
    segments
}

/// Merges the runs of each sealed segment into one index, and removes them.
pub(crate) fn merge_sealed(shared: &Shared, pace: Pace<'_>) -> Result<()> {
    unmerged(&shared.layout()).iter().try_for_each(|segment| merge_segment(shared, segment, pace))
}

fn merge_segment(shared: &Shared, segment: &Arc<Segment>, pace: Pace<'_>) -> Result<()> {
    let layout = shared.layout();
    let mut files = Vec::new();
    for part in layout.parts.iter().filter(|part| Arc::ptr_eq(part.segment(), segment)) {
        match part {
            Part::File(file) => files.push(Arc::clone(file)),
            Part::Tail(tail) if tail.count() == 0 && tail.tombstone_offsets().is_empty() => {}
            // The tail is unwritten or has lost events, so the whole segment cannot be indexed.
            Part::Tail(_) => return Ok(()),
        }
    }
    // Recovery may have read a seal again that a run already covers.
    files.retain(|file| file.count() > 0 || !is_repeated(file, &layout));
    let start = (HEADER_PAGE, segment.header.base_position);
    if files.first().is_some_and(|first| (first.extent().start, first.base()) == start)
        && merge_files(shared, &segment.index_path(), &files, pace)?
    {
        remove_runs(shared, segment.header.number);
    }
    Ok(())
}

/// Merges similarly sized runs of the active segment. Reads then search fewer parts, and repeated
/// names take less space.
pub(crate) fn merge_runs(shared: &Shared, pace: Pace<'_>) -> Result<()> {
    while let Some(runs) = runs_due(&shared.layout()) {
        let Some(path) = runs.first().map(|run| run.path().to_owned()) else { return Ok(()) };
        if !merge_files(shared, &path, &runs, pace)? {
            return Ok(());
        }
        for merged in runs.iter().skip(1) {
            let _ = shared.fs.remove(merged.path());
        }
    }
    Ok(())
}

/// The next runs of the active segment to merge, if some are due.
fn runs_due(layout: &Layout) -> Option<Vec<Arc<IndexFile>>> {
    let active = layout.segments.last().filter(|segment| !segment.is_sealed())?;
    let runs = layout.parts.iter().filter(|part| Arc::ptr_eq(part.segment(), active));
    let mut runs: Vec<Arc<IndexFile>> = runs
        .filter_map(|part| match part {
            Part::File(file) => Some(Arc::clone(file)),
            Part::Tail(_) => None,
        })
        .collect();
    let sizes: Vec<usize> = runs.iter().map(|run| run.count() as usize).collect();
    let first = first_to_merge(&sizes, RUN_MAX_EVENTS as usize)?;
    Some(runs.split_off(first))
}

/// Merges consecutive indexes into one, which replaces them in the layout. Returns false if nothing
/// was merged, because they are not consecutive or one was damaged and had to be rebuilt.
fn merge_files(
    shared: &Shared,
    path: &Path,
    files: &[Arc<IndexFile>],
    pace: Pace<'_>,
) -> Result<bool> {
    let follow = |[one, next]: &[Arc<IndexFile>; 2]| {
        one.extent().end == next.extent().start
            && one.base() + u64::from(one.count()) == next.base()
    };
    let (Some(first), Some(last)) = (files.first(), files.last()) else { return Ok(false) };
    if !files.array_windows().all(follow) {
        return Ok(false);
    }
    let segment = first.segment();
    match merge_parts(&*shared.fs, path, segment, files, last.totals(), pace) {
        Err(Error::StaleIndex { path }) => {
            rebuild(shared, &shared.view(), &path, &Unobserved)?;
            return Ok(false);
        }
        other => other?,
    }
    let Some(merged) = IndexFile::open(&shared.fs, path, segment, first.extent().start) else {
        return Ok(false);
    };
    add_value_files(shared, &merged, files, pace);
    shared.adopt(merged);
    Ok(true)
}

/// Whether an index without events covers only frames that another index of its segment covers.
fn is_repeated(file: &IndexFile, layout: &Layout) -> bool {
    layout.parts.iter().any(|part| {
        let (own, other) = (file.extent(), part.extent());
        part.segment().header.number == file.segment().header.number
            && other.start < own.start
            && other.end >= own.end
    })
}

/// Removes a segment's runs, once its index has replaced them.
fn remove_runs(shared: &Shared, number: u64) {
    remove_runs_with_prefix(shared, &format!("{number:010}-"));
}

fn remove_runs_with_prefix(shared: &Shared, prefix: &str) {
    let runs = shared.runs_directory();
    for name in shared.fs.list(&runs).unwrap_or_default() {
        if name.starts_with(prefix) {
            let _ = shared.fs.remove(&runs.join(name));
        }
    }
}

/// Creates key index files for the index files that are not covered yet.
pub(crate) fn extend_key_index(shared: &Shared, pace: Pace<'_>) -> Result<()> {
    for family in Family::ALL {
        let mut done = 0;
        while let Some(part) = first_uncovered(&shared.layout(), family, done) {
            done = part.base() + u64::from(part.count());
            let runs = shared.runs_directory();
            let made = borrowing(|| {
                keys::from_part(&*shared.fs, &runs, &shared.owner, family, &part, pace)
            });
            match made {
                Ok(Some(file)) => adopt(shared, family, file),
                Ok(None) => {}
                Err(Error::StaleIndex { path }) => {
                    rebuild(shared, &shared.view(), &path, &Unobserved)?;
                }
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

/// The first index file from a position on that the key index does not cover as a whole.
fn first_uncovered(layout: &Layout, family: Family, from: u64) -> Option<Arc<IndexFile>> {
    layout.parts.iter().find_map(|part| match part {
        Part::File(file) => {
            let positions = file.base()..file.base() + u64::from(file.count());
            let open = positions.start >= from && !layout.key_index(family).covers(&positions);
            open.then(|| Arc::clone(file))
        }
        Part::Tail(_) => None,
    })
}

/// Merges files of the key index where several have a similar size.
pub(crate) fn merge_key_index(shared: &Shared, pace: Pace<'_>) -> Result<()> {
    Family::ALL.into_iter().try_for_each(|family| merge_from(shared, family, 0, pace))
}

/// Merges the key index files at or after a position. Merging the largest files is slow, so newer
/// ones are merged during its pauses. That keeps the number of files per lookup small.
fn merge_from(shared: &Shared, family: Family, from: u64, pace: Pace<'_>) -> Result<()> {
    while let Some(files) = shared.layout().key_index(family).due(from) {
        let end = files.last().map_or(from, |file| file.positions().end);
        let mut between = || {
            pace()?;
            merge_from(shared, family, end, pace)
        };
        let (runs, owner) = (shared.runs_directory(), &shared.owner);
        match keys::merge(&*shared.fs, &runs, owner, family, &files, &mut between) {
            Ok(Some(file)) => adopt(shared, family, file),
            // A damaged file is excluded from use, and its range is indexed again later.
            Ok(None) | Err(Error::StaleIndex { .. }) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Rewrites the key index files that cover any of these positions. This is necessary after their
/// segments were rewritten, because frames have moved and purged events may have lost their links.
pub(crate) fn renew_key_index(shared: &Shared, positions: &Positions) -> Result<()> {
    let (view, owner) = (shared.view(), &shared.owner);
    let link_of = |position| {
        let may_differ = positions.contains(position) && view.hides(position);
        may_differ.then(|| view.link_at(position)).transpose()
    };
    for family in Family::ALL {
        for file in shared.layout().key_index(family).files() {
            if positions.count(file.positions().clone()) == 0 {
                continue;
            }
            let coverage = coverage_of(&view, file.positions())?;
            match keys::renew(&*shared.fs, owner, family, file, &coverage, link_of) {
                Ok(Some(file)) => adopt(shared, family, file),
                // Lookups fall back to the parts until the file is rebuilt from them.
                Ok(None) | Err(Error::StaleIndex { .. }) => file.mark_damaged(),
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

/// The coverage of a file of the key index for these positions, as the log is now.
fn coverage_of(view: &View, positions: &Range<u64>) -> Result<Coverage> {
    borrowing(|| {
        let (segment, start, header) = view.frame_at(positions.end - 1)?;
        let end = start + u64::from(header.length);
        let last_frame_crc = segment.crc_before(end)?.unwrap_or_default();
        let extent = Extent { start, end, last_frame_crc };
        Ok(Coverage::new(positions.clone(), segment.header.number, extent))
    })
}

/// Adds a file to the key index, and removes the files that it replaces.
fn adopt(shared: &Shared, family: Family, file: KeyFile) {
    let file = Arc::new(file);
    let mut replaced = Vec::new();
    shared.change_layout(|layout| {
        replaced = layout.key_index_mut(family).adopt(Arc::clone(&file));
    });
    for old in replaced.iter().filter(|old| old.path() != file.path()) {
        let _ = shared.fs.remove(old.path());
    }
}

/// Loads the key index files that belong to this log. Where files overlap, the longest is used.
pub(crate) fn load_key_index(shared: &Shared, names: &[String]) {
    let runs = shared.runs_directory();
    for family in Family::ALL {
        let mut found: Vec<_> = names.iter().filter_map(|name| family.parse_name(name)).collect();
        found.sort_unstable_by_key(|positions| (positions.start, u64::MAX - positions.end));
        let mut taken = Vec::new();
        let mut next = 0;
        for positions in found {
            if positions.start < next {
                continue;
            }
            let path = keys::path(&runs, family, &positions);
            let end = positions.end;
            if let Some(file) = load_key_file(shared, &path, family, positions) {
                next = end;
                taken.push(Arc::new(file));
            }
        }
        shared.change_layout(|layout| {
            for file in taken {
                layout.key_index_mut(family).adopt(file);
            }
        });
    }
}

/// Opens a key index file if it belongs to this log. Files in the catalog are opened on first use.
/// A read-only store opens them immediately, because a writer in another process may replace them.
fn load_key_file(
    shared: &Shared,
    path: &Path,
    family: Family,
    positions: Range<u64>,
) -> Option<KeyFile> {
    let (fs, owner) = (&shared.fs, &shared.owner);
    let catalog = shared.catalog.lock();
    let known = catalog.as_ref().and_then(|one| one.key_file(family, &positions));
    drop(catalog);
    match known.filter(|(coverage, _)| coverage.positions.end <= shared.watermark()) {
        Some(known) if !shared.options.read_only => KeyFile::lazy(fs, path, owner, family, known),
        known => {
            let file = KeyFile::open(&**fs, path, owner, family, positions)?;
            let is_known = known.is_some_and(|(coverage, _)| coverage == *file.coverage());
            (is_known || is_of_this_log(shared, file.coverage())).then_some(file)
        }
    }
}

/// Whether the log has the frame with the last event that a file covers. If so, it has the frames
/// before it too, because a frame's CRC covers its offset and its position in the log.
fn is_of_this_log(shared: &Shared, coverage: &Coverage) -> bool {
    if coverage.positions.end > shared.watermark() {
        return false;
    }
    let layout = shared.layout();
    let Some(segment) =
        layout.segments.iter().find(|segment| segment.header.number == coverage.segment)
    else {
        return false;
    };
    (4..=segment.end()).contains(&coverage.end)
        // The file can be rebuilt without the bucket, so opening does not wait for a fetch.
        && without_fetching(|| segment.has_frame_end(coverage.end, coverage.last_frame_crc)).unwrap_or(false)
}

/// Removes unused files: unfinished ones, runs of segments that have an index, and replaced files
/// of the key index.
pub(crate) fn remove_unused_files(shared: &Shared, runs: &[String], segments: &[String]) {
    let layout = shared.layout();
    let parts = layout.parts.iter().filter_map(|part| match part {
        Part::File(file) => Some(file.path()),
        Part::Tail(_) => None,
    });
    let files = Family::ALL.into_iter().flat_map(|family| layout.key_index(family).files());
    let in_use: HashSet<&OsStr> =
        parts.chain(files.map(|file| file.path())).filter_map(Path::file_name).collect();
    for name in runs {
        // In a damaged log, an index that no longer matches may be the only record of what was
        // lost.
        let indexes: &[&str] = if shared.is_damaged() { &[] } else { &[".run", ".heads", ".ids"] };
        let ours = UNFINISHED.iter().chain(indexes);
        if ours.into_iter().any(|ending| name.ends_with(ending))
            && !in_use.contains(OsStr::new(name))
        {
            let _ = shared.fs.remove(&shared.runs_directory().join(name));
        }
    }
    for name in segments {
        let is_unused = is_replaced(name, &layout) && !may_have_lost_events(name, &layout)
            || is_second_form(name, &layout)
            || name == DELETION_COPY && layout.tombstones.frames().is_empty();
        if is_own_unfinished(name) || !shared.is_damaged() && is_unused {
            let _ = shared.fs.remove(&shared.segments_directory().join(name));
        }
    }
    shared.fs.finish_removals();
}

/// Removes replaced segments and indexes that earlier compactions left behind. Returns the number
/// of files that remain.
pub(crate) fn remove_replaced(shared: &Shared) -> Result<u64> {
    let (layout, directory) = (shared.layout(), shared.segments_directory());
    let names = shared.fs.list(&directory).at(&directory)?;
    let old = names.iter().filter(|name| !is_own_unfinished(name) && is_replaced(name, &layout));
    let stays = |name: &&String| {
        may_have_lost_events(name, &layout) || shared.fs.remove(&directory.join(name)).is_err()
    };
    Ok(old.filter(stays).count() as u64 + declared::remove_orphaned(shared))
}

/// Like [`with_view`], but first checks that the store is open and catches up with a writer in
/// another process.
pub(crate) fn with_present_view<T: 'static>(
    shared: &Shared,
    step: impl FnMut(&View) -> Result<T>,
) -> Result<T> {
    shared.check_open()?;
    if let Some(tailer) = shared.tailer.get() {
        tailer.refresh(shared)?;
    }
    with_view(shared, step)
}

/// Whether a file name belongs to an old version of a rewritten segment or its index. An
/// interrupted compaction leaves such files.
fn is_replaced(name: &str, layout: &Layout) -> bool {
    replacement_of(name, layout).is_some()
}

/// Whether a file name belongs to a replaced segment that may contain events for which the log has
/// only stubs. Somebody may have found the file after a repair and copied it back.
pub(crate) fn may_have_lost_events(name: &str, layout: &Layout) -> bool {
    parse_file_name(name).is_some()
        && replacement_of(name, layout).is_some_and(|new| new.header.is_salvaged)
}

fn replacement_of<'a>(name: &str, layout: &'a Layout) -> Option<&'a Arc<Segment>> {
    let path = Path::new(name).with_extension("seg");
    let (number, _) = parse_file_name(path.to_str()?)?;
    let nth = layout.segments.partition_point(|segment| segment.header.number < number);
    let own = layout.segments.get(nth).filter(|own| own.header.stands_for(number));
    own.filter(|own| own.path.file_name() != path.file_name())
}

/// Whether a file name belongs to a compressed or cold file whose earlier form also exists and is
/// intact. A crash or `zstd -d` leaves both.
fn is_second_form(name: &str, layout: &Layout) -> bool {
    let Some((plain, form)) = SegmentForm::of_name(name) else { return false };
    let own = layout.segments.iter().find(|segment| segment.path.ends_with(plain));
    own.is_some_and(|own| {
        own.end_of_seal().is_ok() && own.known_form() < form && own.is_intact().unwrap_or(false)
    })
}

/// Whether a file in the segments directory is one of the store's own temporary files. Copying
/// tools leave similarly named files there, which may be the only copy of their data.
fn is_own_unfinished(name: &str) -> bool {
    let is_own = |rest: &str| {
        rest == crate::format::published::NAME
            || rest.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
    };
    UNFINISHED.iter().any(|ending| name.strip_suffix(ending).is_some_and(is_own))
}
