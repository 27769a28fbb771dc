//! Protects a store that was made without keys, and reports how a store is protected.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Store;
use crate::compact::{check_room_for_macs, protect_history};
use crate::error::{Argument, AtPath, Error, NO_STORE, Result};
use crate::format::manifest::PROTECTED;
use crate::fs::{DiskFs, Fs, SegmentForm, SegmentFs, wait_policy};
use crate::host::{Host, SystemHost};
use crate::integrity::{Integrity, KeyId, KeyRing, Legacy};
use crate::limits::CACHE_DEFAULT_BYTES;
use crate::options::StoreOptions;
use crate::progress::{Progress, WorkCounter};
use crate::raw::RawStore;
use crate::recovery::{self, Lock};
use crate::repair::verify;
use crate::state::{StateLog, StateSlot, note_if_there};

/// How a store is protected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protection {
    /// The watermark: every event from this position on has a MAC.
    pub from: u64,
    /// The keys that the log and the state log need, in the order of their segments.
    pub key_ids: Vec<KeyId>,
}

impl Store {
    /// How the store is protected, also if it was opened without keys. `None` if it is not.
    pub fn protection(&self) -> Result<Option<Protection>> {
        let found = self.raw.with_view(|view| {
            let ids = view.segments().iter().filter_map(|one| Some(one.header.protected?.key_id));
            Ok(view.protected_from().map(|from| (from, ids.collect::<Vec<_>>())))
        })?;
        let Some((from, of_log)) = found else { return Ok(None) };
        if wait_policy::must_not_wait() {
            return Err(Error::WouldWait);
        }
        let mut key_ids = Vec::new();
        for id in of_log.into_iter().chain(self.state().key_ids()?) {
            if !key_ids.contains(&id) {
                key_ids.push(id);
            }
        }
        Ok(Some(Protection { from, key_ids }))
    }
}

/// Protects the closed store in a directory, and returns its watermark. Existing events get MACs
/// only if `history` is set. After an interruption, repeat the call to finish.
pub fn protect(
    directory: impl Into<PathBuf>,
    keys: KeyRing,
    history: bool,
    progress: &dyn Progress,
) -> Result<u64> {
    let given = directory.into();
    let directory = std::path::absolute(&given).at(&given)?;
    let (fs, host): (Arc<dyn Fs>, Arc<dyn Host>) = (Arc::new(DiskFs), Arc::new(SystemHost));
    protect_with(&fs, &host, &directory, keys, history, progress)
}

/// Protects like [`protect`], through a given file system and host.
pub fn protect_with(
    fs: &Arc<dyn Fs>,
    host: &Arc<dyn Host>,
    directory: &Path,
    keys: KeyRing,
    history: bool,
    progress: &dyn Progress,
) -> Result<u64> {
    fs.kind(directory).at(directory)?.ok_or_else(|| Error::no_directory(directory))?;
    // New files get the permissions of those that are there.
    let fs = fs.hold(directory, &[]).at(directory)?.unwrap_or_else(|| Arc::clone(fs));
    let fs = SegmentFs::over(fs, CACHE_DEFAULT_BYTES, None);
    let options = |integrity| StoreOptions { create: false, integrity, ..StoreOptions::default() };
    let adopting = options(Some(Integrity::adopting(keys.clone())));
    let manifest =
        recovery::survey(&*fs, directory)?.ok_or_else(|| Error::format(directory, NO_STORE))?;
    let folder = directory.join("segments");
    if fs
        .list(&folder)
        .at(&folder)?
        .iter()
        .any(|name| fs.form_of(&folder.join(name)) == SegmentForm::Cold)
    {
        let reason = "has cold segments, which cannot be protected: restore it from its bucket into a new directory, and protect that";
        return Err(Error::invalid(Argument::Store, reason));
    }
    let legacy =
        recovery::admit(&*fs, directory, &manifest, &adopting)?.integrity.map(|own| own.legacy);
    let is_plain = legacy == Some(Legacy::EVERYTHING);
    if legacy == Some(Legacy::NOTHING) || !is_plain && !history {
        // Fail, so that callers do not run this at every start. They would then re-protect a store
        // whose MACs an attacker had stripped.
        let reason = "has a store that is protected already: open it with its keys";
        return Err(Error::invalid(Argument::Store, reason));
    }
    let lock = Arc::new(Lock::take(&*fs, directory)?);
    let open = |options| {
        let (fs, host, lock) = (Arc::clone(&fs), Arc::clone(host), Arc::clone(&lock));
        RawStore::open_locked(fs, host, directory.to_owned(), options, lock, note_if_there)
    };
    if is_plain && manifest.incompatible & PROTECTED == 0 {
        // A rotation that a crash has interrupted must not begin a protected segment yet.
        open(options(None))?.close()?;
    }
    let (store, slot) = (open(adopting)?, StateSlot::default());
    let done = add_macs(&store, StateLog::new(&store, &slot), history, progress);
    slot.close();
    let closed = store.close();
    let from = done.and_then(|from| closed.map(|()| from))?;
    // Opening the store starts a segment with the new watermark, and rebuilds the files that were
    // derived from segments without MACs.
    open(options(Some(Integrity::new(keys, !history))))?.close().map(|()| from)
}

/// Adds the MACs. The state log comes first, because a protected segment implies that the state log
/// is protected too.
fn add_macs(
    store: &RawStore,
    state: StateLog<'_>,
    history: bool,
    progress: &dyn Progress,
) -> Result<u64> {
    let mut damage = verify(store, progress)?.damage;
    damage.extend(state.verify()?.damage.into_iter().map(|one| one.damage));
    if !damage.is_empty() {
        return Err(Error::Corrupt { damage });
    }
    let (watch, writer) =
        (WorkCounter::new(progress), store.working_writer()?.ok_or(Error::Closed)?);
    if history {
        let layout = store.shared().layout();
        layout
            .segments
            .iter()
            .filter(|one| one.header.protected.is_none())
            .try_for_each(check_room_for_macs)?;
    }
    let from = || store.shared().layout().protected_from();
    if from().is_none() {
        writer.note_features(PROTECTED)?;
        state.rekey(&watch)?;
        writer.begin()?;
        writer.seal()?;
    }
    // A log without events has no history to leave as it is.
    if history || from() == Some(0) {
        protect_history(store, &watch)?;
    }
    Ok(from().unwrap_or_default())
}
