//! The raw store: one log, with either its writer or a tailer that follows a writer elsewhere.
//!
//! The event log and the state log are both raw stores. Compaction, backups, retention and repair
//! are built on this layer, which depends on none of them.

mod borrowing;
mod indexes;
mod inner;
mod opening;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;

use parking_lot::{FairMutex, FairMutexGuard, Mutex};

use crate::change::{Command, Commit, FencingToken, Precondition, ReplicationState};
use crate::error::{Argument, AtPath, Damage, Error, Result};
use crate::event::NewEvent;
use crate::filter::{Filter, Pattern};
use crate::format::tombstone::Tombstone;
use crate::index::Part;
use crate::log::{DeletionCopy, LogPoint, Shared, View};
use crate::maintenance;
use crate::outcome::{OutcomeSink, Receipt};
use crate::positions::Positions;
use crate::progress::OpenProgress;
use crate::query::{Read, ReadSpec, Source, Subject, Verification, matching};
use crate::recovery::{Lock, Recovery};
use crate::segment::Segment;
use crate::submission::{Append, AppendOptions, SubmissionBuilder};
use crate::tailer::Tailer;
use crate::writer::{Waiter, Writer};

pub(crate) use borrowing::Purpose;

/// Statistics of a store.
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
    /// Bytes that the log takes on disk: fewer than `bytes` if segments are compressed or cold.
    pub disk_bytes: u64,
    /// The part of `bytes` that is in cold segments.
    pub cold_bytes: u64,
    /// Segments, the active one included.
    pub segments: u64,
    /// Appends waiting for their outcome.
    pub pending_appends: u64,
    /// Bytes of the waiting appends.
    pub pending_bytes: u64,
    /// Progress of building a damaged index again, while that is going on.
    pub rebuilding: Option<OpenProgress>,
}

/// The writer's threads and the maintenance thread. They start when there is work for them, so that opening
/// a store starts none.
#[derive(Debug, Default)]
enum Threads {
    #[default]
    Waiting,
    Running(JoinHandle<()>),
    Ended,
}

/// An open log. Undocumented methods behave like the `Store` methods of the same name.
#[derive(Debug)]
pub(crate) struct RawStore {
    pub(crate) shared: Arc<Shared>,
    writer: Option<Arc<Writer>>,
    threads: Mutex<Threads>,
    pub(crate) tailer: Option<Arc<Tailer>>,
    /// Lock of the store, held while it is open for writing. The writer thread holds it too, until
    /// it has stopped.
    lock: Mutex<Option<Arc<Lock>>>,
    tombstone: FairMutex<()>,
    deletion_copy: Mutex<DeletionCopy>,
    pub(crate) recovery: Recovery,
    pub(crate) node: ReplicationState,
}

/// How long a check waits for the writer to finish what it is doing.
const BUSY_WRITER_WAIT: std::time::Duration = std::time::Duration::from_secs(3);

