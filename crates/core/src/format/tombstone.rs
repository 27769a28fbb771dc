//! A tombstone is the block of a frame that deletes, redacts or expires events, or undoes a deletion or
//! redaction. It identifies events by position and never by a filter, because a filter's meaning can change over
//! the years, and a filter can itself contain personal data.

use crate::codec::{Reader, put_bytes32, put_varint};
use crate::format::manifest::{EXPIRY, REDACTED_PATHS, REDACTED_TAGS, TOMBSTONE};
use crate::positions::Positions;

/// Kinds of tombstones. Adding 1 to the kind of a deletion or redaction gives the kind that undoes it.
const DELETE: u8 = 1;
const UNDELETE: u8 = DELETE + 1;
const REDACT: u8 = 3;
const UNREDACT: u8 = REDACT + 1;
const EXPIRE: u8 = 5;
/// A redaction that includes tags or paths. Other redactions use `REDACT`.
const REDACT_FIELDS: u8 = 6;
const UNREDACT_FIELDS: u8 = REDACT_FIELDS + 1;

/// Kinds of fields.
const MEMBER: u8 = 0;
const TAG: u8 = 1;
const ALL_TAGS: u8 = 2;
const PATH: u8 = 3;
const CONTENT: u8 = 4;

/// A part of an event that a redaction removes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Field {
    /// A member of payload and metadata.
    Member(String),
    /// A tag. Only its hash is stored, because the tombstone must not preserve the redacted text.
    Tag([u64; 2]),
    /// Every tag.
    AllTags,
    /// Members of payload and metadata at any depth, whose names give this text when they are joined by dots.
    Path(String),
    /// The whole payload and metadata, in a list that also has tags. Without tags, the list is empty instead.
    Content,
}

impl Field {
    /// The member with this name, or the members at this path if it has a dot.
    pub fn at(path: String) -> Self {
        if path.contains('.') { Self::Path(path) } else { Self::Member(path) }
    }

    pub(crate) fn is_tag(&self) -> bool {
        matches!(self, Self::Tag(_) | Self::AllTags)
    }

    /// Whether a redaction of these fields removes the whole payload and metadata.
    pub(crate) fn is_whole(fields: &[Self]) -> bool {
        fields.is_empty() || fields.contains(&Self::Content)
    }

    fn put(&self, out: &mut Vec<u8>, with_kind: bool) {
        match self {
            Self::Member(name) => {
                out.extend(with_kind.then_some(MEMBER));
                put_bytes32(out, name.as_bytes());
            }
            Self::Tag(hash) => {
                out.push(TAG);
                out.extend(hash.iter().flat_map(|half| half.to_le_bytes()));
            }
            Self::AllTags => out.push(ALL_TAGS),
            Self::Content => out.push(CONTENT),
            Self::Path(path) => {
                out.push(PATH);
                put_bytes32(out, path.as_bytes());
            }
        }
    }

    fn read(reader: &mut Reader<'_>, with_kind: bool) -> Option<Self> {
        let kind = if with_kind { reader.u8()? } else { MEMBER };
        match kind {
            MEMBER => text(reader).map(Self::Member),
            TAG => Some(Self::Tag([reader.u64()?, reader.u64()?])),
            ALL_TAGS => Some(Self::AllTags),
            PATH => text(reader).map(Self::Path),
            CONTENT => Some(Self::Content),
            _ => None,
        }
    }
}

fn text(reader: &mut Reader<'_>) -> Option<String> {
    String::from_utf8(reader.bytes32()?.to_vec()).ok()
}

/// The parts of events that are hidden from readers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removal {
    /// The events are deleted entirely.
    Delete,
    /// These fields are redacted. An empty list means the whole payload and metadata.
    Redact(Vec<Field>),
    /// The events expired under the retention rule with this name. Expiry cannot be undone.
    Expire(String),
}

impl Removal {
    /// Whether events are hidden as a whole.
    pub(crate) fn hides(&self) -> bool {
        !matches!(self, Self::Redact(_))
    }

    pub(crate) fn redacts_tags(&self) -> bool {
        matches!(self, Self::Redact(fields) if fields.iter().any(Field::is_tag))
    }

    pub(crate) fn redacts_paths(&self) -> bool {
        matches!(self, Self::Redact(fields) if fields.iter().any(|one| matches!(one, Field::Path(_))))
    }

    /// Whether its fields are stored with their kinds.
    fn has_kinds(&self) -> bool {
        matches!(self, Self::Redact(fields) if fields.iter().any(|one| !matches!(one, Field::Member(_))))
    }

