//! The writer: validates appends, writes and syncs them in groups, and releases their outcomes in log
//! order.
//!
//! Two threads take turns. While one syncs a group, the other builds and writes the next. A caller
//! that waits for its append does the work itself when no thread is busy. The state has two locks,
//! always taken in this order: the sequencer, which builds groups, and the release. A thread that
//! has built a group takes the second lock, writes, and gives up the first. So groups are released
//! in the order in which they were built, and appends that come during a sync share the next one.
//!
//! Invariant: an outcome is released only when everything that it was validated against is released, and at
//! the durability that its append asked for. After one failed write or sync nothing is acknowledged.

mod appender;
mod backlog;
mod building;
mod commit_delay;
mod deduplication;
mod delivery;
mod dictionary;
mod group;
mod guarding;
mod heads;
mod invariants;
mod queue;
mod release;
mod replication;
mod rotate;
mod sequencer;
mod spin;
mod times;
mod validate;
mod waiter;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::change::{Commit, Extent};
use crate::error::{Error, Result};
use crate::format::published::PublishedPage;
use crate::format::tombstone::Tombstone;
use crate::log::{LogPoint, Shared, SyncTracker};
use crate::maintenance::thread::MaintenanceThread;
use crate::outcome::OutcomeSink;
use crate::positions::Positions;
use crate::recovery::RecoveredLog;
use crate::segment::Segment;

use appender::Appender;
pub use backlog::Lanes;
pub(crate) use backlog::{Backlog, Task};
use delivery::Delivery;
use queue::{Queue, Ticket, WakeReason, Work};
use release::{LazyReleaseLock, Release};
use replication::TrialResult;
use sequencer::Sequencer;
use waiter::Gate;
pub(crate) use waiter::Waiter;

/// A group of at least this size skips the commit delay, because writing it takes long enough for
/// the announced appends to arrive.
const OPEN_BELOW_BYTES: u64 = 64 << 10;

/// The writer of a store that is open for writing.
#[derive(Debug)]
pub(crate) struct Writer {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    /// On a cluster node, appends wait here instead of in the queue.
    backlog: Option<Backlog>,
    maintenance: Arc<MaintenanceThread>,
    durable: Arc<SyncTracker>,
    sequencer: Mutex<Sequencer>,
    /// The number of threads that wait for the sequencer, other than the writer's own.
    waiting_callers: AtomicUsize,
    release: Mutex<Release>,
}

impl Writer {
    /// Creates a writer that continues at the end of the recovered log.
    pub(crate) fn new(
        shared: &Arc<Shared>,
        maintenance: Arc<MaintenanceThread>,
        durable: Arc<SyncTracker>,
        published_page: PublishedPage,
        recovered: RecoveredLog,
    ) -> Result<Self> {
        let queue = Arc::new(Queue::new(shared.options.max_in_flight_bytes));
        let published_page = Arc::new(published_page);
        let (end, clean) = (recovered.end, recovered.recovery.clean);
        let release = Mutex::new(Release::new(
            Arc::clone(shared),
            Arc::clone(&queue),
            Arc::clone(&maintenance),
            Arc::clone(&durable),
            Arc::clone(&published_page),
            end.reached(),
            clean,
        ));
        let sealed = end.is_sealed();
        let is_first =
            |key_id| shared.integrity().is_none_or(|own| own.keys().first().id() == key_id);
        // An outdated protection watermark in the header page would let an attacker put segments
        // without MACs back.
        let from = shared.layout().protected_from();
        let is_outdated = end
            .segment()
            .header
            .protected
            .is_some_and(|own| !is_first(own.key_id) || Some(own.from) > from);
        let appender = Appender::new(
            Arc::clone(shared),
            Arc::clone(&queue),
            Arc::clone(&maintenance),
            Arc::clone(&durable),
            published_page,
            end,
            recovered.active_size,
        );
        let clock = recovered.store_clock;
        let mut sequencer = Sequencer::new(Arc::clone(shared), appender, clock);
        if sealed {
            sequencer.complete_rotation(&mut LazyReleaseLock::new(&release))?;
        } else if is_outdated {
            let mut release = LazyReleaseLock::new(&release);
            sequencer.prepare_log(&mut release)?;
            sequencer.seal(&mut release)?;
        }
        if !clean {
            release.lock().store_published(false);
        }
        Ok(Self {
            shared: Arc::clone(shared),
            backlog: shared.options.is_node.then(|| Backlog::new(Arc::clone(&queue))),
            queue,
            maintenance,
            durable,
            sequencer: Mutex::new(sequencer),
            waiting_callers: AtomicUsize::new(0),
            release,
        })
    }

