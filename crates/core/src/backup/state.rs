//! The state log in a backup. It is a store of its own in a directory with a number, which a small
//! file names.

use std::path::PathBuf;
use std::sync::Arc;

use super::target::Target;
use super::{Copy, SyncedLog};
use crate::error::{AtPath, Error, Result};
use crate::format::manifest::Manifest;
use crate::format::state::DIRECTORY;
use crate::fs::{Fs, remove_all};
use crate::progress::WorkCounter;
use crate::raw::RawStore;
use crate::state::{self, Current, StateLog};

/// The files of a state log, copied but not yet in use.
#[derive(Debug)]
pub(super) struct StateCopy {
    copy: Copy,
    current: Current,
    fs: Arc<dyn Fs>,
    /// Directory of all state logs of the target.
    directory: PathBuf,
    store_id: [u8; 16],
    has_one_before: bool,
}

impl StateCopy {
    /// Copies the state log of a store; `None` if it has none.
    pub(super) fn prepare(
        store: &RawStore,
        values: StateLog<'_>,
        target: &Target,
        watch: &WorkCounter<'_>,
    ) -> Result<Option<Self>> {
        let (fs, directory) = (Arc::clone(&target.fs), target.directory.join(DIRECTORY));
        let refusal = |reason: &str| Error::format(&store.directory().join(DIRECTORY), reason);
        let Some((from, current)) = values.whole()? else {
            if store.had_state_log()? && fs.kind(&directory).at(&directory)?.is_some() {
                // The values of the backup before would be taken for those of today.
                let reason =
                    "is lost, and the previous backup has it: copy that, or call Store.repair()";
                return Err(refusal(reason));
            }
            return Ok(None);
        };
        let copy = |number: u64| {
            let path = state::directory_of(&target.directory, number);
            let inner = Target::open_inner(from.store().shared(), &fs, &path)?;
            let copy = Copy::prepare(from.store(), &SyncedLog::of(from.store())?, inner, watch);
            copy.map_err(|error| match from.store().shared().report_error(error) {
                Error::Corrupt { .. } => {
                    refusal("is damaged, and a backup would copy that: use Store.repair()")
                }
                error => error,
            })
        };
        let before = Current::read(&*fs, &directory, store.id())?;
        if before.is_some() && values.has_unreported_loss()? {
            return Err(refusal(
                "has lost values to damage, which the previous backup may have: copy that, or call Store.repair()",
            ));
        }
        let is_same = |number: u64| {
            let path = state::directory_of(&target.directory, number);
            let manifest = Manifest::read(&*fs, &path).ok().flatten();
            manifest.is_some_and(|manifest| manifest.store_id == from.store().id())
        };
        let again = before.map(|before| before.number).filter(|number| is_same(*number));
        let names = fs.list(&directory).unwrap_or_default();
        let numbers = names.iter().filter_map(|name| name.parse::<u64>().ok());
        let unused = numbers.max().unwrap_or(0) + 1;
        let (number, copy) = match again.map(|number| (number, copy(number))) {
            // The state log has lost its end since.
            Some((_, Err(Error::Format { .. }))) if from.store().damage().is_empty() => {
                (unused, copy(unused)?)
            }
            None => (unused, copy(unused)?),
            Some((number, copy)) => (number, copy?),
        };
        let first = if current.first > 1 { number } else { 1 };
        let current = Current { number, first, ..current };
        let has_one_before = before.is_some();
        Ok(Some(Self { copy, current, fs, directory, store_id: store.id(), has_one_before }))
    }

    /// Whether the target has an older state log in use.
    pub(super) fn has_one_before(&self) -> bool {
        self.has_one_before
    }

    /// Uses the copy from now on, and removes the state logs before.
    pub(super) fn commit(self) -> Result<()> {
        self.copy.commit()?;
        self.current.write(&*self.fs, &self.directory, self.store_id)?;
        for name in self.fs.list(&self.directory).unwrap_or_default() {
            if name.parse::<u64>().is_ok_and(|number| number != self.current.number) {
                let _ = remove_all(&*self.fs, &self.directory.join(name));
            }
        }
        Ok(())
    }
}
