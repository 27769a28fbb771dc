//! Finds the entities whose state a deletion may destroy. Once events have expired, only snapshots
//! preserve their effect. Deleting an event inside such a snapshot invalidates it, and the state
//! cannot be rebuilt.

use std::collections::BTreeMap;

use hashbrown::HashMap;

use super::{CANCEL_CHECK_EVENTS, CancelCheck};
use crate::error::Result;
use crate::filter::Pattern;
use crate::format::record::KeptContent;
use crate::format::tombstone::Tombstone;
use crate::index::is_placeholder;
use crate::log::{TombstoneSet, View};
use crate::positions::Positions;
use crate::query::Subject;

/// The name of an entity, if it is known, and the oldest changed version of each of its facts.
type EntityChanges = (Option<String>, BTreeMap<String, u64>);

/// An entity that has expired events, and whose snapshots a deletion may invalidate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AtRisk {
    /// The entity's name.
    pub entity: String,
    /// For each fact, the oldest version that the deletion changes. Snapshots that include this
    /// version become invalid. The empty fact stands for purged events.
    pub changed: BTreeMap<String, u64>,
}

/// The events that `decision` hides, redacts or restores. `after` is the tombstone set with the
/// decision applied.
pub(crate) fn changed_by(view: &View, after: &TombstoneSet, decision: &Tombstone) -> Positions {
    let before = view.tombstones();
    let changed = decision.positions.iter().filter(|at| !after.has_same_removals(before, *at));
    Positions::from_sorted(changed)
}

/// Returns the entities of the `changed` events that have expired events according to `after`.
/// `subject` is the read that found the events. It may supply entity names that a compaction has
/// purged.
pub(crate) fn at_risk(
    view: &View,
    after: &TombstoneSet,
    changed: &Positions,
    subject: Option<&Subject>,
    cancel_check: CancelCheck<'_>,
) -> Result<Vec<AtRisk>> {
    let mut found: HashMap<[u64; 2], EntityChanges> = HashMap::new();
    for (nth, position) in (0_u64..).zip(changed.iter()) {
        if nth.is_multiple_of(CANCEL_CHECK_EVENTS) {
            cancel_check()?;
        }
        // Compaction retains enough records of purged events to identify their entities.
        let known = view.with_record_left(position, |segment, record| {
            let is_removed = record.kept == KeptContent::RetainedRecord;
            let fact =
                if is_removed { String::new() } else { segment.string(record.fact)?.into_owned() };
            Ok((segment.string(record.entity)?.into_owned(), fact, record.version))
        })?;
        let Some((name, fact, version)) = known else { continue };
        let (known, oldest) = found.entry(view.name_hash(&name)).or_default();
        oldest.entry(fact).or_insert(version);
        if known.is_none() && !is_placeholder(name.as_bytes()) {
            *known = Some(name);
        }
    }
    for name in subject.map_or_default(names_in) {
        if let Some((known, _)) = found.get_mut(&view.name_hash(name)) {
            *known = Some(name.to_owned());
        }
    }
    let mut at_risk = Vec::new();
    for (entity, changed) in found.into_values() {
        let Some(entity) = entity else { continue };
        let Some(head) = view.head_of(&entity)? else { continue };
        let hidden = view.newest_wanted(&entity, head, 0, |at| after.is_expired(at))?;
        at_risk.extend(hidden.map(|_| AtRisk { entity, changed }));
    }
    at_risk.sort_unstable_by(|one, other| one.entity.cmp(&other.entity));
    Ok(at_risk)
}

/// The entities that a subject names exactly.
fn names_in<'a>(subject: &'a Subject) -> Vec<&'a str> {
    let exact = |pattern: &'a Pattern| match pattern {
        Pattern::Exact(name) => Some(name.as_str()),
        _ => None,
    };
    match subject {
        Subject::Stream(entity) => vec![entity],
        Subject::Query(filters) => {
            let patterns = filters.iter().flat_map(|filter| filter.entity.iter().flatten());
            patterns.filter_map(exact).collect()
        }
        _ => Vec::new(),
    }
}
