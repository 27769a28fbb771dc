//! A read of a fixed view of the log, which produces packed batches, a count or an explanation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::batch::{BatchBuilder, packing};
use super::explain::with_indexes;
use super::interrupt::Interrupt;
use super::parts;
use super::running::ReadState;
use super::scan::Scan;
use super::spec::{Order, ReadSpec, Subject};
use crate::error::{Error, Result};
use crate::filter::Filter;
use crate::fs::{as_one_step, borrowing, wait_policy};
use crate::log::{Shared, View};
use crate::maintenance;
use crate::monotonic;
use crate::positions::Positions;
use crate::tailer::Tailer;

/// Bytes of the first batch. Packing it takes about as long as a switch to another thread and back.
const FIRST_BATCH: usize = 256 << 10;
/// Bytes of the largest batch. The caller decodes it in about a millisecond.
const LARGEST_BATCH: usize = 1 << 20;
/// Maximum expected number of events for a read to run on a thread that must not wait.
const SMALL_ANSWER: u64 = 128;
/// Maximum number of strings in the filters of such a read.
const FEW_STRINGS: usize = 64;
/// Maximum number of entities in such a read of newest events.
const FEW_ENTITIES: usize = 128;
/// In a log with at most this many events, such a thread also runs unselective queries.
const SMALL_LOG: u64 = 4096;

const NOT_BEGUN: u64 = u64::MAX;

/// Brings the definitions of declared indexes up to date.
pub(crate) trait DefinitionSource: Send + Sync + std::fmt::Debug {
    /// Reloads the definitions. Unless `must_be_current` is set, recently loaded ones are good enough.
    fn load(&self, must_be_current: bool);
}

/// A read of the log as it is when the read begins. Each call of [`Read::next`] returns a packed
/// batch.
#[derive(Debug)]
pub struct Read {
    shared: Arc<Shared>,
    /// Set in a read-only store. The read then begins with everything that the writer, perhaps in another
    /// process, has published.
    tailer: Option<Arc<Tailer>>,
    spec: ReadSpec,
    running: Mutex<Option<ReadState>>,
    /// Whether the last batch was returned, and `running` dropped.
    is_over: AtomicBool,
    /// The position at which a follower's next step starts, or [`NOT_BEGUN`] before the first step.
    resume_at: AtomicU64,
    /// The scan state carried over from a follower's previous step.
    scan: Mutex<Scan>,
    batch_bytes: AtomicUsize,
    /// Whether batches have previous links, from the next one on.
    previous_links: AtomicBool,
    has_needed_bucket: AtomicBool,
    interrupt: Interrupt,
    /// Set if declared indexes may serve the read.
    definitions: Option<Box<dyn DefinitionSource>>,
}

/// A description of how a read found its events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    /// The access path in words.
    pub plan: String,
    /// Number of records that were read.
    pub records_touched: u64,
}

impl Read {
    pub(crate) fn new(shared: Arc<Shared>, tailer: Option<Arc<Tailer>>, spec: ReadSpec) -> Self {
        Self {
            shared,
            tailer,
            previous_links: AtomicBool::new(spec.self_contained),
            spec,
            running: Mutex::default(),
            is_over: AtomicBool::new(false),
            resume_at: AtomicU64::new(NOT_BEGUN),
            scan: Mutex::default(),
            batch_bytes: AtomicUsize::new(FIRST_BATCH),
            has_needed_bucket: AtomicBool::new(false),
            interrupt: Interrupt::default(),
            definitions: None,
        }
    }

    pub(crate) fn load_definitions_from(&mut self, source: Box<dyn DefinitionSource>) {
        self.definitions = Some(source);
    }

    fn load_definitions(&self, must_be_current: bool) {
        if let Some(source) = self.definitions.as_ref().filter(|_| !wait_policy::must_not_wait()) {
            source.load(must_be_current);
        }
    }

    /// Returns the next packed batch; `None` after the one that is marked as the last.
    pub fn next(&self) -> Result<Option<Vec<u8>>> {
        self.next_into(Vec::new())
    }

