//! Writes a surveyed segment again: every intact event, and a stub for each lost one.

use hashbrown::HashMap;

use super::survey::{FrameStart, Slot, Stub, Survey};
use crate::chain::{Hash, MetadataKind};
use crate::codec::u32_at;
use crate::error::{Argument, Error, Result};
use crate::format::checksum::Checksum;
use crate::format::events::FrameParts;
use crate::format::frame::{
    FrameHeader, FrameKind, HEADER_LEN, RunningHash, Seal, TRAILER_LEN, build_plain, put_definition,
};
use crate::format::purge_stubs::{self, PurgeStub};
use crate::format::record::{self, LOST_LINK, NewRecord};
use crate::index::{is_placeholder, name_hash};
use crate::limits::{FRAME_MAX_BYTES, SEGMENT_MAX_BYTES};
use crate::raw::RawStore;
use crate::segment::SegmentHeader;

/// A frame of this size is split at the end of the next append. Otherwise a frame that covers many lost events
/// could exceed the limit.
const SPLIT_BYTES: usize = 4 << 20;

/// Position and version of the newest record of each entity in the segments written so far, by its hash.
pub(super) type Heads = HashMap<[u64; 2], (u64, u64)>;

/// A sealed segment in memory.
#[derive(Debug)]
pub(super) struct WrittenSegment {
    pub(super) bytes: Vec<u8>,
    /// The log index of the next segment's first frame.
    pub(super) next_log_index: u64,
    pub(super) recorded_us: u64,
}

/// A frame under construction.
#[derive(Debug, Default)]
struct Body {
    definitions: Vec<u8>,
    records: Vec<u8>,
    links: Vec<(usize, Hash)>,
    purged: Vec<PurgeStub>,
    count: u32,
}

struct Writer<'a> {
    survey: &'a Survey,
    store: &'a RawStore,
    heads: &'a mut Heads,
    checksum: Checksum,
    running: RunningHash,
    bytes: Vec<u8>,
    /// Frames of the log that those written so far represent.
    frames: u64,
    recorded_us: u64,
    references: HashMap<&'a str, u32>,
    /// The name of each entity in this segment, by its hash. It may be a placeholder.
    names: HashMap<[u64; 2], &'a str>,
    body: Body,
}

/// Encodes the segment with a new header. If `next_log_index` is set, its frames account for all log indexes up
/// to that one.
pub(super) fn write(
    survey: &Survey,
    header: &SegmentHeader,
    next_log_index: Option<u64>,
    store: &RawStore,
    heads: &mut Heads,
) -> Result<WrittenSegment> {
    let bytes = header.encode();
    let mut writer = Writer {
        survey,
        store,
        heads,
        checksum: header.checksum(store.shared().integrity()),
        running: RunningHash::start(&bytes),
        bytes,
        frames: 0,
        recorded_us: header.created_us,
        references: HashMap::new(),
        names: entity_names(survey),
        body: Body::default(),
    };
    for (nth, start) in survey.frames.iter().enumerate() {
        writer.frame(start, survey.positions_of(nth).end)?;
    }
    let end = survey.positions().end;
    let wanted = next_log_index.map_or(0, |next| next.saturating_sub(header.base_log_index + 1));
    if wanted > writer.frames {
        writer.flush(&FrameStart::new(end, writer.recorded_us), wanted - writer.frames)?;
    }
    let Writer { mut bytes, frames, recorded_us, running, checksum, .. } = writer;
    let seal =
        Seal { events: end - header.base_position, next_position: end, frames, hash: running.0 };
    let head = FrameHeader::without_events(FrameKind::SEAL, end, recorded_us);
    bytes.extend(build_plain(head, &seal.encode_body(), &checksum, bytes.len() as u64));
    Ok(WrittenSegment { bytes, next_log_index: header.base_log_index + frames + 1, recorded_us })
}

