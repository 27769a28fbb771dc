//! Decides whether the current thread may wait for a bucket, and for how long.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use crate::error::{Error, Result};
use crate::fs::wait_policy;

#[derive(Debug, Clone, Copy)]
struct Patience {
    may_fetch: bool,
    is_in_step: bool,
    /// Whether a request of the current step has failed. [`FAILURE`] then has its error.
    has_failed: bool,
    /// How much longer the step may wait, if that is limited.
    left: Option<Duration>,
}

thread_local! {
    static PATIENCE: Cell<Patience> = const {
        Cell::new(Patience { may_fetch: true, is_in_step: false, has_failed: false, left: None })
    };
    static FAILURE: RefCell<Option<Error>> = const { RefCell::new(None) };
}

#[inline]
fn with<T>(change: impl FnOnce(Patience) -> Patience, work: impl FnOnce() -> T) -> T {
    struct Restore(Patience);
    impl Drop for Restore {
        fn drop(&mut self) {
            PATIENCE.set(self.0);
        }
    }
    let before = Restore(PATIENCE.get());
    PATIENCE.set(change(before.0));
    work()
}

/// Runs work on a thread that local reads need. If the work needs the bucket, it fails with [`Error::WouldFetch`], and
/// can be repeated on another thread.
pub fn without_fetching<T>(work: impl FnOnce() -> T) -> T {
    with(|patience| Patience { may_fetch: false, ..patience }, work)
}

/// Runs a step. With a `limit` it waits for the bucket that long at most, and not at all during an outage. After its first failed request, it makes no other: code
/// that reads ahead ignores errors, and would otherwise wait for one timeout after another.
#[inline]
pub(crate) fn as_one_step<T>(limit: Option<Duration>, step: impl FnOnce() -> T) -> T {
    with(|patience| Patience { is_in_step: true, left: limit.or(patience.left), ..patience }, step)
}

/// Fails if this thread must not make a request. Otherwise returns how long it may wait, if that is limited.
pub(super) fn check() -> Result<Option<Duration>> {
    let Patience { may_fetch, has_failed, left, .. } = PATIENCE.get();
    if wait_policy::must_not_wait() {
        return Err(Error::WouldWait);
    }
    if !may_fetch {
        return Err(Error::WouldFetch);
    }
    FAILURE.with_borrow(|failure| failure.clone().filter(|_| has_failed)).map_or(Ok(left), Err)
}

/// Notes how long a request was waited for, and whether it has failed.
pub(super) fn note(waited: Duration, failure: Option<&Error>) {
    let patience = PATIENCE.get();
    let has_failed = patience.is_in_step && failure.is_some();
    if has_failed {
        FAILURE.set(failure.cloned());
    }
    let left = patience.left.map(|left| left.saturating_sub(waited));
    PATIENCE.set(Patience { has_failed, left, ..patience });
}
