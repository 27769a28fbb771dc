//! Handles hard links, such as those that `cp -al` creates. Writing to a linked file would also
//! change the copy, so the store replaces it with a private file first.

use std::io;
use std::path::Path;

use crate::codec::used_length;
use crate::error::{AtPath, Result};
use crate::fs::{File, Fs, OpenMode, read_exact_at};

/// Bytes that are copied at once.
const PIECE: u64 = 1 << 20;

/// Whether a file has more than one hard link.
pub(crate) fn is_linked(file: &dyn File) -> bool {
    file.links().is_some_and(|links| links > 1)
}

/// Replaces a hard-linked or compressed file with a plain, private copy.
pub(crate) fn separate(fs: &dyn Fs, path: &Path) -> Result<()> {
    let temporary = path.with_extension("tmp");
    let copied = copy(fs, path, &temporary).and_then(|()| fs.rename(&temporary, path));
    if let Err(error) = copied.at(path) {
        let _ = fs.remove(&temporary);
        return Err(error);
    }
    path.parent().map_or(Ok(()), |folder| fs.sync_dir(folder).at(folder))
}

/// Copies a file, skipping the writes for pieces that are all zeros.
fn copy(fs: &dyn Fs, from: &Path, to: &Path) -> io::Result<()> {
    let (file, copy) = (fs.open(from, OpenMode::Read)?, fs.open(to, OpenMode::Create)?);
    let length = file.length()?;
    copy.allocate(length)?;
    let mut at = 0;
    while at < length {
        let mut piece = vec![0; PIECE.min(length - at) as usize];
        read_exact_at(&*file, &mut piece, at)?;
        if used_length(&piece) > 0 {
            copy.write_at(&piece, at)?;
        }
        at += piece.len() as u64;
    }
    copy.sync()
}
