//! The unit of replication. A change holds everything that other nodes need to write the same
//! events, and nothing specific to the proposing node's files. `docs/format.md` specifies its
//! encoding.

mod command;
mod node_state;

pub use command::FencingToken;
pub(crate) use command::{Command, OwnedValue, Precondition, bytes_of};
pub(crate) use node_state::{COMPLETE, ReplicationState, complete_value};

use crate::chain::{Hash, MetadataKind};
use crate::codec::{Reader, put_u32, put_u64, put_varint};
use crate::event::NewEvent;
use crate::format::checksum;
use crate::format::state::{StateKind, StateValue};
use crate::format::tombstone::Tombstone;
use crate::limits::PAYLOAD_HARD_MAX_BYTES;
use crate::name_map::NameMap;

const ENDS_APPEND: u8 = 1;
const GIVEN_ID: u8 = 2;
const STORE_CLOCK: u8 = 4;
const METADATA_SHIFT: u8 = 4;

/// The length of a log. It is the same on all nodes that have applied the same changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Extent {
    /// Events, hidden or not.
    pub events: u64,
    /// Number of tombstones, including those of retention rules.
    pub tombstone_count: u64,
}

impl Extent {
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        put_u64(out, self.events);
        put_u64(out, self.tombstone_count);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { events: reader.u64()?, tombstone_count: reader.u64()? })
    }
}

/// A validated event with its final id and clock.
#[derive(Debug)]
pub(crate) struct ValidatedEvent<'a> {
    pub(crate) event: NewEvent<'a>,
    pub(crate) given_id: bool,
    pub(crate) store_clock: bool,
    pub(crate) ends_append: bool,
}

/// A digest of the links of a commit's events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Links {
    all: Hash,
    /// The start of the last link, which survives even if its event is purged.
    pub(crate) last: [u8; 8],
}

impl Links {
    pub(crate) fn of(links: &[Hash]) -> Self {
        let last = links.last().and_then(|link| link.first_chunk()).copied().unwrap_or_default();
        Self { all: blake3::hash(links.as_flattened()).into(), last }
    }
}

/// The part of a change that becomes one frame of the log.
#[derive(Debug)]
pub(crate) struct Commit<'a> {
    /// The extent of the log before this commit.
    pub(crate) start: Extent,
    pub(crate) recorded_us: u64,
    pub(crate) links: Links,
    pub(crate) events: Vec<ValidatedEvent<'a>>,
    pub(crate) tombstone: Option<Tombstone>,
    /// Deduplication tokens of retried appends that were refused or, with `WAS_STORED`, stored. Another node may
    /// still have the original, and must not store it.
    pub(crate) refused: Vec<u64>,
}

impl<'a> Commit<'a> {
    /// Whether it has nothing for the log.
    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty() && self.tombstone.is_none()
    }

    pub(crate) fn end(&self) -> Extent {
        Extent {
            events: self.start.events + self.events.len() as u64,
            tombstone_count: self.start.tombstone_count + u64::from(self.tombstone.is_some()),
        }
    }

    /// Encodes the beginning of a change, which [`finish`] completes.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (mut strings, mut events) = (NameMap::default(), Vec::new());
        for one in &self.events {
            put_event(&mut events, one, &mut strings);
        }
        let mut out = Vec::with_capacity(events.len() + strings.bytes() + 1024);
        self.start.put(&mut out);
        put_u64(&mut out, self.recorded_us);
        out.extend_from_slice(&self.links.all);
        out.extend_from_slice(&self.links.last);
        put_varint(&mut out, strings.len() as u64);
        strings.iter().for_each(|(text, ())| put_bytes(&mut out, text.as_bytes()));
        put_varint(&mut out, self.events.len() as u64);
        out.extend_from_slice(&events);
        put_bytes(&mut out, &self.tombstone.as_ref().map_or_default(Tombstone::encode));
        put_varint(&mut out, self.refused.len() as u64);
        for token in &self.refused {
            put_varint(&mut out, *token);
        }
        out
    }

    fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let (start, recorded_us) = (Extent::read(reader)?, reader.u64()?);
        let links = Links { all: reader.array()?, last: reader.array()? };
        let strings = read_list(reader, read_text)?;
        let events = read_list(reader, |reader| read_event(reader, &strings))?;
        let tombstone = match read_bytes(reader)? {
            [] => None,
            bytes => Some(Tombstone::decode(bytes, start.events)?),
        };
        let refused = read_list(reader, Reader::varint)?;
        let is_whole = events.last().is_none_or(|last| last.ends_append)
            && start.events.max(start.tombstone_count) <= crate::limits::POSITION_MAX;
        is_whole.then_some(Self { start, recorded_us, links, events, tombstone, refused })
    }
}

