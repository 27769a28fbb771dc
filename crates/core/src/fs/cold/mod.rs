//! Cold segments, which are stored in a bucket to free local disk space. A small local file names the object,
//! and contains copies of the bytes that must be available without the network. A read uses those copies if it
//! can, and otherwise fetches from the object.
//!
//! Invariant: a failed request is reported as an [`Error::Bucket`](crate::Error::Bucket), never as damage to the
//! log.

mod fetch_policy;
mod fetcher;
mod file;
mod format;

pub use fetch_policy::without_fetching;
pub(crate) use fetch_policy::{as_one_step, waited_for_bucket};
pub(super) use fetcher::Fetcher;
pub use fetcher::{ObjectStore, Reply};
pub(super) use file::ColdFile;
pub use file::ColdSegment;
pub(crate) use format::{ColdFileBuilder, block_start};
