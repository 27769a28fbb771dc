//! Copies a store in use to a directory, which opens as a store.
//!
//! Sealed segments never change, so each is copied once. The newest segment is copied up to the
//! point at which the backup begins, into a file with a generation of its own.
//!
//! Invariant: the manifest of the target is replaced last, in one step. Until then it lists the
//! files of the backup before, and none of them is touched. Only verified bytes get a file's name.

mod files;
mod state;
mod target;

use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::frame::FrameKind;
use crate::format::manifest::Manifest;
use crate::fs::Fs;
use crate::log::{Layout, Reached, back_up_deletions};
use crate::progress::WorkCounter;
use crate::raw::RawStore;
use crate::segment::{Found, HEADER_PAGE, Scanner, Segment, SegmentHeader};
use crate::state::StateLog;

use state::StateCopy;
use target::Target;

/// Added to the generation of the newest segment, once or twice, so that its copy has another name
/// than the file before and than any segment of the store.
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

    /// Length of the copy. A writer that goes on after its end needs room for a seal.
    fn length(&self) -> u64 {
        if self.is_partial() {
            (self.end + self.source.checksum.seal_len()).next_multiple_of(HEADER_PAGE)
        } else {
            self.end
        }
    }
}

/// The synced end of a log, and its segments at that moment.
#[derive(Debug)]
struct SyncedLog {
    layout: Arc<Layout>,
    end: Reached,
}

impl SyncedLog {
    fn of(store: &RawStore) -> Result<Self> {
        loop {
            let before = store.shared().layout();
            let end = store.synced_end()?;
            let layout = store.shared().layout();
            // After a compaction, the segments before the end may be joined with its own.
            if before.segments.iter().zip(&layout.segments).all(|(old, new)| Arc::ptr_eq(old, new))
            {
                return Ok(Self { layout, end });
            }
        }
    }
}

/// Backs up a store with its state log.
///
/// The state log is read first, so that its values depend on events that the backup has. It is taken into
/// use last: a state log that is older than the log is a valid one.
pub(crate) fn run(
    store: &RawStore,
    values: StateLog<'_>,
    fs: &Arc<dyn Fs>,
    directory: &Path,
    watch: &WorkCounter<'_>,
) -> Result<Backup> {
    let target = Target::open(store.shared(), fs, directory)?;
    target.check_is_older(&parts(&SyncedLog::of(store)?, &target)?)?;
    target.begin()?;
    let is_first = target.listed().is_empty();
    let (state, log) = loop {
        let expiries = store.expiries();
        let state =
            values.retry_if_replaced(|| StateCopy::prepare(store, values, &target, watch))?;
        let log = SyncedLog::of(store)?;
        // Events that a rule has hidden meanwhile may be in a newer snapshot only.
        if store.expiries() == expiries {
            break (state, log);
        }
    };
    let mut copy = Copy::prepare(store, &log, target, watch)?;
    let Some(state) = state else { return copy.commit() };
    if is_first {
        // The directory is no store yet.
        state.commit()?;
        return copy.commit();
    }
    // Between the two steps, a first state log must not count as one that was lost.
    copy.manifest.has_state_log = state.has_one_before();
    let backup = copy.commit()?;
    state.commit()?;
    if !copy.manifest.has_state_log {
        copy.manifest.has_state_log = true;
        copy.manifest.write(&*copy.target.fs, directory)?;
    }
    Ok(backup)
}

/// The files of a log, copied but not yet the backup.
#[derive(Debug)]
struct Copy {
    target: Target,
    /// The manifest of the backup.
    manifest: Manifest,
    parts: Vec<Part>,
    next_position: u64,
    copied: u64,
}

impl Copy {
    /// Copies the log up to an end.
    fn prepare(
        store: &RawStore,
        log: &SyncedLog,
        target: Target,
        watch: &WorkCounter<'_>,
    ) -> Result<Self> {
        let shared = store.shared();
        if shared.is_damaged() {
            // A damaged copy must not take the place of a whole one.
            return Err(Error::Corrupt { damage: shared.damage() });
        }
        let own = Manifest::read(&*shared.fs, &shared.directory)?
            .ok_or_else(|| Error::copied_over(&shared.directory))?;
        let parts = parts(log, &target)?;
        target.check_is_older(&parts)?;
        let header = |part: &Part| (part.header.number, part.header.generation);
        let segments = parts.iter().map(header).collect();
        let manifest = Manifest { generation: target.next_generation(), segments, ..own };
        target.check_has_none_of(&shared.view().lost(), &parts)?;
        let copied = target.copy(&*shared.fs, &parts, watch)?;
        back_up_deletions(shared, &*target.fs, &target.segments())?;
        Ok(Self { target, manifest, parts, next_position: log.end.next_position, copied })
    }

    /// Makes the copied files the backup, and removes those that no longer belong to it.
    fn commit(&self) -> Result<Backup> {
        let Self { target, manifest, parts, next_position, copied } = self;
        target.commit(manifest)?;
        if let Some(last) = parts.last() {
            target.publish(last, *next_position)?;
        }
        target.remove_unlisted(parts);
        let bytes = parts.iter().map(|part| part.end).sum();
        Ok(Backup { position: next_position.checked_sub(1), bytes, copied: *copied })
    }
}

/// The segments up to a point of the log.
fn parts(SyncedLog { layout, end }: &SyncedLog, target: &Target) -> Result<Vec<Part>> {
    let is_before = |one: &&Arc<Segment>| one.header.number < end.segment.header.number;
    let mut parts = Vec::new();
    for source in layout.segments.iter().filter(is_before) {
        let (source, header) = (Arc::clone(source), source.header.clone());
        parts.push(Part { end: end_of_sealed(&source)?, source, header });
    }
    parts.push(newest(end, target)?);
    Ok(parts)
}

/// The newest segment up to a point of the log.
fn newest(end: &Reached, target: &Target) -> Result<Part> {
    // The seal covers the header page, which changes, and without a successor it says nothing.
    let seal = end.offset.saturating_sub(end.segment.checksum.seal_len());
    let is_sealed = seal >= HEADER_PAGE && is_seal(&end.segment, seal)?;
    let part = |generation: u64| Part {
        source: Arc::clone(&end.segment),
        header: SegmentHeader { generation, ..end.segment.header.clone() },
        end: if is_sealed { seal } else { end.offset },
    };
    let SegmentHeader { number, generation, .. } = end.segment.header;
    let (one, other) = (generation + PARTIAL, generation + 2 * PARTIAL);
    let is_listed = target.listed().contains(&(number, one));
    let (before, next) = if is_listed { (one, other) } else { (other, one) };
    // If nothing was appended since, the copy of the backup before is this one.
    Ok(Some(part(before)).filter(|before| target.has(before)).unwrap_or_else(|| part(next)))
}

/// Offset after the seal, which the segment's index may leave out.
fn end_of_sealed(segment: &Arc<Segment>) -> Result<u64> {
    let end = segment.end();
    if is_seal(segment, end)? {
        return Ok(end + segment.checksum.seal_len());
    }
    match end.checked_sub(segment.checksum.seal_len()) {
        Some(seal) if seal >= HEADER_PAGE && is_seal(segment, seal)? => Ok(end),
        _ => Err(segment.damaged(end, 0, "the segment has a successor but no seal")),
    }
}

fn is_seal(segment: &Arc<Segment>, offset: u64) -> Result<bool> {
    let mut scanner = Scanner::new(segment, offset, offset + segment.checksum.seal_len());
    Ok(matches!(scanner.next()?, Found::Frame(frame) if frame.header.kind == FrameKind::SEAL))
}
