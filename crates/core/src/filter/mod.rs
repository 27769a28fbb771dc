//! Filters select events by their four coordinates (entity, fact, scope and clock), tags, id and JSON content.
//!
//! Queries, followers and append conditions all use the same `Filter` type. Indexes answer as much of a filter
//! as they can, and `Filter::matches` decides the rest from the event's record.

mod glob;
mod packed;
mod restriction;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::json::JsonMatch;

pub use glob::Glob;
pub use restriction::Restriction;
pub(crate) use restriction::{METADATA_PREFIX, UNOWNED_PREFIXES};

/// A condition on a string coordinate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pattern {
    /// Exactly this string.
    Exact(String),
    /// Every string with this prefix.
    Prefix(String),
    /// This scope and everything below it.
    Below(String),
    /// The strings that a glob matches.
    Glob(Box<Glob>),
}

impl<T: Into<String>> From<T> for Pattern {
    fn from(exact: T) -> Self {
        Self::Exact(exact.into())
    }
}

impl Pattern {
    /// Parses an entity pattern. A trailing `*` makes it a prefix.
    pub fn entity(text: &str) -> Self {
        match text.strip_suffix('*') {
            Some(prefix) => Self::Prefix(prefix.to_owned()),
            None => Self::Exact(text.to_owned()),
        }
    }

    /// Parses a scope pattern: `a/*` matches `a` and everything below it, and `*` matches everything. Returns
    /// `None` for any other trailing `*`, because a plain prefix would also match unrelated scopes
    /// (`org:acme*` would match `org:acme2`).
    pub fn scope(text: &str) -> Option<Self> {
        if text == "*" {
            return Some(Self::Prefix(String::new()));
        }
        match text.strip_suffix("/*") {
            Some(parent) => Some(Self::Below(parent.to_owned())),
            None => (!text.ends_with('*')).then(|| Self::Exact(text.to_owned())),
        }
    }

    /// Whether the pattern matches one string only.
    pub(crate) fn is_exact(&self) -> bool {
        matches!(self, Self::Exact(_))
    }

    /// Whether the pattern matches every string that is not empty.
    pub(crate) fn matches_all(&self) -> bool {
        match self {
            Self::Prefix(prefix) => prefix.is_empty(),
            Self::Glob(glob) => glob.matches_all(),
            Self::Exact(_) | Self::Below(_) => false,
        }
    }

    /// Whether the pattern matches a string.
    pub fn matches(&self, text: &str) -> bool {
        match self {
            Self::Exact(exact) => text == exact,
            Self::Prefix(prefix) => text.starts_with(prefix.as_str()),
            Self::Below(parent) => text
                .strip_prefix(parent.as_str())
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
            Self::Glob(glob) => glob.matches(text),
        }
    }

    /// The literal prefix that all matching strings share.
    pub(crate) fn prefix(&self) -> &str {
        match self {
            Self::Exact(text) | Self::Prefix(text) | Self::Below(text) => text,
            Self::Glob(glob) => glob.prefix(),
        }
    }
}

/// A range of clocks, compared bytewise.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClockRange {
    /// Lowest clock, inclusive.
    pub from: Option<Vec<u8>>,
    /// Highest clock, inclusive.
    pub to: Option<Vec<u8>>,
    /// Upper bound, exclusive.
    pub before: Option<Vec<u8>>,
}

impl ClockRange {
    /// Whether the range contains a clock.
    pub fn contains(&self, clock: &[u8]) -> bool {
        self.from.as_deref().is_none_or(|from| clock >= from) && self.is_below_end(clock)
    }

    /// Whether a zone from `min` to `max` overlaps the range.
    pub(crate) fn overlaps(&self, min: &[u8], max: &[u8]) -> bool {
        self.from.as_deref().is_none_or(|from| max >= from) && self.is_below_end(min)
    }

    fn is_below_end(&self, clock: &[u8]) -> bool {
        self.to.as_deref().is_none_or(|to| clock <= to)
            && self.before.as_deref().is_none_or(|before| clock < before)
    }
}

