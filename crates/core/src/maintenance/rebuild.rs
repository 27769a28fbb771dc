//! Rebuilds damaged indexes from the log, without blocking other reads.

use std::path::Path;
use std::sync::Arc;

use super::{catch_up, make_run, make_run_at, remove_runs, remove_runs_with_prefix, was_replaced};
use crate::error::{Error, Result};
use crate::fs::{borrowing, wait_policy};
use crate::index::{
    FrameScan, FrameScanResult, FrameTotals, IndexFile, IndexedFrames, Part, Tail, index_runs,
    is_plausible, merge_parts,
};
use crate::log::{Shared, View, run_name};
use crate::progress::{Progress, Unobserved, WorkCounter};
use crate::segment::{HEADER_PAGE, Segment};

/// The file name prefix for the runs of a rewritten segment. It keeps them apart from the old
/// segment's runs, which the maintenance thread may still be removing or a read may be rebuilding.
const REWRITTEN: &str = "rewritten-";

/// Rebuilds a damaged index file of `view` from the log, as one or more runs. The file is removed,
/// and later views use the new parts.
pub(crate) fn rebuild(
    shared: &Shared,
    view: &View,
    path: &Path,
    observer: &dyn Progress,
) -> Result<()> {
    let Some(file) = view.index_file(path) else { return Ok(()) };
    if shared.options.read_only && catch_up(shared)? {
        return Ok(());
    }
    let _one_at_a_time = shared.rebuilding.lock();
    let own = |part: &Part| matches!(part, Part::File(other) if Arc::ptr_eq(other, &file));
    if !shared.layout().parts.iter().any(own) {
        return Ok(());
    }
    let extent = file.extent();
    if shared.fails_closed() {
        // Fail early on known damage. Otherwise every read would scan the range only to find it
        // again.
        let mut damage = shared.damage();
        damage.retain(|one| {
            one.segment == file.segment().header.number
                && (extent.start..extent.end).contains(&one.offset)
        });
        if !damage.is_empty() {
            return Err(Error::Corrupt { damage });
        }
    }
    // Keep a cold segment's index until its replacement exists. Without one, the store could not
    // open while the bucket is down.
    let is_removed_last = file.is_of_whole_segment() && file.segment().is_cold()?;
    if shared.may_write() && !is_removed_last {
        let _ = shared.fs.remove(path);
    }
    let shown = shared.rebuild.show(observer);
    let watch = WorkCounter::new(&shown);
    watch.add_total(extent.end - extent.start);
    let mut parts = Vec::new();
    let scan = FrameScan {
        segment: file.segment(),
        start: extent.start,
        base: file.base(),
        limit: extent.end,
        past_damage: true,
        before: totals_before(shared, &file)?,
        watch: &watch,
    };
    let rebuilt = index_runs(&scan, &mut |tail, _| parts.push(part_from(shared, tail)))?;
    if shared.may_write() && is_removed_last {
        let _ = shared.fs.remove(path);
    }
    let mut damage = rebuilt.scanned.damage;
    let (end, next) = (rebuilt.scanned.end, rebuilt.scanned.next_position);
    let lost = file.summary().next_position().saturating_sub(next);
    if end < extent.end && is_plausible(file.segment(), lost, extent.end - extent.start) {
        // Opening trusted the catalog for this segment, but the file ends earlier than it says.
        let reason = rebuilt.scanned.stop.unwrap_or("the file is shorter than what was written");
        let mut cut = file.segment().damage(end, extent.end - end, reason);
        cut.positions = (lost > 0).then(|| (next, next + lost - 1));
        damage.push(cut);
        rebuilt.tail.add_hole(lost);
    }
    shared.report(&damage);
    if shared.fails_closed() && !damage.is_empty() {
        // An index that omits the damaged events would return older ones as the newest.
        return Err(Error::Corrupt { damage });
    }
    rebuilt.tail.finish(file.totals());
    if rebuilt.tail.is_worth_keeping() {
        parts.push(part_from(shared, rebuilt.tail));
    }
    shared.change_layout(|layout| {
        if let Some(at) = layout.parts.iter().position(own) {
            layout.parts.splice(at..=at, parts);
        }
    });
    Ok(())
}

