//! The entities and scopes to which a caller is limited.
//!
//! Matching a pattern is not enough to own an entity. The metadata stream `$$name` belongs only to a token that can
//! see all events of `name`, and the store's internal entities belong to no tenant.

use std::sync::Arc;

use super::{Filter, Pattern, admits};
use crate::codec::Reader;
use crate::error::Result;

/// The prefix of an entity that holds a stream's metadata.
pub(crate) const METADATA_PREFIX: &str = "$$";

/// Prefixes of entities that belong to no tenant: consumer entities, their metadata streams, and metadata streams
/// of metadata streams.
pub(crate) const UNOWNED_PREFIXES: [&str; 3] = ["$consumer/", "$$$consumer/", "$$$$"];

/// The events that a caller with a limited token can see.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restriction {
    /// The permitted entities, or `None` for all.
    pub entity: Option<Vec<Pattern>>,
    /// The permitted scopes, or `None` for all.
    pub scope: Option<Vec<Pattern>>,
}

impl Restriction {
    /// Decodes a packed restriction, and puts it in canonical form: patterns are sorted, redundant
    /// ones are removed, and those for metadata streams come last.
    pub fn unpack(packed: &[u8]) -> Result<Arc<Self>> {
        Self::decode(&mut Reader::new(packed))
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Arc<Self>> {
        let Self { mut entity, mut scope } = Self::decode_patterns(reader)?;
        if let Some(patterns) = &mut scope {
            make_canonical(patterns);
        }
        if let Some(patterns) = &mut entity {
            patterns.retain(|one| !is_metadata(one.prefix()) && !is_unowned(one.prefix()));
            make_canonical(patterns);
            // A caller limited by scope may see only part of a stream, so it does not own the stream's metadata.
            if scope.is_none() {
                let metadata: Vec<Pattern> = patterns.iter().filter_map(of_metadata).collect();
                patterns.extend(metadata);
            }
        }
        Ok(Arc::new(Self { entity, scope }))
    }

    /// Whether the restriction permits an entity.
    #[must_use]
    pub fn has_entity(&self, entity: &str) -> bool {
        let patterns = self.entity.as_deref();
        let has_owner = |stream| self.scope.is_none() && admits(patterns, stream);
        !is_unowned(entity)
            && admits(patterns, entity)
            && entity.strip_prefix(METADATA_PREFIX).is_none_or(has_owner)
    }

    pub(crate) fn has_scope(&self, scope: &str) -> bool {
        admits(self.scope.as_deref(), scope)
    }

    /// Whether the patterns can match events that [`Restriction::has_entity`] rejects, as `*` does.
    pub(crate) fn is_overreaching(&self) -> bool {
        let may_reach = |pattern: &Pattern| {
            let start = pattern.prefix();
            !pattern.is_exact() && UNOWNED_PREFIXES.iter().any(|prefix| prefix.starts_with(start))
        };
        self.entity.as_ref().is_none_or(|patterns| patterns.iter().any(may_reach))
    }

    /// The entity patterns, excluding those for metadata streams.
    pub(crate) fn streams(&self) -> impl Iterator<Item = &Pattern> {
        self.entity.iter().flatten().filter(|one| !is_metadata(one.prefix()))
    }

    /// The entity patterns for metadata streams.
    pub(crate) fn metadata_streams(&self) -> Vec<Pattern> {
        self.entity.iter().flatten().filter(|one| is_metadata(one.prefix())).cloned().collect()
    }

    /// An ordinary filter with the same patterns.
    pub(crate) fn patterns(&self) -> Filter {
        Filter { entity: self.entity.clone(), scope: self.scope.clone(), ..Filter::default() }
    }

    /// A filter that matches every permitted event.
    pub(crate) fn filter(self: &Arc<Self>) -> Filter {
        Filter { within: Some(Arc::clone(self)), ..Filter::default() }
    }

    /// Limits filters to the events within the restriction.
    pub(crate) fn narrow(self: &Arc<Self>, filters: &mut [Filter]) {
        for filter in filters {
            // Other tenants' records must not be read at all, because timing or a corruption error would reveal
            // that they exist.
            if let Some(patterns) = &mut filter.entity {
                patterns.retain(|one| !one.is_exact() || self.has_entity(one.prefix()));
            }
            filter.within = Some(Arc::clone(self));
        }
    }
}

fn is_metadata(entity: &str) -> bool {
    entity.starts_with(METADATA_PREFIX)
}

fn is_unowned(entity: &str) -> bool {
    entity.starts_with('$') && UNOWNED_PREFIXES.iter().any(|prefix| entity.starts_with(prefix))
}

/// The pattern for the metadata of the streams that a pattern matches; `None` if a glob would get too long.
fn of_metadata(pattern: &Pattern) -> Option<Pattern> {
    let prefixed = |text: &str| [METADATA_PREFIX, text].concat();
    match pattern {
        Pattern::Exact(name) => Some(Pattern::Exact(prefixed(name))),
        Pattern::Prefix(prefix) => Some(Pattern::Prefix(prefixed(prefix))),
        Pattern::Below(parent) => Some(Pattern::Below(prefixed(parent))),
        Pattern::Glob(glob) => Pattern::glob(&prefixed(glob.source())).ok(),
    }
}

/// Sorts patterns and removes redundant ones. Idempotency keys are stored under the result, so this function's
/// output must never change.
fn make_canonical(patterns: &mut Vec<Pattern>) {
    fn order(pattern: &Pattern) -> (&str, u8, &str) {
        let (rank, source) = match pattern {
            Pattern::Prefix(_) => (0, ""),
            Pattern::Below(_) => (1, ""),
            Pattern::Exact(_) => (2, ""),
            Pattern::Glob(glob) => (3, glob.source()),
        };
        (pattern.prefix(), rank, source)
    }
    if patterns.len() < 2 {
        return;
    }
    patterns.sort_by(|one, other| order(one).cmp(&order(other)));
    // After sorting, the patterns that a prefix covers come directly after it.
    patterns.dedup_by(|next, kept| next == kept || covers(kept, next));
    // Parent scopes need a separate pass, because `a-b` sorts between `a/*` and `a/b`.
    let parents: Vec<Pattern> =
        patterns.iter().filter(|one| matches!(one, Pattern::Below(_))).cloned().collect();
    patterns.retain(|one| !parents.iter().any(|parent| parent != one && covers(parent, one)));
}

/// Whether a prefix or a parent scope matches all that another pattern does.
fn covers(wide: &Pattern, other: &Pattern) -> bool {
    match (wide, other.prefix().strip_prefix(wide.prefix())) {
        (Pattern::Prefix(_), Some(_)) => true,
        (Pattern::Below(_), Some(rest)) => {
            rest.starts_with('/') || (rest.is_empty() && other.is_exact())
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn canonical(entity: Option<Vec<Pattern>>, scope: Option<Vec<Pattern>>) -> Arc<Restriction> {
        Restriction::unpack(&Restriction { entity, scope }.pack()).unwrap()
    }

    fn patterns() -> impl Strategy<Value = Vec<Pattern>> {
        let one = prop_oneof![
            "[a/$-]{0,3}".prop_map(Pattern::Exact),
            "[a/$-]{0,3}".prop_map(Pattern::Prefix),
            "[a/$-]{0,3}".prop_map(Pattern::Below),
            "[a/$*?]{0,4}".prop_map(|glob| Pattern::glob(&glob).unwrap()),
        ];
        prop::collection::vec(one, 0..5)
    }

    proptest! {
        #![proptest_config(crate::seeded::cases(2000))]

        #[test]
        fn the_canonical_form_has_the_same_streams_and_their_metadata(
            given in patterns(),
            name in "[a/$-]{1,4}",
        ) {
            let own = canonical(Some(given.clone()), None);
            let stream = name.strip_prefix("$$").unwrap_or(&name);
            let expected = !is_metadata(stream) && admits(Some(&given), stream);
            prop_assert_eq!(own.has_entity(&name), expected);
            // Indexes use only the patterns, unless the restriction is overreaching.
            prop_assert!(own.is_overreaching() || admits(own.entity.as_deref(), &name) == expected);
            prop_assert_eq!(canonical(None, Some(given.clone())).has_scope(&name), admits(Some(&given), &name));
            let shuffled = given.iter().rev().chain(&given).cloned().collect();
            prop_assert_eq!(&canonical(Some(shuffled), None), &own);
            prop_assert_eq!(&Restriction::unpack(&own.pack()).unwrap(), &own);
        }
    }
}
