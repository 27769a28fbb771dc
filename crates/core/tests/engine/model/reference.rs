//! The model: a plain list of events, and what is hidden of them.

use std::collections::BTreeSet;

use tetralog_core::{Compaction, GENESIS, Hash};

use super::plan::{Known, Window};

/// A removal by somebody, or by a retention rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Hides {
    Events,
    /// These members; everything if there are none.
    Content(Vec<usize>),
    Expired,
}

#[derive(Debug, Clone)]
pub(crate) struct Removed {
    pub(crate) id: [u8; 16],
    pub(crate) hides: Hides,
    /// The positions that it covers. Some may have been hidden before.
    pub(crate) covered: BTreeSet<u64>,
    /// Whether it was taken back, as far as that was possible.
    pub(crate) is_undone: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    /// All events, hidden or not, with what the files have of their payload and metadata.
    pub(crate) events: Vec<Known>,
    /// The link of each event. It stays what it was, whatever is hidden or removed.
    pub(crate) links: Vec<Hash>,
    /// Deletions, redactions and retention in force.
    pub(crate) removals: Vec<Removed>,
    /// Events that were removed from the files.
    pub(crate) gone: BTreeSet<u64>,
    /// Those that may have been: what rules have hidden goes only from segments that have much of it.
    pub(crate) perhaps_gone: BTreeSet<u64>,
    /// Appends with ids, to be tried again.
    pub(crate) appended: Vec<(Vec<Known>, u64)>,
    pub(crate) ids: u128,
}

/// The effect of taking a removal back.
pub(crate) enum Undoing {
    /// This number of events is shown again.
    Shows(u64),
    /// Refused, because nothing is left in the files.
    Refused,
    /// Nothing can be seen again, and it may be refused.
    Either,
}

/// The effect depends on what is still in the files.
pub(crate) struct Uncertain;

impl Model {
    /// The link that an event follows.
    pub(crate) fn previous_link(&self, event: &Known) -> Hash {
        let mut before = self.events.iter().take(event.position as usize);
        let before = before.rfind(|other| other.entity == event.entity);
        before.map_or(GENESIS, |before| self.links[before.position as usize])
    }

    /// Version of an entity's newest event, hidden or not.
    pub(crate) fn last_version(&self, entity: &str) -> Option<u64> {
        self.events.iter().rev().find(|e| e.entity == entity).map(|e| e.version)
    }

    pub(crate) fn version(&self, entity: &str) -> Option<u64> {
        self.visible().filter(|e| e.entity == entity).last().map(|e| e.version)
    }

    /// Version of an entity's newest event that nobody has deleted. Retention may have hidden it.
    pub(crate) fn kept_version(&self, entity: &str) -> Result<Option<u64>, Uncertain> {
        for event in self.events.iter().rev().filter(|e| e.entity == entity) {
            if !self.is_hidden(event.position) {
                return Ok(Some(event.version));
            }
            let is_deleted = self.covers(&Hides::Events, event.position);
            if !is_deleted && self.covers(&Hides::Expired, event.position) {
                // A deletion does not find what is gone from the files.
                let may_be_gone = self.perhaps_gone.contains(&event.position);
                return if may_be_gone { Err(Uncertain) } else { Ok(Some(event.version)) };
            }
        }
        Ok(None)
    }

    pub(crate) fn visible(&self) -> impl Iterator<Item = Known> {
        let visible = self.events.iter().filter(|event| !self.is_hidden(event.position));
        visible.map(|event| self.seen(event))
    }

    pub(crate) fn is_hidden(&self, position: u64) -> bool {
        self.gone.contains(&position)
            || self.covers(&Hides::Events, position)
            || self.covers(&Hides::Expired, position)
    }

    fn covers(&self, hides: &Hides, position: u64) -> bool {
        let mut own = self.removals.iter().filter(|one| one.hides == *hides);
        own.any(|one| one.covered.contains(&position))
    }

    /// An event without what was redacted.
    pub(crate) fn seen(&self, event: &Known) -> Known {
        let mut seen = event.clone();
        for removed in &self.removals {
            if let Hides::Content(members) = &removed.hides
                && removed.covered.contains(&event.position)
            {
                seen.payload.remove(members);
                seen.metadata.remove(members);
            }
        }
        seen
    }

