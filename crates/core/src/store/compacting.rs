//! Compactions of an open store and the compression of its segments, one at a time.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use super::Store;
use crate::compact::{Compacted, Compaction, Renewed, Task, compress, due_for_compression, run};
use crate::error::{Error, KeyFault, Result};
use crate::fs::SegmentForm;
use crate::progress::{OpenProgress, Progress, WorkCounter};
use crate::replication::Node;
use crate::segment::Segment;

/// Time after which a compaction that waits for another one checks whether it was cancelled.
const LOOK: Duration = Duration::from_millis(50);

/// The turn to compact a store.
#[derive(Debug, Default)]
pub(super) struct Compacting {
    turn: Mutex<()>,
    /// Whether the store closes.
    is_ending: AtomicBool,
    /// The serial numbers of segments that stay plain, because they are damaged.
    damaged: Mutex<Vec<u32>>,
}

impl Compacting {
    /// Waits for the compaction before, as long as the watch does not cancel that.
    fn turn(&self, watch: &WorkCounter<'_>) -> Result<MutexGuard<'_, ()>> {
        loop {
            let turn = self.turn.try_lock_for(LOOK);
            watch.report()?;
            if let Some(turn) = turn {
                return Ok(turn);
            }
        }
    }

    /// Cancels compactions, and waits until they have left the files alone.
    pub(super) fn end(&self) {
        self.is_ending.store(true, Ordering::Release);
        drop(self.turn.lock());
    }
}

/// Lets a compaction rest after each step, so that reads and appends get on: for half the time that the
/// step took, and three times as long if events were appended meanwhile. Ends it when its store closes.
#[derive(Debug)]
struct Considerate<'a> {
    store: &'a Store,
    observer: &'a dyn Progress,
    /// When the current step began, and where the log ended then.
    step: Cell<(Instant, u64)>,
}

impl Progress for Considerate<'_> {
    fn progress(&self, progress: OpenProgress) -> ControlFlow<()> {
        if self.store.compacting.is_ending.load(Ordering::Acquire) {
            return ControlFlow::Break(());
        }
        self.observer.progress(progress)?;
        let (began, end) = self.step.get();
        // A rest would only keep those waiting who write to the state log.
        if !self.store.state().is_held() {
            let rest = began.elapsed() / 2;
            let grows = self.store.raw.shared.watermark() != end;
            thread::sleep(if grows { 3 * rest } else { rest });
        }
        self.step.set((Instant::now(), self.store.raw.shared.watermark()));
        ControlFlow::Continue(())
    }
}

impl Store {
    /// Removes from the files what readers do not see any more. With `dry_run` it only reports what
    /// that would be, in a read-only store too.
    ///
    /// Reads and appends go on meanwhile. When it is cancelled or fails, the rest is left to the next
    /// compaction.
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
                Renewed::OtherThan(integrity.keys().first().id())
            }
            (Compaction::Rekey, None) => {
                return Err(Error::key(
                    KeyFault::Missing,
                    self.raw.directory(),
                    "the store was opened without keys, so there is none to change to",
                ));
            }
            _ => Renewed::None,
        };
        self.considerately(progress, |watch| {
            let _one_at_a_time = self.compacting.turn(watch)?;
            let node = self.own_node()?.filter(|_| !dry_run && what != Compaction::Expired);
            if let (Some(node), Compaction::All | Compaction::Rekey) = (node, what) {
                node.make_final(deletion_epoch)?;
            }
            let finals = node.map(Node::final_tombstones).transpose()?;
            run(
                &self.raw,
                self.state(),
                Task { what, finals: finals.as_ref(), deletion_epoch, renewed },
                dry_run,
                watch,
            )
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
        let Some(turn) = self.compacting.turn.try_lock() else { return Ok(false) };
        let compressed = self.considerately(progress, |watch| {
            while let Some(segment) = self.next_to_compress(after_bytes) {
                watch.report()?;
                segment.recheck_form(SegmentForm::Compressed);
                if segment.stored_length()?.is_some() {
                    continue;
                }
                let compressed = compress(&self.raw, &segment, watch);
                if let Err(Error::Corrupt { .. }) = compressed {
                    self.compacting.damaged.lock().push(segment.serial);
                }
                return compressed.map(|()| true);
            }
            Ok(false)
        });
        // A compaction that waits comes before the next segment.
        MutexGuard::unlock_fair(turn);
        compressed
    }

    /// Runs work that replaces the files of segments, with rests, until the store closes.
    fn considerately<T>(
        &self,
        progress: &dyn Progress,
        work: impl FnOnce(&WorkCounter<'_>) -> Result<T>,
    ) -> Result<T> {
        let step = Cell::new((Instant::now(), self.raw.shared.watermark()));
        let observer = Considerate { store: self, observer: progress, step };
        match work(&WorkCounter::new(&observer)) {
            Err(Error::Cancelled) if self.compacting.is_ending.load(Ordering::Acquire) => {
                Err(Error::Closed)
            }
            result => result,
        }
    }
}
