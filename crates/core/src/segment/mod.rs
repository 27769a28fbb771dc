//! Reads the segments, the files in which the log is stored.
//!
//! The log is split into files so that old ones can be compacted, compressed or moved to cold
//! storage while the writer appends to the newest. A segment is a header page followed by frames,
//! and ends with a seal once it is complete. `Segment` reads records and strings by offset,
//! whatever form the file has, and checks their CRCs or MACs. `Scanner` reads whole frames in
//! order.

mod blank;
mod cold;
mod envelopes;
mod file;
mod form;
mod header;
mod scan;
mod verified;

use std::borrow::Cow;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::codec::u32_at;
use crate::error::{AtPath, Damage, Error, Result};
use crate::format::checksum::Checksum;
use crate::format::frame::{CheckedFrame, DEFINITION_HEADER_LEN, FrameHeader, HEADER_LEN};
use crate::format::mac::MacDomain;
use crate::format::purge_stubs::{self, PurgeStubs};
use crate::format::record::{self, LINK_AT, RecordPreview};
use crate::fs::{
    Fs, Map, Moment, OnDemand, SegmentForm, UNREADABLE, is_unreadable, read_exact_at, wait_policy,
};
use crate::json::is_json;
use crate::limits::{ENTITY_MAX_BYTES, FRAME_MAX_BYTES};

pub(crate) use blank::{LOOK_BYTES, holds_bytes, is_spare, is_unallocated};
pub(crate) use cold::Outline;
pub(crate) use envelopes::is_envelope;
use file::OpenFile;
use form::Form;
pub(crate) use header::{FIELDS_LEN, HEADER_PAGE, HeaderPage, SegmentHeader};
pub(crate) use scan::{ScanStep, Scanner};

/// Parses the name of a segment's file into number and generation.
pub(crate) fn parse_file_name(name: &str) -> Option<(u64, u64)> {
    let (number, rest) = name.split_once('.')?;
    let number = number.parse().ok()?;
    let generation = match rest.split_once('.') {
        Some((generation, "seg")) => generation.parse().ok()?,
        None if rest == "seg" => 1,
        _ => return None,
    };
    (file_name(number, generation) == name).then_some((number, generation))
}

/// Returns the name of a segment's file. The writer creates generation 1, and a rewritten file has
/// a higher generation.
pub(crate) fn file_name(number: u64, generation: u64) -> String {
    if generation == 1 {
        format!("{number:010}.seg")
    } else {
        format!("{number:010}.{generation}.seg")
    }
}

/// Reasons why a segment cannot be read at all.
pub(crate) const MISSING: &str = "the segment's file is missing";
pub(crate) const ELSEWHERE: &str = "the file belongs to another store or segment";
pub(crate) const NO_HEADER: &str = "the header page is empty";
/// The reason for bytes that cannot be read from a compressed file.
const DAMAGED_BLOCK: &str = "a compressed block is damaged or unreadable";
const LOST_COLD_BLOCK: &str =
    "the cold segment's object in the bucket, or its local file, is missing or damaged";

/// Most records have at most this many bytes. A read fetches as many at once, and a longer record
/// in a second step.
pub(crate) const SHORT_RECORD: u64 = 384;

/// The page size. A longer record is requested from the disk in one piece, because reading it
/// through the map would fault in one page at a time.
const PAGE: usize = 4096;

/// The serial number for the next segment that this process opens. 0 means no segment.
static OPENED: AtomicU32 = AtomicU32::new(1);

