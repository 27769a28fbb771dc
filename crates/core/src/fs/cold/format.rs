//! The local file of a cold segment: a head, one row per block of the segment, and the parts of each block that
//! stay on the local disk. `docs/format.md` specifies every byte.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::codec::{CRC_LEN, Reader, crc_of, put_bytes32, put_u32, put_u64};
use crate::fs::compressed::{BLOCK, CompressedFile, SeekTable, blocks_of};
use crate::fs::{File, Map};

const MAGIC: [u8; 8] = *b"TETRACLD";
const VERSION: u32 = 1;
const FLAG_ENVELOPES: u32 = 1;
/// The maximum length of a head. Object stores limit keys to 1 KiB.
pub(super) const HEAD_MAX: usize = 2048;
pub(super) const ROW_LEN: usize = 30;

/// The start of the block that contains `offset`.
pub(crate) fn block_start(offset: u64) -> u64 {
    offset - offset % BLOCK as u64
}

#[derive(Debug, Clone)]
pub(super) struct Head {
    /// The key of the object, which is the compressed segment.
    pub(super) key: String,
    /// The length of the segment.
    pub(super) length: u64,
    /// Whether the segment may have encrypted events.
    pub(super) has_envelopes: bool,
    /// The CRC of everything after the head.
    pub(super) body_crc: u32,
}

impl Head {
    fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        put_u32(&mut out, VERSION);
        put_u32(&mut out, if self.has_envelopes { FLAG_ENVELOPES } else { 0 });
        put_u64(&mut out, self.length);
        put_u32(&mut out, self.body_crc);
        put_bytes32(&mut out, self.key.as_bytes());
        with_crc(out)
    }

    /// Returns the head at the start of some bytes, and its length. `None` if it is damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<(Self, u64)> {
        let mut reader = Reader::new(bytes);
        let is_known = reader.array()? == MAGIC && reader.u32()? == VERSION;
        let (flags, length, body_crc) = (reader.u32()?, reader.u64()?, reader.u32()?);
        let key = str::from_utf8(reader.bytes32()?).ok()?.to_owned();
        let fields = bytes.get(..bytes.len() - reader.remaining())?;
        let head = Self { key, length, has_envelopes: flags & FLAG_ENVELOPES != 0, body_crc };
        (is_known && u32::try_from(length).is_ok() && reader.u32()? == crc_of(fields))
            .then_some((head, (fields.len() + CRC_LEN) as u64))
    }

    pub(super) fn blocks(&self) -> usize {
        self.length.div_ceil(BLOCK as u64) as usize
    }
}

/// The locations of one block's parts.
#[derive(Debug, Clone)]
pub(super) struct Row {
    /// The block's frame in the object.
    pub(super) frame: Range<u64>,
    pub(super) frame_crc: u32,
    /// `copies` and `outlines` are ranges of the local file, relative to the end of its head.
    pub(super) copies: Range<u64>,
    pub(super) outlines: Range<u64>,
}

impl Row {
    fn encode(&self) -> Vec<u8> {
        let length = |range: &Range<u64>| ((range.end - range.start) as u16).to_le_bytes();
        let mut out = Vec::with_capacity(ROW_LEN);
        put_u64(&mut out, self.frame.start);
        out.extend(length(&self.frame));
        put_u32(&mut out, self.frame_crc);
        put_u64(&mut out, self.copies.start);
        out.extend(length(&self.copies));
        out.extend(length(&self.outlines));
        with_crc(out)
    }

    /// `None` if it is damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let range = |start: u64, length: u16| Some(start..start.checked_add(length.into())?);
        let (frame, frame_crc) = (range(reader.u64()?, reader.u16()?)?, reader.u32()?);
        let copies = range(reader.u64()?, reader.u16()?)?;
        let outlines = range(copies.end, reader.u16()?)?;
        (reader.u32()? == crc_of(bytes.get(..ROW_LEN - CRC_LEN)?)).then_some(Self {
            frame,
            frame_crc,
            copies,
            outlines,
        })
    }
}

fn with_crc(mut bytes: Vec<u8>) -> Vec<u8> {
    let crc = crc_of(&bytes);
    put_u32(&mut bytes, crc);
    bytes
}