/// Returns the values that an encoded change sets; none if it cannot be decoded.
#[must_use]
pub fn values_of_change(bytes: &[u8]) -> Vec<StateValue<'_>> {
    Change::decode(bytes).map_or_default(|change| change.values)
}

/// A decoded change.
#[derive(Debug)]
pub(crate) struct Change<'a> {
    pub(crate) commit: Commit<'a>,
    pub(crate) values: Vec<StateValue<'a>>,
}

impl<'a> Change<'a> {
    /// Returns `None` if the bytes are damaged or malformed.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (body, crc) = bytes.split_last_chunk()?;
        if checksum::plain(body) != u32::from_le_bytes(*crc) {
            return None;
        }
        let mut reader = Reader::new(body);
        let commit = Commit::read(&mut reader)?;
        let values = read_list(&mut reader, read_value)?;
        (reader.remaining() == 0).then_some(Self { commit, values })
    }
}

/// Completes an encoded [`Commit`] with values.
pub(crate) fn finish(mut out: Vec<u8>, values: &[StateValue<'_>]) -> Vec<u8> {
    put_varint(&mut out, values.len() as u64);
    for one in values {
        put_bytes(&mut out, one.kind.name().as_bytes());
        put_bytes(&mut out, one.name.as_bytes());
        put_varint(&mut out, one.depends_on.map_or(0, |position| position + 1));
        out.push(one.value.is_some().into());
        put_bytes(&mut out, one.value.unwrap_or_default());
    }
    let crc = checksum::plain(&out);
    put_u32(&mut out, crc);
    out
}

fn read_value<'a>(reader: &mut Reader<'a>) -> Option<StateValue<'a>> {
    let (kind, name) = (StateKind::from_name(read_text(reader)?)?, read_text(reader)?);
    let depends_on = reader.varint()?.checked_sub(1);
    let (is_set, value) = (reader.u8()? != 0, read_bytes(reader)?);
    Some(StateValue { kind, name, value: is_set.then_some(value), depends_on })
}

fn put_event(out: &mut Vec<u8>, one: &ValidatedEvent<'_>, strings: &mut NameMap<()>) {
    let ValidatedEvent { event, given_id, store_clock, ends_append } = one;
    let flags = [(ends_append, ENDS_APPEND), (given_id, GIVEN_ID), (store_clock, STORE_CLOCK)];
    let flags: u8 = flags.iter().filter(|(is_set, _)| **is_set).map(|(_, flag)| flag).sum();
    out.push(flags | event.metadata_kind.number() << METADATA_SHIFT);
    out.push(event.tags.len() as u8);
    let texts = [event.entity, event.fact, event.scope, event.content_type];
    for text in texts.iter().chain(&event.tags) {
        let number = strings.find(text).unwrap_or_else(|| strings.insert(text, ()));
        put_varint(out, number.into());
    }
    out.extend_from_slice(&event.id.unwrap_or_default());
    for bytes in [event.clock.unwrap_or_default(), event.metadata, event.payload] {
        put_bytes(out, bytes);
    }
}

fn read_event<'a>(reader: &mut Reader<'a>, strings: &[&'a str]) -> Option<ValidatedEvent<'a>> {
    let (flags, tags) = (reader.u8()?, reader.u8()?);
    let mut text = || strings.get(usize::try_from(reader.varint()?).ok()?).copied();
    let (entity, fact, scope, content_type) = (text()?, text()?, text()?, text()?);
    let mut event = NewEvent {
        entity,
        fact,
        scope,
        content_type,
        tags: (0..tags).map(|_| text()).collect::<Option<_>>()?,
        id: Some(reader.array()?),
        clock: Some(read_bytes(reader)?),
        metadata_kind: MetadataKind::from_number(flags >> METADATA_SHIFT)?,
        metadata: read_bytes(reader)?,
        payload: read_bytes(reader)?,
        expected: None,
    };
    event.check(0, PAYLOAD_HARD_MAX_BYTES).ok()?;
    let has = |flag| flags & flag != 0;
    Some(ValidatedEvent {
        event,
        given_id: has(GIVEN_ID),
        store_clock: has(STORE_CLOCK),
        ends_append: has(ENDS_APPEND),
    })
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn read_bytes<'a>(reader: &mut Reader<'a>) -> Option<&'a [u8]> {
    let length = usize::try_from(reader.varint()?).ok()?;
    reader.take(length)
}

fn read_text<'a>(reader: &mut Reader<'a>) -> Option<&'a str> {
    std::str::from_utf8(read_bytes(reader)?).ok()
}

fn read_list<'a, T>(
    reader: &mut Reader<'a>,
    mut read: impl FnMut(&mut Reader<'a>) -> Option<T>,
) -> Option<Vec<T>> {
    (0..reader.varint()?).map(|_| read(reader)).collect()
}
