//! A frame holds one commit group of appends: a header, definitions of strings, records and a CRC.
//! `docs/format.md` specifies every byte.
//!
//! Invariant: no field of a frame is used until the header's CRC has matched, and no part of its body is
//! published until all of its CRCs and MACs have matched.

use std::ops::Range;

use crate::codec::{Reader, put_u32, put_u64, u16_at, u32_at};
use crate::format::checksum::{CRC_LEN, Checksum};
use crate::format::mac::{MAC_LEN, Mac, MacDomain, Tag};
use crate::format::purge_stubs::{self, PurgeStubs};
use crate::format::record::{self, Record};
use crate::format::tombstone::Tombstone;
use crate::limits::FRAME_MAX_BYTES;

/// Bytes of a frame's header. [`FrameHeader::put`] writes the fields in order.
pub(crate) const HEADER_LEN: usize = 36;
/// Offset in the header of two bytes that are always zero.
const ZEROS_AT: usize = 6;

/// Bytes of the CRC at a frame's end.
pub(crate) const TRAILER_LEN: usize = CRC_LEN;
/// Bytes of the consensus block after the header, if [`FLAG_CONSENSUS`] is set.
pub(crate) const CONSENSUS_LEN: usize = 24;
/// Frames start at multiples of this.
pub(crate) const ALIGNMENT: u64 = 8;
/// Bytes of the definitions' length, if [`FLAG_DEFINITIONS`] is set.
pub(crate) const DEFINITIONS_LENGTH_LEN: usize = 4;
/// Bytes of the tombstone's length, if [`FLAG_TOMBSTONE`] is set.
pub(crate) const TOMBSTONE_LENGTH_LEN: usize = 4;
/// Bytes before a definition's text: a CRC and a u16 length.
pub(crate) const DEFINITION_HEADER_LEN: usize = CRC_LEN + 2;

/// Flag: a consensus block, which is reserved, follows the header.
pub(crate) const FLAG_CONSENSUS: u8 = 1;
/// Flag: definitions of strings precede the records, after their total length (u32).
pub(crate) const FLAG_DEFINITIONS: u8 = 2;
/// Flag: a [`Tombstone`] follows the records, after its length (u32). Only such a frame of events
/// may have no events.
pub(crate) const FLAG_TOMBSTONE: u8 = 4;
/// Flag: a block of purge stubs follows the records. It describes the events whose records were removed, and the
/// number of original frames that this one represents.
pub(crate) const FLAG_PURGE_STUBS: u8 = 8;
/// Flag: a repair could not recover the recorded time. It is an estimate, so the links of the frame's events
/// cannot be checked.
pub(crate) const FLAG_ESTIMATED: u8 = 16;
/// All known flags. A frame with any other flag has a newer format.
const FLAGS_KNOWN: u8 =
    FLAG_CONSENSUS | FLAG_DEFINITIONS | FLAG_TOMBSTONE | FLAG_PURGE_STUBS | FLAG_ESTIMATED;

/// A bit of the kind. A version that does not know a kind with this bit must refuse the store.
pub(crate) const KIND_CRITICAL: u8 = 0x80;

/// The damage reason for a frame that matches all its CRCs but fails a MAC.
pub(crate) const TAMPERED: &str = "the frame matches its CRC but not its MAC";

/// The lengths that depend on whether a segment has MACs.
impl Checksum {
    /// Bytes of a frame's header and its MAC.
    pub(crate) fn header_len(&self) -> usize {
        HEADER_LEN + self.mac_len()
    }

    /// Bytes of the MAC and the CRC at a frame's end.
    pub(crate) fn trailer_len(&self) -> usize {
        self.mac_len() + TRAILER_LEN
    }

    /// Bytes of a whole seal frame, with padding.
    pub(crate) fn seal_len(&self) -> u64 {
        ((self.header_len() + SEAL_BODY_LEN + self.trailer_len()) as u64)
            .next_multiple_of(ALIGNMENT)
    }
}

/// The kind of a frame's contents.
///
/// Reserved for later versions: 6 store metadata, 7 snapshot, 8 consumer, 9 membership of a
/// cluster, 10 rewind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FrameKind(pub(crate) u8);

