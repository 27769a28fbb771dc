//! One numbered instance of the state log. `CURRENT` names the instance in use.
//!
//! Invariant: a value is returned only if no later version of it can have been lost. Indexes
//! identify the entities of most lost events. If they cannot identify one, every value set before
//! it counts as lost.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::current::{self, Current};
use super::name::{entity_of, kind_of, name_of, others_of, prefix_of};
use super::value::{DEPENDS_ON_LEN, StoredValue, event_of, metadata_of, name_of_lost};
use super::{DIRECTORY, NewestValue, StateKind, StateValue};
use crate::error::{AtPath, Damage, Error, MANIFEST, Result};
use crate::event::NewEvent;
use crate::format::manifest::Manifest;
use crate::fs::{Kind, remove_all};
use crate::index::Coordinate;
use crate::limits::{PAYLOAD_HARD_MAX_BYTES, SEGMENT_MIN_BYTES};
use crate::options::{Durability, StoreOptions};
use crate::progress::Unobserved;
use crate::query::{Batch, BatchEvent, Checkpoint, ReadSpec, Subject, unpack_names};
use crate::raw::RawStore;
use crate::recovery::LOST_LOG;
use crate::repair::{self, CorrectedFiles};
use crate::segment::parse_file_name;
use crate::submission::AppendOptions;

/// Size of the first segment, so that a few values take little space.
const FIRST_SEGMENT_BYTES: u64 = 64 << 10;
/// Size up to which segments grow.
const SEGMENT_MAX_BYTES: u64 = 64 * SEGMENT_MIN_BYTES;

/// Keys of a consumer that are checked in one batch.
const KEYS_AT_ONCE: usize = 1024;

/// An open store of values.
#[derive(Debug)]
pub(crate) struct StateStore {
    pub(super) current: Current,
    pub(super) store: RawStore,
    /// The size that the log must exceed before a replacement is retried.
    pub(super) postponed_to: AtomicU64,
    /// Whether `CURRENT` was intact when this store was opened.
    pub(super) is_named: bool,
    /// Whether `CURRENT` is known to be intact and durable. An earlier process may have been killed
    /// before syncing its directory.
    pub(super) is_settled: AtomicBool,
    /// What was wrong with the files. The store then reads them as they were corrected in memory.
    pub(super) corrected: Option<CorrectedFiles>,
    /// Whether damage was handled, as far as it can be.
    pub(super) is_damage_handled: AtomicBool,
    /// Whether damage has made the end of the log, or the list of entities, unknown.
    is_end_unknown: AtomicBool,
}

/// The newest event of a value.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "one at a time is made, and taken apart at once")]
pub(super) enum Entry {
    Whole(BatchEvent),
    /// The value is lost, or may be. Holds as much of its name as is known.
    Lost(String),
}

/// The directory of a store of values.
pub(crate) fn directory_of(outer: &Path, number: u64) -> PathBuf {
    current::own_directory(&outer.join(DIRECTORY), number)
}

/// Whether a directory has files with values.
fn has_segments(outer: &RawStore, directory: &Path) -> Result<bool> {
    let segments = directory.join("segments");
    if outer.fs().kind(&segments).at(&segments)? != Some(Kind::Directory) {
        return Ok(false);
    }
    let names = outer.fs().list(&segments).at(&segments)?;
    Ok(names.iter().any(|name| parse_file_name(name).is_some()))
}

fn options(outer: &RawStore) -> StoreOptions {
    let integrity = outer.shared().integrity().map(|own| own.of_state_log(outer.id()));
    let outer = outer.options();
    StoreOptions {
        integrity,
        durability: Durability::Sync,
        read_only: outer.read_only,
        max_payload_bytes: PAYLOAD_HARD_MAX_BYTES,
        first_segment_bytes: FIRST_SEGMENT_BYTES,
        segment_max_bytes: SEGMENT_MAX_BYTES,
        isolates_damage: !outer.read_only,
        is_inner: true,
        network_file_system: outer.network_file_system,
        ..StoreOptions::default()
    }
}

impl StateStore {
    fn new(current: Current, store: RawStore) -> Self {
        Self {
            current,
            store,
            postponed_to: AtomicU64::new(0),
            is_named: true,
            is_settled: AtomicBool::new(false),
            corrected: None,
            is_damage_handled: AtomicBool::new(false),
            is_end_unknown: AtomicBool::new(false),
        }
    }

    /// Opens the store that `CURRENT` names. `None` if it is missing, or nothing of it can be read.
    pub(super) fn open(outer: &RawStore, current: Current) -> Result<Option<Self>> {
        let directory = directory_of(outer.directory(), current.number);
        if !has_segments(outer, &directory)? {
            return Ok(None);
        }
        // Check the manifest first, because opening would create a new store if it is missing.
        let opened = match Manifest::read(outer.fs(), &directory) {
            Ok(Some(_)) => outer.open_inner(directory, options(outer)),
            Ok(None) => return Self::correct(outer, current),
            Err(error) => Err(error),
        };
        match opened {
            Ok(store) if store.shared().is_damaged() => {
                let _ = store.close();
                Self::correct(outer, current)
            }
            Ok(store) => Ok(Some(Self::new(current, store))),
            Err(Error::Corrupt { .. }) => Self::correct(outer, current),
            Err(error) => Err(error),
        }
    }

