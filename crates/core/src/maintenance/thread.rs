//! The maintenance thread prepares the next segment's file and writes the derived files, so that
//! the writer does not have to. Jobs that could block the writer (a spare or a run) are done
//! immediately, even in the middle of a merge. The writer waits only if maintenance falls far
//! behind.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;

use parking_lot::{Condvar, Mutex};

use super::declared::build_missing;
use super::{
    extend_key_index, merge_key_index, merge_runs, merge_sealed, renew_key_index, unmerged,
    unwritten, update_catalog, write_run,
};
use crate::error::{AtPath, Error, Result};
use crate::format::manifest::{COMPACTED, Manifest, NEXT_STATE, THINNED};
use crate::fs::{ALLOCATES_HOLES, File, OpenMode};
use crate::index::keys::Pace;
use crate::index::{FrameTotals, IndexBuilder, Part, Tail};
use crate::log::{LogPoint, Shared, SyncTracker};
use crate::positions::Positions;
use crate::segment::{HEADER_PAGE, Segment, SegmentHeader, is_spare};

/// The writer blocks while more than this many jobs are pending.
const BACKLOG_MAX: usize = 4;
/// The writer blocks while more than this many sealed segments have no index.
const UNMERGED_MAX: usize = 4;
/// How often compaction requests the indexes of sealed segments. The first attempt may only rebuild
/// a damaged run.
const INDEX_TRIES: usize = 2;
/// If runs cannot be written and more than this many tails are in memory, an append that needs a
/// new segment fails.
const UNWRITTEN_MAX: usize = 8;

/// A preallocated file for the next segment. It is listed in the manifest, but its header is
/// unwritten or torn.
#[derive(Debug, Clone)]
pub(crate) struct Spare {
    pub(crate) file: Arc<dyn File>,
    pub(crate) path: PathBuf,
    pub(crate) number: u64,
    pub(crate) size: u64,
}

/// How a segment gets its disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Allocation {
    /// Only if there is also room for the reserve.
    Covered,
    /// From whatever is free, which may be on loan from the reserve.
    Borrowed,
}

/// A job for the maintenance thread.
#[derive(Debug)]
pub(crate) enum Job {
    /// Prepare the file of a coming segment.
    Spare { number: u64, size: u64 },
    /// Write the index of a tail as a run. The tail ends at `end`.
    Run { tail: Arc<Tail>, totals: FrameTotals, end: LogPoint },
    /// Make the index of a sealed segment, and free the unused space of its file.
    Seal { segment: Arc<Segment>, totals: FrameTotals },
    /// Only trigger the maintenance pass that follows every job, which retries failed work.
    Maintenance,
    /// Rewrite the key index files that cover any of these positions.
    Renew { positions: Positions, done: Sender<Result<()>> },
}

#[derive(Debug, Default)]
struct MaintenanceWork {
    spare: Option<Spare>,
    /// The thread is preparing the spare.
    preparing: bool,
    /// Number of the last segment whose file the writer took. The maintenance thread must not touch files
    /// up to it.
    taken_up_to: u64,
    /// Jobs that are queued or under way.
    backlog: usize,
    /// Whether a maintenance pass has run since the last job. The first pass runs when the thread
    /// starts.
    is_idle: bool,
    /// Sealed segments whose runs were not yet merged into one index.
    unmerged: usize,
    /// Error of the last tail that could not be written.
    run_error: Option<Error>,
    /// Error of the last try to make the indexes of sealed segments.
    merge_error: Option<Error>,
    /// Error of the last try to build declared indexes.
    build_error: Option<Error>,
}

/// The maintenance thread of a store that is open for writing.
#[derive(Debug)]
pub(crate) struct MaintenanceThread {
    shared: Arc<Shared>,
    durable: Arc<SyncTracker>,
    manifest: Mutex<Manifest>,
    manifest_generation: AtomicU64,
    state: Mutex<MaintenanceWork>,
    changed: Condvar,
    /// Set when the store is closing. Work that can wait until the next open is skipped.
    closing: AtomicBool,
    /// Set when a value file has gone missing. The current pass may already be past its part, so
    /// another pass is needed.
    is_woken: AtomicBool,
    jobs: Mutex<Option<Sender<Job>>>,
    /// The other end of `jobs`, which the thread locks.
    receiver: Mutex<Receiver<Job>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl IndexBuilder for MaintenanceThread {
    fn wake(&self) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.queue_job(Job::Maintenance);
    }
}

