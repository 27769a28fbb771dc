//! Looks up strings and previous links, which events need but batches leave out.

use std::sync::Arc;

use super::single::{single, single_of};
use super::spec::Checkpoint;
use crate::chain::{GENESIS, Hash};
use crate::error::{BucketFault, Error, Result};
use crate::format::record::is_cut;
use crate::fs::{wait_policy, without_fetching};
use crate::log::{ReplacedSegments, Shared, View};
use crate::maintenance;
use crate::segment::Segment;

/// Looks up the strings and links of events that a read has returned. It keeps the log readable,
/// even after the store was closed.
#[derive(Debug)]
pub struct Source {
    shared: Arc<Shared>,
    /// The segments that were replaced since the source was made.
    replaced: Arc<ReplacedSegments>,
}

impl Source {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let replaced = shared.keep_replaced();
        Self { shared, replaced }
    }

    /// Whether files were replaced since the source was created. It keeps those files until it is dropped,
    /// so later reads should use a new source.
    pub fn is_outdated(&self) -> bool {
        !self.replaced.is_empty()
    }

    /// Sets whether any running read uses this source. While none does, the source does not retain newly
    /// created files, so an old event keeps only the files that existed in its time.
    pub fn set_reading(&self, is_reading: bool) {
        self.replaced.limit_to(if is_reading { u32::MAX } else { Segment::next_serial() });
    }

    /// Stops the source from retaining replaced files. It can then be used only for checkpoints.
    pub fn keep_nothing(&self) {
        self.replaced.limit_to(0);
    }

    /// Resolves a string reference in the segment with the given serial number.
    pub fn text(&self, position: u64, serial: u32, reference: u32) -> Result<String> {
        maintenance::with_view(&self.shared, |view| {
            let part = view.locate(position).and_then(|(part, _)| view.parts().get(part));
            let part = part.ok_or_else(|| view.hole_error(position))?;
            let segment = part.segment();
            if segment.serial != serial {
                // The segment was replaced, but the source is as old as the event and has retained it.
                return self.replaced.string(serial, reference)?.ok_or(Error::Closed);
            }
            self.check_truncation(view, &[position])?;
            Ok(segment.string(reference)?.into_owned())
        })
    }

    /// Packs the event at a position again, as a batch of one, for a caller that has transferred the
    /// original buffer away. Content redacted in the meantime is left out. Never waits for the bucket.
    pub fn event(&self, position: u64) -> Result<Vec<u8>> {
        match without_fetching(|| self.event_again(position)) {
            Err(Error::WouldFetch) => {
                let message = "The memory of this event was transferred elsewhere, and its segment is cold. Read the event again.";
                Err(Error::bucket(BucketFault::Unreachable, message))
            }
            event => event,
        }
    }

    fn event_again(&self, position: u64) -> Result<Vec<u8>> {
        maintenance::with_view(&self.shared, |view| {
            self.check_truncation(view, &[position])?;
            match self.replaced.read_at(position, |part, local| single_of(view, part, local))? {
                Some(event) => Ok(event),
                None if view.with_record_left(position, |_, _| Ok(()))?.is_some() => {
                    single(view, position)
                }
                None => Err(Error::Closed),
            }
        })
    }

    /// The checkpoint of an event: its position and the first bytes of its link.
    pub fn checkpoint(&self, position: u64) -> Result<Checkpoint> {
        let link = maintenance::with_view(&self.shared, |view| {
            self.check_truncation(view, &[position])?;
            view.link_at(position)
        })?;
        let link = *link.first_chunk().unwrap_or(&[0; 8]);
        Ok(Checkpoint { position, link })
    }

    /// The previous link of each event at these positions, 32 bytes each.
    ///
    /// If reading all of them would wait or take long, returns only that of the first event, and
    /// waits for it.
    pub fn previous_links(&self, positions: &[u64]) -> Result<Vec<u8>> {
        let links_of = |view: &View, positions: &[u64]| {
            self.check_truncation(view, positions)?;
            self.links_of(view, positions)
        };
        let all = || maintenance::with_view(&self.shared, |view| links_of(view, positions));
        match wait_policy::without_waiting(all) {
            Err(Error::WouldWait) => {
                let first = positions.get(..1).unwrap_or_default();
                maintenance::with_view(&self.shared, |view| links_of(view, first))
            }
            links => links,
        }
    }

    fn links_of(&self, view: &View, positions: &[u64]) -> Result<Vec<u8>> {
        let mut links = Vec::with_capacity(positions.len() * size_of::<Hash>());
        for position in positions {
            // The event may have been removed since it was read.
            let back = match view.with_outline(*position, |_, outline| Ok(outline.back))? {
                Some(back) => back,
                None => self.replaced.back_at(*position)?.ok_or(Error::Closed)?,
            };
            let previous = position.checked_sub(back).ok_or_else(|| view.hole_error(*position))?;
            let mut link = if back == 0 { GENESIS } else { view.link_at(previous)? };
            if is_cut(&link) {
                link = self.replaced.link_at(previous)?.unwrap_or(link);
            }
            links.extend_from_slice(&link);
        }
        Ok(links)
    }

    /// Checks whether the files of a closed store have been truncated, because reading a mapping past the
    /// end of its file crashes the process. The files of an open store are truncated only by a disk fault or
    /// by hand.
    fn check_truncation(&self, view: &View, positions: &[u64]) -> Result<()> {
        if self.shared.check_open().is_ok() {
            return Ok(());
        }
        let mut last = None;
        for position in positions {
            let Some((part, _)) = view.locate(*position) else { continue };
            if last.replace(part) != Some(part)
                && let Some(part) = view.parts().get(part)
            {
                part.segment().check_truncation()?;
            }
        }
        Ok(())
    }
}
