//! The appender writes finished groups at the end of the log. It also triggers the follow-up work:
//! zero-filling ahead of the log, background syncs, index runs and the next segment's file.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::group::Group;
use super::queue::Queue;
use crate::error::{AtPath, Error, Result};
use crate::format::published::PublishedPage;
use crate::fs::{ALLOCATES_HOLES, File};
use crate::index::{Part, RUN_MAX_BYTES, RUN_MAX_EVENTS};
use crate::limits::{SEGMENT_MIN_BYTES, UNSYNCED_MAX_BYTES};
use crate::log::{End, RESERVE, Shared, SyncTracker};
use crate::maintenance::thread::{Job, MaintenanceThread};
use crate::options::Durability;

/// The largest frame that is written through the memory map. Larger frames always use a write call,
/// which is cheaper than faulting in their pages one by one.
const MAPPED_MAX_BYTES: usize = 16 << 10;

/// The minimum number of bytes to zero-fill ahead of the log. Overwriting zeros syncs in half the
/// time of filling space that is only allocated, because the file system has no metadata to update.
const ZEROS_BYTES: u64 = 64 << 10;
/// Zero-filling makes room for this many frames of the last frame's length.
const ZEROS_FRAMES: u64 = 16;
/// The largest frame that triggers zero-filling. For larger ones, writing every byte twice saves
/// little.
const ZEROS_BELOW_BYTES: u64 = 64 << 10;
/// The size of a file system block. Zero-filling ends at a multiple of it.
const BLOCK_BYTES: u64 = 4096;

/// The minimum time between checks that the store's files have not moved. With slow system calls, a
/// check takes about 2% of this.
const LOCATION_CHECK_INTERVAL_NS: u64 = 500_000;

/// How frames are written to the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriteMode {
    /// A write call for each group, which is cheaper where every group is synced.
    Write,
    /// Writes through a memory map, which is cheaper when syncs are rare and groups are small.
    Map,
}

/// A request for disk space.
#[derive(Debug, Clone, Copy)]
pub(super) enum SpaceRequest {
    /// For the active segment, up to this offset.
    Reserve(u64),
    /// For the next segment, with room for a frame of this many bytes.
    Segment(u64),
}

