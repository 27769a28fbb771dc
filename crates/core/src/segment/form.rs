//! Whether a segment's file is plain or compressed. While a store is open, a file only goes from plain to compressed.
//!
//! The answer is remembered, and a store that has never compressed a segment does not look at any file for it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use super::Segment;
use crate::error::{Error, Result};
use crate::fs::{File, borrowing, wait_policy};

/// What is known of the form of a segment's file.
#[derive(Debug, Default)]
pub(super) struct Form {
    /// The length of the compressed file, once it was seen.
    compressed: OnceLock<u64>,
    /// The number of notices that the file may have been compressed, and how many of them were followed by a check.
    notices: AtomicU64,
    checked: AtomicU64,
}

impl Form {
    /// Notes the form of the segment's file, which was just opened.
    pub(super) fn note(&self, file: &dyn File) {
        if let Some(length) = file.compressed_length() {
            self.compressed.get_or_init(|| length);
        }
    }
}

impl Segment {
    /// Whether the file is known to be compressed. Makes no system call.
    pub(crate) fn is_known_compressed(&self) -> bool {
        self.form.compressed.get().is_some()
    }

    /// The length of the compressed file; `None` if the file is plain.
    pub(crate) fn compressed_length(&self) -> Result<Option<u64>> {
        let notices = self.form.notices.load(Ordering::Acquire);
        if self.form.checked.load(Ordering::Acquire) < notices && !self.is_known_compressed() {
            if wait_policy::must_not_wait() {
                return Err(Error::WouldWait);
            }
            // A file that cannot be opened counts as plain. Reads report what is wrong with it.
            let _ = self.file_by_name();
            self.form.checked.fetch_max(notices, Ordering::Release);
        }
        Ok(self.form.compressed.get().copied())
    }

    /// Notes that the file may have been compressed. If so, the plain one is closed, which frees its disk space.
    pub(crate) fn recheck_form(&self) {
        self.form.notices.fetch_add(1, Ordering::Release);
        let has_plain =
            borrowing(|| self.opened.if_open().is_some_and(|opened| !opened.is_compressed));
        if has_plain && matches!(self.compressed_length(), Ok(Some(_))) {
            self.opened.close();
        }
    }
}
