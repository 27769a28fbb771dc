//! The appender: writes finished groups at the end of the log, and schedules the work that this
//! makes due, which is zeros ahead of the log, syncs and runs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::group::Group;
use super::queue::Queue;
use crate::error::{AtPath, Error, Result};
use crate::format::published::PublishedPage;
use crate::fs::ALLOCATES_HOLES;
use crate::index::{Part, RUN_MAX_BYTES, RUN_MAX_EVENTS};
use crate::limits::UNSYNCED_MAX_BYTES;
use crate::log::{Durable, End, Shared};
use crate::maintenance::thread::{Job, MaintenanceThread};
use crate::options::Durability;

/// Frames up to this size are stored into the mapping. A larger one is written by a call in either
/// mode, because touching its pages one by one costs more.
const STORED_MAX_BYTES: usize = 16 << 10;

/// Least bytes of zeros that are written ahead of the log at once. Overwriting zeros syncs in half the
/// time of filling space that is only allocated, because the file system has no metadata to update.
const ZEROS_BYTES: u64 = 64 << 10;
/// The zeros after a frame have room for this number of frames of its length.
const ZEROS_FRAMES: u64 = 16;
/// Largest frame with zeros written after it. For longer ones, writing every byte twice saves little.
const ZEROS_BELOW_BYTES: u64 = 64 << 10;
/// Bytes of a file system block, where zeros end.
const BLOCK_BYTES: u64 = 4096;

/// Time for which the store's files are trusted to be at their location. A check takes a fiftieth of it on
/// a machine with slow system calls.
const LOCATION_CHECK_INTERVAL_NS: u64 = 500_000;

/// The way in which frames reach the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriteMode {
    /// A write call for each group, which is cheaper where every group is synced.
    Write,
    /// Stores into a mapping, which is cheaper where syncs are rare and groups are small.
    Map,
}

/// Writes frames at the end of the log.
#[derive(Debug)]
pub(super) struct Appender {
    pub(super) shared: Arc<Shared>,
    queue: Arc<Queue>,
    pub(super) maintenance: Arc<MaintenanceThread>,
    pub(super) durable: Arc<Durable>,
    pub(super) published_page: Arc<PublishedPage>,
    mode: WriteMode,
    pub(super) end: End,
    /// Size of the active segment's file, used or not.
    pub(super) size: u64,
    /// Offset up to which the file is written, not only allocated.
    pub(super) zeros_end: u64,
    /// Whether zeros ahead make syncs faster. They do not where overwriting takes new space.
    writes_zeros: bool,
    /// An append asked for `Interval` in a store whose own durability is less.
    pub(super) asked_interval: bool,
    pub(super) spare_requested: bool,
    /// Time of the last check that the store's files are still at their location.
    location_checked_ns: u64,
    /// Error of the check, if the files were moved or replaced. Nothing can be written then.
    location_error: Option<Error>,
}

impl Appender {
    pub(super) fn new(
        shared: Arc<Shared>,
        queue: Arc<Queue>,
        maintenance: Arc<MaintenanceThread>,
        durable: Arc<Durable>,
        published_page: Arc<PublishedPage>,
        end: End,
        size: u64,
    ) -> Self {
        let relaxed = shared.options.durability != Durability::Sync;
        let mapped = relaxed && shared.fs.keeps_allocations(&shared.directory);
        Self {
            shared,
            queue,
            maintenance,
            durable,
            published_page,
            mode: if mapped { WriteMode::Map } else { WriteMode::Write },
            zeros_end: end.offset(),
            end,
            size,
            writes_zeros: false,
            asked_interval: false,
            spare_requested: false,
            location_checked_ns: 0,
            location_error: None,
        }
    }

    /// Allocates the active segment's unused end, which closing has freed. On failure the segment
    /// counts as full, so that a full disk is met when the next segment is requested, not in the
    /// middle of a write.
    pub(super) fn allocate(&mut self) -> Result<()> {
        let Shared { options, fs, directory, .. } = &*self.shared;
        self.writes_zeros =
            options.durability == Durability::Sync && fs.keeps_allocations(directory);
        if self.end.segment().file()?.allocate(self.size).is_err() {
            self.size = self.end.offset();
        }
        Ok(())
    }

    /// Makes sure that the disk has room for the active segment up to an offset, where allocating does not.
    pub(super) fn reserve(&mut self, upto: u64) -> Result<()> {
        if !ALLOCATES_HOLES || upto <= self.zeros_end {
            return Ok(());
        }
        let segment = self.end.segment();
        let end = (upto + ZEROS_BYTES).next_multiple_of(BLOCK_BYTES).min(self.size);
        segment.file()?.reserve(self.zeros_end.max(self.end.offset())..end).at(&segment.path)?;
        self.zeros_end = end;
        Ok(())
    }

    /// Frees the active segment's unused end. The next append allocates it again.
    pub(super) fn release_unused(&self) {
        let unused = self.end.offset().next_multiple_of(BLOCK_BYTES).min(self.size);
        let _ = self.end.segment().file().map(|file| file.release(unused..self.size));
    }