/// Writes frames at the end of the log.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Appender {
    pub(super) shared: Arc<Shared>,
    queue: Arc<Queue>,
    pub(super) maintenance: Arc<MaintenanceThread>,
    pub(super) durable: Arc<SyncTracker>,
    pub(super) published_page: Arc<PublishedPage>,
    mode: WriteMode,
    pub(super) end: End,
    /// Size of the active segment's file, used or not.
    pub(super) size: u64,
    /// The offset up to which the file has been written, rather than merely allocated.
    pub(super) zeros_end: u64,
    /// Whether zero-filling speeds up syncs. It does not if overwriting allocates new space.
    writes_zeros: bool,
    /// Whether an append asked for `Interval` durability, which may be stronger than the store's.
    pub(super) asked_interval: bool,
    pub(super) spare_requested: bool,
    /// What the last attempt to get disk space asked for, if it failed.
    pub(super) unmet: Option<SpaceRequest>,
    /// Whether the current write may use borrowed space, because it helps to free some.
    pub(super) may_borrow: bool,
    /// Whether the active segment has space that the reserve does not cover. Only writes that may
    /// borrow can use it.
    pub(super) is_borrowed: bool,
    /// The offset up to which the reserve covers the active segment, where allocating leaves holes.
    pub(super) covered_end: u64,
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
        durable: Arc<SyncTracker>,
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
            unmet: None,
            may_borrow: false,
            is_borrowed: false,
            covered_end: 0,
            location_checked_ns: 0,
            location_error: None,
        }
    }

    /// Allocates the unused end of the active segment, which was freed when the store was closed.
    /// If that fails, the segment counts as full. A full disk is then reported when the next
    /// segment is created, and not in the middle of a write.
    pub(super) fn allocate(&mut self) -> Result<()> {
        let Shared { options, fs, directory, .. } = &*self.shared;
        self.writes_zeros =
            options.durability == Durability::Sync && fs.keeps_allocations(directory);
        let (segment, taken) = (self.end.segment(), self.taken_bytes());
        let file = segment.file()?;
        let allocate = || file.allocate(self.size);
        if self.shared.allocate_covered((segment.header.number, taken), allocate).is_err() {
            self.release_unused();
            self.size = self.end.offset();
        }
        Ok(())
    }

    /// The bytes of the active segment that take up disk space.
    fn taken_bytes(&self) -> u64 {
        if ALLOCATES_HOLES { self.zeros_end } else { self.size }
    }

    /// Makes the reserve large enough for an active segment of `bytes`.
    fn cover(&mut self, bytes: u64) -> Result<()> {
        let segment = self.end.segment();
        let covered = self.shared.allocate_covered((segment.header.number, bytes), || Ok(()));
        self.is_borrowed = covered.is_err() && !self.shared.options.is_inner;
        if self.may_borrow() { Ok(()) } else { covered.at(&self.shared.directory.join(RESERVE)) }
    }

    /// The state log's writes are limited by their loans alone.
    pub(super) fn may_borrow(&self) -> bool {
        self.may_borrow || self.shared.options.is_inner
    }

    /// Whether ordinary appends are refused for lack of space.
    pub(super) fn lacks_space(&self) -> bool {
        self.is_borrowed || self.unmet.is_some()
    }

    /// Frees most of the active segment's unused end for other files. Returns whether there was any.
    pub(super) fn give_up_unused(&mut self) -> bool {
        let kept = (self.end.offset() + ZEROS_BYTES).next_multiple_of(BLOCK_BYTES);
        let release = |file: Arc<dyn File>| file.release(kept..self.size).is_ok();
        let has_freed = kept < self.size
            && !ALLOCATES_HOLES
            && self.shared.fs.may_fill()
            && self.end.segment().file().is_ok_and(release);
        if has_freed {
            self.size = kept;
        }
        has_freed
    }

    /// Makes sure that the current write may use the active segment up to an offset. Reserves that
    /// space on platforms where allocating only creates a sparse file.
    pub(super) fn reserve(&mut self, upto: u64) -> Result<()> {
        if self.is_borrowed && !self.may_borrow {
            self.cover(self.taken_bytes())?;
        }
        if !ALLOCATES_HOLES || upto <= self.zeros_end {
            return Ok(());
        }
        let end = (upto + ZEROS_BYTES).next_multiple_of(BLOCK_BYTES).min(self.size);
        self.unmet = Some(SpaceRequest::Reserve(upto));
        if end > self.covered_end {
            let covered_end = end.next_multiple_of(SEGMENT_MIN_BYTES);
            self.cover(covered_end)?;
            self.covered_end = covered_end;
        }
        let segment = self.end.segment();
        segment.file()?.reserve(self.zeros_end.max(self.end.offset())..end).at(&segment.path)?;
        self.unmet = None;
        self.zeros_end = end;
        Ok(())
    }

    /// Repeats the last request for disk space if it failed, to learn whether it still does.
    pub(super) fn check_space(&mut self) -> Result<()> {
        self.maintenance.check_unwritten_tails()?;
        self.may_borrow = false;
        if self.is_borrowed {
            self.cover(self.taken_bytes())?;
        }
        match self.unmet {
            Some(SpaceRequest::Reserve(upto)) => self.reserve(upto),
            Some(SpaceRequest::Segment(bound)) => {
                self.take_spare(bound).map(|spare| self.maintenance.return_spare(spare))
            }
            None => Ok(()),
        }
    }

    /// Frees the active segment's unused end. The next append allocates it again.
    pub(super) fn release_unused(&self) {
        let unused = self.end.offset().next_multiple_of(BLOCK_BYTES).min(self.size);
        let _ = self.end.segment().file().map(|file| file.release(unused..self.size));
    }

    /// Checks that the store's files have not moved, unless that was checked recently. Call this
    /// only between groups, because the files reject writes after a failed check.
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

    /// Writes a group whose events have been hashed and indexed.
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
            WriteMode::Map if frame.len() <= MAPPED_MAX_BYTES => file.store(frame, offset),
            _ => file.write_at(frame, offset),
        }
        .at(&segment.path)
    }

    /// Zero-fills ahead after a frame that went past the zeroed area, since its sync has to update
    /// metadata anyway. A failure is ignored, because the zeros are only an optimisation.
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

    /// Schedules a sync, an index run and the next segment's file, if they are due.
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

    /// Schedules a background sync for groups that are acknowledged without one.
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

    /// Hands the tail to the maintenance thread, which writes it to disk as a run, and starts a new
    /// tail.
    pub(super) fn start_run(&mut self) {
        let tail = self.end.begin_tail();
        let next = Arc::clone(self.end.tail());
        self.shared.change_layout(|layout| layout.parts.push(Part::Tail(next)));
        let (totals, end) = (self.end.frames(), self.end.reached());
        self.maintenance.queue_job(Job::Run { tail, totals, end });
        self.maintenance.wait_for_backlog();
    }
}
