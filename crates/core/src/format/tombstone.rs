//! Tombstones: the block of a frame that hides events or a part of them, or shows them again. It names
//! events by their positions, never by a filter: filters change their meaning over the years, and can be
//! personal data themselves.

use crate::codec::{Reader, put_bytes32, put_varint};
use crate::format::manifest::{EXPIRY, TOMBSTONE};
use crate::positions::Positions;

/// Kinds of blocks. One more takes a deletion or redaction back.
const DELETE: u8 = 1;
const UNDELETE: u8 = DELETE + 1;
const REDACT: u8 = 3;
const UNREDACT: u8 = REDACT + 1;
const EXPIRE: u8 = 5;

/// The parts of events that are hidden from readers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removal {
    /// Nothing of them is left.
    Delete,
    /// Payload and metadata are gone, or these members of them.
    Redact(Vec<String>),
    /// Nothing of them is left, because the retention rule of this name says so. It is never taken back.
    Expire(String),
}

impl Removal {
    /// Whether events are hidden as a whole.
    pub(crate) fn hides(&self) -> bool {
        !matches!(self, Self::Redact(_))
    }

    /// Features that a reader must know to leave out what is removed.
    pub(crate) fn features(&self) -> u64 {
        match self {
            Self::Expire(_) => TOMBSTONE | EXPIRY,
            _ => TOMBSTONE,
        }
    }
}

/// A decision to hide events or a part of them, or to show that again.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Tombstone {
    pub(crate) removal: Removal,
    /// Whether it takes an earlier decision back.
    pub(crate) is_undone: bool,
    /// Names the decision, also in the block that takes it back.
    pub(crate) id: [u8; 16],
    /// Events that readers saw before and do not see any more, or the other way round.
    pub(crate) events: u64,
    /// Entities of these events.
    pub(crate) entities: u64,
    /// All events that the deletion covers. Some may have been hidden by an earlier one.
    pub(crate) positions: Positions,
    /// The newest event of each entity that had nothing left to see.
    pub(crate) emptied: Positions,
}

impl Tombstone {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let kind = match self.removal {
            Removal::Delete => DELETE,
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
            Removal::Redact(members) => {
                put_varint(&mut out, members.len() as u64);
                for member in members {
                    put_bytes32(&mut out, member.as_bytes());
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
        let text = |reader: &mut Reader<'_>| String::from_utf8(reader.bytes32()?.to_vec()).ok();
        let removal = match kind {
            DELETE | UNDELETE => Removal::Delete,
            REDACT | UNREDACT => {
                let count = reader.varint()?;
                let members = (0..count).map(|_| text(&mut reader));
                Removal::Redact(members.collect::<Option<_>>()?)
            }
            EXPIRE => Removal::Expire(text(&mut reader)?),
            _ => return None,
        };
        let is_undone = matches!(kind, UNDELETE | UNREDACT);
        let whole = Self { removal, is_undone, id, events, entities, positions, emptied };
        (reader.remaining() == 0).then_some(whole)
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
        let members = vec!["name".to_owned(), String::new()];
        let blocks = [Removal::Delete, Removal::Redact(vec![]), Removal::Redact(members)]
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