    /// Starts the maintenance thread.
    pub(crate) fn start_maintenance(&self) -> Result<()> {
        self.maintenance.start()
    }

    /// Records in the manifest that the store has a state log.
    pub(crate) fn note_state_log(&self) -> Result<()> {
        self.maintenance.note_state_log()
    }

    /// Queues packed appends. `more` announces that further appends will follow immediately.
    pub(crate) fn submit(
        &self,
        bytes: Vec<u8>,
        sink: Arc<dyn OutcomeSink>,
        more: bool,
    ) -> Result<()> {
        if bytes.is_empty() {
            self.queue.announce(more);
            return Ok(());
        }
        let submission = self.queue.admit(bytes, sink)?;
        match &self.backlog {
            Some(backlog) => backlog.add_appends(submission),
            None => self.queue.push(Work::Append(submission), more),
        }
    }

    /// Submits appends for a blocking caller. If the writer is idle, the caller's thread does the
    /// work itself, which saves waking another thread.
    pub(crate) fn submit_and_help(&self, bytes: Vec<u8>, sink: Arc<dyn OutcomeSink>) -> Result<()> {
        let submission = self.queue.admit(bytes, sink)?;
        if let Some(backlog) = &self.backlog {
            return backlog.add_appends(submission);
        }
        match self.sequencer.try_lock() {
            Some(sequencer) if self.queue.is_empty() => {
                let mut delivery = Delivery::default();
                delivery.register_appends(&submission);
                self.queue.announce(false);
                self.process_work(sequencer, [Work::Append(submission)].into(), &mut delivery);
                Ok(())
            }
            _ => self.queue.push(Work::Append(submission), false),
        }
    }

    /// Whether no append is waiting or being validated.
    pub(crate) fn is_idle(&self) -> bool {
        !self.sequencer.is_locked() && self.queue.is_empty()
    }

    /// Records features in the manifest before they are used, together with this engine's format.
    pub(crate) fn note_features(&self, features: u64) -> Result<()> {
        self.maintenance.note_features(features)
    }

    /// Submits one append together with a tombstone. Both are committed in the same frame.
    pub(crate) fn submit_tombstone(
        &self,
        bytes: Vec<u8>,
        sink: Arc<dyn OutcomeSink>,
        tombstone: Tombstone,
    ) -> Result<()> {
        self.note_features(tombstone.removal.features())?;
        let mut submission = self.queue.admit(bytes, sink)?;
        submission.tombstone = Some(tombstone);
        self.queue.push(Work::Append(submission), false)
    }

    /// Prepares the log for writing. Call this before changing HEAD.
    pub(crate) fn begin(&self) -> Result<()> {
        let mut release = LazyReleaseLock::new(&self.release);
        self.ask_for_sequencer(Mutex::lock).prepare_log(&mut release)
    }

    /// Seals the active segment, so that compaction can rewrite it.
    pub(crate) fn seal(&self) -> Result<()> {
        self.with_sequencer(Sequencer::seal)
    }

    /// Frees most of the active segment's unused end for other files. Returns whether there was any.
    pub(crate) fn give_up_unused(&self) -> bool {
        self.ask_for_sequencer(Mutex::lock).give_up_unused()
    }

    /// Whether ordinary appends are refused for lack of space.
    pub(crate) fn lacks_space(&self) -> bool {
        self.ask_for_sequencer(Mutex::lock).appender.lacks_space()
    }

    /// Takes the sequencer with `lock`. While this waits, the writer's threads hand the sequencer
    /// over after each group, so that a steady stream of appends cannot starve the caller.
    fn ask_for_sequencer<'a, G>(&'a self, lock: impl FnOnce(&'a Mutex<Sequencer>) -> G) -> G {
        self.waiting_callers.fetch_add(1, Ordering::Relaxed);
        let guard = lock(&self.sequencer);
        self.waiting_callers.fetch_sub(1, Ordering::Relaxed);
        guard
    }

