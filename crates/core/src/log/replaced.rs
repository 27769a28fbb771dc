//! Keeps segments readable after compaction has replaced them. Events that were read earlier still
//! refer to their strings, and to links that the new files may lack.

use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;

use super::found::outline_of;
use super::purged::link_of;
use crate::chain::Hash;
use crate::error::{Error, Result};
use crate::index::Part;
use crate::segment::MISSING;

/// The segments replaced since this value was created, with their indexes. They stay readable, and
/// occupy disk space, until it is dropped.
#[derive(Debug)]
pub(crate) struct ReplacedSegments {
    /// The oldest comes first.
    parts: Mutex<Vec<Part>>,
    /// Segments from this serial number on are not kept, because no event refers to them.
    serial_limit: AtomicU32,
}

impl ReplacedSegments {
    pub(super) fn new() -> Self {
        Self { parts: Mutex::default(), serial_limit: AtomicU32::new(u32::MAX) }
    }

    /// Sets the serial number from which segments are not kept.
    pub(crate) fn limit_to(&self, serial: u32) {
        self.serial_limit.store(serial, Ordering::SeqCst);
    }

    /// Keeps those parts of replaced segments that events may refer to.
    pub(super) fn add(&self, parts: &[Part]) {
        let limit = self.serial_limit.load(Ordering::SeqCst);
        self.parts
            .lock()
            .extend(parts.iter().filter(|part| part.segment().serial < limit).cloned());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.parts.lock().is_empty()
    }

    /// Reads a string from the segment with this serial number. Returns `None` if that segment is
    /// not kept.
    pub(crate) fn string(&self, serial: u32, reference: u32) -> Result<Option<String>> {
        let found =
            self.parts.lock().iter().map(Part::segment).find(|one| one.serial == serial).cloned();
        found.map_or(Ok(None), |segment| unless_gone(segment.string(reference).map(Into::into)))
    }

    /// The oldest of these parts that has the event at a position, and its local number there.
    fn part_of(&self, position: u64) -> Option<(Part, u32)> {
        self.parts.lock().iter().find_map(|part| {
            let local = u32::try_from(position.checked_sub(part.base())?).ok()?;
            (local < part.count()).then(|| (part.clone(), local))
        })
    }

    /// The link of the event at a position, as the oldest of these segments has it.
    pub(crate) fn link_at(&self, position: u64) -> Result<Option<Hash>> {
        self.read_at(position, link_of)
    }

    /// Reads from the oldest of these parts that has the event at a position. `None` if there is none, or its files
    /// are gone.
    pub(crate) fn read_at<T>(
        &self,
        position: u64,
        read: impl FnOnce(&Part, u32) -> Result<T>,
    ) -> Result<Option<T>> {
        self.part_of(position).map_or(Ok(None), |(part, local)| unless_gone(read(&part, local)))
    }

    /// The distance in positions from the event at a position to the entity's event before it, as the oldest
    /// of these segments has it.
    pub(crate) fn back_at(&self, position: u64) -> Result<Option<u64>> {
        self.read_at(position, |part, local| Ok(outline_of(part, local)?.back))
    }
}

/// Turns a missing file into `None`. A writer in another process may remove a file before this
/// process has opened it, which is not damage.
fn unless_gone<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(Error::Corrupt { damage }) if damage.iter().all(|one| one.reason == MISSING) => {
            Ok(None)
        }
        Err(Error::Io { errno, .. }) if errno == "ENOENT" => Ok(None),
        Err(Error::StaleIndex { .. }) => Ok(None),
        read => read.map(Some),
    }
}
