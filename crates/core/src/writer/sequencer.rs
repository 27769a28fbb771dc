//! The sequencer: validates appends in order, and collects them in groups.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::appender::Appender;
use super::deduplication::RecentTokens;
use super::delivery::Delivery;
use super::dictionary::Dictionary;
use super::group::Group;
use super::heads::Heads;
use super::queue::{Submission, Work};
use super::release::{LazyReleaseLock, Release};
use super::replication::Trial;
use super::times::Times;
use crate::chain::Lanes;
use crate::error::{Argument, Error, Result};
use crate::format::tombstone::Tombstone;
use crate::fs::as_one_step;
use crate::limits::FRAME_MAX_BYTES;
use crate::log::{LogPoint, Shared, TombstoneSet, View};
use crate::maintenance;
use crate::options::Durability;
use crate::outcome::{Outcome, Receipt};
use crate::progress::Unobserved;
use crate::submission::Append;

/// How long an append that has to be checked against cold storage may block other appends.
const BUCKET_WAIT: Duration = Duration::from_secs(2);

/// The result of validating an append.
pub(super) enum Verdict {
    /// The append was added to the group.
    Accepted(Receipt),
    /// The append succeeded without writing anything, for example because it is a duplicate.
    NothingToWrite(Receipt),
    /// The group has to be committed before the append can be validated or added.
    CommitFirst,
    /// The append needs a fresh segment, with room for a frame of this many bytes.
    NeedsSegment(u64),
    /// The append takes this many bytes, which is more than a frame may have.
    TooLong(u64),
}

/// The error for a frame of this length.
pub(super) fn too_long(actual: u64) -> Error {
    Error::LimitExceeded {
        argument: Argument::Events,
        unit: "bytes",
        limit: FRAME_MAX_BYTES,
        actual,
    }
}

/// The stage of the log while the store is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Nothing has been written yet.
    Opened,
    /// The log is prepared for writing. This is deferred until the first append.
    Begun,
    /// The log is closed for writing. An append admitted just before closing can still arrive, and
    /// is rejected.
    Finished,
}

/// Validates appends and builds groups of them. One thread at a time holds it.
#[derive(Debug)]
pub(super) struct Sequencer {
    pub(super) shared: Arc<Shared>,
    pub(super) appender: Appender,
    /// The group under construction.
    pub(super) group: Group,
    pub(super) dictionary: Dictionary,
    pub(super) heads: Heads,
    pub(super) times: Times,
    pub(super) tokens: RecentTokens,
    pub(super) lanes: Lanes,
    /// The node's current trial, if any, and the number of trials so far.
    pub(super) trial: Option<Trial>,
    pub(super) trials: u64,
    stage: Stage,
}

impl Sequencer {
    pub(super) fn new(shared: Arc<Shared>, appender: Appender, store_clock: u64) -> Self {
        Self {
            shared,
            group: Group::default(),
            dictionary: Dictionary::default(),
            heads: Heads::default(),
            times: Times::new(
                appender.end.frames().recorded_us,
                appender.end.next_position(),
                store_clock,
            ),
            tokens: RecentTokens::default(),
            lanes: Lanes::default(),
            trial: None,
            trials: 0,
            stage: Stage::Opened,
            appender,
        }
    }

    /// Completes a rotation that was interrupted after the seal was written.
    pub(super) fn complete_rotation(&mut self, release: &mut LazyReleaseLock<'_>) -> Result<()> {
        self.appender.may_borrow = true;
        self.rotate(0, release)
    }

    /// Seals the active segment and starts the next one.
    pub(super) fn seal(&mut self, release: &mut LazyReleaseLock<'_>) -> Result<()> {
        self.appender.may_borrow = true;
        self.rotate(0, release)?;
        self.start_group();
        Ok(())
    }

    /// Switches to a new segment with room for a frame of `bound` bytes.
    pub(super) fn rotate(&mut self, bound: u64, release: &mut LazyReleaseLock<'_>) -> Result<()> {
        if self.shared.options.is_node {
            // The next events may be recorded by a node whose clock is behind.
            self.times.continue_from(self.appender.end.frames().recorded_us);
        }
        self.appender.rotate(bound, self.times.recorded_us(), release.get())?;
        self.dictionary.clear();
        Ok(())
    }

