//! Restores damaged segments from copies fetched from a backup, before the rest of a repair is planned.
//!
//! Segments only grow, so a copy is a prefix of its segment. Local bytes after the end of the copy are kept.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::apply::apply;
use super::changed::{Change, ChangedFs, Changes};
use super::manifest::from_segments;
use super::names::{SegmentNames, open_unlisted};
use super::report::{Action, RepairStep};
use crate::error::{AtPath, Error, Result};
use crate::format::frame::{ALIGNMENT, CheckedFrame, FrameHeader};
use crate::format::manifest::Manifest;
use crate::fs::{Fs, Kind, OpenMode, SegmentForm, read_around};
use crate::integrity::Integrity;
use crate::segment::{HEADER_PAGE, Segment, SegmentHeader, parse_file_name};

/// Intact copies of segments of the log or the state log.
#[derive(Debug, Clone)]
pub struct Copies {
    /// The folder that contains the copies.
    pub folder: PathBuf,
    /// Their names, both in that folder and in the store's directory.
    pub names: Vec<String>,
}

/// A plan to restore segments from their copies. No file has changed yet.
#[derive(Debug, Default)]
pub(crate) struct RestoredSegments {
    /// Renames to apply first, because another file may occupy the name of a missing segment.
    names: SegmentNames,
    changes: Changes,
    pub(crate) steps: Vec<RepairStep>,
}

impl RestoredSegments {
    /// Plans the restore. If a copy belongs to another history, fails with a format error that names it. The
    /// copies are read through `outside`, because `fs` is confined to the store's directory. `state_directory`
    /// finds the current state log from the store id.
    pub(crate) fn plan(
        fs: &Arc<dyn Fs>,
        outside: &dyn Fs,
        directory: &Path,
        copies: &Copies,
        integrity: Option<&Integrity>,
        state_directory: impl Fn([u8; 16]) -> Option<PathBuf>,
    ) -> Result<Self> {
        let stored = Manifest::read(&**fs, directory).ok().flatten();
        let names = SegmentNames::find(&**fs, directory, stored.as_ref(), integrity)?;
        let fs = &names.over(fs);
        let (mut changes, mut steps) = (Changes::new(), names.steps(directory));
        let log = Log::find(fs, directory.to_owned(), integrity.cloned());
        let state = log.as_ref().map(|log| log.manifest.store_id).and_then(|id| {
            Log::find(fs, state_directory(id)?, integrity.map(|own| own.of_state_log(id)))
        });
        for name in &copies.names {
            let (from, path) = (copies.folder.join(name), directory.join(name));
            // A compaction may have replaced the segment since it was uploaded.
            let Some(log) = log.iter().chain(&state).find(|log| log.lists(&path)) else { continue };
            let foreign = || Error::format(&from, "it is not a copy of the store's segment");
            let copy = open_unlisted(outside, &from, log.integrity.as_ref())?.ok();
            let copy = copy.filter(|one| one.header.store_id == log.manifest.store_id);
            let (copy, local) = (copy.ok_or_else(foreign)?, read_if_there(fs, &path)?);
            let bytes = merge(&copy, read_if_there(outside, &from)?, &local).ok_or_else(foreign)?;
            // The damage of a cold segment may be in its outlines, which are not among its bytes.
            let whole = (fs.form_of(&path) == SegmentForm::Cold).then_some((0, bytes.len() as u64));
            if let Some((offset, length)) = whole.or_else(|| difference(&bytes, &local)) {
                let (action, segment, file) = (Action::Fetch, copy.header.number, name.clone());
                steps.push(RepairStep { action, segment, offset, length, file });
                changes.insert(path, Change::Replace(bytes.into()));
            }
        }
        Ok(if changes.is_empty() { Self::default() } else { Self { names, changes, steps } })
    }

    /// A view of the files with the restored segments.
    pub(crate) fn over(&self, base: &Arc<dyn Fs>) -> Arc<dyn Fs> {
        if self.changes.is_empty() {
            return Arc::clone(base);
        }
        Arc::new(ChangedFs { base: Arc::new(self.names.over(base)), changes: self.changes.clone() })
    }

