//! A record holds one event inside a frame. It has its own CRC, so that reading a single event
//! checks a single record.

use crate::chain::{Hash, MetadataKind};
use crate::codec::{Reader, patch, put_varint, u32_at};
use crate::format::checksum::Checksum;
use crate::format::mac::{self, MAC_LEN, Mac, MacDomain, Tag};
use crate::limits::CLOCK_MAX_BYTES;

// The layout of a record's fixed part:
//
// | offset | bytes | field |
// | ---: | ---: | --- |
// | 0 | 4 | CRC of everything after it |
// | 4 | 4 | length of the record |
// | 8 | 32 | link; its fixed offset allows filling it in last, and reading it without parsing |
// | 40 | 4 | distance from the frame's start, whose header has the recorded time |
// | 44 | 1 | flags |
//
// Then come references to strings, the entity's name first, and the other fields, in the order in
// which `Record::parse` reads them.
const LENGTH_AT: usize = 4;
pub(crate) const LINK_AT: usize = crate::layouts::record::LINK;
const DISTANCE_AT: usize = LINK_AT + 32;
const FLAGS_AT: usize = DISTANCE_AT + 4;
const FIXED_LEN: usize = FLAGS_AT + 1;
/// The number of records whose MACs are computed in one batch.
const AT_ONCE: usize = 16;

/// Bytes kept of a purged event's link if no event is chained to it. Checkpoints compare these bytes.
pub(crate) const LINK_REMAINS: usize = 8;

/// Whether a link was truncated because its event was removed.
pub(crate) fn is_cut(link: &Hash) -> bool {
    let (start, rest) = link.split_at(LINK_REMAINS);
    start.iter().any(|byte| *byte != 0) && rest.iter().all(|byte| *byte == 0)
}

/// The link that a repair assigns to the stub of a lost event. It looks truncated, so verification accepts the
/// link of the entity's next event without recomputing it.
pub(crate) const LOST_LINK: Hash = *b"TETRLOST\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";

/// Bytes that [`preview`] needs: the fixed part and the longest reference.
pub(crate) const PREVIEW_LEN: usize = FIXED_LEN + 5;

/// Bytes of the smallest record: the fixed part, four references, version, distance to the previous
/// event, clock length, id.
pub(crate) const MIN_LEN: usize = FIXED_LEN + 4 + 1 + 1 + 1 + 16;

/// Flag: the last record of its append.
const FLAG_END: u8 = 1;
/// Flag: the id is indexed. Either the caller chose it, or the store generated it with a time that differs from
/// the recorded time, because the machine's clock was set back.
const FLAG_GIVEN_ID: u8 = 2;
/// Flag: the store chose the clock.
const FLAG_STORE_CLOCK: u8 = 4;
/// Flag: tags follow the id.
const FLAG_TAGS: u8 = 8;
/// Shift of the two bits that hold the metadata's kind.
const METADATA_SHIFT: u32 = 4;
/// Flag: payload, metadata or tags, or a part of them, were removed from the file.
const FLAG_REDACTED: u8 = 0x40;
/// Flag: this is a retained record. The event was purged, but the record still connects the entity's earlier and
/// later events. If the caller supplied an id, its hashes replace it.
const FLAG_REMOVED: u8 = 0x80;

/// How much of an event compaction has left in the file. The event's link can be checked only with
/// [`KeptContent::All`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeptContent {
    All,
    /// The redacted parts were removed, and the rest remains.
    Redacted,
    /// The event was purged. Only a minimal record remains, which keeps the entity's history connected.
    RetainedRecord,
}

/// A parsed record. References to strings are offsets of their definitions in the same segment; 0
/// is the empty string.
#[derive(Debug, Clone)]
pub(crate) struct Record<'a> {
    pub(crate) link: &'a Hash,
    /// Bytes from the frame's start to the record's start.
    pub(crate) distance: u32,
    pub(crate) ends_append: bool,
    pub(crate) given_id: bool,
    pub(crate) store_clock: bool,
    pub(crate) kept: KeptContent,
    pub(crate) entity: u32,
    pub(crate) fact: u32,
    pub(crate) scope: u32,
    pub(crate) content_type: u32,
    pub(crate) version: u64,
    /// Number of positions between this event and the entity's previous one; 0 for the first event.
    pub(crate) back: u64,
    pub(crate) clock: &'a [u8],
    /// Offset of the id within the record.
    pub(crate) id_at: u8,
    pub(crate) id: &'a [u8; 16],
    tags: &'a [u8],
    pub(crate) tag_count: u8,
    pub(crate) metadata_kind: MetadataKind,
    pub(crate) metadata: &'a [u8],
    pub(crate) payload: &'a [u8],
}