    /// Like [`Read::next`], with the batch in the memory of `buffer`.
    pub fn next_into(&self, mut buffer: Vec<u8>) -> Result<Option<Vec<u8>>> {
        if self.is_over.load(Ordering::Relaxed) {
            return self.shared.check_open().and_then(|()| self.interrupt.check()).map(|()| None);
        }
        let limit = self.batch_bytes.load(Ordering::Relaxed);
        self.batch_bytes.store((limit * 4).min(LARGEST_BATCH), Ordering::Relaxed);
        self.end_follower_step();
        if let Some(tailer) = &self.tailer
            && self.running.lock().is_some()
        {
            // Another process may have deleted events since the last batch. A running read needs nothing else from
            // the writer, so a failed refresh is ignored.
            let _ = tailer.refresh(&self.shared);
        }
        let batch = self.stepping(|read, running| {
            if running.finished {
                return Ok(None);
            }
            match &read.spec.subject {
                Subject::Names { of, prefix, .. } => return running.names(*of, prefix).map(Some),
                Subject::Deletions => return running.deletions().map(Some),
                _ => {}
            }
            packing(|builder| {
                builder.begin(std::mem::take(&mut buffer), limit + limit / 8);
                read.fill(running, builder, limit)?;
                Ok(Some(builder.finish(running.finished, running.view.end())))
            })
        });
        // Release the view early. The caller may pause for a long time, and the view would keep replaced files on
        // disk.
        self.end_follower_step();
        if self.running.lock().take_if(|running| running.finished).is_some() {
            self.is_over.store(true, Ordering::Relaxed);
        }
        batch
    }

    /// Writes the first batch to `out` and returns its length, without blocking on the disk or running for long. If
    /// that is not possible, returns `None` and leaves the read unstarted.
    pub fn next_now(&self, out: &mut [u8]) -> Result<Option<usize>> {
        debug_assert!(self.running.lock().is_none(), "it is the first step or none");
        if !self.is_small() {
            return Ok(None);
        }
        let limit = FIRST_BATCH.min(out.len() / 2);
        let step = || {
            self.stepping(|read, running| {
                packing(|builder| {
                    builder.begin_own();
                    builder.detect_ascii();
                    read.fill(running, builder, limit)?;
                    let batch = builder.finish_own(running.finished, running.view.end());
                    let start = out.get_mut(..batch.len()).ok_or(Error::WouldWait)?;
                    start.copy_from_slice(batch);
                    Ok(batch.len())
                })
            })
        };
        match wait_policy::without_waiting(step) {
            Err(Error::WouldWait) => {
                *self.running.lock() = None;
                Ok(None)
            }
            length => length.map(Some),
        }
    }

    /// Fills a batch. A follower's batch is also split into parts, and is marked as the last if it reaches the
    /// watermark.
    fn fill(
        &self,
        running: &mut ReadState,
        builder: &mut BatchBuilder,
        limit: usize,
    ) -> Result<()> {
        if self.spec.self_contained {
            builder.make_self_contained();
        }
        // Read once, because either all events of a batch have their previous links, or none has.
        let links = self.previous_links.load(Ordering::Relaxed);
        running.fill(builder, limit, links)?;
        if self.spec.follows {
            let next = self.fill_append(running, builder, links)?;
            let parts = parts::divide(&running.view, builder, next)?;
            let passed = running.next..next;
            let missed = super::missed(&running.view, &running.filters, &passed)?;
            builder.set_parts(&parts, &parts::gaps(builder, &missed));
            if let Some(string_table) = builder.string_table() {
                for part in &parts {
                    string_table.add_part_link(part.link(&running.view)?);
                }
            }
            running.next = next;
            running.finished = next >= self.shared.watermark();
        }
        Ok(())
    }

