//! Cold segments, whose bytes are in a bucket. A small local file names the object, and has copies of the bytes that
//! must be available without the network. A read takes each piece from those copies if it can, and otherwise from the
//! object.
//!
//! Invariant: a failed request is an [`Error::Bucket`](crate::Error::Bucket), and never damage of the log.

mod fetcher;
mod file;
mod format;
mod patience;

pub(super) use fetcher::Fetcher;
pub use fetcher::{ObjectStore, Reply};
pub(super) use file::ColdFile;
pub use file::ColdSegment;
pub(crate) use format::{ColdFileBuilder, block_start};
pub(crate) use patience::as_one_step;
pub use patience::without_fetching;
