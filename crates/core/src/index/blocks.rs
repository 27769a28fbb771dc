//! The checksummed block format that all index files share.
//!
//! A file has a header page, a body, and a table with a CRC for each 4 KiB block of the body. A
//! block is checked when it is first touched. So opening a file reads one page, and a cold point
//! read a few more, however large the file is.
//!
//! A file is written once, front to back, and never synced. After a power cut, the CRCs show which
//! of its blocks are intact.
//!
//! In a protected store, the table is followed by a MAC for each block of the body, a random salt for those
//! MACs, and a MAC over the header page and the salt. A file may replace another that covers the same range of
//! the log, and the salt prevents their blocks from being mixed. A reader without keys ignores this trailer.

use std::cell::Cell;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::codec::{Reader, put_u32, put_u64, u32_at, u64_at};
use crate::error::{AtPath, Error, Result};
use crate::format::checksum::Checksum;
use crate::format::mac::{MAC_LEN, Mac, MacDomain, Tag};
use crate::fs::{File, Fs, Map, Moment, OpenMode, read_all, read_exact_at, wait_policy};
use crate::integrity::FileKey;
use crate::random;

/// Size of a checksummed block. It equals a page, so a check touches only pages that are being read anyway.
pub(super) const BLOCK: usize = 4096;
/// Number of CRCs in a block of the table. The block's last four bytes hold its own CRC.
const TABLE_ROWS: usize = BLOCK / 4 - 1;
/// Bytes of the header page before the fields: magic (8), length of the body (8), length of the
/// fields (4).
const FIELDS_AT: usize = 8 + 8 + 4;
/// Space in the header page for fields specific to the file type. The page's last four bytes hold its CRC.
const FIELDS_MAX: usize = BLOCK - FIELDS_AT - 4;
/// Number of bytes buffered before each write.
const WRITE_BYTES: usize = 256 << 10;
/// Maximum size of a file that is read into memory when it cannot be mapped.
const COPY_MAX_BYTES: u64 = 16 << 30;

/// Bytes of the salt for the MACs of the body.
const SALT_LEN: usize = 8;

/// Ties a file's checksums and MACs to its identity, so that a misplaced file fails its checks.
#[derive(Debug, Clone, Copy)]
pub(super) struct Salt<'a> {
    /// Identifies the file within its store.
    pub(super) bytes: [u8; 8],
    /// The keys that may have protected the file. New files use the first. Empty if MACs are not checked.
    pub(super) keys: &'a [FileKey],
}

/// The bytes of a file, mapped or copied.
#[derive(Debug)]
enum Bytes {
    Mapped(Map),
    Owned(Vec<u8>),
}

impl Bytes {
    /// Fails if this thread must not wait and touching the range could make it wait.
    #[inline]
    fn check_resident(&self, range: &Range<usize>) -> Result<()> {
        match self {
            Self::Mapped(map) => map.check_resident(range),
            Self::Owned(_) => Ok(()),
        }
    }

    /// Starts reading a range that will be read from start to end.
    fn ask_ahead(&self, range: &Range<usize>) {
        if let Self::Mapped(map) = self {
            map.ask_ahead(range.clone(), Moment::now());
        }
    }

    #[inline]
    fn get(&self, range: Range<usize>) -> Option<&[u8]> {
        match self {
            Self::Mapped(map) => map.get(range),
            Self::Owned(bytes) => bytes.get(range),
        }
    }
}

/// An open file of blocks.
#[derive(Debug)]
pub(super) struct Blocks {
    path: PathBuf,
    /// Distinguishes the file from a later one with the same path.
    pub(super) identity: Option<u64>,
    bytes: Bytes,
    checksum: Checksum,
    /// If set, body blocks are checked by MAC instead of CRC. The number is the file offset of the first MAC.
    mac: Option<(Box<Mac>, usize)>,
    /// Bytes of the body.
    length: usize,
    /// One bit for each block (body first, then table), set once the block has passed its check.
    checked: Box<[AtomicU64]>,
}

