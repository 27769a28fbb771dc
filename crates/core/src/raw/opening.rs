//! Opening a log: for writing, or beside a writer.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{FairMutex, Mutex};

use super::RawStore;
use crate::change::ReplicationState;
use crate::error::{AtPath, Error, JournalFault, NEWER_WRITER, NO_STORE, Result};
use crate::format::manifest::{self, Manifest};
use crate::format::published::{self, PublishedPage};
use crate::fs::Fs;
use crate::host::{Host, random_uuid};
use crate::log::{DeletionCopy, Reserve, Shared, SyncTracker};
use crate::maintenance;
use crate::maintenance::thread::MaintenanceThread;
use crate::options::StoreOptions;
use crate::progress::{Progress, WorkCounter};
use crate::recovery::{self, LOCK, Lock, RecoveredLog, Recovery};
use crate::tailer::Tailer;
use crate::writer::Writer;

/// Maximum attempts to open read-only while a writer is rotating segments.
const OPEN_TRIES: usize = 20;

/// A hook that runs on an intact, writable log before its threads start.
type Prepare = fn(&RawStore) -> Result<()>;

impl RawStore {
    pub(crate) fn open(
        fs: Arc<dyn Fs>,
        host: Arc<dyn Host>,
        directory: PathBuf,
        options: StoreOptions,
        progress: &dyn Progress,
        prepare: Prepare,
    ) -> Result<Self> {
        options.check()?;
        if !options.network_file_system {
            recovery::refuse_network(&*fs, &directory)?;
        }
        let watch = WorkCounter::new(progress);
        if options.read_only {
            return Self::open_reader(&fs, &host, &directory, &options, &watch);
        }
        let manifest = recovery::survey(&*fs, &directory)?;
        // Reject wrong keys before changing any file, even the lock. Other errors recur under the
        // lock.
        if let Some(manifest) = &manifest
            && let Err(error @ Error::Key { .. }) =
                recovery::admit(&*fs, &directory, manifest, &options)
        {
            return Err(error);
        }
        if manifest.is_none() && !options.create {
            fs.kind(&directory).at(&directory)?.ok_or_else(|| Error::no_directory(&directory))?;
            return Err(Error::format(&directory, NO_STORE));
        }
        recovery::make_directory(&*fs, &directory)?;
        let fs = hold(fs, &directory, &[LOCK, manifest::NAME])?;
        recovery::refuse_linked_folders(&*fs, &directory)?;
        let take = if options.network_file_system { Lock::take_over } else { Lock::take };
        let (lock, reserve) = (Arc::new(take(&*fs, &directory)?), Reserve::new(&fs, &directory));
        let open = |host, directory, options| {
            let held = (Arc::clone(&lock), Arc::clone(&reserve));
            Self::open_watched(Arc::clone(&fs), host, directory, options, held, prepare, &watch)
        };
        match open(Arc::clone(&host), directory.clone(), options.clone()) {
            // Recovery may need space, and only an open store can free some.
            Err(error @ Error::DiskFull { .. }) => {
                let loan = reserve.lend(|_| 0);
                if loan.has_freed { open(host, directory, options) } else { Err(error) }
            }
            opened => opened,
        }
    }

    /// Opens a store for writing whose lock is taken.
    pub(crate) fn open_locked(
        fs: Arc<dyn Fs>,
        host: Arc<dyn Host>,
        directory: PathBuf,
        options: StoreOptions,
        lock: Arc<Lock>,
        prepare: Prepare,
    ) -> Result<Self> {
        let held = (lock, Reserve::new(&fs, &directory));
        Self::open_watched(fs, host, directory, options, held, prepare, &WorkCounter::unobserved())
    }

    pub(super) fn open_watched(
        fs: Arc<dyn Fs>,
        host: Arc<dyn Host>,
        directory: PathBuf,
        options: StoreOptions,
        (lock, reserve): (Arc<Lock>, Arc<Reserve>),
        prepare: Prepare,
        watch: &WorkCounter<'_>,
    ) -> Result<Self> {
        let manifest = recovery::survey(&*fs, &directory)?;
        let options = match &manifest {
            Some(manifest) => recovery::admit(&*fs, &directory, manifest, &options)?,
            None => options,
        };
        let own_id = manifest.as_ref().map(|manifest| manifest.store_id);
        let given_id = options.origin.map(|(id, _)| id);
        let store_id = own_id.or(given_id).unwrap_or_else(|| random_uuid(&*host));
        let shared = Arc::new(Shared::new(fs, host, directory, options, store_id, reserve));
        let manifest = manifest.map_or_else(|| recovery::create(&shared), Ok)?;
        if manifest.read_only {
            return Err(Error::format(&shared.directory, NEWER_WRITER));
        }
        if manifest.is_node && !shared.options.is_node {
            let reason =
                format!("the store at {} is a node of a cluster", shared.directory.display());
            return Err(Error::Journal { fault: JournalFault::Missing, reason });
        }
        let published = recovery::read_published(&shared);
        let recovered = recovery::recover(&shared, &manifest, published, watch)?;
        let store = Self::without_writer(shared, None, Some(lock), recovered.recovery);
        if store.shared.is_damaged() {
            return store.unless_closed_by_damage();
        }
        store.with_writer(manifest, recovered, prepare)
    }

