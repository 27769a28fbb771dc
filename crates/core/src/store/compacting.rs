//! Runs compactions and segment compression one at a time, and throttles them in favour of reads
//! and appends.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{FairMutex, FairMutexGuard, Mutex};

use super::Store;
use crate::compact::{
    Compacted, Compaction, FinishedRedactions, MacRenewal, Task, compress, due_for_compression, run,
};
use crate::error::{Error, KeyFault, Result};
use crate::fs::{SegmentForm, waited_for_bucket};
use crate::progress::{OpenProgress, Progress, WorkCounter};
use crate::raw::Purpose;
use crate::replication::Node;
use crate::segment::Segment;

/// How often a compaction that is waiting for the lock checks for cancellation.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The lock that serialises compaction and compression, with their shared state.
#[derive(Debug, Default)]
pub(super) struct CompactionLock {
    /// Fair, so that a compaction that waits comes before the next segment to compress.
    turn: FairMutex<()>,
    /// Whether the store is closing.
    is_ending: AtomicBool,
    /// The serial numbers of segments that stay plain, because they are damaged.
    damaged: Mutex<Vec<u32>>,
}

impl CompactionLock {
    /// Takes the compaction lock. The wait can be cancelled through `watch`.
    fn turn(&self, watch: &WorkCounter<'_>) -> Result<FairMutexGuard<'_, ()>> {
        loop {
            let turn = self.turn.try_lock_for(CANCEL_CHECK_INTERVAL);
            watch.report()?;
            if let Some(turn) = turn {
                return Ok(turn);
            }
        }
    }

    /// Cancels compactions, and waits until they have stopped touching files.
    pub(super) fn end(&self) {
        self.is_ending.store(true, Ordering::Release);
        drop(self.turn.lock());
    }
}

/// The start of a step of throttled work.
#[derive(Debug, Clone, Copy)]
struct Step {
    began: Instant,
    waited: Duration,
    end_of_log: u64,
}

impl Step {
    fn begin(store: &Store) -> Self {
        let end_of_log = store.raw.shared.watermark();
        Self { began: Instant::now(), waited: waited_for_bucket(), end_of_log }
    }

    /// How long the step has worked. Waiting for the bucket takes nothing from reads and appends.
    fn work(&self) -> Duration {
        (self.began.elapsed() + self.waited).saturating_sub(waited_for_bucket())
    }
}

/// Throttles a compaction in favour of reads and appends. After each step it sleeps for half of the
/// time that the step has worked, or three times that long if events were appended. It cancels the
/// compaction when the store closes.
#[derive(Debug)]
struct Throttle<'a> {
    store: &'a Store,
    observer: &'a dyn Progress,
    step: Cell<Step>,
}

impl Progress for Throttle<'_> {
    fn progress(&self, progress: OpenProgress) -> ControlFlow<()> {
        if self.store.compacting.is_ending.load(Ordering::Acquire) {
            return ControlFlow::Break(());
        }
        self.observer.progress(progress)?;
        let step = self.step.get();
        // Sleeping while the state log is locked would only delay its writers.
        if !self.store.state().is_held() {
            let rest = step.work() / 2;
            let grows = self.store.raw.shared.watermark() != step.end_of_log;
            thread::sleep(if grows { 3 * rest } else { rest });
        }
        self.step.set(Step::begin(self.store));
        ControlFlow::Continue(())
    }
}

impl Store {
    /// Purges hidden data from the files. With `dry_run` it only reports what it would purge, which
    /// also works in a read-only store.
    ///
    /// Reads and appends continue meanwhile. After a failure or cancellation, the next compaction
    /// finishes the work.
    pub fn compact(
        &self,
        what: Compaction,
        dry_run: bool,
        progress: &dyn Progress,
    ) -> Result<Compacted> {
        self.compact_up_to(what, usize::MAX, dry_run, progress)
    }

