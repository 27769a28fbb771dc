//! Finds the intact records, and their positions, in the damaged range between two intact frames.
//!
//! A record does not store its position, so it is counted from a frame boundary or from an adjacent record.
//! Nothing is guessed: a record whose position cannot be proved is not kept.

use std::collections::BTreeMap;
use std::ops::Range;

use super::source::Source;
use super::survey::FrameStart;
use crate::codec::u32_at;
use crate::format::frame::{
    ALIGNMENT, DEFINITIONS_LENGTH_LEN, FLAG_DEFINITIONS, FrameHeader, FrameKind,
};
use crate::format::purge_stubs::PurgeStub;
use crate::format::record::MIN_LEN;

/// Damaged bytes of a segment.
#[derive(Debug)]
pub(super) struct Gap {
    pub(super) offsets: Range<u64>,
    pub(super) positions: Range<u64>,
    /// The recorded times before and after it.
    pub(super) times: (u64, u64),
    /// Whether nothing follows it that shows where its positions end.
    pub(super) is_open: bool,
    pub(super) fragments: Vec<Fragment>,
}

/// The intact parts of a damaged frame.
#[derive(Debug, Default)]
pub(super) struct Fragment {
    offset: u64,
    header: Option<FrameHeader>,
    pub(super) records: Vec<IntactRecord>,
    /// Offset of its purge stubs.
    purge_stubs: Option<u64>,
    /// Its events without a record, by position.
    pub(super) removed: BTreeMap<u64, PurgeStub>,
    /// Whether `removed` is complete, which is required to count positions.
    is_countable: bool,
    /// Position and offset of its first record, which may be damaged.
    first: Option<(u64, u64)>,
}

/// An intact record.
#[derive(Debug, Clone, Copy)]
pub(super) struct IntactRecord {
    pub(super) offset: u32,
    end: u64,
    pub(super) position: Option<u64>,
}

impl Gap {
    /// Scans a damaged range. `before` and `after` are the position and recorded time at its ends, and `most` is
    /// an upper limit for positions.
    pub(super) fn scan(
        source: &Source,
        offsets: Range<u64>,
        before: (u64, u64),
        after: Option<(u64, u64)>,
        most: u64,
    ) -> Self {
        let allowed = before.0..after.map_or(most, |(position, _)| position);
        let mut fragments = find_fragments(source, &offsets, &allowed);
        // The position at each known border of a frame.
        let mut borders = BTreeMap::from([(offsets.start, before.0)]);
        // The end of the file is not a known boundary, because the file may be truncated.
        let next_frame = after.filter(|_| offsets.end < source.length());
        borders.extend(next_frame.map(|(position, _)| (offsets.end, position)));
        for Fragment { offset, header, .. } in &fragments {
            if let Some(FrameHeader { base, count, length, .. }) = *header {
                borders.insert(*offset, base);
                borders.insert(offset + u64::from(length), base + u64::from(count));
            }
        }
        for fragment in &mut fragments {
            fragment.count_from_borders(source, &borders);
        }
        let counted = fragments.iter().flat_map(|one| &one.records).filter_map(|one| one.position);
        let ends = borders.values().copied().chain(counted.map(|position| position + 1));
        let end = after.map_or(ends.max().unwrap_or(before.0).min(most), |(position, _)| position);
        let times = (before.1, after.map_or(u64::MAX, |(_, time)| time.max(before.1)));
        Self { offsets, positions: before.0..end, times, is_open: after.is_none(), fragments }
    }

    /// Ends an open gap with the last frame of which an event is kept. The log is cut there.
    pub(super) fn end_with_last_kept(&mut self) {
        let end_of = |fragment: &Fragment| {
            let last = fragment.records.iter().rev().find_map(|piece| piece.position)?;
            Some(fragment.header.map_or(last + 1, |header| header.base + u64::from(header.count)))
        };
        let end = self.fragments.iter().filter_map(end_of).max();
        self.positions.end = end.unwrap_or(0).clamp(self.positions.start, self.positions.end);
    }

