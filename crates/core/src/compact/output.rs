//! Writes the file of a rewritten segment sequentially. Frames whose records were all purged are
//! merged into the next frame.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::chain::Hash;
use crate::codec::u32_at;
use crate::error::{Argument, AtPath, Error, Result};
use crate::format::checksum::Checksum;
use crate::format::events::FrameParts;
use crate::format::frame::{FrameHeader, HEADER_LEN, RunningHash, Seal, TRAILER_LEN, build_plain};
use crate::format::mac::MAC_LEN;
use crate::format::purge_stubs::{self, PurgeStub};
use crate::fs::{File, Fs, OpenMode};
use crate::limits::{FRAME_MAX_BYTES, SEGMENT_MAX_BYTES};
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, Segment, SegmentHeader};

/// Number of bytes to buffer before a write.
const PIECE: usize = 1 << 20;
/// Number of bytes between syncs. One large sync would delay the syncs of appends.
const SYNC_BYTES: u64 = 4 << 20;
/// Number of pending purge stubs that triggers a frame of their own. Reading one stub means reading
/// all stubs of its frame.
const MAX_PENDING_STUBS: usize = 1024;

/// Consecutive frames that contain only purge stubs. They are merged into the next frame that is
/// written.
#[derive(Debug, Default)]
pub(super) struct PendingStubs {
    /// Position of the first pending event, or `None` if no frame is pending.
    base: Option<u64>,
    frames: u64,
    recorded_us: u64,
    events: Vec<PurgeStub>,
}

impl PendingStubs {
    /// Number of pending events.
    pub(super) fn count(&self) -> u32 {
        self.events.len() as u32
    }
}

/// A frame that keeps some records.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeptFrame<'a> {
    /// The frame's original header.
    pub(super) header: &'a FrameHeader,
    /// Number of original frames that it stands for, after earlier compactions.
    pub(super) frames: u64,
    pub(super) definitions: &'a [u8],
    pub(super) records: &'a [u8],
    /// The offset of each record in `records`, and its link.
    pub(super) links: &'a [(usize, Hash)],
    pub(super) tombstone: &'a [u8],
}

/// A file that is being written.
pub(super) struct Output {
    file: Arc<dyn File>,
    path: PathBuf,
    number: u64,
    pub(super) checksum: Checksum,
    running: RunningHash,
    /// Number of original frames that the output stands for so far.
    frames: u64,
    waiting: PendingStubs,
    /// Bytes that are not written yet.
    bytes: Vec<u8>,
    /// Offset of the next frame.
    end: u64,
    synced: u64,
}

impl Output {
    pub(super) fn create(
        fs: &dyn Fs,
        path: &Path,
        header: &SegmentHeader,
        checksum: Checksum,
    ) -> Result<Self> {
        let file = fs.open(path, OpenMode::Create).at(path)?;
        let page = header.encode();
        Ok(Self {
            file,
            path: path.to_owned(),
            number: header.number,
            checksum,
            running: RunningHash::start(&page),
            frames: 0,
            waiting: PendingStubs::default(),
            end: page.len() as u64,
            bytes: page,
            synced: 0,
        })
    }

