//! Decides whether the current thread may wait for a bucket, and for how long.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use crate::error::{Error, Result};
use crate::fs::wait_policy;

#[derive(Debug, Clone, Copy)]
struct FetchPolicy {
    may_fetch: bool,
    is_in_step: bool,
    /// Whether a request of the current step has failed. [`FAILURE`] then has its error.
    has_failed: bool,
    /// How much longer the step may wait, if that is limited.
    left: Option<Duration>,
}

thread_local! {
    static POLICY: Cell<FetchPolicy> = const {
        Cell::new(FetchPolicy { may_fetch: true, is_in_step: false, has_failed: false, left: None })
    };
    static FAILURE: RefCell<Option<Error>> = const { RefCell::new(None) };
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

#[inline]
fn with<T>(change: impl FnOnce(FetchPolicy) -> FetchPolicy, work: impl FnOnce() -> T) -> T {
    struct Restore(FetchPolicy);
    impl Drop for Restore {
        fn drop(&mut self) {
            POLICY.set(self.0);
        }
    }
    let before = Restore(POLICY.get());
    POLICY.set(change(before.0));
    work()
}

/// Runs work on a thread that must stay available for local reads. If the work needs the bucket, it fails with
/// [`Error::WouldFetch`], and can be retried on another thread.
pub fn without_fetching<T>(work: impl FnOnce() -> T) -> T {
    with(|policy| FetchPolicy { may_fetch: false, ..policy }, work)
}

/// Runs a step that makes no further requests after its first failed one. Read-ahead code ignores errors, and
/// would otherwise wait for one timeout after another.
///
/// With a `limit`, the step waits for the bucket for at most that long in total, and not at all during an
/// outage.
#[inline]
pub(crate) fn as_one_step<T>(limit: Option<Duration>, step: impl FnOnce() -> T) -> T {
    with(|policy| FetchPolicy { is_in_step: true, left: limit.or(policy.left), ..policy }, step)
}

/// Fails if this thread must not make a request. Otherwise returns how long it may wait, if that is limited.
pub(super) fn check() -> Result<Option<Duration>> {
    let FetchPolicy { may_fetch, has_failed, left, .. } = POLICY.get();
    if wait_policy::must_not_wait() {
        return Err(Error::WouldWait);
    }
    if !may_fetch {
        return Err(Error::WouldFetch);
    }
    FAILURE.with_borrow(|failure| failure.clone().filter(|_| has_failed)).map_or(Ok(left), Err)
}

/// The total time for which this thread has waited for a bucket.
pub(crate) fn waited_for_bucket() -> Duration {
    WAITED.get()
}

/// Records how long the thread waited for a request, and whether the request failed.
pub(super) fn note(waited: Duration, failure: Option<&Error>) {
    WAITED.set(WAITED.get() + waited);
    let policy = POLICY.get();
    let has_failed = policy.is_in_step && failure.is_some();
    if has_failed {
        FAILURE.set(failure.cloned());
    }
    let left = policy.left.map(|left| left.saturating_sub(waited));
    POLICY.set(FetchPolicy { has_failed, left, ..policy });
}
