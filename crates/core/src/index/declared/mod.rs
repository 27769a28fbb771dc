//! Declared indexes are the secondary indexes that users create. They list events by the hash of a JSON member's
//! value or of the event's id, so that a query on that value need not read every record.
//!
//! Invariant: a declared index only narrows the set of candidates. Every candidate is still checked against its
//! record, and if a part's file is missing or damaged, all its events are candidates. Results therefore never
//! depend on a declared index.

mod build;
mod definition;
mod file;

use std::fmt::Debug;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;

use super::{Criterion, IndexFile, Part, Tail};
use crate::error::{Error, Result};
use crate::filter::Filter;
use crate::format::record::Record;
use crate::fs::{Fs, borrowing, wait_policy};
use crate::segment::Segment;

pub use definition::IndexDefinition;
use file::{Coverage, ValueFile};
pub(crate) use file::{VALUE_FILE_ENDING, value_files_of};

/// The open value files of a part, by the keys of their definitions.
pub(super) type ValueFiles = Mutex<HashMap<u64, Arc<ValueFile>>>;
/// A tail's declared indexes, by the keys of their definitions. They are built in memory when a query needs
/// them.
pub(super) type TailValues = Mutex<HashMap<u64, TailValueIndex>>;

/// The local numbers that a lookup found in a part. There are usually only a few.
pub(crate) type LocalList = SmallVec<u32, 8>;

/// The hashes that a filter looks up in one declared index. They are the same for all parts.
#[derive(Debug)]
pub(crate) struct Lookup {
    /// The key of the definition.
    key: u64,
    hashes: SmallVec<u32, 4>,
}

impl Lookup {
    /// Prefetches from the parts that are about to be searched. Applies only to single-value lookups, and never
    /// opens a file.
    pub(crate) fn prefetch<'a>(&self, parts: impl Iterator<Item = &'a Part>) {
        let &[hash] = self.hashes.as_slice() else { return };
        let open = parts.filter_map(|part| match part {
            Part::File(part) => part.values.try_lock()?.get(&self.key).cloned(),
            Part::Tail(_) => None,
        });
        ValueFile::prefetch(&open.collect::<SmallVec<_, 16>>(), hash);
    }
}

pub(crate) type Lookups = SmallVec<Lookup, 1>;

/// One declared index of a tail.
#[derive(Debug, Default)]
pub(super) struct TailValueIndex {
    /// Number of the tail's events indexed so far.
    count: u32,
    events: HashMap<u32, SmallVec<u32, 4>>,
}

impl TailValueIndex {
    fn add(&mut self, hash: u32) {
        let locals = self.events.entry(hash).or_default();
        if locals.last() != Some(&self.count) {
            locals.push(self.count);
        }
    }

    /// Indexes the events before `end` from their records, which must have been written.
    fn read_up_to(&mut self, end: u32, tail: &Tail, definition: &IndexDefinition) -> Result<()> {
        let facts = (self.count < end).then(|| definition.fact_patterns()).flatten();
        let of_facts = facts.map(|facts| tail.with(&Criterion::Fact(&facts)));
        while self.count < end {
            if of_facts.as_ref().is_none_or(|set| set.contains(self.count))
                && let Some(offset) = tail.offset(self.count)
            {
                each_hash_at(tail.segment(), offset.into(), definition, |hash| self.add(hash))?;
            }
            self.count += 1;
        }
        Ok(())
    }
}

impl Tail {
    /// Extends a declared index by the tail's last events, which are not written yet and begin at the position
    /// `written`. `unwritten` returns the fact and the record of each, after skipping some.
    pub(crate) fn index_unwritten<'r, I: Iterator<Item = (&'r str, Record<'r>)>>(
        &self,
        definition: &IndexDefinition,
        written: u64,
        unwritten: impl FnOnce(usize) -> I,
    ) {
        let Some(written) = written.checked_sub(self.base()) else { return };
        let Some(mut values) = lock(&self.values) else { return };
        let index = values.entry(definition.key).or_default();
        // After an error, the events that are left out remain candidates of every lookup.
        if index.read_up_to(written as u32, self, definition).is_ok() {
            for (fact, record) in unwritten((index.count - written as u32) as usize) {
                if definition.facts.is_empty() || definition.has_fact(fact) {
                    definition.each_hash(&record, |hash| index.add(hash));
                }
                index.count += 1;
            }
        }
    }
}

/// Writes the value files that are missing, in the background.
pub(crate) trait IndexBuilder: Send + Sync + Debug {
    fn wake(&self);
}

