//! Lists the deletions and redactions that are in force, newest first.

use hashbrown::HashSet;

use super::names::list_header;
use crate::codec::put_bytes32;
use crate::error::Result;
use crate::format::tombstone::{Field, Removal, Tombstone};
use crate::layouts::{deletion_kind, deletion_row, packed};
use crate::log::View;

/// The deletions that are still to be listed.
#[derive(Debug, Default)]
pub(super) struct DeletionList {
    /// Number of tombstone frames still to visit, or `None` before the first visit.
    left: Option<usize>,
    /// Ids of the deletions that were undone or already listed.
    done: HashSet<[u8; 16]>,
    /// The time of the last deletion listed. After a restart, newer ones are skipped.
    last_us: Option<u64>,
}

/// A deletion, and the time at which it was made.
pub(super) type ListedDeletion = (u64, Tombstone);

impl DeletionList {
    pub(super) fn note_listed<'a>(&mut self, rows: impl Iterator<Item = &'a ListedDeletion>) {
        for (recorded_us, block) in rows {
            self.done.insert(block.id);
            self.last_us = Some(*recorded_us);
        }
    }

    /// Restarts the list for a new view, whose frames may differ, without repeating deletions.
    pub(super) fn start_over(&mut self) -> Self {
        Self { left: None, ..std::mem::take(self) }
    }

    pub(super) fn next(&mut self, view: &View) -> Result<Option<ListedDeletion>> {
        let frames = view.tombstone_frames();
        let left = self.left.get_or_insert(frames.len());
        while let Some(frame) = left.checked_sub(1).and_then(|nth| frames.get(nth)) {
            *left -= 1;
            let (recorded_us, block) = view.tombstone_at(*frame)?;
            if block.is_undone {
                self.done.insert(block.id);
            } else if !block.is_only_anchor()
                && !self.done.contains(&block.id)
                && self.last_us.is_none_or(|last| recorded_us <= last)
            {
                return Ok(Some((recorded_us, block)));
            }
        }
        Ok(None)
    }
}

/// Packs deletions, each with whether a compaction has removed its events from the files.
pub(super) fn pack(rows: &[(ListedDeletion, bool)], last: bool) -> Vec<u8> {
    let mut out = list_header(rows.len(), last).to_vec();
    for ((recorded_us, block), is_compacted) in rows {
        let kind = match block.removal {
            Removal::Delete => deletion_kind::DELETE,
            Removal::Redact(_) => deletion_kind::REDACT,
            Removal::Expire(_) => deletion_kind::RETENTION,
        };
        out.extend_from_slice(&packed::<{ deletion_row::BYTES }>(&[
            (deletion_row::RECORDED_US, &(*recorded_us as f64).to_le_bytes()),
            (deletion_row::EVENTS, &(block.events as f64).to_le_bytes()),
            (deletion_row::ENTITIES, &(block.entities as f64).to_le_bytes()),
            (deletion_row::ID, &block.id),
            (deletion_row::KIND, &f64::from(kind).to_le_bytes()),
            (deletion_row::COMPACTED, &f64::from(*is_compacted).to_le_bytes()),
        ]));
    }
    for ((_, block), _) in rows {
        put_extent(&mut out, block);
    }
    out
}

/// Appends the extent of a deletion. Extents come after all rows, because their sizes vary.
///
/// An extent has the first and the last position as f64 (NaN without events), the number of redacted tags as u32 (the
/// largest for all), a byte that is 1 if the whole content is redacted beside tags, and a counted list of names: the
/// redacted members, or the retention rule.
fn put_extent(out: &mut Vec<u8>, block: &Tombstone) {
    for position in [block.positions.iter().next(), block.positions.last()] {
        out.extend(position.map_or(f64::NAN, |position| position as f64).to_le_bytes());
    }
    let (mut tags, mut has_content, mut names) = (0_u32, false, Vec::new());
    match &block.removal {
        Removal::Delete => {}
        Removal::Expire(rule) => names.push(rule),
        Removal::Redact(fields) => {
            for field in fields {
                match field {
                    Field::Member(name) | Field::Path(name) => names.push(name),
                    Field::Tag(_) => tags = tags.saturating_add(1),
                    Field::AllTags => tags = u32::MAX,
                    Field::Content => has_content = true,
                }
            }
        }
    }
    out.extend(tags.to_le_bytes());
    out.push(has_content.into());
    out.extend((names.len() as u32).to_le_bytes());
    for name in names {
        put_bytes32(out, name.as_bytes());
    }
}
