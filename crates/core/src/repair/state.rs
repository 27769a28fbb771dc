//! The part of a repair that concerns the state log. It has values that nothing else has, so they are
//! copied into a new one, as far as they are whole.

use std::path::Path;
use std::sync::Arc;

use super::plan::Plan;
use crate::error::Result;
use crate::fs::Fs;
use crate::host::Host;
use crate::options::StoreOptions;
use crate::progress::Unobserved;
use crate::recovery::Lock;
use crate::state::StateReport;
use crate::store::Store;

/// Verifies the state log of the store as a repair will leave it, because values rest on events.
pub(super) fn verify(plan: &Plan, host: &Arc<dyn Host>) -> Result<StateReport> {
    let options = StoreOptions { read_only: true, ..StoreOptions::default() };
    let fs = plan.changed() as Arc<dyn Fs>;
    Store::open_as_is(&fs, host, plan.directory(), &options, &Unobserved)?.state().verify()
}

/// Writes the state log of a repaired store anew.
pub(super) fn renew(
    fs: &Arc<dyn Fs>,
    host: &Arc<dyn Host>,
    directory: &Path,
    lock: Lock,
) -> Result<()> {
    let (fs, host, options) = (Arc::clone(fs), Arc::clone(host), StoreOptions::default());
    let store = Store::open_locked(fs, host, directory.to_owned(), options, Arc::new(lock))?;
    store.state().renew()?;
    store.close()
}