    /// Checks that the store's files are still at their location, if the last check is too old. Call it
    /// only between groups, because files take no writes after a failed check.
    pub(super) fn check_location_if_due(&mut self, now_ns: u64) {
        if self.location_error.is_some()
            || now_ns.abs_diff(self.location_checked_ns) >= LOCATION_CHECK_INTERVAL_NS
        {
            self.location_checked_ns = now_ns;
            self.check_location();
        }
    }

    pub(super) fn check_location(&mut self) {
        let found = self.shared.check_location(self.end.segment());
        self.location_error = found.and_then(|()| self.published_page.check_unchanged()).err();
    }

    /// The error for appends if the store's files were moved or replaced.
    pub(super) fn location_error(&self) -> Option<&Error> {
        self.location_error.as_ref()
    }

    /// Writes a group that is linked and indexed.
    pub(super) fn write(&mut self, group: &mut Group) -> Result<()> {
        let unsynced = self.unsynced_bytes();
        if unsynced > 0 && unsynced + group.length() > UNSYNCED_MAX_BYTES {
            self.durable.sync()?;
        }
        let segment = self.end.segment();
        group.finish(&segment.checksum, self.durable.synced_upto(segment));
        self.write_frame(group.frame())?;
        let tail = self.end.tail();
        tail.set_offsets((group.base - tail.base()) as u32, group.record_offsets());
        if group.has_tombstone() {
            tail.add_tombstone(group.offset);
        }
        self.end.append(group.frame(), group.count(), group.recorded_us);
        self.write_zeros_ahead(group.length());
        self.durable.set_written(self.end.reached());
        self.schedule_due_work();
        Ok(())
    }

    /// Writes a complete frame after the last one.
    pub(super) fn write_frame(&self, frame: &[u8]) -> Result<()> {
        let (segment, offset) = (self.end.segment(), self.end.offset());
        let file = segment.file()?;
        match self.mode {
            WriteMode::Map if frame.len() <= STORED_MAX_BYTES => file.store(frame, offset),
            _ => file.write_at(frame, offset),
        }
        .at(&segment.path)
    }

    /// Writes zeros after a frame that went past the last ones, since its sync has to update
    /// metadata anyway. A failure is ignored, because the zeros only save time.
    fn write_zeros_ahead(&mut self, length: u64) {
        let offset = self.end.offset();
        if offset <= self.zeros_end || length > ZEROS_BELOW_BYTES || !self.writes_zeros {
            return;
        }
        let ahead = ZEROS_BYTES.max(length * ZEROS_FRAMES);
        let end = (offset + ahead).next_multiple_of(BLOCK_BYTES).min(self.size);
        let zeros = vec![0; end.saturating_sub(offset) as usize];
        let _ = self.end.segment().file().map(|file| file.write_at(&zeros, offset));
        self.zeros_end = end;
    }

    fn unsynced_bytes(&self) -> u64 {
        self.end.offset() - self.durable.synced_upto(self.end.segment())
    }

    /// Schedules the next sync, the next run and the next segment, as far as they are due.
    fn schedule_due_work(&mut self) {
        self.schedule_sync();
        let tail = self.end.tail();
        let covered = self.end.offset() - tail.extent().start;
        if tail.count() >= RUN_MAX_EVENTS || covered >= RUN_MAX_BYTES && tail.count() > 0 {
            self.start_run();
        }
        if !self.spare_requested && self.end.offset() > self.size / 2 {
            self.spare_requested = true;
            let number = self.end.segment().header.number + 1;
            self.maintenance.queue_job(Job::Spare { number, size: self.next_size() });
        }
    }

    /// Schedules a sync for groups that do not sync themselves. It runs while later groups are
    /// built.
    fn schedule_sync(&mut self) {
        let options = &self.shared.options;
        if options.durability == Durability::Sync {
            return;
        }
        let interval =
            std::mem::take(&mut self.asked_interval) || options.durability == Durability::Interval;
        let events = self.end.next_position().saturating_sub(self.shared.synced());
        if self.unsynced_bytes() >= UNSYNCED_MAX_BYTES / 2
            || interval && events >= options.fsync_event_count
        {
            self.queue.sync_by(Instant::now());
        } else if interval {
            let within = Duration::from_millis(options.fsync_interval_ms);
            self.queue.sync_by(Instant::now() + within);
        }
    }

    /// Hands the tail to the maintenance thread, which makes it a run, and begins an empty one.
    pub(super) fn start_run(&mut self) {
        let tail = self.end.begin_tail();
        let next = Arc::clone(self.end.tail());
        self.shared.change_layout(|layout| layout.parts.push(Part::Tail(next)));
        let (totals, end) = (self.end.frames(), self.end.reached());
        self.maintenance.queue_job(Job::Run { tail, totals, end });
        self.maintenance.wait_for_backlog();
    }
}
