//! The in-memory state of the log, which all threads of an open store share.
//!
//! Readers need a stable picture of the log while the writer appends and maintenance replaces
//! files. So the segments, their indexes and the tombstones form an immutable `Layout`, which is
//! replaced as a whole on every change. `Shared` holds the current layout and the watermark, below
//! which events are visible. A read takes a `View` of both, and is unaffected by later appends.
//!
//! Each index in the layout is a `Part` that covers a range of positions: either a tail in memory
//! or an index file. An event's local number is its position relative to the start of its part.

mod appended;
mod catalog;
mod damage;
mod deletion_copy;
mod durable;
mod end;
mod expiry_rule;
mod found;
mod identity;
mod layout;
mod listeners;
mod losses;
mod purged;
mod redactions;
mod replaced;
mod reserve;
mod shared;
mod tombstones;
mod view;
mod visible;
mod waiting_followers;

pub use appended::StoredAppend;
pub(crate) use catalog::Catalog;
pub(crate) use deletion_copy::{
    CopiedBlock, DeletionCopy, NAME as DELETION_COPY, back_up as back_up_deletions,
    restore as restore_deletions,
};
pub(crate) use durable::SyncTracker;
pub(crate) use end::{End, LogPoint};
pub use expiry_rule::StateNeeds;
pub(crate) use expiry_rule::{ExpiredFacts, ExpiryRule};
pub(crate) use found::{FoundRecord, RecordPrefix, outline_of, record_of, with_lost_position};
pub(crate) use identity::made_at_ms;
pub use identity::{Identity, IdentityMatch};
pub(crate) use layout::Layout;
pub(crate) use listeners::Listener;
pub use losses::Losses;
pub(crate) use purged::{hide_removed, perhaps_emptied};
pub(crate) use replaced::ReplacedSegments;
pub(crate) use reserve::{RESERVE, Reserve, SMALL_WRITES_BYTES, reserve_for};
pub use shared::Offloading;
pub(crate) use shared::{Refresh, Shared, run_name};
pub(crate) use tombstones::{FrameAddress, TombstoneSet};
pub(crate) use view::View;
pub(crate) use waiting_followers::{FollowerIds, WaitingFollowers};