impl MaintenanceThread {
    /// Prepares the thread without starting it. `spare` is the one that recovery found.
    pub(crate) fn new(
        shared: Arc<Shared>,
        durable: Arc<SyncTracker>,
        manifest: Manifest,
        spare: Option<Spare>,
    ) -> Self {
        let (sender, receiver) = mpsc::channel();
        Self {
            shared,
            durable,
            manifest_generation: AtomicU64::new(manifest.generation),
            manifest: Mutex::new(manifest),
            state: Mutex::new(MaintenanceWork { spare, ..MaintenanceWork::default() }),
            changed: Condvar::new(),
            closing: AtomicBool::new(false),
            is_woken: AtomicBool::new(false),
            jobs: Mutex::new(Some(sender)),
            receiver: Mutex::new(receiver),
            thread: Mutex::new(None),
        }
    }

    /// Starts the thread, once.
    pub(crate) fn start(self: &Arc<Self>) -> Result<()> {
        let mut thread = self.thread.lock();
        if thread.is_none() {
            let own = Arc::clone(self);
            let started = std::thread::Builder::new()
                .name("tetralog-maint".into())
                .spawn(move || own.do_jobs(&own.receiver.lock()))
                .at(&self.shared.directory)?;
            *thread = Some(started);
        }
        Ok(())
    }

    pub(crate) fn manifest_generation(&self) -> u64 {
        self.manifest_generation.load(Ordering::Acquire)
    }

    pub(crate) fn queue_job(&self, job: Job) {
        if let Some(jobs) = &*self.jobs.lock() {
            let mut state = self.state.lock();
            state.backlog += 1;
            state.is_idle = false;
            drop(state);
            let _ = jobs.send(job);
        }
    }

    /// Blocks while maintenance is far behind. This bounds the memory used by unwritten tails.
    pub(crate) fn wait_for_backlog(&self) {
        let mut state = self.state.lock();
        while state.backlog > BACKLOG_MAX || state.unmerged > UNMERGED_MAX {
            self.changed.wait(&mut state);
        }
    }

    /// Finishes the waiting jobs, stops the thread, and removes an unused spare, so that a closed
    /// store takes little more space than it uses.
    pub(crate) fn stop(&self) {
        self.jobs.lock().take();
        self.closing.store(true, Ordering::Release);
        let thread = self.thread.lock().take();
        if let Some(thread) = thread {
            let _ = thread.join();
        }
        if let Some(spare) = self.state.lock().spare.take() {
            let _ = self.shared.fs.remove(&spare.path);
        }
    }

    /// Returns a segment file of at least `size` bytes, creating it if none was prepared. A file
    /// that failed to sync is never returned again, because its state on disk is unknown.
    pub(crate) fn take_spare(&self, number: u64, size: u64, how: Allocation) -> Result<Spare> {
        let mut state = self.state.lock();
        while state.preparing {
            self.changed.wait(&mut state);
        }
        // A job that is still queued must not touch the file.
        state.taken_up_to = number;
        let ready = state.spare.take().filter(|spare| spare.number == number);
        drop(state);
        let spare = match ready {
            Some(spare) => spare,
            None => self.make_spare(number, size, how)?,
        };
        if spare.size >= size {
            return Ok(spare);
        }
        if let Err(error) = self.allocate(&*spare.file, (number, size), how).at(&spare.path) {
            let _ = spare.file.release(spare.size..size);
            self.state.lock().spare = Some(spare);
            return Err(error);
        }
        spare.file.sync().at(&spare.path)?;
        Ok(Spare { size, ..spare })
    }

    fn allocate(
        &self,
        file: &dyn File,
        (number, size): (u64, u64),
        how: Allocation,
    ) -> io::Result<()> {
        let taken = if ALLOCATES_HOLES { 0 } else { size };
        match how {
            Allocation::Covered => {
                self.shared.allocate_covered((number, taken), || file.allocate(size))
            }
            Allocation::Borrowed => file.allocate(size),
        }
    }

    /// Keeps a file from [`Self::take_spare`] that was not used, for the next call.
    pub(crate) fn return_spare(&self, spare: Spare) {
        self.state.lock().spare = Some(spare);
    }