/// An open segment. Shared by the writer and all readers.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) header: SegmentHeader,
    /// Serial number, unique among all segments of all stores that this process opens. Serial and
    /// offset together name a string for as long as the process lives.
    pub(crate) serial: u32,
    pub(crate) path: PathBuf,
    pub(crate) checksum: Checksum,
    /// An upper bound for the segment's positions. It prevents a legacy segment, which has no MACs,
    /// from affecting protected events.
    pub(crate) position_limit: u64,
    opened: OnDemand<OpenFile>,
    form: Form,
    /// The file system for reopening the file on demand. It is set once the file may be closed.
    fs: OnceLock<Arc<dyn Fs>>,
    /// Position after the last event, where it is known.
    next_position: OnceLock<u64>,
    /// Offset after the last intact frame. Grows while the segment is active.
    end: AtomicU64,
    sealed: AtomicBool,
    /// Set if the file was truncated or is partly unreadable. Accessing such a page through the map
    /// would crash the process.
    avoids_map: AtomicBool,
    /// What is wrong with the header page in the file, if a byte of it was corrected in memory.
    header_fault: OnceLock<&'static str>,
    /// Caches the reference of the last content type that denoted JSON, or 0.
    json_type: AtomicU32,
    /// Offset up to which the frames are known to have no encrypted events; see `envelopes.rs`.
    plain_end: AtomicU64,
}

impl Segment {
    /// A serial number above those of all segments that were opened so far.
    pub(crate) fn next_serial() -> u32 {
        OPENED.load(Ordering::SeqCst)
    }

    /// The CRC of the frame or header page that ends at an offset; `None` past the end of the file.
    pub(crate) fn crc_before(&self, end: u64) -> Result<Option<u32>> {
        let file = self.file()?;
        let mut stored = [0; 4];
        match end.checked_sub(4).map(|at| read_exact_at(&*file, &mut stored, at).at(&self.path)) {
            Some(Ok(())) => Ok(Some(u32::from_le_bytes(stored))),
            None | Some(Err(Error::Io { .. })) => Ok(None),
            // An unreachable bucket is no evidence about the segment's contents.
            Some(Err(error)) => Err(error),
        }
    }

    /// Whether a frame with this CRC ends at an offset.
    pub(crate) fn has_frame_end(&self, end: u64, crc: u32) -> Result<bool> {
        Ok(self.crc_before(end)? == Some(crc))
    }

    /// Syncs everything that is written.
    pub(crate) fn sync(&self) -> Result<()> {
        self.file()?.sync().at(&self.path)
    }

