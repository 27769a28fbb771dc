//! Compressed segments. A sealed segment is compressed in small independent blocks, so that one event can be
//! read without decompressing the whole file.

mod file;
mod format;

pub(super) use file::CompressedFile;
pub use file::CompressedMap;
pub(super) use format::{BLOCK, SeekTable, blocks_of, decompress};
pub(crate) use format::{Encoder, decompressed_blocks};
