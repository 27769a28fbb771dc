//! Checks whether a fold over a query would miss events that were lost to damage.

use std::ops::Range;

use super::EventRef;
use crate::error::Result;
use crate::filter::{Filter, admits};
use crate::log::View;

/// What a repair preserved of a lost event. `fact` is empty if fact, scope and tags are unknown,
/// and `entity` is empty if nothing is known.
#[derive(Debug, Default)]
struct Stub {
    entity: String,
    version: u64,
    fact: String,
    scope: String,
    tags: Vec<String>,
}

impl Stub {
    /// Whether the lost event may have matched `filter`. Its clock and content are unknown, and
    /// count as matching. If its fact is unknown too, the filter must select its entity or name
    /// nothing at all. Otherwise one lost event would block every state.
    fn matches(&self, filter: &Filter) -> bool {
        let Filter { entity, fact, scope, tags_any, tags_all, within, .. } = filter;
        // If the scope is unknown, only a restriction to entities can match.
        let is_within = within.as_ref().is_none_or(|own| {
            own.has_entity(&self.entity)
                && if self.fact.is_empty() {
                    own.entity.is_some()
                } else {
                    own.has_scope(&self.scope)
                }
        });
        if !is_within || !admits(entity.as_deref(), &self.entity) {
            return false;
        }
        if self.fact.is_empty() {
            let names_nothing =
                fact.is_none() && scope.is_none() && tags_any.is_none() && tags_all.is_none();
            return entity.is_some() || names_nothing;
        }
        admits(fact.as_deref(), &self.fact)
            && admits(scope.as_deref(), &self.scope)
            && tags_any.as_ref().is_none_or(|tags| tags.iter().any(|tag| self.tags.contains(tag)))
            && tags_all.iter().flatten().all(|tag| self.tags.contains(tag))
    }
}

/// The newest lost event in a range of positions that matches any of the filters, as far as its stub shows.
pub(crate) fn newest_lost(
    view: &View,
    filters: &[Filter],
    range: &Range<u64>,
) -> Result<Option<EventRef>> {
    let lost = view.lost();
    let in_range =
        lost.iter().filter(|position| range.contains(position) && *position < view.end());
    for position in in_range.collect::<Vec<_>>().into_iter().rev() {
        let stub = view.with_record_left(position, |segment, record| {
            let text = |reference| segment.string(reference).map(String::from);
            Ok(Stub {
                entity: text(record.entity)?,
                version: record.version,
                fact: text(record.fact)?,
                scope: text(record.scope)?,
                tags: record.tags().map(text).collect::<Result<_>>()?,
            })
        })?;
        let stub = stub.unwrap_or_default();
        if filters.is_empty() || filters.iter().any(|filter| stub.matches(filter)) {
            return Ok(Some(EventRef { position, entity: stub.entity, version: stub.version }));
        }
    }
    Ok(None)
}
