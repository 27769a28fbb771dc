//! Opens the segments that a manifest lists, as far as they can be opened.

use std::path::Path;
use std::sync::Arc;

use super::unreadable::UnreadableSegments;
use crate::error::NEWER_WRITER;
use crate::error::{AtPath, Damage, Error, Result};
use crate::format::manifest::Manifest;
use crate::format::published::HeadContents;
use crate::fs::{Kind, OpenMode};
use crate::log::{Catalog, Shared};
use crate::maintenance::thread::Spare;
use crate::segment::{
    ELSEWHERE, HEADER_PAGE, HeaderPage, LOOK_BYTES, MISSING, NO_HEADER, Segment, holds_bytes,
    is_unallocated,
};

/// The segments of the log that could be opened, and the damage of the others.
#[derive(Debug, Default)]
pub(super) struct OpenedSegments {
    /// Catalog of the segments before those that were opened.
    pub(super) catalog: Option<Catalog>,
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) spare: Option<Spare>,
    pub(super) unreadable: UnreadableSegments,
    /// Damage of header pages that was corrected in memory.
    pub(super) corrected: Vec<Damage>,
}

/// Opens the segments that the catalog does not list, or all segments if the catalog does not match
/// this log. `published` has the contents of `HEAD`, if they are available.
pub(super) fn open_segments(
    shared: &Shared,
    manifest: &Manifest,
    mode: OpenMode,
    published: Option<HeadContents>,
    names: &[String],
) -> Result<OpenedSegments> {
    let is_published = published.is_some();
    // If the catalog lists the segment in which the store was closed, or a later one, as sealed, it
    // is from a different point in time than HEAD.
    let is_timely = |catalog: &Catalog| {
        published
            .is_none_or(|published| !published.clean || catalog.last_number() < published.segment)
    };
    let names = names.iter().map(String::as_str).collect();
    let catalog = Catalog::read(shared, manifest, &names);
    let is_authentic =
        |catalog: &Catalog| shared.integrity().is_none() || catalog.has_header_pages(shared);
    if let Some(catalog) = catalog.filter(is_timely).filter(is_authentic) {
        let opened = open_listed(shared, manifest, mode, is_published, catalog.len())?;
        let next = manifest.segments.get(catalog.len()).map(|(number, _)| *number);
        let first = opened.segments.first().filter(|first| Some(first.header.number) == next);
        if first.is_some_and(|first| catalog.is_followed_by(first)) {
            return Ok(OpenedSegments { catalog: Some(catalog), ..opened });
        }
    }
    open_listed(shared, manifest, mode, is_published, 0)
}

/// Opens the segments that the manifest lists, except the first `known` ones.
fn open_listed(
    shared: &Shared,
    manifest: &Manifest,
    mode: OpenMode,
    is_published: bool,
    known: usize,
) -> Result<OpenedSegments> {
    let mut opened = OpenedSegments::default();
    let last = manifest.segments.len().saturating_sub(1);
    for (nth, (number, generation)) in manifest.segments.iter().enumerate().skip(known) {
        let path =
            shared.segments_directory().join(crate::segment::file_name(*number, *generation));
        let mut damaged = |reason: &str| opened.unreadable.add(*number, HEADER_PAGE, reason);
        let kind = shared.fs.kind(&path).at(&path)?;
        if kind == Some(Kind::Directory) {
            damaged("a directory has the name of the segment's file");
            continue;
        }
        if kind.is_none() {
            // A missing last file may be a spare that was never used. If it was used, the seal of
            // the segment before it shows that.
            if nth < last || nth == 0 {
                damaged(MISSING);
            }
            continue;
        }
        match shared.open_segment(&path, mode)? {
            Ok(segment)
                if segment.header.belongs_to(&manifest.store_id, (*number, *generation)) =>
            {
                if segment.header.read_only && mode == OpenMode::Write {
                    return Err(Error::format(&path, NEWER_WRITER));
                }
                if let Some(before) = opened.segments.last() {
                    let follows = segment.header.follows(&before.header);
                    before.may_close(&shared.fs, follows.then_some(segment.header.base_position));
                }
                opened.corrected.extend(segment.header_damage());
                opened.segments.push(Arc::new(segment));
            }
            Ok(_) => damaged(ELSEWHERE),
            Err(HeaderPage::Newer(reason)) => return Err(Error::format(&path, reason)),
            Err(HeaderPage::Zero) if nth == last && nth > 0 => {
                opened.spare = open_spare(shared, &path, *number, mode, is_published)?;
                if opened.spare.is_none() {
                    damaged("the header page is empty, but there is something after it");
                }
            }
            // The process ended between making the file and allocating it, so there is no spare
            // yet.
            Err(HeaderPage::Damaged(_))
                if nth == last && nth > 0 && is_unallocated(&*shared.fs, &path)? => {}
            // The process ended while the spare became a segment. A header without frames holds
            // nothing.
            Err(HeaderPage::Damaged(reason)) if nth == last && nth > 0 => {
                opened.spare = open_spare(shared, &path, *number, mode, is_published)?;
                if opened.spare.is_none() {
                    damaged(reason);
                }
            }
            Err(HeaderPage::Zero) => damaged(NO_HEADER),
            Err(HeaderPage::Damaged(reason)) => damaged(reason),
            Err(HeaderPage::Whole(_)) => {}
        }
    }
    Ok(opened)
}

/// Opens the spare for the next segment; `None` if there is something after its header page.
fn open_spare(
    shared: &Shared,
    path: &Path,
    number: u64,
    mode: OpenMode,
    is_published: bool,
) -> Result<Option<Spare>> {
    let file = shared.fs.open(path, mode).at(path)?;
    let size = file.length().at(path)?;
    // HEAD shows which segment is in use. Without it, the whole file has to be checked.
    let end = if is_published { HEADER_PAGE + LOOK_BYTES } else { size };
    if holds_bytes(&*file, HEADER_PAGE..end).at(path)? {
        return Ok(None);
    }
    Ok(Some(Spare { file, path: path.to_owned(), number, size }))
}
