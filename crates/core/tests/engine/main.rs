//! Tests of the engine as a whole. They are one program, because each program takes about ten seconds to build.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../common/mod.rs"]
mod common;

mod backup;
mod backup_races;
mod changed_files;
mod cold;
mod compacting;
mod compaction_races;
mod compressing;
mod damage;
mod deduplication;
mod deleting;
mod deletions;
mod every_byte;
mod fixtures;
mod following;
mod hostile;
mod idempotency;
mod identity;
mod key_index;
mod late_maintenance;
mod limits;
// Windows does not allow an open store to be moved or deleted.
#[cfg(unix)]
mod location;
mod lost;
mod misplaced;
mod model;
mod opening;
mod outdated;
mod passing;
mod paused_reads;
mod plans;
mod protected;
mod reading;
mod rebuilding;
mod repair;
mod replication;
mod reports;
mod restored;
mod resumed_reads;
mod retention;
mod rewriting;
mod runs;
mod salvage;
mod scanning;
mod sparse_streams;
mod state;
mod state_damage;
mod state_model;
#[cfg(unix)]
mod symbolic_links;
mod thinning;
mod unchanged;
mod unreadable;
mod writer;
mod zeros;
