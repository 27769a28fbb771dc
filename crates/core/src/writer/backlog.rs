//! The backlog holds a cluster node's work until the journal has accepted it. A task stays here
//! until its outcome is final, because it must be validated again if another node's item reaches
//! the journal first.
//!
//! Appends receive their outcomes in order. Commands (state values and tombstones) have a separate
//! lane, so that they and forwarded appends do not hold each other up.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::delivery::Delivery;
use super::queue::{Queue, Submission};
use crate::change::Command;
use crate::error::{Error, Result};
use crate::monotonic;
use crate::outcome::{Outcome, OutcomeSink};
use crate::submission::{
    RetryContext, as_repeated, is_repeated, pack_for_forwarding, sequence_if_alone,
};

/// An append or a command that waits to be replicated.
#[derive(Debug)]
pub(crate) enum Task {
    /// A packed append, or the error with which the queue rejected it.
    Append(Result<Vec<u8>>),
    Command(Command),
}

impl Task {
    pub(crate) fn append(&self) -> Option<Result<&[u8]>> {
        let Self::Append(bytes) = self else { return None };
        Some(bytes.as_deref().map_err(Error::clone))
    }

    /// Returns the sequence number of an append that must be proposed alone.
    pub(crate) fn alone(&self) -> Option<u32> {
        let Self::Append(Ok(bytes)) = self else { return None };
        sequence_if_alone(bytes)
    }

    /// Estimates the maximum number of bytes that the task adds to a change.
    fn bytes(&self) -> usize {
        match self {
            Self::Append(bytes) => bytes.as_ref().map_or(0, Vec::len),
            Self::Command(command) => command.bytes(),
        }
    }
}

#[derive(Debug)]
enum Stage {
    Waiting,
    /// The task is part of the item that is being proposed.
    Validated(Outcome),
    /// The task's item was found in the journal, but the journal has not confirmed a put since.
    Unconfirmed(Outcome),
    /// The task was forwarded to another node for validation.
    Forwarded,
    Done(Outcome),
}

#[derive(Debug)]
struct Entry {
    serial: u32,
    task: Arc<Task>,
    stage: Stage,
    since: Instant,
    sink: Arc<dyn OutcomeSink>,
    sequence: u32,
    /// The task's contribution to the queue's bytes in flight.
    bytes: u64,
}

impl Entry {
    /// Whether this is a retry, which another node may have stored already.
    fn is_repeated(&self) -> bool {
        matches!(&*self.task, Task::Append(Ok(bytes)) if is_repeated(bytes))
    }

    fn is_waiting(&self) -> bool {
        matches!(self.stage, Stage::Waiting)
    }
}

/// Tasks to validate, each with its serial number in the backlog.
pub(crate) type TaskBatch = Vec<(u32, Arc<Task>)>;

/// A count for each of the backlog's two lanes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lanes {
    /// Appends.
    pub appends: usize,
    /// Values and tombstones.
    pub commands: usize,
}

#[derive(Default)]
struct Entries {
    appends: VecDeque<Entry>,
    commands: VecDeque<Entry>,
    /// The last serial numbers assigned to an append and to a command.
    serial: u32,
    command_serial: u32,
    wake: Option<Box<dyn Fn() + Send>>,
    is_closed: bool,
}

impl Entries {
    fn all(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.appends.iter_mut().chain(&mut self.commands)
    }

    fn find(&mut self, serial: u32) -> Option<&mut Entry> {
        let first = self.appends.front().map_or(0, |entry| entry.serial);
        let nth = (serial.wrapping_sub(first) >> 1) as usize;
        match serial & 1 {
            0 => self.appends.get_mut(nth),
            _ => self.commands.iter_mut().find(|entry| entry.serial == serial),
        }
    }
}

/// A node's tasks whose outcomes have not been delivered yet.
pub(crate) struct Backlog {
    entries: Mutex<Entries>,
    queue: Arc<Queue>,
}

impl std::fmt::Debug for Backlog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Backlog")
    }
}

impl Backlog {
    pub(super) fn new(queue: Arc<Queue>) -> Self {
        Self { entries: Mutex::default(), queue }
    }

    /// Sets the callback for when a task arrives in a lane that had none waiting.
    pub(crate) fn listen(&self, wake: Option<Box<dyn Fn() + Send>>) {
        self.entries.lock().wake = wake;
    }

    pub(super) fn add_appends(&self, submission: Submission) -> Result<()> {
        let Submission { bytes, appends, sink, .. } = submission;
        let tasks = appends.into_iter().map(|(sequence, range)| {
            let own = range.map(|range| bytes.get(range).unwrap_or_default().to_vec());
            (sequence, Task::Append(own))
        });
        self.add(tasks, &sink)
    }