    /// Creates a segment's file and lists it in the manifest. A file from an earlier attempt is
    /// replaced atomically and never removed first, because a power cut must not leave a sealed
    /// segment without a successor.
    fn make_spare(&self, number: u64, size: u64, how: Allocation) -> Result<Spare> {
        let (fs, path) = (&self.shared.fs, self.shared.segment_path(number));
        if fs.kind(&path).at(&path)?.is_some() && !is_spare(&**fs, &path)? {
            return Err(Error::format(&path, "is a segment already"));
        }
        let unfinished = path.with_extension("tmp");
        let made = fs
            .open(&unfinished, OpenMode::Create)
            .and_then(|file| {
                self.allocate(&*file, (number, size), how)?;
                if ALLOCATES_HOLES {
                    // The header is written after the previous segment is sealed, and must not fail
                    // then for lack of space.
                    file.reserve(0..HEADER_PAGE)?;
                }
                file.sync()
            })
            .and_then(|()| fs.rename(&unfinished, &path));
        if let Err(error) = made.at(&path) {
            let _ = fs.remove(&unfinished);
            return Err(error);
        }
        let directory = self.shared.segments_directory();
        let listed = fs.sync_dir(&directory).at(&directory);
        if let Err(error) = listed.and_then(|()| self.list_in_manifest(number)) {
            if !self.manifest.lock().lists(number) {
                let _ = fs.remove(&path);
            }
            return Err(error);
        }
        let file = fs.open(&path, OpenMode::Write).at(&path)?;
        Ok(Spare { file, path, number, size })
    }

    fn list_in_manifest(&self, number: u64) -> Result<()> {
        let mut manifest = self.manifest.lock();
        if manifest.lists(number) {
            // A process may have listed it and been killed before the manifest's name was durable.
            let directory = &self.shared.directory;
            return self.shared.fs.sync_dir(directory).at(directory);
        }
        let mut next = manifest.clone();
        next.generation += 1;
        next.segments.push((number, 1));
        next.write(&*self.shared.fs, &self.shared.directory)?;
        self.manifest_generation.store(next.generation, Ordering::Release);
        *manifest = next;
        Ok(())
    }

    /// Durably lists a rewritten segment in the manifest. From then on, the files that it replaces
    /// are no longer part of the log.
    pub(crate) fn list_rewritten(&self, new: &SegmentHeader) -> Result<()> {
        let mut manifest = self.manifest.lock();
        let mut next = manifest.clone();
        next.generation += 1;
        next.incompatible |= COMPACTED | THINNED;
        next.segments.retain(|(listed, _)| !new.stands_for(*listed));
        let at = next.segments.partition_point(|(listed, _)| *listed < new.number);
        next.segments.insert(at, (new.number, new.generation));
        let (fs, directory) = (&*self.shared.fs, &self.shared.directory);
        if let Err(error) = next.write(fs, directory) {
            let there = Manifest::read(fs, directory);
            if !matches!(there, Ok(Some(there)) if there == *manifest) {
                // After a crash, the manifest may list the new file, which lacks the purged events.
                // Stop writing, so that their deletion cannot be undone meanwhile.
                self.shared.poison(&error.to_string());
            }
            return Err(error);
        }
        self.manifest_generation.store(next.generation, Ordering::Release);
        *manifest = next;
        Ok(())
    }

    /// Increments the manifest's generation, so that readers look at the files of the segments again.
    pub(crate) fn next_generation(&self) -> Result<()> {
        let mut manifest = self.manifest.lock();
        let next = Manifest { generation: manifest.generation + 1, ..manifest.clone() };
        next.write(&*self.shared.fs, &self.shared.directory)?;
        self.manifest_generation.store(next.generation, Ordering::Release);
        *manifest = next;
        Ok(())
    }

    /// Rewrites the key index files that cover any of these positions, and waits for the result.
    pub(crate) fn renew_key_index(&self, positions: Positions) -> Result<()> {
        let (done, renewed) = mpsc::channel();
        self.queue_job(Job::Renew { positions, done });
        // Nothing is sent if the store closes first.
        renewed.recv().unwrap_or(Err(Error::Closed))
    }

