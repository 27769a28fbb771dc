//! Purge stubs: the few bytes that compaction keeps when it removes an event's record. They are stored in the
//! frame that covers their positions, and can be read without the rest of that frame.
//!
//! In this module, an event's *index* is its position minus the frame's base position.

use std::ops::Range;

use crate::chain::{GENESIS, Hash};
use crate::codec::{Reader, patch, put_varint, u32_at};
use crate::format::checksum::Checksum;
use crate::format::mac::MacDomain;
use crate::format::record::{LINK_REMAINS, is_cut};

/// Offset of the length of the whole block, which follows a CRC of everything after it.
const LENGTH_AT: usize = 4;
/// Offset of the distance from the frame's start.
const DISTANCE_AT: usize = LENGTH_AT + 4;
/// Bytes before the other fields.
pub(crate) const HEAD_LEN: usize = DISTANCE_AT + 4;
/// Bytes of a link that are kept only if a surviving event is chained to it.
const REST: usize = size_of::<Hash>() - LINK_REMAINS;
/// Bytes of a hash of an id.
const HASH: usize = 8;

/// The stub of a purged event, which has no record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PurgeStub {
    /// The event's position, relative to the frame's base.
    pub(crate) index: u32,
    pub(crate) ends_append: bool,
    /// The event's link. It is truncated unless a surviving event is chained to it.
    pub(crate) link: Hash,
    /// What remains of the event's id, if the caller supplied one.
    pub(crate) id: Option<RemovedId>,
}

/// The part of a purged event's id that is needed to recognise a repeated append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RemovedId {
    /// The event's version.
    pub(crate) version: u64,
    /// Hashes, as [`id_remains`](crate::index::id_remains) makes them.
    pub(crate) hashes: [u8; 2 * HASH],
}

impl RemovedId {
    fn is_derived(&self) -> bool {
        self.hashes.iter().skip(HASH).any(|byte| *byte != 0)
    }
}

/// A parsed block of purge stubs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PurgeStubs<'a> {
    /// Bytes from the frame's start to the block.
    pub(crate) distance: u32,
    /// The number of original frames that this frame represents.
    pub(crate) frames: u64,
    purged: IndexSet<'a>,
    /// Purged events that end an append.
    ends: IndexSet<'a>,
    /// Purged events with a whole link.
    linked: IndexSet<'a>,
    /// Purged events whose caller supplied an id, and those whose id is a derived one.
    named: IndexSet<'a>,
    derived: IndexSet<'a>,
    links: &'a [u8],
    rests: &'a [u8],
    hashes: &'a [u8],
    derived_hashes: &'a [u8],
    versions: &'a [u8],
}

/// Encodes a block. [`finish`] fills in the CRC and the distance. The events are in order.
pub(crate) fn encode(frames: u64, events: &[PurgeStub]) -> Vec<u8> {
    let is_linked = |event: &&PurgeStub| !is_cut(&event.link);
    let is_named = |event: &&PurgeStub| event.id.is_some();
    let is_derived = |event: &&PurgeStub| event.id.is_some_and(|id| id.is_derived());
    let mut out = vec![0; HEAD_LEN];
    put_varint(&mut out, frames);
    put_indexes(&mut out, events.iter());
    put_indexes(&mut out, events.iter().filter(|event| event.ends_append));
    put_indexes(&mut out, events.iter().filter(is_linked));
    put_indexes(&mut out, events.iter().filter(is_named));
    put_indexes(&mut out, events.iter().filter(is_derived));
    for event in events {
        out.extend(event.link.iter().take(LINK_REMAINS));
    }
    events
        .iter()
        .filter(is_linked)
        .for_each(|event| out.extend(event.link.iter().skip(LINK_REMAINS)));
    let ids = || events.iter().filter_map(|event| event.id);
    ids().for_each(|id| out.extend(id.hashes.iter().take(HASH)));
    ids().filter(RemovedId::is_derived).for_each(|id| out.extend(id.hashes.iter().skip(HASH)));
    ids().for_each(|id| put_varint(&mut out, id.version));
    let length = (out.len() as u32).to_le_bytes();
    patch(&mut out, LENGTH_AT, &length);
    out
}