    /// Offset after the last intact frame.
    pub(crate) fn end(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    /// Declares that the bytes below `end` will not change any more.
    pub(crate) fn advance(&self, end: u64) {
        self.end.fetch_max(end, Ordering::Release);
    }

    /// Path of the segment's index, which exists once the segment is sealed.
    pub(crate) fn index_path(&self) -> PathBuf {
        self.path.with_extension("idx")
    }

    /// Length of the file, with its unused space.
    pub(crate) fn file_length(&self) -> Result<u64> {
        self.file()?.length().at(&self.path)
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.sealed.load(Ordering::Acquire)
    }

    pub(crate) fn set_sealed(&self) {
        self.sealed.store(true, Ordering::Release);
    }

    /// Reads a range below the end, from the map or by a read call. `None` if it reaches past the
    /// end.
    pub(crate) fn bytes(&self, offset: u64, length: usize) -> Result<Option<Cow<'_, [u8]>>> {
        let Some(end) = offset.checked_add(length as u64).filter(|end| *end <= self.end()) else {
            return Ok(None);
        };
        let opened = self.opened()?;
        if let Some(map) = &opened.map
            && !self.avoids_map.load(Ordering::Relaxed)
        {
            let range = offset as usize..end as usize;
            map.ready(&range)?;
            if let Some(bytes) = map.get(range.clone()).or_else(|| self.written_since(map, range)) {
                return Ok(Some(Cow::Borrowed(bytes)));
            }
        }
        if let Some(compressed) = &opened.compressed
            && !self.avoids_map.load(Ordering::Relaxed)
            && let Some(bytes) = compressed.get(offset..end)?
        {
            return Ok(Some(Cow::Owned(bytes)));
        }
        if let Some(cold) = &opened.cold
            && !self.avoids_map.load(Ordering::Relaxed)
            && let Some(bytes) = cold.get(offset..end, true)?
        {
            return Ok(Some(Cow::Owned(bytes)));
        }
        wait_policy::spend(length)?;
        let mut copy = vec![0; length];
        match read_exact_at(&*self.file()?, &mut copy, offset) {
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) if is_unreadable(&error) => {
                Err(self.damaged(offset, length as u64, UNREADABLE))
            }
            read => read.at(&self.path).map(|()| Some(Cow::Owned(copy))),
        }
    }

    /// Like [`Segment::bytes`], for bytes that are about to be verified. If MACs are checked, it
    /// returns a copy, because an attacker could change mapped bytes between their check and their
    /// use.
    #[inline]
    pub(crate) fn bytes_to_check(
        &self,
        offset: u64,
        length: usize,
    ) -> Result<Option<Cow<'_, [u8]>>> {
        Ok(self.bytes(offset, length)?.map(|bytes| self.to_check(bytes)))
    }

    #[inline]
    fn to_check<'a>(&self, bytes: Cow<'a, [u8]>) -> Cow<'a, [u8]> {
        if self.checksum.mac().is_some() { Cow::Owned(bytes.into_owned()) } else { bytes }
    }

    /// Verifies bytes from `bytes_to_check`, and returns them without their MAC. A failure is
    /// reported as damage to `what`, covering its first `head` bytes.
    #[inline]
    fn checked<'a>(
        &self,
        of: MacDomain,
        (what, head): (&str, usize),
        offset: u64,
        piece: Cow<'a, [u8]>,
    ) -> Result<Cow<'a, [u8]>> {
        if !self.checksum.holds(of, offset, &piece) {
            return Err(self.damaged(
                offset,
                head as u64,
                &self.checksum.fault(what, offset, &piece),
            ));
        }
        let length = piece.len() - self.checksum.mac_len();
        Ok(match piece {
            Cow::Borrowed(piece) => Cow::Borrowed(piece.get(..length).unwrap_or_default()),
            Cow::Owned(mut piece) => {
                piece.truncate(length);
                Cow::Owned(piece)
            }
        })
    }

    /// Reads bytes that were written since the map last grew. `None` if the file has grown beyond
    /// the map.
    #[cold]
    fn written_since<'a>(&self, map: &'a Map, range: Range<usize>) -> Option<&'a [u8]> {
        map.freeze(self.end());
        map.get(range)
    }

    /// Starts loading a range from the disk or the bucket in the background. Returns false if
    /// nothing needed loading.
    pub(crate) fn ask_ahead(&self, range: Range<u64>, now: Moment) -> bool {
        // Open cold segments now, or a query would fetch its records from one segment after
        // another.
        let open_if_cold = || self.may_be_cold().then(|| self.opened().ok()).flatten();
        match self.opened.if_open().or_else(open_if_cold) {
            Some(OpenFile { map: Some(map), .. }) => {
                map.ask_ahead(range.start as usize..range.end as usize, now)
            }
            Some(OpenFile { compressed: Some(map), .. }) => map.ask_ahead(range, now),
            Some(OpenFile { cold: Some(cold), .. }) => cold.ask_ahead(range),
            _ => false,
        }
    }

    /// Prefetches the record at an offset from memory into the processor's cache, as far as a short
    /// record reaches.
    #[inline]
    pub(crate) fn prefetch_record(&self, offset: u64) {
        if let Some(map) = self.map() {
            map.prefetch(&(offset as usize..(offset + SHORT_RECORD) as usize));
        }
    }

    /// Prefetches the header of a frame, or a short name.
    #[inline]
    pub(crate) fn prefetch_head(&self, offset: u64) {
        if let Some(map) = self.map() {
            map.prefetch(&(offset as usize..offset as usize + HEADER_LEN));
        }
    }

    /// Previews the record at an offset. Nothing is checked, so the result is good for prefetching
    /// only.
    pub(crate) fn preview(&self, offset: u64) -> Result<Option<RecordPreview>> {
        let head = self.bytes(offset, record::PREVIEW_LEN)?;
        Ok(head.map(|head| record::preview(&head)))
    }

    /// Reads the whole record at an offset and checks its CRC.
    pub(crate) fn record(&self, offset: u64) -> Result<Cow<'_, [u8]>> {
        self.whole_record(offset, &self.record_prefix(offset)?)
    }

    /// Reads the first bytes of a record, unchecked: as many as a short record has, or all up to
    /// the end.
    #[inline]
    pub(crate) fn record_prefix(&self, offset: u64) -> Result<Cow<'_, [u8]>> {
        let most = self.end().saturating_sub(offset).min(SHORT_RECORD) as usize;
        self.bytes(offset, most.max(LINK_AT))?.ok_or_else(|| {
            let reason = "a record starts past the end of the segment";
            self.damaged(offset, LINK_AT as u64, reason)
        })
    }

    /// Reads the whole record that begins with `prefix`, and checks its CRC.
    #[inline]
    pub(crate) fn whole_record<'a>(
        &'a self,
        offset: u64,
        prefix: &Cow<'a, [u8]>,
    ) -> Result<Cow<'a, [u8]>> {
        let damaged = |reason| self.damaged(offset, LINK_AT as u64, reason);
        let length = u32_at(prefix, 4) as usize;
        if length < LINK_AT || length as u64 > FRAME_MAX_BYTES {
            return Err(damaged("a record's length is impossible"));
        }
        let length = length + self.checksum.mac_len();
        let bytes = match prefix {
            Cow::Borrowed(bytes) if length <= bytes.len() => bytes.get(..length).map(Cow::Borrowed),
            _ => {
                if length > PAGE && !wait_policy::must_not_wait() {
                    self.ask_ahead(offset..offset + length as u64, Moment::now());
                }
                self.bytes(offset, length)?
            }
        }
        .ok_or_else(|| damaged("a record reaches past the end of the segment"))?;
        self.checked(MacDomain::Record, ("a record", LINK_AT), offset, self.to_check(bytes))
    }

    /// Runs `read` on the purge stubs at an offset. Their CRC is checked.
    pub(crate) fn with_purge_stubs<T>(
        &self,
        offset: u32,
        read: impl FnOnce(&PurgeStubs<'_>) -> Option<T>,
    ) -> Result<T> {
        let offset = u64::from(offset);
        let damaged = |reason| self.damaged(offset, purge_stubs::HEAD_LEN as u64, reason);
        let head = self.bytes(offset, purge_stubs::HEAD_LEN)?;
        let length = head.map_or(0, |head| purge_stubs::length(&head) as usize);
        let is_possible = length >= purge_stubs::HEAD_LEN && length as u64 <= FRAME_MAX_BYTES;
        let block = if is_possible {
            self.bytes_to_check(offset, length + self.checksum.mac_len())?
        } else {
            None
        };
        let block = block.ok_or_else(|| damaged("the purge stubs are missing"))?;
        let what = ("a block of purge stubs", purge_stubs::HEAD_LEN);
        let block = self.checked(MacDomain::PurgeStubs, what, offset, block)?;
        let found = PurgeStubs::parse(&block, u32::MAX).and_then(|purge_stubs| read(&purge_stubs));
        found.ok_or_else(|| damaged("the stub of a purged event cannot be found"))
    }

    /// Reads the header of the frame that starts `distance` bytes before a record.
    pub(crate) fn frame_of(&self, offset: u64, distance: u32) -> Result<FrameHeader> {
        let damaged = || self.damaged(offset, LINK_AT as u64, "a record's frame cannot be found");
        let at = offset.checked_sub(u64::from(distance)).ok_or_else(damaged)?;
        let bytes = self.bytes_to_check(at, self.checksum.header_len())?.ok_or_else(damaged)?;
        FrameHeader::checked(&bytes, &self.checksum, at)
            .ok_or_else(|| self.damaged(at, HEADER_LEN as u64, self.header_fault_at(at, &bytes)))
    }

    /// The reason why a frame's header is damaged. Only the CRC of the whole frame covers the header's MAC, and so
    /// distinguishes an accident from tampering.
    #[cold]
    fn header_fault_at(&self, offset: u64, bytes: &[u8]) -> &'static str {
        let header = FrameHeader::checked(bytes, &self.checksum.without_key(), offset);
        let frame = header.and_then(|header| self.bytes(offset, header.length as usize).ok()?);
        let fault =
            frame.and_then(|frame| CheckedFrame::check(&frame, &self.checksum, offset).err());
        fault.unwrap_or("a frame's header does not match its CRC")
    }

    /// Checks the string definitions of the frame at `start`, which must have some. They fill the
    /// space up to its first record.
    pub(crate) fn check_definitions(&self, start: u32) -> Result<()> {
        let damaged = || self.damaged(u64::from(start), 0, "a frame's definitions cannot be found");
        let header = self.frame_of(u64::from(start), 0)?;
        let mut at = start + header.body_start(&self.checksum) as u32;
        let length = self.bytes(u64::from(at) - 4, 4)?.ok_or_else(damaged)?;
        let end = at.checked_add(u32_at(&length, 0)).ok_or_else(damaged)?;
        while at < end {
            let text = self.string(at)?;
            at += (DEFINITION_HEADER_LEN + text.len() + self.checksum.mac_len()) as u32;
        }
        // The length has no CRC of its own. The first record confirms it, because it stores its
        // distance from the frame's start.
        let first = self.preview(u64::from(end))?;
        if at == end && first.is_some_and(|first| first.distance == end - start) {
            Ok(())
        } else {
            Err(damaged())
        }
    }

    /// Reads the string that is defined at an offset; 0 is the empty string.
    pub(crate) fn string(&self, reference: u32) -> Result<Cow<'_, str>> {
        if reference == 0 {
            return Ok(Cow::Borrowed(""));
        }
        let offset = u64::from(reference);
        let damaged = |reason| self.damaged(offset, DEFINITION_HEADER_LEN as u64, reason);
        let head = self
            .bytes(offset, DEFINITION_HEADER_LEN)?
            .ok_or_else(|| damaged("a string starts past the end of the segment"))?;
        let length = usize::from(
            head.get(4..).and_then(<[u8]>::first_chunk).map_or(0, |b| u16::from_le_bytes(*b)),
        );
        if length == 0 || length > ENTITY_MAX_BYTES {
            return Err(damaged("a string's length is impossible"));
        }
        let bytes = self
            .bytes_to_check(offset, DEFINITION_HEADER_LEN + length + self.checksum.mac_len())?
            .ok_or_else(|| damaged("a string reaches past the end of the segment"))?;
        let bytes = self.checked(
            MacDomain::Definition,
            ("a string", DEFINITION_HEADER_LEN),
            offset,
            bytes,
        )?;
        let text = match bytes {
            Cow::Borrowed(bytes) => {
                let text = bytes.get(DEFINITION_HEADER_LEN..).unwrap_or_default();
                std::str::from_utf8(text).ok().map(Cow::Borrowed)
            }
            Cow::Owned(mut bytes) => {
                bytes.drain(..DEFINITION_HEADER_LEN);
                String::from_utf8(bytes).ok().map(Cow::Owned)
            }
        };
        text.ok_or_else(|| damaged("a string is not UTF-8"))
    }

    /// Whether the content type that is defined at an offset denotes JSON.
    #[inline]
    pub(crate) fn is_json_type(&self, reference: u32) -> Result<bool> {
        if reference == self.json_type.load(Ordering::Relaxed) {
            return Ok(reference != 0);
        }
        let is_json = is_json(&self.string(reference)?);
        if is_json {
            self.json_type.store(reference, Ordering::Relaxed);
        }
        Ok(is_json)
    }

    /// Returns an error that reports damage in this segment.
    pub(crate) fn damaged(&self, offset: u64, length: u64, reason: &str) -> Error {
        Error::Corrupt { damage: vec![self.damage(offset, length, reason)] }
    }

    pub(crate) fn damage(&self, offset: u64, length: u64, reason: &str) -> Damage {
        let reason = match self.known_form() {
            SegmentForm::Compressed if reason == UNREADABLE => DAMAGED_BLOCK,
            SegmentForm::Cold if reason == UNREADABLE => LOST_COLD_BLOCK,
            _ => reason,
        };
        Damage {
            segment: self.header.number,
            offset,
            length,
            reason: reason.to_owned(),
            positions: None,
            entities: Vec::new(),
        }
    }
}
