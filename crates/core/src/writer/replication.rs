//! Sequencing on a cluster node. Appends are first validated in a trial, which builds a group and
//! rolls it back. Commits from the replication log are then written without further validation. The
//! node that proposed a commit therefore writes it exactly as the other nodes do.

use std::sync::Arc;

use super::deduplication::TokenWindow;
use super::deduplication::WAS_STORED;
use super::delivery::Delivery;
use super::group::Savepoint;
use super::release::LazyReleaseLock;
use super::sequencer::{Sequencer, Verdict, too_long};
use crate::change::{Commit, Extent, Links, ValidatedEvent};
use crate::error::{Error, JournalFault, Result};
use crate::event::NewEvent;
use crate::format::tombstone::Tombstone;
use crate::index::{Part, Tail};
use crate::limits::FRAME_MAX_BYTES;
use crate::log::Layout;
use crate::outcome::{Outcome, Receipt};
use crate::submission::Append;

/// A tentative group. Its events are indexed in a temporary tail that only validation sees.
#[derive(Debug)]
pub(super) struct Trial {
    pub(super) tail: Arc<Tail>,
    /// Identifies this tail in the caches of the heads and the dictionary. It is higher than any
    /// position, so it cannot clash with a real tail's base.
    pub(super) key: u64,
    /// The log's layout, and a cached copy that includes the temporary tail.
    layouts: Option<(Arc<Layout>, Arc<Layout>)>,
    start: Savepoint,
}

impl Trial {
    /// Adds the tail to the layout of the log.
    pub(super) fn layout(&mut self, of_log: Arc<Layout>) -> Arc<Layout> {
        if self.tail.count() == 0 {
            return of_log;
        }
        let known = self.layouts.take().filter(|(known, _)| Arc::ptr_eq(known, &of_log));
        let (_, with_tail) = self.layouts.insert(known.unwrap_or_else(|| {
            let mut with_tail = Layout::clone(&of_log);
            with_tail.parts.push(Part::Tail(Arc::clone(&self.tail)));
            (of_log, Arc::new(with_tail))
        }));
        Arc::clone(with_tail)
    }
}

/// The result of a trial.
#[derive(Debug)]
pub(crate) struct TrialResult {
    /// The outcomes of the first appends. The others have to wait for the next commit.
    pub(crate) outcomes: Vec<Outcome>,
    /// The encoded [`Commit`].
    pub(crate) commit: Vec<u8>,
    pub(crate) events: u64,
    pub(crate) has_tombstone: bool,
    /// Whether the commit contains nothing that needs to be replicated.
    pub(crate) is_empty: bool,
}

impl Sequencer {
    /// Validates as many appends as fit into one frame. With a `tombstone`, there must be only one
    /// append.
    pub(super) fn try_appends(
        &mut self,
        appends: &[Result<&[u8]>],
        tombstone: Option<&Tombstone>,
        release: &mut LazyReleaseLock<'_>,
    ) -> TrialResult {
        self.begin_trial();
        let (mut outcomes, mut refused) = (Vec::new(), Vec::new());
        for bytes in appends {
            let outcome = bytes.clone().and_then(|bytes| self.admit(bytes)).and_then(|append| {
                let Some(retry_header) = append.retry_header else {
                    return self.try_append(&append, tombstone, release);
                };
                if self.tokens.refused.has(retry_header.token)
                    || refused.contains(&retry_header.token)
                {
                    let reason =
                        "a node rejected this append, but its reply was lost: decide again"
                            .to_owned();
                    return Err(Error::Journal { fault: JournalFault::Away, reason });
                }
                let outcome = self.try_append(&append, tombstone, release);
                match outcome {
                    _ if !retry_header.is_repeated => {}
                    Err(_) => refused.push(retry_header.token),
                    Ok(Some(_)) if !self.group.is_empty() => {
                        refused.push(retry_header.token | WAS_STORED);
                    }
                    Ok(_) => {}
                }
                outcome
            });
            let Some(outcome) = outcome.transpose() else { break };
            outcomes.push(outcome);
        }
        let (events, has_tombstone) = (self.group.count(), self.group.has_tombstone());
        let is_empty = self.group.is_empty() && refused.is_empty();
        let commit = self.end_trial(tombstone.filter(|_| has_tombstone), refused);
        TrialResult { outcomes, commit, events, has_tombstone, is_empty }
    }

    fn begin_trial(&mut self) {
        self.times.continue_from(self.appender.end.frames().recorded_us);
        self.start_group();
        self.trials += 1;
        // The appends of the last trial may not have reached the journal.
        self.tokens.followed = TokenWindow::default();
        let tail = Tail::new(self.appender.end.segment(), self.group.base, self.group.offset);
        self.trial = Some(Trial {
            tail: Arc::new(tail),
            key: u64::MAX - self.trials,
            layouts: None,
            start: self.group.savepoint(&self.dictionary),
        });
    }

