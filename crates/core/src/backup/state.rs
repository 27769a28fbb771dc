//! The state log in a backup. Each backup puts it into a new directory, beside the one in use, and switches to it
//! together with the log. Segments that have not changed are linked, where the file system can.

use super::moment::PinnedState;
use super::target::Target;
use super::{Copy, PARTIAL, parts};
use crate::error::{AtPath, Error, Result};
use crate::format::manifest::Manifest;
use crate::format::state::DIRECTORY;
use crate::fs::remove_all;
use crate::progress::WorkCounter;
use crate::raw::RawStore;
use crate::state::{Current, StateLog, directory_of, switch};

/// Fails if the target has values that the store lacks, and all of its events. The target is then
/// the newer of the two, as when a backup's arguments are swapped.
pub(super) fn check_is_older(
    store: &RawStore,
    pinned: Option<&PinnedState>,
    target: &Target,
    next_position: u64,
) -> Result<()> {
    let fs = &target.fs;
    let Some(current) = Current::read(&**fs, &target.directory.join(DIRECTORY), store.id())? else {
        return Ok(());
    };
    let path = directory_of(&target.directory, current.number);
    // A backup replaces a damaged copy.
    let Ok(Some(theirs)) = Manifest::read(&**fs, &path) else { return Ok(()) };
    let is_copy = |of: &Manifest| of.segments.iter().any(|(_, own)| *own >= PARTIAL);
    let is_newer = match pinned {
        None => !store.had_state_log()?,
        Some(PinnedState { store: from, log, .. }) if log.manifest.store_id == theirs.store_id => {
            let inner = Target::open_inner(from.store().shared(), fs, &path)?;
            match inner.check_is_older(&parts(log, &inner)?) {
                // A repair makes a state log diverge from its backup. It may replace one that is no longer than itself.
                Err(Error::Format { .. }) => {
                    let is_to_backup = is_copy(&theirs) && !is_copy(&log.manifest);
                    !is_to_backup || inner.reaches(log.end.next_position + 1)?
                }
                checked => checked.map(|()| false)?,
            }
        }
        Some(PinnedState { log, .. }) => {
            // Clocks can be wrong, so they decide only if both state logs are copies, or neither is.
            if is_copy(&theirs) == is_copy(&log.manifest) {
                theirs.created_us > log.manifest.created_us
            } else {
                is_copy(&log.manifest)
            }
        }
    };
    if is_newer && target.reaches(next_position)? {
        let reason = "it has newer values or checkpoints than the store: check that the store comes \
                      first and the backup second, or choose another directory";
        return Err(Error::format(&target.directory, reason));
    }
    Ok(())
}

/// Copies the state log of a store, and returns the entry that names the copy; `None` if the store has none.
pub(super) fn copy(
    store: &RawStore,
    values: StateLog<'_>,
    pinned: Option<&PinnedState>,
    target: &Target,
    watch: &WorkCounter<'_>,
) -> Result<Option<Current>> {
    let (fs, directory) = (&target.fs, target.directory.join(DIRECTORY));
    let refusal = |reason: &str| Error::format(&store.directory().join(DIRECTORY), reason);
    let before = Current::read(&**fs, &directory, store.id())?;
    let Some(PinnedState { store: from, current, log }) = pinned else {
        if store.had_state_log()? && fs.kind(&directory).at(&directory)?.is_some() {
            return Err(refusal(
                "is lost, and the previous backup has it: copy that, or call Store.repair()",
            ));
        }
        return Ok(None);
    };
    if before.is_some() && values.has_unreported_loss()? {
        return Err(refusal(
            "has lost values to damage or to an older copy, which the previous backup may have: copy that, or call Store.repair()",
        ));
    }
    let names = fs.list(&directory).unwrap_or_default();
    let highest = names.iter().filter_map(|name| name.parse::<u64>().ok()).max();
    let number = before.map(|before| before.number).or(highest).unwrap_or(0) + 1;
    let path = directory_of(&target.directory, number);
    let write = || {
        // An interrupted backup may have left it.
        remove_all(&**fs, &path).at(&path)?;
        let earlier = before.map(|before| directory_of(&target.directory, before.number));
        let inner = Target::open_inner(from.store().shared(), fs, &path)?.reusing(earlier);
        let mut copy = Copy::plan(from.store(), log, &inner)?;
        copy.write(from.store(), log, watch)?;
        copy.commit()
    };
    write().map_err(|error| {
        let _ = remove_all(&**fs, &path);
        match from.store().shared().report_error(error) {
            Error::Corrupt { .. } => {
                refusal("is damaged, and a backup would copy that: use Store.repair()")
            }
            error => error,
        }
    })?;
    let first = if current.first > 1 { number } else { 1 };
    Ok(Some(Current { number, first, ..*current }))
}

/// Prepares the switch to a copy, or to no state log at all. Returns false if there is nothing to switch.
pub(super) fn stage_switch(
    target: &Target,
    store_id: [u8; 16],
    next: Option<Current>,
) -> Result<bool> {
    let directory = target.directory.join(DIRECTORY);
    if target.fs.kind(&directory).at(&directory)?.is_none() {
        return Ok(false);
    }
    switch::stage(&*target.fs, &target.directory, store_id, next).map(|()| true)
}

/// Completes the switch of this backup, or of an interrupted one.
pub(super) fn finish_switch(target: &Target) -> Result<()> {
    let (fs, directory) = (&*target.fs, &target.directory);
    match switch::finish(fs, directory, |manifest| manifest.write(fs, directory)) {
        // The backup replaces a damaged manifest.
        Err(Error::Corrupt { .. }) => Ok(()),
        finished => finished,
    }
}
