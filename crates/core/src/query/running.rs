//! The state of a read in progress, which finds events in order and packs them into batches.

use std::sync::Arc;

use super::batch::{BatchBuilder, LastEvent};
use super::compacted::is_compacted;
use super::deletions::{self, DeletionList};
use super::fetch::Fetch;
use super::hit::{Hit, matches_record};
use super::interrupt::Interrupt;
use super::names::{self, ListedName, NameMerge};
use super::plan::ReadPlan;
use super::recent::RecentLinks;
use super::scan::Scan;
use super::spec::{ReadSpec, Subject};
use crate::error::{Error, Result};
use crate::filter::{Filter, Restriction};
use crate::fs::wait_policy;
use crate::index::Coordinate;
use crate::log::{TombstoneSet, View};

/// Rows of a batch of names.
const NAMES_PER_BATCH: u64 = 1024;
/// Rows of a batch of deletions. Each is kept with its positions until the batch is complete.
const DELETIONS_PER_BATCH: u64 = 64;
/// Hits between two checks whether the read was cancelled.
const HITS_PER_CANCEL_CHECK: u64 = 1024;
/// Hits between two checks whether the step has used up its time.
const HITS_PER_PAUSE: u64 = 64;

/// The state of a read that has begun.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct ReadState {
    pub(super) view: View,
    pub(super) plan: ReadPlan,
    pub(super) filters: Vec<Filter>,
    within: Option<Arc<Restriction>>,
    /// Whether every hit must be checked against the filters, because the plan does not apply them.
    checks_all: bool,
    /// Number of events or names that are still wanted.
    pub(super) left: u64,
    /// The merged names, for a list of them.
    pub(super) merge: Option<NameMerge>,
    /// The deletions that are still to be listed, for a list of them.
    pub(super) deletions: DeletionList,
    /// The last name that was returned, for a list of them.
    pub(super) after_name: Option<String>,
    /// Number of records read.
    pub(super) touched: u64,
    /// Number of events, names or deletions returned.
    pub(super) returned: u64,
    /// The last event returned.
    last: Option<LastEvent>,
    /// Number of events or names that earlier steps of a count have found.
    counted: u64,
    /// Number of hits so far.
    pub(super) hits: u64,
    /// Packs records that are contiguous in the log.
    pub(super) scan: Scan,
    /// Packs records that lie apart.
    pub(super) fetch: Fetch,
    /// Links of the last events, for a read with previous links.
    pub(super) recent: Option<RecentLinks>,
    pub(super) finished: bool,
    /// The position at which a follower continues after this step.
    pub(super) next: u64,
    /// Whether a part of the view was replaced after the plan was made.
    pub(super) stale: bool,
    /// An error that is deferred until the events before it have been returned.
    pub(super) failure: Option<Error>,
    follows: bool,
    pub(super) interrupt: Interrupt,
}

impl ReadState {
    pub(super) fn new(spec: &ReadSpec, view: View, interrupt: &Interrupt) -> Result<Self> {
        Ok(Self::with_plan(ReadPlan::new(spec, &view)?, spec, view, interrupt))
    }

    fn with_plan(plan: ReadPlan, spec: &ReadSpec, view: View, interrupt: &Interrupt) -> Self {
        let is_stream = matches!(spec.subject, Subject::Stream(_));
        let scopes = spec.within.as_ref().filter(|within| is_stream && within.scope.is_some());
        let filters =
            scopes.map_or_else(|| spec.filters().to_vec(), |within| vec![within.filter()]);
        let after_name = match &spec.subject {
            Subject::Names { after, .. } => after.clone(),
            _ => None,
        };
        Self {
            plan,
            view,
            filters,
            within: spec.within.clone(),
            checks_all: scopes.is_some(),
            left: spec.limit.unwrap_or(u64::MAX),
            merge: None,
            deletions: DeletionList::default(),
            after_name,
            touched: 0,
            returned: 0,
            last: None,
            counted: 0,
            hits: 0,
            scan: Scan::default(),
            fetch: Fetch::default(),
            recent: None,
            finished: false,
            next: 0,
            stale: false,
            failure: None,
            follows: spec.follows,
            interrupt: interrupt.clone(),
        }
    }

    /// Makes a new plan if a part was replaced, resuming after the last result returned.
    ///
    /// A plan cannot be reused after an error, because it may already have advanced past the event
    /// that failed.
    pub(super) fn start_over(&mut self, spec: &ReadSpec) -> Result<()> {
        if !self.stale {
            return Ok(());
        }
        let plan = match (&mut self.plan, &self.last) {
            (ReadPlan::Latest(latest), _) => {
                latest.resume_after(self.returned);
                ReadPlan::Latest(latest.clone())
            }
            (plan, Some(last)) => plan.after(spec, &self.view, last)?,
            (_, None) => ReadPlan::new(spec, &self.view)?,
        };
        let mut again = Self::with_plan(plan, spec, self.view.clone(), &self.interrupt);
        again.left = spec.limit.unwrap_or(u64::MAX).saturating_sub(self.returned);
        (again.returned, again.last) = (self.returned, self.last.take());
        again.finished = self.finished;
        again.after_name = self.after_name.take();
        // A count of names resumes after the last name, whereas a count of events restarts.
        if matches!(again.plan, ReadPlan::NameMerge) {
            again.counted = self.counted;
        }
        again.deletions = self.deletions.start_over();
        *self = again;
        Ok(())
    }

