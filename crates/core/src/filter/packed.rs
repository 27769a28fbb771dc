//! The binary encoding of filters and restrictions in read and append requests.

use super::{ClockRange, Filter, Pattern, Restriction};
use crate::codec::{Reader, put_bytes32, put_u32};
use crate::error::{Argument, Error, FilterField, Result, too_many};
use crate::json::JsonMatch;
use crate::layouts::{filter_has, pattern_kind, range_has, restriction_has};
use crate::limits::FILTER_MAX_ITEMS;

fn malformed() -> Error {
    Error::invalid(Argument::Filter, "is malformed")
}

impl Restriction {
    /// Reads the patterns of a packed restriction, as they are spelled.
    pub(super) fn decode_patterns(reader: &mut Reader<'_>) -> Result<Self> {
        let known = restriction_has::ENTITY | restriction_has::SCOPE;
        let present = reader.u8().filter(|present| present & !known == 0).ok_or_else(malformed)?;
        let mut list = |bit: u8, field, parse| {
            let read = || patterns(reader, field, parse)?.ok_or_else(malformed);
            (present & bit != 0).then(read).transpose()
        };
        Ok(Self {
            entity: list(restriction_has::ENTITY, FilterField::Entity, entity_pattern as Parse)?,
            scope: list(restriction_has::SCOPE, FilterField::Scope, scope_pattern)?,
        })
    }

    /// Encodes the restriction as [`Restriction::unpack`] reads it.
    #[must_use]
    pub fn pack(&self) -> Vec<u8> {
        let present = self.entity.as_ref().map_or(0, |_| restriction_has::ENTITY)
            | self.scope.as_ref().map_or(0, |_| restriction_has::SCOPE);
        let mut packed = vec![present];
        for patterns in [&self.entity, &self.scope].into_iter().flatten() {
            put_patterns(&mut packed, patterns);
        }
        packed
    }
}

impl Filter {
    /// Reads a filter from a packed request.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self> {
        Self::fields(reader)?.ok_or_else(malformed)
    }

    fn fields(reader: &mut Reader<'_>) -> Result<Option<Self>> {
        let Some(present) = reader.array().map(u16::from_le_bytes) else {
            return Ok(None);
        };
        let mut filter = Self::default();
        if present & filter_has::ENTITY != 0 {
            filter.entity = patterns(reader, FilterField::Entity, entity_pattern)?;
        }
        if present & filter_has::FACT != 0 {
            filter.fact = patterns(reader, FilterField::Fact, |text| Ok(text.into()))?;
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
        if present & filter_has::ID != 0 {
            let ids = list(reader, FilterField::Id, |r| Ok(r.array()))?;
            filter.id = ids.map(|ids| ids.into_iter().collect());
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
            (filter_has::ID, filter.id.is_some()),
        ];
        let found: u16 = found.iter().filter(|(_, has)| *has).map(|(bit, _)| bit).sum();
        Ok((found == present).then_some(filter))
    }

    /// Packs the filter as [`Filter::decode`] reads it.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let at = out.len();
        out.extend([0, 0]);
        let mut present = 0;
        for (bit, patterns) in [
            (filter_has::ENTITY, &self.entity),
            (filter_has::FACT, &self.fact),
            (filter_has::SCOPE, &self.scope),
        ] {
            if let Some(patterns) = patterns {
                present |= bit;
                put_patterns(out, patterns);
            }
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
        if let Some(ids) = &self.id {
            present |= filter_has::ID;
            put_u32(out, ids.len() as u32);
            out.extend(ids.iter().flatten());
        }
        crate::codec::patch(out, at, &present.to_le_bytes());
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

/// Interprets a pattern that the caller wrote as a plain string.
type Parse = fn(&str) -> Result<Pattern>;

fn patterns(
    reader: &mut Reader<'_>,
    field: FilterField,
    parse: Parse,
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

#[expect(clippy::unnecessary_wraps, reason = "it is a `Parse`")]
fn entity_pattern(text: &str) -> Result<Pattern> {
    Ok(Pattern::entity(text))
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
