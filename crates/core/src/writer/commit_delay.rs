//! The commit delay. When a caller announces more appends, a group that is to be synced stays open for a
//! moment, because an append that comes too late waits for a whole sync.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The longest that a group waits for announced appends. That is about how long a batch of callers
/// needs to submit their next appends, and no longer than a sync on a fast device.
const LONGEST_WAIT: Duration = Duration::from_micros(150);

/// Limits the backoff. After n consecutive timeouts, 2^(n-1) groups skip the delay, with the
/// exponent capped at this value.
const DOUBLINGS_MAX: u32 = 6;

/// Delays a commit only if more appends were announced and recent announcements were accurate.
#[derive(Debug, Default)]
pub(super) struct CommitDelay {
    more: AtomicBool,
    timeouts: AtomicU32,
    groups_to_skip: AtomicU32,
}

impl CommitDelay {
    pub(super) fn set(&self, more: bool) {
        self.more.store(more, Ordering::Release);
    }

    pub(super) fn is_set(&self) -> bool {
        self.more.load(Ordering::Acquire)
    }

    /// Whether to wait for announced appends. While backing off, each call counts as one skipped
    /// group.
    pub(super) fn is_worth_waiting(&self) -> bool {
        if !self.is_set() {
            return false;
        }
        let left = self.groups_to_skip.load(Ordering::Relaxed);
        self.groups_to_skip.store(left.saturating_sub(1), Ordering::Relaxed);
        left == 0
    }

    /// Spins until work arrives, the announcement is withdrawn or the delay times out. It also
    /// stops if `yield_once` reports that the processor is busy, which does not count as a timeout.
    pub(super) fn wait(&self, has_work: impl Fn() -> bool, yield_once: impl Fn() -> bool) {
        let until = Instant::now() + LONGEST_WAIT;
        while self.is_set() && !has_work() {
            if Instant::now() >= until {
                self.more.store(false, Ordering::Relaxed);
                let doublings = self.timeouts.load(Ordering::Relaxed).min(DOUBLINGS_MAX);
                self.timeouts.store(doublings + 1, Ordering::Relaxed);
                self.groups_to_skip.store(1 << doublings, Ordering::Relaxed);
                return;
            }
            if !yield_once() {
                return;
            }
        }
        self.timeouts.store(0, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announcements_in_vain_are_waited_for_less_and_less() {
        let commit_delay = CommitDelay::default();
        let mut waited = 0;
        for _ in 0..1000 {
            commit_delay.set(true);
            if commit_delay.is_worth_waiting() {
                commit_delay.wait(|| false, || true);
                waited += 1;
            }
        }
        assert!((2..30).contains(&waited), "{waited} of 1000");
    }

    #[test]
    fn an_announcement_that_comes_true_restores_the_wait() {
        let commit_delay = CommitDelay::default();
        commit_delay.set(true);
        commit_delay.wait(|| false, || true);
        commit_delay.set(true);
        assert!(!commit_delay.is_worth_waiting());
        assert!(commit_delay.is_worth_waiting());
        commit_delay.wait(|| true, || true);
        for _ in 0..10 {
            commit_delay.set(true);
            assert!(commit_delay.is_worth_waiting());
        }
        commit_delay.set(false);
        assert!(!commit_delay.is_worth_waiting());
    }

    #[test]
    fn a_wait_that_did_not_pay_is_not_one_in_vain() {
        let commit_delay = CommitDelay::default();
        for _ in 0..10 {
            commit_delay.set(true);
            assert!(commit_delay.is_worth_waiting());
            commit_delay.wait(|| false, || false);
            assert!(commit_delay.is_set());
        }
    }
}
