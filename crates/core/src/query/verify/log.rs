//! Verifies the whole log, segment by segment: every frame, its events, and the seal.

use std::sync::Arc;

use super::event::check_event;
use super::{Target, Verification, names};
use crate::error::{Error, Result};
use crate::format::frame::{Frame, FrameKind, RunningHash, Seal};
use crate::format::record::Record;
use crate::log::View;
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, Segment};

/// Number of bytes that one step checks.
const STEP_BYTES: u64 = 4 << 20;

/// The point in a segment up to which its frames are verified.
#[derive(Debug)]
pub(super) struct FrameCursor {
    scanner: Scanner,
    /// Whether the segment was sealed when the cursor was made, so that a seal has to come at the
    /// end.
    sealed: bool,
    sums: SegmentTotals,
}

/// Totals over the frames of a segment so far.
#[derive(Debug)]
struct SegmentTotals {
    running: RunningHash,
    frames: u64,
    next_position: u64,
    sealed: bool,
    intact: bool,
}

impl Verification {
    /// Checks the next frames of the log. Returns true at its end.
    pub(super) fn step_log(&mut self) -> Result<bool> {
        let until = self.bytes + STEP_BYTES;
        let view = self.view.clone();
        while self.bytes < until {
            let Target::Log { segment, cursor } = &mut self.target else {
                return Ok(true);
            };
            let Some(current) = view.segments().get(*segment) else {
                return Ok(true);
            };
            let Some(mut at) = cursor.take() else {
                let skips = self.skips_cold && current.is_cold()?;
                match current.verify_cold_file().and_then(|()| FrameCursor::new(current)) {
                    Ok(_) if skips => {
                        *segment += 1;
                        self.bytes += current.end() - HEADER_PAGE;
                    }
                    Ok(begun) => {
                        *cursor = Some(begun);
                        self.mark_segment(current);
                        self.all_damaged(current.header_damage().into_iter().collect());
                    }
                    Err(Error::Corrupt { damage }) => {
                        *segment += 1;
                        self.mark_segment(current);
                        self.bytes += current.end() - HEADER_PAGE;
                        self.all_damaged(damage);
                        return Ok(false);
                    }
                    Err(error) => return Err(error),
                }
                continue;
            };
            let finished = self.step_segment(&view, current, &mut at)?;
            let Target::Log { segment, cursor } = &mut self.target else {
                return Ok(true);
            };
            if finished {
                *segment += 1;
                if self.has_new_damage() {
                    return Ok(false);
                }
            } else {
                *cursor = Some(at);
            }
        }
        Ok(false)
    }

    /// Checks the next frame of a segment. Returns true at its end.
    fn step_segment(
        &mut self,
        view: &View,
        segment: &Arc<Segment>,
        at: &mut FrameCursor,
    ) -> Result<bool> {
        let offset = at.scanner.offset();
        if at.sums.sealed || at.sums.next_position >= view.end() && !at.sealed {
            return Ok(true);
        }
        let reason = match at.scanner.next()? {
            ScanStep::Frame(frame) => {
                self.bytes += frame.end() - offset;
                segment.note_envelopes(&frame);
                check_frame(self, view, segment, &frame, &mut at.sums)?;
                return Ok(false);
            }
            ScanStep::Limit => {
                if at.sealed {
                    self.damaged(segment.damage(offset, 0, "the segment has no seal"));
                }
                return Ok(true);
            }
            ScanStep::Zeros => "zeros where a frame is expected",
            ScanStep::Damaged(reason) => reason,
        };
        let more = at.scanner.resync()?;
        let to = at.scanner.offset();
        let mut damage = segment.damage(offset, to - offset, reason);
        at.sums.intact = false;
        self.bytes += to - offset;
        let next = match at.scanner.next()? {
            ScanStep::Frame(frame) if more => frame.header.base,
            _ => first_after(segment, view),
        };
        at.scanner.seek(to);
        if next > at.sums.next_position {
            damage.positions = Some((at.sums.next_position, next - 1));
            damage.entities = names::of_positions(view, at.sums.next_position, next);
            at.sums.next_position = next;
        }
        self.damaged(damage);
        Ok(!more)
    }
}