/// Finds a range of a block among its copies. Each copy is a start (2), a length (2) and the bytes.
pub(super) fn find_copy<'a>(copies: &'a [u8], wanted: &Range<usize>) -> Option<&'a [u8]> {
    let mut reader = Reader::new(copies);
    loop {
        let (start, length) = (usize::from(reader.u16()?), usize::from(reader.u16()?));
        let bytes = reader.take(length)?;
        if wanted.start < start + length {
            return bytes.get(wanted.start.checked_sub(start)?..wanted.end - start);
        }
    }
}

/// The parts of one block that stay in the local file.
#[derive(Debug, Default, Clone)]
struct LocalBlock {
    /// Copied byte ranges, each with its offset in the block.
    copies: Vec<(usize, Vec<u8>)>,
    outlines: Vec<u8>,
}

/// Makes the local file for an object.
#[derive(Debug)]
pub(crate) struct ColdFileBuilder {
    object: Arc<InMemory>,
    table: SeekTable,
    blocks: Vec<LocalBlock>,
    /// The end of the last copy.
    copied_end: u64,
}

impl ColdFileBuilder {
    pub(crate) fn new(object: Vec<u8>) -> io::Result<Self> {
        let object = Arc::new(InMemory(object));
        let table = SeekTable::read(&*object)?;
        let blocks = vec![LocalBlock::default(); table.blocks()];
        Ok(Self { object, table, blocks, copied_end: 0 })
    }

    /// Returns a file that reads the segment by decompressing the object.
    pub(crate) fn segment(&self) -> io::Result<impl File + use<>> {
        CompressedFile::new(Arc::clone(&self.object) as _, Arc::default())
    }

    /// Keeps a local copy of the bytes at an offset of the segment. The range must not end before that of the
    /// previous call.
    pub(crate) fn copy(&mut self, offset: u64, bytes: &[u8]) {
        let (start, end) = (offset.max(self.copied_end), offset + bytes.len() as u64);
        let mut rest = bytes.get((start - offset) as usize..).unwrap_or_default();
        self.copied_end = end;
        for (number, within) in blocks_of(start..end) {
            let Some(LocalBlock { copies, .. }) = self.blocks.get_mut(number) else { return };
            let (piece, after) = rest.split_at(within.len());
            rest = after;
            match copies.last_mut() {
                Some((start, last)) if *start + last.len() == within.start => last.extend(piece),
                _ => copies.push((within.start, piece.to_vec())),
            }
        }
    }

    /// Sets the outlines of the records that begin in the block containing `offset`.
    pub(crate) fn set_outlines(&mut self, offset: u64, outlines: Vec<u8>) {
        if let Some(block) = self.blocks.get_mut((offset / BLOCK as u64) as usize) {
            block.outlines = outlines;
        }
    }

    pub(crate) fn finish(self, key: &str, has_envelopes: bool) -> Vec<u8> {
        let mut body = vec![0; self.blocks.len() * ROW_LEN];
        for (number, LocalBlock { copies, outlines }) in self.blocks.into_iter().enumerate() {
            let start = body.len() as u64;
            for (at, bytes) in copies {
                body.extend([at, bytes.len()].into_iter().flat_map(|n| (n as u16).to_le_bytes()));
                body.extend(bytes);
            }
            let copies = start..body.len() as u64;
            body.extend(outlines);
            let frame = self.table.frame(number);
            let stored = self.object.0.get(frame.start as usize..frame.end as usize);
            let (frame_crc, outlines) =
                (crc_of(stored.unwrap_or_default()), copies.end..body.len() as u64);
            let row = Row { frame, frame_crc, copies, outlines };
            crate::codec::patch(&mut body, number * ROW_LEN, &row.encode());
        }
        let (key, length) = (key.to_owned(), self.table.length());
        let mut file = Head { key, length, has_envelopes, body_crc: crc_of(&body) }.encode();
        file.extend(body);
        file
    }
}

#[derive(Debug)]
struct InMemory(Vec<u8>);

impl File for InMemory {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let rest = usize::try_from(offset).ok().and_then(|offset| self.0.get(offset..));
        io::Read::read(&mut rest.unwrap_or_default(), buffer)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn map(&self) -> io::Result<Option<Map>> {
        Ok(None)
    }
}
