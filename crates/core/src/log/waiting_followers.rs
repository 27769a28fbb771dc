//! Finds out which waiting followers a new event may concern. Followers are registered under the
//! names in their filters. Each event is matched while it is indexed, when its names are at hand,
//! so its record need not be read again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use hashbrown::HashMap;
use parking_lot::Mutex;
use smallvec::SmallVec;

use crate::filter::{Filter, Pattern};
use crate::index::EventKeys;

/// The maximum number of matches to buffer until the followers collect them.
const MAX_FOUND: usize = 4096;

/// A short list of follower ids.
pub(crate) type FollowerIds = SmallVec<u32, 2>;

/// The followers that are waiting for new events, and the events that matched them.
#[derive(Debug, Default)]
pub(crate) struct WaitingFollowers {
    /// Whether any follower is waiting. If not, the writer skips the lock.
    is_any: AtomicBool,
    names: Mutex<FollowerIndex>,
}

/// Followers, indexed by a name that a matching event must have.
#[derive(Debug, Default)]
struct FollowerIndex {
    entities: FollowersByName,
    facts: FollowersByName,
    scopes: FollowersByName,
    tags: FollowersByName,
    /// Followers whose filters require no particular name. Every event may concern them.
    others: FollowerIds,
    /// Positions of events that were compared with the names.
    compared: Range<u64>,
    /// Compared events that followers may want.
    found: Vec<(u64, FollowerIds)>,
}

/// Followers, indexed by the exact value or a prefix of one event field.
#[derive(Debug, Default)]
struct FollowersByName {
    exact: HashMap<String, FollowerIds>,
    /// By the length of a prefix, so that a name is looked up once for each length.
    prefixes: BTreeMap<usize, HashMap<String, FollowerIds>>,
}

impl FollowersByName {
    fn add_followers_of(&self, name: &str, wanted: &mut FollowerIds) {
        if !self.exact.is_empty() {
            wanted.extend(self.exact.get(name).into_iter().flatten().copied());
        }
        for (length, followers) in
            self.prefixes.iter().take_while(|(length, _)| **length <= name.len())
        {
            let ids = name.get(..*length).and_then(|prefix| followers.get(prefix));
            wanted.extend(ids.into_iter().flatten().copied());
        }
    }

    fn change(&mut self, patterns: &[Pattern], change: &impl Fn(&mut FollowerIds)) {
        for pattern in patterns {
            let text = pattern.prefix();
            if pattern.is_exact() {
                change_entry(&mut self.exact, text, change);
                continue;
            }
            let followers = self.prefixes.entry(text.len()).or_default();
            change_entry(followers, text, change);
            if followers.is_empty() {
                self.prefixes.remove(&text.len());
            }
        }
    }
}

impl WaitingFollowers {
    /// Matches a newly indexed event against the waiting followers, if there are any.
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
        // A follower is listed once, however many of its filters have the same name.
        names.change(filters, |ids| {
            if ids.last() != Some(&id) {
                ids.push(id);
            }
        });
        // Events that were compared earlier may match the new follower, so discard those results.
        names.clear_all();
        self.is_any.store(true, Ordering::Relaxed);
    }

    /// Removes a follower. `is_last` means that no other follower is waiting.
    pub(crate) fn remove(&self, id: u32, filters: &[Filter], is_last: bool) {
        self.names.lock().change(filters, |ids| ids.retain(|other| *other != id));
        self.is_any.store(!is_last, Ordering::Relaxed);
    }

    /// Returns the first position at or after `position` that may concern followers, and their ids.
    /// The ids are `None` if the event there has not been compared yet.
    pub(crate) fn next_from(&self, position: u64) -> (u64, Option<FollowerIds>) {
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
    pub(crate) fn wanted_by(&self, event: &EventKeys<'_>) -> FollowerIds {
        self.names.lock().wanted_by(event)
    }
}

impl FollowerIndex {
    fn compare(&mut self, position: u64, event: &EventKeys<'_>) {
        if self.compared.end != position || self.found.len() == MAX_FOUND {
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

    fn wanted_by(&self, event: &EventKeys<'_>) -> FollowerIds {
        let mut wanted = self.others.clone();
        let mut add =
            |followers: &FollowersByName, name: &str| followers.add_followers_of(name, &mut wanted);
        add(&self.entities, event.entity);
        add(&self.facts, event.fact);
        add(&self.scopes, event.scope);
        event.tags.iter().for_each(|tag| add(&self.tags, tag));
        wanted
    }

    /// Applies `change` to every list in which a follower with these filters belongs. Each filter
    /// has one or more lists.
    fn change(&mut self, filters: &[Filter], change: impl Fn(&mut FollowerIds)) {
        if filters.is_empty() {
            change(&mut self.others);
        }
        for filter in filters {
            let is_exact = |patterns: &&[Pattern]| patterns.iter().all(Pattern::is_exact);
            let has_prefix =
                |patterns: &&[Pattern]| patterns.iter().all(|one| !one.prefix().is_empty());
            // Tenants share facts and tags, so the restrictions of their tokens are more selective.
            let within = filter.within.as_deref();
            let own_entities = within.and_then(|own| own.entity.as_deref()).filter(has_prefix);
            let own_scopes = within.and_then(|own| own.scope.as_deref()).filter(has_prefix);
            let first_tag = filter.tags_all.as_ref().map(|tags| tags.get(..1).unwrap_or_default());
            if let Some(patterns) = filter.entity.as_deref().filter(is_exact).or(own_entities) {
                self.entities.change(patterns, &change);
            } else if let Some(patterns) = own_scopes {
                self.scopes.change(patterns, &change);
            } else if let Some(tags) = first_tag.or(filter.tags_any.as_deref()) {
                for tag in tags {
                    change_entry(&mut self.tags.exact, tag, &change);
                }
            } else if let Some(patterns) = filter.fact.as_deref().filter(is_exact) {
                self.facts.change(patterns, &change);
            } else if let Some(patterns) = filter.scope.as_deref() {
                self.scopes.change(patterns, &change);
            } else if let Some(patterns) = filter.entity.as_deref() {
                self.entities.change(patterns, &change);
            } else {
                change(&mut self.others);
            }
        }
    }
}

fn change_entry(
    followers: &mut HashMap<String, FollowerIds>,
    name: &str,
    change: &impl Fn(&mut FollowerIds),
) {
    let ids = followers.entry_ref(name).or_default();
    change(ids);
    if ids.is_empty() {
        followers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::filter::Restriction;

    #[test]
    fn an_event_concerns_only_the_followers_of_its_tenant() {
        let mut names = FollowerIndex::default();
        let filters = ["a/*", "ab/*", "a/1", "ä*"].map(|entity| {
            let own =
                Arc::new(Restriction { entity: Some(vec![Pattern::entity(entity)]), scope: None });
            [Filter { fact: Some(vec!["placed".into()]), ..own.filter() }]
        });
        for (id, filter) in (0..).zip(&filters) {
            names.change(filter, |ids| ids.push(id));
        }
        assert!(names.others.is_empty() && names.facts.exact.is_empty());
        for (entity, expected) in [("a/1", &[2, 0][..]), ("ab/", &[1]), ("ää", &[3]), ("a", &[])]
        {
            let mut wanted = FollowerIds::new();
            names.entities.add_followers_of(entity, &mut wanted);
            assert_eq!(&wanted[..], expected);
        }
        for filter in &filters {
            names.change(filter, FollowerIds::clear);
        }
        assert!(names.entities.prefixes.is_empty());
    }
}
