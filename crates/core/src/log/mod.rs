//! The log as all parts of an open store share it: its segments, its indexes, and the end that
//! readers see.

mod appended;
mod awaited;
mod catalog;
mod damage;
mod deletion_copy;
mod durable;
mod end;
mod found;
mod identity;
mod layout;
mod listeners;
mod losses;
mod purged;
mod redactions;
mod replaced;
mod shared;
mod tombstones;
mod view;
mod visible;

pub use appended::Appended;
pub(crate) use awaited::{Awaited, Ids};
pub(crate) use catalog::Catalog;
pub(crate) use deletion_copy::{
    CopiedBlock, DeletionCopy, NAME as DELETION_COPY, back_up as back_up_deletions,
    restore as restore_deletions,
};
pub(crate) use durable::Durable;
pub(crate) use end::{End, Reached};
pub(crate) use found::{FoundRecord, RecordPrefix, outline_of, record_of, with_lost_position};
pub(crate) use identity::made_at_ms;
pub use identity::{Identity, Known};
pub(crate) use layout::Layout;
pub(crate) use listeners::Listener;
pub use losses::Losses;
pub(crate) use purged::{hide_removed, perhaps_emptied};
pub(crate) use replaced::Replaced;
pub use shared::Offloading;
pub(crate) use shared::{Refresh, Shared, run_name};
pub(crate) use tombstones::{FrameAddress, TombstoneSet};
pub(crate) use view::View;