/// Builds the index of a rewritten segment that is not in use yet.
pub(crate) fn index_rewritten(
    shared: &Shared,
    segment: &Arc<Segment>,
    watch: &WorkCounter<'_>,
) -> Result<IndexFile> {
    let indexed = write_index(shared, segment, watch);
    remove_runs_with_prefix(shared, REWRITTEN);
    remove_runs(shared, segment.header.number);
    let scanned = indexed?;
    let index = IndexFile::open(&shared.fs, &segment.index_path(), segment, HEADER_PAGE);
    let is_whole = |index: &IndexFile| index.summary().next_position() == scanned.next_position;
    let index = index
        .filter(|index| scanned.sealed && is_whole(index))
        .ok_or_else(|| segment.damaged(0, 0, "the rewritten segment is incomplete"))?;
    segment.may_close(&shared.fs, Some(scanned.next_position));
    Ok(index)
}

/// Reads a whole segment and writes its index. The runs that the index is merged from remain.
fn write_index(
    shared: &Shared,
    segment: &Arc<Segment>,
    watch: &WorkCounter<'_>,
) -> Result<FrameScanResult> {
    let scan = FrameScan {
        segment,
        start: HEADER_PAGE,
        base: segment.header.base_position,
        limit: segment.file_length()?,
        past_damage: false,
        before: FrameTotals { recorded_us: 0, frames: 0, running: segment.first_hash()? },
        watch,
    };
    let run_of = |tail: &Tail| {
        let name = format!("{REWRITTEN}{}", run_name(segment.header.number, tail.extent().start));
        make_run_at(shared, tail, &shared.runs_directory().join(name))
    };
    let mut runs = Vec::new();
    let IndexedFrames { tail, scanned, totals } =
        index_runs(&scan, &mut |tail, _| runs.push(run_of(&tail)))?;
    tail.finish(totals);
    runs.push(run_of(&tail));
    let runs = runs.into_iter().filter_map(Result::transpose);
    let runs = runs.map(|run| run.map(Arc::new)).collect::<Result<Vec<_>>>()?;
    let path = segment.index_path();
    merge_parts(&*shared.fs, &path, segment, &runs, totals, &mut || watch.report())?;
    Ok(scanned)
}

/// Summary of the segment's frames before the stretch of an index.
fn totals_before(shared: &Shared, file: &IndexFile) -> Result<FrameTotals> {
    let segment = file.segment();
    let layout = shared.layout();
    let before = layout.parts.iter().find_map(|part| match part {
        Part::File(part) if Arc::ptr_eq(part.segment(), segment) => {
            (part.extent().end == file.extent().start).then_some(part.totals())
        }
        _ => None,
    });
    match before {
        Some(before) => Ok(before),
        None => Ok(FrameTotals { recorded_us: 0, frames: 0, running: segment.first_hash()? }),
    }
}

/// Turns a finished tail into a part: an index file if it can be written, or else the tail in
/// memory.
pub(crate) fn part_from(shared: &Shared, tail: Arc<Tail>) -> Part {
    if shared.may_write()
        && let Ok(Some(run)) = make_run(shared, &tail)
    {
        return Part::File(Arc::new(run));
    }
    Part::Tail(tail)
}

/// Runs a read on the current view. If it hits a damaged index or a replaced file, the index is
/// rebuilt or the view refreshed, and the read is retried.
pub(crate) fn with_view<T: 'static>(
    shared: &Shared,
    mut step: impl FnMut(&View) -> Result<T>,
) -> Result<T> {
    loop {
        let view = shared.view();
        match borrowing(|| step(&view)) {
            Err(Error::StaleIndex { .. }) if wait_policy::must_not_wait() => {
                return Err(Error::WouldWait);
            }
            Err(Error::StaleIndex { path }) => {
                rebuild(shared, &view, &path, &Unobserved)?;
            }
            Err(error) if was_replaced(shared, &view, &error)? => {}
            Err(error) => return Err(shared.report_error(error)),
            Ok(value) => return Ok(value),
        }
    }
}
