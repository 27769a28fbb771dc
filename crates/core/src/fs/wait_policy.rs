//! Decides whether the current thread may wait for the disk, and how long it may work.
//!
//! A thread with other duties, such as the one that runs JavaScript, runs a step inside
//! [`without_waiting`]. Every access to mapped bytes first calls [`super::Map::check_resident`], which
//! fails with [`Error::WouldWait`] if the bytes are not in memory or the step has used up its
//! allowance. The step then ends, and a thread that may wait repeats it. All other threads pay for
//! one read of a thread-local.

use std::cell::Cell;
use std::time::{Duration, Instant};

use super::residency::Moment;
use crate::error::{Error, Result};
use crate::monotonic;

/// Bytes of log and index that a step may work on if it must not wait.
const BYTES: usize = 256 << 10;
/// Time that such a step may take. Twice as long would be noticeable in an event loop.
const TIME: Duration = Duration::from_millis(1);
/// The number of accesses between two reads of the clock.
const ACCESSES_PER_LOOK: u32 = 32;

/// The budget that a step has left. It uses cells because every access updates it.
#[derive(Debug)]
struct Allowance {
    /// When the step began; `None` on a thread that may wait.
    since: Cell<Option<(Moment, Instant)>>,
    bytes: Cell<usize>,
    accesses: Cell<u32>,
}

thread_local! {
    static ALLOWANCE: Allowance = const {
        Allowance { since: Cell::new(None), bytes: Cell::new(0), accesses: Cell::new(0) }
    };
}

/// Allows the thread to wait again when a step ends, even by a panic.
struct Restore;

impl Drop for Restore {
    fn drop(&mut self) {
        ALLOWANCE.with(|allowance| allowance.since.set(None));
    }
}

/// Runs a step that must neither wait for the disk nor take long.
pub(crate) fn without_waiting<T>(step: impl FnOnce() -> Result<T>) -> Result<T> {
    ALLOWANCE.with(|allowance| {
        allowance.since.set(Some(Moment::with_instant()));
        allowance.bytes.set(BYTES);
        allowance.accesses.set(0);
    });
    let _restore = Restore;
    step()
}

/// Suspends the limits for a part of a step that must not stop half-way. The work has to be small.
pub(crate) fn to_the_end<T>(part: impl FnOnce() -> T) -> T {
    struct Resume(Option<(Moment, Instant)>);
    impl Drop for Resume {
        fn drop(&mut self) {
            ALLOWANCE.with(|allowance| allowance.since.set(self.0));
        }
    }
    let _resume = Resume(ALLOWANCE.with(|allowance| allowance.since.take()));
    part()
}

/// Whether the thread must not wait.
pub(crate) fn must_not_wait() -> bool {
    ALLOWANCE.with(|allowance| allowance.since.get().is_some())
}

/// The current moment. Inside a step that must not wait, it returns the step's start to avoid reading the clock.
pub(crate) fn moment() -> Moment {
    let step = ALLOWANCE.with(|allowance| allowance.since.get());
    step.map_or_else(Moment::now, |(moment, _)| moment)
}

/// Deducts bytes from the step's allowance. Does nothing on a thread that may wait.
#[inline]
pub(crate) fn spend(bytes: usize) -> Result<()> {
    access(bytes).map(|_| ())
}

/// Fails if the allowance is used up.
#[inline]
pub(crate) fn check_allowance() -> Result<()> {
    spend(0)
}

/// Like [`spend`], and returns when the current step began, if the thread must not wait.
#[inline]
pub(super) fn access(bytes: usize) -> Result<Option<Moment>> {
    ALLOWANCE.with(|allowance| match allowance.since.get() {
        None => Ok(None),
        Some((moment, started)) => allowance.take(bytes, started).map(|()| Some(moment)),
    })
}

impl Allowance {
    #[inline]
    fn take(&self, bytes: usize, started: Instant) -> Result<()> {
        let accesses = self.accesses.get().wrapping_add(1);
        self.accesses.set(accesses);
        let look = accesses.is_multiple_of(ACCESSES_PER_LOOK);
        match self.bytes.get().checked_sub(bytes) {
            Some(left) if !look || monotonic::now() <= started + TIME => {
                self.bytes.set(left);
                Ok(())
            }
            _ => {
                // The allowance stays used up: the next access reads the clock again.
                self.accesses.set(ACCESSES_PER_LOOK - 1);
                Err(Error::WouldWait)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_thread_that_may_wait_has_no_limits() {
        assert!(spend(usize::MAX).is_ok());
        assert!(!must_not_wait());
    }

    #[test]
    fn a_step_ends_when_its_bytes_are_used_up_and_then_the_thread_may_wait_again() {
        let step = without_waiting(|| {
            spend(BYTES)?;
            assert!(must_not_wait());
            spend(1)
        });
        assert_matches!(step, Err(Error::WouldWait));
        assert!(!must_not_wait());
    }

    #[test]
    fn a_step_ends_when_its_time_is_used_up() {
        let step = without_waiting(|| {
            loop {
                check_allowance()?;
            }
        });
        assert_matches!(step, Err::<(), _>(Error::WouldWait));
    }

    #[test]
    fn a_step_that_goes_on_after_its_time_is_used_up_fails_again() {
        let step = without_waiting(|| {
            while check_allowance().is_ok() {}
            check_allowance()
        });
        assert_matches!(step, Err(Error::WouldWait));
    }
}