/// The declared indexes of a store.
#[derive(Debug)]
pub(crate) struct DeclaredIndexes {
    pub(crate) definitions: Vec<IndexDefinition>,
    pub(crate) fs: Arc<dyn Fs>,
    /// The directory of their files.
    pub(crate) directory: PathBuf,
    /// Set in the process that writes the store.
    pub(crate) builder: Option<Weak<dyn IndexBuilder>>,
}

/// A declared index, and how far it is built.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexStatus {
    /// The index's definition.
    pub definition: IndexDefinition,
    /// The first position that is not indexed yet.
    pub next_position: u64,
    /// Bytes of its rows.
    pub size_bytes: u64,
    /// Bytes of log that are indexed.
    pub indexed_bytes: u64,
    /// Bytes of log that are not indexed yet.
    pub missing_bytes: u64,
}

/// The declared indexes as a search uses them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Narrowing<'a> {
    pub(crate) indexes: &'a DeclaredIndexes,
    /// Events from this position on may not be written yet, so only the writer can index them.
    pub(crate) watermark: u64,
}

impl Narrowing<'_> {
    /// The events of a range that all lookups find, in order. `None` if no index can answer.
    pub(super) fn candidates(
        self,
        part: &Part,
        lookups: &[Lookup],
        range: &Range<u32>,
    ) -> Result<Option<LocalList>> {
        let mut left: Option<LocalList> = None;
        for Lookup { key, hashes } in lookups {
            let Some(definition) = self.indexes.definition(*key) else { continue };
            let found = match part {
                Part::File(file) => self.indexes.find(file, definition, hashes, range),
                Part::Tail(tail) => self.find_in_tail(tail, definition, hashes, range),
            };
            if found.is_none() && wait_policy::must_not_wait() {
                return Err(Error::WouldWait);
            }
            let Some(mut found) = found else { continue };
            found.sort_unstable();
            found.dedup();
            if let Some(left) = &left {
                found.retain(|local| left.binary_search(local).is_ok());
            }
            left = Some(found);
        }
        Ok(left)
    }

    fn find_in_tail(
        self,
        tail: &Tail,
        definition: &IndexDefinition,
        hashes: &[u32],
        range: &Range<u32>,
    ) -> Option<LocalList> {
        let published = self.watermark.saturating_sub(tail.base()).min(range.end.into()) as u32;
        let mut values = lock(&tail.values)?;
        let index = values.entry(definition.key).or_default();
        index.read_up_to(published, tail, definition).ok()?;
        let TailValueIndex { count, events } = index;
        let listed = hashes.iter().filter_map(|hash| events.get(hash)).flat_map(|locals| {
            let before = locals.partition_point(|local| *local < range.start);
            locals.iter().skip(before).take_while(|local| **local < range.end)
        });
        let mut found = LocalList::new();
        for local in listed {
            wait_policy::check_allowance().ok()?;
            found.push(*local);
        }
        found.extend(range.start.max(*count).min(range.end)..range.end);
        Some(found)
    }
}

impl DeclaredIndexes {
    pub(crate) fn wake_builder(&self) {
        if let Some(builder) = self.builder.as_ref().and_then(Weak::upgrade) {
            builder.wake();
        }
    }

