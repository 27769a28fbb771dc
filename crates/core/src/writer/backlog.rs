//! The work of a node that waits for the journal. Each piece stays here until its outcome is final, because
//! it is validated again if another node's item takes the place of its own.
//!
//! Appends get their outcomes in their order. Values and tombstones have a lane of their own, so that they do
//! not wait for appends that another node validates, nor these for them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::delivery::Delivery;
use super::queue::{Queue, Submission};
use crate::change::Command;
use crate::error::{Error, Result};
use crate::outcome::{Outcome, OutcomeSink};
use crate::submission::{RetryContext, as_repeated, is_repeated, lend};

/// A piece of work.
#[derive(Debug)]
pub(crate) enum Task {
    /// A packed append, or the error with which the queue has refused it.
    Append(Result<Vec<u8>>),
    Command(Command),
}

impl Task {
    pub(crate) fn append(&self) -> Option<Result<&[u8]>> {
        let Self::Append(bytes) = self else { return None };
        Some(bytes.as_deref().map_err(Error::clone))
    }

    /// Bytes that it adds to a change, at most and about.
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
    /// It is in the item under way.
    Validated(Outcome),
    /// Its item was found in the journal, which has confirmed no put since.
    Found(Outcome),
    /// Another node validates it.
    Lent,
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
    /// Its bytes in flight.
    bytes: u64,
}

impl Entry {
    /// Whether another node may have stored it.
    fn is_repeated(&self) -> bool {
        matches!(&*self.task, Task::Append(Ok(bytes)) if is_repeated(bytes))
    }

    fn is_waiting(&self) -> bool {
        matches!(self.stage, Stage::Waiting)
    }
}

/// Work that was taken to be validated, with the numbers by which it is found again.
pub(crate) type Taken = Vec<(u32, Arc<Task>)>;

/// A number for each lane.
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
    /// The last numbers of the two lanes.
    serial: u32,
    decided: u32,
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

