//! Assembles frames of events from their encoded records, and from definitions, which store the
//! strings that records refer to.

use crate::chain::Hash;
use crate::codec::{patch, put_bytes32, put_u32, u32_at};
use crate::format::checksum::Checksum;
use crate::format::frame::{
    ALIGNMENT, DEFINITIONS_LENGTH_LEN, FLAG_DEFINITIONS, FLAG_ESTIMATED, FLAG_PURGE_STUBS,
    FLAG_TOMBSTONE, FrameHeader, FrameKind, HEADER_LEN, TOMBSTONE_LENGTH_LEN, TRAILER_LEN, mac_of,
};
use crate::format::mac::MAC_LEN;
use crate::format::{purge_stubs, record};

/// The parts from which a frame of events is assembled. The records do not yet have their link, distance, CRC or
/// space for a MAC.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FrameParts<'a> {
    /// Position of the first event.
    pub(crate) base: u64,
    pub(crate) count: u32,
    /// The number of purged events, which have a stub instead of a record.
    pub(crate) purged: u32,
    pub(crate) recorded_us: u64,
    pub(crate) is_estimated: bool,
    pub(crate) definitions: &'a [u8],
    pub(crate) records: &'a [u8],
    /// Encoded [`PurgeStubs`](super::purge_stubs::PurgeStubs); empty if there are none.
    pub(crate) purge_stubs: &'a [u8],
    /// An encoded [`Tombstone`](crate::format::tombstone::Tombstone); empty if there is none.
    pub(crate) tombstone: &'a [u8],
}

impl FrameParts<'_> {
    /// Offset of the next definition within the frame.
    pub(crate) fn next_definition(definitions: &[u8], mac_len: usize) -> u64 {
        (HEADER_LEN + mac_len + DEFINITIONS_LENGTH_LEN + definitions.len()) as u64
    }

    /// The length of the whole frame, in a segment whose MACs are `mac_len` bytes long.
    pub(crate) fn length(&self, mac_len: usize) -> u64 {
        let with_length =
            |part: &[u8], length| if part.is_empty() { 0 } else { length + part.len() };
        let definitions = with_length(self.definitions, DEFINITIONS_LENGTH_LEN);
        let tombstone = with_length(self.tombstone, TOMBSTONE_LENGTH_LEN);
        let body = definitions + self.records.len() + self.purge_stubs.len() + tombstone;
        let pieces =
            (self.count - self.purged) as usize + usize::from(!self.purge_stubs.is_empty());
        ((HEADER_LEN + body + (pieces + 2) * mac_len + TRAILER_LEN) as u64)
            .next_multiple_of(ALIGNMENT)
    }

    /// Encodes the frame for an offset in its segment, and appends it to `frame`. For each record, `links`
    /// yields its offset in `records` and its link. Calls `each` with each record's offset in the segment.
    pub(crate) fn assemble<'a>(
        &self,
        frame: &mut Vec<u8>,
        links: impl Iterator<Item = (usize, &'a Hash)>,
        checksum: &Checksum,
        (offset, durable_upto): (u64, u64),
        mut each: impl FnMut(u32),
    ) {
        let length = self.length(checksum.mac_len()) as usize;
        let start = frame.len();
        let header = FrameHeader {
            length: length as u32,
            kind: FrameKind::EVENTS,
            flags: if self.definitions.is_empty() { 0 } else { FLAG_DEFINITIONS }
                | if self.tombstone.is_empty() { 0 } else { FLAG_TOMBSTONE }
                | if self.purge_stubs.is_empty() { 0 } else { FLAG_PURGE_STUBS }
                | if self.is_estimated { FLAG_ESTIMATED } else { 0 },
            base: self.base,
            count: self.count,
            durable_upto: durable_upto as u32,
            purged: self.purged,
            recorded_us: self.recorded_us,
        };
        frame.reserve(length);
        header.put(frame, checksum, offset);
        if !self.definitions.is_empty() {
            put_bytes32(frame, self.definitions);
        }
        let mut crc = checksum.at(offset);
        crc.update(frame.get(start..).unwrap_or_default());
        let records_start = frame.len();
        let mut tags = Vec::new();
        for (at, link) in links {
            let (own, end) = (frame.len(), at + u32_at(self.records, at + 4) as usize);
            frame.extend_from_slice(self.records.get(at..end).unwrap_or_default());
            let record_offset = offset + (own - start) as u64;
            let bytes = frame.get_mut(own..).unwrap_or_default();
            record::set_link_and_distance(bytes, link, offset, record_offset);
            match checksum.mac() {
                Some(mac) => tags.push(record::begin_mac(bytes, mac, record_offset)),
                None => crc.update(&checksum.put_crc(record_offset, bytes).to_le_bytes()),
            }
            frame.resize(frame.len() + checksum.mac_len(), 0);
            each(record_offset as u32);
        }
        if let Some(mac) = checksum.mac() {
            // The MACs are finished together, and the CRCs cover them.
            mac.finish(&mut tags);
            let mut own = records_start;
            for tag in &tags {
                let end = own + u32_at(frame, own + 4) as usize;
                patch(frame, end, tag);
                let piece = frame.get_mut(own..end + MAC_LEN).unwrap_or_default();
                crc.update(&checksum.put_crc(offset + (own - start) as u64, piece).to_le_bytes());
                own = end + MAC_LEN;
            }
        }
        let records_end = frame.len();
        if !self.purge_stubs.is_empty() {
            frame.extend_from_slice(self.purge_stubs);
            frame.resize(frame.len() + checksum.mac_len(), 0);
            let own = offset + (records_end - start) as u64;
            let block = frame.get_mut(records_end..).unwrap_or_default();
            purge_stubs::finish(block, checksum, offset, own);
        }
        if !self.tombstone.is_empty() {
            put_bytes32(frame, self.tombstone);
        }
        if let Some(mac) = checksum.mac() {
            frame.resize(start + length - checksum.trailer_len(), 0);
            let records = records_start - start..records_end - start;
            let tag = mac_of(frame.get(start..).unwrap_or_default(), records, mac, offset);
            frame.extend_from_slice(&tag);
        }
        frame.resize(start + length - TRAILER_LEN, 0);
        crc.update(frame.get(records_end..).unwrap_or_default());
        put_u32(frame, crc.finalize());
        debug_assert!(
            crate::format::frame::CheckedFrame::check(
                frame.get(start..).unwrap_or_default(),
                checksum,
                offset
            )
            .is_ok(),
            "a finished frame reads back whole"
        );
    }
}
