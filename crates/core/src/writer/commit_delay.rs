//! The commit delay. When a caller announces more appends, a group that is to be synced stays open for a
//! moment, because an append that comes too late waits for a whole sync.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// Longest wait of a group for announced appends. It is about the time in which many callers make
/// their next appends, and no longer than a sync of a fast device.
const LONGEST_WAIT: Duration = Duration::from_micros(150);

/// After the n-th wait in vain in a row, 2^(n-1) groups do not wait, but at most 2^this.
const DOUBLINGS_MAX: u32 = 6;

/// Decides whether a commit waits: only if more appends are announced, and such announcements
/// came true lately.
#[derive(Debug, Default)]
pub(super) struct CommitDelay {
    more: AtomicBool,
    waits_in_vain: AtomicU32,
    groups_to_skip: AtomicU32,
}

impl CommitDelay {
    pub(super) fn set(&self, more: bool) {
        self.more.store(more, Ordering::Release);
    }

    pub(super) fn is_set(&self) -> bool {
        self.more.load(Ordering::Acquire)
    }

    /// Whether to wait for the announced appends. It also counts the groups that do not wait.
    pub(super) fn is_worth_waiting(&self) -> bool {
        if !self.is_set() {
            return false;
        }
        let left = self.groups_to_skip.load(Ordering::Relaxed);
        self.groups_to_skip.store(left.saturating_sub(1), Ordering::Relaxed);
        left == 0
    }

    /// Waits without sleeping until work has come, nothing is announced any more, or the longest
    /// wait is over. Also ends when `yield_once` says that spinning does not pay, which does not
    /// count as a wait in vain.
    pub(super) fn wait(&self, has_come: impl Fn() -> bool, yield_once: impl Fn() -> bool) {
        let until = Instant::now() + LONGEST_WAIT;
        while self.is_set() && !has_come() {
            if Instant::now() >= until {
                self.more.store(false, Ordering::Relaxed);
                let doublings = self.waits_in_vain.load(Ordering::Relaxed).min(DOUBLINGS_MAX);
                self.waits_in_vain.store(doublings + 1, Ordering::Relaxed);
                self.groups_to_skip.store(1 << doublings, Ordering::Relaxed);
                return;
            }
            if !yield_once() {
                return;
            }
        }
        self.waits_in_vain.store(0, Ordering::Relaxed);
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
