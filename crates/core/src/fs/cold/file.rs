//! Reads a cold segment, using its local file where possible and the bucket otherwise.

use std::borrow::Cow;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::fetcher::Fetcher;
use super::format::{HEAD_MAX, Head, ROW_LEN, Row, find_copy};
use crate::codec::{crc_of, u64_at};
use crate::error::{Error, Result};
use crate::fs::block_cache::{Block, BlockCache};
use crate::fs::compressed::{BLOCK, blocks_of, decompress};
use crate::fs::{File, Map, UNREADABLE_ERROR, is_unreadable, wait_policy};

/// Keeps the ids of cold segments apart from the serial numbers of compressed ones, with which they share a cache.
const ID_FLAG: u64 = 1 << 63;

#[derive(Debug)]
enum LocalFile {
    File(Arc<dyn File>),
    Map(Map),
}

/// The bytes of a cold segment. Where a method returns `None`, the local file is damaged.
#[derive(Debug)]
pub struct ColdSegment {
    local: LocalFile,
    /// The part of the local file after its head.
    body: Range<u64>,
    head: Head,
    /// The cache id. It is derived from the object's key, so cached blocks stay usable after the file is closed.
    id: u64,
    fetcher: Arc<Fetcher>,
    cache: Arc<BlockCache>,
}

impl ColdSegment {
    /// The key of its object.
    pub(crate) fn key(&self) -> &str {
        &self.head.key
    }

    pub(crate) fn has_envelopes(&self) -> bool {
        self.head.has_envelopes
    }

    /// The length of the local file when it was opened.
    pub(crate) fn local_length(&self) -> u64 {
        self.body.end
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    pub(super) fn blocks(&self) -> usize {
        self.head.blocks()
    }

    /// The offset at which each block begins.
    pub(crate) fn block_starts(&self) -> impl Iterator<Item = u64> + use<> {
        (0..self.head.length).step_by(BLOCK)
    }

    /// Whether the local file matches its CRC.
    pub(crate) fn is_intact(&self) -> Result<bool> {
        let body = self.local(0..self.body.end - self.body.start)?;
        Ok(body.is_some_and(|body| crc_of(&body) == self.head.body_crc))
    }

    /// Copies a range of the segment. If `caches` is set, decompressed blocks are added to the cache.
    pub(crate) fn get(
        self: &Arc<Self>,
        range: Range<u64>,
        caches: bool,
    ) -> Result<Option<Vec<u8>>> {
        if range.end > self.head.length {
            return Ok(None);
        }
        let length = (range.end - range.start) as usize;
        wait_policy::spend(length)?;
        let (mut bytes, mut missing) = (Vec::with_capacity(length), Vec::new());
        for (number, within) in blocks_of(range) {
            let Some(copies) = self.copies(number)? else { return Ok(None) };
            if let Some(copy) = find_copy(&copies, &within) {
                bytes.extend_from_slice(copy);
            } else if let Some(block) = self.cache.get((self.id, number)) {
                bytes.extend_from_slice(block.get(within).unwrap_or_default());
            } else {
                let at = bytes.len();
                bytes.resize(at + within.len(), 0);
                missing.push((number, within, at));
            }
        }
        if !missing.is_empty() && wait_policy::must_not_wait() {
            return Err(Error::WouldWait);
        }
        let numbers: Vec<usize> = missing.iter().map(|(number, ..)| *number).collect();
        let frames = self.fetcher.frames(self, &numbers)?;
        for ((number, within, at), frame) in missing.into_iter().zip(frames) {
            let Some(block) = frame.and_then(|frame| self.decompress(number, &frame)) else {
                return Ok(None);
            };
            crate::codec::patch(&mut bytes, at, block.get(within).unwrap_or_default());
            if caches {
                self.cache.insert((self.id, number), block);
            }
        }
        Ok(Some(bytes))
    }

    /// Announces a range that will be read soon. Returns whether any of it has to be fetched.
    pub(crate) fn ask_ahead(self: &Arc<Self>, Range { start, end }: Range<u64>) -> bool {
        let mut pieces = blocks_of(start..end.min(self.head.length)).peekable();
        // The length of a short range is a guess, so its first byte decides.
        if let Some((number, within)) = pieces.peek().filter(|_| end - start <= BLOCK as u64)
            && let Ok(Some(copies)) = self.copies(*number)
            && find_copy(&copies, &(within.start..within.start + 1)).is_some()
        {
            return false;
        }
        let numbers = pieces.map(|(number, _)| number);
        self.fetcher
            .announce(self, numbers.filter(|number| !self.cache.has((self.id, *number))).collect())
    }

    /// The outlines of the records that begin in the block containing `offset`. The caller must check them.
    pub(crate) fn outlines(&self, offset: u64) -> Result<Option<Cow<'_, [u8]>>> {
        self.row((offset / BLOCK as u64) as usize)?.map_or(Ok(None), |row| self.local(row.outlines))
    }

