//! Access to the files and the end of the log, above all for the state log, which is a log inside this one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::RawStore;
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::fs::Fs;
use crate::log::{CopiedBlock, End, Shared};
use crate::options::StoreOptions;
use crate::progress::{Unobserved, WorkCounter};
use crate::query::Checkpoint;
use crate::recovery;

impl RawStore {
    pub(crate) fn shared(&self) -> &Shared {
        &self.shared
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.shared.directory
    }

    pub(crate) fn fs(&self) -> &dyn Fs {
        &*self.shared.fs
    }

    pub(crate) fn options(&self) -> &StoreOptions {
        &self.shared.options
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        self.shared.check_open()
    }

    /// Fails if nothing may be written, because of the options or because of damage.
    pub(crate) fn check_writable(&self) -> Result<()> {
        self.shared.check_open()?;
        self.shared.refuses_writes().map_or(Ok(()), Err)
    }

    /// Opens a store in a directory inside this one, or makes it there. It shares this store's
    /// reserve, and its lock until its threads have ended.
    pub(crate) fn open_inner(&self, directory: PathBuf, options: StoreOptions) -> Result<Self> {
        let (fs, host) = (Arc::clone(&self.shared.fs), Arc::clone(&self.shared.host));
        if options.read_only {
            return Self::open(fs, host, directory, options, &Unobserved, |_| Ok(()));
        }
        let lock = self.lock.lock().clone().ok_or(Error::Closed)?;
        recovery::make_directory(&*fs, &directory)?;
        let (held, watch) = ((lock, Arc::clone(&self.shared.reserve)), WorkCounter::unobserved());
        Self::open_watched(fs, host, directory, options, held, |_| Ok(()), &watch)
    }

    /// Whether the manifest or the log says that the store has a state log.
    pub(crate) fn had_state_log(&self) -> Result<bool> {
        let manifest = Manifest::read(self.fs(), self.directory())?;
        Ok(manifest.is_some_and(|manifest| manifest.has_state_log)
            || self.has_confirmed_anchor()?)
    }

    pub(crate) fn has_confirmed_anchor(&self) -> Result<bool> {
        self.with_view(|view| Ok(view.tombstones().anchors.confirmed.is_some()))
    }

    /// Notes in the manifest that the store has a state log.
    pub(crate) fn note_state_log(&self) -> Result<()> {
        self.writer.as_ref().map_or(Ok(()), |writer| writer.note_state_log())
    }

    /// Notes in the manifest that `state/CURRENT` names the state log again.
    pub(crate) fn end_state_switch(&self) -> Result<()> {
        self.writer.as_ref().map_or(Ok(()), |writer| writer.maintenance().end_state_switch())
    }

    /// Syncs the log unless it is synced below `next`.
    pub(crate) fn sync_below(&self, next: u64) -> Result<()> {
        if self.shared.synced() < next { self.sync() } else { Ok(()) }
    }

    /// The position after the newest event that readers see.
    pub(crate) fn watermark(&self) -> u64 {
        self.shared.watermark()
    }

    /// The end of the log of a store that is open for reading.
    pub(crate) fn end_of_log(&self) -> Option<End> {
        self.tailer.as_ref().map(|tailer| tailer.end())
    }

    /// All blocks that hide events or show them again, oldest first.
    pub(crate) fn copied_blocks(&self) -> Result<Vec<CopiedBlock>> {
        self.with_view(|view| {
            view.tombstone_frames().iter().map(|address| view.copied_block(*address)).collect()
        })
    }

    /// The checkpoint of the event at a position.
    pub(crate) fn checkpoint_at(&self, position: u64) -> Result<Checkpoint> {
        self.with_view(|view| Checkpoint::at(view, position))
    }

    /// Whether the log has an event.
    pub(crate) fn has_event(&self, event: Checkpoint) -> Result<bool> {
        match self.with_view(|view| event.check(view)) {
            Err(Error::CheckpointDiverged { .. }) => Ok(false),
            found => found.map(|()| true),
        }
    }
}
