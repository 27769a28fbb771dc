//! Finds the events that a follower missed because a retention rule expired them before it reached them.

use std::ops::Range;

use super::hit::matches_at;
use super::matching::may_match;
use crate::error::Result;
use crate::filter::{Filter, admits};
use crate::log::View;
use crate::positions::Positions;

/// The events in a range that match any of the filters and are hidden only by retention rules. For purged
/// events, only the entity and the fact are known, so only those are matched.
pub(crate) fn missed(view: &View, filters: &[Filter], range: &Range<u64>) -> Result<Positions> {
    let tombstones = view.tombstones();
    if tombstones.expired.is_empty() {
        return Ok(Positions::default());
    }
    let found = may_match(view, filters, &tombstones.expired, range)?;
    let is_known_by_index =
        !filters.iter().any(|filter| filter.reads_content() || filter.clock.is_some());
    let facts: Option<Vec<_>> = filters.iter().map(|filter| filter.fact.as_ref()).collect();
    let facts = facts.filter(|_| !filters.is_empty());
    let mut missed = Vec::new();
    for part in view.parts().iter().filter(|_| !found.is_empty()) {
        let base = part.base();
        let own = found.locals(&(base..base + u64::from(part.count())));
        if own.is_empty() {
            continue;
        }
        let removed = part.removed()?;
        for (local, position) in own.iter().map(|local| (local, base + u64::from(local))) {
            let matches = if !removed.contains(local) {
                is_known_by_index || matches_at(view, position, filters)?
            } else if let Some(facts) = &facts {
                // Older releases did not keep the fact of a purged event, so assume that it matches.
                let fact = view.fact_at(position)?;
                fact.is_none_or(|fact| facts.iter().any(|names| admits(Some(names), &fact)))
            } else {
                true
            };
            if matches && tombstones.is_expired(position) {
                missed.push(position);
            }
        }
    }
    Ok(Positions::from_sorted(missed.into_iter()))
}