/// The work that waits.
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

    /// Sets the function that is called when work comes to a lane in which none waits.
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
        let (since, mut is_news) = (Instant::now(), false);
        for (sequence, task) in tasks {
            // Appends have even numbers without gaps.
            let (lane, serial, bytes) = if let Task::Append(bytes) = &task {
                entries.serial = entries.serial.wrapping_add(2);
                (&mut entries.appends, entries.serial, bytes.as_deref().unwrap_or_default())
            } else {
                entries.decided = entries.decided.wrapping_add(2) | 1;
                (&mut entries.commands, entries.decided, &[][..])
            };
            is_news |= !lane.back().is_some_and(Entry::is_waiting);
            let bytes = bytes.len() as u64;
            let (task, stage, sink) = (Arc::new(task), Stage::Waiting, Arc::clone(sink));
            lane.push_back(Entry { serial, task, stage, since, sink, sequence, bytes });
        }
        if let Some(wake) = entries.wake.as_ref().filter(|_| is_news) {
            wake();
        }
        Ok(())
    }

    /// The numbers of those that wait to be validated, and of all.
    pub(crate) fn count(&self) -> (Lanes, usize) {
        let entries = self.entries.lock();
        let waiting =
            |lane: &VecDeque<Entry>| lane.len() - lane.partition_point(|one| !one.is_waiting());
        let lanes =
            Lanes { appends: waiting(&entries.appends), commands: waiting(&entries.commands) };
        (lanes, entries.appends.len() + entries.commands.len())
    }

    /// Returns the first commands and appends that wait, as far as they fit into `room` bytes. The first
    /// one always does.
    pub(crate) fn take(&self, most: Lanes, room: usize) -> (Taken, Taken) {
        let entries = self.entries.lock();
        let mut used = 0;
        let mut take = |lane: &VecDeque<Entry>, most| {
            let waiting = lane.iter().filter(|entry| entry.is_waiting()).take(most);
            let fitting = waiting.take_while(|entry| {
                let is_first = used == 0;
                used += entry.task.bytes();
                is_first || used <= room
            });
            fitting.map(|entry| (entry.serial, Arc::clone(&entry.task))).collect()
        };
        (take(&entries.commands, most.commands), take(&entries.appends, most.appends))
    }

    /// Notes the outcomes of an item that is about to be put. Returns false, and notes nothing, if some of
    /// its work was given up meanwhile: its caller was notified that it is not written.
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

    /// Lets the work of the item under way wait again.
    pub(crate) fn lose(&self) {
        self.advance(|stage| match stage {
            Stage::Validated(_) => Stage::Waiting,
            other => other,
        });
    }

    /// Notes that the item under way is in the journal. Outcomes leave if the journal has confirmed that.
    pub(crate) fn keep(&self, is_confirmed: bool) {
        self.advance(|stage| match stage {
            Stage::Validated(outcome) | Stage::Found(outcome) if is_confirmed => {
                Stage::Done(outcome)
            }
            Stage::Validated(outcome) => Stage::Found(outcome),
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

    /// Packs the first appends that wait for another node. Each gets a retry header, so that it is stored
    /// once, whichever node validates it in the end.
    pub(crate) fn lend(&self, retry_context: &RetryContext<'_>, room: usize) -> Vec<u8> {
        let mut entries = self.entries.lock();
        let mut packed = Vec::new();
        for entry in entries.appends.iter_mut().filter(|entry| entry.is_waiting()) {
            match &*entry.task {
                Task::Append(Ok(bytes))
                    if packed.is_empty() || packed.len() + bytes.len() <= room =>
                {
                    let lent = lend(bytes, entry.serial, retry_context);
                    packed.extend_from_slice(&lent);
                    (entry.task, entry.stage) = (Arc::new(Task::Append(Ok(lent))), Stage::Lent);
                }
                Task::Append(Err(error)) => entry.stage = Stage::Done(Err(error.clone())),
                _ => break,
            }
        }
        self.deliver(&mut entries);
        packed
    }

    /// Takes the outcomes of the first appends that were lent. The others wait again.
    pub(crate) fn take_back(&self, outcomes: Vec<(u32, Outcome)>) {
        let mut entries = self.entries.lock();
        for (serial, outcome) in outcomes {
            if let Some(entry) = entries.find(serial).filter(|one| matches!(one.stage, Stage::Lent))
            {
                entry.stage = Stage::Done(outcome);
            }
        }
        self.deliver(&mut entries);
        // What is left is validated in its order, so an append that the queue has refused waits too.
        for entry in entries.appends.iter_mut().take_while(|entry| !entry.is_waiting()) {
            if let Task::Append(Ok(bytes)) = &*entry.task {
                entry.task = Arc::new(Task::Append(Ok(as_repeated(bytes))));
            }
            entry.stage = Stage::Waiting;
        }
    }

    /// Fails all that has waited for some time: with `unknown` if it may be in the journal.
    pub(crate) fn give_up(&self, after: Duration, not_written: &Error, unknown: &Error) {
        let mut entries = self.entries.lock();
        let now = Instant::now();
        for entry in entries.all().filter(|entry| now.duration_since(entry.since) >= after) {
            let may_be_written = match &entry.stage {
                Stage::Done(_) => continue,
                Stage::Waiting | Stage::Validated(Err(_)) | Stage::Found(Err(_)) => {
                    entry.is_repeated()
                }
                Stage::Validated(Ok(_)) | Stage::Found(Ok(_)) | Stage::Lent => true,
            };
            entry.stage =
                Stage::Done(Err(if may_be_written { unknown } else { not_written }.clone()));
        }
        self.deliver(&mut entries);
    }

    /// Fails all that waits, and refuses further work.
    pub(crate) fn close(&self) {
        let mut entries = self.entries.lock();
        (entries.is_closed, entries.wake) = (true, None);
        drop(entries);
        let reason = "the store was closed before the journal answered".to_owned();
        self.give_up(Duration::ZERO, &Error::Closed, &Error::Poisoned { reason });
    }

    /// Delivers the outcomes that are final, as far as all before them are. The lock keeps their order.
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
