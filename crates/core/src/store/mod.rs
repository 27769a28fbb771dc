//! The store: what an application opens, appends to, reads and closes.

mod backup;
mod compacting;
mod following;
mod forgetting;
mod inner;
mod opening;
mod rewriting;

use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::error::{AtPath, Damage, Error, Result};
use crate::event::NewEvent;
use crate::forget::{Emptied, Touched};
use crate::fs::{KEEPS_USED_FILES, wait_policy};
use crate::index::{Part, is_stand_in};
use crate::log::{Appended, DeletionCopy, Identity, Known, Shared};
use crate::progress::OpenProgress;
use crate::query::{Put, Read, ReadSpec, Source, Verification};
use crate::recovery::{Lock, Recovery};
use crate::state::StateSlot;
use crate::submission::{Append, AppendOptions, SubmissionBuilder};
use crate::tracker::Tracker;
use crate::upkeep;
use crate::writer::{Outcome, OutcomeSink, Receipt, Writer};

use compacting::Compacting;
pub use forgetting::Deleted;

/// Figures of a store.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct StoreStats {
    /// Visible events.
    pub events: u64,
    /// Entities with visible events.
    pub entities: u64,
    /// The newest visible position.
    pub head: Option<u64>,
    /// The newest position that is synced.
    pub synced_position: Option<u64>,
    /// Bytes of log in use.
    pub bytes: u64,
    /// Segments, the active one included.
    pub segments: u64,
    /// Appends waiting for their outcome.
    pub pending_appends: u64,
    /// Bytes of the waiting appends.
    pub pending_bytes: u64,
    /// Progress of building a damaged index again, while that is going on.
    pub rebuilding: Option<OpenProgress>,
}

/// The threads of the writer and the keeper. They start when there is work for them, so that
/// opening a store starts none.
#[derive(Debug, Default)]
enum Threads {
    #[default]
    Waiting,
    Running(JoinHandle<()>),
    Ended,
}

/// An open store. All methods can be called from any thread; those that read may wait for the disk.
#[derive(Debug)]
pub struct Store {
    shared: Arc<Shared>,
    writer: Option<Arc<Writer>>,
    threads: Mutex<Threads>,
    tracker: Option<Arc<Tracker>>,
    /// Lock of the store, held while it is open for writing. The writer thread holds it too, until
    /// it has stopped.
    lock: Mutex<Option<Arc<Lock>>>,
    /// Held by a deletion, which counts what only it may hide.
    forgetting: Mutex<()>,
    deletion_copy: Mutex<DeletionCopy>,
    touched: Mutex<Touched>,
    emptied: Mutex<Emptied>,
    compacting: Compacting,
    recovery: Recovery,
    state: StateSlot,
}

impl Store {
    /// Returns the writer, and starts its threads if they are not running.
    fn working_writer(&self) -> Result<Option<&Arc<Writer>>> {
        let Some(writer) = &self.writer else { return Ok(None) };
        let mut threads = self.threads.lock();
        if matches!(*threads, Threads::Waiting) {
            writer.start_keeper()?;
            let (own, lock) = (Arc::clone(writer), self.lock.lock().clone());
            let thread =
                std::thread::Builder::new().name("tetralog-writer".into()).spawn(move || {
                    own.run();
                    drop(lock);
                });
            *threads = Threads::Running(thread.at(&self.shared.directory)?);
        }
        Ok(Some(writer))
    }

    /// The store's id. It is made with the store and never changes.
    pub fn id(&self) -> [u8; 16] {
        self.shared.store_id
    }

    /// Whether appends are refused, because of the options or because of damage.
    pub fn is_read_only(&self) -> bool {
        self.shared.refuses_writes().is_some()
    }

    /// Whether the store follows a writer elsewhere. Its reads then begin with what that writer has
    /// published since.
    pub fn follows(&self) -> bool {
        self.tracker.is_some()
    }

