//! A commit group under construction: the definitions and records of the next frame.

use hashbrown::HashSet;

use super::dictionary::{Dictionary, EMPTY};
use super::heads::Heads;
use crate::chain::{BLOCK, Digestible, Hash, LANES, Lanes, PAYLOAD_HASH_AT, link_block};
use crate::change::Links;
use crate::codec::patch;
use crate::event::NewEvent;
use crate::format::checksum::Checksum;
use crate::format::events::FrameParts;
use crate::format::frame::{
    ALIGNMENT, DEFINITION_HEADER_LEN, DEFINITIONS_LENGTH_LEN, HEADER_LEN, TOMBSTONE_LENGTH_LEN,
    TRAILER_LEN, put_definition,
};
use crate::format::record::{self, NewRecord, Record};

/// Buffers shrink to this capacity after a group.
const KEPT_BYTES: usize = 8 << 20;

/// The lengths of a group at one moment, to roll back to if an append does not fit.
#[derive(Debug, Clone, Copy)]
pub(super) struct Savepoint {
    definitions: usize,
    records: usize,
    encodings: usize,
    planned: usize,
    tags: usize,
    strings: usize,
}

impl Savepoint {
    /// Whether the savepoint is before the group's first event.
    pub(super) fn is_first(self) -> bool {
        self.planned == 0
    }
}

/// An event in the group. Its digest and link are computed later, before the frame is finished.
#[derive(Debug, Clone, Copy)]
pub(super) struct PlannedEvent {
    /// Offset of its record in `records`.
    start: usize,
    payload_len: usize,
    /// Offset of its canonical encoding in `encodings`.
    encoding: usize,
    /// Slot of the entity.
    pub(super) slot: u32,
    /// The version in its record.
    version: u64,
    /// The entity's `next_version`, `next_visible` and `position` before this event, for rollback.
    before: (u64, u64, u64),
    /// Numbers in the dictionary.
    pub(super) fact: u32,
    pub(super) scope: u32,
    pub(super) content_type: u32,
    tags: usize,
}

/// The commit group that becomes the next frame. Its buffers are reused, which saves about 10% of
/// the time for large groups.
#[derive(Debug, Default)]
pub(super) struct Group {
    /// Offset of the frame in the segment.
    pub(super) offset: u64,
    /// Position of its first event.
    pub(super) base: u64,
    pub(super) recorded_us: u64,
    /// Bytes of each MAC in the segment.
    pub(super) mac_len: usize,
    definitions: Vec<u8>,
    records: Vec<u8>,
    /// Canonical encodings of the events, with zeros for the payloads' hashes until they are
    /// linked.
    encodings: Vec<u8>,
    planned: Vec<PlannedEvent>,
    /// Dictionary numbers of the events' tags.
    tags: Vec<u32>,
    /// The links (chain hashes) computed so far, in event order.
    links: Vec<Hash>,
    /// The encoded [`Tombstone`](crate::format::tombstone::Tombstone) of the frame; empty if it has none.
    tombstone: Vec<u8>,
    /// Number of events that are in the tail already.
    pub(super) indexed: usize,
    /// The finished frame.
    frame: Vec<u8>,
    /// Offsets of its records in the segment.
    record_offsets: Vec<u32>,
}