impl FrameKind {
    /// Events. Only frames of this kind occupy positions.
    pub(crate) const EVENTS: Self = Self(1 | KIND_CRITICAL);
    /// The last frame of a sealed segment.
    pub(crate) const SEAL: Self = Self(2 | KIND_CRITICAL);
    /// Filler, which a repair writes over a damaged frame that had no events.
    pub(crate) const NOTHING: Self = Self(3);

    /// Whether a version that does not know this kind may skip its frames.
    pub(crate) fn can_be_skipped(self) -> bool {
        self.0 & KIND_CRITICAL == 0
    }
}

/// A frame's header, without its CRC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    /// Bytes of the whole frame, from the header to the CRC at its end; a multiple of 8.
    pub(crate) length: u32,
    pub(crate) kind: FrameKind,
    pub(crate) flags: u8,
    /// Position of the first event. In frames of other kinds, the position of the next event.
    pub(crate) base: u64,
    /// The number of events in the frame, including purged ones.
    pub(crate) count: u32,
    /// Bytes of this segment that were synced when the frame was built.
    pub(crate) durable_upto: u32,
    /// The number of purged events. If [`FLAG_PURGE_STUBS`] is set, it is stored instead of `durable_upto`.
    pub(crate) purged: u32,
    /// The recorded time, in microseconds since 1970.
    pub(crate) recorded_us: u64,
}

impl FrameHeader {
    /// Creates the header of a frame without events. [`build_plain`] sets its length.
    pub(crate) fn without_events(kind: FrameKind, base: u64, recorded_us: u64) -> Self {
        Self { length: 0, kind, flags: 0, base, count: 0, durable_upto: 0, purged: 0, recorded_us }
    }

    /// Appends the header, with its CRC and its MAC.
    pub(crate) fn put(&self, out: &mut Vec<u8>, checksum: &Checksum, offset: u64) {
        let start = out.len();
        put_u32(out, self.length);
        out.extend_from_slice(&[self.kind.0, self.flags, 0, 0]);
        put_u64(out, self.base);
        put_u32(out, self.count);
        put_u32(out, if self.has_purge_stubs() { self.purged } else { self.durable_upto });
        put_u64(out, self.recorded_us);
        let fields = out.get(start..).unwrap_or_default();
        let tag = checksum.mac().map(|mac| mac.of(MacDomain::FrameHeader, offset, fields));
        let crc = checksum.of(offset, fields);
        put_u32(out, crc);
        out.extend(tag.iter().flatten());
        out.resize(start + checksum.header_len(), 0);
    }

    /// Decodes the header at the start of `bytes`, if its CRC and its MAC match.
    pub(crate) fn checked(bytes: &[u8], checksum: &Checksum, offset: u64) -> Option<Self> {
        let header = Self::decode(bytes.first_chunk()?, checksum, offset)?;
        checksum.mac().is_none_or(|mac| has_header_mac(bytes, mac, offset)).then_some(header)
    }

    /// A cheap plausibility check that runs before the more expensive CRC.
    #[inline]
    pub(crate) fn may_be(bytes: &[u8; HEADER_LEN]) -> bool {
        let length = u64::from(u32_at(bytes, 0));
        length != 0
            && length.is_multiple_of(ALIGNMENT)
            && length <= FRAME_MAX_BYTES
            && u16_at(bytes, ZEROS_AT) == 0
    }

