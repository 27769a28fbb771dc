//! Applies a planned repair in two phases. The first writes everything that needs disk space: copies of the
//! affected files, and the new files under temporary names. If it fails, they are removed and the store is
//! unchanged. The second phase only renames and removes files. After each of its steps, the store is either
//! still repairable or repaired.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::changed::{Change, Changes, Edit, is_of_log};
use super::names::SegmentNames;
use crate::error::{AtPath, Error, Result};
use crate::format::published::Notice;
use crate::format::{manifest, state};
use crate::fs::{Fs, Kind, OpenMode, SegmentForm};
use crate::recovery::{DAMAGED, new_directory};

const COPY_BYTES: usize = 1 << 20;
/// Upper limit of the bytes for directories and notices to readers.
const OTHERS_BYTES: u64 = 64 << 10;

/// Applies the changes and the renames in `names`. Returns the directory that holds the original files, if any
/// were kept.
pub(super) fn apply(
    fs: &Arc<dyn Fs>,
    directory: &Path,
    names: &SegmentNames,
    changes: &Changes,
) -> Result<Option<PathBuf>> {
    let mut repair = Repair { fs, directory, names, changes, made: Vec::new() };
    let begun = repair.prepare().and_then(|(aside, first, second)| {
        first.map_or(Ok(()), |notice| notice.publish(&**fs, directory))?;
        Ok((aside, second))
    });
    let (aside, notice) = match begun {
        Ok(begun) => begun,
        Err(error) => {
            repair.undo(|_| true);
            return Err(match error {
                Error::DiskFull { path, .. } => {
                    Error::DiskFull { path, needed: Some(repair.space()) }
                }
                error => error,
            });
        }
    };
    let done = repair.finish(&aside, notice);
    let keeps =
        changes.keys().any(|path| !repair.is_of_state(path)) || !names.displaced().is_empty();
    match done {
        Ok(()) if keeps => Ok(Some(aside)),
        Ok(()) => {
            repair.undo(|_| true);
            Ok(None)
        }
        Err(error) => {
            repair.undo(|path| path.extension().is_some_and(|ending| ending == "tmp"));
            Err(error)
        }
    }
}

struct Repair<'a> {
    fs: &'a Arc<dyn Fs>,
    directory: &'a Path,
    names: &'a SegmentNames,
    changes: &'a Changes,
    /// Files and directories that were made, in order.
    made: Vec<PathBuf>,
}