    /// Validates the appends of some work and adds them to the group. A full group is written and released;
    /// the last one stays open.
    pub(super) fn sequence(
        &mut self,
        work: VecDeque<Work>,
        delivery: &mut Delivery,
        release: &mut LazyReleaseLock<'_>,
    ) {
        for one in work {
            match one {
                Work::Append(submission) => self.sequence_appends(&submission, delivery, release),
                Work::Sync(request) => delivery.push_request(request),
            }
        }
    }

    fn sequence_appends(
        &mut self,
        submission: &Submission,
        delivery: &mut Delivery,
        release: &mut LazyReleaseLock<'_>,
    ) {
        for (_, append) in &submission.appends {
            let outcome = match append {
                Ok(range) => {
                    let bytes = submission.bytes.get(range.clone()).unwrap_or_default();
                    self.sequence_append(bytes, submission.tombstone.as_ref(), delivery, release)
                }
                Err(error) => Err(error.clone()),
            };
            delivery.push_outcome(outcome);
        }
    }

    /// Decodes an append and checks it against the store's options.
    pub(super) fn admit<'a>(&self, bytes: &'a [u8]) -> Result<Append<'a>> {
        let options = &self.shared.options;
        let mut append = Append::decode(bytes, options.max_payload_bytes)?;
        let senders = append.retry_header.and_then(|retry_header| retry_header.durability);
        if append.durability.is_some_and(|asked| asked < senders.unwrap_or(options.durability)) {
            return Err(Error::invalid(
                Argument::Durability,
                "is weaker than the store's; an append can only ask for more",
            ));
        }
        append.durability = append.durability.or(senders);
        Ok(append)
    }

    fn sequence_append(
        &mut self,
        bytes: &[u8],
        tombstone: Option<&Tombstone>,
        delivery: &mut Delivery,
        release: &mut LazyReleaseLock<'_>,
    ) -> Outcome {
        let append = self.admit(bytes)?;
        self.appender.may_borrow = tombstone.is_some();
        loop {
            match self.with_log(release, |own| own.validate(&append, tombstone))? {
                Verdict::Accepted(receipt) | Verdict::NothingToWrite(receipt) => {
                    delivery.sync |= append.durability == Some(Durability::Sync);
                    self.appender.asked_interval |= append.durability == Some(Durability::Interval);
                    if let Some(tombstone) = tombstone.filter(|_| self.group.has_tombstone()) {
                        self.commit_tombstone(tombstone, delivery, release)?;
                    }
                    return Ok(receipt);
                }
                Verdict::CommitFirst => self.commit(delivery, release),
                Verdict::TooLong(length) => return Err(too_long(length)),
                Verdict::NeedsSegment(bound) => {
                    self.rotate(bound, release)?;
                    self.start_group();
                }
            }
        }
    }

    /// Runs a step that reads the log in preparation for a write. Fails if the store cannot be
    /// written to. If the step hits a damaged index, the index is rebuilt and the step is retried.
    pub(super) fn with_log<T>(
        &mut self,
        release: &mut LazyReleaseLock<'_>,
        mut step: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<T> {
        loop {
            if let Some(error) = self.shared.poisoned() {
                return Err(error);
            }
            if let Some(error) = self.appender.location_error() {
                return Err(error.clone());
            }
            self.prepare_log(release)?;
            match as_one_step(Some(BUCKET_WAIT), || step(self)) {
                Err(Error::StaleIndex { path }) => {
                    let view = View::new(self.shared.layout(), u64::MAX, false);
                    maintenance::rebuild(&self.shared, &view, &path, &Unobserved)?;
                }
                other => return other.map_err(|error| self.shared.report_error(error)),
            }
        }
    }

    /// See [`super::Writer::probe`].
    pub(super) fn probe(&mut self) -> Result<()> {
        if let Some(error) = self.shared.poisoned() {
            return Err(error);
        }
        // The files of a closed writer may belong to the next one already.
        if self.stage == Stage::Finished {
            return Ok(());
        }
        self.appender.check_location();
        self.appender.location_error().cloned().map_or_else(|| self.appender.check_space(), Err)
    }

    /// See [`Appender::give_up_unused`].
    pub(super) fn give_up_unused(&mut self) -> bool {
        self.stage == Stage::Begun && self.appender.give_up_unused()
    }

    /// Writes and releases the group, and starts the next one.
    pub(super) fn commit(&mut self, delivery: &mut Delivery, release: &mut LazyReleaseLock<'_>) {
        let release = release.get();
        let written = self.write_group();
        release.release(written, delivery);
        self.start_group();
    }

    /// Writes, syncs and releases a group with a tombstone. Later appends are validated against the
    /// events that remain visible.
    pub(super) fn commit_tombstone(
        &mut self,
        tombstone: &Tombstone,
        delivery: &mut Delivery,
        release: &mut LazyReleaseLock<'_>,
    ) -> Result<()> {
        let address = (self.appender.end.segment().header.number, self.group.offset as u32);
        let mut tombstones = TombstoneSet::clone(&self.shared.layout().tombstones);
        tombstones.apply(tombstone, address);
        delivery.tombstones = Some(Arc::new(tombstones));
        delivery.sync = true;
        self.commit(delivery, release);
        self.heads.clear();
        self.shared.poisoned().map_or(Ok(()), Err)
    }

    /// Makes the log ready for writes.
    pub(super) fn prepare_log(&mut self, release: &mut LazyReleaseLock<'_>) -> Result<()> {
        match self.stage {
            Stage::Opened => {}
            Stage::Begun => return Ok(()),
            Stage::Finished => return Err(Error::Closed),
        }
        release.get().remove_clean_mark()?;
        self.appender.allocate()?;
        self.stage = Stage::Begun;
        Ok(())
    }

    pub(super) fn start_group(&mut self) {
        self.heads.trim();
        self.tokens.start_group();
        if self.shared.options.isolates_damage {
            self.dictionary.clear();
        } else {
            self.dictionary.trim();
        }
        let now = self.shared.host.unix_ns();
        let end = &self.appender.end;
        self.times.set(now, end.next_position());
        self.group.start(end.offset(), end.next_position(), self.times.recorded_us());
        self.group.mac_len = end.segment().checksum.mac_len();
        self.appender.check_location_if_due(now);
    }

    /// Whether the open group takes fewer than this number of bytes.
    pub(super) fn is_below(&self, bytes: u64) -> bool {
        self.group.length() < bytes
    }

    /// Hashes and indexes the group's new events. This is the slow part of finishing a group, and
    /// it does not need the release lock.
    pub(super) fn prepare_group(&mut self) {
        self.group.link(&self.lanes, &mut self.heads);
        self.index_group();
    }

    /// Writes the group, and returns the end of the log after it.
    pub(super) fn write_group(&mut self) -> Result<LogPoint> {
        if let Some(error) = self.shared.poisoned() {
            return Err(error);
        }
        if !self.group.is_empty() {
            self.prepare_group();
            self.check_group()?;
            self.appender.write(&mut self.group)?;
        }
        Ok(self.appender.end.reached())
    }

    /// Syncs the log and records a clean close in HEAD. A large tail is written as a run, so that
    /// the next open has little to replay.
    pub(super) fn finish(&mut self, release: &mut Release) {
        let begun = std::mem::replace(&mut self.stage, Stage::Finished) == Stage::Begun;
        let appender = &mut self.appender;
        appender.check_location();
        if appender.published_page.check_unchanged().is_err() {
            return;
        }
        if appender.durable.sync().is_err() {
            release.store_published(false);
            return;
        }
        // A writer that was killed has left its unused space allocated, so that case counts too.
        let was_written = begun || !release.is_clean();
        if was_written {
            release.close();
        }
        let least = self.shared.options.closing_run_events();
        if appender.end.tail().count() >= least && !appender.end.is_sealed() {
            appender.start_run();
        }
        if was_written {
            appender.release_unused();
        }
    }
}