    /// Decodes a header. Returns `None` if its CRC does not match or a field has an impossible
    /// value. Its MAC is not checked.
    pub(crate) fn decode(
        bytes: &[u8; HEADER_LEN],
        checksum: &Checksum,
        offset: u64,
    ) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let body = reader.take(HEADER_LEN - CRC_LEN)?;
        if reader.u32()? != checksum.of(offset, body) {
            return None;
        }
        let mut reader = Reader::new(body);
        let length = reader.u32()?;
        let kind = FrameKind(reader.u8()?);
        let flags = reader.u8()?;
        let zero = reader.u16()?;
        let (base, count, durable_or_gone) = (reader.u64()?, reader.u32()?, reader.u32()?);
        let recorded_us = reader.u64()?;
        let has_purge_stubs = flags & FLAG_PURGE_STUBS != 0;
        let (durable_upto, purged) =
            if has_purge_stubs { (0, durable_or_gone) } else { (durable_or_gone, 0) };
        let header = Self { length, kind, flags, base, count, durable_upto, purged, recorded_us };
        let may_be_empty = header.has_tombstone() || has_purge_stubs;
        let possible = zero == 0
            && (header.kind != FrameKind::EVENTS || header.count > 0 || may_be_empty)
            && purged <= count
            && u64::from(header.durable_upto) <= offset
            && u64::from(length).is_multiple_of(ALIGNMENT)
            && u64::from(length) <= FRAME_MAX_BYTES
            && length as usize >= header.body_start(checksum) + checksum.trailer_len();
        possible.then_some(header)
    }

    /// If this release must refuse a store that contains the frame, returns the reason.
    pub(crate) fn unknown(&self) -> Option<String> {
        let known =
            matches!(self.kind, FrameKind::EVENTS | FrameKind::SEAL) || self.kind.can_be_skipped();
        let is_misplaced =
            (self.has_tombstone() || self.has_purge_stubs()) && self.kind != FrameKind::EVENTS;
        if known && self.flags & !FLAGS_KNOWN == 0 && !is_misplaced {
            return None;
        }
        Some(format!(
            "a frame is of kind 0x{:02x} with flags 0x{:02x}, which this version does not know: open the \
             store with a newer version",
            self.kind.0, self.flags
        ))
    }

    /// Whether the frame has a [`Tombstone`].
    pub(crate) fn has_tombstone(&self) -> bool {
        self.flags & FLAG_TOMBSTONE != 0
    }

    /// Whether the frame has [`PurgeStubs`].
    pub(crate) fn has_purge_stubs(&self) -> bool {
        self.flags & FLAG_PURGE_STUBS != 0
    }

    /// Whether the recorded time is an estimate.
    pub(crate) fn is_estimated(&self) -> bool {
        self.flags & FLAG_ESTIMATED != 0
    }

    /// Number of records in the frame.
    pub(crate) fn records(&self) -> u32 {
        if self.kind == FrameKind::EVENTS { self.count - self.purged } else { 0 }
    }

    /// Offset within the frame of the definitions, or of the records if there are none.
    pub(crate) fn body_start(&self, checksum: &Checksum) -> usize {
        let consensus = if self.flags & FLAG_CONSENSUS == 0 { 0 } else { CONSENSUS_LEN };
        let length = if self.flags & FLAG_DEFINITIONS == 0 { 0 } else { DEFINITIONS_LENGTH_LEN };
        checksum.header_len() + consensus + length
    }
}

/// Whether the header at the start of `bytes` is followed by its MAC.
fn has_header_mac(bytes: &[u8], mac: &Mac, offset: u64) -> bool {
    let fields = bytes.get(..HEADER_LEN - CRC_LEN).unwrap_or_default();
    let tag = bytes.get(HEADER_LEN..HEADER_LEN + MAC_LEN).unwrap_or_default();
    mac.holds(MacDomain::FrameHeader, offset, fields, tag)
}

/// The layout of a frame that has passed all its checks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CheckedFrame {
    header: FrameHeader,
    offset: u64,
    records_start: usize,
    records_end: usize,
    /// End of the purge stubs with their MAC, or of the records if there are none.
    purge_stubs_end: usize,
    mac_len: usize,
}

/// A checked frame together with its bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub(crate) header: FrameHeader,
    /// Offset within the segment.
    pub(crate) offset: u64,
    bytes: &'a [u8],
    records_start: usize,
    records_end: usize,
    purge_stubs_end: usize,
    mac_len: usize,
}