/// An event matches a filter if it satisfies every field that is set. Apart from `tags_all`, a list needs only
/// one of its items to match. An empty list matches nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// Entities.
    pub entity: Option<Vec<Pattern>>,
    /// Facts.
    pub fact: Option<Vec<Pattern>>,
    /// Scopes.
    pub scope: Option<Vec<Pattern>>,
    /// Range of clocks.
    pub clock: Option<ClockRange>,
    /// At least one of these tags.
    pub tags_any: Option<Vec<String>>,
    /// All of these tags.
    pub tags_all: Option<Vec<String>>,
    /// Members of a JSON payload.
    pub payload: Option<JsonMatch>,
    /// Members of JSON metadata.
    pub metadata: Option<JsonMatch>,
    /// Ids.
    pub id: Option<BTreeSet<[u8; 16]>>,
    /// The caller's restriction, which the event must also satisfy. It is encoded with the read or append, not
    /// with the filter.
    pub within: Option<Arc<Restriction>>,
}

/// The parts of an event that a filter checks.
#[derive(Debug)]
pub(crate) struct Coordinates<'a, T> {
    pub(crate) entity: &'a str,
    pub(crate) fact: &'a str,
    pub(crate) scope: &'a str,
    pub(crate) clock: &'a [u8],
    pub(crate) id: &'a [u8; 16],
    pub(crate) tags: &'a [T],
    /// The payload, if its content type is JSON.
    pub(crate) payload: Option<&'a [u8]>,
    /// The metadata, if it was stored as JSON.
    pub(crate) metadata: Option<&'a [u8]>,
}

impl Filter {
    /// Whether an event satisfies every coordinate.
    pub(crate) fn matches<T: AsRef<str>>(&self, event: &Coordinates<'_, T>) -> bool {
        let tagged = |tag: &String| event.tags.iter().any(|have| have.as_ref() == tag);
        let has = |wanted: &JsonMatch, json: Option<&[u8]>| json.is_some_and(|j| wanted.matches(j));
        self.entities().all(|patterns| admits(Some(patterns), event.entity))
            && (!event.entity.starts_with('$')
                || self.overreaching().is_none_or(|within| within.has_entity(event.entity)))
            && admits(self.fact.as_deref(), event.fact)
            && self.scopes().all(|patterns| admits(Some(patterns), event.scope))
            && self.id.as_ref().is_none_or(|ids| ids.contains(event.id))
            && self.clock.as_ref().is_none_or(|range| range.contains(event.clock))
            && self.tags_any.as_ref().is_none_or(|tags| tags.iter().any(tagged))
            && self.tags_all.as_ref().is_none_or(|tags| !tags.is_empty() && tags.iter().all(tagged))
            && self.metadata.as_ref().is_none_or(|wanted| has(wanted, event.metadata))
            && self.payload.as_ref().is_none_or(|wanted| has(wanted, event.payload))
    }

    /// The lists of patterns that the entity has to match: the filter's own, and that of its restriction.
    pub(crate) fn entities(&self) -> impl Iterator<Item = &[Pattern]> {
        let within = self.within.as_ref().and_then(|within| within.entity.as_deref());
        self.entity.as_deref().into_iter().chain(within)
    }

    /// The filter's restriction, if matching the restriction's patterns is not enough to enforce it.
    pub(crate) fn overreaching(&self) -> Option<&Restriction> {
        self.within.as_deref().filter(|within| within.is_overreaching())
    }

    /// The lists of patterns that the scope has to match.
    pub(crate) fn scopes(&self) -> impl Iterator<Item = &[Pattern]> {
        let within = self.within.as_ref().and_then(|within| within.scope.as_deref());
        self.scope.as_deref().into_iter().chain(within)
    }

    /// Whether the filter checks what only the record can decide: payload, metadata and id.
    pub(crate) fn reads_content(&self) -> bool {
        self.payload.is_some() || self.metadata.is_some() || self.id.is_some()
    }

