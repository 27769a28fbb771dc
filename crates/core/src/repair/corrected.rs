//! Corrects in memory all damage whose original bytes the checksums prove. This is for readers that can tolerate
//! losing some events, such as the state log.

use std::path::Path;
use std::sync::Arc;

use super::plan::Plan;
use super::report::RepairStep;
use crate::error::{Damage, Error, Result};
use crate::fs::Fs;
use crate::host::Host;
use crate::integrity::Integrity;
use crate::progress::{OpenProgress, Progress, Unobserved};
use crate::query::VerifyReport;
use crate::raw::RawStore;

/// A corrected view of the files, and the damage that was found.
#[derive(Debug)]
pub(crate) struct CorrectedFiles {
    pub(crate) fs: Arc<dyn Fs>,
    /// The damage of the files as they are.
    pub(crate) damage: Vec<Damage>,
    pub(crate) steps: Vec<RepairStep>,
}

/// Corrects the files of the store in a directory. Writes nothing.
pub(crate) fn correct(
    fs: &Arc<dyn Fs>,
    host: &Arc<dyn Host>,
    directory: &Path,
    integrity: Option<Integrity>,
) -> Result<CorrectedFiles> {
    let mut plan = Plan::new(fs, host, directory, integrity);
    plan.correct_all(&Unobserved)?;
    let fs = plan.changed() as Arc<dyn Fs>;
    let first = plan.first.map_or_default(|first| first.damage);
    Ok(CorrectedFiles {
        fs,
        damage: plan.noted.into_iter().chain(first).collect(),
        steps: plan.steps,
    })
}

/// Verifies a whole store.
pub(crate) fn verify(store: &RawStore, progress: &dyn Progress) -> Result<VerifyReport> {
    let mut verification = store.verify(None)?;
    loop {
        if let Some(report) = verification.step()? {
            return Ok(report);
        }
        let at = verification.progress();
        let at = OpenProgress { events: at.events, bytes: at.bytes, share: at.share };
        if progress.progress(at).is_break() {
            return Err(Error::Cancelled);
        }
    }
}