    pub(super) fn row(&self, block: usize) -> Result<Option<Row>> {
        let at = (block * ROW_LEN) as u64;
        Ok(self.local(at..at + ROW_LEN as u64)?.and_then(|bytes| Row::decode(&bytes)))
    }

    fn copies(&self, block: usize) -> Result<Option<Cow<'_, [u8]>>> {
        self.row(block)?.map_or(Ok(None), |row| self.local(row.copies))
    }

    /// Reads a range of the local file's body.
    fn local(&self, range: Range<u64>) -> Result<Option<Cow<'_, [u8]>>> {
        if range.end > self.body.end - self.body.start {
            return Ok(None);
        }
        let range =
            (self.body.start + range.start) as usize..(self.body.start + range.end) as usize;
        match &self.local {
            LocalFile::Map(map) => {
                map.check_resident(&range).map(|()| map.get(range).map(Cow::Borrowed))
            }
            LocalFile::File(file) => {
                let mut bytes = vec![0; range.len()];
                match file.read_at(&mut bytes, range.start as u64) {
                    Ok(read) => Ok((read == bytes.len()).then_some(Cow::Owned(bytes))),
                    Err(error) if is_unreadable(&error) => Ok(None),
                    Err(error) => Err(Error::io(Path::new(self.key()), &error)),
                }
            }
        }
    }

    fn decompress(&self, number: usize, frame: &[u8]) -> Option<Block> {
        let length = (self.head.length - (number * BLOCK) as u64).min(BLOCK as u64);
        decompress(frame).filter(|block| block.len() as u64 == length).map(Arc::new)
    }
}

/// Presents the local file of a cold segment as the segment itself. Damage to the local file is reported as an
/// unreadable sector.
#[derive(Debug)]
pub(crate) struct ColdFile {
    stored: Arc<dyn File>,
    stored_length: u64,
    /// `None` if the head is damaged.
    segment: Option<Arc<ColdSegment>>,
}

impl ColdFile {
    pub(crate) fn new(
        stored: Arc<dyn File>,
        fetcher: &Arc<Fetcher>,
        cache: &Arc<BlockCache>,
    ) -> io::Result<Self> {
        let (mut bytes, stored_length) = (vec![0; HEAD_MAX], stored.length()?);
        let read = match stored.read_at(&mut bytes, 0) {
            Err(error) if is_unreadable(&error) => 0,
            read => read?,
        };
        bytes.truncate(read.min(stored_length as usize));
        let segment = Head::decode(&bytes).map(|(head, body_start)| {
            Arc::new(ColdSegment {
                local: LocalFile::File(Arc::clone(&stored)),
                body: body_start..stored_length,
                id: u64_at(blake3::hash(head.key.as_bytes()).as_bytes(), 0) | ID_FLAG,
                head,
                fetcher: Arc::clone(fetcher),
                cache: Arc::clone(cache),
            })
        });
        Ok(Self { stored, stored_length, segment })
    }
}

impl File for ColdFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let unreadable = || io::Error::from_raw_os_error(UNREADABLE_ERROR);
        let segment = self.segment.as_ref().ok_or_else(unreadable)?;
        let end = offset.saturating_add(buffer.len() as u64).min(segment.head.length);
        let bytes = segment.get(offset.min(end)..end, false).map_err(io::Error::other)?;
        io::Read::read(&mut bytes.ok_or_else(unreadable)?.as_slice(), buffer)
    }

    fn sync(&self) -> io::Result<()> {
        // It was synced before it got its name, and never changes.
        Ok(())
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.segment.as_ref().map_or(0, |segment| segment.head.length))
    }

    fn stored_length(&self) -> Option<u64> {
        Some(self.stored_length)
    }

    fn cold(&self) -> Option<&Arc<ColdSegment>> {
        self.segment.as_ref()
    }

    fn check_location(&self) -> io::Result<()> {
        self.stored.check_location()
    }

    fn map(&self) -> io::Result<Option<Map>> {
        Ok(None)
    }

    fn map_cold(&self) -> io::Result<Option<Arc<ColdSegment>>> {
        let (Some(own), Some(map)) = (&self.segment, self.stored.map()?) else {
            return Ok(self.segment.clone());
        };
        map.freeze(u64::MAX);
        Ok(Some(Arc::new(ColdSegment {
            local: LocalFile::Map(map),
            body: own.body.clone(),
            head: own.head.clone(),
            id: own.id,
            fetcher: Arc::clone(&own.fetcher),
            cache: Arc::clone(&own.cache),
        })))
    }
}