    /// A file that this store has made, and that the owner of its directory cannot write to, because this
    /// process may not give files away.
    pub fn foreign_file(&self) -> Option<PathBuf> {
        self.shared.fs.foreign_file()
    }

    /// Whether its path still leads to the store's files.
    pub fn is_in_place(&self) -> bool {
        let layout = self.shared.layout();
        layout.segments.last().is_some_and(|active| self.shared.check_place(active).is_ok())
    }

    /// The damage found by opening and since.
    pub fn damage(&self) -> Vec<Damage> {
        self.shared.damage()
    }

    /// The result of recovery.
    pub fn recovery(&self) -> Recovery {
        self.recovery
    }

    /// Hands packed appends to the writer. Their outcomes come through the sink, in order. `more`
    /// announces that another submission follows at once, if only an empty one. A group that is to
    /// be synced waits a moment for it.
    pub fn submit(
        &self,
        submission: Vec<u8>,
        sink: Arc<dyn OutcomeSink>,
        more: bool,
    ) -> Result<()> {
        self.shared.check_open()?;
        match self.working_writer()? {
            Some(writer) => writer.submit(submission, sink, more),
            None if submission.is_empty() => Ok(()),
            None => self.refuse(&submission, &*sink),
        }
    }

    /// Refuses appends to a store without a writer.
    fn refuse(&self, submission: &[u8], sink: &dyn OutcomeSink) -> Result<()> {
        let parts = crate::submission::split(submission)
            .ok_or_else(|| Error::invalid("submission", "is malformed"))?;
        let refusal = self.shared.refuses_writes().unwrap_or(Error::Closed);
        let outcomes = parts.into_iter().map(|(sequence, range)| {
            let bytes = submission.get(range).unwrap_or_default();
            let append = Append::decode(bytes, self.shared.options.max_payload_bytes);
            (sequence, Err(append.err().unwrap_or_else(|| refusal.clone())))
        });
        sink.deliver(outcomes.collect());
        Ok(())
    }