/// Returns the record at the start of `bytes`, or `None` if its length field does not fit.
#[inline]
pub(crate) fn bounded(bytes: &[u8]) -> Option<&[u8]> {
    let mut reader = Reader::new(bytes);
    reader.u32()?;
    let length = reader.u32()? as usize;
    if length < FIXED_LEN { None } else { bytes.get(..length) }
}

/// Fields read from the start of a record without checking its CRC.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordPreview {
    pub(crate) length: u32,
    pub(crate) distance: u32,
    /// Reference to the entity's name.
    pub(crate) entity: u32,
}

/// Reads the distance from the frame's start to the record that starts with `bytes`.
#[inline]
pub(crate) fn distance(bytes: &[u8]) -> u32 {
    u32_at(bytes, DISTANCE_AT)
}

/// Reads the first fields of the record that starts with `bytes`.
#[inline]
pub(crate) fn preview(bytes: &[u8]) -> RecordPreview {
    let mut rest = Reader::new(bytes.get(FIXED_LEN..).unwrap_or_default());
    let entity = reference(&mut rest).unwrap_or_default();
    RecordPreview { length: u32_at(bytes, LENGTH_AT), distance: distance(bytes), entity }
}

/// Whether the record at the start of `bytes` ends its append. The CRC is not checked.
pub(crate) fn preview_end(bytes: &[u8]) -> bool {
    bytes.get(FLAGS_AT).is_some_and(|flags| flags & FLAG_END != 0)
}

/// Reads the distance in positions to the entity's previous event. The CRC is not checked.
#[inline]
pub(crate) fn preview_back(bytes: &[u8]) -> Option<u64> {
    let mut reader = Reader::new(bytes.get(FIXED_LEN..)?);
    for _ in 0..4 {
        reference(&mut reader)?;
    }
    reader.varint()?;
    reader.varint()
}

/// Returns the record at the start of `bytes` together with its MAC, or `None` if they do not fit.
#[inline]
pub(crate) fn piece<'a>(bytes: &'a [u8], checksum: &Checksum) -> Option<&'a [u8]> {
    bytes.get(..bounded(bytes)?.len() + checksum.mac_len())
}

/// Returns the record at the start of `bytes`, without its MAC, if it is intact for this offset.
#[inline]
pub(crate) fn checked<'a>(bytes: &'a [u8], checksum: &Checksum, offset: u64) -> Option<&'a [u8]> {
    let piece =
        piece(bytes, checksum).filter(|piece| checksum.holds(MacDomain::Record, offset, piece))?;
    piece.get(..piece.len() - checksum.mac_len())
}

/// Checks a batch of consecutive records, the first of which is at the start of `bytes` and at `offset` in the
/// segment. Returns how many were found intact, at most `most`. The result is 0 only if the first is damaged.
#[inline]
pub(crate) fn count_checked(bytes: &[u8], checksum: &Checksum, offset: u64, most: u64) -> usize {
    match checksum.mac() {
        Some(mac) => count_authentic(bytes, mac, offset, most),
        None => checked(bytes, checksum, offset).is_some().into(),
    }
}

fn count_authentic(bytes: &[u8], mac: &Mac, offset: u64, most: u64) -> usize {
    let (mut own, mut stored) = ([Tag::default(); AT_ONCE], [&[][..]; AT_ONCE]);
    let (mut at, mut count) = (0, 0);
    for (own, stored) in own.iter_mut().zip(&mut stored).take(most.min(AT_ONCE as u64) as usize) {
        let Some(record) = bytes.get(at..).and_then(bounded) else { break };
        let end = at + record.len();
        *own = begin_mac(record, mac, offset + at as u64);
        *stored = bytes.get(end..end + MAC_LEN).unwrap_or_default();
        (at, count) = (end + MAC_LEN, count + 1);
    }
    let own = own.get_mut(..count).unwrap_or_default();
    mac.finish(own);
    own.iter().zip(stored).take_while(|(own, stored)| mac::is_same(**own, stored)).count()
}

/// Begins the MAC of a record that has its link and its distance.
#[inline]
pub(crate) fn begin_mac(record: &[u8], mac: &Mac, offset: u64) -> Tag {
    mac.begin(MacDomain::Record, offset, record.get(LENGTH_AT..).unwrap_or_default())
}