impl Group {
    pub(super) fn start(&mut self, offset: u64, base: u64, recorded_us: u64) {
        (self.offset, self.base, self.recorded_us) = (offset, base, recorded_us);
        self.indexed = 0;
        self.tombstone = Vec::new();
        self.planned.clear();
        self.tags.clear();
        self.links.clear();
        self.record_offsets.clear();
        let buffers =
            [&mut self.definitions, &mut self.records, &mut self.encodings, &mut self.frame];
        for buffer in buffers {
            buffer.clear();
            buffer.shrink_to(KEPT_BYTES);
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.planned.len() as u64
    }

    pub(super) fn is_empty(&self) -> bool {
        self.planned.is_empty() && self.tombstone.is_empty()
    }

    /// Sets the frame's encoded tombstone.
    pub(super) fn set_tombstone(&mut self, tombstone: Vec<u8>) {
        self.tombstone = tombstone;
    }

    pub(super) fn has_tombstone(&self) -> bool {
        !self.tombstone.is_empty()
    }

    /// Bytes of the frame if it were finished now.
    pub(super) fn length(&self) -> u64 {
        self.parts().length(self.mac_len)
    }

    /// The parts of the frame.
    fn parts(&self) -> FrameParts<'_> {
        FrameParts {
            is_estimated: false,
            base: self.base,
            count: self.planned.len() as u32,
            purged: 0,
            recorded_us: self.recorded_us,
            definitions: &self.definitions,
            records: &self.records,
            purge_stubs: &[],
            tombstone: &self.tombstone,
        }
    }

    pub(super) fn savepoint(&self, dictionary: &Dictionary) -> Savepoint {
        Savepoint {
            definitions: self.definitions.len(),
            records: self.records.len(),
            encodings: self.encodings.len(),
            planned: self.planned.len(),
            tags: self.tags.len(),
            strings: dictionary.len(),
        }
    }

    /// Removes everything that was added after a savepoint.
    pub(super) fn roll_back(
        &mut self,
        savepoint: Savepoint,
        dictionary: &mut Dictionary,
        heads: &mut Heads,
    ) {
        let kept = self.next_definition() - (self.definitions.len() - savepoint.definitions) as u64;
        for planned in self.planned.drain(savepoint.planned..).rev() {
            if let Some(head) = heads.get_mut(planned.slot) {
                (head.next_version, head.next_visible, head.position) = planned.before;
            }
            let defined = heads.defined(planned.slot, dictionary.epoch());
            if defined.is_some_and(|offset| u64::from(offset) >= kept) {
                heads.set_defined(planned.slot, 0, 0);
            }
        }
        self.definitions.truncate(savepoint.definitions);
        self.records.truncate(savepoint.records);
        self.encodings.truncate(savepoint.encodings);
        self.tags.truncate(savepoint.tags);
        dictionary.truncate(savepoint.strings);
    }

    /// Returns the dictionary's number of a string, and defines it if the segment does not have it
    /// yet.
    pub(super) fn define(
        &mut self,
        text: &str,
        dictionary: &mut Dictionary,
        checksum: &Checksum,
    ) -> u32 {
        if text.is_empty() {
            return EMPTY;
        }
        if let Some(number) = dictionary.find(text) {
            return number;
        }
        let offset = self.next_definition();
        put_definition(&mut self.definitions, text, checksum, offset);
        dictionary.insert(text, offset as u32)
    }

    /// Returns the offset of an entity's definition, and defines the entity if the segment does not
    /// have it yet.
    fn define_entity(
        &mut self,
        slot: u32,
        heads: &mut Heads,
        dictionary: &Dictionary,
        checksum: &Checksum,
    ) -> u32 {
        if let Some(offset) = heads.defined(slot, dictionary.epoch()) {
            return offset;
        }
        let offset = self.next_definition();
        put_definition(&mut self.definitions, heads.entity(slot), checksum, offset);
        heads.set_defined(slot, dictionary.epoch(), offset as u32);
        offset as u32
    }

    /// Offset of the next definition in the segment.
    fn next_definition(&self) -> u64 {
        self.offset + FrameParts::next_definition(&self.definitions, self.mac_len)
    }