    /// Whether the gap may have contained a tombstone.
    pub(super) fn may_hide_events(&self) -> bool {
        let mut next = self.offsets.start;
        for Fragment { offset, header, .. } in &self.fragments {
            match header {
                Some(header) if *offset == next && !header.has_tombstone() => {
                    next += u64::from(header.length);
                }
                _ => return true,
            }
        }
        next < self.offsets.end || self.offsets.is_empty() || self.is_open
    }
}

fn find_fragments(source: &Source, offsets: &Range<u64>, allowed: &Range<u64>) -> Vec<Fragment> {
    let mut found: BTreeMap<u64, Fragment> = BTreeMap::new();
    let fits = |header: &FrameHeader| {
        header.kind == FrameKind::EVENTS
            && header.base >= allowed.start
            && header.base.saturating_add(header.count.into()) <= allowed.end
    };
    let mut at = offsets.start;
    while at < offsets.end {
        let zeros = source.rest(at).iter().take_while(|byte| **byte == 0).count() as u64;
        // Every piece has a non-zero length field within its first eight bytes.
        at += zeros.saturating_sub(ALIGNMENT);
        if at >= offsets.end {
            break;
        }
        // A block of purge stubs starts like a record and may parse as one. If its frame is known, treat it as
        // stubs.
        let purge_stubs = source.find_purge_stubs(at, offsets.start).map(|(frame, _)| frame);
        if at.is_multiple_of(ALIGNMENT)
            && let Some(header) = source.frame_header(at).filter(fits)
        {
            found.entry(at).or_default().header = Some(header);
        } else if purge_stubs.is_none_or(|frame| !found.contains_key(&frame))
            && let Some((frame, length)) = source.find_record(at, offsets.start)
        {
            let piece = IntactRecord { offset: at as u32, end: at + length, position: None };
            found.entry(frame).or_default().records.push(piece);
            at += length;
            continue;
        } else if let Some(frame) = purge_stubs {
            found.entry(frame).or_default().purge_stubs = Some(at);
        }
        at += 1;
    }
    found.into_iter().map(|(offset, fragment)| Fragment { offset, ..fragment }).collect()
}

impl Fragment {
    /// Assigns positions to the first and last record, if the frame's boundaries have known positions.
    fn count_from_borders(&mut self, source: &Source, borders: &BTreeMap<u64, u64>) {
        let base = borders.get(&self.offset).copied();
        let purge_stubs =
            self.purge_stubs.and_then(|offset| source.find_purge_stubs(offset, self.offset));
        if let (Some(base), Some((_, purge_stubs))) = (base, purge_stubs) {
            purge_stubs.each(|event| _ = self.removed.insert(base + u64::from(event.index), event));
        }
        let last_end = self.records.last().map_or(self.offset + 1, |last| last.end);
        let next =
            borders.range(last_end..).next().map(|(at, position)| (at - last_end, *position));
        let ends_frame =
            next.is_some_and(|(bytes, _)| bytes < source.checksum.trailer_len() as u64 + ALIGNMENT);
        self.is_countable = !source.header.is_thinned
            || ends_frame
            || self.header.is_some_and(|header| !header.has_purge_stubs())
            || base.is_some() && purge_stubs.is_some();
        if !self.is_countable {
            return;
        }
        let end = match self.header {
            Some(header) if self.purge_stubs == Some(last_end) => {
                Some(header.base + u64::from(header.count))
            }
            // No further record has room before the border.
            _ => next.filter(|(bytes, _)| *bytes < MIN_LEN as u64).map(|(_, position)| position),
        };
        let last = end.and_then(|end| self.before(end));
        if let Some(piece) = self.records.last_mut() {
            piece.position = last;
        }
        let start = self.records_start(source);
        self.first = base.and_then(|base| self.at_or_after(base)).zip(start);
        if let (Some(piece), Some((position, offset))) = (self.records.first_mut(), self.first)
            && u64::from(piece.offset) == offset
        {
            piece.position = Some(position);
        }
        self.count_runs();
    }