/// Chooses one name for each entity in the segment. A placeholder is used only if no record has the real name.
fn entity_names(survey: &Survey) -> HashMap<[u64; 2], &str> {
    let records = survey.positions().filter_map(|position| survey.record(position));
    let mut names: HashMap<[u64; 2], &str> = HashMap::new();
    for name in records.filter_map(|record| survey.source.text(record.entity)) {
        let known =
            names.entry(name_hash(survey.source.header.store_id, name.as_bytes())).or_insert(name);
        if is_placeholder(known.as_bytes()) {
            *known = name;
        }
    }
    names
}

impl<'a> Writer<'a> {
    /// Writes the events from the start of a frame up to a position.
    fn frame(&mut self, start: &FrameStart, end: u64) -> Result<()> {
        let mut start = start.clone();
        for position in start.base..end {
            let is_last = position + 1 == end;
            let ends_append = match self.survey.slot(position) {
                Some(Slot::Record(offset)) => self.event(position, *offset, is_last),
                Some(Slot::Removed(purge_stub)) => self.purged(PurgeStub {
                    ends_append: purge_stub.ends_append || is_last,
                    ..**purge_stub
                }),
                _ => self.lost(position)?,
            };
            self.body.count += 1;
            let bytes = self.body.records.len() + size_of_val(self.body.purged.as_slice());
            if ends_append && bytes >= SPLIT_BYTES && !is_last && !start.is_whole {
                self.flush(&start, 0)?;
                start = FrameStart { base: position + 1, tombstone: Vec::new(), ..start };
            }
        }
        if self.body.count > 0 || !start.tombstone.is_empty() {
            self.flush(&start, start.is_whole.into())?;
        }
        Ok(())
    }

    /// Adds an intact event. Returns whether it ends an append, as the last one of a frame has to.
    fn event(&mut self, position: u64, offset: u32, is_last: bool) -> bool {
        let source = &self.survey.source;
        let Some(record) = source.record(offset) else { return false };
        let text = |reference| source.text(reference).unwrap_or_default();
        let entity = self.entity(text(record.entity), position, record.version);
        let mut reference = |old| self.reference(text(old));
        let tags: Vec<u32> = record.tags().map(&mut reference).collect();
        let [fact, scope, content_type] =
            [record.fact, record.scope, record.content_type].map(reference);
        let new = NewRecord { entity, fact, scope, content_type, ..record.to_write(&tags) };
        let own = self.record(&new, *record.link);
        record::copy_marks(own, source.record_bytes(offset));
        if is_last {
            record::mark_end(own);
        }
        record.ends_append || is_last
    }

    /// Adds the stub of a lost event. It has a record if its entity is known.
    fn lost(&mut self, position: u64) -> Result<bool> {
        let stub = self.survey.stubs.get(&position);
        let back = stub.map(|stub| self.back_of(position, stub)).transpose()?.flatten();
        let Some((stub, back)) = stub.zip(back) else {
            return Ok(self.purged(PurgeStub {
                index: 0,
                ends_append: true,
                link: LOST_LINK,
                id: None,
            }));
        };
        let entity = self.entity(&stub.entity, position, stub.version);
        let has_details = !stub.fact.is_empty();
        let tags = stub.tags.iter().filter(|_| has_details);
        let tags: Vec<u32> = tags.map(|tag| self.reference(tag)).collect();
        let new = NewRecord {
            given_id: false,
            store_clock: false,
            entity,
            fact: self.reference(&stub.fact),
            scope: if has_details { self.reference(&stub.scope) } else { 0 },
            content_type: 0,
            version: stub.version,
            back,
            clock: &[],
            id: &[0; 16],
            tags: &tags,
            metadata_kind: MetadataKind::None,
            metadata: &[],
            payload: &[],
        };
        record::mark_stub(self.record(&new, LOST_LINK));
        Ok(true)
    }

