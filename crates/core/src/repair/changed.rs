//! An in-memory overlay that shows a store's files as a repair will leave them. It allows the repair to be
//! verified before anything on disk changes.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::format::manifest;
use crate::fs::{
    ColdSegment, File, Fs, Kind, Map, OpenMode, SegmentForm, UNREADABLE_ERROR, read_around, refused,
};

/// A change to a file.
#[derive(Debug, Clone)]
pub(super) enum Change {
    /// The file is removed.
    Remove,
    /// The file is replaced by these bytes.
    Replace(Arc<[u8]>),
    /// Ranges of the file are overwritten, and its end may be zeroed.
    Edit(Edit),
}

/// Changes within a file. The file grows if a piece reaches past its end.
#[derive(Debug, Clone, Default)]
pub(super) struct Edit {
    pub(super) pieces: BTreeMap<u64, Vec<u8>>,
    pub(super) zeros_from: Option<u64>,
}

impl Edit {
    /// Reads a file with the edit applied. Unreadable bytes are an error, unless the edit overwrites or zeroes
    /// them.
    pub(super) fn read(
        &self,
        file: &dyn File,
        buffer: &mut [u8],
        offset: u64,
    ) -> io::Result<usize> {
        let mut unreadable = Vec::new();
        let read = self.fill(file, buffer, offset, &mut unreadable)?;
        let kept = self.zeros_from.unwrap_or(u64::MAX);
        if unreadable.iter().any(|at| *at < kept && self.is_missing(*at)) {
            return Err(io::Error::from_raw_os_error(UNREADABLE_ERROR));
        }
        Ok(read)
    }

    /// Reads like [`Edit::read`], but with zeros for bytes that the device cannot read, see
    /// [`read_around`].
    pub(super) fn fill(
        &self,
        file: &dyn File,
        buffer: &mut [u8],
        offset: u64,
        unreadable: &mut Vec<u64>,
    ) -> io::Result<usize> {
        let read = read_around(file, buffer, offset, unreadable)?;
        let left = self.length(0).saturating_sub(offset).min(buffer.len() as u64) as usize;
        buffer.get_mut(read..left).unwrap_or_default().fill(0);
        let read = read.max(left);
        self.apply(buffer.get_mut(..read).unwrap_or_default(), offset);
        Ok(read)
    }

    /// Length after the edit of a file with this length.
    pub(super) fn length(&self, length: u64) -> u64 {
        let ends = self.pieces.iter().map(|(at, piece)| at + piece.len() as u64);
        ends.fold(length, u64::max)
    }

    /// Applies the edit to all bytes of a file.
    pub(super) fn applied_to(&self, bytes: &[u8]) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        bytes.resize(self.length(bytes.len() as u64) as usize, 0);
        self.apply(&mut bytes, 0);
        bytes
    }

    /// Whether no piece covers an offset.
    fn is_missing(&self, offset: u64) -> bool {
        let before = self.pieces.range(..=offset).next_back();
        before.is_none_or(|(at, piece)| at + piece.len() as u64 <= offset)
    }

    /// Applies the edit to bytes that were read at an offset.
    fn apply(&self, bytes: &mut [u8], offset: u64) {
        let end = offset + bytes.len() as u64;
        if let Some(from) = self.zeros_from.filter(|from| *from < end)
            && let Some(rest) = bytes.get_mut(from.saturating_sub(offset) as usize..)
        {
            rest.fill(0);
        }
        for (at, piece) in &self.pieces {
            let (from, to) = ((*at).max(offset), (at + piece.len() as u64).min(end));
            if from < to
                && let Some(target) =
                    bytes.get_mut((from - offset) as usize..(to - offset) as usize)
                && let Some(source) = piece.get((from - at) as usize..(to - at) as usize)
            {
                target.copy_from_slice(source);
            }
        }
    }
}

/// Whether a file is part of the log, not derived from it.
pub(super) fn is_of_log(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "seg")
        || path.file_name().is_some_and(|name| name == manifest::NAME)
}

pub(super) type Changes = BTreeMap<PathBuf, Change>;

/// A read-only file system with planned changes applied. The log's files are never mapped, because some of their
/// sectors may be unreadable.
#[derive(Debug)]
pub(super) struct ChangedFs {
    pub(super) base: Arc<dyn Fs>,
    pub(super) changes: Changes,
}

impl Fs for ChangedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode != OpenMode::Read {
            return refused();
        }
        let edit = match self.changes.get(path) {
            Some(Change::Remove) => return Err(io::Error::from(io::ErrorKind::NotFound)),
            Some(Change::Replace(bytes)) => {
                return Ok(Arc::new(ChangedFile {
                    file: None,
                    bytes: Arc::clone(bytes),
                    edit: Edit::default(),
                }));
            }
            Some(Change::Edit(edit)) => edit.clone(),
            None if is_of_log(path) => Edit::default(),
            None => return self.base.open(path, mode),
        };
        let file = Some(self.base.open(path, mode)?);
        Ok(Arc::new(ChangedFile { file, bytes: Arc::default(), edit }))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = self.base.list(path)?;
        names.retain(|name| !matches!(self.changes.get(&path.join(name)), Some(Change::Remove)));
        for (file, change) in self.changes.iter().filter(|(file, _)| file.parent() == Some(path)) {
            let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if matches!(change, Change::Replace(_)) && !names.contains(&name) {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        match self.changes.get(path) {
            Some(Change::Remove) => Ok(None),
            Some(Change::Replace(_)) => Ok(Some(Kind::File)),
            _ => self.base.kind(path),
        }
    }

    /// A file that the repair changes becomes plain.
    fn form_of(&self, path: &Path) -> SegmentForm {
        if self.changes.contains_key(path) { SegmentForm::Plain } else { self.base.form_of(path) }
    }

    /// A repair holds the store's lock. A state log that is corrected in memory has no lock, but is
    /// opened without retries.
    fn may_have_writer(&self) -> bool {
        false
    }

    fn keeps_allocations(&self, path: &Path) -> bool {
        self.base.keeps_allocations(path)
    }
}

/// A file with changes, or one that does not exist yet.
#[derive(Debug)]
struct ChangedFile {
    file: Option<Arc<dyn File>>,
    bytes: Arc<[u8]>,
    edit: Edit,
}

impl File for ChangedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = if let Some(file) = &self.file {
            self.edit.read(&**file, buffer, offset)?
        } else {
            let start = usize::try_from(offset).unwrap_or(usize::MAX).min(self.bytes.len());
            let rest = self.bytes.get(start..).unwrap_or_default();
            let read = rest.len().min(buffer.len());
            if let (Some(target), Some(source)) = (buffer.get_mut(..read), rest.get(..read)) {
                target.copy_from_slice(source);
            }
            read
        };
        Ok(read)
    }

    fn length(&self) -> io::Result<u64> {
        let Some(file) = &self.file else { return Ok(self.bytes.len() as u64) };
        Ok(self.edit.length(file.length()?))
    }

    fn stored_length(&self) -> Option<u64> {
        self.file.as_ref()?.stored_length()
    }

    fn cold(&self) -> Option<&Arc<ColdSegment>> {
        let is_unchanged = self.edit.pieces.is_empty() && self.edit.zeros_from.is_none();
        self.file.as_ref().filter(|_| is_unchanged)?.cold()
    }

    fn map(&self) -> io::Result<Option<Map>> {
        Ok(None)
    }
}
