//! Finds the events that a follower missed because a retention rule expired them before it reached them.

use std::ops::Range;

use hashbrown::HashMap;

use super::hit::matches_at;
use super::matching::may_match;
use crate::error::Result;
use crate::filter::{Filter, admits};
use crate::log::{ExpiryRule, View};
use crate::positions::Positions;

/// The events in a range that match any of the filters and are hidden only by retention rules. For purged
/// events, only the entity, its kind and the fact are known, so only those are matched.
pub(crate) fn missed(view: &View, filters: &[Filter], range: &Range<u64>) -> Result<Positions> {
    let tombstones = view.tombstones();
    if tombstones.expired.is_empty() {
        return Ok(Positions::default());
    }
    let mut found = may_match(view, filters, &tombstones.expired, range)?;
    if found.is_empty() {
        return Ok(found);
    }
    let mut missed = Positions::default();
    for (rule, events) in tombstones.expired_by() {
        let rule = ExpiryRule::parse(rule);
        if filters.iter().all(|filter| rule.may_overlap(filter)) {
            continue;
        }
        let own = found.common(events);
        found.remove(&own);
        let rest: Vec<Filter> =
            filters.iter().filter(|filter| rule.may_overlap(filter)).cloned().collect();
        if !rest.is_empty() {
            missed.add(&among(view, &rest, &may_match(view, &rest, &own, range)?, range)?);
        }
    }
    missed.add(&among(view, filters, &found, range)?);
    Ok(missed)
}

/// Narrows down `found`, the expired events that the indexes cannot rule out.
fn among(
    view: &View,
    filters: &[Filter],
    found: &Positions,
    range: &Range<u64>,
) -> Result<Positions> {
    let tombstones = view.tombstones();
    let is_known_by_index =
        !filters.iter().any(|filter| filter.reads_content() || filter.clock.is_some());
    let names_facts = filters.iter().any(|filter| filter.fact.is_some());
    let mut purged_by_fact: HashMap<String, Vec<u64>> = HashMap::new();
    let mut missed = Vec::new();
    for part in view.parts().iter().filter(|_| !found.is_empty()) {
        let base = part.base();
        let own = found.locals(&(base..base + u64::from(part.count())));
        if own.is_empty() {
            continue;
        }
        let removed = part.removed()?;
        for (local, position) in own.iter().map(|local| (local, base + u64::from(local))) {
            if !tombstones.is_expired(position) {
                continue;
            }
            if !removed.contains(local) {
                if is_known_by_index || matches_at(view, position, filters)? {
                    missed.push(position);
                }
                continue;
            }
            let fact = if names_facts { view.fact_at(position)? } else { None };
            match fact {
                Some(fact) => purged_by_fact.entry(fact).or_default().push(position),
                // Older releases did not keep the fact of a purged event, so assume that it matches.
                None => missed.push(position),
            }
        }
    }
    let mut missed = Positions::from_sorted(missed.into_iter());
    // The entity and the fact must match in the same filter.
    for (fact, purged) in purged_by_fact {
        let purged = Positions::from_sorted(purged.into_iter());
        let with_fact: Vec<Filter> =
            filters.iter().filter(|one| admits(one.fact.as_deref(), &fact)).cloned().collect();
        if with_fact.len() == filters.len() {
            missed.add(&purged);
        } else if !with_fact.is_empty() {
            missed.add(&may_match(view, &with_fact, &purged, range)?);
        }
    }
    Ok(missed)
}
