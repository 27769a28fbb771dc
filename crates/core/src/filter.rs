//! Filters: conditions on the four coordinates, the tags and the JSON of an event.

use crate::codec::{Reader, put_bytes32, put_u32};
use crate::error::{Argument, Error, FilterField, Result, too_many};
use crate::json::JsonMatch;
use crate::layouts::{filter_has, pattern_kind, range_has};
use crate::limits::FILTER_MAX_ITEMS;

/// A condition on a string coordinate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pattern {
    /// Exactly this string.
    Exact(String),
    /// Every string with this prefix.
    Prefix(String),
    /// This scope and everything below it.
    Below(String),
}

impl Pattern {
    /// Reads an entity pattern: a trailing `*` makes a prefix.
    pub fn entity(text: &str) -> Self {
        match text.strip_suffix('*') {
            Some(prefix) => Self::Prefix(prefix.to_owned()),
            None => Self::Exact(text.to_owned()),
        }
    }

    /// Reads a scope pattern: `a/*` is `a` and everything below it, `*` is everything. Any other
    /// trailing `*` gives `None`, because a prefix of bytes would take in neighbours (`org:acme*`
    /// matches `org:acme2`).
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

    /// Whether the pattern matches a string.
    pub fn matches(&self, text: &str) -> bool {
        match self {
            Self::Exact(exact) => text == exact,
            Self::Prefix(prefix) => text.starts_with(prefix.as_str()),
            Self::Below(parent) => text
                .strip_prefix(parent.as_str())
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
        }
    }

    /// The beginning that all matching strings share.
    pub(crate) fn prefix(&self) -> &str {
        match self {
            Self::Exact(text) | Self::Prefix(text) | Self::Below(text) => text,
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

/// A conjunction: every coordinate that is given must match. A list is an OR, so an empty one
/// matches nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// Entities.
    pub entity: Option<Vec<Pattern>>,
    /// Facts.
    pub fact: Option<Vec<String>>,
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
}

/// The parts of an event that a filter looks at.
#[derive(Debug)]
pub(crate) struct Coordinates<'a, T> {
    pub(crate) entity: &'a str,
    pub(crate) fact: &'a str,
    pub(crate) scope: &'a str,
    pub(crate) clock: &'a [u8],
    pub(crate) tags: &'a [T],
    /// The payload, if it is JSON by its type.
    pub(crate) payload: Option<&'a [u8]>,
    /// The metadata, if it is JSON by its kind.
    pub(crate) metadata: Option<&'a [u8]>,
}

impl Filter {
    /// Whether an event satisfies every coordinate.
    pub(crate) fn matches<T: AsRef<str>>(&self, event: &Coordinates<'_, T>) -> bool {
        let any = |patterns: &Vec<Pattern>, text| patterns.iter().any(|p| p.matches(text));
        let tagged = |tag: &String| event.tags.iter().any(|have| have.as_ref() == tag);
        let has = |wanted: &JsonMatch, json: Option<&[u8]>| json.is_some_and(|j| wanted.matches(j));
        self.entity.as_ref().is_none_or(|patterns| any(patterns, event.entity))
            && self.fact.as_ref().is_none_or(|facts| facts.iter().any(|fact| fact == event.fact))
            && self.scope.as_ref().is_none_or(|patterns| any(patterns, event.scope))
            && self.clock.as_ref().is_none_or(|range| range.contains(event.clock))
            && self.tags_any.as_ref().is_none_or(|tags| tags.iter().any(tagged))
            && self.tags_all.as_ref().is_none_or(|tags| !tags.is_empty() && tags.iter().all(tagged))
            && self.metadata.as_ref().is_none_or(|wanted| has(wanted, event.metadata))
            && self.payload.as_ref().is_none_or(|wanted| has(wanted, event.payload))
    }

    /// Whether the filter looks at what no index has: payload and metadata.
    pub(crate) fn reads_content(&self) -> bool {
        self.payload.is_some() || self.metadata.is_some()
    }

