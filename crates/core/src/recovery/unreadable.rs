//! Segments that cannot be opened at all, and the positions that are lost with them.

use crate::error::{AtPath, Damage, Error, Result};
use crate::format::manifest::Manifest;
use crate::format::published::HeadContents;
use crate::limits::POSITION_MAX;
use crate::log::{End, Layout, Shared};
use crate::segment::{HEADER_PAGE, is_unallocated};

/// Segments of a log that cannot be opened, by number.
#[derive(Debug, Default)]
pub(super) struct UnreadableSegments(Vec<Damage>);

impl UnreadableSegments {
    pub(super) fn add(&mut self, segment: u64, length: u64, reason: &str) {
        if self.0.iter().any(|known| known.segment == segment) {
            return;
        }
        self.0.push(Damage {
            segment,
            offset: 0,
            length,
            reason: reason.to_owned(),
            positions: None,
            entities: Vec::new(),
        });
    }

    pub(super) fn damage(&self) -> &[Damage] {
        &self.0
    }

    /// The error for a log without any segment that can be opened.
    pub(super) fn as_error(&self) -> Error {
        Error::Corrupt { damage: self.0.clone() }
    }

    /// Records the segment after the last opened one as lost, if HEAD shows that it was in use, or
    /// its file must have existed when the last one was sealed.
    pub(super) fn add_lost_next(
        &mut self,
        shared: &Shared,
        manifest: &Manifest,
        published: Option<HeadContents>,
        end: &End,
    ) -> Result<()> {
        let last = end.segment().header.number;
        let number = last + 1;
        let path = shared.segment_path(number);
        let there =
            shared.fs.kind(&path).at(&path)?.is_some() && !is_unallocated(&*shared.fs, &path)?;
        let listed = manifest.lists(number);
        // An older HEAD, as from a backup, says nothing about what came later.
        let unused = published.is_some_and(|published| {
            published.segment == last
                && published.next_position == end.next_position()
                && is_exact(shared, &published)
        });
        if published.is_some_and(|published| published.segment > last)
            || end.is_sealed() && listed && !there && !unused
        {
            self.add(
                number,
                if there { HEADER_PAGE } else { 0 },
                if there && listed {
                    "the segment's header page is empty, though HEAD says that the segment is in use"
                } else if there {
                    "the MANIFEST does not list the segment, though HEAD says that it is in use"
                } else {
                    "the segment's file is missing, though the one before it is sealed"
                },
            );
        }
        Ok(())
    }

    /// Returns the end of the log if its last segments cannot be opened, so that reads report the
    /// lost positions. A segment whose positions are unknown counts as one event.
    pub(super) fn end_after(
        &self,
        shared: &Shared,
        published: Option<HeadContents>,
        last: u64,
        next_position: u64,
    ) -> Option<u64> {
        if published.is_some_and(|published| {
            published.segment == last
                && published.next_position == next_position
                && is_exact(shared, &published)
        }) {
            return None;
        }
        let later = self.0.iter().filter(|damage| damage.segment > last);
        let ends = later.map(|damage| damage.positions.map_or(next_position, |(_, to)| to) + 1);
        ends.max().map(|end| end.min(POSITION_MAX))
    }

    /// Adds the lost positions to the damage. If adjacent segments are lost, the boundaries between
    /// them are unknown, so each reports the whole range.
    pub(super) fn locate(&mut self, layout: &Layout, published: Option<HeadContents>) {
        let numbers: Vec<u64> = self.0.iter().map(|damage| damage.segment).collect();
        for damage in &mut self.0 {
            let is_lost = |number: &u64| numbers.contains(number);
            let first = (1..damage.segment).rev().take_while(is_lost).last();
            let first = first.unwrap_or(damage.segment);
            let next = layout.segments.iter().find(|one| one.header.number > damage.segment);
            let ends = layout.parts.iter().filter(|part| part.segment().header.number < first);
            let from = ends.map(|part| part.base() + u64::from(part.count())).max().unwrap_or(0);
            let to = match next {
                Some(next) => Some(next.header.base_position),
                None => published
                    .filter(|published| published.segment >= first)
                    .map(|published| published.next_position),
            };
            damage.positions = to.filter(|to| *to > from).map(|to| (from, to - 1));
        }
    }
}

/// Whether HEAD holds the exact end of the log. That is so after a clean close, or if the machine
/// has not restarted and the page cache has survived.
fn is_exact(shared: &Shared, published: &HeadContents) -> bool {
    published.clean || published.is_exact(&*shared.host)
}