    pub(crate) fn add_command(&self, one: Command, sink: &Arc<dyn OutcomeSink>) -> Result<()> {
        self.queue.count_without_bytes();
        self.add([(0, Task::Command(one))].into_iter(), sink)
    }

    fn add(
        &self,
        tasks: impl Iterator<Item = (u32, Task)>,
        sink: &Arc<dyn OutcomeSink>,
    ) -> Result<()> {
        let entries = &mut *self.entries.lock();
        if entries.is_closed {
            return Err(Error::Closed);
        }
        let (since, mut should_wake) = (monotonic::now(), false);
        for (sequence, task) in tasks {
            // Appends get consecutive even numbers, so `find` can compute their index. Commands get
            // odd numbers.
            let (lane, serial, bytes) = if let Task::Append(bytes) = &task {
                entries.serial = entries.serial.wrapping_add(2);
                (&mut entries.appends, entries.serial, bytes.as_deref().unwrap_or_default())
            } else {
                entries.command_serial = entries.command_serial.wrapping_add(2) | 1;
                (&mut entries.commands, entries.command_serial, &[][..])
            };
            should_wake |= !lane.back().is_some_and(Entry::is_waiting);
            let bytes = bytes.len() as u64;
            let (task, stage, sink) = (Arc::new(task), Stage::Waiting, Arc::clone(sink));
            lane.push_back(Entry { serial, task, stage, since, sink, sequence, bytes });
        }
        if let Some(wake) = entries.wake.as_ref().filter(|_| should_wake) {
            wake();
        }
        Ok(())
    }

    /// Returns the number of tasks that await validation in each lane, and the total number of
    /// tasks.
    pub(crate) fn count(&self) -> (Lanes, usize) {
        let entries = self.entries.lock();
        let waiting =
            |lane: &VecDeque<Entry>| lane.len() - lane.partition_point(|one| !one.is_waiting());
        let lanes =
            Lanes { appends: waiting(&entries.appends), commands: waiting(&entries.commands) };
        (lanes, entries.appends.len() + entries.commands.len())
    }

    /// Whether the first waiting append must be proposed alone.
    pub(crate) fn is_next_alone(&self) -> bool {
        let entries = self.entries.lock();
        let next = entries.appends.iter().find(|entry| entry.is_waiting());
        next.is_some_and(|entry| entry.task.alone().is_some())
    }

    /// Returns the first waiting commands and appends that fit into `room` bytes. The first task is
    /// returned whatever its size. An append that must be alone is never returned with another.
    pub(crate) fn take(&self, most: Lanes, room: usize) -> (TaskBatch, TaskBatch) {
        let entries = self.entries.lock();
        let mut used = 0;
        let mut take = |lane: &VecDeque<Entry>, most| {
            let waiting = lane.iter().filter(|entry| entry.is_waiting()).take(most);
            let (mut count, mut has_alone) = (0, false);
            let fitting = waiting.take_while(|entry| {
                let is_first = used == 0;
                used += entry.task.bytes();
                count += 1;
                has_alone |= entry.task.alone().is_some();
                (is_first || used <= room) && (count == 1 || !has_alone)
            });
            fitting.map(|entry| (entry.serial, Arc::clone(&entry.task))).collect()
        };
        (take(&entries.commands, most.commands), take(&entries.appends, most.appends))
    }

    /// Records the outcomes of an item that is about to be put into the journal. Returns false and
    /// records nothing if one of its tasks has failed meanwhile, because that caller was told that
    /// nothing was written.
    pub(crate) fn set_outcomes(&self, outcomes: Vec<(u32, Outcome)>) -> bool {
        let mut entries = self.entries.lock();
        if !outcomes.iter().all(|(serial, _)| entries.find(*serial).is_some()) {
            return false;
        }
        for (serial, outcome) in outcomes {
            if let Some(entry) = entries.find(serial) {
                entry.stage = Stage::Validated(outcome);
            }
        }
        true
    }

    /// Requeues the tasks of a proposed item that did not reach the journal.
    pub(crate) fn requeue_proposed(&self) {
        self.advance(|stage| match stage {
            Stage::Validated(_) => Stage::Waiting,
            other => other,
        });
    }

    /// Like `requeue_proposed`, but fails the item's appends with [`Error::Refused`].
    pub(crate) fn reject_proposed(&self) {
        for entry in &mut self.entries.lock().appends {
            if matches!(entry.stage, Stage::Validated(_)) {
                entry.stage = Stage::Done(Err(Error::Refused));
            }
        }
        self.requeue_proposed();
    }

