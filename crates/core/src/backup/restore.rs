//! Builds a store from bytes that were read from a [`Pin`](super::Pin). The caller must verify it
//! before use.

use std::path::Path;

use super::pin::{LogEnd, RestorePoint};
use super::target::publish;
use crate::error::{AtPath, Error, Result};
use crate::format::manifest::{Manifest, feature_of};
use crate::format::state::DIRECTORY;
use crate::fs::{DiskFs, Fs, OpenMode, SegmentFs, decompressed_blocks};
use crate::recovery::make_directory;
use crate::segment::{Segment, file_name, parse_file_name};
use crate::state::{Current, directory_of};

/// Decompressed bytes that are written with one call.
const PIECE: usize = 1 << 20;

/// Decompresses `length` bytes into a file at an offset. At offset 0 it makes the file.
pub fn restore_range(path: &Path, offset: u64, length: u64, compressed: &[u8]) -> Result<()> {
    let damaged = || Error::format(path, "its bytes in the backup are damaged");
    path.parent().map_or(Ok(()), |folder| make_directory(&DiskFs, folder))?;
    let mode = if offset == 0 { OpenMode::Create } else { OpenMode::Write };
    let file = DiskFs.open(path, mode).at(path)?;
    let (mut written, mut piece) = (0, Vec::new());
    for block in decompressed_blocks(compressed) {
        piece.extend(block.ok_or_else(damaged)?);
        if written + piece.len() as u64 > length {
            return Err(damaged());
        }
        if piece.len() >= PIECE || written + piece.len() as u64 == length {
            let range = offset + written..offset + written + piece.len() as u64;
            file.write_at(&piece, range.start).at(path)?;
            file.start_writeback(range);
            written += piece.len() as u64;
            piece.clear();
        }
    }
    if written == length { Ok(()) } else { Err(damaged()) }
}

/// Syncs the segments in a directory, and writes the files that make them a store.
pub fn finish_restore(directory: &Path, RestorePoint { log, state }: &RestorePoint) -> Result<()> {
    let fs = &*SegmentFs::over(std::sync::Arc::new(DiskFs), 0, None);
    let manifest = manifest_of(log, directory)?;
    if let Some((end, current)) = state {
        let current = Current::parse(current).ok_or_else(|| mismatch(directory))?;
        let inner = directory_of(directory, current.number);
        finish_log(fs, &inner, manifest_of(end, &inner)?, end.next_position)?;
        current.write(fs, &directory.join(DIRECTORY), manifest.store_id)?;
    }
    finish_log(fs, directory, manifest, log.next_position)
}

fn mismatch(directory: &Path) -> Error {
    Error::format(directory, "the backup's description does not fit its files")
}

fn manifest_of(end: &LogEnd, directory: &Path) -> Result<Manifest> {
    Manifest::parse(&end.manifest, directory)?.ok_or_else(|| mismatch(directory))
}

fn finish_log(
    fs: &dyn Fs,
    directory: &Path,
    mut manifest: Manifest,
    next_position: u64,
) -> Result<()> {
    let folder = directory.join("segments");
    let names = fs.list(&folder).at(&folder)?;
    for name in &names {
        let form = fs.form_of(&folder.join(name));
        let path = form.path_of(&folder.join(name));
        fs.open(&path, OpenMode::Write).and_then(|file| file.sync()).at(&path)?;
        manifest.incompatible |= feature_of(form);
    }
    let runs = directory.join("runs");
    for name in fs.list(&runs).unwrap_or_default() {
        let path = runs.join(name);
        fs.open(&path, OpenMode::Write).and_then(|file| file.sync()).at(&path)?;
    }
    let mut segments: Vec<_> = names.iter().filter_map(|name| parse_file_name(name)).collect();
    segments.sort_unstable();
    let last = segments.last().filter(|last| manifest.segments.last() == Some(last));
    let (number, generation) = *last.ok_or_else(|| mismatch(directory))?;
    let path = folder.join(file_name(number, generation));
    let last = Segment::open(fs, &path, OpenMode::Write, None)?.map_err(|_| mismatch(directory))?;
    let (file, end) = (last.file()?, last.file_length()?);
    file.allocate(last.with_room_for_seal(end)).and_then(|()| file.sync()).at(&path)?;
    fs.sync_dir(&folder).at(&folder)?;
    manifest.segments = segments;
    manifest.write(fs, directory)?;
    publish(fs, directory, &manifest, end, next_position)
}