    /// If a full batch ends inside an append, adds the rest of that append unless it is large. Returns the position
    /// before which the batch contains every matching event.
    fn fill_append(
        &self,
        running: &ReadState,
        builder: &mut BatchBuilder,
        links: bool,
    ) -> Result<u64> {
        let Some(last) = builder.last_event().filter(|_| !running.finished) else {
            return Ok(running.view.end());
        };
        let next = last.position + 1;
        if last.ends_append || running.failure.is_some() {
            return Ok(next);
        }
        let Some(end) = parts::end_from(&running.view, next)? else { return Ok(next) };
        let mut rest = self.running_from(next, running.view.cut(end))?;
        rest.fill(builder, builder.length() + LARGEST_BATCH, links)?;
        let last = builder.last_event().map_or(next, |last| last.position + 1);
        Ok(if rest.finished { end } else { last })
    }

    /// Ends a follower's current step, so that the next one starts after it with a fresh view.
    fn end_follower_step(&self) {
        let mut running = self.running.lock();
        if self.spec.follows
            && let Some(step) = running.take_if(|running| !running.finished)
        {
            self.resume_at.store(step.next, Ordering::Relaxed);
            *self.scan.lock() = step.scan.next_step();
        }
    }

    /// Whether a step has failed with [`Error::WouldFetch`].
    pub fn has_needed_bucket(&self) -> bool {
        self.has_needed_bucket.load(Ordering::Relaxed)
    }

    /// Whether the last batch was returned.
    pub fn has_ended(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
            || self.running.lock().as_ref().is_some_and(|running| running.finished)
    }

    /// Whether the read is likely to be quick enough for a thread that must not wait.
    fn is_small(&self) -> bool {
        let most = self.spec.limit.unwrap_or(u64::MAX);
        if self.spec.follows {
            return self.shared.watermark().saturating_sub(self.spec.start()) <= SMALL_ANSWER;
        }
        let positions = self.spec.positions();
        let is_short_range = !self.spec.backwards
            && self.spec.order == Order::Position
            && positions.end.saturating_sub(positions.start) <= SMALL_ANSWER;
        match &self.spec.subject {
            Subject::Stream(_) => true,
            Subject::All | Subject::Query(_) if is_short_range => true,
            Subject::Latest(entities) => entities.iter().nth(FEW_ENTITIES).is_none(),
            Subject::Positions(listed) => listed.len() as u64 <= SMALL_ANSWER,
            Subject::All => most.min(self.shared.watermark()) <= SMALL_ANSWER,
            Subject::Query(filters) => {
                // A search with a limit charges the cost of a prefix to the step before it incurs it.
                let is_limited = self.spec.order == Order::Position
                    && filters.iter().all(Filter::has_only_names);
                let strings = filters.iter().map(|filter| filter.exact_strings(is_limited));
                let strings = strings.sum::<Option<usize>>();
                let narrow = strings.is_some_and(|strings| strings <= FEW_STRINGS);
                // Other queries would need sorting.
                let in_order = self.spec.order == Order::Position
                    || filters.iter().all(|filter| filter.entity.is_some());
                // Without a declared index, any number of events may have to be inspected.
                if filters.iter().any(Filter::reads_content) {
                    let is_indexed =
                        self.shared.layout().declared.as_ref().is_some_and(|indexes| {
                            filters.iter().all(|filter| indexes.serves(filter, FEW_STRINGS))
                        });
                    return in_order && narrow && is_indexed;
                }
                (in_order && narrow && most <= SMALL_ANSWER)
                    || self.is_selective(filters)
                    || self.shared.watermark() <= SMALL_LOG
            }
            Subject::Names { .. } | Subject::Deletions => false,
        }
    }

    /// Whether each filter names only a few entities or tags, as is typical for commands. Like a stream read, such
    /// a query usually has few results. A token's restriction can only narrow it further.
    fn is_selective(&self, filters: &[Filter]) -> bool {
        let names = filters.iter().map(Filter::selecting_strings).sum::<Option<usize>>();
        self.spec.order == Order::Position && names.is_some_and(|names| names <= FEW_STRINGS)
    }

    /// Includes each event's previous link, starting with the next batch.
    pub fn want_previous_links(&self) {
        self.previous_links.store(true, Ordering::Relaxed);
    }

