//! The state that the writer, the readers and the maintenance thread of a store share: the layout of the
//! log, and the watermark, below which readers see events.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{FairMutex, Mutex, RwLock};

use crate::format::mac::DerivedMacs;
use crate::index::keys::Owner;
use crate::integrity::Integrity;

use super::catalog::Catalog;
use super::damage::FoundDamage;
use super::layout::Layout;
use super::listeners::Listeners;
use super::replaced::ReplacedSegments;
use super::reserve::{Reserve, reserve_for};
use super::tombstones::TombstoneSet;
use super::view::View;
use crate::error::{AtPath, Damage, Error, MANIFEST, OPENED_FOR_READING, Result};
use crate::fs::{Fs, OpenMode, SegmentForm};
use crate::host::Host;
use crate::index::IndexFile;
use crate::options::StoreOptions;
use crate::progress::VisibleProgress;
use crate::segment::{HEADER_PAGE, HeaderPage, Segment, file_name};

/// Brings a read-only store up to date with a writer in another process.
pub(crate) trait Refresh: Send + Sync + std::fmt::Debug {
    /// Reads the frames that the writer has published since the last call.
    fn refresh(&self, shared: &Shared) -> Result<()>;
}

/// The last status reported by the task that moves segments to cold storage.
#[derive(Debug, Clone)]
pub struct Offloading {
    /// The size limit for segments on the local disk.
    pub local_bytes: u64,
    /// The error that currently prevents offloading, if any.
    pub problem: Option<Error>,
}

/// The state of an open store that its threads share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) directory: PathBuf,
    pub(crate) options: StoreOptions,
    pub(crate) store_id: [u8; 16],
    pub(crate) reserve: Arc<Reserve>,
    /// The store as the owner of files that are derived from the whole log.
    pub(crate) owner: Owner,
    /// Position of the first event that readers may not see yet.
    watermark: AtomicU64,
    synced: AtomicU64,
    layout: RwLock<Arc<Layout>>,
    /// The holders that keep replaced segments readable.
    replaced: Mutex<Vec<Weak<ReplacedSegments>>>,
    pub(crate) listeners: Listeners,
    damage: FoundDamage,
    poisoned: Mutex<Option<String>>,
    /// The error that all writes fail with while `is_fenced` is set.
    fence: Mutex<Option<Error>>,
    is_fenced: AtomicBool,
    /// The revision of the declaration of personal data, as the binding has announced it.
    declaration_revision: AtomicU32,
    closed: AtomicBool,
    /// Held while a damaged index is rebuilt, so that only one thread does it.
    pub(crate) rebuilding: FairMutex<()>,
    /// The progress of that rebuild.
    pub(crate) rebuild: VisibleProgress,
    /// Held while compaction indexes a rewritten segment and swaps it in.
    pub(crate) exchanging: FairMutex<()>,
    pub(crate) offloading: Mutex<Option<Offloading>>,
    /// Whether segments may be cold, or may become so.
    pub(crate) has_cold: AtomicBool,
    /// The catalog on disk.
    pub(crate) catalog: Mutex<Option<Catalog>>,
    /// Follows the writer, if that is another process.
    pub(crate) tailer: OnceLock<Arc<dyn Refresh>>,
}

impl Shared {
    pub(crate) fn new(
        fs: Arc<dyn Fs>,
        host: Arc<dyn Host>,
        directory: PathBuf,
        options: StoreOptions,
        store_id: [u8; 16],
        reserve: Arc<Reserve>,
    ) -> Self {
        let keys = options.integrity.as_ref().map(|integrity| integrity.derived_keys(store_id));
        Self {
            fs,
            host,
            directory,
            options,
            store_id,
            reserve,
            owner: Owner { store_id, keys: keys.unwrap_or_default().into() },
            watermark: AtomicU64::new(0),
            synced: AtomicU64::new(0),
            layout: RwLock::default(),
            replaced: Mutex::default(),
            listeners: Listeners::default(),
            damage: FoundDamage::default(),
            poisoned: Mutex::default(),
            fence: Mutex::default(),
            is_fenced: AtomicBool::new(false),
            declaration_revision: AtomicU32::new(0),
            closed: AtomicBool::new(false),
            rebuilding: FairMutex::default(),
            rebuild: VisibleProgress::default(),
            exchanging: FairMutex::default(),
            offloading: Mutex::default(),
            has_cold: AtomicBool::new(false),
            catalog: Mutex::default(),
            tailer: OnceLock::new(),
        }
    }

