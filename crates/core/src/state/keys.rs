//! The keys that protect the state log.

use super::state_store::directory_of;
use super::{StateLog, StateStatus};
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::integrity::KeyId;
use crate::progress::WorkCounter;
use crate::recovery::listed_headers;

impl StateLog<'_> {
    /// The ids of the keys of its segments, as their header pages have them.
    pub(crate) fn key_ids(self) -> Result<Vec<KeyId>> {
        loop {
            let Some((current, _)) = self.current()? else { return Ok(Vec::new()) };
            let (fs, directory) =
                (self.store.fs(), directory_of(self.store.directory(), current.number));
            let headers = match Manifest::read(fs, &directory) {
                Ok(Some(manifest)) => listed_headers(fs, &directory, &manifest, None),
                Ok(None) | Err(Error::Corrupt { .. }) => Ok(Vec::new()),
                Err(error) => Err(error),
            };
            // The writer may have replaced it meanwhile.
            if self.current()?.is_some_and(|(now, _)| now == current) {
                return Ok(headers?
                    .iter()
                    .filter_map(|header| Some(header.protected?.key_id))
                    .collect());
            }
        }
    }

    /// Replaces the state log, unless the first key protects all of it.
    pub(crate) fn rekey(self, watch: &WorkCounter<'_>) -> Result<()> {
        let _alone = self.slot.writing.lock();
        let StateStatus::Open(open) = self.find()? else { return Ok(()) };
        let first = self.store.shared().integrity().map(|integrity| integrity.keys().first().id());
        let layout = open.store.shared().layout();
        let mut keys = layout.segments.iter().map(|one| one.header.protected.map(|own| own.key_id));
        if keys.any(|key| key != first) {
            watch.add_total(open.store.stats()?.bytes);
            self.replace_with_next(&open, watch)?;
        }
        Ok(())
    }
}