impl<'a> Record<'a> {
    /// Parses a whole record whose CRC has matched.
    #[inline]
    pub(crate) fn parse(record: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(record.get(LINK_AT..)?);
        let link = reader.take(32)?.first_chunk()?;
        let distance = reader.u32()?;
        let flags = reader.u8()?;
        let entity = reference(&mut reader)?;
        let fact = reference(&mut reader)?;
        let scope = reference(&mut reader)?;
        let content_type = reference(&mut reader)?;
        let version = reader.varint()?;
        let back = reader.varint()?;
        let clock_len = usize::from(reader.u8()?);
        (clock_len <= CLOCK_MAX_BYTES).then_some(())?;
        let clock = reader.take(clock_len)?;
        // The fields before the id take at most 150 bytes.
        let id_at = u8::try_from(record.len() - reader.remaining()).ok()?;
        let id = reader.take(16)?.first_chunk()?;
        let (tags, tag_count) = if flags & FLAG_TAGS == 0 {
            (&[][..], 0)
        } else {
            let count = reader.u8()?;
            let start = reader.rest();
            for _ in 0..count {
                reference(&mut reader)?;
            }
            (start.get(..start.len() - reader.remaining())?, count)
        };
        let metadata_kind = MetadataKind::from_number(flags >> METADATA_SHIFT & 3)?;
        let metadata = if metadata_kind == MetadataKind::None {
            &[][..]
        } else {
            let len = reader.varint()?;
            reader.take(usize::try_from(len).ok()?)?
        };
        Some(Self {
            link,
            distance,
            ends_append: flags & FLAG_END != 0,
            given_id: flags & FLAG_GIVEN_ID != 0,
            store_clock: flags & FLAG_STORE_CLOCK != 0,
            kept: match (flags & FLAG_REMOVED != 0, flags & FLAG_REDACTED != 0) {
                (true, _) => KeptContent::RetainedRecord,
                (false, true) => KeptContent::Redacted,
                (false, false) => KeptContent::All,
            },
            entity,
            fact,
            scope,
            content_type,
            version,
            back,
            clock,
            id_at,
            id,
            tags,
            tag_count,
            metadata_kind,
            metadata,
            payload: reader.rest(),
        })
    }

    /// Whether this is the retained record of a purged event.
    pub(crate) fn is_removed(&self) -> bool {
        self.kept == KeptContent::RetainedRecord
    }

    /// Whether this is the stub of an event that was lost to damage.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_removed() && *self.link == LOST_LINK
    }

    /// References to the tags' definitions.
    pub(crate) fn tags(&self) -> impl Iterator<Item = u32> + use<'a> {
        let mut reader = Reader::new(self.tags);
        std::iter::from_fn(move || reference(&mut reader))
    }
}

/// Reads a reference to a string.
#[inline]
fn reference(reader: &mut Reader<'_>) -> Option<u32> {
    reader.varint().and_then(|offset| u32::try_from(offset).ok())
}

/// The fields of a record to write. Link and CRC are filled in when the frame is finished.
#[derive(Debug)]
pub(crate) struct NewRecord<'a> {
    pub(crate) given_id: bool,
    pub(crate) store_clock: bool,
    pub(crate) entity: u32,
    pub(crate) fact: u32,
    pub(crate) scope: u32,
    pub(crate) content_type: u32,
    pub(crate) version: u64,
    pub(crate) back: u64,
    pub(crate) clock: &'a [u8],
    pub(crate) id: &'a [u8; 16],
    pub(crate) tags: &'a [u32],
    pub(crate) metadata_kind: MetadataKind,
    pub(crate) metadata: &'a [u8],
    pub(crate) payload: &'a [u8],
}

impl<'a> Record<'a> {
    /// Returns the fields needed to encode the event again.
    pub(crate) fn to_write(&self, tags: &'a [u32]) -> NewRecord<'a> {
        NewRecord {
            given_id: self.given_id,
            store_clock: self.store_clock,
            entity: self.entity,
            fact: self.fact,
            scope: self.scope,
            content_type: self.content_type,
            version: self.version,
            back: self.back,
            clock: self.clock,
            id: self.id,
            tags,
            metadata_kind: self.metadata_kind,
            metadata: self.metadata,
            payload: self.payload,
        }
    }
}

impl NewRecord<'_> {
    /// Appends the record, with zeros for CRC, link and distance.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&[0; FLAGS_AT]);
        let mut flags = self.metadata_kind.number() << METADATA_SHIFT;
        for (set, flag) in [
            (self.given_id, FLAG_GIVEN_ID),
            (self.store_clock, FLAG_STORE_CLOCK),
            (!self.tags.is_empty(), FLAG_TAGS),
        ] {
            flags |= if set { flag } else { 0 };
        }
        out.push(flags);
        for reference in [self.entity, self.fact, self.scope, self.content_type] {
            put_varint(out, u64::from(reference));
        }
        put_varint(out, self.version);
        put_varint(out, self.back);
        out.push(self.clock.len() as u8);
        out.extend_from_slice(self.clock);
        out.extend_from_slice(self.id);
        if !self.tags.is_empty() {
            out.push(self.tags.len() as u8);
            for tag in self.tags {
                put_varint(out, u64::from(*tag));
            }
        }
        if self.metadata_kind != MetadataKind::None {
            put_varint(out, self.metadata.len() as u64);
            out.extend_from_slice(self.metadata);
        }
        out.extend_from_slice(self.payload);
        let length = (out.len() - start) as u32;
        patch(out, start + LENGTH_AT, &length.to_le_bytes());
    }
}

