//! Builds an index from the log itself. This happens after a crash, for a sealed segment, and when
//! a derived file is missing or damaged.

use std::ops::Range;
use std::sync::Arc;

use super::tail::{Tail, keys_of};
use super::{FrameTotals, RUN_MAX_BYTES, RUN_MAX_EVENTS};
use crate::error::{Damage, Error, Result};
use crate::format::frame::{Frame, FrameKind};
use crate::format::record::{LINK_REMAINS, MIN_LEN, Record};
use crate::fs::borrowing;
use crate::progress::WorkCounter;
use crate::segment::{ScanStep, Scanner, Segment};

/// The result of a scan over frames.
#[derive(Debug)]
pub(crate) struct FrameScanResult {
    /// End of the last intact frame, or of the seal.
    pub(crate) end: u64,
    /// Position of the next event.
    pub(crate) next_position: u64,
    /// Highest `durable_upto` of any frame.
    pub(crate) durable_upto: u64,
    /// Whether the last frame is a seal.
    pub(crate) sealed: bool,
    /// Whether the scan stopped because the tail reached the maximum size of a run.
    pub(crate) full: bool,
    /// Why the scan stopped, if the bytes after the last frame are not a valid next frame.
    pub(crate) stop: Option<&'static str>,
    /// Damage that the scan skipped.
    pub(crate) damage: Vec<Damage>,
}

/// A scan over frames that are to be indexed.
#[derive(Debug)]
pub(crate) struct FrameScan<'a> {
    pub(crate) segment: &'a Arc<Segment>,
    /// Offset of the first frame.
    pub(crate) start: u64,
    /// Position of its first event.
    pub(crate) base: u64,
    /// Offset at which to stop.
    pub(crate) limit: u64,
    /// Whether to resume at the next intact frame after damage, leaving a hole in the index.
    pub(crate) past_damage: bool,
    /// Totals over the frames before `start`.
    pub(crate) before: FrameTotals,
    pub(crate) watch: &'a WorkCounter<'a>,
}

/// The result of [`index_runs`], including the final, partly filled tail.
#[derive(Debug)]
pub(crate) struct IndexedFrames {
    pub(crate) tail: Arc<Tail>,
    pub(crate) scanned: FrameScanResult,
    /// Totals over all frames so far.
    pub(crate) totals: FrameTotals,
}

/// Reads intact frames of a growing log into a tail, up to `limit`, or until the tail has reached a
/// run's size. Adds the frames to the totals in `frames`.
pub(crate) fn follow_frames(
    segment: &Arc<Segment>,
    tail: &Tail,
    start: u64,
    limit: u64,
    frames: &mut FrameTotals,
) -> Result<FrameScanResult> {
    let room = RUN_MAX_BYTES.saturating_sub(start - tail.extent().start);
    add_frames(segment, tail, start..limit, false, frames, (RUN_MAX_EVENTS, room))
}

/// Reads frames into a tail, up to `limit`. After damage it resumes at the next intact frame and
/// leaves a hole.
pub(crate) fn index_past_damage(
    segment: &Arc<Segment>,
    tail: &Tail,
    start: u64,
    limit: u64,
) -> Result<FrameScanResult> {
    let mut frames = FrameTotals { recorded_us: 0, frames: 0, running: segment.first_hash()? };
    add_frames(segment, tail, start..limit, true, &mut frames, (u32::MAX, u64::MAX))
}

fn add_frames(
    segment: &Arc<Segment>,
    tail: &Tail,
    offsets: Range<u64>,
    past_damage: bool,
    frames: &mut FrameTotals,
    (max_events, max_bytes): (u32, u64),
) -> Result<FrameScanResult> {
    let Range { start, end: limit } = offsets;
    let before = *frames;
    let base = tail.base() + u64::from(tail.count());
    let watch = WorkCounter::unobserved();
    let scan = FrameScan { segment, start, base, limit, past_damage, before, watch: &watch };
    borrowing(|| scan.fill(tail, start, frames, max_events, max_bytes))
}

/// Indexes frames in run-sized tails, so that memory use stays bounded. Each full tail is passed to
/// `full`, with the segment offset up to which the frames so far prove the log to be durable.
pub(crate) fn index_runs(
    scan: &FrameScan<'_>,
    full: &mut dyn FnMut(Arc<Tail>, u64),
) -> Result<IndexedFrames> {
    let mut totals = scan.before;
    let mut sum = FrameScanResult::none(scan.start, scan.base);
    loop {
        let tail = Arc::new(Tail::new(scan.segment, sum.next_position, sum.end));
        let (events, bytes) = (RUN_MAX_EVENTS, RUN_MAX_BYTES);
        let run = borrowing(|| scan.fill(&tail, sum.end, &mut totals, events, bytes))?;
        let complete = run.full;
        sum.add(run);
        if !complete {
            return Ok(IndexedFrames { tail, scanned: sum, totals });
        }
        tail.finish(totals);
        full(tail, sum.durable_upto);
    }
}

impl FrameScanResult {
    fn none(end: u64, next_position: u64) -> Self {
        Self {
            end,
            next_position,
            durable_upto: 0,
            sealed: false,
            full: false,
            stop: None,
            damage: Vec::new(),
        }
    }

    /// Adds the result for the frames that follow.
    fn add(&mut self, next: Self) {
        let mut damage = std::mem::take(&mut self.damage);
        damage.extend(next.damage);
        *self = Self { durable_upto: self.durable_upto.max(next.durable_upto), damage, ..next };
    }
}