    /// Like [`Store::compact`], but leaves the deletions after a deletion epoch to the next compaction. A purged
    /// event no longer shows which saved states its deletion has outdated, so the caller finds that out first.
    ///
    /// A node fails with [`Error::Outdated`] if a deletion up to that epoch was undone since.
    pub fn compact_up_to(
        &self,
        what: Compaction,
        deletion_epoch: usize,
        dry_run: bool,
        progress: &dyn Progress,
    ) -> Result<Compacted> {
        self.raw.check_open()?;
        if !dry_run {
            self.raw.check_writable()?;
        } else if self.raw.shared.is_damaged() {
            return Err(Error::Corrupt { damage: self.damage() });
        }
        let renewed = match (what, self.raw.shared.integrity()) {
            (Compaction::Rekey, Some(integrity)) => {
                MacRenewal::OtherThan(integrity.keys().first().id())
            }
            (Compaction::Rekey, None) => {
                return Err(Error::key(
                    KeyFault::Missing,
                    self.raw.directory(),
                    "the store was opened without keys, so there is none to change to",
                ));
            }
            _ => MacRenewal::None,
        };
        self.throttled(progress, |watch| {
            let _one_at_a_time = self.compacting.turn(watch)?;
            let purges_deleted = !matches!(what, Compaction::Expired | Compaction::State);
            let node = self.own_node()?.filter(|_| !dry_run && purges_deleted);
            if let (Some(node), Compaction::All | Compaction::Rekey) = (node, what) {
                node.make_final(deletion_epoch)?;
            }
            let finals = node.map(Node::final_tombstones).transpose()?;
            let reads_cold = self.has_cold() && purges_deleted;
            let loaded = reads_cold.then(|| FinishedRedactions::load(&self.raw));
            let (finals, finished) = (finals.as_ref(), loaded.as_ref());
            let task = Task { what, finals, deletion_epoch, renewed, finished };
            let compacted = run(&self.raw, self.state(), task, dry_run, watch)?;
            if let Some(finished) = loaded {
                finished.save(&self.raw);
            }
            Ok(compacted)
        })
    }

    /// Whether [`Store::compress_next`] may have work. Makes no system call.
    pub fn has_compression_due(&self, after_bytes: u64) -> bool {
        self.next_to_compress(after_bytes).is_some() && self.raw.check_writable().is_ok()
    }

    fn next_to_compress(&self, after_bytes: u64) -> Option<Arc<Segment>> {
        let (layout, damaged) = (self.raw.shared.layout(), self.compacting.damaged.lock());
        let mut due = due_for_compression(&layout, after_bytes);
        due.find(|segment| !damaged.contains(&segment.serial)).cloned()
    }

    /// Compresses the oldest plain segment that ends at least `after_bytes` before the end of the log. Returns false
    /// if there is none, or a compaction is running.
    ///
    /// Reads and appends go on meanwhile. A damaged segment fails the call once, and later calls leave it out.
    pub fn compress_next(&self, after_bytes: u64, progress: &dyn Progress) -> Result<bool> {
        self.raw.check_writable()?;
        let Some(_turn) = self.compacting.turn.try_lock() else { return Ok(false) };
        self.throttled(progress, |watch| {
            while let Some(segment) = self.next_to_compress(after_bytes) {
                watch.report()?;
                segment.recheck_form(SegmentForm::Compressed);
                if segment.stored_length()?.is_some() {
                    continue;
                }
                let compressed = self
                    .raw
                    .with_reserve(Purpose::Rewrite, || compress(&self.raw, &segment, watch));
                if let Err(Error::Corrupt { .. }) = compressed {
                    self.compacting.damaged.lock().push(segment.serial);
                }
                return compressed.map(|()| true);
            }
            Ok(false)
        })
    }

    /// Runs throttled work that replaces segment files. Closing the store cancels it.
    fn throttled<T>(
        &self,
        progress: &dyn Progress,
        work: impl FnOnce(&WorkCounter<'_>) -> Result<T>,
    ) -> Result<T> {
        let step = Cell::new(Step::begin(self));
        let observer = Throttle { store: self, observer: progress, step };
        match work(&WorkCounter::new(&observer)) {
            Err(Error::Cancelled) if self.compacting.is_ending.load(Ordering::Acquire) => {
                Err(Error::Closed)
            }
            result => result,
        }
    }
}
