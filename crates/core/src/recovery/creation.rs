//! Creates a store, after checking that its directory is suitable.

use std::path::Path;
use std::sync::Arc;

use super::names::{UNFINISHED, find_foreign, refuse_changed_case};
use super::torn::settle_names_above;
use crate::error::{AtPath, Error, ON_NETWORK, Result};
use crate::format::FORMAT;
use crate::format::manifest::{self, Manifest, PROTECTED};
use crate::format::published::{HeadContents, PublishedPage};
use crate::fs::{Fs, Kind, OpenMode};
use crate::log::Shared;
use crate::segment::{
    HEADER_PAGE, HeaderPage, ScanStep, Scanner, Segment, SegmentHeader, file_name, holds_bytes,
};

/// Refuses a directory on a network file system, whether it exists yet or not.
pub(crate) fn refuse_network(fs: &dyn Fs, directory: &Path) -> Result<()> {
    let is_there = |path: &&Path| fs.kind(path).is_ok_and(|kind| kind.is_some());
    let nearest = directory.ancestors().find(is_there);
    let Some(name) = nearest.and_then(|path| fs.network(path)) else { return Ok(()) };
    let reason =
        format!("{ON_NETWORK} ({name}), where locks and shared memory may not work reliably");
    Err(Error::io(directory, &std::io::Error::new(std::io::ErrorKind::Unsupported, reason)))
}

/// Checks that a directory is a store or may become one. Writes nothing.
pub(crate) fn survey(fs: &dyn Fs, directory: &Path) -> Result<Option<Manifest>> {
    match fs.kind(directory).at(directory)? {
        None => return Ok(None),
        Some(Kind::File) => {
            return Err(Error::io(directory, &std::io::ErrorKind::NotADirectory.into()));
        }
        Some(Kind::Directory) => {}
    }
    let manifest = Manifest::read(fs, directory)?;
    let segments = directory.join("segments");
    if manifest.is_none() || fs.kind(&segments).at(&segments)?.is_none() {
        refuse_changed_case(fs, directory)?;
    }
    if manifest.is_some() {
        return Ok(manifest);
    }
    let names = fs.list(directory).at(directory)?;
    if let Some(foreign) = find_foreign(&names) {
        return Err(Error::format(
            directory,
            format!(
                "there is no Tetralog store here, and '{foreign}' does not belong to one: choose an \
                 empty or a new directory"
            ),
        ));
    }
    let refused = refuse_unfinished(directory, &names)
        .and_then(|()| refuse_orphans(fs, directory))
        .and_then(|()| refuse_lost_log(fs, directory));
    match refused {
        Ok(()) => Ok(None),
        // Another process may have created the store meanwhile.
        Err(error) => Manifest::read(fs, directory)?.map(Some).ok_or(error),
    }
}

