//! The writer's input queue, and the types of work that pass through it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

use super::commit_delay::CommitDelay;
use super::spin::yield_once;
use super::waiter::Gate;
use crate::error::{Argument, Error, Result};
use crate::format::tombstone::Tombstone;
use crate::outcome::OutcomeSink;

/// Bounds for the bytes of submissions that a thread takes at a time.
const SHARE_MIN_BYTES: u64 = 512 << 10;
const SHARE_MAX_BYTES: u64 = 2 << 20;
/// How many more bytes a half-full group accepts, so that small appends need not wait for another
/// sync.
const LATE_MAX_BYTES: u64 = 64 << 10;

/// Whether the machine has several cores. Spinning only helps if other threads can run meanwhile.
/// The result is cached, because determining it reads several files.
static SEVERAL_CORES: LazyLock<bool> =
    LazyLock::new(|| std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 1));

/// Packed appends, and the sink for their outcomes.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) bytes: Vec<u8>,
    /// Sequence number of each append, with its bytes or the error with which the queue refused it.
    pub(crate) appends: Vec<(u32, std::result::Result<std::ops::Range<usize>, Error>)>,
    pub(crate) sink: Arc<dyn OutcomeSink>,
    /// A tombstone to commit together with the submission's single append.
    pub(crate) tombstone: Option<Tombstone>,
}

/// Work for the writer.
#[derive(Debug)]
pub(crate) enum Work {
    Append(Submission),
    /// Syncs everything submitted earlier.
    Sync(SyncRequest),
}

/// A request to sync. If it is dropped without an answer, because the writer has stopped, the
/// caller gets an error.
#[derive(Debug)]
pub(crate) struct SyncRequest(Arc<Ticket>);

impl SyncRequest {
    pub(crate) fn answer(&self, result: Result<()>) {
        self.0.answer(result);
    }
}

impl Drop for SyncRequest {
    fn drop(&mut self) {
        if !self.0.is_answered() {
            let reason = "the writer stopped unexpectedly".to_owned();
            self.0.answer(Err(Error::Poisoned { reason }));
        }
    }
}

/// A handle on which a caller waits for a sync.
#[derive(Debug, Default)]
pub(crate) struct Ticket {
    done: Mutex<Option<Result<()>>>,
    changed: Condvar,
}

impl Ticket {
    fn answer(&self, result: Result<()>) {
        *self.done.lock() = Some(result);
        self.changed.notify_all();
    }

    fn is_answered(&self) -> bool {
        self.done.lock().is_some()
    }

    pub(crate) fn wait(&self) -> Result<()> {
        let mut done = self.done.lock();
        loop {
            match &*done {
                Some(result) => return result.clone(),
                None => self.changed.wait(&mut done),
            }
        }
    }
}

/// The reason why a thread of the writer was woken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WakeReason {
    /// Work was queued.
    Work,
    /// A sync is due.
    Sync,
}

#[derive(Debug, Default)]
struct QueuedWork {
    work: VecDeque<Work>,
    pending_bytes: u64,
    pending_appends: u64,
    /// Latest time for the next sync.
    sync_at: Option<Instant>,
    closing: bool,
}

/// The writer's bounded input queue. An append that does not fit is rejected, but its error is
/// still delivered in submission order.
#[derive(Debug)]
pub(crate) struct Queue {
    state: Mutex<QueuedWork>,
    changed: Condvar,
    max_bytes: u64,
    commit_delay: CommitDelay,
    /// A thread is building a group and will take new work until it closes the group, so no other
    /// thread has to be woken.
    is_draining: AtomicBool,
    /// There is work, or the queue is closing.
    ready: AtomicBool,
    /// A ring of gates for the groups that are open or being released. `groups` selects the current
    /// one.
    gates: [Arc<Gate>; 4],
    groups: AtomicUsize,
}

impl Queue {
    pub(crate) fn new(max_bytes: u64) -> Self {
        Self {
            state: Mutex::default(),
            changed: Condvar::new(),
            max_bytes,
            commit_delay: CommitDelay::default(),
            is_draining: AtomicBool::new(false),
            ready: AtomicBool::new(false),
            gates: Default::default(),
            groups: AtomicUsize::new(0),
        }
    }