/// Position of the first event after a segment.
fn first_after(segment: &Segment, view: &View) -> u64 {
    let number = segment.header.number;
    let next = view.segments().iter().find(|other| other.header.number > number);
    match next {
        Some(next) if next.header.follows(&segment.header) => next.header.base_position,
        // The next segment cannot be opened. The indexes of this one show where it ends.
        _ => {
            let own = view.parts().iter().filter(|part| part.segment().header.number == number);
            let ends = own.map(|part| part.base() + u64::from(part.count()));
            ends.max().unwrap_or(segment.header.base_position).min(view.end())
        }
    }
}

impl FrameCursor {
    fn new(segment: &Arc<Segment>) -> Result<Self> {
        // This has to come before the segment's end is read. The writer marks a segment as sealed
        // only after the seal is in it.
        let sealed = segment.is_sealed();
        Ok(Self {
            sealed,
            scanner: Scanner::new(segment, HEADER_PAGE, segment.end()),
            sums: SegmentTotals {
                running: segment.first_hash()?,
                frames: 0,
                next_position: segment.header.base_position,
                sealed: false,
                intact: true,
            },
        })
    }
}

/// Checks that the next segment begins where the seal ends this one.
fn check_next(
    verification: &mut Verification,
    view: &View,
    segment: &Segment,
    seal: &Frame<'_>,
    at: &SegmentTotals,
) {
    let follows = |next: &&Arc<Segment>| next.header.follows(&segment.header);
    let Some(next) = view.segments().iter().find(follows) else { return };
    let frames = segment.header.base_log_index + at.frames + 1;
    let follows = next.header.base_position == at.next_position
        && (!at.intact || next.header.base_log_index == frames);
    if !follows {
        let reason = "the next segment does not start where this one ends";
        let mut damage = segment.damage(seal.offset, u64::from(seal.header.length), reason);
        damage.positions = (next.header.base_position > at.next_position)
            .then(|| (at.next_position, next.header.base_position - 1));
        verification.damaged(damage);
    }
}

/// Checks that an intact frame continues the frames before it, and checks each of its events.
fn check_frame(
    verification: &mut Verification,
    view: &View,
    segment: &Segment,
    frame: &Frame<'_>,
    at: &mut SegmentTotals,
) -> Result<()> {
    let header = &frame.header;
    let length = u64::from(header.length);
    if header.base != at.next_position {
        let mut damage = segment.damage(
            frame.offset,
            length,
            &format!("the frame starts at position {}, not {}", header.base, at.next_position),
        );
        damage.positions =
            (header.base > at.next_position).then(|| (at.next_position, header.base - 1));
        verification.damaged(damage);
        at.next_position = header.base;
        at.intact = false;
    }
    if header.kind == FrameKind::SEAL {
        at.sealed = true;
        let ours = Seal {
            events: at.next_position - segment.header.base_position,
            next_position: at.next_position,
            frames: at.frames,
            hash: at.running.0,
        };
        // After damage the running hash cannot match. The damage itself is reported.
        if at.intact && Seal::decode(frame) != Some(ours) {
            let reason = "the seal does not match the frames before it";
            verification.damaged(segment.damage(frame.offset, length, reason));
        }
        check_next(verification, view, segment, frame, at);
        return Ok(());
    }
    at.running.add(frame.fingerprint());
    at.frames += frame.stands_for();
    if header.kind != FrameKind::EVENTS {
        return Ok(());
    }
    if header.has_tombstone() && frame.tombstone().is_none() {
        let reason = "the frame's tombstone has an unknown format";
        verification.damaged(segment.damage(frame.offset, length, reason));
    }
    if !frame.ends_append() {
        let reason = "the frame ends within an append";
        verification.damaged(segment.damage(frame.offset, length, reason));
    }
    if let Some((_, purge_stubs)) = frame.purge_stubs() {
        verification.count_removed(segment, &purge_stubs);
    }
    for (position, offset, bytes) in frame.events() {
        if position >= view.end() {
            break;
        }
        let checked = Record::parse(bytes)
            .ok_or_else(|| segment.damaged(offset, bytes.len() as u64, "a record cannot be parsed"))
            .and_then(|record| {
                let digester = &mut verification.digester;
                check_event(digester, &verification.shared, segment, &record, position, header)
            });
        match checked {
            Ok(event) => verification.count_event(event),
            Err(Error::Corrupt { damage }) => {
                for mut one in damage {
                    (one.offset, one.length) = (offset, bytes.len() as u64);
                    one.positions.get_or_insert((position, position));
                    verification.damaged(one);
                }
            }
            Err(error) => return Err(error),
        }
    }
    at.next_position = header.base + u64::from(header.count);
    Ok(())
}