/// Creates a directory and its missing parents, and makes their names durable.
pub(crate) fn make_directory(fs: &dyn Fs, directory: &Path) -> Result<()> {
    let mut missing = Vec::new();
    for ancestor in directory.ancestors().filter(|path| !path.as_os_str().is_empty()) {
        if fs.kind(ancestor).at(ancestor)?.is_some() {
            break;
        }
        missing.push(ancestor);
    }
    fs.create_dir_all(directory).at(directory)?;
    for made in missing {
        let parent = made.parent().filter(|path| !path.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        fs.sync_dir(parent).at(parent)?;
    }
    Ok(())
}

/// Creates a store: first its segment, then the manifest that lists it.
pub(crate) fn create(shared: &Shared) -> Result<Manifest> {
    let segments = shared.segments_directory();
    let runs = shared.directory.join("runs");
    shared.fs.create_dir_all(&segments).at(&segments)?;
    shared.fs.create_dir_all(&runs).at(&runs)?;
    settle_names_above(shared);
    let path = shared.segment_path(1);
    let mut header = SegmentHeader::first(shared.store_id, &*shared.host);
    header.created_us = shared.options.origin.map_or(header.created_us, |(_, time)| time);
    let header = header.protected_by(shared.integrity(), 0);
    let size = shared.options.first_segment_bytes.min(shared.options.segment_max_bytes);
    let file = shared.fs.open(&path, OpenMode::Create).at(&path)?;
    file.allocate(size).at(&path)?;
    file.write_at(&header.encode(), 0).at(&path)?;
    file.sync().at(&path)?;
    shared.fs.sync_dir(&segments).at(&segments)?;
    shared.fs.sync_dir(&shared.directory).at(&shared.directory)?;
    let manifest = Manifest {
        format: FORMAT,
        store_id: shared.store_id,
        generation: 1,
        created_us: header.created_us,
        incompatible: header.protected.map_or(0, |_| PROTECTED),
        segments: vec![(1, 1)],
        read_only: false,
        is_node: shared.options.origin.is_some(),
        has_state_log: false,
        damage: None,
    };
    manifest.write(&*shared.fs, &shared.directory)?;
    // HEAD is written after the manifest's name is durable, because an opening that finds a clean
    // HEAD does not sync names again.
    PublishedPage::create(&*shared.fs, &shared.directory)?.store(&HeadContents {
        store_id: shared.store_id,
        boot_id: shared.host.boot_id(),
        in_place: Some(true),
        still_mounted: Some(true),
        segment: 1,
        offset: HEADER_PAGE,
        next_position: 0,
        durable_upto: HEADER_PAGE,
        manifest_generation: 1,
        clean: true,
        poisoned: false,
        replaced: false,
    })?;
    Ok(manifest)
}

/// Fails if the first backup to this directory did not finish. Its segments are intact, but some
/// may be missing.
fn refuse_unfinished(directory: &Path, names: &[String]) -> Result<()> {
    if names.iter().any(|name| name == UNFINISHED) {
        let reason = "this is an unfinished backup or restore: run it again, or open the store with its bucket";
        return Err(Error::format(directory, reason));
    }
    Ok(())
}

/// Fails if there are segments without a manifest. An empty first one is left over from an
/// interrupted creation. Any other segment means that the manifest was lost, and nothing may be
/// overwritten.
fn refuse_orphans(fs: &dyn Fs, directory: &Path) -> Result<()> {
    let directory = directory.join("segments");
    if fs.kind(&directory).at(&directory)? != Some(Kind::Directory) {
        return Ok(());
    }
    let first = file_name(1, 1);
    for name in fs.list(&directory).at(&directory)? {
        let path = directory.join(&name);
        let segment = path.extension().is_some_and(|ending| ending == "seg");
        if segment && !is_empty_segment(fs, &path, name == first)? {
            return Err(manifest::damaged(0, "there are segments, but the MANIFEST is missing"));
        }
    }
    Ok(())
}

/// The error message for a directory that contains only a log's derived files.
pub(crate) const LOST_LOG: &str = "there are files of a Tetralog store here, but its MANIFEST and segments are missing: restore \
                                   them from a backup, or choose an empty directory for a new store";

/// Fails if derived files exist without their log, as after an interrupted copy. Creating a new
/// store there would hide the loss.
fn refuse_lost_log(fs: &dyn Fs, directory: &Path) -> Result<()> {
    let published = PublishedPage::open(fs, directory).and_then(|page| page.read());
    let runs = directory.join("runs");
    let is_indexed =
        fs.kind(&runs).at(&runs)? == Some(Kind::Directory) && !fs.list(&runs).at(&runs)?.is_empty();
    if published.is_some_and(|published| published.next_position > 0) || is_indexed {
        return Err(Error::format(directory, LOST_LOG));
    }
    Ok(())
}

/// Whether a file contains no frames. It must be all zeros, except that the first segment may have
/// a header, even a torn one.
fn is_empty_segment(fs: &dyn Fs, path: &Path, first: bool) -> Result<bool> {
    match Segment::open(fs, path, OpenMode::Read, None)? {
        Ok(segment) if first => {
            let segment = Arc::new(segment);
            let mut scanner = Scanner::new(&segment, HEADER_PAGE, segment.file_length()?);
            let empty = matches!(scanner.next()?, ScanStep::Zeros | ScanStep::Limit);
            Ok(empty && !scanner.resync()?)
        }
        Ok(_) => Ok(false),
        Err(HeaderPage::Newer(reason)) => Err(Error::format(path, reason)),
        Err(_) => {
            let file = fs.open(path, OpenMode::Read).at(path)?;
            // A writer may be making the store, and its header can appear after the page was read.
            let start = if first { HEADER_PAGE } else { 0 };
            Ok(!holds_bytes(&*file, start..u64::MAX).at(path)?)
        }
    }
}
