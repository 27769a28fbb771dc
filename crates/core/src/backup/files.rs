//! Copies single files. Each is written under a temporary name, so a file with its final name is
//! always complete.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::mpsc;

use super::Part;
use crate::error::{AtPath, Error, Result};
use crate::fs::{File, Fs, OpenMode, SegmentForm, read_exact_at};
use crate::progress::WorkCounter;
use crate::segment::HEADER_PAGE;

const PIECE: u64 = 1 << 20;
/// Pieces that are in memory at once.
const BUFFERS: usize = 3;

/// Whether a file is a copy of `part`, judging by its length, header and last bytes. A sealed
/// segment ends with a hash of all frames, and an unsealed one with a checksum tied to its offset
/// in this file.
pub(super) fn is_copy(fs: &dyn Fs, path: &Path, part: &Part) -> bool {
    let last = |file: &dyn File| {
        let length = part.source.checksum.seal_len();
        let mut last = vec![0; length as usize];
        read_exact_at(file, &mut last, part.end.checked_sub(length)?).ok()?;
        Some(last)
    };
    let is_same = || {
        let (copy, own) = (fs.open(path, OpenMode::Read).ok()?, part.source.file().ok()?);
        let header = if part.is_partial() { part.header.encode() } else { first_page(&*own)? };
        let is_whole = copy.length().ok()? == part.length() && first_page(&*copy)? == header;
        Some(is_whole && last(&*copy)? == last(&*own)?)
    };
    // A backup has only plain segments.
    fs.form_of(path) == SegmentForm::Plain && is_same().unwrap_or(false)
}

/// Whether every checksum holds in the copy of a segment.
pub(super) fn is_intact(
    fs: &dyn Fs,
    path: &Path,
    part: &Part,
    watch: &WorkCounter<'_>,
) -> Result<bool> {
    let copy = fs.open(path, OpenMode::Read).at(path)?;
    let (mut at, mut buffer) = (HEADER_PAGE, Vec::new());
    while at < part.end {
        let Ok(length) = part.source.read_verified_frames(&*copy, at..part.end, &mut buffer) else {
            // These bytes are counted again when they are copied.
            watch.add_total(at - HEADER_PAGE);
            return Ok(false);
        };
        at += length as u64;
        watch.advance(0, length as u64)?;
    }
    watch.advance(0, HEADER_PAGE).map(|()| true)
}

/// Whether two files have the same bytes.
fn is_equal(one: &dyn File, other: &dyn File) -> std::io::Result<bool> {
    let length = one.length()?;
    if other.length()? != length {
        return Ok(false);
    }
    for at in (0..length).step_by(PIECE as usize) {
        let read = |file| {
            let mut piece = vec![0; PIECE.min(length - at) as usize];
            read_exact_at(file, &mut piece, at).map(|()| piece)
        };
        if read(one)? != read(other)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn first_page(file: &dyn File) -> Option<Vec<u8>> {
    let mut page = vec![0; HEADER_PAGE as usize];
    read_exact_at(file, &mut page, 0).ok()?;
    Some(page)
}

/// Copies a segment up to its part's end. Every checksum is verified in the bytes that are written.
pub(super) fn copy_segment(
    fs: &dyn Fs,
    path: &Path,
    part: &Part,
    watch: &WorkCounter<'_>,
) -> Result<()> {
    write_whole(fs, path, |to| {
        let from = part.source.file()?;
        let page = if part.is_partial() {
            to.allocate(part.length()).at(path)?;
            part.header.encode()
        } else {
            part.source.verified_header_page(&*from)?
        };
        to.write_at(&page, 0).at(path)?;
        watch.advance(0, HEADER_PAGE)?;
        copy_frames(&*from, part, to, path, watch)
    })
}

/// Copies the frames of a part. A second thread writes one piece while this one reads and verifies the next.
fn copy_frames(
    from: &dyn File,
    part: &Part,
    to: &dyn File,
    path: &Path,
    watch: &WorkCounter<'_>,
) -> Result<()> {
    std::thread::scope(|scope| {
        let (verified, to_write) = mpsc::channel::<(Vec<u8>, usize, u64)>();
        let (written, unused) = mpsc::channel();
        let write = move || {
            for (buffer, length, at) in to_write {
                let result = to.write_at(buffer.get(..length).unwrap_or_default(), at);
                to.start_writeback(at..at + length as u64);
                let failed = result.is_err();
                if written.send(result.map(|()| buffer)).is_err() || failed {
                    return;
                }
            }
        };
        let thread = std::thread::Builder::new().name("tetralog-backup".into());
        thread.spawn_scoped(scope, write).at(path)?;
        let take_written = || unused.recv().map_err(|_| Error::Closed)?.at(path);
        let (mut at, mut buffers) = (HEADER_PAGE, 0);
        while at < part.end {
            let mut buffer = if buffers == BUFFERS { take_written()? } else { Vec::new() };
            buffers = BUFFERS.min(buffers + 1);
            let length = part.source.read_verified_frames(from, at..part.end, &mut buffer)?;
            // If the writer has ended, its error is taken next.
            let _ = verified.send((buffer, length, at));
            at += length as u64;
            watch.advance(0, length as u64)?;
        }
        (0..buffers).try_for_each(|_| take_written().map(drop))
    })
}

/// Copies a sealed segment's index, unless it is missing or already copied. This spares the first
/// opening a scan of the segment. The index is not verified here, because it has its own checksums
/// and is rebuilt if damaged.
pub(super) fn copy_index(from: &dyn Fs, source: &Path, fs: &dyn Fs, path: &Path) -> Result<()> {
    let index = match from.open(source, OpenMode::Read) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        index => index.at(source)?,
    };
    if fs.open(path, OpenMode::Read).and_then(|copy| is_equal(&*index, &*copy)).unwrap_or(false) {
        return Ok(());
    }
    let length = index.length().at(source)?;
    write_whole(fs, path, |to| {
        let mut buffer = vec![0; PIECE.min(length) as usize];
        for at in (0..length).step_by(PIECE as usize) {
            let piece = buffer.get_mut(..PIECE.min(length - at) as usize).unwrap_or_default();
            read_exact_at(&*index, piece, at).at(source)?;
            to.write_at(piece, at).at(path)?;
        }
        Ok(())
    })
}

/// Writes a temporary file, syncs it, and renames it to `path`.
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