impl RawStore {
    /// Returns the writer, and starts its threads if they are not running.
    pub(crate) fn working_writer(&self) -> Result<Option<&Arc<Writer>>> {
        let Some(writer) = &self.writer else { return Ok(None) };
        let mut threads = self.threads.lock();
        if matches!(*threads, Threads::Waiting) {
            writer.start_maintenance()?;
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

    pub(crate) fn id(&self) -> [u8; 16] {
        self.shared.store_id
    }

    pub(crate) fn follows(&self) -> bool {
        self.tailer.is_some()
    }

    pub(crate) fn damage(&self) -> Vec<Damage> {
        self.shared.damage()
    }

    pub(crate) fn submit(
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

    fn waiter(&self) -> Arc<Waiter> {
        Waiter::at(self.writer.as_ref().map_or_default(|writer| writer.gate()))
    }

    /// Refuses appends to a store without a writer.
    fn refuse(&self, submission: &[u8], sink: &dyn OutcomeSink) -> Result<()> {
        let parts = crate::submission::split(submission)
            .ok_or_else(|| Error::invalid(Argument::Submission, "is malformed"))?;
        let refusal = self.shared.refuses_writes().unwrap_or(Error::Closed);
        let outcomes = parts.into_iter().map(|(sequence, range)| {
            let bytes = submission.get(range).unwrap_or_default();
            let append = Append::decode(bytes, self.shared.options.max_payload_bytes);
            (sequence, Err(append.err().unwrap_or_else(|| refusal.clone())))
        });
        sink.deliver(outcomes.collect());
        Ok(())
    }

    pub(crate) fn append(
        &self,
        events: &[NewEvent<'_>],
        options: &AppendOptions,
    ) -> Result<Receipt> {
        let mut submission = SubmissionBuilder::new();
        submission.push(0, events, options);
        self.append_packed(submission.finish())
    }

    pub(crate) fn append_packed(&self, submission: Vec<u8>) -> Result<Receipt> {
        let waiter = self.waiter();
        let sink = Arc::clone(&waiter) as Arc<dyn OutcomeSink>;
        self.shared.check_open()?;
        match self.working_writer()? {
            Some(writer) => writer.submit_and_help(submission, sink)?,
            None => self.refuse(&submission, &*sink)?,
        }
        waiter.wait()
    }

    pub(crate) fn is_writer_idle(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| writer.is_idle())
    }

    pub(crate) fn latest(&self, entity: &str) -> Result<Option<Vec<u8>>> {
        check_entity(entity)?;
        self.with_view(|view| match view.newest_of(entity)? {
            Some(head) => crate::query::single(view, head.position).map(Some),
            None => Ok(None),
        })
    }

    pub(crate) fn event(&self, position: u64) -> Result<Option<Vec<u8>>> {
        self.with_view(|view| {
            let exists = position < view.end() && !view.hides(position);
            exists.then(|| crate::query::single(view, position)).transpose()
        })
    }

    pub(crate) fn head(&self) -> Result<Option<u64>> {
        self.with_view(|view| Ok(view.end().checked_sub(1)))
    }

    pub(crate) fn with_view<T: 'static>(&self, step: impl FnMut(&View) -> Result<T>) -> Result<T> {
        maintenance::with_present_view(&self.shared, step)
    }

    pub(crate) fn read(&self, spec: ReadSpec) -> Result<Read> {
        self.shared.check_open()?;
        match &spec.subject {
            Subject::Stream(entity) => check_entity(entity)?,
            Subject::Latest(entities) => entities.check()?,
            _ => {}
        }
        Ok(Read::new(Arc::clone(&self.shared), self.tailer.clone(), spec))
    }

    /// Selects the `events` that belong to any of `entities`.
    pub(crate) fn events_of(&self, entities: Vec<String>, events: &Positions) -> Result<Positions> {
        if entities.is_empty() {
            return Ok(Positions::default());
        }
        let entity = Some(entities.into_iter().map(Pattern::Exact).collect());
        let filters = [Filter { entity, ..Filter::default() }];
        self.with_view(|view| matching(view, &filters, events))
    }

    pub(crate) fn source(&self) -> Source {
        Source::new(Arc::clone(&self.shared))
    }

    pub(crate) fn verify(&self, entity: Option<&str>) -> Result<Verification> {
        self.shared.check_open()?;
        if let Some(entity) = entity {
            check_entity(entity)?;
        }
        if let Some(tailer) = &self.tailer {
            match tailer.refresh(&self.shared) {
                // The report has that damage.
                Err(Error::Corrupt { .. }) if self.shared.fails_closed() => {}
                refreshed => refreshed?,
            }
        }
        Verification::new(Arc::clone(&self.shared), entity)
    }

    pub(crate) fn sync(&self) -> Result<()> {
        self.shared.check_open()?;
        match self.working_writer()? {
            Some(writer) => writer.sync()?.wait(),
            None => Ok(()),
        }
    }

    pub(crate) fn deletion_epoch(&self) -> u64 {
        self.shared.layout().tombstones.decision_count() as u64
    }

    pub(crate) fn stubs(&self) -> u64 {
        self.shared.layout().tombstones.stubs.len()
    }

    pub(crate) fn expiries(&self) -> usize {
        self.shared.layout().tombstones.expiry_count()
    }

    /// Commits a tombstone together with a packed append. A node fails with [`Error::Outdated`] if
    /// `precondition` or a fencing token no longer holds.
    pub(crate) fn commit(
        &self,
        append: &[u8],
        tombstone: &Tombstone,
        precondition: Precondition,
        fencing_tokens: &[FencingToken],
    ) -> Result<Receipt> {
        self.with_reserve(Purpose::Removal, || {
            self.try_commit(append.to_vec(), tombstone.clone(), precondition, fencing_tokens)
        })
    }

    fn try_commit(
        &self,
        append: Vec<u8>,
        tombstone: Tombstone,
        precondition: Precondition,
        fencing_tokens: &[FencingToken],
    ) -> Result<Receipt> {
        if self.is_node() {
            let fencing_tokens = fencing_tokens.to_vec();
            return self.submit_command(Command::Delete {
                tombstone,
                append,
                fencing_tokens,
                precondition,
            });
        }
        let waiter = self.waiter();
        let sink = Arc::clone(&waiter) as Arc<dyn OutcomeSink>;
        self.shared.check_open()?;
        match self.working_writer()? {
            Some(writer) => writer.submit_tombstone(append, sink, tombstone)?,
            None => self.refuse(&append, &*sink)?,
        }
        let receipt = waiter.wait()?;
        self.deletion_copy.lock().update(&self.shared);
        Ok(receipt)
    }

    /// Whether all writes go through a journal.
    pub(crate) fn is_node(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| writer.backlog().is_some())
    }

    /// The precondition for a command that is prepared now.
    pub(crate) fn precondition(&self) -> Precondition {
        let changes = Some(self.node.changes.load(Ordering::Acquire));
        Precondition {
            tombstone_count: self.shared.layout().tombstones.frames().len() as u64,
            changes,
        }
    }

    /// Waits until a node has applied a command.
    pub(crate) fn submit_command(&self, command: Command) -> Result<Receipt> {
        let waiter = self.waiter();
        let backlog = self.writer.as_ref().and_then(|writer| writer.backlog());
        backlog.ok_or(Error::Closed)?.add_command(command, &(Arc::clone(&waiter) as _))?;
        waiter.wait()
    }

    /// Writes a replicated commit to the log.
    pub(crate) fn apply(&self, commit: &Commit<'_>) -> Result<()> {
        let writer = self.working_writer()?.ok_or(Error::Closed)?;
        // A node reaches a deletion only through the appends that precede it in the journal.
        let purpose = commit.tombstone.as_ref().map_or(Purpose::Progress, |_| Purpose::Removal);
        self.with_reserve(purpose, || writer.apply(commit))?;
        if commit.tombstone.is_some() {
            self.deletion_copy.lock().update(&self.shared);
        }
        Ok(())
    }

    /// Fails all work that is waiting for the journal, because the store is closing.
    pub(crate) fn close_backlog(&self) {
        if let Some(backlog) = self.writer.as_ref().and_then(|writer| writer.backlog()) {
            backlog.close();
        }
    }

    /// The end of the log as far as it is synced, or as far as the writer of another process has published it.
    pub(crate) fn synced_end(&self) -> Result<LogPoint> {
        match (&self.writer, &self.tailer) {
            (Some(writer), _) => Ok(writer.synced()),
            (None, Some(tailer)) => {
                tailer.refresh(&self.shared)?;
                Ok(tailer.reached())
            }
            // Nobody writes to a damaged store.
            (None, None) => Err(Error::Corrupt { damage: self.damage() }),
        }
    }

    /// Statistics of a view. Entities count even if all their events are hidden.
    pub(crate) fn stats_of(&self, view: &View) -> Result<StoreStats> {
        let (pending_appends, pending_bytes) =
            self.writer.as_ref().map_or((0, 0), |writer| writer.pending());
        // All events of a node are in its journal.
        let synced = if self.is_node() { view.end() } else { self.shared.synced() };
        let cold = |segment: &Arc<Segment>| Ok(if segment.is_cold()? { segment.end() } else { 0 });
        Ok(StoreStats {
            events: view.end() - view.tombstones().hidden.len(),
            entities: view.parts().iter().map(Part::new_entities).sum(),
            head: view.end().checked_sub(1),
            synced_position: synced.min(view.end()).checked_sub(1),
            bytes: view.segments().iter().map(|segment| segment.end()).sum(),
            disk_bytes: view
                .segments()
                .iter()
                .map(|segment| segment.disk_bytes())
                .sum::<Result<u64>>()?,
            cold_bytes: view.segments().iter().map(cold).sum::<Result<u64>>()?,
            segments: view.segments().len() as u64,
            pending_appends,
            pending_bytes,
            rebuilding: self.shared.rebuild.current(),
        })
    }

    /// Statistics of a log without deletions, such as the state log.
    pub(crate) fn stats(&self) -> Result<StoreStats> {
        self.with_view(|view| self.stats_of(view))
    }

    /// Serialises deletions, so that each counts exactly the events that it hides.
    pub(crate) fn lock_deletions(&self) -> FairMutexGuard<'_, ()> {
        self.tombstone.lock()
    }

    /// See [`crate::Store::probe_writer`].
    pub(crate) fn probe_writer(&self) -> Result<()> {
        self.writer.as_ref().map_or(Ok(()), |writer| writer.probe(BUSY_WRITER_WAIT))
    }

    /// Lets pending appends finish, syncs, and gives up the lock.
    pub(crate) fn close(&self) -> Result<()> {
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
            Some(writer) if lock.is_some() => writer.check_location(),
            _ => Ok(()),
        }
    }
}

impl Drop for RawStore {
    /// Lets the threads end on their own, because no acknowledged append depends on it.
    fn drop(&mut self) {
        if let Some(writer) = &self.writer {
            writer.close();
        }
        self.shared.close();
    }
}

pub(crate) fn check_entity(entity: &str) -> Result<()> {
    crate::event::check_name(entity, crate::limits::ENTITY_MAX_BYTES, || Argument::Entity)
}

/// A packed append without events.
pub(crate) fn nothing() -> Vec<u8> {
    let mut nothing = SubmissionBuilder::new();
    nothing.push(0, &[], &AppendOptions::default());
    nothing.finish()
}