impl Blocks {
    /// Opens a file if its header page is intact and has the expected magic. Also returns the header fields
    /// specific to the file type.
    ///
    /// Returns `None` if the file is missing or unusable. Fails only if the process cannot open or map any more
    /// files.
    pub(super) fn open(
        fs: &dyn Fs,
        path: &Path,
        magic: [u8; 8],
        salt: Salt<'_>,
    ) -> Result<Option<(Self, Vec<u8>)>> {
        let opened = fs.open(path, OpenMode::Read).and_then(|file| {
            // Read the header with a system call. Touching a mapped page that the device cannot read would crash
            // the process.
            let mut page = vec![0; BLOCK];
            read_exact_at(&*file, &mut page, 0)?;
            let bytes = match file.map()? {
                Some(map) => {
                    map.freeze(u64::MAX);
                    Bytes::Mapped(map)
                }
                None => Bytes::Owned(read_all(&*file, COPY_MAX_BYTES)?),
            };
            Ok((page, bytes, file.identity()))
        });
        match opened.at(path) {
            Ok((page, bytes, identity)) => {
                Ok(Self::decode(path, identity, &page, bytes, magic, salt))
            }
            Err(error) if error.is_shortage() => Err(error),
            Err(_) => Ok(None),
        }
    }

    fn decode(
        path: &Path,
        identity: Option<u64>,
        page: &[u8],
        bytes: Bytes,
        magic: [u8; 8],
        salt: Salt<'_>,
    ) -> Option<(Self, Vec<u8>)> {
        let checksum = Checksum::new(salt.bytes);
        let (content, crc) = page.split_last_chunk::<4>()?;
        if checksum.of(0, content) != u32::from_le_bytes(*crc) {
            return None;
        }
        let mut reader = Reader::new(content);
        if reader.array()? != magic {
            return None;
        }
        let length = usize::try_from(reader.u64()?).ok()?;
        let fields_length = reader.u32()? as usize;
        let fields = reader.take(fields_length)?.to_vec();
        let blocks = length.div_ceil(BLOCK);
        let tables = blocks.div_ceil(TABLE_ROWS);
        let end = blocks.checked_add(tables)?.checked_add(1)?.checked_mul(BLOCK)?;
        bytes.get(0..end)?;
        let mac = if salt.keys.is_empty() {
            None
        } else {
            let at = end + blocks * MAC_LEN;
            let (own, tag) = bytes.get(at..at + SALT_LEN + MAC_LEN)?.split_first_chunk()?;
            let own: [u8; SALT_LEN] = *own;
            let covered = [page, &own].concat();
            let holds = |key: &&FileKey| {
                Mac::new(key, salt.bytes).holds(MacDomain::Derived, 0, &covered, tag)
            };
            let key = salt.keys.iter().find(holds)?;
            Some((Box::new(Mac::new(key, own)), end))
        };
        let checked = (0..(blocks + tables).div_ceil(64)).map(|_| AtomicU64::new(0)).collect();
        Some((
            Self { path: path.to_owned(), identity, bytes, checksum, mac, length, checked },
            fields,
        ))
    }

    /// Bytes of the body.
    pub(super) fn length(&self) -> usize {
        self.length
    }

    /// Returns bytes of the body after checking all their blocks. Every read of a derived file
    /// comes through here.
    #[inline]
    pub(super) fn get(&self, range: Range<usize>) -> Result<&[u8]> {
        if range.end > self.length || range.start > range.end {
            return Err(self.damaged());
        }
        if range.is_empty() {
            return Ok(&[]);
        }
        let in_file = BLOCK + range.start..BLOCK + range.end;
        self.bytes.check_resident(&in_file)?;
        let blocks = range.start / BLOCK..=(range.end - 1) / BLOCK;
        if !blocks.clone().all(|block| self.is_checked(block)) {
            self.check_all(blocks, &in_file)?;
        }
        self.bytes.get(in_file).ok_or_else(|| self.damaged())
    }