    /// Runs `allocate`, which lets the segment `number` grow to `bytes`, and makes the reserve large
    /// enough for that. The state log needs none, but leaves lent space alone too.
    pub(crate) fn allocate_covered(
        &self,
        segment: (u64, u64),
        allocate: impl FnOnce() -> std::io::Result<()>,
    ) -> std::io::Result<()> {
        let length = if self.options.is_inner { 0 } else { reserve_for(&self.layout(), segment) };
        self.reserve.behind(length, allocate)
    }

    pub(crate) fn integrity(&self) -> Option<&Integrity> {
        self.options.integrity.as_ref()
    }

    /// Whether a read must fail if damage could cause it to miss an event.
    pub(crate) fn fails_closed(&self) -> bool {
        self.integrity().is_some_and(|integrity| !integrity.is_lenient)
    }

    /// Computes the MACs of a file that is derived from the whole log. Each kind of file has a salt of its
    /// own. `None` without keys.
    pub(crate) fn derived_macs(&self, salt: [u8; 8]) -> Option<DerivedMacs> {
        DerivedMacs::new(&self.owner.keys, salt)
    }

    /// Opens a segment of this log, as [`Segment::open`] does.
    pub(crate) fn open_segment(
        &self,
        path: &Path,
        mode: OpenMode,
    ) -> Result<std::result::Result<Segment, HeaderPage>> {
        Segment::open(&*self.fs, path, mode, self.integrity())
    }

    pub(crate) fn watermark(&self) -> u64 {
        self.watermark.load(Ordering::Acquire)
    }

    /// Lets readers see all events below `next`.
    pub(crate) fn publish(&self, next: u64) {
        if self.watermark.fetch_max(next, Ordering::Release) < next {
            self.listeners.notify();
        }
    }

    /// Atomically publishes a new tombstone set and makes all events below `next` visible.
    pub(crate) fn publish_tombstones(&self, tombstones: Arc<TombstoneSet>, next: u64) {
        self.change_layout(|layout| {
            layout.tombstones = tombstones;
            self.publish(next);
        });
    }

    pub(crate) fn synced(&self) -> u64 {
        self.synced.load(Ordering::Acquire)
    }

    pub(crate) fn set_synced(&self, next: u64) {
        self.synced.fetch_max(next, Ordering::Release);
    }

    pub(crate) fn layout(&self) -> Arc<Layout> {
        Arc::clone(&self.layout.read())
    }

    /// Replaces the layout with a changed copy.
    pub(crate) fn change_layout(&self, change: impl FnOnce(&mut Layout)) {
        let mut current = self.layout.write();
        let mut next = Layout::clone(&current);
        change(&mut next);
        *current = Arc::new(next);
    }

    /// Adds a new index file to the layout, replacing the parts that it covers.
    pub(crate) fn adopt(&self, file: IndexFile) {
        let file = Arc::new(file);
        self.change_layout(|layout| layout.cover(&file));
    }

    /// Swaps in a rewritten segment. `tombstone_offsets` are the offsets of its frames that have a
    /// tombstone.
    pub(crate) fn exchange(&self, index: &Arc<IndexFile>, tombstone_offsets: &[u32]) {
        let list = self.replaced.lock();
        let holders: Vec<_> = list.iter().filter_map(Weak::upgrade).collect();
        let mut old = Vec::new();
        // Under the layout's lock, so that a reader that finds the new segment finds the old one too.
        self.change_layout(|layout| {
            old = layout.exchange(index, tombstone_offsets);
            for holder in &holders {
                holder.add(&old);
            }
        });
    }

    /// Makes the segments check whether they were compressed or offloaded, up to the form `latest`.
    pub(crate) fn recheck_forms(&self, latest: SegmentForm) {
        self.has_cold.fetch_or(latest == SegmentForm::Cold, Ordering::Relaxed);
        if latest == SegmentForm::Plain {
            return;
        }
        let layout = self.layout();
        // A tailer keeps its segment's open file until it moves on. A compaction may remove the
        // segment before the new form is opened, and a cold form would make it wait for the bucket.
        let is_tailed = self.tailer.get().is_some();
        let keeps_last = layout.segments.last().is_some_and(|last| is_tailed || !last.is_sealed());
        let count = layout.segments.len() - usize::from(keeps_last);
        layout.segments.iter().take(count).for_each(|segment| segment.follow_form(latest));
    }