    /// Returns `None` if the append has to wait for the next commit.
    fn try_append(
        &mut self,
        append: &Append<'_>,
        tombstone: Option<&Tombstone>,
        release: &mut LazyReleaseLock<'_>,
    ) -> Result<Option<Receipt>> {
        self.appender.may_borrow = tombstone.is_some();
        loop {
            let start = self.group.savepoint(&self.dictionary);
            match self.with_log(release, |own| own.validate(append, tombstone))? {
                Verdict::Accepted(receipt) if start.is_first() => {
                    // Another node may have to define every string.
                    let bound = self.group.bound(append.events.iter());
                    if bound <= FRAME_MAX_BYTES {
                        return Ok(Some(receipt));
                    }
                    self.roll_back_group(start);
                    self.tokens.start_group();
                    self.tokens.followed = TokenWindow::default();
                    return Err(too_long(bound));
                }
                Verdict::Accepted(receipt) | Verdict::NothingToWrite(receipt) => {
                    return Ok(Some(receipt));
                }
                Verdict::CommitFirst => return Ok(None),
                Verdict::TooLong(length) => return Err(too_long(length)),
                Verdict::NeedsSegment(bound) => {
                    self.rotate(bound, release)?;
                    self.begin_trial();
                }
            }
        }
    }

    /// Encodes the group as a commit, then rolls it back.
    fn end_trial(&mut self, tombstone: Option<&Tombstone>, refused: Vec<u64>) -> Vec<u8> {
        let links = self.group.links_on_trial(&self.lanes, &mut self.heads);
        let (group, heads, dictionary) = (&self.group, &self.heads, &self.dictionary);
        let events = group.events(0).map(|(planned, record)| {
            let tags = group.tags(planned, record.tag_count).iter();
            let event = NewEvent {
                entity: heads.entity(planned.slot),
                fact: dictionary.text(planned.fact),
                scope: dictionary.text(planned.scope),
                clock: Some(record.clock),
                id: Some(*record.id),
                tags: tags.map(|number| dictionary.text(*number)).collect(),
                content_type: dictionary.text(planned.content_type),
                metadata_kind: record.metadata_kind,
                metadata: record.metadata,
                payload: record.payload,
                expected: None,
            };
            let (given_id, store_clock) = (record.given_id, record.store_clock);
            ValidatedEvent { event, given_id, store_clock, ends_append: record.ends_append }
        });
        let commit = Commit {
            start: self.extent(),
            recorded_us: group.recorded_us,
            links,
            events: events.collect(),
            tombstone: tombstone.cloned(),
            refused,
        };
        let encoded = commit.encode();
        if let Some(trial) = self.trial.take() {
            self.roll_back_group(trial.start);
        }
        encoded
    }

    pub(super) fn extent(&self) -> Extent {
        let tombstone_count = self.shared.layout().tombstones.frames().len() as u64;
        Extent { events: self.appender.end.next_position(), tombstone_count }
    }

    /// Writes a replicated commit at the end of the log, and makes it visible to readers.
    pub(super) fn apply(
        &mut self,
        commit: &Commit<'_>,
        release: &mut LazyReleaseLock<'_>,
    ) -> Result<()> {
        let start = self.build(commit, release)?;
        self.group.link(&self.lanes, &mut self.heads);
        if Links::of(self.group.links()) != commit.links
            || commit.recorded_us < self.appender.end.frames().recorded_us
        {
            self.roll_back_group(start);
            self.heads.clear();
            let reason = format!(
                "its events from position {} on do not continue this copy's history",
                commit.start.events
            );
            return Err(Error::Journal { fault: JournalFault::Changed, reason });
        }
        let made = commit.events.iter().rfind(|one| one.store_clock);
        if let Some(clock) = made.and_then(|one| one.event.clock?.first_chunk()) {
            self.times.note_clock(u64::from_be_bytes(*clock));
        }
        let mut delivery = Delivery::default();
        match &commit.tombstone {
            Some(tombstone) => self.commit_tombstone(tombstone, &mut delivery, release)?,
            None => self.commit(&mut delivery, release),
        }
        self.shared.poisoned().map_or(Ok(()), Err)
    }

    /// Builds the group for a commit, rotating the segment if necessary. Returns a savepoint for
    /// rolling it back.
    fn build(
        &mut self,
        commit: &Commit<'_>,
        release: &mut LazyReleaseLock<'_>,
    ) -> Result<Savepoint> {
        let events = || commit.events.iter().map(|one| &one.event);
        self.appender.may_borrow = true;
        loop {
            self.start_group();
            self.times.continue_from(commit.recorded_us);
            self.group.recorded_us = commit.recorded_us;
            let slots = self.with_log(release, |own| {
                let written = own.sequenced_view();
                own.heads.slots(events().map(|event| event.entity), &written)
            })?;
            let start = self.group.savepoint(&self.dictionary);
            for (one, slot) in commit.events.iter().zip(slots) {
                let ValidatedEvent { event, given_id, store_clock, ends_append } = one;
                let (clock, id) = (event.clock.unwrap_or_default(), event.id.unwrap_or_default());
                self.push_decided(event, slot, (clock, *store_clock), (id, *given_id));
                if *ends_append {
                    self.group.end_append();
                }
            }
            self.group.set_tombstone(commit.tombstone.as_ref().map_or_default(Tombstone::encode));
            let reserved = self.fits().then(|| self.reserve());
            if let Some(Ok(())) = reserved {
                return Ok(start);
            }
            let bound = self.group.bound(events());
            self.roll_back_group(start);
            reserved.transpose()?;
            if bound > FRAME_MAX_BYTES {
                return Err(too_long(bound));
            }
            self.rotate(bound, release)?;
        }
    }
}
