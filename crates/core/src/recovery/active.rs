//! Recovers the active segment: determines which bytes are known to be durable, which are damaged,
//! and where the log continues.

use std::sync::Arc;

use super::sealed::load_runs;
use super::torn::{cut_torn_bytes, rewrite_zeros, settle, settle_names};
use super::{RecoveredLog, Recovery};
use crate::error::Result;
use crate::format::frame::{HEADER_LEN, TAMPERED};
use crate::format::published::HeadContents;
use crate::fs::UNREADABLE;
use crate::index::{
    FrameScan, FrameScanResult, FrameTotals, Part, Tail, index_past_damage, index_runs,
    is_plausible,
};
use crate::limits::{FRAME_MAX_BYTES, SEGMENT_MAX_BYTES, UNSYNCED_MAX_BYTES};
use crate::log::{End, Shared};
use crate::maintenance::thread::Spare;
use crate::maintenance::{unwritten, write_run};
use crate::progress::WorkCounter;
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, Segment};

/// Loads the active segment's runs, indexes the frames after them, and publishes their events.
/// After a crash, a writable store first zeroes the torn bytes and makes the frames durable.
///
/// `runs` lists the runs directory. Unless the segment is known to be the log's last, invalid bytes
/// count as damage and not as a torn write.
pub(super) fn recover_active(
    shared: &Shared,
    active: &Arc<Segment>,
    published: Option<HeadContents>,
    spare: Option<Spare>,
    runs: &[String],
    is_last: bool,
    watch: &WorkCounter<'_>,
) -> Result<RecoveredLog> {
    let length = active.file_length()?;
    active.advance(HEADER_PAGE);
    shared.change_layout(|layout| layout.segments.push(Arc::clone(active)));
    let own = published.filter(|published| published.segment == active.header.number);
    let exact = own.filter(|published| published.is_exact(&*shared.host) && !published.poisoned);
    // A reader beside a live writer must not see frames that the writer has not published. A boot
    // id of zeros means that this boot cannot be distinguished from others.
    let boot = shared.host.boot_id();
    let limit = match own.filter(|published| published.is_live(boot) && boot != [0; 16]) {
        Some(published) if shared.options.read_only => published.offset.min(length),
        _ => length,
    };
    // After a clean close, runs are opened on first use. After a crash, or if a writer in another
    // process may replace them, each one is checked now.
    let may_open_lazily = !shared.options.read_only && own.is_some_and(|published| published.clean);
    let names = may_open_lazily.then_some(runs);
    let (start, base, before) = load_runs(shared, active, limit, names, watch)?;
    let scan = FrameScan { segment: active, start, base, limit, past_damage: false, before, watch };
    let synced = own.map_or(0, |published| published.durable_upto);
    let indexed = index_runs(&scan, &mut |tail, durable| {
        shared.change_layout(|layout| layout.parts.push(Part::Tail(tail)));
        write_runs(shared, active, durable.max(synced));
    })?;
    let (tail, mut scanned, totals) = (indexed.tail, indexed.scanned, indexed.totals);
    shared.change_layout(|layout| layout.parts.push(Part::Tail(Arc::clone(&tail))));
    shared.report(&scanned.damage);
    if scanned.sealed {
        active.set_sealed();
    }
    let proven = proven(active, &scanned, published, exact, limit)?;
    let mut recovery = Recovery {
        clean: own.is_some_and(|published| published.clean && published.offset == scanned.end),
        torn_bytes: 0,
        replayed_events: scanned.next_position - base,
    };
    let mut visible = scanned.next_position;
    if scanned.end < proven.offset || proven.unreadable {
        visible = skip_proven_damage(shared, active, &tail, &mut scanned, &proven, limit)?;
        recovery.clean = false;
    }
    if !shared.options.read_only && !recovery.clean {
        // Nothing is discarded from a damaged log, but what is about to be published is still made
        // durable.
        if is_last && !shared.is_damaged() && !scanned.sealed {
            recovery.torn_bytes = cut_torn_bytes(shared, active, scanned.end, length)?;
            rewrite_zeros(active, scanned.end, length)?;
        }
        settle(active, proven.durable, scanned.end, shared.is_damaged())?;
    }
    if !shared.options.read_only && (!recovery.clean || spare.is_some()) {
        settle_names(shared)?;
    }
    shared.set_synced(scanned.next_position);
    shared.publish(visible);
    let layout = shared.layout();
    let mut newest_first = layout.parts.iter().rev().map(Part::last_store_clock);
    let store_clock = newest_first.find(|clock| *clock > 0).unwrap_or(0);
    let recorded_us = active.header.created_us.max(totals.recorded_us).max(last_recorded(&layout));
    let end = End::found(tail, &scanned, FrameTotals { recorded_us, ..totals });
    Ok(RecoveredLog { end, active_size: length, store_clock, spare, recovery })
}

