//! Compressed segments: their format, and reads of them.

mod file;
mod format;

pub(super) use file::CompressedFile;
pub use file::CompressedMap;
pub(super) use format::{BLOCK, SeekTable, blocks_of, decompress};
pub(crate) use format::{Encoder, decompressed_blocks};
