//! Lists the names of a coordinate in bytewise order by merging the sorted names of the parts.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::Arc;
use std::vec::IntoIter;

use roaring::RoaringBitmap;

use super::hit::local_range;
use super::interrupt::Interrupt;
use super::redaction::redacts_tag;
use super::restricted::newest_within;
use crate::codec::{f64_at, u32_at};
use crate::error::Result;
use crate::filter::{Filter, Pattern, Restriction};
use crate::index::{Coordinate, CountedEvents, CountedName, NamePage, Part};
use crate::layouts::{batch_flag, list, name_row, packed};
use crate::log::View;
use crate::submission;

/// Names requested from all parts together.
const NAMES_AT_ONCE: usize = 4096;
/// Minimum number of names requested from one part.
const NAMES_OF_A_PART: usize = 16;

/// A listed name, with statistics about its visible events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedName {
    /// The name.
    pub name: String,
    /// Number of its events.
    pub events: u64,
    /// Version and position of an entity's newest event.
    pub newest: Option<(u64, u64)>,
}

/// Merges the parts' names. It holds only a few names of each part.
#[derive(Debug)]
pub(super) struct NameMerge {
    of: Coordinate,
    prefix: String,
    /// A min-heap of each part's next name, with the part's index and the name's event count in that
    /// part.
    next: BinaryHeap<Reverse<(String, usize, u64)>>,
    parts: Vec<PartNames>,
    at_once: usize,
    within: Option<Arc<Restriction>>,
    /// A longer prefix, which all streams within the restriction have.
    tenant_prefix: Option<String>,
    /// For each tag, the number of events that the indexes still count although the tag was redacted
    /// from them.
    redacted: HashMap<String, u64>,
}

/// The names of a part that come after its name in the heap.
#[derive(Debug)]
struct PartNames {
    names: IntoIter<CountedName>,
    exhausted: bool,
    /// The part's events within the restriction, if there is one.
    only: Option<RoaringBitmap>,
    /// Whether some of those events belong to metadata streams.
    has_metadata: bool,
}

impl NameMerge {
    /// Merges the names that start with `prefix` and come after `after`. `wanted` is the number
    /// that the caller needs.
    pub(super) fn new(
        view: &View,
        of: Coordinate,
        prefix: &str,
        after: Option<&str>,
        wanted: u64,
        within: Option<Arc<Restriction>>,
    ) -> Result<Self> {
        // Counts would silently omit lost events, so fail instead. Entities are still listed, because
        // they show what can still be read.
        if of != Coordinate::Entity
            && let Some(hole) = view.first_hole(0)
        {
            return Err(view.hole_error(hole));
        }
        let count = view.parts().len();
        let share = (NAMES_AT_ONCE / count.max(1)).max(NAMES_OF_A_PART);
        // Use the tenant's own prefix, to avoid iterating over other tenants' entities.
        let tenant = within.as_deref().filter(|_| of == Coordinate::Entity).and_then(|within| {
            let mut streams = within.streams().map(Pattern::prefix);
            let only = streams.next().filter(|only| only.starts_with(prefix))?;
            streams.next().is_none().then(|| (only.to_owned(), within.metadata_streams()))
        });
        let (tenant_prefix, metadata) = tenant.unzip();
        let metadata =
            metadata.map(|entity| [Filter { entity: Some(entity), ..Filter::default() }]);
        let part_names = |part: &Part| {
            let found =
                within.as_ref().map(|within| part.candidates(&[within.filter()], 0..part.count()));
            let only = found.transpose()?.map(|found| found.sure);
            let exhausted = only.as_ref().is_some_and(RoaringBitmap::is_empty);
            let has_metadata = match &metadata {
                Some(filter) => !part.candidates(filter, 0..part.count())?.sure.is_empty(),
                None => false,
            };
            Ok(PartNames { only, exhausted, has_metadata, names: IntoIter::default() })
        };
        let mut names = Self {
            of,
            prefix: prefix.to_owned(),
            tenant_prefix,
            next: BinaryHeap::new(),
            parts: view.parts().iter().map(part_names).collect::<Result<_>>()?,
            at_once: usize::try_from(wanted).map_or(share, |wanted| share.min(wanted.max(1))),
            within,
            redacted: HashMap::new(),
        };
        if of == Coordinate::Tag {
            names.count_redacted(view)?;
        }
        for part in 0..count {
            names.advance(view, part, after)?;
        }
        Ok(names)
    }

    fn count_redacted(&mut self, view: &View) -> Result<()> {
        for (part, PartNames { only, .. }) in view.parts().iter().zip(&self.parts) {
            for local in view.untagged_in(part) {
                let position = part.base() + u64::from(local);
                let is_outside = only.as_ref().is_some_and(|only| !only.contains(local));
                if is_outside || position >= view.end() || view.hides(position) {
                    continue;
                }
                view.with_record(position, |segment, record| {
                    for tag in record.tags() {
                        let tag = segment.string(tag)?;
                        let mut lists = view.tombstones().redactions_of(position);
                        if tag.starts_with(&self.prefix)
                            && lists.any(|fields| redacts_tag(segment, fields, &tag))
                        {
                            *self.redacted.entry(tag.into_owned()).or_default() += 1;
                        }
                    }
                    Ok(())
                })?;
            }
        }
        Ok(())
    }