/// Fills in distance, MAC and CRC of a block that has its final offset, and room for its MAC after it.
pub(crate) fn finish(block: &mut [u8], checksum: &Checksum, frame_offset: u64, offset: u64) {
    patch(block, DISTANCE_AT, &((offset - frame_offset) as u32).to_le_bytes());
    checksum.finish(MacDomain::PurgeStubs, offset, block);
}

/// Returns the block at the start of `bytes`, or `None` if its length field does not fit.
pub(crate) fn bounded(bytes: &[u8]) -> Option<&[u8]> {
    let length = length(bytes.get(..HEAD_LEN)?) as usize;
    if length < HEAD_LEN { None } else { bytes.get(..length) }
}

/// The length of the block that starts with `bytes`.
pub(crate) fn length(bytes: &[u8]) -> u32 {
    u32_at(bytes, LENGTH_AT)
}

/// The distance from its frame's start to the block that starts with `bytes`.
pub(crate) fn distance(bytes: &[u8]) -> u32 {
    u32_at(bytes, DISTANCE_AT)
}

/// Returns the block at the start of `bytes`, without its MAC, if it is intact for this offset.
pub(crate) fn checked<'a>(bytes: &'a [u8], checksum: &Checksum, offset: u64) -> Option<&'a [u8]> {
    let block = bounded(bytes)?;
    let piece = bytes.get(..block.len() + checksum.mac_len())?;
    checksum.holds(MacDomain::PurgeStubs, offset, piece).then_some(block)
}

impl<'a> PurgeStubs<'a> {
    /// Parses a whole block whose CRC has matched, of a frame that covers `count` positions.
    pub(crate) fn parse(block: &'a [u8], count: u32) -> Option<Self> {
        let mut reader = Reader::new(block.get(HEAD_LEN..)?);
        let frames = reader.varint()?;
        let [purged, ends, linked, named, derived] =
            [(); 5].map(|()| IndexSet::read(&mut reader, count));
        let (purged, ends, linked) = (purged?, ends?, linked?);
        let (named, derived) = (named?, derived?);
        let mut array =
            |indexes: &IndexSet<'_>, length| reader.take(indexes.count as usize * length);
        let links = array(&purged, LINK_REMAINS)?;
        let rests = array(&linked, REST)?;
        let (hashes, derived_hashes) = (array(&named, HASH)?, array(&derived, HASH)?);
        let versions = reader.rest();
        Some(Self {
            distance: distance(block),
            frames,
            purged,
            ends,
            linked,
            named,
            derived,
            links,
            rests,
            hashes,
            derived_hashes,
            versions,
        })
    }

    /// Number of events without a record.
    pub(crate) fn count(&self) -> u32 {
        self.purged.count
    }

    /// The indexes of the purged events whose id has this hash.
    pub(crate) fn indexes_with(&self, hash: u64) -> Vec<u32> {
        let hash = hash.to_le_bytes();
        let mut found = Vec::new();
        for (hashes, indexes) in [(self.hashes, &self.named), (self.derived_hashes, &self.derived)]
        {
            let same = rows::<HASH>(hashes).enumerate().filter(|(_, own)| *own == hash);
            found.extend(same.filter_map(|(nth, _)| indexes.rows().flatten().nth(nth)));
        }
        found
    }

    /// The number of purged events whose id the caller supplied.
    pub(crate) fn named(&self) -> u32 {
        self.named.count
    }

