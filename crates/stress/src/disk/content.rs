//! The contents of a file. They are sparse and cheap to copy.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use tetralog_core::used_length;

const PAGE: u64 = 4096;

/// The bytes of a file. Missing pages are zeros.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Content {
    length: u64,
    pages: BTreeMap<u64, Arc<[u8]>>,
}

/// Bytes to write. Long runs of zeros, with which an engine prepares files, take no memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bytes {
    /// This number of zeros.
    Zeros(u64),
    /// Bytes that are not all zeros.
    Data(Arc<[u8]>),
}

impl Bytes {
    /// Copies the bytes of a write.
    pub fn of(bytes: &[u8]) -> Self {
        if used_length(bytes) == 0 {
            return Self::Zeros(bytes.len() as u64);
        }
        Self::Data(bytes.into())
    }

    /// Number of bytes.
    pub fn length(&self) -> u64 {
        match self {
            Self::Zeros(length) => *length,
            Self::Data(bytes) => bytes.len() as u64,
        }
    }

    /// A range of the bytes.
    #[must_use]
    pub fn part(&self, range: Range<u64>) -> Self {
        match self {
            Self::Zeros(_) => Self::Zeros(range.end - range.start),
            Self::Data(bytes) => {
                Self::of(bytes.get(range.start as usize..range.end as usize).unwrap_or_default())
            }
        }
    }
}

impl Content {
    /// The file's length.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Extends the file to `length`, unless it is longer.
    pub fn grow(&mut self, length: u64) {
        self.length = self.length.max(length);
    }

    /// Removes all bytes.
    pub fn empty(&mut self) {
        *self = Self::default();
    }

    /// Reads bytes below the length.
    pub fn read(&self, buffer: &mut [u8], offset: u64) -> usize {
        let end = (offset + buffer.len() as u64).min(self.length);
        let count = end.saturating_sub(offset) as usize;
        for (page, within, done) in pieces(offset, count as u64) {
            let target = &mut buffer[done as usize..][..within.end - within.start];
            match self.pages.get(&page) {
                Some(bytes) => target.copy_from_slice(&bytes[within]),
                None => target.fill(0),
            }
        }
        count
    }

    /// Writes bytes. Those beyond the length can be read once the file is long enough.
    pub fn write(&mut self, bytes: &Bytes, offset: u64) {
        match bytes {
            Bytes::Zeros(length) => self.zero(offset..offset + length),
            Bytes::Data(bytes) => {
                for (page, within, done) in pieces(offset, bytes.len() as u64) {
                    let length = within.end - within.start;
                    let own = self.pages.entry(page).or_insert_with(|| [0; PAGE as usize].into());
                    Arc::make_mut(own)[within].copy_from_slice(&bytes[done as usize..][..length]);
                }
            }
        }
    }

    /// Fills a range with zeros.
    pub fn zero(&mut self, range: Range<u64>) {
        let (first, last) = (range.start / PAGE, range.end.div_ceil(PAGE));
        let touched: Vec<u64> = self.pages.range(first..last).map(|(page, _)| *page).collect();
        for page in touched {
            let start = range.start.max(page * PAGE) - page * PAGE;
            let end = range.end.min((page + 1) * PAGE) - page * PAGE;
            if start == 0 && end == PAGE {
                self.pages.remove(&page);
            } else if let Some(own) = self.pages.get_mut(&page) {
                Arc::make_mut(own)[start as usize..end as usize].fill(0);
            }
        }
    }

    /// Whether a range has only ever been zeros.
    pub fn is_untouched(&self, range: Range<u64>) -> bool {
        self.pages.range(range.start / PAGE..range.end.div_ceil(PAGE)).next().is_none()
    }

    /// All bytes up to the length.
    pub fn bytes(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.length as usize];
        self.read(&mut bytes, 0);
        bytes
    }
}

/// Splits a range into pages: the page's number, the range within it, and the number of bytes
/// before.
fn pieces(offset: u64, length: u64) -> impl Iterator<Item = (u64, Range<usize>, u64)> {
    let end = offset + length;
    let mut at = offset;
    std::iter::from_fn(move || {
        let page = at / PAGE;
        let (from, to) = (at, end.min((page + 1) * PAGE));
        at = to;
        let within = (from - page * PAGE) as usize..(to - page * PAGE) as usize;
        (from < to).then_some((page, within, from - offset))
    })
}