    /// Runs `step` on the caller's thread while holding the sequencer lock.
    fn with_sequencer<T>(
        &self,
        step: impl FnOnce(&mut Sequencer, &mut LazyReleaseLock<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut sequencer = self.ask_for_sequencer(Mutex::lock);
        let done =
            self.supervise(|| step(&mut sequencer, &mut LazyReleaseLock::new(&self.release)));
        done.unwrap_or_else(|| Err(self.shared.poisoned().unwrap_or(Error::Closed)))
    }

    pub(crate) fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_ref()
    }

    pub(crate) fn maintenance(&self) -> &Arc<MaintenanceThread> {
        &self.maintenance
    }

    /// The extent of the log, and the recorded time of its last frame.
    pub(crate) fn extent(&self) -> (Extent, u64) {
        let sequencer = self.ask_for_sequencer(Mutex::lock);
        (sequencer.extent(), sequencer.appender.end.frames().recorded_us)
    }

    /// Validates appends for a cluster node without writing them.
    pub(crate) fn try_appends(
        &self,
        appends: &[Result<&[u8]>],
        tombstone: Option<&Tombstone>,
    ) -> Result<TrialResult> {
        self.with_sequencer(|sequencer, release| {
            Ok(sequencer.try_appends(appends, tombstone, release))
        })
    }

    /// Remembers the deduplication tokens of retries that a node rejected or stored.
    pub(crate) fn note_refused(&self, tokens: &[u64]) {
        for token in tokens {
            self.ask_for_sequencer(Mutex::lock).tokens.refused.add(*token);
        }
    }

    /// Writes a replicated commit, which a node has already validated.
    pub(crate) fn apply(&self, commit: &Commit<'_>) -> Result<()> {
        self.with_sequencer(|sequencer, release| {
            let checked = sequencer.check_applied_in_order(commit.start);
            checked.inspect_err(|_| release.get().store_published(false))
        })?;
        if let Some(tombstone) = &commit.tombstone {
            self.note_features(tombstone.removal.features())?;
        }
        self.with_sequencer(|sequencer, release| sequencer.apply(commit, release))
    }

    /// Waits until the sealed segments have their indexes.
    pub(crate) fn wait_for_indexes(&self) -> Result<()> {
        self.maintenance.wait_for_indexes()
    }

    /// Rewrites the key index files that cover any of these positions.
    pub(crate) fn renew_key_index(&self, positions: Positions) -> Result<()> {
        self.maintenance.renew_key_index(positions)
    }

    /// Lists a rewritten segment in the manifest, and notifies readers in other processes.
    pub(crate) fn list_rewritten(&self, segment: &Segment) -> Result<()> {
        self.maintenance.list_rewritten(&segment.header)?;
        self.release.lock().store_published(false);
        Ok(())
    }

    /// Notifies readers in other processes that a segment was compressed or moved to cold storage.
    pub(crate) fn announce_form(&self) -> Result<()> {
        self.maintenance.next_generation()?;
        self.release.lock().store_published(false);
        Ok(())
    }

    /// Returns the gate at which a blocking caller waits for its outcome.
    pub(crate) fn gate(&self) -> Arc<Gate> {
        self.queue.gate()
    }

    /// Queues a request to sync everything submitted so far.
    pub(crate) fn sync(&self) -> Result<Arc<Ticket>> {
        self.queue.sync()
    }

    /// The synced end of the log.
    pub(crate) fn synced(&self) -> LogPoint {
        self.durable.synced()
    }

    /// Returns the number of appends that have no outcome yet, and their size in bytes.
    pub(crate) fn pending(&self) -> (u64, u64) {
        self.queue.pending()
    }

    /// Rejects further appends. Queued ones are still written, but those in a node's backlog fail.
    pub(crate) fn close(&self) {
        self.backlog.iter().for_each(Backlog::close);
        self.queue.close();
    }

    /// Runs the writer on this thread and a second one until the queue closes, then closes the log.
    pub(crate) fn run(&self) {
        std::thread::scope(|scope| {
            let second = std::thread::Builder::new().name("tetralog-writer2".into());
            // If the second thread cannot be started, this one does all the work.
            let _ = second.spawn_scoped(scope, || self.work());
            self.work();
        });
        self.finish();
    }

    /// Fails if the store's files were moved, replaced or overwritten.
    pub(crate) fn check_location(&self) -> Result<()> {
        let mut sequencer = self.ask_for_sequencer(Mutex::lock);
        sequencer.appender.check_location();
        sequencer.appender.location_error().cloned().map_or(Ok(()), Err)
    }