    /// The manifest features that a reader needs in order to apply this removal.
    pub(crate) fn features(&self) -> u64 {
        let when = |applies, feature| if applies { feature } else { 0 };
        TOMBSTONE
            | when(matches!(self, Self::Expire(_)), EXPIRY)
            | when(self.redacts_tags(), REDACTED_TAGS)
            | when(self.redacts_paths(), REDACTED_PATHS)
    }
}

/// A deletion, redaction or expiry, or the undoing of one.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Tombstone {
    pub(crate) removal: Removal,
    /// Whether this tombstone undoes an earlier one.
    pub(crate) is_undone: bool,
    /// Identifies the operation. The tombstone that undoes it has the same id.
    pub(crate) id: [u8; 16],
    /// The number of events whose visibility changed.
    pub(crate) events: u64,
    /// The number of entities that those events belong to.
    pub(crate) entities: u64,
    /// All events that the deletion covers. Some may have been hidden by an earlier one.
    pub(crate) positions: Positions,
    /// The position of the newest event of each entity that was left without visible events.
    pub(crate) emptied: Positions,
}

impl Tombstone {
    /// Whether it hides nothing, and is only an [anchor](super::anchor).
    pub(crate) fn is_only_anchor(&self) -> bool {
        matches!(self.removal, Removal::Expire(_)) && self.positions.is_empty()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let kind = match self.removal {
            Removal::Delete => DELETE,
            Removal::Redact(_) if self.removal.has_kinds() => REDACT_FIELDS,
            Removal::Redact(_) => REDACT,
            Removal::Expire(_) => EXPIRE,
        };
        let mut out = vec![kind + u8::from(self.is_undone)];
        out.extend_from_slice(&self.id);
        put_varint(&mut out, self.events);
        put_varint(&mut out, self.entities);
        self.positions.put(&mut out);
        self.emptied.put(&mut out);
        match &self.removal {
            Removal::Delete => {}
            Removal::Redact(fields) => {
                put_varint(&mut out, fields.len() as u64);
                for field in fields {
                    field.put(&mut out, kind == REDACT_FIELDS);
                }
            }
            Removal::Expire(rule) => put_bytes32(&mut out, rule.as_bytes()),
        }
        out
    }

    /// Decodes the block of a frame whose first event has the position `end`.
    pub(crate) fn decode(bytes: &[u8], end: u64) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let kind = reader.u8()?;
        let (id, events, entities) = (reader.array()?, reader.varint()?, reader.varint()?);
        let positions = Positions::read(&mut reader, end)?;
        let emptied = Positions::read(&mut reader, end)?;
        let has_kinds = matches!(kind, REDACT_FIELDS | UNREDACT_FIELDS);
        let removal = match kind {
            DELETE | UNDELETE => Removal::Delete,
            REDACT | UNREDACT | REDACT_FIELDS | UNREDACT_FIELDS => {
                let count = reader.varint()?;
                let fields = (0..count).map(|_| Field::read(&mut reader, has_kinds));
                Removal::Redact(fields.collect::<Option<_>>()?)
            }
            EXPIRE => Removal::Expire(text(&mut reader)?),
            _ => return None,
        };
        let is_undone = matches!(kind, UNDELETE | UNREDACT | UNREDACT_FIELDS);
        let whole = Self { removal, is_undone, id, events, entities, positions, emptied };
        (reader.remaining() == 0 && whole.removal.has_kinds() == has_kinds).then_some(whole)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_reads_back_as_written_and_no_cut_passes() {
        let block = |removal, is_undone| Tombstone {
            removal,
            is_undone,
            id: [7; 16],
            events: 300,
            entities: 2,
            positions: Positions::from_sorted((5..300).chain([70_000])),
            emptied: Positions::from_sorted([299].into_iter()),
        };
        let members = vec![Field::Member("name".to_owned()), Field::Member(String::new())];
        let tags = vec![Field::Member("name".to_owned()), Field::Tag([1, 2]), Field::AllTags];
        let blocks = [
            Removal::Delete,
            Removal::Redact(vec![]),
            Removal::Redact(members),
            Removal::Redact(tags),
            Removal::Redact(vec![Field::Content, Field::AllTags]),
            Removal::Redact(vec![Field::at("a".to_owned()), Field::at("a.b".to_owned())]),
        ]
        .into_iter()
        .flat_map(|removal| [false, true].map(|is_undone| block(removal.clone(), is_undone)))
        .chain([block(Removal::Expire("old".to_owned()), false)]);
        for block in blocks {
            let bytes = block.encode();
            assert_eq!(Tombstone::decode(&bytes, 70_001), Some(block));
            assert_eq!(Tombstone::decode(&bytes, 70_000), None, "an event of the future");
            for cut in 0..bytes.len() {
                assert_eq!(Tombstone::decode(&bytes[..cut], 70_001), None);
            }
        }
    }
}
