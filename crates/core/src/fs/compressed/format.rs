//! The seekable format of zstd: independent frames, followed by a seek table in a skippable frame. Each frame has one
//! block of the segment. `zstd -d` restores the segment, because it ignores skippable frames.

use std::cell::RefCell;
use std::io;
use std::ops::Range;

use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe;

use crate::codec::{put_u32, u32_at};
use crate::fs::{File, is_unreadable, read_around, read_exact_at};
use crate::limits::SEGMENT_MAX_BYTES;

/// Bytes of the segment in each frame but the last one. A read of one event decompresses a whole block.
pub(crate) const BLOCK: usize = 16 << 10;
/// The size of a frame whose block does not compress, with room to spare.
const FRAME_MAX: usize = BLOCK + 1024;
const BLOCKS_MAX: u64 = SEGMENT_MAX_BYTES.div_ceil(BLOCK as u64);
const LEVEL: i32 = 3;

// The seek table: magic (4), length of the rest (4); for each frame its size (4) and that of its block (4); number
// of frames (4), flags (1), magic (4).
const TABLE_MAGIC: u32 = 0x184D_2A5E;
const FOOTER_MAGIC: u32 = 0x8F92_EAB1;
const HEADER_LEN: u64 = 8;
const ROW_LEN: usize = 8;
const FOOTER_LEN: u64 = 9;

thread_local! {
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// Decompresses a frame. Returns `None` if it is damaged, or has more than a block.
pub(crate) fn decompress(frame: &[u8]) -> Option<Vec<u8>> {
    let mut block = Vec::with_capacity(BLOCK);
    DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress_to_buffer(frame, &mut block)).ok()?;
    (block.len() <= BLOCK).then_some(block)
}

/// Decompresses the first block of a file without its seek table. The result is empty if that fails.
pub(super) fn first_block(file: &dyn File) -> Vec<u8> {
    let bytes = read_frame(file, 0..FRAME_MAX as u64).unwrap_or_default();
    let size = zstd_safe::find_frame_compressed_size(&bytes).ok();
    size.and_then(|size| decompress(bytes.get(..size)?)).unwrap_or_default()
}

/// Decompresses a whole compressed file, block by block. The last item is `None` if it is damaged.
pub(crate) fn decompressed_blocks(mut bytes: &[u8]) -> impl Iterator<Item = Option<Vec<u8>>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() || u32_at(bytes, 0) == TABLE_MAGIC {
            return None;
        }
        let size = zstd_safe::find_frame_compressed_size(bytes).ok();
        let (frame, rest) = size.and_then(|size| bytes.split_at_checked(size)).unwrap_or_default();
        bytes = rest;
        Some(size.and_then(|_| decompress(frame)))
    })
}

/// Where the frames of a compressed file are.
#[derive(Debug)]
pub(crate) struct SeekTable {
    /// The offset of each frame, and then the end of the last one.
    offsets: Vec<u64>,
    /// The length of the segment.
    length: u64,
}

impl SeekTable {
    /// Reads the table of a file. If it is damaged or missing, the frames are walked instead.
    pub(crate) fn read(file: &dyn File) -> io::Result<Self> {
        match Self::stored(file) {
            Ok(Some(table)) => Ok(table),
            Err(error) if !is_unreadable(&error) => Err(error),
            _ => Self::walked(file),
        }
    }

    fn stored(file: &dyn File) -> io::Result<Option<Self>> {
        let Some(footer_at) = file.length()?.checked_sub(FOOTER_LEN) else { return Ok(None) };
        let mut footer = [0; FOOTER_LEN as usize];
        read_exact_at(file, &mut footer, footer_at)?;
        let count = u64::from(u32_at(&footer, 0));
        let rows_len = count * ROW_LEN as u64;
        let is_footer = u32_at(&footer, 5) == FOOTER_MAGIC && (1..=BLOCKS_MAX).contains(&count);
        let table_at = footer_at.checked_sub(rows_len + HEADER_LEN).filter(|_| is_footer);
        let Some(table_at) = table_at else { return Ok(None) };
        let mut rows = vec![0; rows_len as usize];
        read_exact_at(file, &mut rows, table_at + HEADER_LEN)?;
        let (mut offsets, mut end) = (vec![0], 0);
        for row in rows.as_chunks::<ROW_LEN>().0 {
            let size = u32_at(row, 0) as usize;
            if size > FRAME_MAX {
                return Ok(None);
            }
            end += size as u64;
            offsets.push(end);
        }
        if end != table_at {
            return Ok(None);
        }
        // The table has no checksum. The sum checked above confirms the frame sizes, and decompressing the last
        // frame confirms the size of its block.
        let mut table = Self { offsets, length: (count - 1) * BLOCK as u64 };
        let last = read_frame(file, table.frame(count as usize - 1))?;
        let listed = (u32_at(&rows, rows.len() - 4) as usize).min(BLOCK);
        table.length += decompress(&last).map_or(listed, |block| block.len()) as u64;
        Ok(Some(table))
    }

