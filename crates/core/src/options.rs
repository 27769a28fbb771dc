//! Options of opening a store.

use std::sync::Arc;

use crate::error::{Argument, Error, Result, Setting};
use crate::fs::ObjectStore;
use crate::integrity::Integrity;
use crate::limits;

/// The moment at which an append counts as done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Durability {
    /// When it is written. A sync follows after at most 8 MiB.
    None,
    /// When it is written. A sync follows within a time or a number of events.
    Interval,
    /// When it is synced.
    Sync,
}

/// Options of a store. They apply until it is closed, and are never stored.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of its own")]
pub struct StoreOptions {
    /// Durability at which an append counts as done. Default: `Sync`.
    pub durability: Durability,
    /// Opens beside a writer, in this or another process, without a lock and without writing.
    /// Default: false.
    pub read_only: bool,
    /// Makes the store if there is none. Default: true.
    pub create: bool,
    /// With `Interval`, most milliseconds between writing and syncing. Default: 100; 1 to
    /// 3,600,000.
    pub fsync_interval_ms: u64,
    /// With `Interval`, most events between two syncs. Default: 1000; at least 1.
    pub fsync_event_count: u64,
    /// Most bytes that may wait for the writer. One append is always taken, however large. Default:
    /// 256 MiB; at least 1.
    pub max_in_flight_bytes: u64,
    /// Most bytes of a payload. Default: 16 MiB; at most 48 MiB.
    pub max_payload_bytes: u64,
    /// Size of the first segment of a new store. Default: 1 MiB.
    pub first_segment_bytes: u64,
    /// Size up to which segments grow. Default: 256 MiB; 1 MiB to 4 GiB - 1.
    pub segment_max_bytes: u64,
    /// Memory for decompressed blocks of compressed and cold segments. Default: 64 MiB.
    pub cache_bytes: u64,
    /// The bucket that has the cold segments. Default: `None`.
    pub objects: Option<Arc<dyn ObjectStore>>,
    /// Confines damage to the frame that it hits, at the cost of some space. Each frame defines all
    /// of its strings, and closing always writes an index, which identifies the entities of lost
    /// events. With `read_only`, an index is used even if its last frame is damaged. Default:
    /// false.
    pub isolates_damage: bool,
    /// Marks a log that is inside another store, as the state log is. Default: false.
    pub is_inner: bool,
    /// Allows a directory on a network file system, and relies on the file system's locks even where they may
    /// not reach every user of the files. Default: false.
    pub network_file_system: bool,
    /// Commits through a journal; see [`Node`](crate::Node). Default: false.
    pub is_node: bool,
    /// The id and the time of creation for a store that is made as a copy of another one. Default: `None`.
    pub origin: Option<([u8; 16], u64)>,
    /// Protects a new store with MACs, and demands them of an existing one. Without it, a protected store
    /// can only be read, and only its CRCs are checked. Default: `None`.
    pub integrity: Option<Integrity>,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            durability: Durability::Sync,
            read_only: false,
            create: true,
            fsync_interval_ms: 100,
            fsync_event_count: 1000,
            max_in_flight_bytes: limits::IN_FLIGHT_DEFAULT_MAX_BYTES,
            max_payload_bytes: limits::PAYLOAD_DEFAULT_MAX_BYTES,
            first_segment_bytes: limits::SEGMENT_MIN_BYTES,
            segment_max_bytes: limits::SEGMENT_DEFAULT_BYTES,
            cache_bytes: limits::CACHE_DEFAULT_BYTES,
            objects: None,
            isolates_damage: false,
            is_inner: false,
            network_file_system: false,
            is_node: false,
            origin: None,
            integrity: None,
        }
    }
}

impl StoreOptions {
    /// Minimum number of unindexed events for which closing writes an index. Rescanning fewer costs
    /// the next opening about a fifth of a millisecond.
    pub(crate) fn closing_run_events(&self) -> u32 {
        if self.isolates_damage { 1 } else { 256 }
    }

    /// Whether an index is accepted even if its last frame is missing from the log.
    pub(crate) fn trusts_indexes(&self) -> bool {
        self.isolates_damage && self.read_only
    }

    pub(crate) fn check(&self) -> Result<()> {
        let ranges = [
            (Setting::FsyncIntervalMs, self.fsync_interval_ms, 1, 3_600_000),
            (Setting::FsyncEventCount, self.fsync_event_count, 1, limits::POSITION_MAX),
            (Setting::MaxInFlightBytes, self.max_in_flight_bytes, 1, limits::POSITION_MAX),
            (Setting::MaxPayloadBytes, self.max_payload_bytes, 1, limits::PAYLOAD_HARD_MAX_BYTES),
            (
                Setting::SegmentMaxBytes,
                self.segment_max_bytes,
                limits::SEGMENT_MIN_BYTES,
                limits::SEGMENT_MAX_BYTES,
            ),
        ];
        for (setting, value, low, high) in ranges {
            if !(low..=high).contains(&value) {
                return Err(Error::invalid(
                    Argument::Setting(setting),
                    format!("is {value}; it must be from {low} to {high}"),
                ));
            }
        }
        Ok(())
    }
}
