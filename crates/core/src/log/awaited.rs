//! The names that waiting followers look for. New events are compared with them while they are
//! indexed, when their names are at hand.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use hashbrown::HashMap;
use parking_lot::Mutex;
use smallvec::SmallVec;

use crate::filter::{Filter, Pattern};
use crate::index::EventKeys;

/// Most events that are noted for followers before they look.
const MOST_FOUND: usize = 4096;

/// The numbers of followers.
pub(crate) type Ids = SmallVec<[u32; 2]>;

/// The events that the followers of a store wait for.
#[derive(Debug, Default)]
pub(crate) struct Awaited {
    /// Whether anybody waits, so that the writer need not lock if nobody does.
    is_any: AtomicBool,
    names: Mutex<AwaitedNames>,
}

/// Followers by a name that an event needs to have for them.
#[derive(Debug, Default)]
struct AwaitedNames {
    entities: HashMap<String, Ids>,
    facts: HashMap<String, Ids>,
    scopes: HashMap<String, Ids>,
    tags: HashMap<String, Ids>,
    /// Followers that no single name decides about.
    others: Ids,
    /// Positions of events that were compared with the names.
    compared: Range<u64>,
    /// Compared events that followers may want.
    found: Vec<(u64, Ids)>,
}

impl Awaited {
    /// Compares the event that is indexed at a position with the names, if anybody waits.
    pub(crate) fn compare(&self, position: u64, event: &EventKeys<'_>) {
        if self.is_any.load(Ordering::Relaxed) {
            self.names.lock().compare(position, event);
        }
    }

    /// Whether no follower wants any event of a range. False if not all of them were compared.
    pub(crate) fn has_none(&self, positions: &Range<u64>) -> bool {
        let names = self.names.lock();
        positions.start >= names.compared.start
            && positions.end <= names.compared.end
            && names.found.iter().all(|(found, _)| !positions.contains(found))
    }

    pub(crate) fn add(&self, id: u32, filters: &[Filter]) {
        let mut names = self.names.lock();
        names.change(filters, |ids| ids.push(id));
        // Events that were compared before may be for this follower too.
        names.clear_all();
        self.is_any.store(true, Ordering::Relaxed);
    }

    /// Removes a follower. `is_last` says that nobody else waits.
    pub(crate) fn remove(&self, id: u32, filters: &[Filter], is_last: bool) {
        self.names.lock().change(filters, |ids| ids.retain(|other| *other != id));
        self.is_any.store(!is_last, Ordering::Relaxed);
    }

    /// Finds the first event from a position on that followers may want, and these followers. They
    /// are `None` if nobody has compared the event yet.
    pub(crate) fn next_from(&self, position: u64) -> (u64, Option<Ids>) {
        let mut names = self.names.lock();
        if !names.compared.contains(&position) {
            return (position, None);
        }
        let before = names.found.partition_point(|(found, _)| *found < position);
        names.found.drain(..before);
        let next = names.found.first();
        next.map_or((names.compared.end, None), |(found, ids)| (*found, Some(ids.clone())))
    }

    /// The followers that may want an event.
    pub(crate) fn wanted_by(&self, event: &EventKeys<'_>) -> Ids {
        self.names.lock().wanted_by(event)
    }
}

impl AwaitedNames {
    fn compare(&mut self, position: u64, event: &EventKeys<'_>) {
        if self.compared.end != position || self.found.len() == MOST_FOUND {
            self.clear_all();
            self.compared = position..position;
        }
        self.compared.end += 1;
        let ids = self.wanted_by(event);
        if !ids.is_empty() {
            self.found.push((position, ids));
        }
    }

    fn clear_all(&mut self) {
        self.compared.start = self.compared.end;
        self.found.clear();
    }

    fn wanted_by(&self, event: &EventKeys<'_>) -> Ids {
        let mut wanted = self.others.clone();
        let mut add = |map: &HashMap<String, Ids>, name: &str| {
            if !map.is_empty() {
                wanted.extend(map.get(name).into_iter().flatten().copied());
            }
        };
        add(&self.entities, event.entity);
        add(&self.facts, event.fact);
        add(&self.scopes, event.scope);
        event.tags.iter().for_each(|tag| add(&self.tags, tag));
        wanted
    }

    /// Changes the lists in which a follower with these filters stands, one or more for each filter.
    fn change(&mut self, filters: &[Filter], change: impl Fn(&mut Ids)) {
        if filters.is_empty() {
            change(&mut self.others);
        }
        for filter in filters {
            let (map, names) = match filter {
                Filter { entity: Some(patterns), .. } if patterns.iter().all(Pattern::is_exact) => {
                    (&mut self.entities, patterns.iter().map(Pattern::prefix).collect())
                }
                Filter { tags_all: Some(tags), .. } => (&mut self.tags, first(tags)),
                Filter { tags_any: Some(tags), .. } => (&mut self.tags, all(tags)),
                Filter { fact: Some(patterns), .. } if patterns.iter().all(Pattern::is_exact) => {
                    (&mut self.facts, patterns.iter().map(Pattern::prefix).collect())
                }
                Filter { scope: Some(patterns), .. } if patterns.iter().all(Pattern::is_exact) => {
                    (&mut self.scopes, patterns.iter().map(Pattern::prefix).collect())
                }
                _ => {
                    change(&mut self.others);
                    continue;
                }
            };
            for name in names {
                let ids = map.entry_ref(name).or_default();
                change(ids);
                if ids.is_empty() {
                    map.remove(name);
                }
            }
        }
    }
}

fn all(names: &[String]) -> Vec<&str> {
    names.iter().map(String::as_str).collect()
}

fn first(names: &[String]) -> Vec<&str> {
    all(names.get(..1).unwrap_or_default())
}