impl CheckedFrame {
    /// Checks the whole frame that starts at `bytes`, and ignores bytes after it. The error is the
    /// reason for reports of damage.
    pub(crate) fn check(
        bytes: &[u8],
        checksum: &Checksum,
        offset: u64,
    ) -> Result<Self, &'static str> {
        let header = bytes.first_chunk::<HEADER_LEN>().ok_or("the frame's header is cut off")?;
        let header = FrameHeader::decode(header, checksum, offset)
            .ok_or("the frame's header does not match its CRC")?;
        let bytes = bytes.get(..header.length as usize).ok_or("the frame is cut off")?;
        let start = records_start(&header, bytes, checksum)
            .ok_or("the frame's definitions do not fit into it")?;
        let (records_end, purge_stubs_end) = check_body(&header, bytes, start, checksum, offset)?;
        let mac_len = checksum.mac_len();
        let checked =
            Self { header, offset, records_start: start, records_end, purge_stubs_end, mac_len };
        // MACs are checked last, so that a torn write is never reported as tampering.
        if checksum.mac().is_some_and(|mac| !checked.has_macs(bytes, mac, checksum)) {
            return Err(TAMPERED);
        }
        Ok(checked)
    }

    /// Whether the MACs of the header, of each record and of the frame match. The last one covers all others.
    fn has_macs(&self, bytes: &[u8], mac: &Mac, checksum: &Checksum) -> bool {
        let covered = bytes.split_at_checked(bytes.len() - checksum.trailer_len());
        let Some((covered, trailer)) = covered else { return false };
        let covered = mac_input(covered, self.records_start..self.records_end);
        let (mut left, mut checked) = (u64::from(self.header.records()), 0);
        let is_authentic = |(offset, _): (u64, &[u8])| {
            if checked == 0 {
                let rest = bytes.get((offset - self.offset) as usize..).unwrap_or_default();
                checked = record::count_checked(rest, checksum, offset, left);
            }
            let holds = checked > 0;
            (left, checked) = (left - 1, checked.saturating_sub(1));
            holds
        };
        mac.holds(
            MacDomain::Frame,
            self.offset,
            &covered,
            trailer.get(..MAC_LEN).unwrap_or_default(),
        ) && has_header_mac(bytes, mac, self.offset)
            && self.over(bytes).records().all(is_authentic)
    }

    /// Combines the layout with the bytes that were checked.
    pub(crate) fn over(self, bytes: &[u8]) -> Frame<'_> {
        Frame {
            header: self.header,
            offset: self.offset,
            bytes: bytes.get(..self.header.length as usize).unwrap_or(bytes),
            records_start: self.records_start,
            records_end: self.records_end,
            purge_stubs_end: self.purge_stubs_end,
            mac_len: self.mac_len,
        }
    }
}

/// Builds the input of a frame's MAC: all bytes before that MAC, with each record reduced to its own MAC.
fn mac_input(frame: &[u8], records: Range<usize>) -> Vec<u8> {
    let mut covered = Vec::with_capacity(frame.len() - records.len() + records.len() / 4);
    covered.extend_from_slice(frame.get(..records.start).unwrap_or_default());
    let mut at = records.start;
    while let Some(record) = frame.get(at..records.end).and_then(record::bounded) {
        at += record.len() + MAC_LEN;
        covered.extend_from_slice(frame.get(at - MAC_LEN..at).unwrap_or_default());
    }
    covered.extend_from_slice(frame.get(records.end..).unwrap_or_default());
    covered
}

/// Computes a frame's MAC from the bytes before it. `records` is the range that the records occupy.
pub(super) fn mac_of(frame: &[u8], records: Range<usize>, mac: &Mac, offset: u64) -> Tag {
    mac.of(MacDomain::Frame, offset, &mac_input(frame, records))
}

/// Offset of the records, if they can fit into the frame.
fn records_start(header: &FrameHeader, bytes: &[u8], checksum: &Checksum) -> Option<usize> {
    let mut start = header.body_start(checksum);
    if header.flags & FLAG_DEFINITIONS != 0 {
        let length = Reader::new(bytes.get(start - DEFINITIONS_LENGTH_LEN..)?).u32()?;
        start = start.checked_add(length as usize)?;
    }
    (start + checksum.trailer_len() <= bytes.len()).then_some(start)
}

