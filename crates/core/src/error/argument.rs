//! The arguments that errors are about, as data. Each binding names them as its callers write them.

use std::fmt;

use super::Error;
use crate::limits::FILTER_MAX_ITEMS;

/// An argument of a call, or a part of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Argument {
    /// Packed appends.
    Submission,
    /// The events of an append.
    Events,
    /// A field of an event.
    Event {
        /// Index of the event in its append.
        index: usize,
        /// The field.
        field: EventField,
    },
    /// The options of an append.
    AppendOptions,
    /// An expected version in the options of an append.
    Expect {
        /// Its entity, if versions are given by entity.
        entity: Option<String>,
    },
    /// The filters of an append's condition.
    ConditionFilters,
    /// The position after which events count for a condition.
    ConditionAfter,
    /// The durability of an append.
    Durability,
    /// The packed description of a read.
    Read,
    /// The first event of a read.
    From,
    /// The event after which a read goes on.
    After,
    /// The newest position that a read sees.
    AsOf,
    /// The most events of a read.
    Limit,
    /// The filters of a query.
    Filters,
    /// A packed filter.
    Filter,
    /// A field of a filter.
    FilterField(FilterField),
    /// An option of a store.
    Setting(Setting),
    /// The entity that a call is about.
    Entity,
    /// The list of entities that a call is about.
    Entities,
    /// The entity with this index in that list.
    EntityAt(usize),
    /// A position in the log.
    Position,
    /// The choice of events to hide.
    Hidden,
    /// The append that is committed with a deletion.
    DeletionAppend,
    /// The id of a deletion.
    DeletionId,
    /// The directory of a store.
    Store,
    /// The directory of a backup.
    Target,
    /// A value of the state log.
    Value,
    /// The kind of such a value.
    ValueKind,
    /// The segment with this number, which a compaction writes again.
    Segment(u64),
}

/// A field of a [`crate::NewEvent`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the event explains its fields")]
pub enum EventField {
    Entity,
    Fact,
    Scope,
    Clock,
    Id,
    Tags,
    /// The tag with this index.
    Tag(usize),
    ContentType,
    Metadata,
    Payload,
    Expected,
}

/// A field of a [`crate::Filter`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the filter explains its fields")]
pub enum FilterField {
    Entity,
    Fact,
    Scope,
    Id,
    TagsAny,
    TagsAll,
    Payload,
    Metadata,
}

/// A field of [`crate::StoreOptions`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the options explain their fields")]
pub enum Setting {
    FsyncIntervalMs,
    FsyncEventCount,
    MaxInFlightBytes,
    MaxPayloadBytes,
    SegmentMaxBytes,
}

impl fmt::Display for Argument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // These two become parts of other messages, as the reasons of a failed writer.
            Self::Position => f.write_str("position"),
            Self::Segment(number) => write!(f, "segment {number}"),
            _ => write!(f, "{self:?}"),
        }
    }
}

/// The error for a list with more than `FILTER_MAX_ITEMS` entries.
pub(crate) fn too_many(argument: Argument, actual: u32) -> Error {
    Error::LimitExceeded {
        argument,
        unit: "entries",
        limit: FILTER_MAX_ITEMS as u64,
        actual: u64::from(actual),
    }
}
