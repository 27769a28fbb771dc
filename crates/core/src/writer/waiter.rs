//! Callers that wait for their outcome. Those of a group wait at one gate, so that one system call wakes them
//! all.

// The condition variable of parking_lot wakes its threads one after the other.
use crate::outcome::{Outcome, OutcomeSink};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};

/// The place at which some callers sleep.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    /// Whether one of them has got its outcome since they were woken.
    has_news: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    fn lock(&self) -> MutexGuard<'_, bool> {
        self.has_news.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits for the outcome of one append.
#[derive(Debug)]
pub(crate) struct Waiter {
    outcome: OnceLock<Outcome>,
    gate: Arc<Gate>,
}

impl Waiter {
    /// Any gate is right. A caller who is woken for another group sleeps on.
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