    /// Returns a reader for 8-byte words that lie close together.
    pub(super) fn words(&self) -> WordReader<'_> {
        WordReader { blocks: self, last: Cell::new((usize::MAX, &[])) }
    }

    /// Announces that a range of the body will be read soon, so that several waits overlap.
    ///
    /// The range is prefetched into the CPU cache. If `now` is set, it is also requested from the disk, so only
    /// threads that may block on the disk pass it.
    #[inline]
    pub(super) fn prefetch(&self, range: Range<usize>, now: Option<Moment>) {
        if let Bytes::Mapped(map) = &self.bytes {
            let in_file = BLOCK + range.start..BLOCK + range.end;
            map.prefetch(&in_file);
            if let Some(now) = now {
                map.ask_ahead(in_file, now);
            }
        }
    }

    #[inline]
    fn is_checked(&self, bit: usize) -> bool {
        self.checked
            .get(bit / 64)
            .is_some_and(|word| word.load(Ordering::Relaxed) & 1 << (bit % 64) != 0)
    }

    fn set_checked(&self, bit: usize) {
        if let Some(word) = self.checked.get(bit / 64) {
            word.fetch_or(1 << (bit % 64), Ordering::Relaxed);
        }
    }

    /// Checks the blocks that have not been checked yet.
    #[cold]
    fn check_all(&self, blocks: RangeInclusive<usize>, in_file: &Range<usize>) -> Result<()> {
        self.bytes.ask_ahead(in_file);
        blocks.filter(|block| !self.is_checked(*block)).try_for_each(|block| self.check(block))
    }

    fn check(&self, block: usize) -> Result<()> {
        let holds = if let Some((mac, start)) = &self.mac {
            let range = start + block * MAC_LEN..start + (block + 1) * MAC_LEN;
            self.bytes.check_resident(&range)?;
            let tag = self.bytes.get(range).unwrap_or_default();
            mac.holds(MacDomain::Derived, ((1 + block) * BLOCK) as u64, self.block(1 + block)?, tag)
        } else {
            self.stored_crc(block)? == self.crc_of(1 + block, self.block(1 + block)?)
        };
        if !holds {
            return Err(self.damaged());
        }
        self.set_checked(block);
        Ok(())
    }

    /// Returns the table's CRC of a block of the body.
    fn stored_crc(&self, block: usize) -> Result<u32> {
        let blocks = self.length.div_ceil(BLOCK);
        let nth = block / TABLE_ROWS;
        let table = self.block(1 + blocks + nth)?;
        if !self.is_checked(blocks + nth) {
            let (rows, own) = table.split_last_chunk::<4>().ok_or_else(|| self.damaged())?;
            if self.crc_of(1 + blocks + nth, rows) != u32::from_le_bytes(*own) {
                return Err(self.damaged());
            }
            self.set_checked(blocks + nth);
        }
        Ok(u32_at(table, block % TABLE_ROWS * 4))
    }

    /// Returns a block by its number in the file, unchecked.
    fn block(&self, nth: usize) -> Result<&[u8]> {
        let range = nth * BLOCK..(nth + 1) * BLOCK;
        self.bytes.check_resident(&range)?;
        wait_policy::spend(BLOCK)?;
        self.bytes.get(range).ok_or_else(|| self.damaged())
    }

    fn crc_of(&self, nth: usize, bytes: &[u8]) -> u32 {
        self.checksum.of((nth * BLOCK) as u64, bytes)
    }

    /// The error of a damaged file.
    pub(super) fn damaged(&self) -> Error {
        Error::StaleIndex { path: self.path.clone() }
    }
}

/// Reads words that lie close together. It fetches a block once, not for each of its words.
#[derive(Debug)]
pub(super) struct WordReader<'a> {
    blocks: &'a Blocks,
    /// The block that was read last, and its bytes.
    last: Cell<(usize, &'a [u8])>,
}

impl WordReader<'_> {
    /// Returns the word at an offset of the body.
    #[inline]
    pub(super) fn at(&self, at: usize) -> Result<u64> {
        let (block, start) = (at / BLOCK, at % BLOCK);
        let (last, mut bytes) = self.last.get();
        if last != block {
            let end = ((block + 1) * BLOCK).min(self.blocks.length);
            bytes = self.blocks.get(block * BLOCK..end)?;
            self.last.set((block, bytes));
        }
        match bytes.get(start..).and_then(<[u8]>::first_chunk) {
            Some(word) => Ok(u64::from_le_bytes(*word)),
            // The word spans two blocks.
            None => Ok(u64_at(self.blocks.get(at..at + size_of::<u64>())?, 0)),
        }
    }
}

/// Writes a file of blocks, front to back. It needs memory for a buffer, and the CRC and the MAC of
/// each block.
#[derive(Debug)]
pub(super) struct BlockWriter<'a> {
    fs: &'a dyn Fs,
    path: PathBuf,
    temporary: PathBuf,
    file: Arc<dyn File>,
    checksum: Checksum,
    buffer: Vec<u8>,
    /// Bytes of the body in the file, always whole blocks.
    written: usize,
    crcs: Vec<u32>,
    macs: Option<Macs>,
    finished: bool,
}

/// The MACs of a file that is being written.
#[derive(Debug)]
struct Macs {
    of_header: Mac,
    of_body: Mac,
    salt: [u8; SALT_LEN],
    tags: Vec<Tag>,
}

impl Macs {
    fn new(key: &FileKey, of_header: [u8; 8]) -> Self {
        let mut salt = [0; SALT_LEN];
        random::fill(&mut salt);
        Self {
            of_header: Mac::new(key, of_header),
            of_body: Mac::new(key, salt),
            salt,
            tags: Vec::new(),
        }
    }
}

