//! Recovery of a store that is protected by MACs. It uses the authenticated header pages to
//! determine which segments may lack MACs, and checks that no segment is missing. The manifest is
//! not authenticated, so it is not trusted.

use std::path::Path;
use std::sync::Arc;

use crate::error::{AtPath, Error, KeyFault, Result};
use crate::format::manifest::{self, Manifest, PROTECTED};
use crate::fs::{Fs, Kind, OpenMode};
use crate::index::Part;
use crate::integrity::{Integrity, Legacy};
use crate::log::Shared;
use crate::options::StoreOptions;
use crate::segment::{Segment, SegmentHeader, file_name};

/// Checks that the keys in the options match the store, without writing anything. Returns the
/// options, completed with the range of legacy segments to accept.
pub(crate) fn admit(
    fs: &dyn Fs,
    directory: &Path,
    manifest: &Manifest,
    options: &StoreOptions,
) -> Result<StoreOptions> {
    let Some(integrity) = &options.integrity else {
        if manifest.incompatible & PROTECTED != 0 && !options.read_only {
            return Err(Error::no_keys(directory));
        }
        return Ok(options.clone());
    };
    let headers =
        listed_headers(fs, directory, manifest, Some(&integrity.with(Legacy::EVERYTHING)))?;
    let refuse = |detail| Err(Error::key(KeyFault::Unprotected, directory, detail));
    let legacy = match legacy_of(&headers) {
        Some(legacy) if legacy == Legacy::NOTHING || integrity.allows_legacy => legacy,
        None if integrity.adopts => Legacy::EVERYTHING,
        // State values without MACs are treated as lost, like damaged ones.
        _ if integrity.is_of_state_log() => Legacy::NOTHING,
        Some(_) => {
            return refuse(
                "the store's oldest events have no MACs: if it was protected without its history, allow legacy segments; if Store.protect() was interrupted, call it again; otherwise somebody has removed them",
            );
        }
        // No header page can be read, which is damage.
        None if headers.is_empty() && manifest.incompatible & PROTECTED != 0 => Legacy::NOTHING,
        None => {
            return refuse(
                "the store has no MACs: if it never had any, protect it with Store.protect(); otherwise somebody has removed them",
            );
        }
    };
    Ok(StoreOptions { integrity: Some(integrity.with(legacy)), ..options.clone() })
}

/// The usable headers of the segments that a manifest lists.
pub(crate) fn listed_headers(
    fs: &dyn Fs,
    directory: &Path,
    manifest: &Manifest,
    integrity: Option<&Integrity>,
) -> Result<Vec<SegmentHeader>> {
    let mut headers = Vec::new();
    for (number, generation) in &manifest.segments {
        let path = directory.join("segments").join(file_name(*number, *generation));
        if fs.kind(&path).at(&path)? == Some(Kind::File)
            && let Ok(segment) = Segment::open(fs, &path, OpenMode::Read, integrity)?
            && segment.header.belongs_to(&manifest.store_id, (*number, *generation))
        {
            headers.push(segment.header);
        }
    }
    Ok(headers)
}

/// Returns the segments without MACs below the protection watermark, or `None` if no segment is
/// protected.
fn legacy_of(headers: &[SegmentHeader]) -> Option<Legacy> {
    let from = headers.iter().filter_map(|header| Some(header.protected?.from)).min()?;
    let is_legacy = |(own, next): &(&SegmentHeader, &SegmentHeader)| {
        own.protected.is_none() && (own.base_position < from || next.base_position <= from)
    };
    let last = headers.iter().zip(headers.iter().skip(1)).take_while(is_legacy).last();
    // The last legacy segment may have lost its header page.
    let first = headers.iter().find(|header| header.protected.is_some());
    let before_first = first
        .filter(|first| from > 0 && first.base_position == from)
        .map(|first| first.first_number - 1);
    let last = last.map(|(own, _)| own.number).max(before_first);
    Some(last.map_or(Legacy::NOTHING, |last_segment| Legacy { last_segment, from }))
}

/// Reports damage unless the segments' numbers, positions and log indexes are contiguous from the
/// start of the log.
pub(super) fn check_continuity(shared: &Shared) {
    let layout = shared.layout();
    let mut parts = layout.parts.iter().peekable();
    let (mut number, mut position, mut log_index) = (1, 0, Some(0));
    for segment in &layout.segments {
        let header = &segment.header;
        if header.first_number != number {
            let reason = format!("the MANIFEST does not list segment {number}");
            return shared.report(&[manifest::damage(0, &reason)]);
        }
        let mut fits = header.base_position == position
            && log_index.is_none_or(|next| next == header.base_log_index);
        let mut totals = None;
        while let Some(part) = parts.next_if(|part| part.segment().serial == segment.serial) {
            fits &= part.base() == position;
            position = position.saturating_add(part.count().into());
            totals = match part {
                Part::File(file) => Some(file.totals()),
                Part::Tail(tail) => tail.totals(),
            };
        }
        if !fits || position > segment.position_limit {
            let reason = if fits {
                "the segment has no MACs, but events above the watermark"
            } else {
                "the segment does not start where the one before it ends"
            };
            return shared.report(&[segment.damage(0, 0, reason)]);
        }
        number = header.number.saturating_add(1);
        log_index =
            totals.map(|totals| header.base_log_index.wrapping_add(totals.frames).wrapping_add(1));
    }
    // Appends to such a segment would get no MACs.
    let is_legacy = |last: &&Arc<Segment>| last.position_limit < Legacy::EVERYTHING.from;
    if let Some(last) = layout.segments.last().filter(is_legacy) {
        shared.report(&[last.damage(0, 0, "the log ends with a segment that has no MACs")]);
    }
}