    /// Begins to keep the segments that are replaced from now on.
    pub(crate) fn keep_replaced(&self) -> Arc<ReplacedSegments> {
        let (replaced, mut list) = (Arc::new(ReplacedSegments::new()), self.replaced.lock());
        list.retain(|other| other.strong_count() > 0);
        list.push(Arc::downgrade(&replaced));
        replaced
    }

    /// The log as readers see it now.
    pub(crate) fn view(&self) -> View {
        // Read both under one lock, because a tombstone and its events must appear together. A
        // layout covers everything that was published before it was taken.
        let layout = self.layout.read();
        let end = self.watermark();
        View::new(Arc::clone(&layout), end, self.is_damaged())
    }

    /// The damage found by opening and since.
    pub(crate) fn damage(&self) -> Vec<Damage> {
        self.damage.all()
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damage.is_any()
    }

    /// Records damage of the log. From then on nothing is appended.
    pub(crate) fn report(&self, found: &[Damage]) {
        self.damage.report(found);
    }

    /// Whether deletions may be lost with the damage.
    pub(crate) fn loses_deletions(&self) -> bool {
        self.damage.loses_deletions()
    }

    /// Records that deletions may be lost with the damage, unless all of it was corrected in memory.
    pub(super) fn note_lost_deletions(&self) {
        let layout = self.layout();
        let is_open = |number| layout.segments.iter().any(|one| one.header.number == number);
        self.damage.note_lost_deletions(|damage| {
            damage.segment != MANIFEST && (damage.offset >= HEADER_PAGE || !is_open(damage.segment))
        });
    }

    /// Records the damage in an error, and returns the error with all that is known of the damage.
    pub(crate) fn report_error(&self, error: Error) -> Error {
        self.damage.report_error(error)
    }

    pub(crate) fn poison(&self, reason: &str) {
        self.poisoned.lock().get_or_insert_with(|| reason.to_owned());
    }

    /// The error of a poisoned store.
    pub(crate) fn poisoned(&self) -> Option<Error> {
        self.poisoned.lock().clone().map(|reason| Error::Poisoned { reason })
    }

    /// The error for appends to a store that must not be written to, if it is one.
    pub(crate) fn refuses_writes(&self) -> Option<Error> {
        if self.is_damaged() {
            let error = Error::Corrupt { damage: self.damage() };
            return Some(Error::ReadOnly {
                reason: format!("{error}; whole events stay readable"),
            });
        }
        if self.options.read_only {
            return Some(Error::ReadOnly { reason: OPENED_FOR_READING.to_owned() });
        }
        None
    }

    pub(crate) fn fence(&self, error: Option<Error>) {
        let mut fence = self.fence.lock();
        self.is_fenced.store(error.is_some(), Ordering::Relaxed);
        *fence = error;
    }

    pub(crate) fn declaration_revision(&self) -> u32 {
        self.declaration_revision.load(Ordering::SeqCst)
    }

    pub(crate) fn set_declaration_revision(&self, revision: u32) {
        self.declaration_revision.store(revision, Ordering::SeqCst);
    }

    /// Fails if this writer is fenced because another one has taken over.
    pub(crate) fn check_fence(&self) -> Result<()> {
        if !self.is_fenced.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.fence.lock().clone().map_or(Ok(()), Err)
    }

    /// Fails if the store's directory or the active segment's file is no longer where it was.
    pub(crate) fn check_location(&self, active: &Segment) -> Result<()> {
        active.file()?.check_location().at(&self.directory)
    }

    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        if self.closed.load(Ordering::Acquire) { Err(Error::Closed) } else { Ok(()) }
    }

    /// Whether this process may change the store's files. An event can outlive its store, so
    /// reading it may hit a damaged index after somebody else has opened the directory.
    pub(crate) fn may_write(&self) -> bool {
        !self.options.read_only && self.check_open().is_ok()
    }

    pub(crate) fn segments_directory(&self) -> PathBuf {
        self.directory.join("segments")
    }

    pub(crate) fn segment_path(&self, number: u64) -> PathBuf {
        self.segments_directory().join(file_name(number, 1))
    }

    /// The directory of the runs, the key index and the catalog.
    pub(crate) fn runs_directory(&self) -> PathBuf {
        self.directory.join("runs")
    }

    /// Path of the run that starts at an offset of a segment.
    pub(crate) fn run_path(&self, segment: u64, start: u64) -> PathBuf {
        self.runs_directory().join(run_name(segment, start))
    }
}

/// The name of the run of a segment that begins at an offset.
pub(crate) fn run_name(segment: u64, start: u64) -> String {
    format!("{segment:010}-{start:010}.run")
}