    /// Changes the files. Returns the directory in which the damaged ones are kept.
    pub(crate) fn apply(&self, fs: &Arc<dyn Fs>, directory: &Path) -> Result<Option<PathBuf>> {
        if self.changes.is_empty() {
            return Ok(None);
        }
        apply(fs, directory, &self.names, &self.changes)
    }
}

/// The log of a store, or its state log.
struct Log {
    directory: PathBuf,
    manifest: Manifest,
    integrity: Option<Integrity>,
}

impl Log {
    /// Returns `None` if neither a manifest nor a segment is left.
    fn find(fs: &dyn Fs, directory: PathBuf, integrity: Option<Integrity>) -> Option<Self> {
        let stored = Manifest::read(fs, &directory).ok().flatten();
        let manifest =
            stored.or_else(|| from_segments(fs, &directory, integrity.as_ref()).ok()?)?;
        Some(Self { directory, manifest, integrity })
    }

    fn lists(&self, path: &Path) -> bool {
        let name = path.strip_prefix(self.directory.join("segments")).ok();
        let segment = name.and_then(|name| parse_file_name(name.to_str()?));
        segment.is_some_and(|segment| self.manifest.segments.contains(&segment))
    }
}

/// Reads a file, with zeros for bytes that the device cannot read.
fn read_if_there(fs: &dyn Fs, path: &Path) -> Result<Vec<u8>> {
    if fs.kind(path).at(path)? != Some(Kind::File) {
        return Ok(Vec::new());
    }
    let file = fs.open(path, OpenMode::Read).at(path)?;
    let mut bytes = vec![0; file.length().at(path)? as usize];
    let read = read_around(&*file, &mut bytes, 0, &mut Vec::new()).at(path)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Returns the bytes of the copy, followed by the later local ones. `None` if intact local bytes contradict the copy.
fn merge(copy: &Segment, mut bytes: Vec<u8>, local: &[u8]) -> Option<Vec<u8>> {
    let (own, end) = (&copy.header, bytes.len());
    let header = local.get(..HEADER_PAGE as usize).and_then(SegmentHeader::decode_whole);
    // A file that was overwritten by another segment has nothing to keep.
    if header.as_ref().is_none_or(|one| one.belongs_to(&own.store_id, (own.number, own.generation)))
    {
        if header.is_some_and(|one| one != *own) || has_other_frame(copy, &bytes, local) {
            return None;
        }
        bytes.extend(local.get(end..).unwrap_or_default());
    }
    bytes.resize(bytes.len().max(copy.with_room_for_seal(end as u64) as usize), 0);
    Some(bytes)
}

/// Whether the local file has an intact frame where the copy has other bytes. Two stores that continue from one
/// restore point share the header of that segment, so only its frames tell them apart.
fn has_other_frame(copy: &Segment, copied: &[u8], local: &[u8]) -> bool {
    (HEADER_PAGE..copied.len() as u64).step_by(ALIGNMENT as usize).any(|offset| {
        let [ours, theirs] =
            [local, copied].map(|bytes| bytes.get(offset as usize..).unwrap_or_default());
        ours.first_chunk().is_some_and(FrameHeader::may_be)
            && CheckedFrame::check(ours, &copy.checksum, offset).is_ok_and(|frame| {
                let length = frame.over(ours).header.length as usize;
                ours.get(..length) != theirs.get(..length)
            })
    })
}

/// Returns the offset and length of the smallest range that covers all differences. The local file is treated as
/// padded with zeros.
fn difference(bytes: &[u8], local: &[u8]) -> Option<(u64, u64)> {
    let differs = |(at, byte): &(usize, &u8)| local.get(*at).unwrap_or(&0) != *byte;
    let mut changed = bytes.iter().enumerate().filter(differs).map(|(at, _)| at as u64);
    let first = changed.next()?;
    Some((first, changed.next_back().unwrap_or(first) + 1 - first))
}
