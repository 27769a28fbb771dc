//! Walks a damaged segment, and notes for each position what is left of its event.

use std::collections::BTreeMap;
use std::ops::Range;

use super::gap::{Fragment, Gap};
use super::source::Source;
use crate::format::frame::{ALIGNMENT, Frame, FrameKind};
use crate::format::purge_stubs::PurgeStub;
use crate::format::record::{LINK_REMAINS, Record};
use crate::segment::HEADER_PAGE;

/// The maximum number of events in a segment. Only a forged file claims more, and they would not fit in memory.
const EVENTS_MAX: u64 = 1 << 27;

/// What is left of an event.
#[derive(Debug, Clone)]
pub(super) enum Slot {
    Lost,
    /// The offset of its intact record.
    Record(u32),
    /// A compaction has removed it, and its purge stub is intact.
    Removed(Box<PurgeStub>),
}

/// The start of a frame of the new segment. It has the events up to the next one.
#[derive(Debug, Clone)]
pub(super) struct FrameStart {
    pub(super) base: u64,
    pub(super) recorded_us: u64,
    /// Whether the recorded time is not proven.
    pub(super) is_estimated: bool,
    /// For a frame whose header is lost, the latest time that it can have.
    pub(super) latest_us: Option<u64>,
    /// Whether it is an intact frame of the old segment.
    pub(super) is_whole: bool,
    pub(super) tombstone: Vec<u8>,
}

impl FrameStart {
    pub(super) fn new(base: u64, recorded_us: u64) -> Self {
        let tombstone = Vec::new();
        Self { base, recorded_us, is_estimated: false, latest_us: None, is_whole: false, tombstone }
    }
}

/// A lost event, as far as it is known.
#[derive(Debug, Clone, Default)]
pub(super) struct Stub {
    pub(super) entity: String,
    pub(super) version: u64,
    /// Position of the entity's event before it, if there is one and it is known.
    pub(super) previous: Option<u64>,
    /// Empty if fact, scope and tags are unknown.
    pub(super) fact: String,
    pub(super) scope: String,
    pub(super) tags: Vec<String>,
    /// Whether it was read from a damaged record. If so, it is accepted only if it fits its entity's previous
    /// event.
    pub(super) is_unchecked: bool,
}

/// What is left of a damaged segment.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) source: Source,
    /// One for each position.
    pub(super) slots: Vec<Slot>,
    pub(super) frames: Vec<FrameStart>,
    pub(super) gaps: Vec<Gap>,
    pub(super) stubs: BTreeMap<u64, Stub>,
    /// Intact records that cannot be kept, because their position or one of their strings is lost.
    pub(super) unusable: u64,
    pub(super) is_sealed: bool,
}

/// The end of a segment, as far as the rest of the log shows it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    /// Position of the first event of the next segment, and the time at which that segment began.
    pub(super) next: Option<(u64, u64)>,
    /// Offset of the last damage that was reported. Bytes after it that are no frame are a torn write.
    pub(super) last_damage: u64,
}

impl Survey {
    /// Returns `None` if the segment's positions contradict those of the next one.
    pub(super) fn of(source: Source, limit: Limit) -> Option<Self> {
        let (slots, frames, gaps, stubs) = (Vec::new(), Vec::new(), Vec::new(), BTreeMap::new());
        let mut survey = Self { source, slots, frames, gaps, stubs, unusable: 0, is_sealed: false };
        let header = &survey.source.header;
        let most = header.base_position + EVENTS_MAX;
        let end = limit.next.map_or(most, |(position, _)| position);
        (header.base_position..=most).contains(&end).then_some(())?;
        let (mut offset, mut time) = (HEADER_PAGE, 0);
        while !survey.is_sealed {
            let from = survey.positions().end;
            let Some(frame) = next_frame(&survey.source, offset, from..end + 1) else {
                if limit.next.is_some() || limit.last_damage >= offset {
                    let offsets = offset..survey.source.length().max(offset);
                    survey.add_gap(offsets, limit.next, time, end);
                }
                break;
            };
            let (start, header) = (frame.offset, frame.header);
            let slots = slots_of(&frame);
            let tombstone = frame.tombstone_bytes().to_vec();
            if start > offset || header.base > from {
                survey.add_gap(offset..start, Some((header.base, header.recorded_us)), time, end);
            }
            if header.kind == FrameKind::EVENTS {
                survey.frames.push(FrameStart {
                    is_estimated: header.is_estimated(),
                    is_whole: true,
                    tombstone,
                    ..FrameStart::new(header.base, header.recorded_us)
                });
                survey.slots.extend(slots);
            }
            survey.is_sealed = header.kind == FrameKind::SEAL;
            (offset, time) = (start + u64::from(header.length), header.recorded_us);
        }
        if limit.next.is_some() && survey.positions().end < end {
            survey.add_gap(offset..offset, limit.next, time, end);
        }
        Some(survey)
    }

    /// Adds the bytes between two intact frames. `next` has the position and the time after them.
    fn add_gap(&mut self, offsets: Range<u64>, next: Option<(u64, u64)>, time: u64, most: u64) {
        let gap = Gap::scan(&self.source, offsets, (self.positions().end, time), next, most);
        self.slots
            .resize((gap.positions.end - self.source.header.base_position) as usize, Slot::Lost);
        self.gaps.push(gap);
    }

    pub(super) fn positions(&self) -> Range<u64> {
        let base = self.source.header.base_position;
        base..base + self.slots.len() as u64
    }

