//! Zone maps let clock queries skip most of a part. A zone is a sequence of consecutive events with
//! the range of their clocks. Outliers are stored separately, so that they do not widen that range.
//!
//! A zone's *main range* is that of its longest non-decreasing subsequence of clocks. A clock is an
//! outlier if its distance from the main range exceeds the width of that range. If more than half
//! of the events would be outliers, none is treated as one. So a single clock in 2099 does not turn
//! the events after it into outliers, and neither does a night without events.

use std::ops::Range;

use super::blocks::{BlockWriter, Blocks};
use crate::codec::{Reader, u32_at, u64_at};
use crate::error::Result;
use crate::filter::ClockRange;
use crate::limits::CLOCK_MAX_BYTES;

/// Bytes of a row: local number of the zone's first event (4), offset of its clocks (4).
const ROW: usize = 8;
/// Bytes of the local number at the start of a row.
const START_LEN: usize = 4;
/// Maximum size of a zone's clock range: two lengths and two clocks.
const CLOCKS_MAX: usize = 2 * (1 + CLOCK_MAX_BYTES);

/// Number of zones per region.
pub(super) const REGION_ZONES: usize = 64;

/// Consecutive events of a part, and the range of their clocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Zone {
    /// Local numbers.
    pub(crate) events: Range<u32>,
    /// Smallest clock of the events that are not outliers.
    pub(crate) min: Vec<u8>,
    /// Largest clock of these events.
    pub(crate) max: Vec<u8>,
}

impl Zone {
    /// Whether all of its clocks are in a range.
    pub(crate) fn is_within(&self, clock: &ClockRange) -> bool {
        clock.contains(&self.min) && clock.contains(&self.max)
    }

    /// Whether some of its clocks may be in a range.
    pub(crate) fn overlaps(&self, clock: &ClockRange) -> bool {
        clock.overlaps(&self.min, &self.max)
    }

    /// Groups the zones of a part into regions.
    pub(super) fn regions(zones: &[Self]) -> Vec<Self> {
        let joined = |zones: &[Self]| {
            let (first, last) = (zones.first()?, zones.last()?);
            let min = zones.iter().map(|zone| &zone.min).min()?.clone();
            let max = zones.iter().map(|zone| &zone.max).max()?.clone();
            Some(Self { events: first.events.start..last.events.end, min, max })
        };
        zones.chunks(REGION_ZONES).filter_map(joined).collect()
    }

    /// Computes the zone for these clocks, and lists its outliers. Returns `None` if there are no
    /// clocks.
    pub(super) fn summarize(first: u32, clocks: &[&[u8]]) -> Option<(Self, Vec<u32>)> {
        let (min, max) = (clocks.iter().min()?.to_vec(), clocks.iter().max()?.to_vec());
        let events = first..first + clocks.len() as u32;
        let whole = Self { events: events.clone(), min, max };
        if clocks.is_sorted() {
            return Some((whole, Vec::new()));
        }
        let (low, high) = main_range(clocks, &whole);
        let is_outlier = |clock: &[u8]| {
            let at = scalar(clock, &whole);
            at < low.saturating_sub(high - low) || at > high.saturating_add(high - low)
        };
        let locals: Vec<u32> = events
            .clone()
            .zip(clocks)
            .filter(|(_, clock)| is_outlier(clock))
            .map(|(local, _)| local)
            .collect();
        if locals.is_empty() || locals.len() * 2 > clocks.len() {
            return Some((whole, Vec::new()));
        }
        let own = || clocks.iter().filter(|clock| !is_outlier(clock));
        let (min, max) = (own().min()?.to_vec(), own().max()?.to_vec());
        Some((Self { events, min, max }, locals))
    }
}

/// Converts a clock to a number, preserving order. Uses the first eight bytes after the prefix that
/// all clocks of the zone share.
fn scalar(clock: &[u8], whole: &Zone) -> u64 {
    let common = whole.min.iter().zip(&whole.max).take_while(|(a, b)| a == b).count();
    let mut bytes = [0; 8];
    for (to, from) in bytes.iter_mut().zip(clock.iter().skip(common)) {
        *to = *from;
    }
    u64::from_be_bytes(bytes)
}

/// The first and last clock of the longest non-decreasing subsequence, as numbers.
///
/// An eighth is trimmed from each end, because an extreme clock at either end would extend any
/// subsequence.
fn main_range(clocks: &[&[u8]], whole: &Zone) -> (u64, u64) {
    let numbers: Vec<u64> = clocks.iter().map(|clock| scalar(clock, whole)).collect();
    // For each length, the lowest number that ends a subsequence of that length, and the number's
    // index.
    let mut ends: Vec<(u64, usize)> = Vec::new();
    let mut before: Vec<Option<usize>> = Vec::with_capacity(numbers.len());
    for (nth, number) in numbers.iter().enumerate() {
        let length = ends.partition_point(|(last, _)| last <= number);
        before.push(length.checked_sub(1).and_then(|at| ends.get(at)).map(|end| end.1));
        match ends.get_mut(length) {
            Some(end) => *end = (*number, nth),
            None => ends.push((*number, nth)),
        }
    }
    let last = ends.last().map(|end| end.1);
    let back = std::iter::successors(last, |nth| before.get(*nth).copied().flatten());
    let falling: Vec<u64> = back.filter_map(|nth| numbers.get(nth).copied()).collect();
    let at = |nth: usize| falling.get(nth).copied().unwrap_or(0);
    let trim = falling.len() / 8;
    (at(falling.len().saturating_sub(1 + trim)), at(trim))
}

