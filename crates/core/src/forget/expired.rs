//! Finds events that a state lacks, because a retention rule has hidden them.

use super::hider::{Hider, StateNeeds};
use crate::error::Result;
use crate::filter::{Filter, Pattern};
use crate::fs::wait_policy;
use crate::index::{EntityEntry, LOST, Part};
use crate::log::View;
use crate::positions::Positions;

/// Events of an entity that are looked at together.
const POSTINGS_AT_ONCE: u32 = 256;

/// The newest version of an entity, from `first_version` on, that only retention rules hide and that a
/// state needs.
pub(crate) fn newest_needed(
    view: &View,
    entity: &str,
    first_version: u64,
    needs: &StateNeeds,
) -> Result<Option<u64>> {
    let forgotten = view.forgotten();
    let rules = forgotten.expired_by().filter(|(rule, _)| needs.concern(&Hider::parse(rule)));
    let sets: Vec<&Positions> = rules.map(|(_, events)| events).collect();
    if sets.is_empty() {
        return Ok(None);
    }
    let Some(head) = view.head_of(entity)? else { return Ok(None) };
    let is_hidden = |at| forgotten.is_expired(at) && sets.iter().any(|events| events.contains(at));
    let Some(facts) = &needs.facts else {
        let found = view.newest_wanted(entity, head, first_version, is_hidden)?;
        return Ok(found.map(|head| head.version));
    };
    for found in view.parts_of(entity, head.position) {
        let (nth, entry) = found?;
        let Some(part) = view.parts().get(nth) else { continue };
        let newest = newest_of_facts(view, part, (entity, &entry), facts, &is_hidden)?;
        if let Some(position) = newest {
            let version = view.with_record(position, |_, record| Ok(record.version))?;
            return Ok(Some(version).filter(|version| *version >= first_version));
        }
        if entry.first_version <= first_version {
            break;
        }
    }
    Ok(None)
}

/// The position of the newest event of an entity in a part that is hidden and has one of some facts.
fn newest_of_facts(
    view: &View,
    part: &Part,
    (entity, entry): (&str, &EntityEntry),
    facts: &[String],
    is_hidden: &dyn Fn(u64) -> bool,
) -> Result<Option<u64>> {
    let position = |local: u32| part.base() + u64::from(local);
    let named = Filter {
        entity: Some(vec![Pattern::Exact(entity.to_owned())]),
        fact: Some(facts.to_vec()),
        ..Filter::default()
    };
    let known = part.candidates(&[named], 0..part.count())?.sure;
    let known = known.iter().rev().map(position);
    let newest = known.filter(|at| *at < view.end()).find(|at| is_hidden(*at));
    // Indexes do not have the facts of events that a compaction has removed, but their records do.
    let removed = part.removed()?;
    let mut end = if removed.is_empty() { 0 } else { view.count_in_view(part, entry)? };
    while end > 0 {
        wait_policy::check_allowance()?;
        let start = end.saturating_sub(POSTINGS_AT_ONCE);
        for local in part.postings(entry, start..end)?.into_iter().rev() {
            let at = position(local);
            if newest.is_some_and(|newest| at < newest) {
                return Ok(newest);
            }
            let is_gone = local != LOST && removed.contains(local) && is_hidden(at);
            // An older version has left no fact, so it may be any.
            if is_gone && view.fact_at(at)?.is_none_or(|fact| facts.contains(&fact)) {
                return Ok(Some(at));
            }
        }
        end = start;
    }
    Ok(newest)
}