    /// Switches to the current tombstones, so that events hidden since the read began are left out.
    pub(super) fn adopt_tombstones(&mut self, tombstones: &Arc<TombstoneSet>) {
        if self.view.adopt_tombstones(tombstones) {
            if let ReadPlan::Latest(latest) = &mut self.plan {
                latest.resume_after(self.returned);
                self.fetch.clear();
            }
            self.plan.invalidate();
            self.fetch.invalidate(&self.view);
            // The merge's counts include events that are now hidden. A new merge resumes after the
            // last name.
            self.merge = None;
        }
    }

    /// Returns the next matching event. Its record is read only if the index could not decide.
    pub(super) fn next_hit(&mut self) -> Result<Option<Hit>> {
        if self.left == 0 {
            return Ok(None);
        }
        while let Some(hit) = self.next_candidate()? {
            if hit.check || self.checks_all {
                self.touched += 1;
                let Some(part) = self.view.parts().get(hit.part) else {
                    continue;
                };
                if !matches_record(&self.view, part, hit.local, &self.filters)? {
                    self.pause_periodically()?;
                    continue;
                }
            }
            self.left -= 1;
            return Ok(Some(hit));
        }
        Ok(None)
    }

    fn pause_periodically(&self) -> Result<()> {
        if self.hits.is_multiple_of(HITS_PER_PAUSE) {
            self.interrupt.pause_if_due()
        } else {
            Ok(())
        }
    }

    /// Counts the events, resuming a paused count if there is one.
    pub(super) fn count(&mut self) -> Result<u64> {
        if self.hits == 0
            && let Some(count) = self.count_by_indexes()?
        {
            return Ok(count);
        }
        while self.next_hit()?.is_some() {
            self.counted += 1;
            self.pause_periodically()?;
        }
        Ok(self.counted)
    }

    /// Number of events that are left, if the indexes alone can answer.
    pub(super) fn count_by_indexes(&mut self) -> Result<Option<u64>> {
        if self.checks_all {
            return Ok(None);
        }
        Ok(self.plan.count(&self.view, &self.interrupt)?.map(|count| count.min(self.left)))
    }

    fn next_candidate(&mut self) -> Result<Option<Hit>> {
        self.hits += 1;
        if self.hits.is_multiple_of(HITS_PER_CANCEL_CHECK) {
            self.interrupt.check()?;
        }
        self.plan.next(&self.view, &self.interrupt)
    }

    /// Fills a batch. The last batch may be empty.
    pub(super) fn fill(
        &mut self,
        builder: &mut BatchBuilder,
        limit: usize,
        previous_links: bool,
    ) -> Result<()> {
        let mut count = 0;
        let mut recent = previous_links
            .then(|| self.recent.take().unwrap_or_else(|| RecentLinks::new(self.within.clone())));
        while builder.length() < limit {
            match self.add_next(builder, recent.as_mut(), limit) {
                Ok(0) => {
                    self.finished = true;
                    break;
                }
                Ok(added) => count += added,
                // Return the events packed so far before reporting damage or fetching from the bucket.
                Err(error) if count > 0 && self.ends_batch(&error) => {
                    self.fetch.clear();
                    self.failure = Some(error);
                    break;
                }
                Err(Error::Paused) if count > 0 => break,
                Err(Error::Paused) => {
                    self.recent = recent;
                    return Err(Error::Paused);
                }
                Err(error) => return Err(error),
            }
        }
        self.recent = recent;
        self.finished |= self.left == 0;
        self.returned += count;
        if !self.finished {
            self.last = builder.last_returned().or(self.last.take());
        }
        Ok(())
    }

    fn ends_batch(&self, error: &Error) -> bool {
        // A follower's batch must not end within an append.
        matches!(error, Error::Corrupt { .. })
            || (matches!(error, Error::WouldFetch) && !self.follows)
    }

    /// Adds the next events to a batch and returns their number; 0 at the end.
    fn add_next(
        &mut self,
        builder: &mut BatchBuilder,
        recent: Option<&mut RecentLinks>,
        limit: usize,
    ) -> Result<u64> {
        if self.fetch.is_empty()
            && let Some(error) = self.failure.take()
        {
            return Err(error);
        }
        if self.left == 0 {
            Ok(0)
        } else if self.plan.is_scan() {
            self.add_stored(builder, recent, limit)
        } else {
            self.add_scattered(builder, recent, limit)
        }
    }