    /// Waits until every sealed segment has its index. Fails if one cannot be written.
    pub(crate) fn wait_for_indexes(&self) -> Result<()> {
        let is_done = || unmerged(&self.shared.layout()).is_empty();
        for _ in 0..INDEX_TRIES {
            if is_done() {
                return Ok(());
            }
            self.queue_job(Job::Maintenance);
            let mut state = self.state.lock();
            while !state.is_idle && !is_done() {
                self.changed.wait(&mut state);
            }
        }
        if is_done() {
            return Ok(());
        }
        let state = self.state.lock();
        state.run_error.clone().or_else(|| state.merge_error.clone()).map_or(Ok(()), Err)
    }

    /// Resumes building the missing files of declared indexes. If the last attempt failed, this
    /// returns its error once.
    pub(crate) fn resume_index_build(&self) -> Result<()> {
        let mut state = self.state.lock();
        let (failed, is_idle) = (state.build_error.take(), state.is_idle);
        drop(state);
        if is_idle {
            self.wake();
        }
        failed.map_or(Ok(()), Err)
    }

    /// Notes in the manifest that the store has a state log.
    pub(crate) fn note_state_log(&self) -> Result<()> {
        self.note(|manifest| manifest.has_state_log = true)
    }

    /// Notes in the manifest that `state/CURRENT` names the state log again.
    pub(crate) fn end_state_switch(&self) -> Result<()> {
        self.note(|manifest| manifest.incompatible &= !NEXT_STATE)
    }

    /// Records features in the manifest before they are used, together with this engine's format.
    pub(crate) fn note_features(&self, features: u64) -> Result<()> {
        self.note(|manifest| {
            manifest.format = crate::format::FORMAT;
            manifest.incompatible |= features;
        })
    }

    pub(crate) fn is_node(&self) -> bool {
        self.manifest.lock().is_node
    }

    /// Notes in the manifest whether the store is a node.
    pub(crate) fn note_node(&self, is_node: bool) -> Result<()> {
        self.note(|manifest| manifest.is_node = is_node)
    }

    /// Changes the features in the manifest, durably. The generation stays, because it counts changes
    /// of the list of segments.
    fn note(&self, change: impl FnOnce(&mut Manifest)) -> Result<()> {
        let mut manifest = self.manifest.lock();
        let mut next = manifest.clone();
        change(&mut next);
        if next != *manifest {
            next.write(&*self.shared.fs, &self.shared.directory)?;
            *manifest = next;
        }
        Ok(())
    }

    /// Fails if runs cannot be written and too many tails have piled up in memory. The store is not
    /// poisoned.
    pub(crate) fn check_unwritten_tails(&self) -> Result<()> {
        let failed = self.state.lock().run_error.clone();
        match failed.filter(|_| unwritten(&self.shared.layout()).len() > UNWRITTEN_MAX) {
            Some(error) => {
                self.queue_job(Job::Maintenance);
                Err(error)
            }
            None => Ok(()),
        }
    }

    /// Does jobs until the store closes, with a maintenance pass after each.
    fn do_jobs(&self, jobs: &Receiver<Job>) {
        self.maintain(jobs);
        self.update_idle();
        while let Ok(job) = jobs.recv() {
            self.do_job(job);
            self.maintain(jobs);
            self.update_idle();
        }
    }

    fn update_idle(&self) {
        let mut state = self.state.lock();
        state.is_idle = state.backlog == 0;
        drop(state);
        self.changed.notify_all();
    }

    /// Runs the jobs that arrived during a long operation.
    fn do_new_jobs(&self, jobs: &Receiver<Job>) {
        while let Ok(job) = jobs.try_recv() {
            self.do_job(job);
        }
    }

    /// Runs a job. A failure loses nothing: the log has every event, and the tail serves reads
    /// until a later attempt writes its file. If the spare is missing, the writer creates it when
    /// needed, and fails the append if it cannot.
    fn do_job(&self, job: Job) {
        let prepares = matches!(job, Job::Spare { .. });
        let done = catch_unwind(AssertUnwindSafe(|| match job {
            Job::Spare { number, size } => self.prepare_spare(number, size),
            Job::Run { tail, totals, end } => self.finish_tail(&tail, totals, &end),
            Job::Seal { segment, totals } => self.finish_segment(&segment, totals),
            Job::Maintenance => Ok(()),
            Job::Renew { positions, done } => {
                let _ = done.send(renew_key_index(&self.shared, &positions));
                Ok(())
            }
        }));
        if done.is_err() {
            self.shared.poison("the maintenance thread stopped unexpectedly");
        }
        let mut state = self.state.lock();
        state.backlog -= 1;
        state.preparing &= !prepares;
        drop(state);
        self.changed.notify_all();
    }

