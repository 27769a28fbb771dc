//! Recovery of sealed segments, and of the runs of any segment.

use std::path::Path;
use std::sync::Arc;

use crate::error::Result;
use crate::format::frame::FrameKind;
use crate::index::{FrameScan, FrameTotals, IndexFile, Part, Summary, index_runs};
use crate::log::Shared;
use crate::maintenance;
use crate::progress::WorkCounter;
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, Segment, SegmentHeader};

/// Loads a sealed segment from its index, or from its runs and the frames that they do not cover.
pub(super) fn load_sealed(
    shared: &Shared,
    segment: &Arc<Segment>,
    next: &SegmentHeader,
    watch: &WorkCounter<'_>,
) -> Result<()> {
    segment.set_sealed();
    // If the next segment cannot be opened, only the segment itself shows where it ends.
    let follows = next.follows(&segment.header);
    let next_base = follows.then_some(next.base_position);
    let path = segment.index_path();
    let index = IndexFile::open(&shared.fs, &path, segment, HEADER_PAGE)
        .filter(|index| shared.options.trusts_indexes() || index.matches_log().unwrap_or(false))
        .filter(|index| {
            next_base.is_none_or(|next| index.base() + u64::from(index.count()) == next)
        });
    shared.change_layout(|layout| layout.segments.push(Arc::clone(segment)));
    if let Some(index) = index {
        segment.advance(index.extent().end);
        shared.change_layout(|layout| layout.parts.push(Part::File(Arc::new(index))));
        return Ok(());
    }
    let length = segment.file_length()?;
    let (start, base, before) = load_runs(shared, segment, length, None, watch)?;
    let covered = segment.end();
    let scan = FrameScan { segment, start, base, limit: length, past_damage: true, before, watch };
    let indexed = index_runs(&scan, &mut |tail, _| {
        let part = maintenance::part_from(shared, tail);
        shared.change_layout(|layout| layout.parts.push(part));
    })?;
    let (tail, scanned) = (indexed.tail, indexed.scanned);
    let mut damage = scanned.damage.clone();
    if !scanned.sealed {
        damage.push(segment.damage(
            scanned.end,
            length.saturating_sub(scanned.end),
            "the segment has a successor but no seal",
        ));
    }
    let lost = next_base.map_or(0, |next| next.saturating_sub(scanned.next_position));
    if lost > 0 {
        // No part covers these positions, so reads meet a gap there.
        if damage.is_empty() {
            damage.push(segment.damage(scanned.end, 0, "events are missing before the seal"));
        }
        if let Some(last) = damage.last_mut() {
            last.positions = Some((scanned.next_position, scanned.next_position + lost - 1));
        }
    }
    shared.report(&damage);
    tail.finish(indexed.totals);
    if tail.count() > 0 || tail.extent().end > covered {
        let part =
            if damage.is_empty() { maintenance::part_from(shared, tail) } else { Part::Tail(tail) };
        shared.change_layout(|layout| layout.parts.push(part));
    }
    Ok(())
}

/// Loads a segment's runs up to `limit`, for as long as they are consecutive and match the log.
/// Returns the offset and position of the first frame without a run, and the totals of the frames
/// before it. A seal is always read again.
///
/// If `names` lists the runs directory, runs that are in the catalog are opened on first use.
pub(super) fn load_runs(
    shared: &Shared,
    segment: &Arc<Segment>,
    limit: u64,
    names: Option<&[String]>,
    watch: &WorkCounter<'_>,
) -> Result<(u64, u64, FrameTotals)> {
    let (mut start, mut base) = (HEADER_PAGE, segment.header.base_position);
    let mut totals = FrameTotals { recorded_us: 0, frames: 0, running: segment.first_hash()? };
    let is_there = |path: &Path| names.is_none_or(|names| is_listed(names, path));
    let known = names.map_or_default(|names| known_runs(shared, segment, names));
    let mut known = known.into_iter();
    loop {
        let path = shared.run_path(segment.header.number, start);
        let run = known
            .next()
            .map(|known| IndexFile::lazy(&shared.fs, segment, path.clone(), known))
            .filter(|run| run.extent().start == start)
            .or_else(|| {
                let there = Some(&path).filter(|path| is_there(path))?;
                IndexFile::open(&shared.fs, there, segment, start)
            })
            .filter(|run| run.base() == base)
            .filter(|run| {
                let fits = run.extent().end <= limit && run.matches_log().unwrap_or(false);
                fits || shared.options.trusts_indexes()
            });
        let Some(run) = run else { break };
        watch.advance(0, run.extent().end - start)?;
        start = run.extent().end;
        base += u64::from(run.count());
        totals = run.totals();
        segment.advance(start);
        shared.change_layout(|layout| layout.parts.push(Part::File(Arc::new(run))));
    }
    if let Some(seal) =
        start.checked_sub(segment.checksum.seal_len()).filter(|seal| *seal >= HEADER_PAGE)
        && let ScanStep::Frame(frame) = Scanner::new(segment, seal, start).next()?
        && frame.header.kind == FrameKind::SEAL
    {
        start = seal;
    }
    Ok((start, base, totals))
}

/// Summaries of a segment's runs in the catalog. Empty if one of the files is missing, because it
/// was merged with others since.
fn known_runs(shared: &Shared, segment: &Segment, names: &[String]) -> Vec<Summary> {
    let catalog = shared.catalog.lock();
    let runs = catalog.as_ref().map_or_default(|catalog| catalog.runs_of(segment));
    let is_there =
        |run: &Summary| is_listed(names, &shared.run_path(segment.header.number, run.extent.start));
    if runs.iter().all(is_there) { runs.to_vec() } else { Vec::new() }
}

fn is_listed(names: &[String], path: &Path) -> bool {
    path.file_name().is_some_and(|own| names.iter().any(|name| own == name.as_str()))
}
