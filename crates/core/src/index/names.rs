//! Lists the names of a part in bytewise order, each with the number of its events.

use std::cell::OnceCell;
use std::collections::BinaryHeap;
use std::ops::Range;

use roaring::RoaringBitmap;

use super::hash::is_placeholder;
use super::header::Sections;
use super::intersect::{self, AnyOf, Set};
use super::table::TableRanges;
use super::tail::Entries;
use super::{IndexFile, Part, Tail, set};
use crate::error::Result;
use crate::name_map::NameMap;
use crate::positions::Positions;

/// A coordinate of events that has names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coordinate {
    /// What an event is about.
    Entity,
    /// What happened.
    Fact,
    /// The scope that the event belongs to.
    Scope,
    /// The event's tags.
    Tag,
}

/// A request for one page of a part's names.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NamePage<'a> {
    pub(crate) of: Coordinate,
    /// Only names with this prefix are returned.
    pub(crate) prefix: &'a str,
    /// Only names that sort after this one are returned.
    pub(crate) after: Option<&'a str>,
    /// Maximum number of names to return.
    pub(crate) limit: usize,
}

/// A name, and the number of events that have it.
#[derive(Debug)]
pub(crate) struct CountedName {
    pub(crate) name: String,
    pub(crate) events: u64,
}

/// Selects which of a part's events count towards the totals of its names.
#[derive(Debug)]
pub(crate) struct CountedEvents<'a> {
    /// Local numbers.
    range: Range<u32>,
    base: u64,
    /// Positions that do not count.
    hidden: &'a Positions,
    /// The only events that count, in a restricted read.
    only: Option<&'a RoaringBitmap>,
    /// Whether every event of a file counts.
    is_all: bool,
    /// The hidden events as local numbers, computed when a large set first needs them.
    hidden_here: OnceCell<RoaringBitmap>,
}

impl<'a> CountedEvents<'a> {
    pub(crate) fn new(
        part: &Part,
        range: Range<u32>,
        hidden: &'a Positions,
        only: Option<&'a RoaringBitmap>,
    ) -> Self {
        let base = part.base();
        let positions = base + u64::from(range.start)..base + u64::from(range.end);
        let is_all = only.is_none() && range == (0..part.count()) && hidden.count(positions) == 0;
        Self { range, base, hidden, only, is_all, hidden_here: OnceCell::new() }
    }

    /// Number of these events that count.
    fn among(&self, locals: impl Iterator<Item = u32>) -> u64 {
        let counts = |local: &u32| {
            self.range.contains(local)
                && self.only.is_none_or(|only| only.contains(*local))
                && !self.hidden.contains(self.base + u64::from(*local))
        };
        locals.filter(counts).count() as u64
    }

    /// Counts the selected events in a stored set.
    fn of_set(&self, value: &[u8]) -> u64 {
        match set::stored(value) {
            Set::StoredBitmap(stored) if self.is_all => stored.len(),
            Set::InMemory(held) if self.is_all => held.len(),
            Set::InMemory(held) => self.among(held.iter()),
            stored => {
                let hidden = self.hidden_here.get_or_init(|| {
                    let end = self.base + u64::from(self.range.end);
                    self.hidden.locals(&(self.base..end))
                });
                let mut all = AnyOf::default();
                all.push(stored);
                let mut sets = vec![all];
                sets.extend(self.only.cloned().map(AnyOf::from));
                let all = intersect::count(&sets, self.range.clone());
                sets.push(hidden.clone().into());
                all - intersect::count(&sets, self.range.clone())
            }
        }
    }
}

impl Sections {
    pub(super) fn table_of(&self, of: Coordinate) -> &TableRanges {
        match of {
            Coordinate::Entity => &self.entities,
            Coordinate::Fact => &self.facts,
            Coordinate::Scope => &self.scopes,
            Coordinate::Tag => &self.tags,
        }
    }
}

impl IndexFile {
    pub(super) fn names(
        &self,
        page: &NamePage<'_>,
        counted: &CountedEvents<'_>,
    ) -> Result<Vec<CountedName>> {
        let NamePage { of, prefix, after, limit } = *page;
        let table = self.table(|sections| sections.table_of(of))?;
        let start = after.filter(|after| *after > prefix).unwrap_or(prefix);
        let mut cursor = table.from(start.as_bytes())?;
        let mut names = Vec::new();
        while let Some(entry) = cursor.next()?.filter(|_| names.len() < limit) {
            if !entry.name.starts_with(prefix.as_bytes()) {
                break;
            }
            let is_before = after.is_some_and(|after| entry.name <= after.as_bytes());
            if is_before || of == Coordinate::Entity && is_placeholder(entry.name) {
                continue;
            }
            let events = match of {
                Coordinate::Entity => {
                    let (entity, locals, _) = self.entity_of(&entry)?;
                    let count = u64::from(entity.count);
                    if counted.is_all { count } else { counted.among(self.locals(locals)) }
                }
                _ => counted.of_set(entry.value),
            };
            names.push(CountedName {
                name: String::from_utf8_lossy(entry.name).into_owned(),
                events,
            });
        }
        Ok(names)
    }
}

impl Tail {
    pub(super) fn names(
        &self,
        page: &NamePage<'_>,
        counted: &CountedEvents<'_>,
    ) -> Vec<CountedName> {
        let entries = self.entries.read();
        let Entries { entities, facts, scopes, tags, .. } = &*entries;
        match page.of {
            Coordinate::Entity => {
                lowest(entities, page, |entity| counted.among(entity.postings.iter().copied()))
            }
            Coordinate::Fact => lowest(facts, page, |set| counted.among(set.iter())),
            Coordinate::Scope => lowest(scopes, page, |set| counted.among(set.iter())),
            Coordinate::Tag => lowest(tags, page, |set| counted.among(set.iter())),
        }
    }

    /// The names of all entities, unsorted.
    pub(crate) fn entities(&self) -> Vec<String> {
        let entries = self.entries.read();
        let names = entries.entities.iter().map(|(name, _)| name);
        names.filter(|name| !is_placeholder(name.as_bytes())).map(str::to_owned).collect()
    }
}

/// The first names of a page, in order.
fn lowest<T>(
    names: &NameMap<T>,
    &NamePage { of, prefix, after, limit }: &NamePage<'_>,
    count: impl Fn(&T) -> u64,
) -> Vec<CountedName> {
    let is_wanted = |name: &str| {
        name.starts_with(prefix)
            && after.is_none_or(|after| name > after)
            && !(of == Coordinate::Entity && is_placeholder(name.as_bytes()))
    };
    let mut lowest = BinaryHeap::new();
    for (nth, (name, _)) in (0..).zip(names.iter()).filter(|(_, (name, _))| is_wanted(name)) {
        if lowest.len() < limit {
            lowest.push((name, nth));
        } else if let Some(mut highest) = lowest.peek_mut()
            && name < highest.0
        {
            *highest = (name, nth);
        }
    }
    let counted = |(name, nth): (&str, u32)| CountedName {
        name: name.to_owned(),
        events: names.get(nth).map_or(0, &count),
    };
    lowest.into_sorted_vec().into_iter().map(counted).collect()
}
