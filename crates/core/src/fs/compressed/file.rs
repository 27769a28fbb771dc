//! Reads of a compressed segment, with read calls or from a mapping. A block that cannot be decompressed counts as a
//! sector that the device cannot read.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use super::format::{BLOCK, SeekTable, blocks_of, first_block, read_frame};
use crate::error::{Error, Result};
use crate::fs::block_cache::{Block, BlockCache};
use crate::fs::{File, Map, Moment, UNREADABLE_ERROR, wait_policy};

/// A compressed file, which reads like the segment. Its reads bypass the cache, so that they notice damage.
#[derive(Debug)]
pub(crate) struct CompressedFile {
    stored: Arc<dyn File>,
    stored_length: u64,
    /// Loaded on first use, because it is large and many callers need only the header page.
    table: OnceLock<Arc<SeekTable>>,
    cache: Arc<BlockCache>,
}

impl CompressedFile {
    pub(crate) fn new(stored: Arc<dyn File>, cache: Arc<BlockCache>) -> io::Result<Self> {
        Ok(Self { stored_length: stored.length()?, stored, table: OnceLock::new(), cache })
    }

    fn table(&self) -> io::Result<&Arc<SeekTable>> {
        if let Some(table) = self.table.get() {
            return Ok(table);
        }
        let table = SeekTable::read(&*self.stored)?;
        Ok(self.table.get_or_init(|| Arc::new(table)))
    }
}

impl File for CompressedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if offset == 0
            && buffer.len() <= BLOCK
            && let Some(bytes) = first_block(&*self.stored).get(..buffer.len())
        {
            buffer.copy_from_slice(bytes);
            return Ok(buffer.len());
        }
        let table = self.table()?;
        let end = offset.saturating_add(buffer.len() as u64).min(table.length());
        let mut read = 0;
        for (number, within) in blocks_of(offset..end) {
            let frame = read_frame(&*self.stored, table.frame(number))?;
            let block = table.decompress(number, &frame);
            let block = block.ok_or_else(|| io::Error::from_raw_os_error(UNREADABLE_ERROR))?;
            let (length, from) = (within.len(), block.get(within).unwrap_or_default());
            buffer.get_mut(read..read + length).unwrap_or_default().copy_from_slice(from);
            read += length;
        }
        Ok(read)
    }

    fn sync(&self) -> io::Result<()> {
        // It was synced before it got its name, and never changes.
        Ok(())
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.table()?.length())
    }

    fn stored_length(&self) -> Option<u64> {
        Some(self.stored_length)
    }

    fn check_location(&self) -> io::Result<()> {
        self.stored.check_location()
    }

    fn map(&self) -> io::Result<Option<Map>> {
        Ok(None)
    }

    fn map_compressed(&self) -> io::Result<Option<CompressedMap>> {
        static MAPPED: AtomicU64 = AtomicU64::new(0);
        let Some(map) = self.stored.map()? else { return Ok(None) };
        map.freeze(u64::MAX);
        let (table, cache) = (Arc::clone(self.table()?), Arc::clone(&self.cache));
        let serial = MAPPED.fetch_add(1, Ordering::Relaxed);
        Ok(Some(CompressedMap { map, length: self.stored_length, table, cache, serial }))
    }
}

/// The mapping of a compressed file. It needs no descriptor, and reads through the cache.
#[derive(Debug)]
pub struct CompressedMap {
    map: Map,
    length: u64,
    table: Arc<SeekTable>,
    cache: Arc<BlockCache>,
    serial: u64,
}

impl CompressedMap {
    /// The length of the file when it was mapped.
    pub(crate) fn mapped_length(&self) -> u64 {
        self.length
    }

    /// Copies a range of the segment. Returns `None` if a block is missing or damaged.
    ///
    /// Fails with `WouldWait` if this thread must not wait, and a block is not in the cache.
    pub(crate) fn get(&self, range: Range<u64>) -> Result<Option<Vec<u8>>> {
        if range.end > self.table.length() {
            return Ok(None);
        }
        let length = (range.end - range.start) as usize;
        wait_policy::spend(length)?;
        let mut bytes = Vec::with_capacity(length);
        for (number, within) in blocks_of(range) {
            let Some(block) = self.block(number)? else { return Ok(None) };
            bytes.extend_from_slice(block.get(within).unwrap_or_default());
        }
        Ok(Some(bytes))
    }

    /// Like [`Map::ask_ahead`], for the compressed frames that cover a range of the segment.
    pub(crate) fn ask_ahead(&self, range: Range<u64>, now: Moment) -> bool {
        self.map.ask_ahead(self.table.frames_of(range), now)
    }

    fn block(&self, number: usize) -> Result<Option<Block>> {
        if let Some(block) = self.cache.get((self.serial, number)) {
            return Ok(Some(block));
        }
        if wait_policy::must_not_wait() {
            return Err(Error::WouldWait);
        }
        let Range { start, end } = self.table.frame(number);
        // zstd gets a copy, because its input must not change, and another process could write to the file.
        let frame = self.map.get(start as usize..end as usize).map(<[u8]>::to_vec);
        let block = frame.and_then(|frame| self.table.decompress(number, &frame)).map(Arc::new);
        Ok(block.inspect(|block| self.cache.insert((self.serial, number), Arc::clone(block))))
    }
}

impl Drop for CompressedMap {
    /// Evicts the file's blocks, which may contain events that a compaction has purged.
    fn drop(&mut self) {
        self.cache.retain(|(serial, _)| serial != self.serial);
    }
}
