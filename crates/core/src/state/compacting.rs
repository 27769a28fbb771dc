//! Compacts the state log, so that its files contain only the newest version of each value.

use super::replacement::{each_newest, length_of};
use super::state_store::{StateStore, directory_of};
use super::{StateLog, StateStatus, replacement};
use crate::error::{Error, Result};
use crate::progress::WorkCounter;
use crate::raw::RawStore;
use crate::recovery::{bytes_in, remove_aside};
use crate::segment::HEADER_PAGE;

impl StateLog<'_> {
    /// Bytes of values that a compaction has to read.
    pub(crate) fn bytes(self) -> Result<u64> {
        self.retry_if_replaced(|| match self.find()? {
            StateStatus::Open(open) => Ok(open.store.stats()?.bytes),
            _ => Ok(0),
        })
    }

    /// Whether values are being written, or copied by a compaction. Other writers then wait.
    pub(crate) fn is_held(self) -> bool {
        self.slot.writing.is_locked()
    }

    /// Removes outdated values, and state logs that were lost or damaged. Returns the number of
    /// bytes freed.
    pub(crate) fn compact(self, dry_run: bool, watch: &WorkCounter<'_>) -> Result<u64> {
        if dry_run {
            return self.retry_if_replaced(|| self.compact_current(true, watch));
        }
        let _alone = self.slot.writing.lock();
        self.compact_current(false, watch)
    }

    fn compact_current(self, dry_run: bool, watch: &WorkCounter<'_>) -> Result<u64> {
        let (open, number) = match self.find()? {
            StateStatus::Open(open) => (Some(open.clone()), open.current.number),
            StateStatus::Lost => (None, 0),
            StateStatus::Unknown | StateStatus::Nothing => return Ok(0),
            StateStatus::Closed => return Err(Error::Closed),
        };
        let mut bytes = self.bytes_of_others(number)?;
        let mut in_use = number;
        if let Some(open) = open {
            bytes += remove_aside(self.store.fs(), open.store.directory(), dry_run)?;
            let outdated = outdated_bytes(self.store, &open, watch)?;
            bytes += outdated.unwrap_or(0);
            if outdated.is_some() && !dry_run {
                watch.add_total(open.store.stats()?.bytes);
                in_use = self.replace_with_next(&open, watch)?.current.number;
            }
        }
        if !dry_run {
            replacement::remove_others(self.store, in_use)?;
        }
        Ok(bytes)
    }

    /// Bytes of the state logs that are not in use.
    fn bytes_of_others(self, in_use: u64) -> Result<u64> {
        let numbers = replacement::numbers(self.store)?.into_iter();
        let others = numbers.filter(|number| *number != in_use);
        others
            .map(|number| bytes_in(self.store.fs(), &directory_of(self.store.directory(), number)))
            .sum()
    }
}

/// Estimates the outdated bytes of a state log. Returns `None` if it needs no compaction.
fn outdated_bytes(
    outer: &RawStore,
    open: &StateStore,
    watch: &WorkCounter<'_>,
) -> Result<Option<u64>> {
    let (mut values, mut bytes) = (0, HEADER_PAGE);
    each_newest(open, outer, &replacement::next_of(open)?, &mut |events| {
        let read = events.iter().map(length_of).sum();
        values += events.len() as u64;
        bytes += read;
        watch.advance(0, read)
    })?;
    let stats = open.store.stats()?;
    let is_whole = values == stats.events && !open.is_damaged();
    Ok((!is_whole).then(|| stats.bytes.saturating_sub(bytes)))
}
