//! Determines which hidden events a query may match.

use std::ops::Range;
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::hit::matches_at;
use super::redaction::redacts_tag;
use crate::error::Result;
use crate::filter::{Filter, Pattern, Restriction};
use crate::fs::borrowing;
use crate::index::{Candidates, PLACEHOLDER_START, Part, placeholder};
use crate::log::View;
use crate::positions::Positions;

/// The most records that [`may_have_matched`] reads.
const MAX_INSPECTED: u64 = 4096;

/// Selects the events that match any of the filters. Those that a compaction has removed match none.
pub(crate) fn matching(view: &View, filters: &[Filter], events: &Positions) -> Result<Positions> {
    let mut matching = Vec::new();
    for part in view.parts() {
        let Some(range) = range_in(view, part, &(0..u64::MAX)) else { continue };
        let base = part.base();
        let mut own = events.locals(&(base..base + u64::from(range.end)));
        if !own.is_empty() {
            own -= part.removed()?;
        }
        let found = matching_in(part, filters, range, &own)?;
        for local in &found.sure | &found.maybe {
            let position = base + u64::from(local);
            let is_sure = found.sure.contains(local) && !view.may_lack_tags(position, filters);
            if is_sure || matches_at(view, position, filters)? {
                matching.push(position);
            }
        }
    }
    Ok(Positions::from_sorted(matching.into_iter()))
}

/// Selects the events that may match any of the filters, as far as indexes show.
pub(crate) fn may_match(
    view: &View,
    filters: &[Filter],
    events: &Positions,
    positions: &Range<u64>,
) -> Result<Positions> {
    let mut matching = Vec::new();
    for part in view.parts() {
        let Some(range) = range_in(view, part, positions) else { continue };
        let base = part.base();
        let mut own = events.locals(&(base..base + u64::from(range.end)));
        own.remove_range(..range.start);
        let found = matching_in(part, filters, range, &own)?;
        let locals =
            (found.sure | found.maybe | by_purged_tags(view, part, filters, &own)?).into_iter();
        matching.extend(locals.map(|local| base + u64::from(local)));
    }
    Ok(Positions::from_sorted(matching.into_iter()))
}

/// Whether any of the events matched the filters before it was hidden or redacted. It is true when
/// in doubt: if a candidate is purged, or if there are too many to read.
pub(crate) fn may_have_matched(
    view: &View,
    filters: &[Filter],
    events: &Positions,
) -> Result<bool> {
    let candidates = may_match(view, filters, events, &(0..u64::MAX))?;
    if candidates.len() > MAX_INSPECTED {
        return Ok(true);
    }
    let whole = view.without_tombstones();
    for position in candidates.iter() {
        let Some((nth, local)) = view.locate(position) else { return Ok(true) };
        let Some(part) = view.parts().get(nth) else { return Ok(true) };
        let may_be_purged = part.segment().header.is_compacted
            && (view.tombstones().redacted().contains(position) || part.removed()?.contains(local));
        if may_be_purged || borrowing(|| matches_at(&whole, position, filters))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Selects the events that may have matched by redacted tags, which the index of a compacted part has lost.
fn by_purged_tags(
    view: &View,
    part: &Part,
    filters: &[Filter],
    events: &RoaringBitmap,
) -> Result<RoaringBitmap> {
    let segment = part.segment();
    let mut found = RoaringBitmap::new();
    if !segment.header.is_compacted || events.is_empty() {
        return Ok(found);
    }
    let untagged = view.untagged_in(part) & events;
    for filter in
        filters.iter().filter(|filter| !untagged.is_empty() && filter.tags().next().is_some())
    {
        let rest = Filter { tags_any: None, tags_all: None, ..filter.clone() };
        let Candidates { sure, maybe } = part.candidates(&[rest], 0..part.count())?;
        found.extend(((sure | maybe) & &untagged).iter().filter(|local| {
            let mut lists = view.tombstones().redactions_of(part.base() + u64::from(*local));
            lists.any(|fields| filter.tags().any(|tag| redacts_tag(segment, fields, tag)))
        }));
    }
    Ok(found)
}

/// Positions within a view, as local numbers of a part. `None` if the part has none of them.
fn range_in(view: &View, part: &Part, positions: &Range<u64>) -> Option<Range<u32>> {
    let base = part.base();
    let start = positions.start.max(base);
    let end = positions.end.min(view.end()).min(base + u64::from(part.count()));
    (start < end).then(|| (start - base) as u32..(end - base) as u32)
}

/// Selects the events of a part that match any of the filters. Purged events can be ruled out only by their
/// entity.
fn matching_in(
    part: &Part,
    filters: &[Filter],
    range: Range<u32>,
    events: &RoaringBitmap,
) -> Result<Candidates> {
    if events.is_empty() {
        return Ok(Candidates::default());
    }
    let removed = part.removed()? & events;
    let left = events - &removed;
    let found = part.candidates(filters, range.clone())?;
    let mut matching = Candidates { sure: found.sure & &left, maybe: found.maybe & &left };
    if !removed.is_empty() {
        let possible = part.candidates(&by_entity(part, filters), range)?;
        matching.sure |= (possible.sure | possible.maybe) & removed;
    }
    Ok(matching)
}

/// Reduces filters to their entity conditions, extended to match the placeholders of purged names.
fn by_entity(part: &Part, filters: &[Filter]) -> Vec<Filter> {
    let store_id = part.segment().header.store_id;
    let nameless = |pattern: &Pattern| match pattern {
        Pattern::Exact(name) => Pattern::Exact(placeholder(store_id, name)),
        _ => Pattern::Prefix(PLACEHOLDER_START.to_owned()),
    };
    let entity = |patterns: &Vec<Pattern>| {
        patterns.iter().flat_map(|pattern| [pattern.clone(), nameless(pattern)]).collect()
    };
    // A limited token counts only events that are known to belong to its entities. A placeholder is
    // known by its full name, which the token or the filter may supply.
    let own = |within: &Restriction, filter: &Filter| {
        let patterns = within.entity.iter().flatten();
        let is_own = |one: &&Pattern| within.entity.is_some() && within.has_entity(one.prefix());
        let named = patterns.clone().chain(filter.entity.iter().flatten().filter(is_own));
        let placeholders = named.filter(|pattern| pattern.is_exact()).map(nameless);
        Arc::new(Restriction {
            entity: Some(patterns.cloned().chain(placeholders).collect()),
            scope: None,
        })
    };
    let only = |filter: &Filter| Filter {
        entity: filter.entity.as_ref().map(entity),
        within: filter.within.as_deref().map(|within| own(within, filter)),
        ..Filter::default()
    };
    filters.iter().map(only).collect()
}
