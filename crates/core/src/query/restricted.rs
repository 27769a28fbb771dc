//! Applies a token's restriction to reads that do not use filters.

use crate::error::Result;
use crate::filter::Restriction;
use crate::index::EntityHead;
use crate::log::View;

/// Whether the event at a position is known to have one of a restriction's scopes.
pub(super) fn is_in_scope(view: &View, position: u64, within: &Restriction) -> Result<bool> {
    if within.scope.is_none() {
        return Ok(true);
    }
    let has_scope = view.with_outline(position, |segment, outline| {
        outline.scope.map_or(Ok(false), |scope| Ok(within.has_scope(&segment.string(scope)?)))
    })?;
    Ok(has_scope == Some(true))
}

/// Like [`View::newest_up_to`], among the events within a restriction.
pub(super) fn newest_within(
    view: &View,
    entity: &str,
    head: EntityHead,
    within: Option<&Restriction>,
) -> Result<Option<EntityHead>> {
    let Some(within) = within else { return view.newest_up_to(entity, head) };
    if !within.has_entity(entity) {
        return Ok(None);
    }
    // An error ends the search.
    let failure = std::cell::Cell::new(None);
    let newest = view.newest_wanted(entity, head, 0, |position| {
        !view.hides(position)
            && is_in_scope(view, position, within)
                .map_err(|error| failure.set(Some(error)))
                .unwrap_or(true)
    });
    failure.take().map_or(newest, Err)
}
