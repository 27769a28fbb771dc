//! Blocking callers wait here for their outcomes. All callers of a group share one gate, so a
//! single system call wakes them all.

// This uses the standard library's `Condvar`, because that of `parking_lot` wakes its threads one
// at a time.
use crate::outcome::{Outcome, OutcomeSink};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};

/// A condition variable that several blocking callers share.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    /// Whether one of the callers has received its outcome since the last wake-up.
    has_outcome: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    fn lock(&self) -> MutexGuard<'_, bool> {
        self.has_outcome.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits for the outcome of one append.
#[derive(Debug)]
pub(crate) struct Waiter {
    outcome: OnceLock<Outcome>,
    gate: Arc<Gate>,
}

impl Waiter {
    /// Any gate works, because a caller that is woken for another group goes back to sleep.
    pub(crate) fn at(gate: Arc<Gate>) -> Arc<Self> {
        Arc::new(Self { outcome: OnceLock::new(), gate })
    }

    pub(crate) fn wait(&self) -> Outcome {
        let mut guard = self.gate.lock();
        loop {
            if let Some(outcome) = self.outcome.get() {
                drop(guard);
                return outcome.clone();
            }
            guard = self.gate.opened.wait(guard).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl OutcomeSink for Waiter {
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
        if let Some((_, outcome)) = outcomes.into_iter().next() {
            let _ = self.outcome.set(outcome);
            *self.gate.lock() = true;
        }
    }

    fn wake(&self) {
        if std::mem::take(&mut *self.gate.lock()) {
            self.gate.opened.notify_all();
        }
    }
}