    /// Adds events of a scan.
    fn add_stored(
        &mut self,
        builder: &mut BatchBuilder,
        mut recent: Option<&mut RecentLinks>,
        limit: usize,
    ) -> Result<u64> {
        let Some(hit) = self.next_candidate()? else {
            return Ok(0);
        };
        self.scan.pack_next(&self.view, builder, recent.as_deref_mut(), hit)?;
        self.left -= 1;
        let most = self.left.min(self.plan.in_a_row());
        if most == 0 || wait_policy::must_not_wait() {
            return Ok(1);
        }
        let following = self.scan.pack_following(&self.view, builder, recent, most, limit);
        self.plan.skip(following);
        self.left -= following;
        Ok(1 + following)
    }

    /// Adds events that lie apart.
    fn add_scattered(
        &mut self,
        builder: &mut BatchBuilder,
        mut recent: Option<&mut RecentLinks>,
        limit: usize,
    ) -> Result<u64> {
        loop {
            if self.fetch.is_empty() {
                if let Some(error) = self.failure.take() {
                    return Err(error);
                }
                self.look_ahead()?;
                if self.fetch.is_empty() {
                    return Ok(0);
                }
            }
            let (fetch, recent) = (&mut self.fetch, recent.as_deref_mut());
            let (filters, left) = (&self.filters, self.left);
            let packed = fetch.pack_group(&self.view, builder, recent, filters, limit, left)?;
            if packed > 0 {
                self.left -= packed;
                return Ok(packed);
            }
            self.interrupt.pause_if_due()?;
        }
    }

    /// Finds the next group of candidates.
    fn look_ahead(&mut self) -> Result<()> {
        self.interrupt.check()?;
        // When the records decide, few candidates may match, so fetch a full group regardless of the
        // limit.
        let decides_late = self.checks_all || self.filters.iter().any(Filter::reads_content);
        let (group, most) = self.fetch.next_group(if decides_late { u64::MAX } else { self.left });
        let found = self.plan.next_group(&self.view, &self.interrupt, group, most);
        if self.checks_all {
            for hit in group.iter_mut() {
                hit.check = true;
            }
        }
        match found {
            Err(error @ Error::Corrupt { .. }) if !group.is_empty() => self.failure = Some(error),
            Err(Error::Paused) if !group.is_empty() => {}
            found => found?,
        }
        Ok(())
    }

    /// Packs the next names.
    pub(super) fn names(&mut self, of: Coordinate, prefix: &str) -> Result<Vec<u8>> {
        let most = self.left.min(NAMES_PER_BATCH) as usize;
        let mut rows = Vec::new();
        while rows.len() < most
            && let Some(row) = self.next_name(of, prefix)?
        {
            rows.push(row);
        }
        self.finished = rows.len() < most;
        self.count_returned(rows.len());
        self.finished |= self.left == 0;
        self.after_name = rows.last().map(|row| row.name.clone()).or(self.after_name.take());
        Ok(names::pack(&rows, self.finished))
    }

    /// Packs the next deletions.
    pub(super) fn deletions(&mut self) -> Result<Vec<u8>> {
        let most = self.left.min(DELETIONS_PER_BATCH) as usize;
        let mut rows = Vec::new();
        while rows.len() < most
            && let Some(row) = self.deletions.next(&self.view)?
        {
            self.interrupt.check()?;
            let is_compacted = is_compacted(&self.view, &row.1)?;
            rows.push((row, is_compacted));
        }
        self.count_returned(rows.len());
        self.deletions.note_listed(rows.iter().map(|(row, _)| row));
        self.finished = rows.len() < most || self.left == 0;
        Ok(deletions::pack(&rows, self.finished))
    }

    fn count_returned(&mut self, rows: usize) {
        self.left -= rows as u64;
        self.returned += rows as u64;
    }

    pub(super) fn count_deletions(&mut self) -> Result<u64> {
        let mut count = 0;
        while count < self.left && self.deletions.next(&self.view)?.is_some() {
            self.interrupt.check()?;
            count += 1;
        }
        Ok(count)
    }

    pub(super) fn count_names(&mut self, of: Coordinate, prefix: &str) -> Result<u64> {
        while self.counted < self.left
            && let Some(row) = self.next_name(of, prefix)?
        {
            self.after_name = Some(row.name);
            self.counted += 1;
            self.hits += 1;
            self.pause_periodically()?;
        }
        Ok(self.counted)
    }

    fn next_name(&mut self, of: Coordinate, prefix: &str) -> Result<Option<ListedName>> {
        let merge = match &mut self.merge {
            Some(merge) => merge,
            empty => {
                let after = self.after_name.as_deref();
                empty.insert(NameMerge::new(
                    &self.view,
                    of,
                    prefix,
                    after,
                    self.left,
                    self.within.clone(),
                )?)
            }
        };
        merge.next(&self.view, &self.interrupt)
    }
}
