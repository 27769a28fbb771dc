//! Checks for files, and parts of files, that were never written.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::HEADER_PAGE;
use crate::codec::used_length;
use crate::error::{AtPath, Result};
use crate::fs::{File, Fs, OpenMode, read_around};

/// Bytes to check after a header page, where the first frame would be.
pub(crate) const LOOK_BYTES: u64 = 64 << 10;

/// Whether a file holds nothing after its header page.
pub(crate) fn is_spare(fs: &dyn Fs, path: &Path) -> Result<bool> {
    let file = fs.open(path, OpenMode::Read).at(path)?;
    Ok(!holds_bytes(&*file, HEADER_PAGE..u64::MAX).at(path)?)
}

/// Whether a file is shorter than a header page, and empty or zeros.
pub(crate) fn is_unallocated(fs: &dyn Fs, path: &Path) -> Result<bool> {
    let file = fs.open(path, OpenMode::Read).at(path)?;
    let mut bytes = vec![0; HEADER_PAGE as usize];
    let read = read_around(&*file, &mut bytes, 0, &mut Vec::new()).at(path)?;
    Ok(read < bytes.len() && bytes.iter().take(read).all(|byte| *byte == 0))
}

/// Whether a range of a file has a byte that is not zero, or one that cannot be read. A spare is
/// zeros throughout.
pub(crate) fn holds_bytes(file: &dyn File, range: Range<u64>) -> io::Result<bool> {
    let mut bytes = vec![0; LOOK_BYTES as usize];
    let mut unreadable = Vec::new();
    let mut at = range.start;
    while at < range.end {
        let read = read_around(file, &mut bytes, at, &mut unreadable)?;
        if !unreadable.is_empty() || used_length(bytes.get(..read).unwrap_or_default()) > 0 {
            return Ok(true);
        }
        if read < bytes.len() {
            break;
        }
        at += read as u64;
    }
    Ok(false)
}
