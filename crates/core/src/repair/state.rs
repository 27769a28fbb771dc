//! The part of a repair that concerns the state log. It has values that nothing else has, so they are
//! copied into a new one, as far as they are whole.

use std::path::Path;
use std::sync::Arc;

use crate::error::Result;
use crate::fs::Fs;
use crate::host::Host;
use crate::options::StoreOptions;
use crate::recovery::Lock;
use crate::state::{StateLog, StateReport, StateSlot, note_if_there};
use crate::store::core::Core;

/// Verifies the state log of the store as a repair will leave it, because values rest on events.
pub(super) fn verify(store: &Core) -> Result<StateReport> {
    StateLog::new(store, &StateSlot::default()).verify()
}

/// Writes the state log of a repaired store anew.
pub(super) fn renew(
    fs: &Arc<dyn Fs>,
    host: &Arc<dyn Host>,
    directory: &Path,
    lock: Lock,
) -> Result<()> {
    // Nothing is added to the log, so it may be that of a node.
    let options = StoreOptions { is_node: true, ..StoreOptions::default() };
    let (fs, host) = (Arc::clone(fs), Arc::clone(host));
    let store =
        Core::open_locked(fs, host, directory.to_owned(), options, Arc::new(lock), note_if_there)?;
    let slot = StateSlot::default();
    StateLog::new(&store, &slot).renew()?;
    slot.close();
    store.close()
}