    /// Events of which somebody hides something that was to be seen before.
    pub(crate) fn newly_hidden(&self, hides: &Hides, covered: &BTreeSet<u64>) -> Vec<Known> {
        let is_new = |event: &Known| {
            let loses = match hides {
                Hides::Content(members) => event.has(members),
                _ => true,
            };
            loses && covered.contains(&event.position)
        };
        self.visible().filter(is_new).collect()
    }

    /// Takes a removal back, unless that is refused.
    pub(crate) fn undo(&mut self, nth: usize) -> Undoing {
        let Removed { hides, covered, .. } = self.removals[nth].clone();
        let is_other = |(other, one): &(usize, &Removed)| {
            *other != nth && !one.is_undone && one.hides == hides
        };
        let others: Vec<_> = self.removals.iter().enumerate().filter(is_other).collect();
        let elsewhere: BTreeSet<u64> =
            others.iter().flat_map(|(_, one)| &one.covered).copied().collect();
        let own: BTreeSet<u64> = covered.difference(&elsewhere).copied().collect();
        let (gone, left): (BTreeSet<u64>, BTreeSet<u64>) =
            own.iter().partition(|position| self.has_lost(&hides, **position));
        // Snapshots may have what a rule has hidden, so its deletion can be taken back after a compaction too.
        let is_expired = |at: &u64| self.covers(&Hides::Expired, *at);
        if left.is_empty() {
            // Another one may have found the remains of these events.
            let is_certain = !gone.is_empty() && gone.is_subset(&self.gone) && others.is_empty();
            if !is_certain {
                return Undoing::Either;
            }
            if !gone.iter().all(is_expired) {
                return Undoing::Refused;
            }
        }
        let gone = gone.into_iter().filter(|at| !is_expired(at)).collect();
        self.removals[nth].is_undone = true;
        self.removals[nth].covered = gone;
        let is_seen = |at: &&u64| match &hides {
            Hides::Content(members) => {
                !self.is_hidden(**at) && self.seen(&self.events[**at as usize]).has(members)
            }
            _ => !self.covers(&Hides::Expired, **at),
        };
        Undoing::Shows(left.iter().filter(is_seen).count() as u64)
    }

    /// Whether the files lack what was hidden of an event.
    fn has_lost(&self, hides: &Hides, position: u64) -> bool {
        let event = &self.events[position as usize];
        let is_cut = match hides {
            Hides::Content(members) => event.is_cut && !event.has(members),
            _ => false,
        };
        is_cut || self.perhaps_gone.contains(&position)
    }

    /// Removes from the files what is hidden. Returns the number of events that lose something, if that
    /// is certain.
    pub(crate) fn compact(&mut self, what: Compaction) -> Option<u64> {
        if what == Compaction::Expired {
            let expired = self.removals.iter().filter(|one| one.hides == Hides::Expired);
            self.perhaps_gone.extend(expired.flat_map(|one| &one.covered));
            return None;
        }
        let is_certain = self.perhaps_gone.len() == self.gone.len();
        let mut changed = 0;
        for nth in 0..self.events.len() {
            let position = nth as u64;
            if self.is_hidden(position) {
                self.perhaps_gone.insert(position);
                changed += u64::from(self.gone.insert(position));
                continue;
            }
            let seen = self.seen(&self.events[nth]);
            if seen != self.events[nth] {
                self.events[nth] = Known { is_cut: true, ..seen };
                changed += 1;
            }
        }
        is_certain.then_some(changed)
    }

    /// The window of a sorted list of events; the number of an event is its position or version.
    pub(crate) fn cut(
        mut list: Vec<Known>,
        window: &Window,
        versions: bool,
        all: &[Known],
    ) -> Vec<Known> {
        let number = |e: &Known| if versions { e.version } else { e.position };
        if window.by_clock && !versions {
            list.sort_by(|a, b| (&a.clock, a.position).cmp(&(&b.clock, b.position)));
        }
        if window.backwards {
            list.reverse();
        }
        if let Some((inclusive, start)) = window.start {
            if window.by_clock && !versions {
                let Some(at) = all.iter().find(|e| e.position == start) else {
                    return Vec::new();
                };
                let key = (at.clock.clone(), at.position);
                list.retain(|e| {
                    let own = (e.clock.clone(), e.position);
                    if own == key {
                        return inclusive;
                    }
                    if window.backwards { own < key } else { own > key }
                });
            } else {
                list.retain(|e| {
                    if number(e) == start {
                        return inclusive;
                    }
                    if window.backwards { number(e) < start } else { number(e) > start }
                });
            }
        }
        list.truncate(window.limit.map_or(usize::MAX, |limit| limit as usize));
        list
    }
}
