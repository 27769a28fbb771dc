//! Finds the first few events of an entity wildcard by checking records in reading order.
//!
//! An index lists events by entity, so it has to visit every matching entity before it knows which events come
//! first. If those entities are common, the next few records have the answer. If they are rare, the index is
//! quicker. A probe does not guess which is true: it may cost half as much as the index would, and stops
//! much sooner if it finds too few matches to finish within that.

use super::hit::matches_parsed;
use crate::error::Result;
use crate::filter::{Filter, Pattern};
use crate::format::record::KeptContent;
use crate::index::{LocalList, Part, Unsearched};
use crate::log::{View, record_of};

/// The cost of checking a record, apart from its bytes, in the unit of [`Part::wildcard_cost`].
const RECORD_COST: usize = 40;
/// The bytes of log that can be checked or passed over for a cost of 1.
const BYTES_PER_COST: usize = 16;
/// Passing over more bytes than these costs no more, because their pages are not read.
const PAGE_BYTES: usize = 4096;
/// A probe may spend one part in this many of its budget without a match. Each match releases a share of the rest.
const ADVANCE_PARTS: usize = 16;
/// The factor by which each further group of candidates is larger.
const GROUP_GROWTH: u32 = 4;

/// A probe of one part.
pub(super) struct Probe<'a> {
    pub(super) view: &'a View,
    pub(super) part: &'a Part,
    pub(super) filters: &'a [Filter],
    /// Counts the records that were read and did not match.
    pub(super) rejected: &'a mut u64,
}

impl Probe<'_> {
    /// Returns the next `wanted` matches, or all that are left, in ascending order, and removes the events
    /// that it has examined from `unsearched`. Returns `None` if the index has to answer instead.
    pub(super) fn run(
        &mut self,
        unsearched: &mut Unsearched,
        wanted: u32,
        index_cost: usize,
    ) -> Option<LocalList> {
        if self.part.segment().may_be_cold() {
            return None;
        }
        // A record that cannot be read may be of another entity, and must not fail the query then.
        let (mut hits, rest) = self.within(index_cost / 2, unsearched.clone(), wanted).ok()??;
        *unsearched = rest;
        hits.sort_unstable();
        Some(hits)
    }

    fn within(
        &mut self,
        budget: usize,
        mut rest: Unsearched,
        wanted: u32,
    ) -> Result<Option<(LocalList, Unsearched)>> {
        let (view, part) = (self.view, self.part);
        let extent = part.extent();
        let record_bytes = ((extent.end - extent.start) / u64::from(part.count().max(1))) as usize;
        let cost_after = |skipped: usize| {
            RECORD_COST + (record_bytes + (skipped * record_bytes).min(PAGE_BYTES)) / BYTES_PER_COST
        };
        if rest.range.len().min(wanted as usize) * cost_after(0) > budget {
            return Ok(None);
        }
        let wider: Vec<Filter> = self.filters.iter().map(without_wildcards).collect();
        let (mut hits, mut spent, mut group) = (LocalList::new(), 0, wanted);
        let advance = budget / ADVANCE_PARTS;
        let share = (budget - advance).div_ceil(wanted as usize);
        let mut ahead = rest.clone();
        while !ahead.is_empty() {
            let mut candidates = part.first_by_names(&wider, &mut ahead, group)?.into_iter();
            while let Some(local) =
                if rest.backwards { candidates.next_back() } else { candidates.next() }
            {
                spent += cost_after(rest.pass(local) - 1);
                let position = part.base() + u64::from(local);
                if spent > advance + share * hits.len() {
                    return Ok(None);
                }
                if view.hides(position) {
                    continue;
                }
                let found = record_of(part, local)?;
                let record = found.parse()?;
                // Only the index knows which patterns a purged event matches.
                if record.kept == KeptContent::RetainedRecord {
                    return Ok(None);
                }
                let stored = (found.segment, found.bytes(), &record);
                if !matches_parsed(view, position, stored, self.filters)? {
                    *self.rejected += 1;
                    continue;
                }
                hits.push(local);
                if hits.len() == wanted as usize {
                    return Ok(Some((hits, rest)));
                }
            }
            group = group.saturating_mul(GROUP_GROWTH);
        }
        Ok(Some((hits, ahead)))
    }
}

/// A filter that matches at least the same events, and needs no search among the names of entities.
fn without_wildcards(filter: &Filter) -> Filter {
    let mut wider = Filter { within: None, ..filter.clone() };
    wider.entity.take_if(|patterns| !patterns.iter().all(Pattern::is_exact));
    wider
}
