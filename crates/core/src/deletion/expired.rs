//! Checks whether a fold over an entity would miss events that have expired or were lost to damage.

use std::ops::Range;

use crate::error::Result;
use crate::filter::{Filter, Pattern};
use crate::fs::wait_policy;
use crate::index::{EntityEntry, LOST, Part};
use crate::log::{ExpiryRule, StateNeeds, View};
use crate::positions::Positions;

/// Events of an entity that are checked in one batch.
const POSTINGS_AT_ONCE: u32 = 256;

/// Returns the newest expired or lost version that a state needs, at or after `first_version` and
/// before the position `end`. An event that was purged without a record counts if the state might
/// need it.
pub(crate) fn newest_needed(
    view: &View,
    entity: &str,
    (first_version, end): (u64, u64),
    needs: &StateNeeds,
) -> Result<Option<u64>> {
    let tombstones = view.tombstones();
    let rules =
        tombstones.expired_by().filter(|(rule, _)| needs.may_need(&ExpiryRule::parse(rule)));
    let stubs = Some(&tombstones.lost).filter(|lost| !lost.is_empty());
    let sets: Vec<&Positions> = rules.map(|(_, events)| events).chain(stubs).collect();
    if sets.is_empty() {
        return Ok(None);
    }
    let is_hidden = |at| tombstones.is_expired(at) && sets.iter().any(|events| events.contains(at));
    let newest = |view: &View| newest_with_record(view, entity, first_version, needs, &is_hidden);
    let found = newest(&view.cut(end))?;
    if found.is_some() || end >= view.end() || !view.is_thinned() {
        return Ok(found);
    }
    // Compaction retains the record of the newest needed event, so only earlier versions can be
    // needed and lack a record.
    let Some(last) = newest(view)? else { return Ok(None) };
    newest_missing(view, entity, first_version..last, end, &is_hidden)
}

/// Returns the newest of the `wanted` versions that has no record, and might be a hidden event
/// before the position `end`.
fn newest_missing(
    view: &View,
    entity: &str,
    wanted: Range<u64>,
    end: u64,
    is_hidden: &dyn Fn(u64) -> bool,
) -> Result<Option<u64>> {
    let Some(head) = view.head_of(entity)? else { return Ok(None) };
    // Version and position of the record after the one that is being checked.
    let mut next = (head.version, head.position);
    for found in view.parts_of(entity, head.position) {
        let (nth, entry) = found?;
        let Some(part) = view.parts().get(nth) else { continue };
        let versions = part.versions(&entry)?;
        for rank in (0..view.count_in_view(part, &entry)?).rev() {
            let version = versions.at(rank);
            let missing = version + 1..next.0.min(wanted.end);
            next.0 = version;
            if missing.is_empty() && rank > 0 && !versions.has_gap_before(rank) {
                continue;
            }
            wait_policy::check_allowance()?;
            let Some(local) = part.posting(&entry, rank)? else { continue };
            let position = part.base() + u64::from(local);
            if !missing.is_empty() {
                let (purged, is_any) = purged_in(view, position + 1..next.1.min(end), is_hidden)?;
                let newest = (missing.end - 1).min(version + purged);
                if is_any && newest >= wanted.start {
                    return Ok(Some(newest));
                }
            }
            if version <= wanted.start {
                return Ok(None);
            }
            next.1 = position;
        }
    }
    Ok(None)
}

/// Counts the events in `positions` that have no record, and reports whether any of them is hidden.
fn purged_in(
    view: &View,
    positions: Range<u64>,
    is_hidden: &dyn Fn(u64) -> bool,
) -> Result<(u64, bool)> {
    let (mut count, mut is_any) = (0, false);
    for part in view.parts() {
        let base = part.base();
        let local = |at: u64| at.saturating_sub(base).min(part.count().into()) as u32;
        let own = local(positions.start)..local(positions.end);
        if !own.is_empty() {
            let purged = part.purged()?;
            count += purged.range_cardinality(own.clone());
            is_any = is_any || purged.range(own).any(|local| is_hidden(base + u64::from(local)));
        }
    }
    Ok((count, is_any))
}

/// The newest version that a state needs, among the hidden events that have a record.
fn newest_with_record(
    view: &View,
    entity: &str,
    first_version: u64,
    needs: &StateNeeds,
    is_hidden: &dyn Fn(u64) -> bool,
) -> Result<Option<u64>> {
    let Some(head) = view.head_of(entity)? else { return Ok(None) };
    let Some(facts) = &needs.facts else {
        let found = view.newest_wanted(entity, head, first_version, is_hidden)?;
        return Ok(found.map(|head| head.version));
    };
    for found in view.parts_of(entity, head.position) {
        let (nth, entry) = found?;
        let Some(part) = view.parts().get(nth) else { continue };
        let newest = newest_of_facts(view, part, (entity, &entry), facts, is_hidden)?;
        if let Some(position) = newest {
            let version = view.with_outline(position, |_, outline| Ok(outline.version))?;
            return Ok(version.filter(|version| *version >= first_version));
        }
        if entry.first_version <= first_version {
            break;
        }
    }
    Ok(None)
}

/// The position of the entity's newest hidden event in `part` that has one of `facts`.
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
        fact: Some(facts.iter().map(Pattern::from).collect()),
        ..Filter::default()
    };
    let known = part.candidates(&[named], 0..part.count())?.sure;
    let known = known.iter().rev().map(position);
    let newest = known.filter(|at| *at < view.end()).find(|at| is_hidden(*at));
    // Indexes do not list the facts of purged events, so read their retained records.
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
            let is_purged = local != LOST && removed.contains(local) && is_hidden(at);
            // Older releases did not retain the fact. An unknown fact counts as a match.
            if is_purged && view.fact_at(at)?.is_none_or(|fact| facts.contains(&fact)) {
                return Ok(Some(at));
            }
        }
        end = start;
    }
    Ok(newest)
}