    /// The indexes that serve a filter.
    pub(crate) fn serving<'a>(
        &'a self,
        filter: &'a Filter,
    ) -> impl Iterator<Item = &'a IndexDefinition> {
        self.definitions.iter().filter(|definition| definition.wanted_by(filter).is_some())
    }

    fn definition(&self, key: u64) -> Option<&IndexDefinition> {
        self.definitions.iter().find(|definition| definition.key == key)
    }

    /// A lookup for each index that serves a filter.
    pub(crate) fn lookups(&self, filter: &Filter) -> Lookups {
        let lookup = |definition: &IndexDefinition| {
            Some(Lookup { key: definition.key, hashes: definition.wanted_by(filter)? })
        };
        self.definitions.iter().filter_map(lookup).collect()
    }

    /// Whether some index serves a filter, and no lookup needs more than `values` hashes.
    pub(crate) fn serves(&self, filter: &Filter, values: usize) -> bool {
        let most = self.lookups(filter).iter().map(|lookup| lookup.hashes.len()).max();
        most.is_some_and(|most| most <= values)
    }

    fn find(
        &self,
        part: &IndexFile,
        definition: &IndexDefinition,
        hashes: &[u32],
        range: &Range<u32>,
    ) -> Option<LocalList> {
        let (file, base) = (self.file_of(part, definition)?, part.base());
        let positions = base + u64::from(range.start)..base + u64::from(range.end);
        let mut found = LocalList::new();
        let mut add = |position| found.push((position - base) as u32);
        let result = hashes.iter().try_for_each(|hash| file.find(*hash, &positions, &mut add));
        if matches!(result, Err(Error::StaleIndex { .. })) && !wait_policy::must_not_wait() {
            let mut files = part.values.lock();
            files.remove(&definition.key);
            if self.builder.is_some() {
                let _ = self.fs.remove(&file.path);
                self.wake_builder();
            }
        }
        result.ok().map(|()| found)
    }

    /// Opens the value file of a part. For a run it may be a file with a wider range, because a reader in
    /// another process keeps using runs that the writer has since merged.
    fn file_of(&self, part: &IndexFile, definition: &IndexDefinition) -> Option<Arc<ValueFile>> {
        let mut files = lock(&part.values)?;
        let known = files.get(&definition.key);
        if known.is_some() || wait_policy::must_not_wait() {
            return known.cloned();
        }
        let own = Coverage::of(part, definition.key);
        let open = |coverage| borrowing(|| ValueFile::open(&self.fs, &self.directory, coverage));
        let mut found = open(own.clone());
        if found.is_none() && !part.is_of_whole_segment() {
            found = own.wider(self.fs.list(&self.directory).ok()?).find_map(open);
        }
        let file = Arc::new(found?);
        files.insert(definition.key, Arc::clone(&file));
        Some(file)
    }

    fn lacks(&self, part: &IndexFile, definition: &IndexDefinition) -> bool {
        part.count() > 0 && self.file_of(part, definition).is_none()
    }

    /// Whether a part has all its value files.
    pub(crate) fn covers(&self, part: &IndexFile) -> bool {
        !self.definitions.iter().any(|definition| self.lacks(part, definition))
    }

    /// Releases a part's files and memory for indexes that were deleted.
    pub(crate) fn release_deleted(&self, part: &Part) {
        let is_declared = |key: &u64| self.definition(*key).is_some();
        match part {
            Part::File(file) => file.values.lock().retain(|key, _| is_declared(key)),
            Part::Tail(tail) => tail.values.lock().retain(|key, _| is_declared(key)),
        }
    }

    /// Closes the value files that the writer of another process has removed.
    pub(crate) fn release_removed(parts: &[Part]) {
        for part in parts {
            let Part::File(part) = part else { continue };
            // Check the disk without holding the lock, which queries need.
            let open: Vec<_> = part.values.lock().values().cloned().collect();
            for removed in open.iter().filter(|file| file.holds_removed_file()) {
                part.values.lock().retain(|_, file| !Arc::ptr_eq(file, removed));
            }
        }
    }

    /// The paths of a part's value files.
    pub(crate) fn files_in_use(&self, part: &IndexFile) -> Vec<PathBuf> {
        let files = self.definitions.iter().filter_map(|definition| self.file_of(part, definition));
        files.map(|file| file.path.clone()).collect()
    }

    /// The build progress of each index, for a log that ends before position `end`. Tails count as indexed.
    pub(crate) fn status(&self, parts: &[Part], end: u64) -> Vec<IndexStatus> {
        let status = |definition: &IndexDefinition| {
            let (mut next_position, mut indexed_bytes, mut missing_bytes) = (end, 0, 0);
            let mut sizes = HashMap::new();
            for part in parts {
                let bytes = part.extent().end - part.extent().start;
                if let Part::File(part) = part {
                    if self.lacks(part, definition) {
                        next_position = next_position.min(part.base());
                        missing_bytes += bytes;
                        continue;
                    }
                    sizes.extend(
                        self.file_of(part, definition).map(|file| (file.path.clone(), file.bytes)),
                    );
                }
                indexed_bytes += bytes;
            }
            let (definition, size_bytes) = (definition.clone(), sizes.values().sum());
            IndexStatus { definition, next_position, size_bytes, indexed_bytes, missing_bytes }
        };
        self.definitions.iter().map(status).collect()
    }
}

/// Takes the lock. On a thread that must not wait, returns `None` if the lock is held, because its holder may be
/// reading the disk.
fn lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    if wait_policy::must_not_wait() { mutex.try_lock() } else { Some(mutex.lock()) }
}

/// Reads and verifies the record at an offset, and calls `each` with the hashes of its indexed values.
fn each_hash_at(
    segment: &Segment,
    offset: u64,
    definition: &IndexDefinition,
    each: impl FnMut(u32),
) -> Result<()> {
    let bytes = segment.record(offset)?;
    let damaged = || segment.damaged(offset, bytes.len() as u64, "a record cannot be parsed");
    definition.each_hash(&Record::parse(&bytes).ok_or_else(damaged)?, each);
    Ok(())
}