    /// Counts packed appends as pending, and rejects those that would exceed the limit on bytes in
    /// flight.
    pub(crate) fn admit(&self, bytes: Vec<u8>, sink: Arc<dyn OutcomeSink>) -> Result<Submission> {
        let parts = crate::submission::split(&bytes)
            .ok_or_else(|| Error::invalid(Argument::Submission, "is malformed"))?;
        let mut state = self.state.lock();
        if state.closing {
            return Err(Error::Closed);
        }
        let mut appends = Vec::with_capacity(parts.len());
        for (sequence, range) in parts {
            let length = range.len() as u64;
            // An empty queue accepts an append of any size. The writer checks the limits for a
            // single append.
            if state.pending_bytes > 0 && state.pending_bytes + length > self.max_bytes {
                let pending_bytes = state.pending_bytes;
                appends.push((sequence, Err(Error::Overloaded { pending_bytes })));
            } else {
                state.pending_bytes += length;
                appends.push((sequence, Ok(range)));
            }
            state.pending_appends += 1;
        }
        Ok(Submission { bytes, appends, sink, tombstone: None })
    }

    /// Counts a command as pending. Unlike an append, it is never rejected for its size.
    pub(super) fn count_without_bytes(&self) {
        self.state.lock().pending_appends += 1;
    }

    /// Queues work. `more` announces that further work will follow immediately.
    pub(crate) fn push(&self, work: Work, more: bool) -> Result<()> {
        let mut state = self.state.lock();
        if state.closing {
            return Err(Error::Closed);
        }
        state.work.push_back(work);
        self.commit_delay.set(more);
        self.ready.store(true, Ordering::Release);
        drop(state);
        if !self.is_draining.load(Ordering::Acquire) {
            self.changed.notify_one();
        }
        Ok(())
    }

    pub(crate) fn sync(&self) -> Result<Arc<Ticket>> {
        let ticket = Arc::new(Ticket::default());
        self.push(Work::Sync(SyncRequest(Arc::clone(&ticket))), false)?;
        Ok(ticket)
    }

    /// Blocks until there is work or a sync is due. Returns `None` once the queue is closed and
    /// empty. A due sync has priority, so that a steady stream of work cannot starve it.
    pub(super) fn wait(&self) -> Option<WakeReason> {
        let mut state = self.state.lock();
        loop {
            if state.sync_at.is_some_and(|due| due <= Instant::now()) {
                state.sync_at = None;
                return Some(WakeReason::Sync);
            }
            if !state.work.is_empty() {
                return Some(WakeReason::Work);
            }
            if state.closing {
                return None;
            }
            match state.sync_at {
                None => self.changed.wait(&mut state),
                Some(due) => drop(self.changed.wait_until(&mut state, due)),
            }
        }
    }

    /// Announces whether more work follows at once.
    pub(super) fn announce(&self, more: bool) {
        self.commit_delay.set(more);
    }

    /// Waits a moment for announced work. The caller then takes it with `pop`.
    pub(super) fn delay_commit(&self) {
        let is_ready = || self.ready.load(Ordering::Acquire);
        if *SEVERAL_CORES && !is_ready() && self.commit_delay.is_worth_waiting() {
            self.commit_delay.wait(is_ready, yield_once);
        }
    }

    /// Declares that this thread takes new work until it calls `pop_last`.
    pub(super) fn start_draining(&self) {
        self.is_draining.store(true, Ordering::Release);
    }

    /// Declares that this thread takes no more work, and wakes another one if there is some.
    pub(super) fn stop_draining(&self) {
        self.is_draining.store(false, Ordering::Release);
        if !self.is_empty() {
            self.changed.notify_one();
        }
    }

    /// Like `pop`, but closes the group: remaining and later work is left to other threads.
    pub(super) fn pop_last(&self, group_bytes: u64) -> VecDeque<Work> {
        // Work that arrives from now on wakes another thread. Earlier work is seen under the lock.
        self.is_draining.store(false, Ordering::Release);
        let taken = self.pop(group_bytes);
        self.groups.fetch_add(1, Ordering::Relaxed);
        if self.ready.load(Ordering::Acquire) {
            self.changed.notify_one();
        }
        taken
    }