    /// Finds the frames up to the first one whose structure is damaged.
    fn walked(file: &dyn File) -> io::Result<Self> {
        let mut table = Self { offsets: vec![0], length: 0 };
        let (mut buffer, mut at) = (vec![0; FRAME_MAX], 0);
        while table.length == table.blocks() as u64 * BLOCK as u64
            && (table.blocks() as u64) < BLOCKS_MAX
        {
            let read = read_around(file, &mut buffer, at, &mut Vec::new())?;
            let bytes = buffer.get(..read).unwrap_or_default();
            let (Ok(size), Ok(Some(block @ 1..))) = (
                zstd_safe::find_frame_compressed_size(bytes),
                zstd_safe::get_frame_content_size(bytes),
            ) else {
                break;
            };
            at += size as u64;
            table.offsets.push(at);
            table.length += block.min(BLOCK as u64);
        }
        Ok(table)
    }

    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    pub(crate) fn blocks(&self) -> usize {
        self.offsets.len() - 1
    }

    /// The range of the file that contains a block's frame.
    pub(crate) fn frame(&self, block: usize) -> Range<u64> {
        match self.offsets.get(block..) {
            Some([start, end, ..]) => *start..*end,
            _ => 0..0,
        }
    }

    /// The range of the file that contains the frames for a range of the segment.
    pub(super) fn frames_of(&self, Range { start, end }: Range<u64>) -> Range<usize> {
        let offset = |block: u64| self.offsets.get(block as usize).or(self.offsets.last());
        let offset = |block| offset(block).map_or(0, |offset| *offset as usize);
        offset(start / BLOCK as u64)..offset(end.div_ceil(BLOCK as u64))
    }

    /// Decompresses the frame of a block. Returns `None` if it is damaged.
    pub(super) fn decompress(&self, block: usize, frame: &[u8]) -> Option<Vec<u8>> {
        let length = self.length.saturating_sub((block * BLOCK) as u64).min(BLOCK as u64);
        decompress(frame).filter(|bytes| bytes.len() as u64 == length)
    }
}

/// Reads a frame. The result is shorter than the range if the file was truncated.
pub(super) fn read_frame(file: &dyn File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; (range.end - range.start) as usize];
    let read = file.read_at(&mut frame, range.start)?;
    frame.truncate(read);
    Ok(frame)
}

/// Divides a range of a segment into the numbers of its blocks, and the bytes that it covers in each.
pub(crate) fn blocks_of(range: Range<u64>) -> impl Iterator<Item = (usize, Range<usize>)> {
    let size = BLOCK as u64;
    let end = if range.is_empty() { 0 } else { range.end.div_ceil(size) };
    (range.start / size..end).map(move |block| {
        let (start, end) = (range.start.saturating_sub(block * size), range.end - block * size);
        (block as usize, start as usize..end.min(size) as usize)
    })
}

/// Compresses a segment incrementally. Concatenating its outputs gives the compressed file.
pub(crate) struct Encoder {
    zstd: Compressor<'static>,
    /// The beginning of the next block.
    pending: Vec<u8>,
    rows: Vec<u8>,
}

impl Encoder {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { zstd: Compressor::new(LEVEL)?, pending: Vec::new(), rows: Vec::new() })
    }

    /// Takes the next bytes of the segment, and returns the frames that they complete.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> io::Result<Vec<u8>> {
        self.pending.extend_from_slice(bytes);
        self.compress(self.pending.len() / BLOCK * BLOCK)
    }

    /// Returns the last frame and the seek table.
    pub(crate) fn finish(mut self) -> io::Result<Vec<u8>> {
        let mut out = self.compress(self.pending.len())?;
        put_u32(&mut out, TABLE_MAGIC);
        put_u32(&mut out, self.rows.len() as u32 + FOOTER_LEN as u32);
        out.extend_from_slice(&self.rows);
        put_u32(&mut out, (self.rows.len() / ROW_LEN) as u32);
        out.push(0);
        put_u32(&mut out, FOOTER_MAGIC);
        Ok(out)
    }

    fn compress(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        for block in self.pending.get(..length).unwrap_or_default().chunks(BLOCK) {
            let frame = self.zstd.compress(block)?;
            // A fault here would lose events, because the plain file is removed afterwards.
            if decompress(&frame).as_deref() != Some(block) {
                return Err(io::Error::other("a block does not decompress to its original bytes"));
            }
            put_u32(&mut self.rows, frame.len() as u32);
            put_u32(&mut self.rows, block.len() as u32);
            out.extend_from_slice(&frame);
        }
        self.pending.drain(..length);
        Ok(out)
    }
}
