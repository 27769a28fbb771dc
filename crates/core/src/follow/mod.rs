//! Wakes followers when matching events are appended.
//!
//! A follower is a position in the log plus filters. Subscriptions, projections and consumers all
//! read through one. If every idle follower ran its own query after each append, the cost of an
//! append would grow with their number. Instead, followers that have caught up register here, and
//! each new event is checked once for all of them.

mod followers;
mod interests;
mod watch;

pub use followers::{Followers, WokenFollowers};
