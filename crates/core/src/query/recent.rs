//! Remembers the links of the last events that a scan has read. The previous event of an entity is
//! usually among them.

use std::sync::Arc;

use crate::chain::Hash;
use crate::filter::Restriction;

/// Number of links that are remembered, which take 1 MiB. They cover nearly all events of ten
/// thousand busy entities.
const REMEMBERED: u64 = 1 << 15;

/// The cache is allocated only after this many consecutive events, because the allocation would
/// dominate a shorter read.
const LONG_SCAN: u64 = 256;

/// Links of the last events, by position.
#[derive(Debug)]
pub(super) struct RecentLinks {
    links: Box<[Hash]>,
    /// Position of the oldest remembered event. Links before it were overwritten, or never added.
    start: u64,
    /// Position after the newest remembered event.
    end: u64,
    /// The link of the newest event. In a stream read, it is the next event's previous link.
    newest: Hash,
    /// The read's restriction. Links of events outside it must not be returned.
    pub(super) within: Option<Arc<Restriction>>,
}

impl RecentLinks {
    pub(super) fn new(within: Option<Arc<Restriction>>) -> Self {
        Self { links: Box::default(), start: 0, end: 0, newest: [0; 32], within }
    }

    /// Remembers an event's link. If the event does not follow the last one, all others are
    /// forgotten.
    #[inline]
    pub(super) fn add(&mut self, position: u64, link: &Hash) {
        if position != self.end {
            self.start = position;
        }
        (self.end, self.newest) = (position + 1, *link);
        if self.links.is_empty() && self.end - self.start > LONG_SCAN {
            self.links = vec![[0; 32]; REMEMBERED as usize].into();
            self.start = position;
        }
        self.start = self.start.max(self.end.saturating_sub(REMEMBERED));
        if let Some(slot) = self.links.get_mut((position % REMEMBERED) as usize) {
            *slot = *link;
        }
    }

    /// The link of the event at a position, if it is remembered.
    #[inline]
    pub(super) fn get(&self, position: u64) -> Option<&Hash> {
        if position + 1 == self.end {
            Some(&self.newest)
        } else if (self.start..self.end).contains(&position) {
            self.links.get((position % REMEMBERED) as usize)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Links at the end of a long scan.
    fn of_long_scan() -> RecentLinks {
        let mut recent = RecentLinks::new(None);
        for position in 1000..=1000 + LONG_SCAN {
            assert_eq!(recent.get(position - 2), None);
            recent.add(position, &[9; 32]);
        }
        recent
    }

    #[test]
    fn the_last_links_are_remembered_and_older_ones_are_not() {
        let link = |position: u64| [position as u8 ^ (position >> 8) as u8; 32];
        let mut recent = of_long_scan();
        for position in (5..20).chain(100..100 + 2 * REMEMBERED) {
            recent.add(position, &link(position));
            assert_eq!(recent.get(position), Some(&link(position)));
            assert_eq!(recent.get(position + 1), None);
        }
        let end = 100 + 2 * REMEMBERED;
        assert_eq!(recent.get(end - REMEMBERED - 1), None);
        assert_eq!(recent.get(19), None);
        for position in end - REMEMBERED..end {
            assert_eq!(recent.get(position), Some(&link(position)));
        }
    }

    #[test]
    fn a_gap_between_events_clears_the_memory() {
        let mut recent = of_long_scan();
        recent.add(7, &[1; 32]);
        recent.add(9, &[2; 32]);
        assert_eq!(recent.get(7), None);
        assert_eq!(recent.get(8), None);
        assert_eq!(recent.get(9), Some(&[2; 32]));
    }
}
