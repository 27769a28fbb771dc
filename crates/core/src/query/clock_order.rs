//! Reads events in the order of their clocks without holding the whole result.
//!
//! Each [`Pass`] selects the next events in order into a bounded heap.
//!
//! The size of the heap bounds the memory, however large the log is. If clocks roughly follow
//! positions, time is linear, because each pass visits only a few zones: sequences of events for
//! which the index has the range of clocks. This holds for any number of outliers, which the index
//! lists separately. If clocks have no order at all, every pass reads all matching
//! events, so n events cost n²/131,072 record reads.

use std::cmp::Reverse;
use std::vec::IntoIter;

use super::clock_pass::{Pass, Selection};
use super::hit::{Hit, count_by_indexes};
use super::interrupt::Interrupt;
use super::spec::ReadSpec;
use crate::error::{Argument, Error, Result};
use crate::filter::Filter;
use crate::format::record::KeptContent;
use crate::log::View;

/// Number of events selected by the first pass. It is small so that the first results arrive
/// quickly. Each further pass selects four times as many, up to [`SELECTION`].
const FIRST_SELECTION: usize = 4096;
const SELECTION: usize = 131_072;

/// Maximum length of a clock that is stored inline. Store-generated clocks have eight bytes.
const SHORT: usize = 14;

/// A copy of a clock.
#[derive(Debug, Clone)]
pub(super) enum Clock {
    Short { length: u8, bytes: [u8; SHORT] },
    Long(Box<[u8]>),
}

impl Clock {
    pub(super) fn new(clock: &[u8]) -> Self {
        let mut bytes = [0; SHORT];
        match bytes.get_mut(..clock.len()) {
            Some(start) => {
                start.copy_from_slice(clock);
                Self::Short { length: clock.len() as u8, bytes }
            }
            None => Self::Long(clock.into()),
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Self::Short { length, bytes } => bytes.get(..usize::from(*length)).unwrap_or_default(),
            Self::Long(bytes) => bytes,
        }
    }
}

impl PartialEq for Clock {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for Clock {}

impl PartialOrd for Clock {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Clock {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.bytes().cmp(other.bytes())
    }
}

/// Events are sorted by clock, then by position.
pub(super) type Key = (Clock, u64);

/// Finds events by clock, then by position.
#[derive(Debug)]
pub(super) struct ClockOrder {
    pub(super) filters: Vec<Filter>,
    pub(super) backwards: bool,
    /// The last event that was returned. The next pass selects events after it.
    pub(super) last: Option<Key>,
    /// Whether `last` itself has yet to be returned.
    pub(super) inclusive: bool,
    /// Number of events that are still wanted.
    left: u64,
    selected: IntoIter<(Key, Hit)>,
    /// Events to select in the next pass.
    most: usize,
    /// The state of a paused pass. Only one of the two fields is used, depending on the direction.
    forwards: Selection<Reverse<Key>>,
    reversed: Selection<Key>,
    finished: bool,
    /// Number of records read while selecting.
    pub(super) touched: u64,
}

impl ClockOrder {
    pub(super) fn new(spec: &ReadSpec, filters: Vec<Filter>, view: &View) -> Result<Self> {
        let mut order = Self {
            filters,
            backwards: spec.backwards,
            last: None,
            inclusive: spec.from.is_some(),
            left: spec.limit.unwrap_or(u64::MAX),
            selected: Vec::new().into_iter(),
            most: FIRST_SELECTION,
            forwards: Selection::default(),
            reversed: Selection::default(),
            finished: false,
            touched: 0,
        };
        if let Some(position) = spec.from.or(spec.after_position()) {
            if position >= view.end() {
                // There is no such event, so there is no clock to start at.
                order.finished = true;
                return Ok(order);
            }
            let clock = view.with_record_left(position, |segment, record| {
                let mut has_clock = record.kept != KeptContent::RetainedRecord;
                if let Some(within) = spec.within.as_ref().filter(|_| has_clock) {
                    has_clock = within.has_entity(&segment.string(record.entity)?)
                        && within.has_scope(&segment.string(record.scope)?);
                }
                Ok(has_clock.then(|| Clock::new(record.clock)))
            })?;
            let clock = clock.flatten().ok_or_else(|| {
                let reason = if spec.within.is_some() {
                    "is not an event within the limits of the token: start at another event"
                } else {
                    "is an event that compact() has removed, so it has no place in the order of \
                     clocks: start at another event"
                };
                let argument = if spec.from.is_some() { Argument::From } else { Argument::After };
                Error::invalid(argument, reason)
            })?;
            order.touched += 1;
            order.last = Some((clock, position));
        }
        Ok(order)
    }

    pub(super) fn filters(&self) -> &[Filter] {
        &self.filters
    }

    pub(super) fn touched(&self) -> u64 {
        self.touched
    }

    pub(super) fn next(&mut self, view: &View, interrupt: &Interrupt) -> Result<Option<Hit>> {
        loop {
            if let Some((key, hit)) = self.selected.next() {
                self.last = Some(key);
                self.inclusive = false;
                // The event may have been hidden since it was selected.
                if hit.is_hidden(view) {
                    continue;
                }
                self.left = self.left.saturating_sub(1);
                return Ok(Some(hit));
            }
            if self.finished || self.left == 0 {
                return Ok(None);
            }
            self.select(view, interrupt)?;
        }
    }

    /// Number of matching events, if all are wanted and the indexes alone can answer.
    pub(super) fn count(&self, view: &View, interrupt: &Interrupt) -> Result<Option<u64>> {
        if self.finished {
            return Ok(Some(0));
        }
        if self.last.is_some() {
            return Ok(None);
        }
        let (parts, positions) = (0..view.parts().len(), 0..view.end());
        count_by_indexes(view, parts, &positions, &self.filters, interrupt)
    }

    /// Selects the next events in order, resuming a paused pass if there is one.
    fn select(&mut self, view: &View, interrupt: &Interrupt) -> Result<()> {
        // An event whose clock is lost could belong anywhere in the order.
        if let Some(hole) = view.first_hole(0) {
            return Err(view.hole_error(hole));
        }
        let most = usize::try_from(self.left).unwrap_or(self.most).min(self.most);
        let selected = if self.backwards {
            Pass::run(self, |order| &mut order.reversed, (view, interrupt), most)?
        } else {
            Pass::run(self, |order| &mut order.forwards, (view, interrupt), most)?
        };
        self.most = (self.most * 4).min(SELECTION);
        self.finished = selected.len() < most;
        self.selected = selected.into_iter();
        Ok(())
    }
}
