//! The engine of Tetralog, an embedded event store.
//!
//! It holds one log of events. Each event has four coordinates (entity, fact, scope, clock), and
//! all of them are indexed. The engine knows no JavaScript, no async runtime and no network.
//! `docs/internals` describes its parts, `docs/format.md` the format on disk.
//!
//! ```
//! use tetralog_core::{AppendOptions, NewEvent, Store, StoreOptions};
//!
//! let store = Store::memory(StoreOptions::default())?;
//! let event = NewEvent {
//!     entity: "order:1",
//!     fact: "placed",
//!     content_type: "text/plain",
//!     payload: b"three apples",
//!     ..NewEvent::default()
//! };
//! let receipt = store.append(&[event], &AppendOptions::default())?;
//! assert_eq!(receipt.positions, Some((0, 0)));
//! assert_eq!(store.version("order:1")?, Some(0));
//! # Ok::<(), tetralog_core::Error>(())
//! ```
#![deny(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

mod backup;
mod chain;
mod change;
mod codec;
mod compact;
mod deletion;
mod derived_id;
mod error;
mod event;
mod filter;
mod follow;
mod format;
pub mod fs;
mod host;
mod index;
mod integrity;
mod json;
pub mod layouts;
pub mod limits;
mod lines;
mod log;
mod maintenance;
mod monotonic;
mod name_map;
mod options;
mod outcome;
mod positions;
mod progress;
mod query;
mod random;
mod raw;
mod recovery;
mod repair;
mod replication;
#[cfg(test)]
#[path = "../tests/common/seeded.rs"]
mod seeded;
mod segment;
mod state;
mod store;
mod submission;
mod tailer;
mod tree;
mod writer;

pub use backup::{
    Backup, CompressedRange, Lineage, LogEnd, Pin, PinnedFile, RestorePoint, finish_restore,
    restore_range,
};
pub use chain::{Digester, Digestible, GENESIS, Hash, MetadataKind, content_hash, link};
pub use change::{Extent, FencingToken, values_of_change};
pub use codec::used_length;
pub use compact::{Compacted, Compaction};
pub use deletion::{Age, AtRisk, EventRef, Expiry, NeededEvents, Retention, StateNeeds};
pub use derived_id::derive_ids;
pub use error::{
    Argument, BucketFault, Damage, Error, EventField, Expected, FilterField, JournalFault,
    KeyFault, Remedy, Result, Setting, Written, format_uuid,
};
pub use event::NewEvent;
pub use filter::{ClockRange, Filter, Glob, Pattern, Restriction};
pub use follow::{Followers, WokenFollowers};
pub use format::state::{StateKind, StateValue};
pub use format::tombstone::{Field, Removal};
pub use host::{Host, ManualHost, SystemHost};
pub use index::{Coordinate, IndexDefinition, IndexStatus};
pub use integrity::{Integrity, Key, KeyId, KeyRing, keyed_hash};
pub use json::JsonMatch;
pub use lines::{json_line, write_lines};
pub use log::{Identity, IdentityMatch, Losses, Offloading, StoredAppend};
pub use monotonic::stop_monotonic_clock;
pub use options::{Durability, StoreOptions};
pub use outcome::{Outcome, OutcomeSink, Receipt};
pub use progress::{OpenProgress, Progress, Unobserved};
pub use query::{
    Batch, BatchEvent, Checkpoint, Entities, Explanation, ListedName, Order, PutResult, Read,
    ReadSpec, Source, Subject, Verification, VerifyProgress, VerifyReport, unpack_names,
};
pub use raw::StoreStats;
pub use recovery::Recovery;
pub use repair::{Action, Copies, LostValue, RepairReport, RepairStep, StateDamage, StateReport};
pub use replication::{ChangedValue, Node, Proposal};
pub use state::{StateLog, StatePage};
pub use store::{
    Deleted, DirectoryLock, EventProof, Fingerprint, Protection, RepairOptions, Store, TreeHead,
    empty_log, protect, protect_with, repair, repair_with,
};
pub use submission::{
    AppendOptions, Condition, CostlyCondition, SubmissionBuilder, event_bounds, payloads_sought,
    set_length,
};
pub use writer::Lanes;
