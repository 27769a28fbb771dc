//! Delivery of outcomes to their callers, in the order of the appends.

use std::collections::VecDeque;
use std::sync::Arc;

use super::queue::{Queue, Submission, SyncRequest, Work};
use crate::error::Error;
use crate::log::{Shared, TombstoneSet};
use crate::options::Durability;
use crate::outcome::{Outcome, OutcomeSink};

/// An append whose outcome is not delivered yet.
#[derive(Debug)]
struct OutstandingAppend {
    sink: Arc<dyn OutcomeSink>,
    sequence: u32,
    bytes: u64,
}

/// Outcomes for one sink.
type SinkOutcomes = (Arc<dyn OutcomeSink>, Vec<(u32, Outcome)>);

/// The appends that a writer thread is processing, and their undelivered outcomes.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    outstanding: VecDeque<OutstandingAppend>,
    outcomes: Vec<Outcome>,
    /// Sync requests, which are answered once the outcomes so far are durable.
    requests: Vec<SyncRequest>,
    /// The outcomes so far have to be synced before they are delivered.
    pub(super) sync: bool,
    /// The tombstone set to publish with the group, if the group changes it.
    pub(super) tombstones: Option<Arc<TombstoneSet>>,
}

impl Delivery {
    /// Registers the appends of some work, before any of it is processed.
    pub(super) fn register(&mut self, work: &VecDeque<Work>) {
        for one in work {
            if let Work::Append(submission) = one {
                self.register_appends(submission);
            }
        }
    }

    pub(super) fn register_appends(&mut self, submission: &Submission) {
        for (sequence, append) in &submission.appends {
            let bytes = append.as_ref().map_or(0, |range| range.len() as u64);
            self.register_one(Arc::clone(&submission.sink), *sequence, bytes);
        }
    }

    pub(super) fn register_one(&mut self, sink: Arc<dyn OutcomeSink>, sequence: u32, bytes: u64) {
        self.outstanding.push_back(OutstandingAppend { sink, sequence, bytes });
    }

    /// Adds the outcome of the next append. It is delivered once all that it depends on is
    /// released.
    pub(super) fn push_outcome(&mut self, outcome: Outcome) {
        self.outcomes.push(outcome);
    }

    pub(super) fn push_request(&mut self, request: SyncRequest) {
        self.sync = true;
        self.requests.push(request);
    }

    /// Whether the outcomes so far have to be synced before they are delivered.
    pub(super) fn needs_sync(&self, shared: &Shared) -> bool {
        self.sync || shared.options.durability == Durability::Sync
    }

    /// Delivers the outcomes so far, in order, with consecutive ones for the same sink together.
    pub(super) fn release(&mut self, queue: &Queue) {
        if self.outstanding.iter().take(self.outcomes.len()).any(|one| one.sink.answers()) {
            queue.announce(true);
        }
        let mut current: Option<SinkOutcomes> = None;
        let (mut appends, mut bytes, mut served) = (0, 0, Vec::new());
        for outcome in self.outcomes.drain(..) {
            let Some(one) = self.outstanding.pop_front() else {
                break;
            };
            appends += 1;
            bytes += one.bytes;
            match &mut current {
                Some((sink, outcomes)) if Arc::ptr_eq(sink, &one.sink) => {
                    outcomes.push((one.sequence, outcome));
                }
                _ => {
                    if let Some((sink, outcomes)) = current.take() {
                        sink.deliver(outcomes);
                        served.push(sink);
                    }
                    current = Some((one.sink, vec![(one.sequence, outcome)]));
                }
            }
        }
        queue.note_outcomes(appends, bytes);
        if let Some((sink, outcomes)) = current {
            sink.deliver(outcomes);
            sink.wake();
        }
        for sink in served {
            sink.wake();
        }
        for request in self.requests.drain(..) {
            request.answer(Ok(()));
        }
        self.sync = false;
    }

    /// Replaces every undelivered outcome with an error, and delivers them.
    pub(super) fn fail_outcomes(&mut self, error: &Error, queue: &Queue) {
        for outcome in &mut self.outcomes {
            *outcome = Err(error.clone());
        }
        for request in self.requests.drain(..) {
            request.answer(Err(error.clone()));
        }
        self.release(queue);
    }

    /// Rejects every registered append that has not been answered.
    pub(super) fn reject_all(&mut self, error: &Error, queue: &Queue) {
        self.outcomes.clear();
        self.outcomes.resize(self.outstanding.len(), Err(error.clone()));
        self.fail_outcomes(error, queue);
    }
}
