//! Matches new events against waiting followers. Each event is checked once for all of them, so
//! followers that it does not match cost little, however many there are.
//!
//! Every follower waits for that check, so its work is limited. Beyond the limit, a follower that an
//! event may concern is woken unchecked. It then searches with its own read, in its caller's turn.

use hashbrown::HashMap;

use crate::error::Result;
use crate::filter::Filter;
use crate::index::keys_of;
use crate::log::{FollowerIds, View, WaitingFollowers};
use crate::query::matches_at;

/// Maximum number of records to check before releasing the lock for other threads.
const STEP_RECORDS: u32 = 256;
/// The work that one check may do, in bytes of records searched.
const CHECK_BYTES: usize = 8 << 20;
/// The work of evaluating a filter, and of comparing one name in it, in the same unit.
const FILTER_BYTES: usize = 128;
const NAME_BYTES: usize = 16;

/// The work of matching one event against a follower's filters.
#[derive(Debug, Clone, Copy)]
struct Cost {
    fixed: usize,
    /// The number of filters that search the event's content.
    searches: usize,
}

impl Cost {
    fn of(filters: &[Filter]) -> Self {
        let fixed = |filter: &Filter| {
            let lists = [&filter.entity, &filter.fact, &filter.scope];
            let names: usize = lists.into_iter().flatten().map(Vec::len).sum();
            FILTER_BYTES + NAME_BYTES * (names + filter.tags().count())
        };
        let searches = filters.iter().filter(|filter| filter.reads_content()).count();
        Self { fixed: filters.iter().map(fixed).sum(), searches }
    }

    /// Returns the work for one event. `length` caches the length of its record.
    fn at(self, view: &View, position: u64, length: &mut Option<usize>) -> Result<usize> {
        if self.searches > 0 && length.is_none() {
            *length = Some(view.record(position)?.bytes().len());
        }
        Ok(self.fixed + self.searches * length.unwrap_or(0))
    }
}

/// The position and filters of a waiting follower.
#[derive(Debug)]
struct Interest {
    /// The first position that the follower has not read yet.
    next: u64,
    filters: Vec<Filter>,
    cost: Cost,
}

/// All waiting followers of one listener, by id.
#[derive(Debug, Default)]
pub(crate) struct Interests {
    waiting: HashMap<u32, Interest>,
    /// The first position that has not been checked. It never decreases, because followers have already
    /// been told that nothing before it matches.
    next: u64,
    /// Followers that may have matching events and have not been reported yet.
    woken: Vec<u32>,
    /// The work that was called for since woken followers were last reported.
    work: usize,
}

impl Interests {
    /// Registers a follower that has read everything before `next`. Returns false, without registering
    /// it, if a matching event may already exist.
    pub(crate) fn add(
        &mut self,
        id: u32,
        next: u64,
        filters: &[Filter],
        view: &View,
        waiting_followers: &WaitingFollowers,
    ) -> Result<bool> {
        let (cost, mut work) = (Cost::of(filters), 0);
        for position in next..view.end() {
            if needs_reading(view, position) {
                return Ok(false);
            }
            work += cost.at(view, position, &mut None)?;
            if work > CHECK_BYTES || matches_at(view, position, filters)? {
                return Ok(false);
            }
        }
        // Another thread has already checked later events, and they would not be checked again for this
        // follower.
        if self.next > view.end() {
            return Ok(false);
        }
        if self.waiting.is_empty() {
            self.next = view.end();
        }
        waiting_followers.add(id, filters);
        self.waiting.insert(id, Interest { next: view.end(), filters: filters.to_vec(), cost });
        Ok(true)
    }

    pub(crate) fn remove(&mut self, id: u32, waiting_followers: &WaitingFollowers) {
        if let Some(interest) = self.waiting.remove(&id) {
            waiting_followers.remove(id, &interest.filters, self.waiting.is_empty());
        }
    }

    /// Skips all events before `end` if no follower is interested in any of them, and returns whether it
    /// did. This is the common case, and it does not read the log.
    pub(crate) fn skip_unwanted(&mut self, end: u64, waiting_followers: &WaitingFollowers) -> bool {
        let passes = self.woken.is_empty() && waiting_followers.has_none(&(self.next..end));
        if passes {
            self.next = self.next.max(end);
        }
        passes
    }