    /// Records that the proposed item is in the journal. Its outcomes are delivered once the
    /// journal has confirmed that.
    pub(crate) fn keep(&self, is_confirmed: bool) {
        self.advance(|stage| match stage {
            Stage::Validated(outcome) | Stage::Unconfirmed(outcome) if is_confirmed => {
                Stage::Done(outcome)
            }
            Stage::Validated(outcome) => Stage::Unconfirmed(outcome),
            other => other,
        });
    }

    fn advance(&self, next: impl Fn(Stage) -> Stage) {
        let mut entries = self.entries.lock();
        for entry in entries.all() {
            entry.stage = next(std::mem::replace(&mut entry.stage, Stage::Waiting));
        }
        self.deliver(&mut entries);
    }

    /// Packs the first waiting appends for forwarding to another node. Each gets a retry header, so
    /// that it is stored only once, whichever node validates it in the end. It stops at an append
    /// that must be alone.
    pub(crate) fn forward(&self, retry_context: &RetryContext<'_>, room: usize) -> Vec<u8> {
        let mut entries = self.entries.lock();
        let mut packed = Vec::new();
        for entry in entries.appends.iter_mut().filter(|entry| entry.is_waiting()) {
            match &*entry.task {
                Task::Append(Ok(bytes))
                    if entry.task.alone().is_none()
                        && (packed.is_empty() || packed.len() + bytes.len() <= room) =>
                {
                    let forwarded = pack_for_forwarding(bytes, entry.serial, retry_context);
                    packed.extend_from_slice(&forwarded);
                    (entry.task, entry.stage) =
                        (Arc::new(Task::Append(Ok(forwarded))), Stage::Forwarded);
                }
                Task::Append(Err(error)) => entry.stage = Stage::Done(Err(error.clone())),
                _ => break,
            }
        }
        self.deliver(&mut entries);
        packed
    }

    /// Delivers the outcomes that came back for forwarded appends, and requeues those that have
    /// none.
    pub(crate) fn finish_forwarding(&self, outcomes: Vec<(u32, Outcome)>) {
        let mut entries = self.entries.lock();
        for (serial, outcome) in outcomes {
            if let Some(entry) =
                entries.find(serial).filter(|one| matches!(one.stage, Stage::Forwarded))
            {
                entry.stage = Stage::Done(outcome);
            }
        }
        self.deliver(&mut entries);
        // The rest is validated in order, so an append that the queue rejected is requeued too.
        for entry in entries.appends.iter_mut().take_while(|entry| !entry.is_waiting()) {
            if let Task::Append(Ok(bytes)) = &*entry.task {
                entry.task = Arc::new(Task::Append(Ok(as_repeated(bytes))));
            }
            entry.stage = Stage::Waiting;
        }
    }

    /// Fails every task that has waited for at least `after`: with `unknown` if it may be in the
    /// journal, and with `not_written` otherwise.
    pub(crate) fn give_up(&self, after: Duration, not_written: &Error, unknown: &Error) {
        let mut entries = self.entries.lock();
        let now = monotonic::now();
        for entry in entries.all().filter(|entry| now.duration_since(entry.since) >= after) {
            let may_be_written = match &entry.stage {
                Stage::Done(_) => continue,
                Stage::Waiting | Stage::Validated(Err(_)) | Stage::Unconfirmed(Err(_)) => {
                    entry.is_repeated()
                }
                Stage::Validated(Ok(_)) | Stage::Unconfirmed(Ok(_)) | Stage::Forwarded => true,
            };
            entry.stage =
                Stage::Done(Err(if may_be_written { unknown } else { not_written }.clone()));
        }
        self.deliver(&mut entries);
    }

    /// Fails all unfinished tasks and rejects new ones.
    pub(crate) fn close(&self) {
        let mut entries = self.entries.lock();
        (entries.is_closed, entries.wake) = (true, None);
        drop(entries);
        let reason = "the store was closed before the journal answered".to_owned();
        self.give_up(Duration::ZERO, &Error::Closed, &Error::Poisoned { reason });
    }

    /// Delivers the final outcomes at the front of each lane. Holding the lock keeps them in order.
    fn deliver(&self, entries: &mut Entries) {
        let mut delivery = Delivery::default();
        for lane in [&mut entries.appends, &mut entries.commands] {
            let done = lane.iter().take_while(|one| matches!(one.stage, Stage::Done(_))).count();
            for entry in lane.drain(..done) {
                if let Stage::Done(outcome) = entry.stage {
                    delivery.register_one(entry.sink, entry.sequence, entry.bytes);
                    delivery.push_outcome(outcome);
                }
            }
        }
        delivery.release(&self.queue);
    }
}