/// Checks every CRC of the body. Returns the end of the records and the end of the purge stubs.
fn check_body(
    header: &FrameHeader,
    bytes: &[u8],
    start: usize,
    checksum: &Checksum,
    offset: u64,
) -> Result<(usize, usize), &'static str> {
    let end = bytes.len() - TRAILER_LEN;
    let mut crc = checksum.at(offset);
    crc.update(bytes.get(..start).unwrap_or_default());
    let mut at = start;
    for _ in 0..header.records() {
        let rest = bytes.get(at..end - checksum.mac_len()).unwrap_or_default();
        let record = record::piece(rest, checksum).ok_or("a record does not fit its frame")?;
        if !checksum.matches_crc(offset + at as u64, record) {
            return Err("a record does not match its CRC");
        }
        crc.update(record.first_chunk::<4>().map_or(&[][..], |crc| &crc[..]));
        at += record.len();
    }
    // The rest is purge stubs, a tombstone and padding, or the body of a frame of another kind. The CRC
    // covers it too.
    let rest = bytes.get(at..end).unwrap_or_default();
    crc.update(rest);
    if crc.finalize() != u32_at(bytes, end) {
        return Err("the frame does not match its CRC");
    }
    let purge_stubs = if header.has_purge_stubs() && header.kind == FrameKind::EVENTS {
        let block = purge_stubs::checked(rest, &checksum.without_key(), offset + at as u64);
        let whole = block.filter(|block| {
            let parsed = PurgeStubs::parse(block, header.count);
            parsed.is_some_and(|purge_stubs| {
                (purge_stubs.count(), purge_stubs.distance) == (header.purged, at as u32)
            })
        });
        whole.ok_or("the purge stubs do not fit their frame")?.len() + checksum.mac_len()
    } else {
        0
    };
    Ok((at, at + purge_stubs))
}

impl<'a> Frame<'a> {
    pub(crate) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Offset within the frame after its definitions.
    pub(crate) fn records_start(&self) -> usize {
        self.records_start
    }

    /// The CRC at the frame's end.
    pub(crate) fn crc(&self) -> u32 {
        u32_at(self.bytes, self.bytes.len() - TRAILER_LEN)
    }

    /// The header's bytes and the frame's CRC, which the seal's running hash covers.
    pub(crate) fn fingerprint(&self) -> ([u8; HEADER_LEN], u32) {
        (self.bytes.first_chunk().copied().unwrap_or([0; HEADER_LEN]), self.crc())
    }

    /// Offset within the segment of the first byte after the frame.
    pub(crate) fn end(&self) -> u64 {
        self.offset + u64::from(self.header.length)
    }