    /// Appends events, all or none, and waits for the outcome.
    pub fn append(&self, events: &[NewEvent<'_>], options: &AppendOptions) -> Result<Receipt> {
        let mut submission = SubmissionBuilder::new();
        submission.push(0, events, options);
        self.append_packed(submission.finish())
    }

    /// Appends like [`Store::append`], from one packed append.
    pub fn append_packed(&self, submission: Vec<u8>) -> Result<Receipt> {
        let waiter = Arc::new(Waiter::default());
        let sink = Arc::clone(&waiter) as Arc<dyn OutcomeSink>;
        self.shared.check_open()?;
        match self.working_writer()? {
            Some(writer) => writer.submit_and_help(submission, sink)?,
            None => self.refuse(&submission, &*sink)?,
        }
        waiter.wait()
    }

    /// Reads the newest event of an entity, as a packed batch of one.
    pub fn latest(&self, entity: &str) -> Result<Option<Vec<u8>>> {
        check_entity(entity)?;
        self.with_view(|view| match view.newest_of(entity)? {
            Some(head) => crate::query::single(view, head.position).map(Some),
            None => Ok(None),
        })
    }

    /// Reads like [`Store::latest`], but writes the record, and its row after it, into `memory`,
    /// which is at offset `at` of a buffer. The row's offsets count from the start of that buffer.
    pub fn put_latest(&self, entity: &str, memory: &mut [u8], at: usize) -> Result<Put> {
        check_entity(entity)?;
        self.with_view(|view| match view.newest_of(entity)? {
            Some(head) => crate::query::put_single(view, head.position, (memory, at)),
            None => Ok(Put::Nothing),
        })
    }

    /// Reads the event at a position, as a packed batch of one.
    pub fn event(&self, position: u64) -> Result<Option<Vec<u8>>> {
        self.with_view(|view| {
            let exists = position < view.end() && !view.hides(position);
            exists.then(|| crate::query::single(view, position)).transpose()
        })
    }

    /// Reads like [`Store::event`], but writes the event as [`Store::put_latest`] does.
    pub fn put_event(&self, position: u64, memory: &mut [u8], at: usize) -> Result<Put> {
        self.with_view(|view| {
            if position >= view.end() || view.hides(position) {
                return Ok(Put::Nothing);
            }
            crate::query::put_single(view, position, (memory, at))
        })
    }

    /// The newest version of an entity.
    pub fn version(&self, entity: &str) -> Result<Option<u64>> {
        check_entity(entity)?;
        self.with_view(|view| Ok(view.newest_of(entity)?.map(|head| head.version)))
    }

    /// The append that holds a derived id, if it is stored. Names of entities that a compaction has removed
    /// are empty.
    pub fn appended(&self, id: &[u8; 16]) -> Result<Option<Appended>> {
        let mut found = self.with_view(|view| view.appended(id))?;
        for (entity, _) in found.iter_mut().flat_map(|append| &mut append.events) {
            if is_stand_in(entity.as_bytes()) {
                entity.clear();
            }
        }
        Ok(found)
    }

    /// The entity of each event of the append that was made for a purpose. It has names that
    /// [`Store::appended`] lacks after a compaction.
    pub fn entities_for(&self, purpose: &[u8]) -> Result<Vec<String>> {
        let first = crate::derived_id::derive_ids(purpose, 1).next().unwrap_or_default();
        let Some(append) = self.appended(&first)? else { return Ok(Vec::new()) };
        self.with_view(|view| view.entities_of(append.clone(), purpose))
    }

    /// Looks for events by their ids.
    pub fn identify(&self, events: &[Identity]) -> Result<Vec<Known>> {
        self.with_view(|view| events.iter().map(|event| view.identify(event)).collect())
    }

    /// The newest visible position.
    pub fn head(&self) -> Result<Option<u64>> {
        self.with_view(|view| Ok(view.end().checked_sub(1)))
    }

    /// Runs a point read on a thread that must neither wait for the disk nor work for long. `None`
    /// if the read would have to, and needs another thread.
    pub fn without_waiting<T>(&self, read: impl FnOnce(&Self) -> Result<T>) -> Result<Option<T>> {
        match wait_policy::without_waiting(|| read(self)) {
            Err(Error::WouldWait) => Ok(None),
            answer => answer.map(Some),
        }
    }

    pub(crate) fn with_view<T: 'static>(
        &self,
        step: impl FnMut(&crate::log::View) -> Result<T>,
    ) -> Result<T> {
        upkeep::with_present_view(&self.shared, step)
    }

    /// Begins a read. The first step fixes the newest event that it sees.
    pub fn read(&self, spec: ReadSpec) -> Result<Read> {
        self.shared.check_open()?;
        if let crate::query::Subject::Stream(entity) = &spec.subject {
            check_entity(entity)?;
        }
        Ok(Read::new(Arc::clone(&self.shared), self.tracker.clone(), spec))
    }

    /// Returns a source for the data of events that is not in their batch. It works even after the
    /// store is closed.
    pub fn source(&self) -> Source {
        Source::new(Arc::clone(&self.shared))
    }

    /// Begins a verification of the whole log, or of one entity.
    pub fn verify(&self, entity: Option<&str>) -> Result<Verification> {
        self.shared.check_open()?;
        if let Some(entity) = entity {
            check_entity(entity)?;
        }
        if let Some(tracker) = &self.tracker {
            tracker.refresh(&self.shared)?;
        }
        Verification::new(Arc::clone(&self.shared), entity)
    }