    /// The indexes of the purged events, as consecutive ranges.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Range<u32>> + use<'a> {
        self.purged.rows()
    }

    /// The stub of the event at an index, or `None` if the event has a record.
    pub(crate) fn at(&self, index: u32) -> Option<PurgeStub> {
        let nth = self.purged.rank(index)?;
        let mut link = GENESIS;
        patch(&mut link, 0, row(self.links, nth, LINK_REMAINS));
        if let Some(nth) = self.linked.rank(index) {
            patch(&mut link, LINK_REMAINS, row(self.rests, nth, REST));
        }
        let id = self.named.rank(index).map(|nth| {
            let mut hashes = [0; 2 * HASH];
            patch(&mut hashes, 0, row(self.hashes, nth, HASH));
            if let Some(nth) = self.derived.rank(index) {
                patch(&mut hashes, HASH, row(self.derived_hashes, nth, HASH));
            }
            let mut versions = Reader::new(self.versions);
            let version = (0..=nth).map_while(|_| versions.varint()).last().unwrap_or_default();
            RemovedId { version, hashes }
        });
        Some(PurgeStub { index, ends_append: self.ends.rank(index).is_some(), link, id })
    }

    /// Whether the event at an index ends an append, or `None` if the event has a record.
    pub(crate) fn ends_append(&self, index: u32) -> Option<bool> {
        self.purged.rank(index).map(|_| self.ends.rank(index).is_some())
    }

    /// Calls `each` with all events without a record, in order.
    pub(crate) fn each(&self, mut each: impl FnMut(PurgeStub)) {
        let (mut ends, mut linked) = (self.ends.cursor(), self.linked.cursor());
        let (mut named, mut derived) = (self.named.cursor(), self.derived.cursor());
        let (mut links, mut rests) = (rows::<LINK_REMAINS>(self.links), rows::<REST>(self.rests));
        let (mut hashes, mut derived_hashes) =
            (rows::<HASH>(self.hashes), rows::<HASH>(self.derived_hashes));
        let mut versions = Reader::new(self.versions);
        for index in self.purged.rows().flatten() {
            let mut link = GENESIS;
            patch(&mut link, 0, links.next().unwrap_or_default());
            if linked.contains(index) {
                patch(&mut link, LINK_REMAINS, rests.next().unwrap_or_default());
            }
            let id = named.contains(index).then(|| {
                let mut own = [0; 2 * HASH];
                patch(&mut own, 0, hashes.next().unwrap_or_default());
                if derived.contains(index) {
                    patch(&mut own, HASH, derived_hashes.next().unwrap_or_default());
                }
                RemovedId { version: versions.varint().unwrap_or_default(), hashes: own }
            });
            each(PurgeStub { index, ends_append: ends.contains(index), link, id });
        }
    }
}

/// All rows of an array.
fn rows<const LENGTH: usize>(array: &[u8]) -> impl Iterator<Item = &[u8]> {
    array.as_chunks::<LENGTH>().0.iter().map(<[u8; LENGTH]>::as_slice)
}

/// The n-th row of an array.
fn row(array: &[u8], nth: u32, length: usize) -> &[u8] {
    let start = nth as usize * length;
    array.get(start..start + length).unwrap_or_default()
}

/// A set of indexes in a frame, stored as consecutive ranges. It is encoded like
/// [`Positions`](crate::positions::Positions).
#[derive(Debug, Clone, Copy, Default)]
struct IndexSet<'a> {
    count: u32,
    rows: &'a [u8],
}

fn put_indexes<'e>(out: &mut Vec<u8>, events: impl Iterator<Item = &'e PurgeStub>) {
    let mut rows: Vec<Range<u32>> = Vec::new();
    for PurgeStub { index, .. } in events {
        match rows.last_mut() {
            Some(row) if row.end == *index => row.end += 1,
            _ => rows.push(*index..index + 1),
        }
    }
    put_varint(out, rows.len() as u64);
    let mut end = 0;
    for row in rows {
        put_varint(out, u64::from(row.start - end));
        put_varint(out, u64::from(row.end - row.start - 1));
        end = row.end;
    }
}

impl<'a> IndexSet<'a> {
    /// Reads a set whose indexes must all be below `end`.
    fn read(reader: &mut Reader<'a>, end: u32) -> Option<Self> {
        let rows = reader.varint()?;
        let start = reader.rest();
        let (mut next, mut count) = (0_u64, 0);
        for _ in 0..rows {
            let first = next.checked_add(reader.varint()?)?;
            next = first.checked_add(reader.varint()?)?.checked_add(1)?;
            if next > u64::from(end) {
                return None;
            }
            count += (next - first) as u32;
        }
        let rows = start.get(..start.len() - reader.remaining())?;
        Some(Self { count, rows })
    }

