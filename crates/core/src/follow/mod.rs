//! Wakes followers when there are events for them. Each follower is a place in the log and a filter,
//! through which a subscription, a projection or a consumer reads.

mod followers;
mod interests;
mod watch;

pub use followers::{Followers, Woken};
