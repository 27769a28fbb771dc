//! Wakes followers when there are events for them. Each follower is a place in the log and a filter,
//! through which a subscription, a projection or a consumer reads.

mod interests;
mod watch;

pub(crate) use interests::Interests;
pub(crate) use watch::WriterWatch;