    fn rows(&self) -> impl Iterator<Item = Range<u32>> + use<'a> {
        let (mut reader, mut end) = (Reader::new(self.rows), 0);
        std::iter::from_fn(move || {
            let start = end + reader.varint()? as u32;
            end = start + reader.varint()? as u32 + 1;
            Some(start..end)
        })
    }

    /// The number of smaller indexes in the set, or `None` if `index` is not a member.
    fn rank(&self, index: u32) -> Option<u32> {
        let mut before = 0;
        for row in self.rows() {
            if index < row.end {
                return Some(before + index.checked_sub(row.start)?);
            }
            before += row.end - row.start;
        }
        None
    }

    fn cursor(&self) -> Cursor<impl Iterator<Item = Range<u32>> + use<'a>> {
        let mut rows = self.rows();
        Cursor { row: rows.next(), rows }
    }
}

/// Tests ascending indexes for membership in a set, in a single pass.
struct Cursor<R> {
    row: Option<Range<u32>>,
    rows: R,
}

impl<R: Iterator<Item = Range<u32>>> Cursor<R> {
    /// Whether the set contains `index`, which must be greater than in the previous call.
    fn contains(&mut self, index: u32) -> bool {
        while self.row.as_ref().is_some_and(|row| row.end <= index) {
            self.row = self.rows.next();
        }
        self.row.as_ref().is_some_and(|row| row.contains(&index))
    }
}

/// The approximate size of one purge stub, in bytes.
pub(crate) const PURGE_STUB_BYTES: u64 = LINK_REMAINS as u64 + 1;

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_stubs() -> impl Strategy<Value = Vec<PurgeStub>> {
        let one = (1..5_u32, any::<bool>(), any::<bool>(), 0..3_u8, 0..1_u64 << 53);
        proptest::collection::vec(one, 0..60).prop_map(|steps| {
            let mut next = 0;
            let event =
                |(step, ends_append, is_linked, id, version): (u32, bool, bool, u8, u64)| {
                    let index = next + step - 1;
                    next = index + 1;
                    let mut link = [index as u8 + 1; 32];
                    if !is_linked {
                        link[LINK_REMAINS..].fill(0);
                    }
                    let mut hashes = [7; 16];
                    hashes[HASH..].fill(u8::from(id == 2));
                    let id = (id > 0).then_some(RemovedId { version, hashes });
                    PurgeStub { index, ends_append, link, id }
                };
            steps.into_iter().map(event).collect()
        })
    }

    proptest! {
        #![proptest_config(crate::seeded::cases(256))]

        #[test]
        fn a_block_reads_back_as_written_event_by_event_and_as_a_whole(events in any_stubs()) {
            let mut block = encode(3, &events);
            let checksum = Checksum::new([1; 8]);
            finish(&mut block, &checksum, 4000, 4096);
            prop_assert!(checked(&block, &checksum, 4096).is_some());
            prop_assert!(checked(&block, &checksum, 4104).is_none());
            prop_assert_eq!(bounded(&block), Some(&block[..]));
            let end = events.last().map_or(0, |last| last.index + 1);
            let purge_stubs = PurgeStubs::parse(&block, end).unwrap();
            prop_assert_eq!((purge_stubs.distance, purge_stubs.frames), (96, 3));
            prop_assert_eq!(purge_stubs.count() as usize, events.len());
            let mut read = Vec::new();
            purge_stubs.each(|event| read.push(event));
            prop_assert_eq!(&read, &events);
            for index in 0..end {
                let own = events.iter().find(|event| event.index == index).copied();
                prop_assert_eq!(purge_stubs.at(index), own);
                prop_assert_eq!(purge_stubs.ends_append(index), own.map(|own| own.ends_append));
            }
            prop_assert!(end == 0 || PurgeStubs::parse(&block, end - 1).is_none());
        }

        #[test]
        fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = bounded(&bytes);
            if let Some(purge_stubs) = PurgeStubs::parse(&bytes, 1000) {
                purge_stubs.each(|_| {});
                (0..1000).for_each(|index| _ = purge_stubs.at(index));
            }
        }
    }
}