    /// The texts of the frame's definitions.
    pub(crate) fn definitions(&self, checksum: &Checksum) -> impl Iterator<Item = &'a [u8]> {
        let mut at = self.header.body_start(checksum);
        std::iter::from_fn(move || {
            (at < self.records_start).then(|| {
                let start = at + DEFINITION_HEADER_LEN;
                let end = start + usize::from(u16_at(self.bytes, at + CRC_LEN));
                at = end + self.mac_len;
                self.bytes.get(start..end).unwrap_or_default()
            })
        })
    }

    /// Number of definitions in the frame.
    pub(crate) fn definition_count(&self, checksum: &Checksum) -> u64 {
        self.definitions(checksum).count() as u64
    }

    /// The body of a frame without events.
    pub(crate) fn body(&self) -> &'a [u8] {
        self.bytes
            .get(self.records_start..self.bytes.len() - TRAILER_LEN - self.mac_len)
            .unwrap_or_default()
    }

    /// Decodes the frame's tombstone. Returns `None` if it is missing or malformed.
    pub(crate) fn tombstone(&self) -> Option<Tombstone> {
        Tombstone::decode(self.tombstone_bytes(), self.header.base)
    }

    /// The encoded tombstone, or an empty slice if the frame has none.
    pub(crate) fn tombstone_bytes(&self) -> &'a [u8] {
        let rest = self.bytes.get(self.purge_stubs_end..).filter(|_| self.header.has_tombstone());
        rest.and_then(|rest| Reader::new(rest).bytes32()).unwrap_or_default()
    }

    /// The frame's purge stubs, and their offset within the segment.
    pub(crate) fn purge_stubs(&self) -> Option<(u64, PurgeStubs<'a>)> {
        let block = self.bytes.get(self.records_end..self.purge_stubs_end - self.mac_len)?;
        let purge_stubs = PurgeStubs::parse(block, self.header.count)?;
        self.header
            .has_purge_stubs()
            .then_some((self.offset + self.records_end as u64, purge_stubs))
    }

    /// The number of original frames that this one represents. Compaction may merge several into one.
    pub(crate) fn stands_for(&self) -> u64 {
        self.purge_stubs().map_or(1, |(_, purge_stubs)| purge_stubs.frames)
    }

    /// Whether the frame's last event ends an append. True for a frame without events.
    pub(crate) fn ends_append(&self) -> bool {
        let Some(last) = self.header.count.checked_sub(1) else { return true };
        let purged = self.purge_stubs().and_then(|(_, purge_stubs)| purge_stubs.ends_append(last));
        purged.unwrap_or_else(|| {
            let last = self.records().last().and_then(|(_, bytes)| Record::parse(bytes));
            last.is_some_and(|last| last.ends_append)
        })
    }

    /// Iterates over the events that have a record. Each comes with its position, and the record's
    /// offset within the segment.
    pub(crate) fn events(&self) -> impl Iterator<Item = (u64, u64, &'a [u8])> + use<'a> {
        let base = self.header.base;
        let mut purged = self
            .purge_stubs()
            .map(|(_, purge_stubs)| purge_stubs.rows())
            .into_iter()
            .flatten()
            .peekable();
        let mut index = 0;
        self.records().map(move |(offset, bytes)| {
            while let Some(row) = purged.next_if(|row| row.start == index) {
                index = row.end;
            }
            index += 1;
            (base + u64::from(index - 1), offset, bytes)
        })
    }

    /// Iterates over the records, each with its offset within the segment.
    pub(crate) fn records(&self) -> impl Iterator<Item = (u64, &'a [u8])> + use<'a> {
        let bytes = self.bytes.get(..self.records_end).unwrap_or_default();
        let (base, mac_len) = (self.offset, self.mac_len);
        let mut at = self.records_start;
        std::iter::from_fn(move || {
            let record = record::bounded(bytes.get(at..)?)?;
            let offset = base + at as u64;
            at += record.len() + mac_len;
            Some((offset, record))
        })
    }
}

/// The hash over the frames of a segment, in order, that its seal contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RunningHash(pub(crate) [u8; 32]);

impl RunningHash {
    /// The hash before the first frame, which is the BLAKE3 hash of the segment's header page.
    pub(crate) fn start(header_page: &[u8]) -> Self {
        Self(blake3::hash(header_page).into())
    }

    /// Adds a frame: the new hash is BLAKE3 over the old one, the frame's header and its CRC.
    pub(crate) fn add(&mut self, (header, crc): ([u8; HEADER_LEN], u32)) {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.0).update(&header).update(&crc.to_le_bytes());
        self.0 = hasher.finalize().into();
    }
}

/// The contents of a seal, which describe its segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seal {
    /// Events in the segment.
    pub(crate) events: u64,
    /// Position of the first event of the next segment.
    pub(crate) next_position: u64,
    /// Number of frames before the seal.
    pub(crate) frames: u64,
    /// The running hash over these frames.
    pub(crate) hash: [u8; 32],
}

/// Bytes of a seal's body: three u64 and the hash.
const SEAL_BODY_LEN: usize = 3 * 8 + 32;

impl Seal {
    pub(crate) fn encode_body(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(SEAL_BODY_LEN);
        put_u64(&mut out, self.events);
        put_u64(&mut out, self.next_position);
        put_u64(&mut out, self.frames);
        out.extend_from_slice(&self.hash);
        out
    }

    pub(crate) fn decode(frame: &Frame<'_>) -> Option<Self> {
        let mut reader = Reader::new(frame.body());
        (frame.header.kind == FrameKind::SEAL).then_some(())?;
        Some(Self {
            events: reader.u64()?,
            next_position: reader.u64()?,
            frames: reader.u64()?,
            hash: reader.array()?,
        })
    }
}