/// Returns a unique temporary path next to `path`. It must be unique because a run may be rebuilt while the
/// index that replaces it is being written.
pub(super) fn beside(path: &Path, ending: &str) -> PathBuf {
    static NAMED: AtomicU64 = AtomicU64::new(0);
    path.with_extension(format!("{}.{ending}", NAMED.fetch_add(1, Ordering::Relaxed)))
}

impl<'a> BlockWriter<'a> {
    /// Creates the file under a temporary name. `finish` renames it to `path`.
    pub(super) fn create(fs: &'a dyn Fs, path: &Path, salt: Salt<'_>) -> Result<Self> {
        let temporary = beside(path, "tmp");
        let file = fs.open(&temporary, OpenMode::Create).at(&temporary)?;
        Ok(Self {
            fs,
            path: path.to_owned(),
            temporary,
            file,
            checksum: Checksum::new(salt.bytes),
            macs: salt.keys.first().map(|key| Macs::new(key, salt.bytes)),
            buffer: Vec::with_capacity(WRITE_BYTES + BLOCK),
            written: 0,
            crcs: Vec::new(),
            finished: false,
        })
    }

    /// Whether the file gets MACs.
    pub(super) fn is_protected(&self) -> bool {
        self.macs.is_some()
    }

    /// Length of the body so far.
    pub(super) fn position(&self) -> usize {
        self.written + self.buffer.len()
    }

    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= WRITE_BYTES { self.flush() } else { Ok(()) }
    }

    /// The path that the file gets when it is finished.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Fills the current block with zeros, so that the next byte starts a block.
    pub(super) fn align(&mut self) -> Result<()> {
        self.pad(BLOCK)
    }

    /// Adds zeros up to a multiple of `multiple`, which has to divide the size of a block.
    pub(super) fn pad(&mut self, multiple: usize) -> Result<()> {
        let padded = self.buffer.len().next_multiple_of(multiple);
        self.buffer.resize(padded, 0);
        if self.buffer.len() >= WRITE_BYTES { self.flush() } else { Ok(()) }
    }

    /// Reads back whole blocks that were pushed earlier. In a protected store their MACs are checked, because
    /// anyone with write access to the directory could have changed them.
    pub(super) fn read_back(&mut self, buffer: &mut [u8], at: usize) -> Result<()> {
        self.flush()?;
        read_exact_at(&*self.file, buffer, (BLOCK + at) as u64).at(&self.temporary)?;
        let Some(Macs { of_body, tags, .. }) = &self.macs else { return Ok(()) };
        let holds = |(block, nth): (&[u8], usize)| {
            tags.get(nth).is_some_and(|tag| {
                of_body.holds(MacDomain::Derived, ((1 + nth) * BLOCK) as u64, block, tag)
            })
        };
        if buffer.chunks(BLOCK).zip(at / BLOCK..).all(holds) {
            Ok(())
        } else {
            Err(Error::StaleIndex { path: self.path.clone() })
        }
    }

    /// Writes the whole blocks of the buffer.
    fn flush(&mut self) -> Result<()> {
        let whole = self.buffer.len() / BLOCK * BLOCK;
        let at = BLOCK + self.written;
        let ready = self.buffer.get(..whole).unwrap_or_default();
        for (nth, block) in ready.as_chunks::<BLOCK>().0.iter().enumerate() {
            let offset = (at + nth * BLOCK) as u64;
            self.crcs.push(self.checksum.of(offset, block));
            if let Some(Macs { of_body, tags, .. }) = &mut self.macs {
                tags.push(of_body.of(MacDomain::Derived, offset, block));
            }
        }
        self.file.write_at(ready, at as u64).at(&self.temporary)?;
        self.buffer.drain(..whole);
        self.written += whole;
        Ok(())
    }

    /// Completes the file: writes the rest of the body, the table and the header page, then
    /// renames it.
    pub(super) fn finish(mut self, magic: [u8; 8], fields: &[u8]) -> Result<()> {
        debug_assert!(fields.len() <= FIELDS_MAX);
        let length = self.position();
        self.align()?;
        self.flush()?;
        let mut at = BLOCK + self.written;
        for rows in self.crcs.chunks(TABLE_ROWS) {
            let mut block = Vec::with_capacity(BLOCK);
            for crc in rows {
                put_u32(&mut block, *crc);
            }
            self.put_sealed(block, at)?;
            at += BLOCK;
        }
        let mut header = Vec::with_capacity(BLOCK);
        header.extend_from_slice(&magic);
        put_u64(&mut header, length as u64);
        put_u32(&mut header, fields.len() as u32);
        header.extend_from_slice(fields);
        let header = self.put_sealed(header, 0)?;
        if let Some(Macs { of_header, salt, tags, .. }) = &self.macs {
            let tag = of_header.of(MacDomain::Derived, 0, &[&header[..], salt].concat());
            let macs = [tags.as_flattened(), salt, &tag].concat();
            self.file.write_at(&macs, at as u64).at(&self.temporary)?;
        }
        self.fs.rename(&self.temporary, &self.path).at(&self.path)?;
        self.finished = true;
        Ok(())
    }

    /// Writes a block that ends with its own CRC, and returns it.
    fn put_sealed(&self, mut block: Vec<u8>, at: usize) -> Result<Vec<u8>> {
        block.resize(BLOCK - 4, 0);
        let crc = self.checksum.of(at as u64, &block);
        put_u32(&mut block, crc);
        self.file.write_at(&block, at as u64).at(&self.temporary).map(|()| block)
    }
}