    /// Writes a tail as a run. Opening skips the frames that a run covers, so they must be durable
    /// first.
    fn finish_tail(&self, tail: &Tail, totals: FrameTotals, end: &LogPoint) -> Result<()> {
        self.durable.reach(end)?;
        tail.finish(totals);
        self.write_runs();
        Ok(())
    }

    /// Writes all tails that have no file yet, with those that could not be written before.
    fn write_runs(&self) {
        let tails = unwritten(&self.shared.layout());
        let failed = tails.iter().find_map(|tail| write_run(&self.shared, tail).err());
        self.state.lock().run_error = failed;
    }

    /// Merges derived files until no sealed segment waits. Failed work is tried again after the
    /// next job.
    fn maintain(&self, jobs: &Receiver<Job>) {
        loop {
            self.is_woken.store(false, Ordering::SeqCst);
            let done = catch_unwind(AssertUnwindSafe(|| self.maintain_once(jobs)));
            if done.is_err() {
                self.shared.poison("the maintenance thread stopped unexpectedly");
                self.note_merged(usize::MAX);
            }
            let is_due =
                self.is_woken.load(Ordering::SeqCst) && !self.closing.load(Ordering::Acquire);
            if self.state.lock().unmerged == 0 && !is_due {
                return;
            }
        }
    }

    /// Writes, merges and lists derived files once, and does new jobs in between.
    fn maintain_once(&self, jobs: &Receiver<Job>) {
        let mut jobs_first = || {
            self.do_new_jobs(jobs);
            Ok(())
        };
        let reserve = &self.shared.reserve;
        reserve.refill();
        // Parts that the key index does not cover slow down every append, so indexing them takes
        // priority over merging. It must not take the space that a compaction has borrowed, though.
        let mut between = || {
            jobs_first()?;
            if reserve.is_short() {
                return Ok(());
            }
            extend_key_index(&self.shared, &mut jobs_first)
        };
        self.write_runs();
        let _ = between();
        self.merge_sealed(&mut between);
        let _ = merge_runs(&self.shared, &mut between);
        let mut unless_closing = || {
            between()?;
            if self.state.lock().unmerged > 0 {
                self.merge_sealed(&mut between);
            }
            if self.closing.load(Ordering::Acquire) { Err(Error::Closed) } else { Ok(()) }
        };
        if !reserve.is_short() {
            let _ = merge_key_index(&self.shared, &mut unless_closing);
        }
        let built = build_missing(&self.shared, &mut unless_closing);
        self.state.lock().build_error = built.err();
        let _ = update_catalog(&self.shared);
    }

    /// Makes the indexes of the segments that were sealed.
    fn merge_sealed(&self, pace: Pace<'_>) {
        let waiting = self.state.lock().unmerged;
        let merged = merge_sealed(&self.shared, pace);
        self.state.lock().merge_error = merged.err();
        self.note_merged(waiting);
    }

    /// Notes that the runs of some sealed segments were merged, or that the attempt failed.
    fn note_merged(&self, segments: usize) {
        let mut state = self.state.lock();
        state.unmerged = state.unmerged.saturating_sub(segments);
        drop(state);
        self.changed.notify_all();
    }

    /// Prepares the next segment's file. A writer that needs it waits until the job is done.
    fn prepare_spare(&self, number: u64, size: u64) -> Result<()> {
        {
            let mut state = self.state.lock();
            if number <= state.taken_up_to || state.spare.is_some() {
                return Ok(());
            }
            state.preparing = true;
        }
        let spare = self.make_spare(number, size, Allocation::Covered)?;
        self.state.lock().spare = Some(spare);
        Ok(())
    }

    /// Writes the last run of a sealed segment, and frees the unused space of its file.
    fn finish_segment(&self, segment: &Arc<Segment>, totals: FrameTotals) -> Result<()> {
        self.state.lock().unmerged += 1;
        for part in &self.shared.layout().parts {
            if let Part::Tail(tail) = part
                && Arc::ptr_eq(part.segment(), segment)
            {
                tail.finish(totals);
            }
        }
        self.write_runs();
        let length = segment.file_length()?;
        segment.file()?.release(segment.end()..length).at(&segment.path)?;
        segment.may_close(&self.shared.fs, None);
        Ok(())
    }
}
