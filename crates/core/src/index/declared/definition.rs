//! The definition of a declared index, and the hashing of the values that it indexes.

use std::hash::Hasher;

use siphasher::sip::SipHasher13;
use smallvec::SmallVec;

use crate::chain::MetadataKind;
use crate::codec::Reader;
use crate::filter::{Filter, Pattern};
use crate::format::record::{KeptContent, Record};
use crate::json::{Scalar, each_value};
use crate::limits::FILTER_MAX_DEPTH;

/// The part of an event that has the indexed values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Field {
    Payload,
    Metadata,
    Id,
}

/// The definition of a declared index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexDefinition {
    /// Its name.
    pub name: String,
    /// `payload`, `metadata` or `id`, and the path of members below it.
    pub on: Vec<String>,
    /// The facts whose events are indexed. Empty means all facts.
    pub facts: Vec<String>,
    field: Field,
    /// The indexed member path, followed by one path for each alias of its last or first member.
    paths: Vec<Vec<String>>,
    /// Identifies its files. Definitions that differ only in their names share them.
    pub(super) key: u64,
    store_id: [u8; 16],
}

impl IndexDefinition {
    /// Decodes a definition from the state log. It consists of three string lists: `on`, `facts`, and the
    /// aliases of the last member. A fourth list may have the former names of the first member. Returns `None`
    /// for a definition in a newer format.
    pub(crate) fn decode(store_id: [u8; 16], name: &str, value: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(value);
        let texts = |reader: &mut Reader<'_>| {
            let count = reader.u32()?;
            let text = |_| String::from_utf8(reader.bytes32()?.to_vec()).ok();
            (0..count).map(text).collect::<Option<Vec<_>>>()
        };
        let (on, facts, aliases) = (texts(&mut reader)?, texts(&mut reader)?, texts(&mut reader)?);
        let former = if reader.remaining() == 0 { Vec::new() } else { texts(&mut reader)? };
        let path = on.get(1..)?;
        let parents = path.split_last().map_or(path, |(_, parents)| parents);
        let others = aliases.into_iter().map(|alias| [parents, &[alias]].concat());
        let below = path.get(1..).unwrap_or_default();
        let renamed = former.into_iter().map(|name| [&[name], below].concat());
        let paths = std::iter::once(path.to_vec()).chain(others).chain(renamed).collect();
        let field = match (on.first()?.as_str(), path.len()) {
            ("payload", 1..=FILTER_MAX_DEPTH) => Field::Payload,
            ("metadata", 1..=FILTER_MAX_DEPTH) => Field::Metadata,
            ("id", 0) => Field::Id,
            _ => return None,
        };
        let key = SipHasher13::new_with_key(&store_id).hash(value);
        let name = name.to_owned();
        (reader.remaining() == 0).then_some(Self { name, on, facts, field, paths, key, store_id })
    }

    /// The indexed facts as patterns for an index lookup. `None` means all facts.
    pub(super) fn fact_patterns(&self) -> Option<Vec<Pattern>> {
        (!self.facts.is_empty()).then(|| self.facts.iter().map(Pattern::from).collect())
    }

    pub(super) fn has_fact(&self, fact: &str) -> bool {
        self.facts.iter().any(|own| own == fact)
    }

    /// The hashes to look up in order to find every event that matches a filter. `None` if this index cannot
    /// serve the filter.
    pub(super) fn wanted_by(&self, filter: &Filter) -> Option<SmallVec<u32, 4>> {
        let is_indexed = |fact: &Pattern| fact.is_exact() && self.has_fact(fact.prefix());
        if !self.facts.is_empty() && !filter.fact.as_ref()?.iter().all(is_indexed) {
            return None;
        }
        let members = match self.field {
            Field::Payload => filter.payload.as_ref()?,
            Field::Metadata => filter.metadata.as_ref()?,
            Field::Id => {
                return Some(filter.id.as_ref()?.iter().map(|id| self.hash(0, id)).collect());
            }
        };
        let values = self.paths.iter().find_map(|path| members.values_at(path))?;
        Some(values.map(|value| self.hash_of(&value)).collect())
    }

    /// Calls `each` with the hash of every indexed value in a record. The content type is ignored here, because
    /// the filter checks it later.
    pub(super) fn each_hash(&self, record: &Record<'_>, mut each: impl FnMut(u32)) {
        if record.kept == KeptContent::RetainedRecord {
            return;
        }
        let mut of_json = |json| {
            for path in &self.paths {
                each_value(json, path, &mut |value| each(self.hash_of(&value)));
            }
        };
        match self.field {
            Field::Payload => of_json(record.payload),
            Field::Metadata if record.metadata_kind == MetadataKind::Json => {
                of_json(record.metadata);
            }
            Field::Metadata => {}
            Field::Id => each(self.hash(0, record.id)),
        }
    }

    fn hash_of(&self, value: &Scalar<'_>) -> u32 {
        match value {
            Scalar::Text(text) => self.hash(0, text),
            Scalar::Number(bits) => self.hash(1, &bits.to_le_bytes()),
            Scalar::True => self.hash(2, &[]),
            Scalar::False => self.hash(3, &[]),
            Scalar::Null => self.hash(4, &[]),
        }
    }

    /// 32 bits are enough, because a collision only makes a query check one more record.
    fn hash(&self, kind: u8, bytes: &[u8]) -> u32 {
        let mut hasher = SipHasher13::new_with_key(&self.store_id);
        hasher.write(bytes);
        hasher.write_u8(kind);
        hasher.finish() as u32
    }
}