    /// Adds an event of the entity in a slot, and advances the entity's head. The payload hash in
    /// `event` is ignored.
    pub(super) fn push(
        &mut self,
        event: &Digestible<'_>,
        content: &Content<'_>,
        slot: u32,
        heads: &mut Heads,
        dictionary: &mut Dictionary,
        checksum: &Checksum,
    ) {
        let head = heads.get(slot);
        let entity = self.define_entity(slot, heads, dictionary, checksum);
        let [fact, scope, content_type] = [event.fact, event.scope, event.content_type]
            .map(|text| self.define(text, dictionary, checksum));
        let tags = self.tags.len();
        for tag in event.tags {
            let number = self.define(tag, dictionary, checksum);
            self.tags.push(number);
        }
        let own_tags = self.tags.get(tags..).unwrap_or_default();
        let references: Vec<u32> = own_tags.iter().map(|tag| dictionary.reference(*tag)).collect();
        let position = self.base + self.count();
        let record = NewRecord {
            given_id: content.given_id,
            store_clock: content.store_clock,
            entity,
            fact: dictionary.reference(fact),
            scope: dictionary.reference(scope),
            content_type: dictionary.reference(content_type),
            version: event.version,
            back: if event.version > 0 { position - head.position } else { 0 },
            clock: event.clock,
            id: &event.id,
            tags: &references,
            metadata_kind: event.metadata_kind,
            metadata: content.metadata,
            payload: content.payload,
        };
        let start = self.records.len();
        record.encode(&mut self.records);
        let encoding = self.encodings.len();
        event.encode(&mut self.encodings);
        self.planned.push(PlannedEvent {
            start,
            payload_len: content.payload.len(),
            encoding,
            slot,
            version: record.version,
            before: (head.next_version, head.next_visible, head.position),
            fact,
            scope,
            content_type,
            tags,
        });
        if let Some(head) = heads.get_mut(slot) {
            head.next_version += 1;
            head.next_visible = head.next_version;
            head.position = position;
            if !content.given_id {
                head.made_ids_end = position + 1;
            }
        }
    }

    /// Marks the last event as the end of its append.
    pub(super) fn end_append(&mut self) {
        if let Some(last) = self.planned.last() {
            record::mark_end(self.records.get_mut(last.start..).unwrap_or_default());
        }
    }

    /// Iterates over the events and their records, starting at index `from`.
    pub(super) fn events(&self, from: usize) -> impl Iterator<Item = (&PlannedEvent, Record<'_>)> {
        self.planned.iter().skip(from).filter_map(|planned| {
            let record = record::bounded(self.records.get(planned.start..)?)?;
            Some((planned, Record::parse(record)?))
        })
    }

    /// Iterates over the slot and the version of each event.
    pub(super) fn versions(&self) -> impl Iterator<Item = (u32, u64)> {
        self.planned.iter().map(|planned| (planned.slot, planned.version))
    }

    /// Dictionary numbers of an event's tags.
    pub(super) fn tags(&self, planned: &PlannedEvent, count: u8) -> &[u32] {
        self.tags.get(planned.tags..planned.tags + usize::from(count)).unwrap_or_default()
    }

    /// Assembles the frame of the linked events, with the offset and the CRC of each record.
    pub(super) fn finish(&mut self, checksum: &Checksum, durable_upto: u64) {
        let mut frame = std::mem::take(&mut self.frame);
        let mut offsets = std::mem::take(&mut self.record_offsets);
        let links = self.planned.iter().map(|planned| planned.start).zip(&self.links);
        let location = (self.offset, durable_upto);
        self.parts().assemble(&mut frame, links, checksum, location, |offset| offsets.push(offset));
        (self.frame, self.record_offsets) = (frame, offsets);
    }

    pub(super) fn frame(&self) -> &[u8] {
        &self.frame
    }

    pub(super) fn record_offsets(&self) -> &[u32] {
        &self.record_offsets
    }