    /// The distance from a stub back to its entity's previous event, or else to the newest one that is known.
    /// `None` if the stub does not fit the entity's events.
    fn back_of(&self, position: u64, stub: &Stub) -> Result<Option<u64>> {
        let header = &self.survey.source.header;
        let own = self.heads.get(&name_hash(header.store_id, stub.entity.as_bytes())).copied();
        let is_certain = !stub.is_unchecked && (stub.previous.is_some() || stub.version == 0);
        let head = if is_certain || own.is_some_and(|(at, _)| at >= header.base_position) {
            own
        } else {
            let earlier = self.store.with_view(|view| {
                let before = view.cut(header.base_position);
                before.head_of(&stub.entity).or_else(|_| before.head_in_parts(&stub.entity))
            })?;
            own.max(earlier.map(|head| (head.position, head.version)))
        };
        let (previous, next_version) =
            (head.map(|(at, _)| at), head.map_or(0, |(_, version)| version + 1));
        let fits = if stub.is_unchecked {
            (stub.previous, stub.version) == (previous, next_version)
        } else {
            stub.version >= next_version
        };
        Ok(fits.then(|| stub.previous.or(previous).map_or(0, |previous| position - previous)))
    }

    fn purged(&mut self, purge_stub: PurgeStub) -> bool {
        self.body.purged.push(PurgeStub { index: self.body.count, ..purge_stub });
        purge_stub.ends_append
    }

    /// Adds a record, and returns its bytes.
    fn record(&mut self, record: &NewRecord<'_>, link: Hash) -> &mut [u8] {
        let start = self.body.records.len();
        record.encode(&mut self.body.records);
        self.body.links.push((start, link));
        self.body.records.get_mut(start..).unwrap_or_default()
    }

    /// Records an entity's newest event, and returns the reference to its name.
    fn entity(&mut self, name: &'a str, position: u64, version: u64) -> u32 {
        let hash = name_hash(self.survey.source.header.store_id, name.as_bytes());
        self.heads.insert(hash, (position, version));
        let name = *self.names.entry(hash).or_insert(name);
        self.reference(name)
    }

    fn reference(&mut self, text: &'a str) -> u32 {
        if text.is_empty() {
            return 0;
        }
        *self.references.entry(text).or_insert_with(|| {
            let definitions = &mut self.body.definitions;
            let offset = self.bytes.len() as u64
                + FrameParts::next_definition(definitions, self.checksum.mac_len());
            put_definition(definitions, text, &self.checksum, offset);
            offset as u32
        })
    }

    /// Writes the frame under construction, which represents `frames` original frames.
    fn flush(&mut self, start: &FrameStart, frames: u64) -> Result<()> {
        let Body { definitions, records, links, purged, count } = std::mem::take(&mut self.body);
        let is_plain =
            frames == 1 && purged.is_empty() && (count > 0 || !start.tombstone.is_empty());
        let purge_stubs = if is_plain { Vec::new() } else { purge_stubs::encode(frames, &purged) };
        // Recorded times must not decrease, but the time of a real record cannot change, because its link covers
        // it.
        let has_own_time = start.is_whole || links.iter().any(|(_, link)| *link != LOST_LINK);
        self.recorded_us =
            if has_own_time { start.recorded_us } else { start.recorded_us.max(self.recorded_us) };
        let parts = FrameParts {
            base: start.base,
            count,
            purged: purged.len() as u32,
            recorded_us: self.recorded_us,
            is_estimated: start.is_estimated,
            definitions: &definitions,
            records: &records,
            purge_stubs: &purge_stubs,
            tombstone: &start.tombstone,
        };
        let (offset, length) = (self.bytes.len(), parts.length(self.checksum.mac_len()));
        let total = offset as u64 + length + self.checksum.seal_len();
        for (actual, limit) in [(length, FRAME_MAX_BYTES), (total, SEGMENT_MAX_BYTES)] {
            if actual > limit {
                let argument = Argument::Segment(self.survey.source.header.number);
                return Err(Error::LimitExceeded { argument, unit: "bytes", limit, actual });
            }
        }
        let links = links.iter().map(|(at, link)| (*at, link));
        parts.assemble(&mut self.bytes, links, &self.checksum, (offset as u64, 0), |_| {});
        let head = self.bytes.get(offset..).and_then(<[u8]>::first_chunk::<HEADER_LEN>);
        let crc = u32_at(&self.bytes, self.bytes.len() - TRAILER_LEN);
        self.running.add((head.copied().unwrap_or([0; HEADER_LEN]), crc));
        self.frames += frames;
        Ok(())
    }
}