    /// Offset of the next frame.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    pub(super) fn waiting(&self) -> &PendingStubs {
        &self.waiting
    }

    /// Queues frames that have no records left. The indexes in `events` count from the first
    /// pending event.
    pub(super) fn wait(
        &mut self,
        header: &FrameHeader,
        frames: u64,
        events: &[PurgeStub],
    ) -> Result<()> {
        self.waiting.base.get_or_insert(header.base);
        self.waiting.frames += frames;
        self.waiting.recorded_us = header.recorded_us;
        self.waiting.events.extend_from_slice(events);
        if self.waiting.events.len() >= MAX_PENDING_STUBS { self.flush() } else { Ok(()) }
    }

    /// Writes the pending purge stubs as a frame of their own.
    pub(super) fn flush(&mut self) -> Result<()> {
        let PendingStubs { base: Some(base), recorded_us, .. } = self.waiting else {
            return Ok(());
        };
        let count = self.waiting.count();
        self.push(count, base, recorded_us, 0, &[], None)
    }

    /// Writes a frame with records, and merges the pending frames into it. `events` are the frame's
    /// own purge stubs, indexed from the first pending event.
    pub(super) fn keep(&mut self, kept: &KeptFrame<'_>, events: &[PurgeStub]) -> Result<()> {
        let KeptFrame { header, frames, .. } = *kept;
        let (base, before) = (self.waiting.base.unwrap_or(header.base), self.waiting.count());
        self.push(before + header.count, base, header.recorded_us, frames, events, Some(kept))
    }

    fn push(
        &mut self,
        count: u32,
        base: u64,
        recorded_us: u64,
        frames: u64,
        events: &[PurgeStub],
        kept: Option<&KeptFrame<'_>>,
    ) -> Result<()> {
        let mut waiting = std::mem::take(&mut self.waiting);
        waiting.events.extend_from_slice(events);
        let frames = waiting.frames + frames;
        // A frame without records consists only of its purge stub section.
        let has_purge_stubs = kept.is_none() || frames != 1 || !waiting.events.is_empty();
        let purge_stubs =
            if has_purge_stubs { purge_stubs::encode(frames, &waiting.events) } else { Vec::new() };
        let parts = FrameParts {
            base,
            count,
            purged: waiting.count(),
            recorded_us,
            is_estimated: kept.is_some_and(|kept| kept.header.is_estimated()),
            definitions: kept.map_or(&[], |kept| kept.definitions),
            records: kept.map_or(&[], |kept| kept.records),
            purge_stubs: &purge_stubs,
            tombstone: kept.map_or(&[], |kept| kept.tombstone),
        };
        // A rewritten frame can grow, because its references to strings, and the placeholders for
        // names, can be longer than the originals.
        let length = parts.length(self.checksum.mac_len());
        self.check_length(length, FRAME_MAX_BYTES)?;
        self.check_room(length)?;
        let links = kept.map_or(&[][..], |kept| kept.links);
        let links = links.iter().map(|(start, link)| (*start, link));
        parts.assemble(&mut self.bytes, links, &self.checksum, (self.end, 0), |_| {});
        self.frames += frames;
        waiting.events.clear();
        self.waiting.events = waiting.events;
        self.added(length as usize)
    }

    /// Writes a frame without events.
    pub(super) fn plain(&mut self, header: &FrameHeader, body: &[u8]) -> Result<()> {
        self.flush()?;
        let header = FrameHeader { durable_upto: 0, ..*header };
        let frame = build_plain(header, body, &self.checksum, self.end);
        self.check_room(frame.len() as u64)?;
        self.bytes.extend_from_slice(&frame);
        self.frames += 1;
        self.added(frame.len())
    }

    /// Writes the seal and syncs the file. `events` is the number of events in the segment.
    pub(super) fn seal(&mut self, old: &FrameHeader, events: u64) -> Result<()> {
        self.flush()?;
        let (next_position, frames, hash) = (old.base, self.frames, self.running.0);
        let seal = Seal { events, next_position, frames, hash };
        let header = FrameHeader { durable_upto: 0, ..*old };
        let frame = build_plain(header, &seal.encode_body(), &self.checksum, self.end);
        self.bytes.extend_from_slice(&frame);
        self.end += frame.len() as u64;
        self.write()?;
        self.file.sync().at(&self.path)
    }

    /// Fails if rewriting makes a frame or segment exceed its size limit. The old segment then
    /// stays in use.
    fn check_length(&self, actual: u64, limit: u64) -> Result<()> {
        check_length(self.number, actual, limit)
    }

    /// Fails if the segment has no room for a frame and a seal.
    fn check_room(&self, length: u64) -> Result<()> {
        self.check_length(self.end + length + self.checksum.seal_len(), SEGMENT_MAX_BYTES)
    }

    /// Accounts for a frame of `length` bytes that was just added to the buffer.
    fn added(&mut self, length: usize) -> Result<()> {
        let start = self.bytes.len() - length;
        let frame = self.bytes.get(start..).unwrap_or_default();
        let header = frame.first_chunk::<HEADER_LEN>().copied().unwrap_or([0; HEADER_LEN]);
        self.running.add((header, u32_at(frame, frame.len() - TRAILER_LEN)));
        self.end += length as u64;
        if self.bytes.len() >= PIECE { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<()> {
        let start = self.end - self.bytes.len() as u64;
        self.file.write_at(&self.bytes, start).at(&self.path)?;
        self.bytes.clear();
        if self.end - self.synced >= SYNC_BYTES {
            self.file.sync().at(&self.path)?;
            self.synced = self.end;
        }
        Ok(())
    }
}

fn check_length(segment: u64, actual: u64, limit: u64) -> Result<()> {
    if actual <= limit {
        return Ok(());
    }
    Err(Error::LimitExceeded { argument: Argument::Segment(segment), unit: "bytes", limit, actual })
}

/// Fails if a segment without MACs, or a frame of it, would be too long with them.
pub(crate) fn check_room_for_macs(segment: &Arc<Segment>) -> Result<()> {
    // A small segment needs no scan. The item that grows most is the shortest definition, from 7
    // bytes to 23, so MACs cannot make a segment four times as long.
    if segment.end() * 4 <= FRAME_MAX_BYTES {
        return Ok(());
    }
    let (number, mut total) = (segment.header.number, HEADER_PAGE);
    let mut scanner = Scanner::new(segment, HEADER_PAGE, segment.end());
    while let ScanStep::Frame(frame) = scanner.next()? {
        let records = u64::from(frame.header.records());
        // Each of a record's four references may take a byte more.
        let macs = (frame.definition_count(&segment.checksum) + records + 3) * MAC_LEN as u64;
        let length = u64::from(frame.header.length) + macs + 4 * records;
        check_length(number, length, FRAME_MAX_BYTES)?;
        total += length;
    }
    check_length(number, total + HEADER_PAGE, SEGMENT_MAX_BYTES)
}