impl Repair<'_> {
    fn undo(&self, which: impl Fn(&Path) -> bool) {
        for path in self.made.iter().rev().filter(|path| which(path)) {
            let _ = self.fs.remove(path);
        }
    }

    /// Bytes that the copies and the new files take.
    fn space(&self) -> u64 {
        let fs = self.names.over(self.fs);
        let length = |path: &Path| {
            let file = fs.open(path, OpenMode::Read);
            file.and_then(|file| file.length()).unwrap_or(0)
        };
        let files = self.changes.iter().map(|(path, change)| match change {
            Change::Edit(edit) => length(path) + edit.length(length(path)),
            Change::Replace(bytes) => length(path) + bytes.len() as u64,
            Change::Remove => 0,
        });
        files.sum::<u64>() + OTHERS_BYTES
    }

    /// Writes everything that needs disk space. Returns the directory with the copies, and two notices: one for
    /// readers that have the store open, and one for readers that open it during the repair.
    fn prepare(&mut self) -> Result<(PathBuf, Option<Notice>, Option<Notice>)> {
        let (aside, folders) = new_directory(&**self.fs, self.directory)?;
        for folder in folders {
            // Record the directory first, so that it is also removed if creating it fails half-way.
            self.made.push(folder.clone());
            self.fs.create_dir_all(&folder).at(&folder)?;
        }
        let segments = self.directory.join("segments");
        if self.fs.kind(&segments).at(&segments)?.is_none() {
            self.made.push(segments.clone());
            self.fs.create_dir_all(&segments).at(&segments)?;
        }
        let stays = |change: &Change| !matches!(change, Change::Remove);
        for (path, change) in self.changes {
            if stays(change) && !self.is_of_state(path) {
                self.copy(path, &aside)?;
            }
        }
        for folder in [&aside.join("segments"), &aside, &self.directory.join(DAMAGED)] {
            self.fs.sync_dir(folder).at(folder)?;
        }
        self.fs.sync_dir(self.directory).at(self.directory)?;
        for (path, change) in self.changes {
            let temporary = path.with_extension("tmp");
            match change {
                Change::Edit(edit) => {
                    let fs = self.names.over(self.fs);
                    self.copy_from(&fs, path, &temporary, edit)?;
                }
                Change::Replace(bytes) => {
                    self.made.push(temporary.clone());
                    let file = self.fs.open(&temporary, OpenMode::Create).at(&temporary)?;
                    file.write_at(bytes, 0).at(&temporary)?;
                    file.sync().at(&temporary)?;
                }
                Change::Remove => {}
            }
        }
        let mut notice = |folder: &Path| {
            let temporary = folder.join("HEAD.tmp");
            self.made.push(temporary.clone());
            Notice::prepare(&**self.fs, self.directory, temporary)
        };
        let (first, second) = (notice(self.directory)?, notice(&segments)?);
        Ok((aside, first, second))
    }

    /// Whether a file belongs to the state log. Those files are not kept, because deleted values would survive
    /// compaction in the copies.
    fn is_of_state(&self, path: &Path) -> bool {
        path.starts_with(self.directory.join(state::DIRECTORY))
    }

    fn path_aside(&self, aside: &Path, path: &Path) -> PathBuf {
        aside.join(path.strip_prefix(self.directory).unwrap_or(path))
    }

    /// Copies a file aside, if there is one. A compressed or cold segment is copied as it is stored, because a damaged block
    /// would become zeros.
    fn copy(&mut self, path: &Path, aside: &Path) -> Result<()> {
        let (fs, to) = (&**self.fs, self.path_aside(aside, path));
        let Some(from) = self.names.file(path) else { return Ok(()) };
        for (from, to) in SegmentForm::ALL.map(|form| (form.path_of(from), form.path_of(&to))) {
            if fs.kind(&from).at(&from)? == Some(Kind::File)
                && fs.form_of(&from) == SegmentForm::Plain
            {
                self.copy_from(fs, &from, &to, &Edit::default())?;
            }
        }
        Ok(())
    }

    /// Copies a file with an edit applied, and with zeros for bytes that the device cannot read.
    fn copy_from(&mut self, source: &dyn Fs, from: &Path, to: &Path, edit: &Edit) -> Result<()> {
        self.made.push(to.to_owned());
        let source = source.open(from, OpenMode::Read).at(from)?;
        let target = self.fs.open(to, OpenMode::Create).at(to)?;
        let length = edit.length(source.length().at(from)?);
        target.allocate(length).at(to)?;
        let mut buffer = vec![0; COPY_BYTES];
        let mut at = 0;
        while at < length {
            let read = edit.fill(&*source, &mut buffer, at, &mut Vec::new()).at(from)?;
            let Some(bytes) = buffer.get(..read).filter(|bytes| !bytes.is_empty()) else { break };
            target.write_at(bytes, at).at(to)?;
            at += read as u64;
        }
        target.sync().at(to)
    }

    /// Renames the new files into place.
    fn finish(&self, aside: &Path, notice: Option<Notice>) -> Result<()> {
        let (fs, segments) = (&**self.fs, self.directory.join("segments"));
        for path in self.names.displaced() {
            self.set_aside(path, aside)?;
        }
        self.names.apply(fs)?;
        for (path, change) in self.changes.iter().filter(|(path, _)| path.starts_with(&segments)) {
            if !matches!(change, Change::Remove) {
                if fs.kind(path).at(path)? == Some(Kind::Directory) {
                    self.set_aside(path, aside)?;
                }
                fs.rename(&path.with_extension("tmp"), path).at(path)?;
            }
        }
        for path in self.changes.keys().filter(|path| self.is_of_state(path)) {
            fs.rename(&path.with_extension("tmp"), path).at(path)?;
            path.parent().map_or(Ok(()), |folder| fs.sync_dir(folder).at(folder))?;
        }
        if let Some(notice) = notice {
            notice.publish(fs, self.directory)?;
        }
        // Remove the last file first, so that the remaining ones are always a prefix of the log.
        for (path, change) in self.changes.iter().rev() {
            if matches!(change, Change::Remove) {
                self.set_aside(path, aside)?;
            }
        }
        for folder in [&aside.join("segments"), aside, &segments, self.directory] {
            fs.sync_dir(folder).at(folder)?;
        }
        let manifest = self.directory.join(manifest::NAME);
        if self.changes.contains_key(&manifest) {
            fs.rename(&manifest.with_extension("tmp"), &manifest).at(&manifest)?;
            fs.sync_dir(self.directory).at(self.directory)?;
        }
        Ok(())
    }

    /// Moves a file, or a directory that occupies its name, to `aside`. Derived files are deleted instead.
    fn set_aside(&self, path: &Path, aside: &Path) -> Result<()> {
        match self.fs.kind(path).at(path)? {
            None => Ok(()),
            Some(Kind::File) if !is_of_log(path) => self.fs.remove(path).at(path),
            Some(_) => self.fs.rename(path, &self.path_aside(aside, path)).at(path),
        }
    }
}