/// Marks an encoded record as the last one of its append.
pub(crate) fn mark_end(record: &mut [u8]) {
    mark(record, FLAG_END);
}

/// Marks an encoded record as one whose payload or metadata were removed.
pub(crate) fn mark_redacted(record: &mut [u8]) {
    mark(record, FLAG_REDACTED);
}

/// Marks an encoded record as the retained record of a purged event.
pub(crate) fn mark_removed(record: &mut [u8]) {
    mark(record, FLAG_REMOVED);
}

/// Marks an encoded record as the stub of a lost event, which keeps its names until it is deleted.
pub(crate) fn mark_stub(record: &mut [u8]) {
    mark(record, FLAG_REMOVED | FLAG_REDACTED | FLAG_END);
}

/// Whether a record has the marks of [`mark_stub`].
pub(crate) fn is_stub(record: &[u8]) -> bool {
    let both = FLAG_REMOVED | FLAG_REDACTED;
    record.get(FLAGS_AT).is_some_and(|flags| flags & both == both)
}

/// Copies the marks from another record of the same event.
pub(crate) fn copy_marks(record: &mut [u8], original: &[u8]) {
    let flags = original.get(FLAGS_AT).copied().unwrap_or_default();
    mark(record, flags & (FLAG_END | FLAG_REDACTED | FLAG_REMOVED));
}

fn mark(record: &mut [u8], flag: u8) {
    if let Some(flags) = record.get_mut(FLAGS_AT) {
        *flags |= flag;
    }
}

/// Copies link, distance and the mark of an append's end from another record of the same event.
pub(crate) fn copy_link_and_distance(record: &mut [u8], original: &[u8]) {
    patch(record, LINK_AT, original.get(LINK_AT..FLAGS_AT).unwrap_or_default());
    if original.get(FLAGS_AT).is_some_and(|flags| flags & FLAG_END != 0) {
        mark_end(record);
    }
}

/// Fills in link and distance of an encoded record that has its final offset.
#[inline]
pub(crate) fn set_link_and_distance(
    record: &mut [u8],
    link: &Hash,
    frame_offset: u64,
    offset: u64,
) {
    patch(record, LINK_AT, link);
    patch(record, DISTANCE_AT, &((offset - frame_offset) as u32).to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(any::<u8>(), 0..64)
    }

    proptest! {
            #![proptest_config(crate::seeded::cases(256))]

            #[test]
            fn a_record_reads_back_as_written(
                clock in bytes(),
                metadata in bytes(),
                payload in bytes(),
                tags in proptest::collection::vec(1..u32::MAX, 0..64),
                references: [u32; 4],
                version in 0..1_u64 << 53,
                back in 0..1_u64 << 53,
                id: [u8; 16],
                flags: [bool; 3],
            ) {
                let kind = if metadata.is_empty() { MetadataKind::None } else { MetadataKind::Bytes };
                let mut out = Vec::new();
                NewRecord {
                    given_id: flags[0],
                    store_clock: flags[1],
                    entity: references[0],
                    fact: references[1],
                    scope: references[2],
                    content_type: references[3],
                    version,
                    back,
                    clock: &clock,
                    id: &id,
                    tags: &tags,
                    metadata_kind: kind,
                    metadata: &metadata,
                    payload: &payload,
                }
                .encode(&mut out);
                if flags[2] {
                    mark_end(&mut out);
                }
                let checksum = Checksum::new([9; 8]);
                set_link_and_distance(&mut out, &[5; 32], 4096, 5000);
    checksum.finish(MacDomain::Record, 5000, &mut out);
                prop_assert!(checked(&out, &checksum, 5000).is_some());
                prop_assert!(checked(&out, &checksum, 5008).is_none());
                prop_assert_eq!(bounded(&out).map(<[u8]>::len), Some(out.len()));
                let record = Record::parse(&out).unwrap();
                prop_assert_eq!(
                    (record.given_id, record.store_clock, record.ends_append),
                    (flags[0], flags[1], flags[2])
                );
                let read = [record.entity, record.fact, record.scope, record.content_type];
                prop_assert_eq!(read, references);
                prop_assert_eq!((record.version, record.back), (version, back));
                prop_assert_eq!((record.link, record.distance), (&[5; 32], 904));
                prop_assert_eq!((record.clock, record.id), (&clock[..], &id));
                prop_assert_eq!(record.tags().collect::<Vec<_>>(), tags);
                prop_assert_eq!((record.metadata, record.payload), (&metadata[..], &payload[..]));
            }

            #[test]
            fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
                let _ = bounded(&bytes);
                let _ = Record::parse(&bytes);
            }
        }
}