    /// Number of strings that the filter names; `None` if it has patterns that match any number of
    /// strings.
    pub(crate) fn exact_strings(&self) -> Option<usize> {
        let exact = |pattern: &Pattern| matches!(pattern, Pattern::Exact(_));
        let patterns: Vec<&Pattern> = self.entity.iter().chain(&self.scope).flatten().collect();
        let strings = [&self.fact, &self.tags_any, &self.tags_all];
        let named: usize = strings.into_iter().flatten().map(Vec::len).sum();
        patterns.iter().all(|pattern| exact(pattern)).then_some(patterns.len() + named)
    }

    /// Reads a filter from a packed request.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self> {
        Self::fields(reader)?
            .ok_or_else(|| Error::invalid(Argument::Filter, "is cut off or malformed"))
    }

    fn fields(reader: &mut Reader<'_>) -> Result<Option<Self>> {
        let Some(present) = reader.u8() else {
            return Ok(None);
        };
        let mut filter = Self::default();
        if present & filter_has::ENTITY != 0 {
            filter.entity = list(reader, FilterField::Entity, |r| {
                pattern(r, |text| Ok(Pattern::entity(text)))
            })?;
        }
        if present & filter_has::FACT != 0 {
            filter.fact = list(reader, FilterField::Fact, |r| Ok(string(r)))?;
        }
        if present & filter_has::SCOPE != 0 {
            filter.scope = list(reader, FilterField::Scope, |r| pattern(r, scope_pattern))?;
        }
        if present & filter_has::CLOCK != 0 {
            filter.clock = clock_range(reader);
        }
        if present & filter_has::ANY_TAG != 0 {
            filter.tags_any = list(reader, FilterField::TagsAny, |r| Ok(string(r)))?;
        }
        if present & filter_has::ALL_TAGS != 0 {
            filter.tags_all = list(reader, FilterField::TagsAll, |r| Ok(string(r)))?;
        }
        if present & filter_has::PAYLOAD != 0 {
            filter.payload = json_match(reader, FilterField::Payload)?;
        }
        if present & filter_has::METADATA != 0 {
            filter.metadata = json_match(reader, FilterField::Metadata)?;
        }
        let found = [
            (filter_has::ENTITY, filter.entity.is_some()),
            (filter_has::FACT, filter.fact.is_some()),
            (filter_has::SCOPE, filter.scope.is_some()),
            (filter_has::CLOCK, filter.clock.is_some()),
            (filter_has::ANY_TAG, filter.tags_any.is_some()),
            (filter_has::ALL_TAGS, filter.tags_all.is_some()),
            (filter_has::PAYLOAD, filter.payload.is_some()),
            (filter_has::METADATA, filter.metadata.is_some()),
        ];
        let complete = found.iter().all(|(bit, has)| (present & bit != 0) == *has);
        Ok(complete.then_some(filter))
    }

    /// Packs the filter as [`Filter::decode`] reads it.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let at = out.len();
        out.push(0);
        let mut present = 0;
        if let Some(patterns) = &self.entity {
            present |= filter_has::ENTITY;
            put_patterns(out, patterns);
        }
        if let Some(facts) = &self.fact {
            present |= filter_has::FACT;
            put_strings(out, facts);
        }
        if let Some(patterns) = &self.scope {
            present |= filter_has::SCOPE;
            put_patterns(out, patterns);
        }
        if let Some(range) = &self.clock {
            present |= filter_has::CLOCK;
            let ends = [&range.from, &range.to, &range.before];
            let bits = [range_has::FROM, range_has::TO, range_has::BEFORE];
            out.push(
                ends.iter().zip(bits).filter(|(end, _)| end.is_some()).map(|(_, bit)| bit).sum(),
            );
            for end in ends.into_iter().flatten() {
                put_bytes32(out, end);
            }
        }
        if let Some(tags) = &self.tags_any {
            present |= filter_has::ANY_TAG;
            put_strings(out, tags);
        }
        if let Some(tags) = &self.tags_all {
            present |= filter_has::ALL_TAGS;
            put_strings(out, tags);
        }
        for (bit, wanted) in
            [(filter_has::PAYLOAD, &self.payload), (filter_has::METADATA, &self.metadata)]
        {
            if let Some(wanted) = wanted {
                present |= bit;
                put_bytes32(out, wanted.json().as_bytes());
            }
        }
        crate::codec::patch(out, at, &[present]);
    }
}

