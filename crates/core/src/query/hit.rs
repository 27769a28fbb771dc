//! The hits that plans produce, and the checks of a hit's record against filters.

use std::borrow::Cow;
use std::ops::Range;

use super::interrupt::Interrupt;
use super::redaction::as_seen;
use crate::chain::MetadataKind;
use crate::error::Result;
use crate::filter::{Coordinates, Filter};
use crate::format::record::Record;
use crate::fs::wait_policy;
use crate::index::Part;
use crate::log::{FoundRecord, View, record_of};
use crate::segment::Segment;

/// An event that a plan found.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hit {
    pub(super) part: usize,
    pub(super) local: u32,
    /// Whether the record has to be checked against the filters, because the index could not
    /// decide.
    pub(super) check: bool,
}

impl Hit {
    /// Whether the event is hidden from readers.
    #[inline]
    pub(super) fn is_hidden(&self, view: &View) -> bool {
        view.hides(self.position(view))
    }

    #[inline]
    pub(super) fn position(&self, view: &View) -> u64 {
        view.parts().get(self.part).map_or(0, Part::base) + u64::from(self.local)
    }
}

/// Converts positions to the local numbers of a part. Returns `None` if the part has none of them.
pub(super) fn local_range(view: &View, part: usize, positions: &Range<u64>) -> Option<Range<u32>> {
    let part: &Part = view.parts().get(part)?;
    let (base, top) = (part.base(), part.base() + u64::from(part.count()));
    let start = positions.start.max(base);
    let end = positions.end.min(top).min(view.end());
    (start < end).then(|| (start - base) as u32..(end - base) as u32)
}

/// Number of matching events in some parts, if their indexes alone can answer.
pub(super) fn count_by_indexes(
    view: &View,
    parts: Range<usize>,
    positions: &Range<u64>,
    filters: &[Filter],
    interrupt: &Interrupt,
) -> Result<Option<u64>> {
    let mut count = 0;
    for nth in parts {
        interrupt.check()?;
        let Some(range) = local_range(view, nth, positions) else { continue };
        let Some(part) = view.parts().get(nth) else { continue };
        let Some(found) = view.count_matches(part, filters, range)? else { return Ok(None) };
        count += found;
    }
    Ok(Some(count))
}

/// The first position within `positions` that is missing between a part and its predecessor. An
/// index past the last part stands for the end of the view.
///
/// Only a damaged log has such gaps, and reads must never skip one silently.
pub(super) fn gap_beside(view: &View, part: usize, positions: &Range<u64>) -> Option<u64> {
    if !view.is_damaged() {
        return None;
    }
    let end = |part: &Part| part.base() + u64::from(part.count());
    let before = part.checked_sub(1).and_then(|part| view.parts().get(part)).map_or(0, end);
    let base = view.parts().get(part).map_or(view.end(), |part| part.base().min(view.end()));
    let first = before.max(positions.start);
    (first < base.min(positions.end)).then_some(first)
}

/// Whether an event's record matches any of the filters.
pub(super) fn matches_record(
    view: &View,
    part: &Part,
    local: u32,
    filters: &[Filter],
) -> Result<bool> {
    matches_found(view, part.base() + u64::from(local), &record_of(part, local)?, filters)
}

/// Whether the event at a position matches any of the filters. Without filters, every event does.
pub(crate) fn matches_at(view: &View, position: u64, filters: &[Filter]) -> Result<bool> {
    Ok(filters.is_empty() || matches_found(view, position, &view.record(position)?, filters)?)
}

/// Like [`matches_record`], for a record that was read already.
pub(super) fn matches_found(
    view: &View,
    position: u64,
    found: &FoundRecord<'_>,
    filters: &[Filter],
) -> Result<bool> {
    matches_parsed(view, position, (found.segment, found.bytes(), &found.parse()?), filters)
}

/// Like [`matches_found`], for a record that was parsed too.
pub(super) fn matches_parsed(
    view: &View,
    position: u64,
    stored: (&Segment, &[u8], &Record<'_>),
    filters: &[Filter],
) -> Result<bool> {
    // Reading the record has paid for one search of it.
    if filters.len() > 1 && wait_policy::must_not_wait() {
        let searches = filters.iter().filter(|filter| filter.reads_content()).count();
        wait_policy::spend(searches.saturating_sub(1) * stored.1.len())?;
    }
    let segment = stored.0;
    as_seen(view, position, stored, |_, record, _| {
        // A string is looked up only if a filter asks for it.
        let text = |is_asked: fn(&Filter) -> bool, reference| {
            let is_asked = filters.iter().any(is_asked);
            if is_asked { segment.string(reference) } else { Ok(Cow::Borrowed("")) }
        };
        let has_tags = |filter: &Filter| filter.tags_any.is_some() || filter.tags_all.is_some();
        let mut tags = Vec::new();
        if filters.iter().any(has_tags) {
            tags = record.tags().map(|tag| segment.string(tag)).collect::<Result<_>>()?;
        }
        let reads_payload = filters.iter().any(|filter| filter.payload.is_some());
        let is_json = reads_payload && segment.is_json_type(record.content_type)?;
        let has_entity =
            |filter: &Filter| filter.entities().next().is_some() || filter.overreaching().is_some();
        let event = Coordinates {
            entity: &text(has_entity, record.entity)?,
            fact: &text(|filter| filter.fact.is_some(), record.fact)?,
            scope: &text(|filter| filter.scopes().next().is_some(), record.scope)?,
            clock: record.clock,
            id: record.id,
            tags: &tags,
            payload: is_json.then_some(record.payload),
            metadata: (record.metadata_kind == MetadataKind::Json).then_some(record.metadata),
        };
        Ok(filters.iter().any(|filter| filter.matches(&event)))
    })
}