    /// Returns the next name that has events in the view.
    pub(super) fn next(
        &mut self,
        view: &View,
        interrupt: &Interrupt,
    ) -> Result<Option<ListedName>> {
        while let Some(Reverse((name, part, mut events))) = self.next.pop() {
            interrupt.check()?;
            self.advance(view, part, Some(&name))?;
            let mut holders = vec![part];
            while let Some((part, more)) = self.pop_same(&name) {
                self.advance(view, part, Some(&name))?;
                holders.push(part);
                events += more;
            }
            events = events.saturating_sub(self.redacted.get(&name).copied().unwrap_or(0));
            if events == 0 {
                continue;
            }
            let newest = match self.of {
                Coordinate::Entity => newest(view, &name, holders, self.within.as_deref())?,
                _ => None,
            };
            return Ok(Some(ListedName { name, events, newest }));
        }
        Ok(None)
    }

    /// If the top of the heap has the same name, pops it and returns its part and event count.
    fn pop_same(&mut self, name: &str) -> Option<(usize, u64)> {
        let same = self.next.peek().is_some_and(|Reverse((other, ..))| other == name);
        if !same {
            return None;
        }
        self.next.pop().map(|Reverse((_, part, events))| (part, events))
    }

    /// Adds a part's next name to the heap. `after` is the one before it.
    fn advance(&mut self, view: &View, nth: usize, after: Option<&str>) -> Result<()> {
        let (Some(own), Some(part)) = (self.parts.get_mut(nth), view.parts().get(nth)) else {
            return Ok(());
        };
        let mut next = own.names.next();
        if next.is_none()
            && !own.exhausted
            && let Some(range) = local_range(view, nth, &(0..view.end()))
        {
            let counted =
                CountedEvents::new(part, range, &view.tombstones().hidden, own.only.as_ref());
            let prefix = self.tenant_prefix.as_ref().filter(|_| !own.has_metadata);
            let (of, prefix, limit) = (self.of, prefix.unwrap_or(&self.prefix), self.at_once);
            let names = part.names(&NamePage { of, prefix, after, limit }, &counted)?;
            own.exhausted = names.len() < limit;
            own.names = names.into_iter();
            next = own.names.next();
        }
        self.next.extend(next.map(|CountedName { name, events }| Reverse((name, nth, events))));
        Ok(())
    }
}

/// Version and position of an entity's newest visible event. `holders` are the parts that contain the
/// entity.
fn newest(
    view: &View,
    entity: &str,
    mut holders: Vec<usize>,
    within: Option<&Restriction>,
) -> Result<Option<(u64, u64)>> {
    holders.sort_unstable();
    for part in holders.into_iter().rev() {
        if let Some(index) = view.parts().get(part)
            && let Some(entry) = index.entity(entity)?
            && let Some(head) = view.newest_in(index, &entry)?
        {
            let head = newest_within(view, entity, head, within)?;
            return Ok(head.map(|head| (head.version, head.position)));
        }
    }
    Ok(None)
}

/// Packs the header of a list.
pub(super) fn list_header(count: usize, last: bool) -> [u8; list::BYTES] {
    let flags = if last { batch_flag::LAST } else { 0 };
    packed(&[(list::COUNT, &(count as u32).to_le_bytes()), (list::FLAGS, &flags.to_le_bytes())])
}

/// Packs a list of names.
pub(super) fn pack(rows: &[ListedName], last: bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(list::BYTES + rows.len() * 2 * name_row::BYTES);
    out.extend_from_slice(&list_header(rows.len(), last));
    let mut start = list::BYTES + rows.len() * name_row::BYTES;
    for ListedName { name, events, newest } in rows {
        let (version, position) =
            newest.map_or((-1.0, -1.0), |(version, position)| (version as f64, position as f64));
        out.extend_from_slice(&packed::<{ name_row::BYTES }>(&[
            (name_row::EVENTS, &(*events as f64).to_le_bytes()),
            (name_row::VERSION, &version.to_le_bytes()),
            (name_row::POSITION, &position.to_le_bytes()),
            (name_row::NAME_OFFSET, &(start as u32).to_le_bytes()),
            (name_row::NAME_LENGTH, &(name.len() as u32).to_le_bytes()),
        ]));
        start += name.len();
    }
    for ListedName { name, .. } in rows {
        out.extend_from_slice(name.as_bytes());
    }
    out
}

/// Reads a packed list of names.
pub fn unpack_names(list: &[u8]) -> Vec<ListedName> {
    let row = |nth: usize| {
        let row = list.get(list::BYTES + nth * name_row::BYTES..)?.get(..name_row::BYTES)?;
        let number = |at| submission::position(f64_at(row, at));
        let events = number(name_row::EVENTS)?;
        let newest = number(name_row::VERSION).zip(number(name_row::POSITION));
        let start = u32_at(row, name_row::NAME_OFFSET) as usize;
        let name = list.get(start..)?.get(..u32_at(row, name_row::NAME_LENGTH) as usize)?;
        Some(ListedName { name: String::from_utf8_lossy(name).into_owned(), events, newest })
    };
    (0..u32_at(list, list::COUNT) as usize).map_while(row).collect()
}
