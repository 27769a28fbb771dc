//! Reads a damaged segment piece by piece. A piece is accepted if its own CRC matches, or its MAC in a protected
//! segment.

use std::borrow::Cow;

use hashbrown::HashMap;

use crate::codec::u16_at;
use crate::format::checksum::Checksum;
use crate::format::frame::{
    ALIGNMENT, CheckedFrame, DEFINITION_HEADER_LEN, Frame, FrameHeader, HEADER_LEN,
};
use crate::format::mac::MacDomain;
use crate::format::purge_stubs::{self, PurgeStubs};
use crate::format::record::{self, MIN_LEN, Record};
use crate::limits::ENTITY_MAX_BYTES;
use crate::segment::SegmentHeader;

/// A damaged segment in memory.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) header: SegmentHeader,
    pub(super) checksum: Checksum,
    /// The file, with zeros for what the device cannot read. Empty if the file is missing.
    bytes: Vec<u8>,
    /// Strings whose definitions are damaged, by their references.
    pub(super) recovered: HashMap<u32, String>,
}

impl Source {
    pub(super) fn new(header: SegmentHeader, checksum: Checksum, bytes: Vec<u8>) -> Self {
        Self { header, checksum, bytes, recovered: HashMap::new() }
    }

    pub(super) fn length(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// The bytes from an offset to the end of the file.
    pub(super) fn rest(&self, offset: u64) -> &[u8] {
        self.bytes.get(offset as usize..).unwrap_or_default()
    }

    pub(super) fn frame_header(&self, offset: u64) -> Option<FrameHeader> {
        self.rest(offset).first_chunk().filter(|head| FrameHeader::may_be(head))?;
        FrameHeader::checked(self.rest(offset), &self.checksum, offset)
    }

    /// The frame at an offset, if it is intact.
    pub(super) fn frame(&self, offset: u64) -> Option<Frame<'_>> {
        self.frame_header(offset)?;
        let bytes = self.rest(offset);
        Some(CheckedFrame::check(bytes, &self.checksum, offset).ok()?.over(bytes))
    }

    /// The offset of the frame of an intact record, and the record's length with its MAC. The frame starts at `from` or later.
    pub(super) fn find_record(&self, offset: u64, from: u64) -> Option<(u64, u64)> {
        let bytes = record::bounded(self.rest(offset)).filter(|bytes| bytes.len() >= MIN_LEN)?;
        let frame = frame_before(offset, record::distance(bytes), from)?;
        Record::parse(record::checked(self.rest(offset), &self.checksum, offset)?)?;
        Some((frame, (bytes.len() + self.checksum.mac_len()) as u64))
    }

    /// The offset of the frame of intact purge stubs, and the purge stubs. The frame starts at `from` or later.
    pub(super) fn find_purge_stubs(&self, offset: u64, from: u64) -> Option<(u64, PurgeStubs<'_>)> {
        let block = purge_stubs::bounded(self.rest(offset)).filter(|_| self.header.is_thinned)?;
        let frame = frame_before(offset, purge_stubs::distance(block), from)?;
        purge_stubs::checked(self.rest(offset), &self.checksum, offset)?;
        Some((frame, PurgeStubs::parse(block, u32::MAX)?))
    }

    /// The bytes of a record that is known to be intact.
    pub(super) fn record_bytes(&self, offset: u32) -> &[u8] {
        record::bounded(self.rest(offset.into())).unwrap_or_default()
    }

    pub(super) fn record(&self, offset: u32) -> Option<Record<'_>> {
        Record::parse(self.record_bytes(offset))
    }

    /// The string that a reference represents, if its definition is intact or it was recovered.
    pub(super) fn text(&self, reference: u32) -> Option<&str> {
        if reference == 0 {
            return Some("");
        }
        self.defined(reference).or_else(|| self.recovered.get(&reference).map(String::as_str))
    }

    pub(super) fn defined(&self, reference: u32) -> Option<&str> {
        let bytes = self.rest(reference.into());
        let length = usize::from(u16_at(bytes, 4));
        let end = DEFINITION_HEADER_LEN + length;
        let piece = bytes.get(..end + self.checksum.mac_len())?;
        let is_intact = (1..=ENTITY_MAX_BYTES).contains(&length)
            && self.checksum.holds(MacDomain::Definition, reference.into(), piece);
        is_intact.then_some(())?;
        std::str::from_utf8(piece.get(DEFINITION_HEADER_LEN..end)?).ok()
    }

    /// The end of the intact definitions that follow each other from an offset on.
    pub(super) fn end_of_definitions(&self, mut offset: u64) -> u64 {
        while let Some(text) = self.defined(offset as u32) {
            offset += (DEFINITION_HEADER_LEN + text.len() + self.checksum.mac_len()) as u64;
        }
        offset
    }

    /// Notes the text of a reference, unless it is known.
    pub(super) fn recover(&mut self, reference: u32, text: &str) {
        if self.text(reference).is_none() {
            self.recovered.insert(reference, text.to_owned());
        }
    }

    /// Identifies the entity of a record within this segment, even if its name is lost.
    pub(super) fn entity_key(&self, record: &Record<'_>) -> Cow<'_, str> {
        self.text(record.entity).map_or_else(|| format!("\0{}", record.entity).into(), Cow::from)
    }
}

/// The offset of a frame that starts `distance` bytes before an offset, if one can start there.
pub(in crate::repair) fn frame_before(offset: u64, distance: u32, from: u64) -> Option<u64> {
    let frame = offset.checked_sub(distance.into())?;
    let is_possible =
        frame >= from && frame.is_multiple_of(ALIGNMENT) && distance as usize >= HEADER_LEN;
    is_possible.then_some(frame)
}

/// The references of a record: entity, fact, scope, content type, then the tags.
pub(super) fn references<'a>(record: &Record<'a>) -> impl Iterator<Item = u32> + use<'a> {
    [record.entity, record.fact, record.scope, record.content_type].into_iter().chain(record.tags())
}