/// Writes the runs whose frames are known to be durable, and leaves the others to maintenance.
/// Opening skips the frames that a run covers, so a run must never survive a crash that they do
/// not.
fn write_runs(shared: &Shared, active: &Arc<Segment>, durable: u64) {
    if shared.options.read_only {
        return;
    }
    for tail in unwritten(&shared.layout()) {
        if Arc::ptr_eq(tail.segment(), active) && tail.extent().end <= durable {
            // On failure the tail keeps serving reads, and the maintenance thread tries again.
            let _ = write_run(shared, &tail);
        }
    }
}

fn last_recorded(layout: &crate::log::Layout) -> u64 {
    let times = layout.parts.iter().rev().filter_map(|part| match part {
        Part::File(file) => Some(file.totals().recorded_us),
        Part::Tail(_) => None,
    });
    times.max().unwrap_or(0)
}

/// The part of the active segment that is proven to have been durable, or acknowledged.
#[derive(Debug, Clone, Copy)]
struct ProvenExtent {
    /// Invalid bytes below this offset are damage, never a torn write.
    offset: u64,
    /// Offset up to which the segment is known to be synced. It is less than `offset` where only
    /// the page cache keeps the rest.
    durable: u64,
    next_position: Option<u64>,
    /// Some bytes after the last intact frame cannot be read. Their content is unknown, so
    /// nothing counts as torn.
    unreadable: bool,
}

fn proven(
    active: &Arc<Segment>,
    scanned: &FrameScanResult,
    published: Option<HeadContents>,
    exact: Option<HeadContents>,
    limit: u64,
) -> Result<ProvenExtent> {
    let durable = scanned.durable_upto;
    let mut proven =
        ProvenExtent { offset: durable, durable, next_position: None, unreadable: false };
    let own = published.filter(|published| published.segment == active.header.number);
    if let Some(published) = own.filter(|published| published.durable_upto > proven.offset) {
        proven.offset = published.durable_upto;
        proven.durable = published.durable_upto;
        proven.next_position =
            (published.offset == published.durable_upto).then_some(published.next_position);
    }
    // Within one boot the page cache keeps acknowledged frames, synced or not.
    if let Some(published) = exact.filter(|published| published.offset > proven.offset) {
        proven.offset = published.offset;
        proven.next_position = Some(published.next_position);
    }
    if scanned.stop == Some(TAMPERED) {
        // A crash cannot produce a frame with valid CRCs and an invalid MAC.
        proven.offset = proven.offset.max(scanned.end + HEADER_LEN as u64);
    }
    let closed_here =
        own.is_some_and(|published| published.clean && published.offset == scanned.end);
    if scanned.stop.is_some() && !closed_here {
        let reach = (scanned.end + UNSYNCED_MAX_BYTES + FRAME_MAX_BYTES).min(limit);
        let mut beyond = Scanner::new(active, scanned.end, reach);
        while beyond.resync()? {
            if let ScanStep::Frame(frame) = beyond.next()? {
                proven.offset = proven.offset.max(u64::from(frame.header.durable_upto));
            }
        }
        proven.unreadable = beyond.met_unreadable();
    }
    Ok(proven)
}

/// Reports damage below the proven offset, and skips it so that intact events stay readable.
/// Returns the watermark to publish. It includes events lost at the end, so that reads report them.
fn skip_proven_damage(
    shared: &Shared,
    active: &Arc<Segment>,
    tail: &Tail,
    scanned: &mut FrameScanResult,
    proven: &ProvenExtent,
    limit: u64,
) -> Result<u64> {
    *scanned = index_past_damage(active, tail, scanned.end, limit)?;
    let mut damage = scanned.damage.clone();
    let mut visible = scanned.next_position;
    if scanned.end < proven.offset || proven.unreadable {
        let short = "the file is shorter than what was written";
        let reason = if proven.unreadable { UNREADABLE } else { scanned.stop.unwrap_or(short) };
        let length = proven.offset.saturating_sub(scanned.end).max(HEADER_LEN as u64);
        let mut lost = active.damage(scanned.end, length, reason);
        match proven.next_position.map(|next| next.saturating_sub(scanned.next_position)) {
            Some(0) => {}
            Some(events) if is_plausible(active, events, length.min(SEGMENT_MAX_BYTES)) => {
                visible += events;
                lost.positions = Some((scanned.next_position, visible - 1));
            }
            // Readable zeros mark the end of the log, whatever follows them.
            None if scanned.end >= proven.offset && scanned.stop != Some(UNREADABLE) => {}
            // The number of lost events is unknown, so count one.
            _ => visible += 1,
        }
        damage.push(lost);
    }
    shared.report(&damage);
    Ok(visible)
}