    /// Whether names and tags alone decide which events match.
    pub(crate) fn has_only_names(&self) -> bool {
        self.clock.is_none() && !self.reads_content()
    }

    /// The tags that the filter names.
    pub(crate) fn tags(&self) -> impl Iterator<Item = &String> {
        self.tags_any.iter().chain(&self.tags_all).flatten()
    }

    /// Number of exact names and tags in the filter. `None` if it has a pattern that can match more than one
    /// name. With `counts_prefixes`, a prefix of entities counts as one name.
    pub(crate) fn exact_strings(&self, counts_prefixes: bool) -> Option<usize> {
        let is_counted = |pattern: &Pattern| match pattern {
            Pattern::Prefix(_) => counts_prefixes && self.overreaching().is_none(),
            _ => pattern.is_exact(),
        };
        let entities = || self.entities().flatten();
        let others = || self.scopes().chain(self.fact.as_deref()).flatten();
        (entities().all(is_counted) && others().all(Pattern::is_exact))
            .then(|| entities().count() + others().count() + self.tags().count())
    }

    /// Number of tags and exact entity names in the filter. `None` if it has neither.
    pub(crate) fn selecting_strings(&self) -> Option<usize> {
        let tags = self.tags().count();
        let entities = self.entity.as_ref().filter(|all| all.iter().all(Pattern::is_exact));
        (tags > 0 || entities.is_some()).then(|| tags + entities.map_or(0, Vec::len))
    }
}

/// Whether a name matches any of the patterns. `None` accepts every name.
pub(crate) fn admits(patterns: Option<&[Pattern]>, name: &str) -> bool {
    patterns.is_none_or(|patterns| patterns.iter().any(|pattern| pattern.matches(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Reader;
    use crate::error::FilterField;

    #[test]
    fn a_scope_pattern_matches_the_scope_and_all_below_it_but_no_neighbour() {
        let below = Pattern::scope("org:acme/*").unwrap();
        assert!(below.matches("org:acme"));
        assert!(below.matches("org:acme/team:eng"));
        assert!(below.matches("org:acme//x"));
        assert!(!below.matches("org:acme2"));
        assert!(!below.matches("org"));
        assert_eq!(Pattern::scope("org:acme*"), None);
        assert!(Pattern::scope("*").unwrap().matches(""));
        assert!(Pattern::scope("org:acme").unwrap().matches("org:acme"));
        assert!(!Pattern::scope("org:acme").unwrap().matches("org:acme/team"));
    }

    #[test]
    fn an_entity_pattern_is_a_prefix_if_it_ends_in_a_star() {
        assert!(Pattern::entity("user:*").matches("user:1"));
        assert!(!Pattern::entity("user:*").matches("users"));
        assert!(Pattern::entity("*").matches("anything"));
    }

    #[test]
    fn a_filter_reads_back_as_it_was_packed() {
        let filter = Filter {
            entity: Some(vec![Pattern::Exact("a".into()), Pattern::Prefix("b".into())]),
            fact: Some(vec![Pattern::glob("*a?").unwrap(), "b".into()]),
            id: Some([[7; 16]].into()),
            within: None,
            scope: Some(vec![Pattern::Below("c".into())]),
            clock: Some(ClockRange { from: Some(vec![1]), to: None, before: Some(vec![2]) }),
            tags_any: Some(vec!["t".into()]),
            tags_all: None,
            payload: Some(JsonMatch::parse(r#"{"a":1}"#, FilterField::Payload).unwrap()),
            metadata: Some(JsonMatch::parse(r#"{"b":["c",null]}"#, FilterField::Metadata).unwrap()),
        };
        let mut out = Vec::new();
        filter.encode(&mut out);
        assert_eq!(Filter::decode(&mut Reader::new(&out)).unwrap(), filter);
        for cut in 0..out.len() {
            assert!(Filter::decode(&mut Reader::new(&out[..cut])).is_err());
        }
    }
}
