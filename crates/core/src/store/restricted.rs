//! Calls that a server makes for a client with a restricted token. Their results reveal nothing
//! about events outside the restriction.

use super::Store;
use crate::error::Result;
use crate::filter::Restriction;
use crate::format::tombstone::Field;
use crate::log::StoredAppend;
use crate::positions::Positions;
use crate::query::{Read, may_match};
use crate::submission::KeySpace;

/// Describes what readers see of the events of a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fingerprint {
    /// Number of these events of which nothing is redacted.
    pub intact: u64,
    /// A hash of their positions and redactions. It is the same on all nodes.
    pub hash: u64,
}

impl Store {
    /// Like [`Store::appended`], for an append that had a restriction. `limits` is its packed form.
    pub fn appended_within(&self, limits: &[u8], id: &[u8; 16]) -> Result<Option<StoredAppend>> {
        let keys = KeySpace::new(&*Restriction::unpack(limits)?, limits);
        keys.spellings_of(id).find_map(|key| self.appended_for(&key).transpose()).transpose()
    }

    /// Whether a delete, redact or undelete since the deletion epoch `since` may affect events
    /// within the restriction. Events whose entity was purged count as within it.
    pub fn is_touched_since(&self, within: &Restriction, since: u64) -> Result<bool> {
        self.raw.with_view(|view| {
            let mut touched = Positions::default();
            for address in view.tombstones().decisions().skip(since as usize) {
                touched.add(&view.tombstone_at(address)?.1.positions);
            }
            Ok(!may_match(view, &[within.patterns()], &touched, &(0..u64::MAX))?.is_empty())
        })
    }

    /// The fingerprint of a read that has not begun. It reads indexes, not events.
    pub fn fingerprint(&self, read: &Read) -> Result<Fingerprint> {
        let positions = read.visible_positions()?;
        self.raw.with_view(|view| {
            let (mut hasher, mut intact) = (blake3::Hasher::new(), 0);
            for &position in &positions {
                hasher.update(&position.to_le_bytes());
                let mut lists = view.tombstones().redactions_of(position).peekable();
                intact += u64::from(lists.peek().is_none());
                for fields in lists {
                    hasher.update(&(u64::MAX - fields.len() as u64).to_le_bytes());
                    for field in fields {
                        match field {
                            Field::Member(name) => hasher.update(&[0]).update(name.as_bytes()),
                            Field::Tag([hash, _]) => {
                                hasher.update(&[1]).update(&hash.to_le_bytes())
                            }
                            Field::AllTags => hasher.update(&[2]),
                            Field::Path(path) => hasher.update(&[3]).update(path.as_bytes()),
                            Field::Content => hasher.update(&[4]),
                        };
                    }
                }
            }
            let start = hasher.finalize().as_bytes().first_chunk().copied().unwrap_or_default();
            Ok(Fingerprint { intact, hash: u64::from_le_bytes(start) })
        })
    }
}