impl FrameScan<'_> {
    /// Adds frames to a tail until it has `max_events` events or covers `max_bytes` bytes.
    fn fill(
        &self,
        tail: &Tail,
        start: u64,
        frames: &mut FrameTotals,
        max_events: u32,
        max_bytes: u64,
    ) -> Result<FrameScanResult> {
        let segment = self.segment;
        segment.check_truncation()?;
        let mut scanner = Scanner::new(segment, start, self.limit);
        let mut sum = FrameScanResult::none(start, tail.base() + u64::from(tail.count()));
        loop {
            if tail.count() >= max_events || sum.end - start >= max_bytes && tail.count() > 0 {
                sum.full = true;
                return Ok(sum);
            }
            let (before, position) = (sum.end, sum.next_position);
            let reason = match scanner.next()? {
                ScanStep::Frame(frame) => match add_frame(segment, tail, &frame, &mut sum)? {
                    Ok(()) => {
                        frames.recorded_us = frames.recorded_us.max(frame.header.recorded_us);
                        if !sum.sealed {
                            frames.frames += frame.stands_for();
                            frames.running.add(frame.fingerprint());
                        }
                        self.watch.advance(sum.next_position - position, sum.end - before)?;
                        if sum.sealed {
                            return Ok(sum);
                        }
                        continue;
                    }
                    Err(reason) => reason,
                },
                ScanStep::Zeros => "zeros where a frame is expected",
                ScanStep::Damaged(reason) => reason,
                ScanStep::Limit => return Ok(sum),
            };
            sum.stop = Some(reason);
            if !self.past_damage {
                return Ok(sum);
            }
            let from = sum.end;
            scanner.seek(from);
            if !scanner.resync()? {
                return Ok(sum);
            }
            skip_damage(segment, tail, &mut scanner, &mut sum, from, reason)?;
        }
    }
}

/// Records a hole that extends to the scanner's current offset, which is the next intact frame.
fn skip_damage(
    segment: &Segment,
    tail: &Tail,
    scanner: &mut Scanner,
    sum: &mut FrameScanResult,
    from: u64,
    reason: &str,
) -> Result<()> {
    let to = scanner.offset();
    let next = sum.next_position;
    let base = match scanner.next()? {
        ScanStep::Frame(frame) => frame.header.base,
        _ => next,
    };
    scanner.seek(to);
    let mut damage = segment.damage(from, to - from, reason);
    if base > next && is_plausible(segment, base - next, to - from) {
        damage.positions = Some((next, base - 1));
        tail.add_hole(base - next);
        sum.next_position = base;
    }
    sum.damage.push(damage);
    sum.end = to;
    sum.stop = None;
    Ok(())
}

/// Whether this number of events could fit in this number of bytes of a segment. Positions in a
/// damaged or hostile file are trusted only as far as the file's size allows.
pub(crate) fn is_plausible(segment: &Segment, events: u64, bytes: u64) -> bool {
    let least = if segment.header.is_thinned { LINK_REMAINS } else { MIN_LEN };
    events <= bytes / least as u64
}

/// Adds the events of an intact frame. The inner error explains why the frame cannot follow the
/// previous one.
///
/// An intact frame in a newer format is neither damage nor a torn write, so it causes an outer error
/// and the store is left untouched.
fn add_frame(
    segment: &Segment,
    tail: &Tail,
    frame: &Frame<'_>,
    sum: &mut FrameScanResult,
) -> Result<std::result::Result<(), &'static str>> {
    let header = &frame.header;
    if let Some(reason) = header.unknown() {
        return Err(Error::format(&segment.path, reason));
    }
    if header.base != sum.next_position {
        return Ok(Err("the frame's position does not follow the one before"));
    }
    if header.base.saturating_add(header.count.into()) > segment.position_limit {
        return Ok(Err("the segment has no MACs, but events above the watermark"));
    }
    segment.advance(frame.end());
    if header.kind == FrameKind::EVENTS {
        let add_purged = |upto: u64| {
            let next = tail.base() + u64::from(tail.count());
            if upto > next {
                tail.add_purged((upto - next) as u32);
            }
        };
        if let Some((offset, purge_stubs)) = frame.purge_stubs().filter(|_| header.purged > 0) {
            tail.add_purge_stubs(offset, &purge_stubs);
        }
        for (position, offset, bytes) in frame.events() {
            add_purged(position);
            let record = Record::parse(bytes).ok_or_else(|| {
                let reason = "an event uses features that this version does not know";
                Error::format(&segment.path, reason)
            })?;
            let added = keys_of(segment, &record, position, |keys| {
                tail.add(keys, offset as u32);
            });
            match added {
                Ok(()) => {}
                Err(Error::Corrupt { .. }) => {
                    // One of its strings is damaged, so only this event is lost.
                    let reason = "a string of the event is damaged";
                    let mut damage = segment.damage(offset, bytes.len() as u64, reason);
                    damage.positions = Some((position, position));
                    sum.damage.push(damage);
                    tail.add_hole(1);
                }
                Err(error) => return Err(error),
            }
        }
        sum.next_position += u64::from(header.count);
        add_purged(sum.next_position);
    }
    if header.has_tombstone() {
        tail.add_tombstone(frame.offset);
    }
    sum.sealed = header.kind == FrameKind::SEAL;
    sum.end = frame.end();
    sum.durable_upto = sum.durable_upto.max(u64::from(header.durable_upto));
    tail.cover(frame.end(), frame.crc());
    Ok(Ok(()))
}