    /// Opens a damaged store read-only, applying in memory every correction that checksums prove.
    pub(super) fn correct(outer: &RawStore, current: Current) -> Result<Option<Self>> {
        let directory = directory_of(outer.directory(), current.number);
        if !has_segments(outer, &directory)? {
            return Ok(None);
        }
        let (fs, host) = (&outer.shared().fs, &outer.shared().host);
        let options = options(outer);
        let opened = repair::correct(fs, host, &directory, options.integrity.clone()).and_then(
            |corrected| {
                let options = StoreOptions { read_only: true, isolates_damage: true, ..options };
                let fs = &corrected.fs;
                let store = RawStore::open_as_is(fs, host, &directory, &options, &Unobserved)?;
                Ok(Self { corrected: Some(corrected), ..Self::new(current, store) })
            },
        );
        match opened {
            Ok(open) => {
                let hides_an_end =
                    |one: &Damage| one.segment != MANIFEST && one.positions.is_none();
                open.is_end_unknown
                    .store(open.store.damage().iter().any(hides_an_end), Ordering::Relaxed);
                Ok(Some(open))
            }
            // Nothing is readable. A format from a newer release is an error instead, and never
            // counts as lost.
            Err(Error::Corrupt { .. }) => Ok(None),
            Err(Error::Format { reason, .. }) if reason == LOST_LOG => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Makes an empty store. It is not in use before `CURRENT` names it.
    pub(super) fn create(outer: &RawStore, current: Current) -> Result<Self> {
        let directory = directory_of(outer.directory(), current.number);
        remove_all(outer.fs(), &directory).at(&directory)?;
        let store = outer.open_inner(directory, options(outer))?;
        Ok(Self::new(current, store))
    }

    pub(crate) fn store(&self) -> &RawStore {
        &self.store
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.corrected.is_some() || self.store.shared().is_damaged()
    }

    /// Whether some of the damage of its files is tampering.
    pub(super) fn is_tampered(&self) -> bool {
        self.corrected.iter().flat_map(|corrected| &corrected.damage).any(Damage::is_tampered)
    }

    /// Whether a read has met damage since the store was opened.
    pub(super) fn has_new_damage(&self) -> bool {
        self.corrected.is_none() && self.store.shared().is_damaged()
    }

    /// Whether all values can be read, whatever was wrong with the files.
    pub(super) fn is_whole(&self) -> bool {
        !self.store.shared().is_damaged()
    }

    /// Makes sure that a power cut leaves this store in use.
    pub(super) fn settle(&self, outer: &RawStore) -> Result<()> {
        if !self.is_settled.load(Ordering::Relaxed) {
            let directory = outer.directory().join(DIRECTORY);
            if self.current.is_noted(outer.fs(), &directory, outer.id())? {
                outer.fs().sync_dir(&directory).at(&directory)?;
            } else {
                self.current.write(outer.fs(), &directory, outer.id())?;
            }
            self.is_settled.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// The position below which all values count as lost, because a later event of an unknown
    /// entity is lost.
    pub(super) fn unknown_below(&self) -> Result<u64> {
        if !self.store.shared().is_damaged() {
            return Ok(0);
        }
        if self.is_end_unknown.load(Ordering::Relaxed) {
            return Ok(u64::MAX);
        }
        self.store.with_view(|view| {
            let gap = view.gaps().last().map(|(_, last)| *last);
            let holes = view
                .parts()
                .iter()
                .filter_map(|part| part.holes().max().map(|local| part.base() + u64::from(local)));
            Ok(holes.chain(gap).max().map_or(0, |last| last + 1))
        })
    }

    /// The newest event of the value with a name.
    pub(super) fn newest(&self, kind: StateKind, name: &str) -> Result<NewestValue> {
        let found = match self.store.latest(&entity_of(kind, name)) {
            Err(Error::Corrupt { .. }) => return Ok(NewestValue::Lost),
            batch => batch.and_then(|batch| self.unpack(batch)),
        };
        let unknown_below = self.unknown_below()?;
        match found {
            Ok(Some(event)) => match self.validate(event, unknown_below)? {
                Entry::Whole(event) => {
                    Ok(StoredValue::of(event).map_or(NewestValue::Lost, NewestValue::Stored))
                }
                Entry::Lost(_) => Ok(NewestValue::Lost),
            },
            Ok(None) if self.current.first == 1 && unknown_below == 0 => Ok(NewestValue::Absent),
            Ok(None) | Err(Error::Corrupt { .. }) => Ok(NewestValue::Lost),
            Err(error) => Err(error),
        }
    }

    /// The name of the value that an entity represents, even if the entity has only its beginning. `None` if the
    /// value is lost.
    pub(super) fn whole_name(&self, entity: &str) -> Result<Option<String>> {
        match self.store.latest(entity).and_then(|batch| self.unpack(batch)) {
            Err(Error::Corrupt { .. }) => Ok(None),
            event => Ok(event?.and_then(StoredValue::of).map(|stored| stored.name)),
        }
    }

    /// Whether a value with this name was ever set, even if it cannot be read.
    pub(super) fn knows(&self, kind: StateKind, name: &str) -> Result<bool> {
        match self.store.latest(&entity_of(kind, name)) {
            Err(Error::Corrupt { .. }) => Ok(true),
            found => Ok(found?.is_some()),
        }
    }

    /// The newest event of an entity, which [`StateStore::entities`] has found at a position.
    pub(super) fn entry(&self, entity: &str, position: u64, unknown_below: u64) -> Result<Entry> {
        match self.store.event(position).and_then(|batch| self.unpack(batch)) {
            Ok(Some(event)) => self.validate(event, unknown_below),
            Ok(None) | Err(Error::Corrupt { .. }) => Ok(Entry::Lost(name_of(entity))),
            Err(error) => Err(error),
        }
    }

    /// Decides whether a whole event is certain to be the newest of its value.
    fn validate(&self, event: BatchEvent, unknown_below: u64) -> Result<Entry> {
        let name = name_of_lost(&event).unwrap_or_default();
        let is_lost = event.position < unknown_below
            || event.metadata.len() < DEPENDS_ON_LEN
            || kind_of(&event.entity) == Some(StateKind::Consumer)
                && self.lacks_keys(&name, unknown_below)?;
        Ok(if is_lost { Entry::Lost(name) } else { Entry::Whole(event) })
    }

    /// Whether one of a consumer's waiting keys may be lost, so that the consumer would skip its events. A consumer may
    /// have millions of keys, so they are checked only once damage is known.
    fn lacks_keys(&self, consumer: &str, unknown_below: u64) -> Result<bool> {
        if !self.is_damaged() {
            return Ok(false);
        }
        let prefix = prefix_of(StateKind::Waiting, &format!("{consumer}\0"));
        let mut after = None;
        loop {
            let keys = self.entities(&prefix, after.as_deref(), KEYS_AT_ONCE)?;
            for (entity, position) in &keys {
                if let Entry::Lost(_) = self.entry(entity, *position, unknown_below)? {
                    return Ok(true);
                }
            }
            if keys.len() < KEYS_AT_ONCE {
                return Ok(unknown_below > 0);
            }
            after = keys.into_iter().next_back().map(|(entity, _)| entity);
        }
    }

    /// Whether values of this kind with unknown names may be lost. Setting any value of the kind
    /// clears that.
    pub(super) fn lacks_names(&self, kind: StateKind) -> Result<bool> {
        if !kind.reports_loss() {
            return Ok(false);
        }
        if self.unknown_below()? > 0 {
            return Ok(true);
        }
        if self.current.first <= 1 {
            return Ok(false);
        }
        match self.store.latest(&others_of(kind)) {
            Err(Error::Corrupt { .. }) => Ok(true),
            found => Ok(found?.is_none()),
        }
    }

    /// Sets and removes values atomically. `depends_on` holds the event that each value depends on.
    pub(super) fn append(
        &self,
        values: &[StateValue<'_>],
        depends_on: &[Option<Checkpoint>],
    ) -> Result<()> {
        let mut texts: Vec<_> = values
            .iter()
            .zip(depends_on)
            .map(|(one, depends_on)| {
                (entity_of(one.kind, one.name), metadata_of(one.name, *depends_on))
            })
            .collect();
        for kind in StateKind::ALL {
            if values.iter().any(|one| one.kind == kind) && self.lacks_names(kind)? {
                texts.push((others_of(kind), metadata_of("", None)));
            }
        }
        let contents = values.iter().map(|one| one.value).chain(std::iter::repeat(None));
        let events: Vec<NewEvent<'_>> = texts
            .iter()
            .zip(contents)
            .map(|((entity, metadata), value)| event_of(entity, metadata, value))
            .collect();
        self.store.append(&events, &AppendOptions::default()).map(|_| ())
    }

    /// Lists the entities with `prefix` that follow `after`, each with the position of its newest
    /// event. The list ends early at damage.
    pub(super) fn entities(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(String, u64)>> {
        let (prefix, after) = (prefix.to_owned(), after.map(str::to_owned));
        let subject = Subject::Names { of: Coordinate::Entity, prefix, after };
        let spec = ReadSpec { limit: Some(limit as u64), ..ReadSpec::new(subject) };
        let read = self.store.read(spec)?;
        let mut found = Vec::new();
        loop {
            match read.next() {
                Ok(Some(list)) => {
                    let rows = unpack_names(&list).into_iter();
                    found.extend(rows.filter_map(|row| Some((row.name, row.newest?.1))));
                }
                Ok(None) => return Ok(found),
                Err(Error::Corrupt { .. }) => {
                    self.is_end_unknown.store(true, Ordering::Relaxed);
                    return Ok(found);
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn unpack(&self, batch: Option<Vec<u8>>) -> Result<Option<BatchEvent>> {
        let Some(batch) = batch else { return Ok(None) };
        Ok(Batch::new(batch).events(&self.store.source())?.pop())
    }
}