impl Drop for BlockWriter<'_> {
    /// Removes the temporary file if it was never finished.
    fn drop(&mut self) {
        if !self.finished {
            let _ = self.fs.remove(&self.temporary);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::MemoryFs;

    const MAGIC: [u8; 8] = *b"TESTFILE";
    const SALT: Salt<'_> = Salt { bytes: [7; 8], keys: &[] };

    fn written(fs: &dyn Fs, path: &Path, body: &[u8]) {
        let mut writer = BlockWriter::create(fs, path, SALT).unwrap();
        for piece in body.chunks(1000) {
            writer.push(piece).unwrap();
        }
        writer.finish(MAGIC, b"fields").unwrap();
    }

    fn body(length: usize) -> Vec<u8> {
        (0..length).map(|n| ((n * 31) >> 3) as u8).collect()
    }

    #[test]
    fn a_body_of_any_length_reads_back() {
        let fs = MemoryFs::default();
        let path = Path::new("/file");
        for length in [0, 1, BLOCK - 1, BLOCK, BLOCK + 1, 300 << 10, (TABLE_ROWS + 2) * BLOCK] {
            let body = body(length);
            written(&fs, path, &body);
            let (blocks, fields) = Blocks::open(&fs, path, MAGIC, SALT).unwrap().unwrap();
            assert_eq!(fields, b"fields");
            assert_eq!(blocks.get(0..length).unwrap(), body);
            assert!(blocks.get(0..length + 1).is_err());
        }
    }

    #[test]
    fn a_flipped_bit_is_noticed_by_reads_of_its_block_only() {
        let fs = MemoryFs::default();
        let path = Path::new("/file");
        let body = body(5 * BLOCK);
        written(&fs, path, &body);
        let file = fs.open(path, OpenMode::Write).unwrap();
        let at = (BLOCK + 2 * BLOCK + 17) as u64;
        file.write_at(&[body[2 * BLOCK + 17] ^ 4], at).unwrap();
        let (blocks, _) = Blocks::open(&fs, path, MAGIC, SALT).unwrap().unwrap();
        assert_eq!(blocks.get(0..2 * BLOCK).unwrap(), &body[..2 * BLOCK]);
        assert!(blocks.get(2 * BLOCK..2 * BLOCK + 1).is_err());
        assert!(blocks.get(3 * BLOCK..5 * BLOCK).is_ok());
        file.write_at(&[!0], (6 * BLOCK) as u64).unwrap();
        let (blocks, _) = Blocks::open(&fs, path, MAGIC, SALT).unwrap().unwrap();
        assert!(blocks.get(0..1).is_err(), "the table is checked too");
        file.write_at(&[!0], 9).unwrap();
        assert!(Blocks::open(&fs, path, MAGIC, SALT).unwrap().is_none());
    }

    #[test]
    fn a_file_with_another_salt_or_magic_or_cut_short_is_not_opened() {
        let fs = MemoryFs::default();
        let path = Path::new("/file");
        written(&fs, path, &body(2 * BLOCK));
        assert!(Blocks::open(&fs, path, MAGIC, Salt { bytes: [8; 8], ..SALT }).unwrap().is_none());
        assert!(Blocks::open(&fs, path, *b"OTHERONE", SALT).unwrap().is_none());
        let file = fs.open(path, OpenMode::Write).unwrap();
        file.release((3 * BLOCK) as u64..(4 * BLOCK) as u64).unwrap();
        assert!(Blocks::open(&fs, path, MAGIC, SALT).unwrap().is_none());
    }
}