    /// Takes work, in order, for a group that already has `group_bytes` bytes.
    ///
    /// A large group takes about half of all pending bytes, so that the rest can be built while it
    /// is synced. If it took everything, the callers, the processor and the disk would wait for
    /// each other.
    pub(super) fn pop(&self, group_bytes: u64) -> VecDeque<Work> {
        let mut state = self.state.lock();
        // Less than half, because the last submission that is taken exceeds the share.
        let share = (state.pending_bytes / 5 * 2).clamp(SHARE_MIN_BYTES, SHARE_MAX_BYTES);
        let is_half_full = group_bytes >= share / 2;
        let mut taken = VecDeque::new();
        let mut bytes = 0;
        while bytes < share
            && let Some(work) = state.work.front()
        {
            if let Work::Append(submission) = work {
                bytes += submission.bytes.len() as u64;
            }
            if is_half_full && bytes > LATE_MAX_BYTES {
                break;
            }
            taken.extend(state.work.pop_front());
        }
        if state.work.is_empty() {
            self.ready.store(state.closing, Ordering::Release);
        }
        taken
    }

    /// The gate of the group that takes the next append.
    pub(super) fn gate(&self) -> Arc<Gate> {
        let nth = self.groups.load(Ordering::Relaxed) % self.gates.len();
        self.gates.get(nth).cloned().unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().work.is_empty()
    }

    /// Schedules a sync for `due` at the latest.
    pub(super) fn sync_by(&self, due: Instant) {
        let mut state = self.state.lock();
        if state.sync_at.is_none_or(|at| due < at) {
            state.sync_at = Some(due);
            drop(state);
            self.changed.notify_one();
        }
    }

    /// Stops counting appends as pending once they have their outcomes.
    pub(super) fn note_outcomes(&self, appends: u64, bytes: u64) {
        let mut state = self.state.lock();
        state.pending_appends = state.pending_appends.saturating_sub(appends);
        state.pending_bytes = state.pending_bytes.saturating_sub(bytes);
    }

    /// Returns the number of appends that have no outcome yet, and their size in bytes.
    pub(crate) fn pending(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.pending_appends, state.pending_bytes)
    }

    /// Rejects further work. Work that is already queued is still processed.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.closing = true;
        self.ready.store(true, Ordering::Release);
        drop(state);
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[derive(Debug)]
    struct Nobody;

    impl OutcomeSink for Nobody {
        fn deliver(&self, _: Vec<(u32, crate::Outcome)>) {}
    }

    fn queue_of(count: u64, bytes: u64) -> Queue {
        let queue = Queue::new(u64::MAX);
        queue.state.lock().pending_bytes = count * bytes;
        for _ in 0..count {
            let (bytes, sink) = (vec![0; bytes as usize], Arc::new(Nobody));
            let submission = Submission { bytes, appends: Vec::new(), sink, tombstone: None };
            queue.push(Work::Append(submission), false).unwrap();
        }
        queue
    }

    #[test]
    fn a_group_takes_all_small_submissions_and_half_of_the_large_ones() {
        const BATCH: u64 = 330_000;
        assert_eq!(queue_of(64, 400).pop(BATCH).len(), 64);
        assert_eq!(queue_of(1, 9 << 20).pop(0).len(), 1);
        assert_eq!(queue_of(4, BATCH).pop(0).len(), 2);
        assert_eq!(queue_of(8, BATCH).pop(0).len(), 4);
        assert_eq!(queue_of(100, BATCH).pop(0).len(), 7);
        assert_eq!(queue_of(4, BATCH).pop(2 * BATCH).len(), 0);
    }

    #[test]
    fn a_sync_that_is_due_does_not_wait_for_the_queue_to_be_empty() {
        let queue = Queue::new(1 << 20);
        let ticket = queue.sync().unwrap();
        queue.sync_by(Instant::now());
        assert_matches!(queue.wait(), Some(WakeReason::Sync));
        assert_matches!(queue.wait(), Some(WakeReason::Work), "a due sync is done once");
        queue.close();
        drop(ticket);
    }
}
