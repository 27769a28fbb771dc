//! Encodes values as events of the state log. The payload is the value. The metadata holds the
//! event that the value depends on, and its full name.

use crate::chain::{GENESIS, MetadataKind};
use crate::codec::{Reader, put_u64};
use crate::event::NewEvent;
use crate::query::{BatchEvent, Checkpoint};

/// Fact of an event that sets a value.
const SET: &str = "set";
/// Fact of an event that removes a value.
const REMOVED: &str = "removed";
/// The position of values that depend on no event.
const NOTHING: u64 = u64::MAX;

/// Bytes of the metadata before the name.
pub(super) const DEPENDS_ON_LEN: usize = 16;

/// A value as the state log has it.
#[derive(Debug)]
pub(super) struct StoredValue {
    pub(super) name: String,
    /// The event of the store's log that the value depends on.
    pub(super) depends_on: Option<Checkpoint>,
    /// `None` if the value was removed.
    pub(super) value: Option<Vec<u8>>,
}

impl StoredValue {
    /// Reads the value in an event; `None` if the event says that it is lost.
    pub(super) fn of(event: BatchEvent) -> Option<Self> {
        let name = event.metadata.get(DEPENDS_ON_LEN..)?.to_vec();
        Some(Self {
            name: String::from_utf8(name).ok()?,
            depends_on: Self::depends_on(&event),
            value: is_set(&event).then_some(event.payload),
        })
    }

    /// The event of the store's log that the value in an event depends on.
    pub(super) fn depends_on(event: &BatchEvent) -> Option<Checkpoint> {
        let mut reader = Reader::new(&event.metadata);
        let (position, link) = (reader.u64()?, reader.array()?);
        (position != NOTHING).then_some(Checkpoint { position, link })
    }
}

/// The metadata of a value.
pub(super) fn metadata_of(name: &str, depends_on: Option<Checkpoint>) -> Vec<u8> {
    let mut metadata = Vec::with_capacity(DEPENDS_ON_LEN + name.len());
    let Checkpoint { position, link } =
        depends_on.unwrap_or(Checkpoint { position: NOTHING, link: [0; 8] });
    put_u64(&mut metadata, position);
    metadata.extend_from_slice(&link);
    metadata.extend_from_slice(name.as_bytes());
    metadata
}

/// The event that sets or removes a value.
pub(super) fn event_of<'a>(
    entity: &'a str,
    metadata: &'a [u8],
    value: Option<&'a [u8]>,
) -> NewEvent<'a> {
    NewEvent {
        entity,
        fact: if value.is_some() { SET } else { REMOVED },
        content_type: value.map_or("", |_| "application/octet-stream"),
        metadata_kind: MetadataKind::Bytes,
        metadata,
        payload: value.unwrap_or_default(),
        ..NewEvent::default()
    }
}

/// Whether an event sets a value.
pub(super) fn is_set(event: &BatchEvent) -> bool {
    event.fact == SET
}

/// Builds the marker event for a lost value. Its payload is the value's name, and it has no
/// metadata.
pub(super) fn lost(entity: String, name: String) -> BatchEvent {
    BatchEvent {
        position: 0,
        version: 0,
        recorded_us: 0,
        entity,
        fact: SET.to_owned(),
        scope: String::new(),
        clock: Vec::new(),
        id: [0; 16],
        tags: Vec::new(),
        content_type: "text/plain".to_owned(),
        metadata_kind: MetadataKind::None,
        metadata: Vec::new(),
        payload: name.into_bytes(),
        link: GENESIS,
    }
}

/// As much of a lost value's name as its event preserves.
pub(super) fn name_of_lost(event: &BatchEvent) -> Option<String> {
    let name = event.metadata.get(DEPENDS_ON_LEN..).unwrap_or(&event.payload);
    String::from_utf8(name.to_vec()).ok()
}

/// The same event for another state log.
pub(super) fn copy_of(event: &BatchEvent) -> NewEvent<'_> {
    NewEvent {
        entity: &event.entity,
        fact: &event.fact,
        content_type: &event.content_type,
        metadata_kind: event.metadata_kind,
        metadata: &event.metadata,
        payload: &event.payload,
        ..NewEvent::default()
    }
}
