//! Packs appends, for callers in Rust.

use super::{AppendOptions, Durability, set_length};
use crate::codec::{put_bytes32, put_f64, put_u32};
use crate::error::Expected;
use crate::event::NewEvent;
use crate::layouts::{self, append, append_flag, durability, event_flag, expect, packed};

/// Packs appends as the writer reads them.
#[derive(Debug, Default)]
pub struct SubmissionBuilder {
    bytes: Vec<u8>,
}

impl SubmissionBuilder {
    /// An empty submission.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an append. `sequence` comes back with its outcome.
    pub fn push(&mut self, sequence: u32, events: &[NewEvent<'_>], options: &AppendOptions) {
        let out = &mut self.bytes;
        let start = out.len();
        let durability = match options.durability {
            None => durability::NOT_GIVEN,
            Some(Durability::Sync) => durability::SYNC,
            Some(Durability::Interval) => durability::INTERVAL,
            Some(Durability::None) => durability::NONE,
        };
        let (kind, version) = expected_to(options.expected);
        let flags = if options.once { append_flag::ONCE } else { 0 };
        out.extend_from_slice(&packed::<{ append::BYTES }>(&[
            (append::SEQUENCE, &sequence.to_le_bytes()),
            (append::DURABILITY, &[durability]),
            (append::EXPECT_KIND, &[kind]),
            (append::FLAGS, &[flags]),
            (append::EXPECT_VERSION, &version.to_le_bytes()),
            (append::EVENT_COUNT, &count(events.len())),
            (append::EXPECT_COUNT, &count(options.expected_by_entity.len())),
            (append::CONDITION_COUNT, &count(options.unless.len())),
        ]));
        for (entity, expected) in &options.expected_by_entity {
            put_bytes32(out, entity.as_bytes());
            let (kind, version) = expected_to(Some(*expected));
            out.push(kind);
            put_f64(out, version);
        }
        for condition in &options.unless {
            put_f64(out, condition.after.map_or(-1.0, |after| after as f64));
            put_u32(out, condition.filters.len() as u32);
            for filter in &condition.filters {
                filter.encode(out);
            }
        }
        for event in events {
            push_event(out, event);
        }
        set_length(out.get_mut(start..).unwrap_or_default());
    }

    /// The packed bytes.
    pub fn finish(self) -> Vec<u8> {
        self.bytes
    }
}

fn count(number: usize) -> [u8; 4] {
    (number as u32).to_le_bytes()
}

fn expected_to(expected: Option<Expected>) -> (u8, f64) {
    match expected {
        None => (expect::NOT_GIVEN, 0.0),
        Some(Expected::Any) => (expect::ANY, 0.0),
        Some(Expected::None) => (expect::NONE, 0.0),
        Some(Expected::New) => (expect::NEW, 0.0),
        Some(Expected::Exists) => (expect::EXISTS, 0.0),
        Some(Expected::Version(version)) => (expect::VERSION, version as f64),
    }
}

fn push_event(out: &mut Vec<u8>, event: &NewEvent<'_>) {
    use layouts::event as at;
    let (kind, version) = expected_to(event.expected);
    let flags = event.clock.map_or(0, |_| event_flag::CLOCK_GIVEN)
        | event.id.map_or(0, |_| event_flag::ID_GIVEN);
    let clock = event.clock.unwrap_or_default();
    out.extend_from_slice(&packed::<{ at::BYTES }>(&[
        (at::FLAGS, &[flags]),
        (at::METADATA_KIND, &[event.metadata_kind.number()]),
        (at::EXPECT_KIND, &[kind]),
        (at::ENTITY_LENGTH, &count(event.entity.len())),
        (at::FACT_LENGTH, &count(event.fact.len())),
        (at::SCOPE_LENGTH, &count(event.scope.len())),
        (at::CLOCK_LENGTH, &count(clock.len())),
        (at::CONTENT_TYPE_LENGTH, &count(event.content_type.len())),
        (at::TAG_COUNT, &count(event.tags.len())),
        (at::METADATA_LENGTH, &count(event.metadata.len())),
        (at::PAYLOAD_LENGTH, &count(event.payload.len())),
        (at::EXPECT_VERSION, &version.to_le_bytes()),
        (at::ID, &event.id.unwrap_or_default()),
    ]));
    for text in [event.entity, event.fact, event.scope] {
        out.extend_from_slice(text.as_bytes());
    }
    out.extend_from_slice(clock);
    out.extend_from_slice(event.content_type.as_bytes());
    for tag in &event.tags {
        put_bytes32(out, tag.as_bytes());
    }
    out.extend_from_slice(event.metadata);
    out.extend_from_slice(event.payload);
}
