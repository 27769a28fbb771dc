//! Online backups. Copying a live store's files one by one would mix different moments, so this
//! module copies a consistent state to a directory, which can be opened as a store.
//!
//! Sealed segments never change, so each is copied once. The newest segment is copied up to the
//! point at which the backup started, into a file with its own generation.
//!
//! Invariants: the log and the state log are copied as of the same moment. The target's manifest is
//! replaced last, which switches both atomically. Until then, no file of the previous backup is
//! touched, except to replace a damaged one. A file gets its final name only after its bytes are
//! verified.

mod files;
mod moment;
mod pin;
mod restore;
mod state;
mod target;

use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::manifest::{COLD, COMPRESSED, Manifest, NEXT_STATE};
use crate::fs::Fs;
use crate::log::{LogPoint, back_up_deletions};
use crate::progress::WorkCounter;
use crate::raw::RawStore;
use crate::recovery::remove_aside;
use crate::segment::{HEADER_PAGE, Segment, SegmentHeader};
use crate::state::StateLog;

use moment::{Moment, SyncedLog};
pub use pin::{CompressedRange, Lineage, LogEnd, Pin, PinnedFile, RestorePoint};
pub use restore::{finish_restore, restore_range};
use target::Target;

/// Added once or twice to the newest segment's generation, so that the name of its copy differs
/// from the previous copy and from every segment of the store.
const PARTIAL: u64 = 1 << 32;

/// The result of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backup {
    /// The newest event in it.
    pub position: Option<u64>,
    /// Bytes of log that it has.
    pub bytes: u64,
    /// Bytes that were copied this time.
    pub copied: u64,
}

/// A segment of the backup.
#[derive(Debug)]
struct Part {
    source: Arc<Segment>,
    /// The header of the copy.
    header: SegmentHeader,
    /// End of the bytes to copy.
    end: u64,
}

impl Part {
    fn is_partial(&self) -> bool {
        self.header.generation != self.source.header.generation
    }

    /// Length of the copy.
    fn length(&self) -> u64 {
        if self.is_partial() { self.source.with_room_for_seal(self.end) } else { self.end }
    }
}

/// Backs up a store with its state log.
pub(crate) fn run(
    store: &RawStore,
    values: StateLog<'_>,
    fs: &Arc<dyn Fs>,
    directory: &Path,
    watch: &WorkCounter<'_>,
) -> Result<Backup> {
    let target = Target::open(store.shared(), fs, directory)?;
    store.sync()?;
    // The state log is copied first, because its files go as soon as it is replaced.
    let (mut copy, log, next_state) = values.retry_if_replaced(|| {
        let Moment { log, state } = Moment::pin(store, values, watch)?;
        let copy = Copy::plan(store, &log, &target)?;
        target.begin()?;
        state::finish_switch(&target)?;
        state::check_is_older(store, state.as_ref(), &target, log.end.next_position)?;
        Ok((copy, log, state::copy(store, values, state.as_ref(), &target, watch)?))
    })?;
    copy.write(store, &log, watch)?;
    if state::stage_switch(&target, store.id(), next_state)? {
        copy.manifest.incompatible |= NEXT_STATE;
    }
    copy.manifest.has_state_log = next_state.is_some() || log.manifest.has_state_log;
    let backup = copy.commit()?;
    state::finish_switch(&target)?;
    if log.layout.tombstones.has_hidden() {
        // Opening or repairing an earlier backup may have quarantined files, which can contain deleted data.
        remove_aside(&*target.fs, directory, false)?;
    }
    Ok(backup)
}

/// The copy of one log.
#[derive(Debug)]
struct Copy<'a> {
    target: &'a Target,
    /// The manifest of the backup.
    manifest: Manifest,
    parts: Vec<Part>,
    next_position: u64,
    copied: u64,
}

impl<'a> Copy<'a> {
    /// Determines the files of the copy. Fails if it would overwrite events that only the target
    /// has.
    fn plan(store: &RawStore, log: &SyncedLog, target: &'a Target) -> Result<Self> {
        let shared = store.shared();
        if shared.is_damaged() {
            // A damaged copy must not take the place of a whole one.
            return Err(Error::Corrupt { damage: shared.damage() });
        }
        let parts = parts(log, target)?;
        target.check_is_older(&parts)?;
        target.check_has_none_of(&shared.view().lost(), &parts)?;
        let header = |part: &Part| (part.header.number, part.header.generation);
        let manifest = Manifest {
            generation: target.next_generation(),
            segments: parts.iter().map(header).collect(),
            incompatible: log.manifest.incompatible & !(NEXT_STATE | COMPRESSED | COLD),
            ..log.manifest.clone()
        };
        Ok(Self { target, manifest, parts, next_position: log.end.next_position, copied: 0 })
    }

    /// Writes the files. They become the backup only with `commit`.
    fn write(&mut self, store: &RawStore, log: &SyncedLog, watch: &WorkCounter<'_>) -> Result<()> {
        let (shared, target) = (store.shared(), self.target);
        self.copied = target.copy(&*shared.fs, &self.parts, watch)?;
        back_up_deletions(shared, log.tombstone_count(), &*target.fs, &target.segments())
    }

    /// Makes the copied files the backup, and removes those that no longer belong to it.
    fn commit(&self) -> Result<Backup> {
        let Self { target, manifest, parts, next_position, copied } = self;
        target.commit(manifest)?;
        if let Some(last) = parts.last() {
            target::publish(&*target.fs, &target.directory, manifest, last.end, *next_position)?;
        }
        target.remove_unlisted(parts);
        let bytes = parts.iter().map(|part| part.end).sum();
        Ok(Backup { position: next_position.checked_sub(1), bytes, copied: *copied })
    }
}

/// The segments up to a point of the log.
fn parts(SyncedLog { layout, end, .. }: &SyncedLog, target: &Target) -> Result<Vec<Part>> {
    let is_before = |one: &&Arc<Segment>| one.header.number < end.segment.header.number;
    let mut parts = Vec::new();
    for source in layout.segments.iter().filter(is_before) {
        let (source, header) = (Arc::clone(source), source.header.clone());
        parts.push(Part { end: source.end_of_seal()?, source, header });
    }
    parts.push(newest(end, target)?);
    Ok(parts)
}

/// The newest segment up to a point of the log.
fn newest(end: &LogPoint, target: &Target) -> Result<Part> {
    let offset = end_before_seal(end)?;
    let part = |generation: u64| Part {
        source: Arc::clone(&end.segment),
        header: SegmentHeader { generation, ..end.segment.header.clone() },
        end: offset,
    };
    let SegmentHeader { number, generation, .. } = end.segment.header;
    let (one, other) = (generation + PARTIAL, generation + 2 * PARTIAL);
    let is_listed = target.listed().contains(&(number, one));
    let (before, next) = if is_listed { (one, other) } else { (other, one) };
    // If nothing was appended since, reuse the previous backup's copy.
    Ok(Some(part(before)).filter(|before| target.has(before)).unwrap_or_else(|| part(next)))
}

/// The offset of `end`, excluding a seal that ends there. A seal means nothing without a next
/// segment, and it covers the header page, which the copy may change.
fn end_before_seal(end: &LogPoint) -> Result<u64> {
    let seal = end.offset.saturating_sub(end.segment.checksum.seal_len());
    let is_sealed = seal >= HEADER_PAGE && end.segment.has_seal_at(seal)?;
    Ok(if is_sealed { seal } else { end.offset })
}
