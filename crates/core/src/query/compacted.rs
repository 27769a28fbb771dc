//! Finds out which hidden events a compaction has purged from the files.

use super::redaction::{has_fields, redaction_saves};
use crate::chain::MetadataKind;
use crate::error::Result;
use crate::format::record::{KeptContent, Record};
use crate::format::tombstone::{Removal, Tombstone};
use crate::fs::borrowing;
use crate::index::Part;
use crate::log::{View, record_of};
use crate::positions::Positions;

/// Selects the events that a compaction has purged or, for a redaction, whose redacted content it has
/// purged.
pub(crate) fn purged_from_files(
    view: &View,
    removal: &Removal,
    positions: &Positions,
) -> Result<Positions> {
    let mut purged = Vec::new();
    for part in view.parts().iter().filter(|part| part.segment().header.is_compacted) {
        let base = part.base();
        let own = positions.locals(&(base..base + u64::from(part.count())));
        let removed = part.removed()?;
        for local in own {
            if removed.contains(local) || is_cut(part, local, removal)? {
                purged.push(base + u64::from(local));
            }
        }
    }
    Ok(Positions::from_sorted(purged.into_iter()))
}

/// Whether a compaction has removed everything from an event that a redaction hides.
fn is_cut(part: &Part, local: u32, removal: &Removal) -> Result<bool> {
    let Removal::Redact(fields) = removal else { return Ok(false) };
    let found = record_of(part, local)?;
    let record = found.parse()?;
    if record.kept != KeptContent::Redacted {
        return Ok(false);
    }
    let is_left = if fields.is_empty() {
        has_content(&record)
    } else {
        has_fields(found.segment, &record, fields)?
    };
    Ok(!is_left)
}

pub(crate) fn has_content(record: &Record<'_>) -> bool {
    record.content_type != 0 || record.metadata_kind != MetadataKind::None
}

/// Whether everything that a tombstone deletes or redacts has been purged from the files.
pub(super) fn is_compacted(view: &View, block: &Tombstone) -> Result<bool> {
    if block.removal.hides() {
        let purged = purged_from_files(view, &block.removal, &block.positions)?;
        return Ok(purged.len() == block.positions.len());
    }
    for position in block.positions.iter() {
        let is_there = borrowing(|| {
            let Some(found) = view.record_left(position)? else { return Ok(false) };
            let record = found.parse()?;
            Ok(redaction_saves(view, found.segment, position, found.bytes(), &record)?.is_some())
        })?;
        if is_there {
            return Ok(false);
        }
    }
    Ok(true)
}