/// Builds a complete frame without events.
pub(crate) fn build_plain(
    mut header: FrameHeader,
    body: &[u8],
    checksum: &Checksum,
    offset: u64,
) -> Vec<u8> {
    let length = ((checksum.header_len() + body.len() + checksum.trailer_len()) as u64)
        .next_multiple_of(ALIGNMENT);
    header.length = length as u32;
    let mut out = Vec::with_capacity(length as usize);
    header.put(&mut out, checksum, offset);
    out.extend_from_slice(body);
    if let Some(mac) = checksum.mac() {
        out.resize(length as usize - checksum.trailer_len(), 0);
        let tag = mac.of(MacDomain::Frame, offset, &out);
        out.extend_from_slice(&tag);
    }
    out.resize(length as usize - TRAILER_LEN, 0);
    let crc = checksum.of(offset, &out);
    put_u32(&mut out, crc);
    out
}

/// Appends a definition of a string to a frame under construction. `offset` is its offset within
/// the segment.
pub(crate) fn put_definition(out: &mut Vec<u8>, text: &str, checksum: &Checksum, offset: u64) {
    let start = out.len();
    put_u32(out, 0);
    out.extend_from_slice(&(text.len() as u16).to_le_bytes());
    out.extend_from_slice(text.as_bytes());
    out.resize(out.len() + checksum.mac_len(), 0);
    checksum.finish(MacDomain::Definition, offset, out.get_mut(start..).unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn plain(body: &[u8], salt: [u8; 8], offset: u64) -> Vec<u8> {
        let header = FrameHeader {
            length: 0,
            kind: FrameKind(0x10),
            flags: 0,
            base: 7,
            count: 0,
            durable_upto: 64,
            purged: 0,
            recorded_us: 9,
        };
        build_plain(header, body, &Checksum::new(salt), offset)
    }

    #[test]
    fn a_whole_frame_is_valid_only_at_its_own_offset_in_its_own_segment() {
        let bytes = plain(b"body", [1; 8], 4096);
        let checksum = Checksum::new([1; 8]);
        let checked = CheckedFrame::check(&bytes, &checksum, 4096).unwrap();
        assert_eq!(checked.over(&bytes).end(), 4096 + bytes.len() as u64);
        assert!(CheckedFrame::check(&bytes, &checksum, 4104).is_err(), "another offset");
        assert!(
            CheckedFrame::check(&bytes, &Checksum::new([2; 8]), 4096).is_err(),
            "another segment"
        );
    }

    #[test]
    fn a_seal_reads_back_as_written() {
        let seal = Seal { events: 3, next_position: 9, frames: 2, hash: [4; 32] };
        let header = FrameHeader {
            length: 0,
            kind: FrameKind::SEAL,
            flags: 0,
            base: 9,
            count: 0,
            durable_upto: 0,
            purged: 0,
            recorded_us: 1,
        };
        let checksum = Checksum::new([0; 8]);
        let bytes = build_plain(header, &seal.encode_body(), &checksum, 4096);
        assert_eq!(bytes.len() as u64, checksum.seal_len());
        let frame = CheckedFrame::check(&bytes, &checksum, 4096).unwrap().over(&bytes);
        assert_eq!(Seal::decode(&frame), Some(seal));
    }

    proptest! {
        #![proptest_config(crate::seeded::cases(256))]

        #[test]
        fn any_flipped_bit_of_a_frame_is_noticed(
            body in proptest::collection::vec(any::<u8>(), 0..200),
            at: proptest::sample::Index,
            bit in 0..8_u32,
        ) {
            let mut bytes = plain(&body, [3; 8], 64);
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            prop_assert!(CheckedFrame::check(&bytes, &Checksum::new([3; 8]), 64).is_err());
        }

        #[test]
        fn random_bytes_are_no_frame_and_no_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..200),
        ) {
            prop_assert!(CheckedFrame::check(&bytes, &Checksum::new([3; 8]), 64).is_err());
        }
    }
}