    pub(super) fn slot(&self, position: u64) -> Option<&Slot> {
        self.slots.get(position.checked_sub(self.positions().start)? as usize)
    }

    pub(super) fn set(&mut self, position: u64, slot: Slot) {
        let nth = position.checked_sub(self.positions().start);
        if let Some(own) = nth.and_then(|nth| self.slots.get_mut(nth as usize)) {
            *own = slot;
        }
    }

    pub(super) fn is_lost(&self, position: u64) -> bool {
        matches!(self.slot(position), Some(Slot::Lost))
    }

    /// The intact record at a position.
    pub(super) fn record(&self, position: u64) -> Option<Record<'_>> {
        let Slot::Record(offset) = self.slot(position)? else { return None };
        self.source.record(*offset)
    }

    /// The stub of an event, from its record. `None` if the name of its entity is lost.
    pub(super) fn stub_of(&self, position: u64, record: &Record<'_>) -> Option<Stub> {
        let text = |reference| self.source.text(reference).map(str::to_owned);
        let details = || {
            let tags = record.tags().map(text).collect::<Option<_>>()?;
            Some((text(record.fact)?, text(record.scope)?, tags))
        };
        let (fact, scope, tags) = details().unwrap_or_default();
        Some(Stub {
            entity: text(record.entity).filter(|name| !name.is_empty())?,
            version: record.version,
            previous: position.checked_sub(record.back).filter(|_| record.back > 0),
            fact,
            scope,
            tags,
            is_unchecked: false,
        })
    }

    /// Takes the records of the gaps whose positions were found, and starts frames for them.
    pub(super) fn fill_gaps(&mut self) {
        let mut gaps = std::mem::take(&mut self.gaps);
        let mut starts = Vec::new();
        for gap in &mut gaps {
            if gap.is_open {
                gap.end_with_last_kept();
                self.slots.truncate((gap.positions.end - self.positions().start) as usize);
            }
            let mut next = gap.positions.start;
            starts.push(FrameStart::new(next, gap.times.0));
            for fragment in &gap.fragments {
                let allowed = next..gap.positions.end;
                if let Some(kept) = self.fill(fragment, &allowed) {
                    next = kept.end;
                    starts.push(fragment.start(kept.start, gap.times));
                }
            }
        }
        self.gaps = gaps;
        self.add_frames(starts);
    }

    /// Takes the events of a damaged frame. Returns the positions from the first to the last one taken.
    fn fill(&mut self, fragment: &Fragment, allowed: &Range<u64>) -> Option<Range<u64>> {
        let mut taken = Vec::new();
        let mut next = allowed.start;
        for piece in &fragment.records {
            match piece.position.filter(|position| (next..allowed.end).contains(position)) {
                Some(position) => {
                    self.set(position, Slot::Record(piece.offset));
                    taken.push(position);
                    next = position + 1;
                }
                None => self.unusable += 1,
            }
        }
        for (position, purge_stub) in &fragment.removed {
            if allowed.contains(position) && self.is_lost(*position) {
                self.set(*position, Slot::Removed(Box::new(*purge_stub)));
                taken.push(*position);
            }
        }
        // The unauthenticated fields of a damaged record must never get a MAC.
        let damaged = if self.source.checksum.mac().is_some() {
            Vec::new()
        } else {
            fragment.damaged_records()
        };
        for (position, offset) in damaged {
            let record = Record::parse(self.source.rest(offset));
            let stub = record.and_then(|record| {
                let stub = self.stub_of(position, &record)?;
                // If the id was zeroed, the damage may have begun earlier, at the scope.
                let has_details = record.id.iter().take(LINK_REMAINS).any(|byte| *byte != 0);
                let fact = if has_details { stub.fact.clone() } else { String::new() };
                Some(Stub { fact, is_unchecked: true, ..stub })
            });
            if let Some(stub) = stub.filter(|_| self.is_lost(position)) {
                self.stubs.entry(position).or_insert(stub);
            }
        }
        Some(*taken.iter().min()?..taken.iter().max()? + 1)
    }

    /// Adds frames in their order. One with a tombstone comes before the events at its base.
    pub(super) fn add_frames(&mut self, starts: Vec<FrameStart>) {
        self.frames.extend(starts);
        let has_events = |start: &FrameStart| start.latest_us.is_some();
        self.frames.sort_by_key(|start| (start.base, has_events(start), start.recorded_us));
    }
}

/// The next intact frame from an offset on that has one of these bases.
fn next_frame(source: &Source, offset: u64, bases: Range<u64>) -> Option<Frame<'_>> {
    let offsets = (offset..source.length()).step_by(ALIGNMENT as usize);
    offsets.filter_map(|offset| source.frame(offset)).find(|frame| {
        let header = &frame.header;
        header.base >= bases.start
            && header.base.saturating_add(header.count.into()) < bases.end
            && (!header.has_tombstone() || frame.tombstone().is_some())
    })
}

fn slots_of(frame: &Frame<'_>) -> Vec<Slot> {
    let mut slots = vec![Slot::Lost; frame.header.count as usize];
    let mut set = |index: u64, slot| {
        if let Some(own) = slots.get_mut(index as usize) {
            *own = slot;
        }
    };
    for (position, offset, bytes) in frame.events() {
        if Record::parse(bytes).is_some() {
            set(position - frame.header.base, Slot::Record(offset as u32));
        }
    }
    if let Some((_, purge_stubs)) = frame.purge_stubs() {
        purge_stubs.each(|event| set(event.index.into(), Slot::Removed(Box::new(event))));
    }
    slots
}
