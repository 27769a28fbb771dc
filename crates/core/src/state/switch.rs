//! Lets a backup replace its log and its state log in one step.
//!
//! The new state log is written beside the old one, and the file `NEXT` names it. That file counts instead of `CURRENT`
//! from the moment at which the manifest has the bit [`NEXT_STATE`], so replacing the manifest switches both logs. Then
//! `CURRENT` is rewritten and the bit is cleared: by the backup, or after a crash by the next writer.

use std::path::Path;

use super::current::{self, Current, NEXT};
use super::{DIRECTORY, loss};
use crate::error::{AtPath, Result};
use crate::format::manifest::{Manifest, NEXT_STATE};
use crate::fs::{self, Fs, remove_all};

/// Names the state log that the next manifest of a store will switch to; `None` if it will have none.
pub(crate) fn stage(
    file_system: &dyn Fs,
    store: &Path,
    store_id: [u8; 16],
    next: Option<Current>,
) -> Result<()> {
    let path = store.join(DIRECTORY).join(NEXT);
    let bytes = next.map_or_default(|next| next.encode(store_id));
    fs::replace(file_system, &path, &bytes).at(&path)
}

pub(crate) fn is_staged(file_system: &dyn Fs, store: &Path) -> Result<bool> {
    let path = store.join(DIRECTORY).join(NEXT);
    Ok(file_system.kind(&path).at(&path)?.is_some())
}

/// Completes a switch that the manifest has made, or drops one that it has not. `write_manifest` gets the manifest
/// without the bit. The caller holds the store's lock.
pub(crate) fn finish(
    file_system: &dyn Fs,
    store: &Path,
    write_manifest: impl FnOnce(&Manifest) -> Result<()>,
) -> Result<()> {
    let (directory, is_staged) = (store.join(DIRECTORY), is_staged(file_system, store)?);
    let remove = |path: &Path| remove_all(file_system, path).at(path);
    if is_staged {
        // A process may have been killed before its manifest was durable.
        file_system.sync_dir(store).at(store)?;
    }
    let manifest = Manifest::read(file_system, store)?;
    if let Some(mut manifest) = manifest.filter(|one| one.incompatible & NEXT_STATE != 0) {
        if is_staged {
            let next = Current::find(file_system, &directory, manifest.store_id)?;
            let next = next.map(|(next, _)| next);
            match next {
                Some(next) => next.write(file_system, &directory, manifest.store_id)?,
                None => remove(&directory.join(current::NAME))?,
            }
            // If `NEXT` is damaged, the state logs are kept for manual recovery.
            if next.is_some() || !manifest.has_state_log {
                for number in current::numbers(file_system, &directory)? {
                    if next.is_none_or(|next| next.number != number) {
                        remove(&current::own_directory(&directory, number))?;
                    }
                }
                remove(&directory.join(loss::NAME))?;
            }
            file_system.sync_dir(&directory).at(&directory)?;
        }
        manifest.incompatible &= !NEXT_STATE;
        write_manifest(&manifest)?;
    }
    if is_staged { remove(&directory.join(NEXT)) } else { Ok(()) }
}