/// The ranges of the zones in a file's body.
#[derive(Debug, Clone, Default)]
pub(super) struct ZoneRanges {
    pub(super) clocks: Range<usize>,
    pub(super) rows: Range<usize>,
}

impl ZoneRanges {
    /// Number of zones.
    pub(super) fn count(&self) -> usize {
        self.rows.len() / ROW
    }

    /// The index of the zone that contains an event.
    pub(super) fn holding(&self, blocks: &Blocks, local: u32) -> Result<usize> {
        let (mut low, mut high) = (0, self.count());
        while low < high {
            let middle = low.midpoint(high);
            let at = self.rows.start + middle * ROW;
            if u32_at(blocks.get(at..at + START_LEN)?, 0) <= local {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low.saturating_sub(1))
    }

    /// Reads the n-th zone of a part with `events` events.
    pub(super) fn zone(&self, blocks: &Blocks, nth: usize, events: u32) -> Result<Zone> {
        let at = self.rows.start + nth * ROW;
        let row = u64_at(blocks.get(at..at + ROW)?, 0);
        let end = if nth + 1 < self.count() {
            u32_at(blocks.get(at + ROW..at + ROW + START_LEN)?, 0)
        } else {
            events
        };
        let start = self.clocks.start + (row >> 32) as usize;
        let bytes = blocks.get(start..(start + CLOCKS_MAX).min(self.clocks.end))?;
        let mut reader = Reader::new(bytes);
        let mut clock = || {
            let length = usize::from(reader.u8()?);
            reader.take(length).map(<[u8]>::to_vec)
        };
        let read = (|| Some((clock()?, clock()?)))();
        let (min, max) = read.ok_or_else(|| blocks.damaged())?;
        Ok(Zone { events: row as u32..end, min, max })
    }
}

/// Writes zones.
#[derive(Debug)]
pub(super) struct ZoneWriter {
    start: usize,
    rows: Vec<u64>,
}

impl ZoneWriter {
    pub(super) fn new(out: &BlockWriter<'_>) -> Self {
        Self { start: out.position(), rows: Vec::new() }
    }

    pub(super) fn push(&mut self, out: &mut BlockWriter<'_>, zone: &Zone) -> Result<()> {
        let at = (out.position() - self.start) as u64;
        self.rows.push(at << 32 | u64::from(zone.events.start));
        for clock in [&zone.min, &zone.max] {
            out.push(&[clock.len() as u8])?;
            out.push(clock)?;
        }
        Ok(())
    }

    pub(super) fn finish(self, out: &mut BlockWriter<'_>) -> Result<ZoneRanges> {
        let clocks = self.start..out.position();
        out.pad(8)?;
        let rows = out.position();
        self.rows.iter().try_for_each(|row| out.push(&row.to_le_bytes()))?;
        Ok(ZoneRanges { clocks, rows: rows..out.position() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summarize(clocks: &[u64]) -> (Zone, Vec<u32>) {
        let clocks: Vec<[u8; 8]> = clocks.iter().map(|clock| clock.to_be_bytes()).collect();
        let clocks: Vec<&[u8]> = clocks.iter().map(|clock| &clock[..]).collect();
        Zone::summarize(0, &clocks).unwrap()
    }

    fn bytes(clock: u64) -> Vec<u8> {
        clock.to_be_bytes().to_vec()
    }

    #[test]
    fn one_clock_far_ahead_is_the_only_outlier() {
        let mut clocks: Vec<u64> = (1000..1256).collect();
        clocks[17] = 4_000_000;
        let (zone, outliers) = summarize(&clocks);
        assert_eq!(outliers, [17]);
        assert_eq!((zone.min, zone.max), (bytes(1000), bytes(1255)));
    }

    #[test]
    fn late_events_are_outliers_up_to_half_of_a_zone() {
        let clocks: Vec<u64> =
            (0..256).map(|n| if n % 3 == 1 { n + 1 } else { 1_000_000 + n }).collect();
        let (zone, outliers) = summarize(&clocks);
        assert_eq!(outliers, (0..256).filter(|n| n % 3 == 1).collect::<Vec<_>>());
        assert_eq!(zone.min, bytes(1_000_000));
    }

    #[test]
    fn a_pause_between_events_creates_no_outliers() {
        let clocks: Vec<u64> = (0..256).map(|n| if n < 40 { n } else { 1_000_000 + n }).collect();
        assert_eq!(summarize(&clocks).1, []);
        let mut clocks = clocks;
        clocks.swap(3, 4);
        assert_eq!(summarize(&clocks).1, []);
    }

    #[test]
    fn clocks_without_order_stay_together() {
        let clocks: Vec<u64> =
            (0..256).map(|n: u64| n.wrapping_mul(0x9e37_79b9_7f4a_7c15)).collect();
        assert_eq!(summarize(&clocks).1, []);
    }
}