    /// Fails with the error that keeps appends from being written, if there is one. It fails with
    /// [`Error::WouldWait`] if a write or a sync takes longer than `timeout`.
    pub(crate) fn probe(&self, timeout: Duration) -> Result<()> {
        // A sync runs without the sequencer's lock.
        if self.durable.is_stalled(timeout) {
            return Err(Error::WouldWait);
        }
        let sequencer = self.ask_for_sequencer(|mutex| mutex.try_lock_for(timeout));
        sequencer.ok_or(Error::WouldWait)?.probe()
    }

    /// Syncs the log, and stops the maintenance thread even if that fails.
    pub(crate) fn finish(&self) {
        self.supervise(|| self.sequencer.lock().finish(&mut self.release.lock()));
        self.supervise(|| self.maintenance.stop());
        if !self.shared.options.is_inner {
            self.shared.reserve.close(&self.shared.layout());
        }
    }

    fn work(&self) {
        while let Some(reason) = self.queue.wait() {
            self.supervise(|| self.handle_wake(reason));
        }
    }

    /// Runs a step of the writer. If it panics, this poisons the store, so that nothing more is
    /// acknowledged, and returns `None`. The thread keeps running in order to reject further
    /// appends.
    fn supervise<T>(&self, step: impl FnOnce() -> T) -> Option<T> {
        let done = catch_unwind(AssertUnwindSafe(step));
        if done.is_err() {
            self.shared.poison("the writer stopped unexpectedly");
        }
        done.ok()
    }

    fn handle_wake(&self, reason: WakeReason) {
        match reason {
            WakeReason::Work => {
                let sequencer = self.sequencer.lock();
                let work = self.queue.pop(0);
                if !work.is_empty() {
                    let mut delivery = Delivery::default();
                    delivery.register(&work);
                    self.process_work(sequencer, work, &mut delivery);
                }
            }
            WakeReason::Sync => {
                let _ = self.durable.sync();
                self.release.lock().store_published(false);
            }
        }
    }

    /// Adds newly queued work to the open group, waiting briefly for any that was announced.
    fn add_new_work(
        &self,
        sequencer: &mut Sequencer,
        delivery: &mut Delivery,
        release: &mut LazyReleaseLock<'_>,
    ) {
        while delivery.needs_sync(&self.shared) && sequencer.is_below(OPEN_BELOW_BYTES) {
            self.queue.delay_commit();
            let more = self.queue.pop(sequencer.group.length());
            if more.is_empty() {
                break;
            }
            delivery.register(&more);
            sequencer.sequence(more, delivery, release);
            sequencer.prepare_group();
        }
        let last = self.queue.pop_last(sequencer.group.length());
        delivery.register(&last);
        sequencer.sequence(last, delivery, release);
    }

    /// Validates, writes and releases a batch of work. A panic poisons the store and rejects the
    /// registered appends in order.
    fn process_work(
        &self,
        mut sequencer: MutexGuard<'_, Sequencer>,
        work: VecDeque<Work>,
        delivery: &mut Delivery,
    ) {
        let mut release = LazyReleaseLock::new(&self.release);
        self.queue.start_draining();
        let written = self.supervise(|| {
            sequencer.start_group();
            sequencer.sequence(work, delivery, &mut release);
            sequencer.prepare_group();
            // This may block until the previous group is synced. Work that arrives meanwhile joins
            // this group.
            release.get();
            self.add_new_work(&mut sequencer, delivery, &mut release);
            sequencer.write_group()
        });
        match &written {
            None => self.queue.stop_draining(),
            // The store is poisoned before another thread gets the sequencer, which would write
            // after a frame that may be incomplete.
            Some(Err(error)) => self.shared.poison(&error.to_string()),
            Some(Ok(_)) => {}
        }
        let release = release.get();
        if self.waiting_callers.load(Ordering::Relaxed) > 0 {
            MutexGuard::unlock_fair(sequencer);
        } else {
            drop(sequencer);
        }
        let released =
            written.and_then(|written| self.supervise(|| release.release(written, delivery)));
        if released.is_none() {
            let error = self.shared.poisoned().unwrap_or(Error::Closed);
            delivery.reject_all(&error, &self.queue);
            self.supervise(|| release.store_published(false));
        }
    }
}
