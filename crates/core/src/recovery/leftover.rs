//! Handles leftover segments, which are in the log's directory but do not belong to the log. They
//! appear when a backup is copied over a newer store, or two stores are copied into one directory.
//! MANIFEST and HEAD identify the log. The other files may be the only copy of newer events, so the
//! store is not written until a repair has moved them aside. The state log does that by itself.

use std::path::PathBuf;
use std::sync::Arc;

use super::aside::new_directory;
use super::read_published;
use crate::error::{AtPath, Error, Result};
use crate::format::frame::FrameKind;
use crate::format::manifest::Manifest;
use crate::format::published::HeadContents;
use crate::fs::{Kind, OpenMode};
use crate::log::Shared;
use crate::maintenance::may_have_lost_events;
use crate::maintenance::thread::Spare;
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, Segment, is_spare, parse_file_name};

/// Drops the last opened segment if HEAD shows that the store was closed cleanly before that
/// segment was started. The manifest's entry for it then refers to a spare. Returns whether it was
/// dropped.
pub(super) fn drop_segment_after_close(
    segments: &mut Vec<Arc<Segment>>,
    manifest: &Manifest,
    published: Option<HeadContents>,
) -> Result<bool> {
    let Some(published) = published.filter(|published| published.clean) else { return Ok(false) };
    let listed = manifest.segments.last().map(|(number, _)| *number);
    // The spare of the next segment may be listed once more while the store is closed.
    let is_of_head = listed == Some(published.segment + 1)
        && manifest.generation <= published.manifest_generation.saturating_add(1);
    if let [.., before, last] = &segments[..]
        && is_of_head
        && (before.header.number, Some(last.header.number)) == (published.segment, listed)
        && published.offset >= HEADER_PAGE
        && let ScanStep::Zeros | ScanStep::Limit =
            Scanner::new(before, published.offset, before.file_length()?).next()?
    {
        segments.pop();
        return Ok(true);
    }
    Ok(false)
}

/// Finds non-empty files after the log's last segment. Fails if they may be a continuation of this
/// log.
pub(super) fn find(
    shared: &Shared,
    manifest: &Manifest,
    published: Option<HeadContents>,
    names: &[String],
    last: &Arc<Segment>,
    spare: Option<&Spare>,
) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for name in names {
        if parse_file_name(name).is_none_or(|(number, _)| number <= last.header.number) {
            continue;
        }
        let path = shared.segments_directory().join(name);
        let is_spare_of_log = spare.is_some_and(|spare| spare.path == path);
        if is_spare_of_log || shared.fs.kind(&path).at(&path)? != Some(Kind::File) {
            continue;
        }
        let is_own = match Segment::open(&*shared.fs, &path, OpenMode::Read, None)? {
            Ok(segment) => segment.header.store_id == manifest.store_id,
            Err(_) if is_spare(&*shared.fs, &path)? => continue,
            Err(_) => true,
        };
        if is_own && is_outdated(manifest, published.as_ref(), last)? {
            let reason = "the MANIFEST does not list this segment, so it is older than the log. After a restore: copy \
                          the backup into an empty directory, not over newer files. Otherwise Store.repair() writes \
                          the MANIFEST again from the segments";
            return Err(Error::format(&path, reason));
        }
        found.push(path);
    }
    found.sort_unstable();
    Ok(found)
}

/// Whether the log continues beyond the segments in its manifest. `segments` are the last listed
/// ones that can be opened.
pub(crate) fn continues_beyond_manifest(
    mut segments: Vec<Arc<Segment>>,
    manifest: &Manifest,
    published: Option<HeadContents>,
) -> Result<bool> {
    drop_segment_after_close(&mut segments, manifest, published)?;
    segments.last().map_or(Ok(true), |last| is_outdated(manifest, published.as_ref(), last))
}

/// Whether the manifest is older than the log, which shows in its last segment being sealed or in
/// HEAD being ahead of it.
fn is_outdated(
    manifest: &Manifest,
    published: Option<&HeadContents>,
    last: &Arc<Segment>,
) -> Result<bool> {
    let knows_more = |published: &HeadContents| {
        published.store_id == manifest.store_id
            && (published.manifest_generation > manifest.generation
                || published.segment > last.header.number)
    };
    if published.is_some_and(knows_more) {
        return Ok(true);
    }
    let mut scanner = Scanner::new(last, HEADER_PAGE, last.file_length()?);
    while let ScanStep::Frame(frame) = scanner.next()? {
        if frame.header.kind == FrameKind::SEAL {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Finds replaced segments that may have events which the log has lost.
pub(super) fn found_again(shared: &Shared, names: &[String]) -> Vec<PathBuf> {
    let layout = shared.layout();
    let found = names.iter().filter(|name| may_have_lost_events(name, &layout));
    found.map(|name| shared.segments_directory().join(name)).collect()
}

/// Finds all files that keep an intact store from being written.
pub(crate) fn leftovers_of(shared: &Shared) -> Result<Vec<PathBuf>> {
    let (layout, manifest) = (shared.layout(), Manifest::read(&*shared.fs, &shared.directory)?);
    let (Some(last), Some(manifest)) = (layout.segments.last(), manifest) else {
        return Ok(Vec::new());
    };
    let folder = shared.segments_directory();
    let names = shared.fs.list(&folder).at(&folder)?;
    let published = read_published(shared).filter(|own| own.store_id == manifest.store_id);
    let mut found = find(shared, &manifest, published, &names, last, None)?;
    found.extend(found_again(shared, &names));
    Ok(found)
}

/// Fails if the event log has leftovers. Those of the state log are moved aside.
pub(super) fn settle(shared: &Shared, files: &[PathBuf]) -> Result<()> {
    let Some(first) = files.first() else { return Ok(()) };
    if shared.options.is_inner {
        return set_aside(shared, files);
    }
    let reason = "this file is no part of the store's log, and may have events that the log lacks. That happens when \
                  a backup is copied over a newer store, or was interrupted. Copy the directory if you need those \
                  events. Then run 'tetralog repair' or Store.repair(), which moves such files to damaged/. Until \
                  then, the store opens only for reading";
    Err(Error::format(first, reason))
}

/// Moves files into a new directory for files that the store no longer uses.
fn set_aside(shared: &Shared, files: &[PathBuf]) -> Result<()> {
    let (fs, segments) = (&*shared.fs, shared.segments_directory());
    let (folder, missing) = new_directory(fs, &shared.directory)?;
    for made in missing {
        fs.create_dir_all(&made).at(&made)?;
    }
    let aside = folder.join("segments");
    for path in files {
        let kept = aside.join(path.file_name().unwrap_or_default());
        fs.rename(path, &kept).at(path)?;
        // The index can be rebuilt if it is ever needed.
        let _ = fs.remove(&path.with_extension("idx"));
    }
    for changed in [aside.as_path(), &folder, folder.parent().unwrap_or(&folder), &segments] {
        fs.sync_dir(changed).at(changed)?;
    }
    fs.sync_dir(&shared.directory).at(&shared.directory)
}
