//! Tracks the damage found in the log. A damaged log accepts no appends.

use std::sync::atomic::{AtomicBool, Ordering};

use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::error::{Damage, Error};

/// Appended to the reason of any damage that may have destroyed tombstones.
const LOST_DELETIONS: &str =
    "; deletions may be lost with it, so that deleted events are seen again";

/// The damage found since the store was opened.
#[derive(Debug, Default)]
pub(super) struct FoundDamage {
    known: Mutex<Vec<Damage>>,
    any: AtomicBool,
    /// Whether the damage may have destroyed tombstones.
    loses_deletions: AtomicBool,
}

impl FoundDamage {
    pub(super) fn all(&self) -> Vec<Damage> {
        self.known.lock().clone()
    }

    pub(super) fn is_any(&self) -> bool {
        self.any.load(Ordering::Acquire)
    }

    pub(super) fn loses_deletions(&self) -> bool {
        self.loses_deletions.load(Ordering::Acquire)
    }

    /// Records that tombstones may be lost, and adds a warning to each damage that could be the
    /// cause.
    pub(super) fn note_lost_deletions(&self, may_have_taken: impl Fn(&Damage) -> bool) {
        for damage in self.known.lock().iter_mut().filter(|damage| may_have_taken(damage)) {
            self.loses_deletions.store(true, Ordering::Release);
            if !damage.reason.ends_with(LOST_DELETIONS) {
                damage.reason.push_str(LOST_DELETIONS);
            }
        }
    }

    /// Records damage of the log. From then on nothing is appended.
    pub(super) fn report(&self, found: &[Damage]) {
        let mut known = self.known.lock();
        let location = |one: &Damage| (one.segment, one.offset);
        let mut index_by_location: HashMap<_, _> =
            known.iter().map(location).zip(0..known.len()).rev().collect();
        for damage in found {
            let named = |known: &Damage| covers(known, damage) || overlap(known, damage);
            if damage.length == 0 && known.iter().any(named) {
                continue;
            }
            let nth = *index_by_location.entry(location(damage)).or_insert(known.len());
            match known.get_mut(nth).filter(|_| damage.length > 0) {
                Some(known) => {
                    known.positions = known.positions.or(damage.positions);
                    if known.entities.is_empty() {
                        known.entities.clone_from(&damage.entities);
                    }
                }
                None => known.push(damage.clone()),
            }
        }
        self.any.store(!known.is_empty(), Ordering::Release);
    }

    /// Records the damage in an error, and returns the error. If an entry has positions but no
    /// byte range, the error gets the known entries for those positions instead, which have one.
    pub(super) fn report_error(&self, error: Error) -> Error {
        let Error::Corrupt { damage } = error else { return error };
        self.report(&damage);
        let known = self.all();
        let placed = |lost: Damage| {
            let same = known.iter().filter(|known| known.length > 0 && overlap(known, &lost));
            let same: Vec<Damage> = same
                .map(|known| Damage {
                    entities: union(&known.entities, &lost.entities),
                    ..known.clone()
                })
                .collect();
            if lost.length > 0 || same.is_empty() { vec![lost] } else { same }
        };
        Error::Corrupt { damage: damage.into_iter().flat_map(placed).collect() }
    }
}

/// Whether two damages share a lost position.
fn overlap(one: &Damage, other: &Damage) -> bool {
    let (Some((first, last)), Some((from, to))) = (one.positions, other.positions) else {
        return false;
    };
    first <= to && from <= last
}

/// Whether `known` includes all positions of `damage`, in the same segment.
fn covers(known: &Damage, damage: &Damage) -> bool {
    known.segment == damage.segment
        && match (known.positions, damage.positions) {
            (Some((first, last)), Some((from, to))) => first <= from && to <= last,
            (_, None) => true,
            (None, Some(_)) => false,
        }
}

/// Returns all names, each once.
fn union(names: &[String], more: &[String]) -> Vec<String> {
    let new = more.iter().filter(|name| !names.contains(name));
    names.iter().chain(new).cloned().collect()
}