    fn with_writer(
        mut self,
        manifest: Manifest,
        mut recovered: RecoveredLog,
        prepare: Prepare,
    ) -> Result<Self> {
        let shared = &self.shared;
        let (fs, directory) = (&*shared.fs, &shared.directory);
        let mut page = PublishedPage::create(fs, directory)?;
        if recovery::is_linked(page.file()) {
            recovery::separate(fs, &directory.join(published::NAME))?;
            page = PublishedPage::create(fs, directory)?;
        }
        let end = &recovered.end;
        let durable = Arc::new(SyncTracker::new(Arc::clone(shared), &end.reached()));
        let has_maintenance_work =
            !recovered.recovery.clean || end.tail().count() >= shared.options.closing_run_events();
        let spare = recovered.spare.take();
        let maintenance =
            MaintenanceThread::new(Arc::clone(shared), Arc::clone(&durable), manifest, spare);
        let writer = Writer::new(shared, Arc::new(maintenance), durable, page, recovered)?;
        // This upgrades the store's format. A repair may also have recreated the manifest without its feature bits.
        writer.note_features(self.shared.layout().features())?;
        self.writer = Some(Arc::new(writer));
        *self.deletion_copy.lock() = DeletionCopy::open(&self.shared);
        prepare(&self)?;
        if has_maintenance_work || maintenance::is_due(&self.shared) {
            self.working_writer()?;
        }
        Ok(self)
    }

    fn open_reader(
        fs: &Arc<dyn Fs>,
        host: &Arc<dyn Host>,
        directory: &Path,
        options: &StoreOptions,
        watch: &WorkCounter<'_>,
    ) -> Result<Self> {
        let (mut tries, mut generation) = (0, None);
        loop {
            tries += 1;
            let manifest = recovery::survey(&**fs, directory).ok().flatten();
            let listed = manifest.map(|manifest| manifest.generation);
            if generation.replace(listed) != Some(listed) {
                // The manifest changed, so a compaction is making progress. Restart the count.
                tries = 1;
            }
            let had_writer = fs.may_have_writer();
            let opened = Self::try_open_reader(fs, host, directory, options, watch);
            let may_retry = tries < OPEN_TRIES && (had_writer || fs.may_have_writer());
            match opened {
                Ok(store) if store.shared.is_damaged() && may_retry => {}
                Err(Error::Corrupt { .. }) if may_retry => {}
                Err(Error::Io { errno, .. }) if errno == "ENOENT" && may_retry => {}
                result => return result?.unless_closed_by_damage(),
            }
            // A writer may have rotated while its files were read. Real damage stays.
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    }

    /// Fails if a damaged store was opened with keys, because reads could silently miss events.
    fn unless_closed_by_damage(self) -> Result<Self> {
        if self.shared.is_damaged() && self.shared.fails_closed() {
            return Err(Error::Corrupt { damage: self.damage() });
        }
        Ok(self)
    }

    /// Opens a store for reading as it is now, damaged or not.
    pub(crate) fn open_as_is(
        fs: &Arc<dyn Fs>,
        host: &Arc<dyn Host>,
        directory: &Path,
        options: &StoreOptions,
        progress: &dyn Progress,
    ) -> Result<Self> {
        let mut options = options.clone();
        options.integrity.iter_mut().for_each(|integrity| integrity.is_lenient = true);
        Self::try_open_reader(fs, host, directory, &options, &WorkCounter::new(progress))
    }

    fn try_open_reader(
        fs: &Arc<dyn Fs>,
        host: &Arc<dyn Host>,
        directory: &Path,
        options: &StoreOptions,
        watch: &WorkCounter<'_>,
    ) -> Result<Self> {
        if fs.kind(directory).at(directory)?.is_none() {
            return Err(Error::no_directory(directory));
        }
        // No files are held, because the writer replaces them at any time.
        let fs = hold(Arc::clone(fs), directory, &[])?;
        let Some(manifest) = recovery::survey(&*fs, directory)? else {
            return Err(Error::format(directory, NO_STORE));
        };
        let options = recovery::admit(&*fs, directory, &manifest, options)?;
        let reserve = Reserve::new(&fs, directory);
        let shared = Arc::new(Shared::new(
            fs,
            Arc::clone(host),
            directory.to_owned(),
            options,
            manifest.store_id,
            reserve,
        ));
        let page = PublishedPage::open(&*shared.fs, &shared.directory);
        let published = page.as_ref().and_then(PublishedPage::read);
        let recovered = recovery::recover(&shared, &manifest, published, watch)?;
        let tailer = Tailer::new(host.boot_id(), page, manifest.generation, recovered.end);
        let tailer = Arc::new(tailer);
        shared.tailer.get_or_init(|| Arc::clone(&tailer) as _);
        Ok(Self::without_writer(shared, Some(tailer), None, recovered.recovery))
    }

    fn without_writer(
        shared: Arc<Shared>,
        tailer: Option<Arc<Tailer>>,
        lock: Option<Arc<Lock>>,
        recovery: Recovery,
    ) -> Self {
        Self {
            shared,
            writer: None,
            threads: Mutex::default(),
            tailer,
            lock: Mutex::new(lock),
            tombstone: FairMutex::default(),
            deletion_copy: Mutex::default(),
            recovery,
            node: ReplicationState::default(),
        }
    }
}

/// Returns a file system that holds a store's directory where it can, and the files in `kept`,
/// which only this opener replaces.
fn hold(fs: Arc<dyn Fs>, directory: &Path, kept: &'static [&'static str]) -> Result<Arc<dyn Fs>> {
    let held = fs.hold(directory, kept).at(directory)?;
    Ok(held.unwrap_or(fs))
}