    /// Checks new events against the waiting followers. Returns false if it stopped early and must be
    /// called again.
    pub(crate) fn check_new_events(
        &mut self,
        view: &View,
        waiting_followers: &WaitingFollowers,
    ) -> Result<bool> {
        let mut read = 0;
        while !self.waiting.is_empty() {
            let (position, found) = waiting_followers.next_from(self.next);
            if position >= view.end() {
                break;
            }
            self.next = position;
            if read == STEP_RECORDS {
                return Ok(false);
            }
            read += 1;
            if needs_reading(view, position) {
                self.wake_all(waiting_followers);
                break;
            }
            let candidates = match found {
                // Beyond the limit, most of the followers that the writer has found are woken already.
                Some(ids) if self.work <= CHECK_BYTES => ids,
                _ => wanted_by(view, position, waiting_followers)?,
            };
            let mut length = None;
            for id in candidates {
                let Some(interest) = self.waiting.get(&id).filter(|one| one.next <= position)
                else {
                    continue;
                };
                self.work += interest.cost.at(view, position, &mut length)?;
                if self.work > CHECK_BYTES || matches_at(view, position, &interest.filters)? {
                    self.remove(id, waiting_followers);
                    self.woken.push(id);
                }
            }
            self.next += 1;
        }
        self.next = self.next.max(view.end());
        Ok(true)
    }

    /// Whether events before `end` were not checked yet.
    pub(crate) fn is_behind(&self, end: u64) -> bool {
        self.next < end
    }

    /// Wakes all followers. Used when the new events cannot be checked.
    pub(crate) fn wake_all(&mut self, waiting_followers: &WaitingFollowers) {
        let ids: Vec<u32> = self.waiting.keys().copied().collect();
        for id in ids {
            self.remove(id, waiting_followers);
            self.woken.push(id);
        }
    }

    /// Returns the position before which nothing matches the remaining followers, and takes the ids of
    /// the woken ones. They are sorted, because the order of a hash map differs from run to run.
    pub(crate) fn take_woken(&mut self) -> (u64, Vec<u32>) {
        self.work = 0;
        self.woken.sort_unstable();
        (self.next, std::mem::take(&mut self.woken))
    }
}

/// Whether an event must be left to the followers' own reads. A hidden event may have been purged, so
/// its record cannot be matched, and yet a follower may have to count it as missed.
fn needs_reading(view: &View, position: u64) -> bool {
    view.hides(position)
}

/// Reads an event's record, and returns the followers that it may match.
fn wanted_by(
    view: &View,
    position: u64,
    waiting_followers: &WaitingFollowers,
) -> Result<FollowerIds> {
    let mut ids = FollowerIds::new();
    let found = view.record(position)?;
    keys_of(found.segment, &found.parse()?, position, |event| {
        ids = waiting_followers.wanted_by(event);
    })?;
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AppendOptions, NewEvent, Pattern, Store, StoreOptions};

    /// Appends an event, and returns the log as it is then.
    fn append(store: &Store, entity: &str) -> View {
        let event = NewEvent { entity, fact: "f", ..NewEvent::default() };
        store.append(&[event], &AppendOptions::default()).unwrap();
        store.raw.shared().view()
    }

    #[test]
    fn a_follower_that_comes_late_misses_nothing_that_was_looked_at_meanwhile() {
        let store = Store::memory(StoreOptions::default()).unwrap();
        let listener = store.raw.shared().listeners.add();
        let (waiting_followers, mut interests) =
            (&listener.waiting_followers, Interests::default());
        let wanted = [Filter { entity: Some(vec![Pattern::entity("b")]), ..Filter::default() }];
        for others_wait in [true, false] {
            let before = append(&store, "a");
            assert!(interests.add(1, before.end(), &[], &before, waiting_followers).unwrap());
            let after = append(&store, "b");
            assert!(interests.check_new_events(&after, waiting_followers).unwrap());
            assert_eq!(interests.take_woken(), (after.end(), vec![1]));
            if others_wait {
                assert!(interests.add(1, after.end(), &[], &after, waiting_followers).unwrap());
            }
            // The second follower registers with a view taken before its event was appended.
            assert!(!interests.add(2, before.end(), &wanted, &before, waiting_followers).unwrap());
            assert!(interests.check_new_events(&before, waiting_followers).unwrap());
            assert_eq!(interests.take_woken(), (after.end(), vec![]));
            interests.remove(1, waiting_followers);
        }
    }
}