fn list<T>(
    reader: &mut Reader<'_>,
    field: FilterField,
    item: impl Fn(&mut Reader<'_>) -> Result<Option<T>>,
) -> Result<Option<Vec<T>>> {
    let Some(count) = reader.u32() else { return Ok(None) };
    if count as usize > FILTER_MAX_ITEMS {
        return Err(too_many(Argument::FilterField(field), count));
    }
    // Every item takes at least four bytes, so the remaining bytes bound the count.
    if count as usize > reader.remaining() / 4 {
        return Ok(None);
    }
    let mut items = Vec::with_capacity(count as usize);
    for _ in 0..count {
        let Some(item) = item(reader)? else { return Ok(None) };
        items.push(item);
    }
    Ok(Some(items))
}

fn string(reader: &mut Reader<'_>) -> Option<String> {
    std::str::from_utf8(reader.bytes32()?).ok().map(str::to_owned)
}

fn pattern(
    reader: &mut Reader<'_>,
    parse: impl Fn(&str) -> Result<Pattern>,
) -> Result<Option<Pattern>> {
    let (Some(kind), Some(text)) = (reader.u8(), string(reader)) else { return Ok(None) };
    Ok(match kind {
        pattern_kind::WRITTEN => Some(parse(&text)?),
        pattern_kind::EXACT => Some(Pattern::Exact(text)),
        pattern_kind::PREFIX => Some(Pattern::Prefix(text)),
        pattern_kind::BELOW => Some(Pattern::Below(text)),
        _ => None,
    })
}

fn scope_pattern(text: &str) -> Result<Pattern> {
    Pattern::scope(text).ok_or_else(|| {
        Error::invalid(
            Argument::FilterField(FilterField::Scope),
            format!(
                "'{text}' ends in '*' but not in '/*': write '{}/*' for the scope and what is below it, or \
                 {{ prefix }} for a prefix of characters",
                text.trim_end_matches('*')
            ),
        )
    })
}

fn json_match(reader: &mut Reader<'_>, field: FilterField) -> Result<Option<JsonMatch>> {
    string(reader).map(|json| JsonMatch::parse(&json, field)).transpose()
}

fn clock_range(reader: &mut Reader<'_>) -> Option<ClockRange> {
    let present = reader.u8()?;
    let mut end = |bit: u8| -> Option<Option<Vec<u8>>> {
        if present & bit == 0 { Some(None) } else { Some(Some(reader.bytes32()?.to_vec())) }
    };
    Some(ClockRange {
        from: end(range_has::FROM)?,
        to: end(range_has::TO)?,
        before: end(range_has::BEFORE)?,
    })
}

fn put_strings(out: &mut Vec<u8>, strings: &[String]) {
    put_u32(out, strings.len() as u32);
    for text in strings {
        put_bytes32(out, text.as_bytes());
    }
}

fn put_patterns(out: &mut Vec<u8>, patterns: &[Pattern]) {
    put_u32(out, patterns.len() as u32);
    for pattern in patterns {
        out.push(match pattern {
            Pattern::Exact(_) => pattern_kind::EXACT,
            Pattern::Prefix(_) => pattern_kind::PREFIX,
            Pattern::Below(_) => pattern_kind::BELOW,
        });
        put_bytes32(out, pattern.prefix().as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            fact: Some(vec![]),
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
