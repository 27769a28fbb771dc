//! The binary encoding of filters in read and append requests.

use super::{ClockRange, Filter, Pattern};
use crate::codec::{Reader, put_bytes32, put_u32};
use crate::error::{Argument, Error, FilterField, Result, too_many};
use crate::json::JsonMatch;
use crate::layouts::{extension_has, filter_has, pattern_kind, range_has};
use crate::limits::FILTER_MAX_ITEMS;

/// The prefix of a filter that carries an extension: fact patterns, ids or both.
const EXTENDED: [u8; 6] = [filter_has::ENTITY, 1, 0, 0, 0, pattern_kind::EXTENSION];

impl Filter {
    /// Reads a filter from a packed request.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self> {
        let malformed = || Error::invalid(Argument::Filter, "is malformed");
        let (mut fact, mut id) = (None, None);
        if let Some(rest) = reader.rest().strip_prefix(&EXTENDED) {
            *reader = Reader::new(rest);
            let known = extension_has::FACT_PATTERNS | extension_has::IDS;
            let present =
                reader.u8().filter(|present| present & !known == 0).ok_or_else(malformed)?;
            if present & extension_has::FACT_PATTERNS != 0 {
                let facts = patterns(reader, FilterField::Fact, |text| Ok(text.into()))?;
                fact = Some(facts.ok_or_else(malformed)?);
            }
            if present & extension_has::IDS != 0 {
                let ids = list(reader, FilterField::Id, |r| Ok(r.array()))?;
                id = Some(ids.ok_or_else(malformed)?.into_iter().collect());
            }
        }
        let filter = Self::fields(reader)?.ok_or_else(malformed)?;
        Ok(Self { fact: fact.or(filter.fact), id, ..filter })
    }

    fn fields(reader: &mut Reader<'_>) -> Result<Option<Self>> {
        let Some(present) = reader.u8() else {
            return Ok(None);
        };
        let mut filter = Self::default();
        if present & filter_has::ENTITY != 0 {
            filter.entity =
                patterns(reader, FilterField::Entity, |text| Ok(Pattern::entity(text)))?;
        }
        if present & filter_has::FACT != 0 {
            filter.fact = list(reader, FilterField::Fact, |r| Ok(string(r).map(Pattern::Exact)))?;
        }
        if present & filter_has::SCOPE != 0 {
            filter.scope = patterns(reader, FilterField::Scope, scope_pattern)?;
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
        let fact_patterns = self.fact.as_ref().filter(|facts| !facts.iter().all(Pattern::is_exact));
        let extension = fact_patterns.map_or(0, |_| extension_has::FACT_PATTERNS)
            | self.id.as_ref().map_or(0, |_| extension_has::IDS);
        if extension != 0 {
            out.extend(EXTENDED.into_iter().chain([extension]));
        }
        if let Some(patterns) = fact_patterns {
            put_patterns(out, patterns);
        }
        if let Some(ids) = &self.id {
            put_u32(out, ids.len() as u32);
            out.extend(ids.iter().flatten());
        }
        let at = out.len();
        out.push(0);
        let mut present = 0;
        if let Some(patterns) = &self.entity {
            present |= filter_has::ENTITY;
            put_patterns(out, patterns);
        }
        if let (Some(facts), None) = (&self.fact, fact_patterns) {
            present |= filter_has::FACT;
            put_strings(out, &facts.iter().map(Pattern::prefix).collect::<Vec<_>>());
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

/// Decodes a list of patterns. `parse` interprets those that the caller wrote as plain strings.
fn patterns(
    reader: &mut Reader<'_>,
    field: FilterField,
    parse: fn(&str) -> Result<Pattern>,
) -> Result<Option<Vec<Pattern>>> {
    let invalid = |reason| Error::invalid(Argument::FilterField(field), reason);
    list(reader, field, |reader| {
        let (Some(kind), Some(text)) = (reader.u8(), string(reader)) else { return Ok(None) };
        Ok(match kind {
            pattern_kind::WRITTEN => Some(parse(&text)?),
            pattern_kind::EXACT => Some(Pattern::Exact(text)),
            pattern_kind::PREFIX => Some(Pattern::Prefix(text)),
            pattern_kind::BELOW => Some(Pattern::Below(text)),
            pattern_kind::GLOB => Some(Pattern::glob(&text).map_err(invalid)?),
            _ => None,
        })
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

fn put_strings(out: &mut Vec<u8>, strings: &[impl AsRef<str>]) {
    put_u32(out, strings.len() as u32);
    for text in strings {
        put_bytes32(out, text.as_ref().as_bytes());
    }
}

fn put_patterns(out: &mut Vec<u8>, patterns: &[Pattern]) {
    put_u32(out, patterns.len() as u32);
    for pattern in patterns {
        let (kind, text) = match pattern {
            Pattern::Exact(text) => (pattern_kind::EXACT, text.as_str()),
            Pattern::Prefix(text) => (pattern_kind::PREFIX, text.as_str()),
            Pattern::Below(text) => (pattern_kind::BELOW, text.as_str()),
            Pattern::Glob(glob) => (pattern_kind::GLOB, glob.source()),
        };
        out.push(kind);
        put_bytes32(out, text.as_bytes());
    }
}
