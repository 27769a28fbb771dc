//! Copies of single files. Each is written under a temporary name, so that a file with its own name
//! is whole.

use std::io::ErrorKind;
use std::path::Path;

use super::Part;
use crate::error::{AtPath, Result};
use crate::format::frame::SEAL_LEN;
use crate::fs::{File, Fs, OpenMode, read_exact_at};
use crate::progress::WorkCounter;
use crate::segment::HEADER_PAGE;

const PIECE: u64 = 1 << 20;

/// Whether a file is the copy of a segment up to its part's end. The seal of a sealed one has a hash
/// over all frames, and the last frame of another one its place in this file.
pub(super) fn is_copy(fs: &dyn Fs, path: &Path, part: &Part) -> bool {
    let last = |file: &dyn File| {
        let mut last = [0; SEAL_LEN as usize];
        read_exact_at(file, &mut last, part.end.checked_sub(SEAL_LEN)?).ok()?;
        Some(last)
    };
    let is_same = || {
        let (copy, own) = (fs.open(path, OpenMode::Read).ok()?, part.source.file().ok()?);
        let header = if part.is_partial() { part.header.encode() } else { first_page(&*own)? };
        let is_whole = copy.length().ok()? == part.length() && first_page(&*copy)? == header;
        Some(is_whole && last(&*copy)? == last(&*own)?)
    };
    is_same().unwrap_or(false)
}

fn first_page(file: &dyn File) -> Option<Vec<u8>> {
    let mut page = vec![0; HEADER_PAGE as usize];
    read_exact_at(file, &mut page, 0).ok()?;
    Some(page)
}

/// Copies a segment up to its part's end.
pub(super) fn copy_segment(
    fs: &dyn Fs,
    path: &Path,
    part: &Part,
    watch: &WorkCounter<'_>,
) -> Result<()> {
    write_whole(fs, path, |to| {
        let from = part.source.file()?;
        let start = if part.is_partial() {
            to.allocate(part.length()).at(path)?;
            to.write_at(&part.header.encode(), 0).at(path)?;
            HEADER_PAGE
        } else {
            0
        };
        copy_range(&*from, &part.source.path, to, path, start..part.end, watch)
    })
}

/// Copies the index of a sealed segment, if there is one and the copy does not have it yet. Without
/// it, the first opening reads the segment.
pub(super) fn copy_index(from: &dyn Fs, source: &Path, fs: &dyn Fs, path: &Path) -> Result<()> {
    if fs.kind(path).at(path)?.is_some() {
        return Ok(());
    }
    let index = match from.open(source, OpenMode::Read) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        index => index.at(source)?,
    };
    let range = 0..index.length().at(source)?;
    write_whole(fs, path, |to| {
        copy_range(&*index, source, to, path, range, &WorkCounter::unobserved())
    })
}

/// Writes a file beside its place, syncs it, and gives it its name.
fn write_whole(
    fs: &dyn Fs,
    path: &Path,
    write: impl FnOnce(&dyn File) -> Result<()>,
) -> Result<()> {
    let temporary = path.with_extension("tmp");
    let file = fs.open(&temporary, OpenMode::Create).at(&temporary)?;
    let written = write(&*file)
        .and_then(|()| file.sync().at(&temporary))
        .and_then(|()| fs.rename(&temporary, path).at(path));
    if written.is_err() {
        let _ = fs.remove(&temporary);
    }
    written
}

fn copy_range(
    from: &dyn File,
    source: &Path,
    to: &dyn File,
    path: &Path,
    range: std::ops::Range<u64>,
    watch: &WorkCounter<'_>,
) -> Result<()> {
    let mut buffer = vec![0; PIECE.min(range.end - range.start) as usize];
    let mut at = range.start;
    while at < range.end {
        let length = PIECE.min(range.end - at);
        let piece = buffer.get_mut(..length as usize).unwrap_or_default();
        read_exact_at(from, piece, at).at(source)?;
        to.write_at(piece, at).at(path)?;
        at += length;
        watch.advance(0, length)?;
    }
    Ok(())
}