    /// Figures of the store.
    pub fn stats(&self) -> Result<StoreStats> {
        let mut emptied = if wait_policy::must_not_wait() {
            self.emptied.try_lock().ok_or(Error::WouldWait)?
        } else {
            self.emptied.lock()
        };
        self.with_view(|view| {
            let (pending_appends, pending_bytes) =
                self.writer.as_ref().map_or((0, 0), |writer| writer.pending());
            Ok(StoreStats {
                events: view.end() - view.forgotten().hidden.len(),
                entities: view.parts().iter().map(Part::new_entities).sum::<u64>()
                    - emptied.count(view)?,
                head: view.end().checked_sub(1),
                synced_position: self.shared.synced().min(view.end()).checked_sub(1),
                bytes: view.segments().iter().map(|segment| segment.end()).sum(),
                segments: view.segments().len() as u64,
                pending_appends,
                pending_bytes,
                rebuilding: self.shared.rebuild.current(),
            })
        })
    }

    /// Waits until everything that was submitted before is synced.
    pub fn sync(&self) -> Result<()> {
        self.shared.check_open()?;
        match self.working_writer()? {
            Some(writer) => writer.sync()?.wait(),
            None => Ok(()),
        }
    }

    /// Lets pending appends finish, syncs, and releases the store. Reads that are open end with an
    /// error. Closing again does nothing.
    pub fn close(&self) -> Result<()> {
        self.compacting.end();
        self.state.close();
        if let Some(writer) = &self.writer {
            writer.close();
        }
        let threads = std::mem::replace(&mut *self.threads.lock(), Threads::Ended);
        match (threads, &self.writer) {
            (Threads::Running(thread), _) => drop(thread.join()),
            (Threads::Waiting, Some(writer)) => writer.finish(),
            _ => {}
        }
        self.shared.close();
        let lock = self.lock.lock().take();
        if let Some(error) = self.shared.poisoned() {
            return Err(error);
        }
        match &self.writer {
            Some(writer) if lock.is_some() => writer.check_place(),
            _ => Ok(()),
        }
    }
}

/// Longest wait for the steps that other threads have begun, when a store is released.
const RELEASE_WAIT: Duration = Duration::from_secs(2);

impl Store {
    /// Drops a closed store. Where files in use cannot be removed, it waits until no other thread has any of
    /// them, so that its directory can be removed afterwards.
    pub fn release(self: Arc<Self>) {
        if !KEEPS_USED_FILES {
            return;
        }
        let (shared, began) = (Arc::clone(&self.shared), Instant::now());
        let wait = |is_shared: &dyn Fn() -> bool| {
            while is_shared() && began.elapsed() < RELEASE_WAIT {
                std::thread::sleep(Duration::from_millis(1));
            }
        };
        wait(&|| Arc::strong_count(&self) > 1);
        drop(self);
        wait(&|| Arc::strong_count(&shared) > 1);
        let (fs, has_written) = (Arc::clone(&shared.fs), !shared.options.read_only);
        drop(shared);
        if has_written {
            fs.finish_removals();
        }
    }
}

impl Drop for Store {
    /// Lets the threads end on their own, because no acknowledged append depends on it.
    fn drop(&mut self) {
        if let Some(writer) = &self.writer {
            writer.close();
        }
        self.shared.close();
    }
}

fn check_entity(entity: &str) -> Result<()> {
    crate::event::check_name(entity, crate::limits::ENTITY_MAX_BYTES, || "entity".to_owned())
}

/// Waits for the outcome of one append.
#[derive(Debug, Default)]
struct Waiter {
    outcome: Mutex<Option<Outcome>>,
    changed: Condvar,
}

impl Waiter {
    fn wait(&self) -> Outcome {
        let mut outcome = self.outcome.lock();
        loop {
            match outcome.take() {
                Some(outcome) => return outcome,
                None => self.changed.wait(&mut outcome),
            }
        }
    }
}

impl OutcomeSink for Waiter {
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
        if let Some((_, outcome)) = outcomes.into_iter().next() {
            *self.outcome.lock() = Some(outcome);
            self.changed.notify_all();
        }
    }
}