    /// Offset of the frame's first record, intact or not, as far as the bytes before it show that.
    fn records_start(&self, source: &Source) -> Option<u64> {
        let body = self.offset + source.checksum.header_len() as u64;
        let definitions = body + DEFINITIONS_LENGTH_LEN as u64;
        // A forged length could make a later record pass for the first.
        let after_definitions = match source.checksum.mac() {
            Some(_) => source.end_of_definitions(definitions),
            None => definitions + u64::from(u32_at(source.rest(body), 0)),
        };
        let first = self.records.first().map(|piece| u64::from(piece.offset));
        match (first, self.header) {
            (Some(first), _) if first < body + MIN_LEN as u64 || first == after_definitions => {
                Some(first)
            }
            (_, Some(header)) if header.flags & FLAG_DEFINITIONS != 0 => Some(after_definitions),
            (_, Some(_)) => Some(body),
            (_, None) => None,
        }
    }

    /// The first position from this one on whose event had a record.
    fn at_or_after(&self, position: u64) -> Option<u64> {
        (position..u64::MAX).find(|position| !self.removed.contains_key(position))
    }

    /// The last position before this one whose event had a record.
    fn before(&self, position: u64) -> Option<u64> {
        (0..position).rev().find(|position| !self.removed.contains_key(position))
    }

    /// Assigns positions to records that are adjacent to one with a known position.
    pub(super) fn count_runs(&mut self) {
        let pairs = 1..if self.is_countable { self.records.len() } else { 0 };
        for nth in pairs.clone().chain(pairs.rev()) {
            let Some(&[one, next]) = self.records.get(nth - 1..=nth) else { continue };
            let (nth, position) = match (one.position, next.position) {
                _ if one.end != u64::from(next.offset) => continue,
                (Some(known), None) => (nth, self.at_or_after(known + 1)),
                (None, Some(known)) => (nth - 1, self.before(known)),
                _ => continue,
            };
            if let Some(piece) = self.records.get_mut(nth) {
                piece.position = position;
            }
        }
    }

    /// Assigns positions from generated clocks, which increase by one per event within a frame. This applies
    /// only between two records with known positions whose clocks differ by exactly as much as their positions.
    pub(super) fn count_by_clocks(&mut self, source: &Source) {
        let clock = |piece: &IntactRecord| {
            let record = source.record(piece.offset).filter(|record| record.store_clock)?;
            Some(u64::from_be_bytes(record.clock.try_into().ok()?))
        };
        let positioned = self.records.iter().enumerate();
        let positioned =
            positioned.filter_map(|(nth, piece)| Some((nth, piece.position?, clock(piece)?)));
        let positioned: Vec<_> = positioned.collect();
        for &[(first, from, start), (last, to, end)] in positioned.array_windows() {
            if to.checked_sub(from) != end.checked_sub(start) {
                continue;
            }
            for piece in self.records.get_mut(first + 1..last).unwrap_or_default() {
                let own = clock(piece).filter(|own| (start..end).contains(own));
                piece.position = piece.position.or(own.map(|own| from + (own - start)));
            }
        }
    }

    /// Position and offset of the records that may be damaged, and whose starts are known.
    pub(super) fn damaged_records(&self) -> Vec<(u64, u64)> {
        let after =
            |piece: &IntactRecord| Some((self.at_or_after(piece.position? + 1)?, piece.end));
        let starts = self.records.iter().skip(1).map(|piece| u64::from(piece.offset));
        let breaks =
            self.records.iter().zip(starts.chain([0])).filter(|(one, next)| one.end != *next);
        let breaks = breaks.filter(|_| self.is_countable).filter_map(|(piece, _)| after(piece));
        self.first.into_iter().chain(breaks).collect()
    }

    /// Describes the new frame for the events from `base` on. `times` are the recorded times around the gap.
    pub(super) fn start(&self, base: u64, times: (u64, u64)) -> FrameStart {
        match self.header {
            Some(header) => FrameStart {
                is_estimated: header.is_estimated(),
                ..FrameStart::new(base, header.recorded_us)
            },
            None => FrameStart { latest_us: Some(times.1), ..FrameStart::new(base, times.0) },
        }
    }
}