    /// Counts the events or names.
    pub fn count(&self) -> Result<u64> {
        self.stepping(|read, running| {
            match &read.spec.subject {
                Subject::Names { of, prefix, .. } => return running.count_names(*of, prefix),
                Subject::Deletions => return running.count_deletions(),
                _ => {}
            }
            running.count()
        })
    }

    /// Runs [`Read::next_into`] or [`Read::count`] for about the given time, so that a long search can take turns
    /// with other work. Returns `None` if there is no result yet; repeat the call to resume. A batch may be shorter
    /// than usual.
    pub fn for_at_most<T>(
        &self,
        time: Duration,
        step: impl FnOnce(&Self) -> Result<T>,
    ) -> Result<Option<T>> {
        // These reads have short steps anyway, and their callers rely on complete batches.
        if self.spec.follows || matches!(self.spec.subject, Subject::Latest(_)) {
            return step(self).map(Some);
        }
        match self.interrupt.until(monotonic::now() + time, || step(self)) {
            Err(Error::Paused) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Counts the events if the indexes can answer at once. Returns `None` if another thread has to
    /// count.
    pub fn count_now(&self) -> Result<Option<u64>> {
        let is_list = matches!(self.spec.subject, Subject::Names { .. } | Subject::Deletions);
        if self.tailer.is_some() || is_list || self.definitions.is_some() {
            return Ok(None);
        }
        let counted =
            wait_policy::without_waiting(|| self.stepping(|_, running| running.count_by_indexes()));
        match counted {
            Err(Error::WouldWait) => Ok(None),
            counted => counted,
        }
    }

    pub(crate) fn spec(&self) -> &ReadSpec {
        &self.spec
    }

    pub(crate) fn subject(&self) -> &Subject {
        &self.spec.subject
    }

    /// Collects the positions of all matching events, including hidden ones. The read must not have started.
    pub(crate) fn positions(&self) -> Result<Positions> {
        let positions = self.stepping(|_, running| {
            running.view = running.view.with_hidden_events();
            running.plan.invalidate();
            let mut failed = None;
            let positions = std::iter::from_fn(|| match running.next_hit() {
                Ok(hit) => hit.map(|hit| hit.position(&running.view)),
                Err(error) => {
                    failed = Some(error);
                    None
                }
            });
            let positions = Positions::from_sorted(positions);
            failed.map_or(Ok(positions), Err)
        });
        // The caller may keep the read, so drop the view to release any replaced files.
        *self.running.lock() = None;
        positions
    }

    /// Collects the positions of the visible events, in reading order. The read must not have started.
    pub(crate) fn visible_positions(&self) -> Result<Vec<u64>> {
        self.stepping(|_, running| {
            let mut positions = Vec::new();
            while let Some(hit) = running.next_hit()? {
                positions.push(hit.position(&running.view));
            }
            Ok(positions)
        })
    }

    /// Fails if the read was cancelled.
    pub(crate) fn check_cancelled(&self) -> Result<()> {
        self.interrupt.check()
    }

    /// Runs the read without returning events, and reports how it found them.
    pub fn explain(&self) -> Result<Explanation> {
        self.load_definitions(true);
        self.stepping(|_, running| {
            while let Some(hit) = running.next_hit()? {
                // Records that had to be checked are counted already.
                running.touched += u64::from(!hit.check);
            }
            let records_touched = running.touched + running.plan.touched();
            let plan = with_indexes(
                running.plan.describe(&running.view),
                &running.view,
                &running.filters,
                records_touched,
            );
            Ok(Explanation { plan, records_touched })
        })
    }

    /// Ends the read. No more events are found, and a step that runs on another thread stops.
    pub fn cancel(&self) {
        self.interrupt.cancel();
        // There is no need to wait for a running step. It frees its resources when the read is
        // dropped.
        if let Some(mut running) = self.running.try_lock() {
            *running = None;
        }
    }

    /// Runs one step, starting the read if necessary. If an index is damaged, it is rebuilt and the read resumes
    /// after the last event returned.
    fn stepping<T: 'static>(
        &self,
        mut step: impl FnMut(&Self, &mut ReadState) -> Result<T>,
    ) -> Result<T> {
        self.shared.check_open()?;
        let mut guard = self.running.lock();
        self.interrupt.check()?;
        loop {
            let run = || match &mut *guard {
                Some(running) => {
                    running.adopt_tombstones(&self.shared.layout().tombstones);
                    running.start_over(&self.spec).and_then(|()| step(self, running))
                }
                empty => match self.begin() {
                    Ok(running) => step(self, empty.insert(running)),
                    Err(error) => Err(error),
                },
            };
            let mut would_fetch = false;
            match as_one_step(None, || borrowing(run)) {
                Err(Error::WouldFetch) => would_fetch = true,
                Err(Error::StaleIndex { .. }) if wait_policy::must_not_wait() => {
                    return Err(Error::WouldWait);
                }
                Err(Error::StaleIndex { path }) => {
                    let fresh = self.shared.view();
                    let view = guard.as_ref().map_or(&fresh, |running| &running.view);
                    maintenance::rebuild(&self.shared, view, &path, &self.interrupt)?;
                }
                Err(Error::Paused) => return Err(Error::Paused),
                Err(error) if self.was_replaced(guard.as_ref(), &error)? => {}
                Err(error) => {
                    if let Some(running) = &mut *guard {
                        running.finished = true;
                    }
                    return Err(self.shared.report_error(error));
                }
                Ok(value) => return Ok(value),
            }
            if self.spec.follows {
                *guard = None;
            } else if let Some(running) = &mut *guard {
                // The log only grows, so the same events keep their positions.
                running.view = self.shared.view().cut(running.view.end());
                running.stale = true;
            }
            if would_fetch {
                // The next call repeats the step.
                self.has_needed_bucket.store(true, Ordering::Relaxed);
                return Err(Error::WouldFetch);
            }
        }
    }

    /// Whether a step failed only because a file was replaced meanwhile.
    fn was_replaced(&self, running: Option<&ReadState>, error: &Error) -> Result<bool> {
        let fresh = self.shared.view();
        let view = running.map_or(&fresh, |running| &running.view);
        maintenance::was_replaced(&self.shared, view, error)
    }

    fn begin(&self) -> Result<ReadState> {
        self.load_definitions(false);
        if let Some(tailer) = &self.tailer {
            tailer.refresh(&self.shared)?;
        }
        let view = self.shared.view();
        let head = view.end();
        let resume_at = self.resume_at.load(Ordering::Relaxed);
        if let Some(checkpoint) = &self.spec.checkpoint
            && resume_at == NOT_BEGUN
        {
            checkpoint.check(&view)?;
        }
        if self.spec.follows {
            return self.begin_step(
                if resume_at == NOT_BEGUN { self.spec.start() } else { resume_at },
                view,
            );
        }
        let recorded = self.spec.recorded_before_us.map(|time| view.recorded_before(time));
        let view = match recorded.transpose()?.or(self.spec.as_of) {
            Some(end) if end > head => {
                let (position, head) = (end - 1, head.checked_sub(1));
                return Err(Error::PositionAhead { position, head, condition: None });
            }
            Some(end) => view.cut(end),
            None => view,
        };
        ReadState::new(&self.spec, view, &self.interrupt)
    }

    /// Begins a step of a follower at a position.
    fn begin_step(&self, start: u64, view: View) -> Result<ReadState> {
        if start > view.end() {
            // Report the position as the caller passed it: the first event to read, or the one before it.
            let given = if self.spec.from.is_some() { start } else { start - 1 };
            let (position, head) = (given, view.end().checked_sub(1));
            return Err(Error::PositionAhead { position, head, condition: None });
        }
        let mut running = self.running_from(start, parts::step(view, start)?)?;
        running.next = start;
        running.scan = std::mem::take(&mut *self.scan.lock());
        Ok(running)
    }

    /// Begins to read the events of a view from a position on.
    fn running_from(&self, start: u64, view: View) -> Result<ReadState> {
        let spec =
            ReadSpec { from: Some(start), after: None, checkpoint: None, ..self.spec.clone() };
        ReadState::new(&spec, view, &self.interrupt)
    }
}