    /// Computes the missing links and updates those of the entities' heads. Digests are independent
    /// of each other, so they are hashed in parallel SIMD lanes, as are the links of different
    /// entities.
    pub(super) fn link(&mut self, lanes: &Lanes, heads: &mut Heads) {
        let planned = self.planned.get(self.links.len()..).unwrap_or_default();
        let payloads = planned.iter().map(|planned| {
            let record = record::bounded(self.records.get(planned.start..).unwrap_or_default());
            let record = record.unwrap_or_default();
            record.get(record.len() - planned.payload_len..).unwrap_or_default()
        });
        let contents = lanes.contents(payloads);
        for (planned, content) in planned.iter().zip(&contents) {
            patch(&mut self.encodings, planned.encoding + PAYLOAD_HASH_AT, content);
        }
        let ends = planned.iter().skip(1).map(|next| next.encoding);
        let encodings = planned.iter().zip(ends.chain([self.encodings.len()]));
        let digests =
            lanes.digests(encodings.map(|(planned, end)| {
                self.encodings.get(planned.encoding..end).unwrap_or_default()
            }));
        let links = &mut self.links;
        let mut slots: Vec<u32> = Vec::with_capacity(LANES);
        let mut blocks: Vec<[u8; BLOCK]> = Vec::with_capacity(LANES);
        for (planned, digest) in planned.iter().zip(&digests) {
            if slots.len() == LANES || slots.contains(&planned.slot) {
                link_lanes(lanes, heads, &mut slots, &mut blocks, links);
            }
            slots.push(planned.slot);
            blocks.push(link_block(&heads.get(planned.slot).link, digest));
        }
        link_lanes(lanes, heads, &mut slots, &mut blocks, links);
    }

    pub(super) fn links(&self) -> &[Hash] {
        &self.links
    }

    /// Computes all links for a trial, then restores the links of the heads.
    pub(super) fn links_on_trial(&mut self, lanes: &Lanes, heads: &mut Heads) -> Links {
        let before: Vec<_> = self.planned.iter().map(|one| heads.get(one.slot).link).collect();
        self.link(lanes, heads);
        for (planned, link) in self.planned.iter().zip(before) {
            if let Some(head) = heads.get_mut(planned.slot) {
                head.link = link;
            }
        }
        Links::of(&self.links)
    }

    /// Returns an upper bound for the frame's length in a new segment, where every string has to be
    /// defined. `events` must be all of the group's events.
    pub(super) fn bound<'a>(&self, events: impl Iterator<Item = &'a NewEvent<'a>>) -> u64 {
        let mut strings = HashSet::new();
        let mut references = 0;
        for event in events {
            strings.extend([event.entity, event.fact, event.scope, event.content_type]);
            strings.extend(&event.tags);
            references += 4 + event.tags.len();
        }
        let definitions: usize =
            strings.iter().map(|text| DEFINITION_HEADER_LEN + text.len() + self.mac_len).sum();
        // A reference may take up to five bytes in another segment where it took one here.
        let records = self.records.len() + references * 4 + self.planned.len() * self.mac_len;
        let tombstone = TOMBSTONE_LENGTH_LEN + self.tombstone.len();
        let fixed =
            HEADER_LEN + DEFINITIONS_LENGTH_LEN + tombstone + 2 * self.mac_len + TRAILER_LEN;
        ((fixed + definitions + records) as u64).next_multiple_of(ALIGNMENT)
    }
}

/// The fields of a record that are not in its [`Digestible`].
#[derive(Debug)]
pub(super) struct Content<'a> {
    pub(super) given_id: bool,
    pub(super) store_clock: bool,
    pub(super) metadata: &'a [u8],
    pub(super) payload: &'a [u8],
}

/// Computes the links of a batch of events from distinct entities, and updates their heads.
fn link_lanes(
    lanes: &Lanes,
    heads: &mut Heads,
    slots: &mut Vec<u32>,
    blocks: &mut Vec<[u8; BLOCK]>,
    links: &mut Vec<Hash>,
) {
    let first = links.len();
    lanes.links(blocks, links);
    for (slot, link) in slots.drain(..).zip(links.iter().skip(first)) {
        if let Some(head) = heads.get_mut(slot) {
            head.link = *link;
        }
    }
    blocks.clear();
}
