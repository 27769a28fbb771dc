//! Removes what readers do not see from the segments of the log, one segment after the other.
//!
//! Invariant: the old file of a segment counts until the manifest lists the new one, which is complete and
//! synced by then.

use std::slice;
use std::sync::Arc;

use roaring::{RoaringBitmap, RoaringTreemap};

use super::exchange;
use super::join;
use super::places::{Later, places};
use super::rewrite::{RemovalPlan, rewrite};
use super::{Compacted, Compaction, Renewed, Task};
use crate::chain::Hash;
use crate::error::{Error, Result};
use crate::format::purge_stubs::PURGE_STUB_BYTES;
use crate::format::record::is_stub;
use crate::index::{Extent, IndexFile, Part};
use crate::log::{TombstoneSet, View, record_of};
use crate::maintenance;
use crate::positions::Positions;
use crate::progress::WorkCounter;
use crate::query::redaction_saves;
use crate::raw::RawStore;

/// A segment with purged events of an older version is written again if at least one in so many of its events
/// is one. They take more space than they need.
const OLD_PLACES: u64 = 8;

/// Removes the events that readers do not see, and redacted content, from the log's files.
pub(super) fn compact(
    store: &RawStore,
    task: Task<'_>,
    dry_run: bool,
    watch: &WorkCounter<'_>,
) -> Result<Compacted> {
    let find_all = |view: &View| estimate(view, task);
    let estimated = maintenance::with_view(store.shared(), find_all)?;
    let is_done = estimated.segments == 0
        && !exchange::has_old_key_index(store)?
        && join::next(&store.shared().layout(), store.options()).is_none();
    if dry_run || is_done {
        return Ok(estimated);
    }
    // An earlier compaction may have ended before it made the key index again.
    let all_again = exchange::note_old_key_index(store)?;
    if task.what != Compaction::Expired {
        exchange::seal_if(store, |view, part| Ok(find(view, part, task)?.is_due()))?;
    }
    let (shared, mut sum) = (store.shared(), Compacted::default());
    // The segments are not kept, because the space of their files is needed for the next ones. Each is
    // read twice: the old file, and the new one for its index.
    watch.add_total(2 * maintenance::with_view(shared, |view| due_bytes(view, task))?);
    let mut renewed = Positions::default();
    // The newest segment comes first, so that at any time there is what an event was removed for.
    let mut after = After::default();
    let count = shared.layout().segments.len();
    for nth in (0..count).rev() {
        let mut is_again = all_again;
        // Something of it may be seen again or hidden while it is written. Then it is done again.
        while let Some((view, excess)) =
            maintenance::with_view(shared, |view| excess_of(view, nth, task, &after))?
        {
            let unlinked = after.with(&excess.index, &excess.removed)?;
            let sources = slice::from_ref(&excess);
            let new = rewrite(shared, &view, sources, &unlinked, watch)?;
            if exchange::use_rewritten(store, sources, &view, &new, watch)? {
                sum.segments += 1;
                sum.events += excess.count;
                sum.bytes += excess.index.segment().end().saturating_sub(new.end());
                is_again = true;
                break;
            }
        }
        maintenance::with_view(shared, |view| {
            let Some(index) = index_of(view, nth) else { return Ok(()) };
            if is_again && index.segment().header.is_compacted {
                renewed.add(&positions_of(index));
            }
            after.add(view, index)
        })?;
        watch.report()?;
    }
    let joined = join::join_all(store, &mut renewed, watch)?;
    sum.segments += joined.segments;
    sum.bytes += joined.bytes;
    exchange::renew_key_index(store, renewed)?;
    Ok(sum)
}

/// The positions of an index.
pub(super) fn positions_of(index: &IndexFile) -> Positions {
    Positions::from_sorted(index.base()..index.base() + u64::from(index.count()))
}

/// What is known of the purged events of later segments.
#[derive(Debug, Default)]
pub(super) struct After {
    /// Purged events whose links no event needs any more.
    unlinked: RoaringTreemap,
    places: Later,
}

impl After {
    /// Adds those of the segment before, as it is now.
    pub(super) fn add(&mut self, view: &View, index: &Arc<IndexFile>) -> Result<()> {
        if !index.segment().header.is_compacted {
            return Ok(());
        }
        let removed = Part::File(Arc::clone(index)).removed()?;
        add_unlinked(&mut self.unlinked, index, &removed)?;
        self.places.add(view, index)
    }

    pub(super) fn unlinked(&self) -> &RoaringTreemap {
        &self.unlinked
    }

    /// The purged events without links, when these are removed from the segment before.
    fn with(&self, index: &Arc<IndexFile>, removed: &RoaringBitmap) -> Result<RoaringTreemap> {
        let mut unlinked = self.unlinked.clone();
        add_unlinked(&mut unlinked, index, removed)?;
        Ok(unlinked)
    }
}

/// The events of a part that have something to be removed, in local numbers.
#[derive(Debug, Default)]
struct Found {
    removed: RoaringBitmap,
    redacted: RoaringBitmap,
    /// Events that were removed, and of which the file has more than it needs.
    rests: RoaringBitmap,
    /// Whether the segment is to get other MACs.
    is_renewed: bool,
}
impl Found {
    fn count(&self) -> u64 {
        self.removed.len() + self.redacted.len()
    }

    fn is_due(&self) -> bool {
        self.count() > 0 || !self.rests.is_empty() || self.is_renewed
    }
}

fn find(view: &View, part: &Part, task: Task<'_>) -> Result<Found> {
    let is_renewed = task.renewed.includes(&part.segment().header);
    if task.renewed == Renewed::Legacy {
        return Ok(Found { is_renewed, ..Found::default() });
    }
    let all = 0..part.count();
    let before = part.removed()?;
    let left = u64::from(all.end) - before.len();
    let removed = purged_in(view, part, task)? - &before;
    let is_old =
        !part.segment().header.is_thinned && before.len() * OLD_PLACES >= u64::from(all.end).max(1);
    if task.what == Compaction::Expired {
        let is_worth_it = !removed.is_empty() && removed.len() * 2 >= left || is_old;
        let found = Found {
            removed,
            rests: if is_old { before } else { RoaringBitmap::new() },
            ..Found::default()
        };
        return Ok(if is_worth_it { found } else { Found::default() });
    }
    let rests = if is_old { before } else { telling_too_much(view, part)? };
    let mut redacted = RoaringBitmap::new();
    for local in view.redacted_in(part) - &removed - part.removed()? {
        let position = part.base() + u64::from(local);
        let is_final = |finals: &TombstoneSet| {
            finals.redactions_of(position).eq(view.tombstones().redactions_of(position))
        };
        if task.finals.is_none_or(is_final) && redaction_bytes(view, part, local)?.is_some() {
            redacted.insert(local);
        }
    }
    Ok(Found { removed, redacted, rests, is_renewed })
}

/// Purged events that somebody has deleted since, and that still name their facts, or are stubs with all their names.
fn telling_too_much(view: &View, part: &Part) -> Result<RoaringBitmap> {
    let erased =
        view.tombstones().erased.locals(&(part.base()..part.base() + u64::from(part.count())));
    let mut found = RoaringBitmap::new();
    for local in if erased.is_empty() { erased } else { erased & part.places()? } {
        let record = record_of(part, local)?;
        if record.parse()?.fact != 0 || is_stub(record.bytes()) {
            found.insert(local);
        }
    }
    Ok(found)
}

/// The events of a part that are to be removed, or were removed already.
fn purged_in(view: &View, part: &Part, task: Task<'_>) -> Result<RoaringBitmap> {
    let all = 0..part.count();
    let positions = part.base()..part.base() + u64::from(all.end);
    let mut deleted = match (task.what, task.finals) {
        (Compaction::Expired, _) => return Ok(view.expired_in(part, &all)),
        (_, None) => view.hidden_in(part, &all),
        (_, Some(finals)) => finals.hidden.locals(&positions),
    };
    for address in view.tombstones().decisions().skip(task.deletion_epoch) {
        let (_, later) = view.tombstone_at(address)?;
        if later.removal.hides() {
            deleted -= later.positions.locals(&positions);
        }
    }
    Ok(deleted | view.expired_in(part, &all))
}

/// Bytes that a redaction saves in an event's record; `None` if it changes nothing there.
fn redaction_bytes(view: &View, part: &Part, local: u32) -> Result<Option<u64>> {
    let found = record_of(part, local)?;
    let position = part.base() + u64::from(local);
    redaction_saves(view, found.segment, position, found.bytes(), &found.parse()?)
}

/// Estimates the work to be done.
fn estimate(view: &View, task: Task<'_>) -> Result<Compacted> {
    let mut sum = Compacted::default();
    let mut last = None;
    for part in view.parts() {
        let found = find(view, part, task)?;
        if !found.is_due() {
            continue;
        }
        let segment = part.segment();
        sum.segments += u64::from(last.replace(segment.serial) != Some(segment.serial));
        sum.events += found.count();
        // The index records roughly where each event ends. Reading the log would take longer than the
        // compaction.
        let Extent { start, end, .. } = part.extent();
        let records = u64::from(part.count()) - part.purged()?.len();
        let stays = if view.protected_from().is_some() {
            size_of::<Hash>() as u64 + 1
        } else {
            PURGE_STUB_BYTES
        };
        let usual = (end - start) / records.max(1);
        for local in &(&found.removed | &found.rests) {
            let start = part.offset(local)?;
            let length =
                start.zip(part.offset(local + 1)?).map_or(usual, |(at, end)| (end - at).into());
            sum.bytes += length.saturating_sub(stays);
        }
        for local in &found.redacted {
            sum.bytes += redaction_bytes(view, part, local)?.unwrap_or(0);
        }
    }
    Ok(sum)
}

/// Bytes of the sealed segments that have something to be removed.
fn due_bytes(view: &View, task: Task<'_>) -> Result<u64> {
    let mut due = 0;
    for index in view.parts().iter().filter_map(whole_index) {
        if find(view, &Part::File(Arc::clone(index)), task)?.is_due() {
            due += index.segment().end();
        }
    }
    Ok(due)
}

/// The index of a sealed segment. One without an index waits for the next compaction.
fn whole_index(part: &Part) -> Option<&Arc<IndexFile>> {
    match part {
        Part::File(file) if file.is_of_whole_segment() && file.segment().is_sealed() => Some(file),
        _ => None,
    }
}

/// The index of the n-th segment, if that is sealed.
pub(super) fn index_of(view: &View, nth: usize) -> Option<&Arc<IndexFile>> {
    let number = view.segments().get(nth)?.header.number;
    let mut indexes = view.parts().iter().filter_map(whole_index);
    indexes.find(|index| index.segment().header.number == number)
}

/// Finds the events to remove from the n-th segment, in a view; `None` if there are none.
fn excess_of(
    view: &View,
    nth: usize,
    task: Task<'_>,
    after: &After,
) -> Result<Option<(View, RemovalPlan)>> {
    let Some(index) = index_of(view, nth) else { return Ok(None) };
    let found = find(view, &Part::File(Arc::clone(index)), task)?;
    if !found.is_due() {
        return Ok(None);
    }
    Ok(Some((view.clone(), excess_with(view, index, found, after)?)))
}

/// What is to be removed from a segment when it is written again for another reason.
pub(super) fn excess_before(
    view: &View,
    index: &Arc<IndexFile>,
    after: &After,
) -> Result<RemovalPlan> {
    excess_with(view, index, Found::default(), after)
}

fn excess_with(
    view: &View,
    index: &Arc<IndexFile>,
    found: Found,
    after: &After,
) -> Result<RemovalPlan> {
    let (count, Found { removed, redacted, .. }) = (found.count(), found);
    let part = Part::File(Arc::clone(index));
    // Stubs stay as they are until they are deleted: they show which states lack events.
    let stubs = view.lost().locals(&(part.base()..part.base() + u64::from(part.count())));
    let removed = (removed | part.removed()?) - (stubs - part.purged()?);
    let places = places(view, index, &removed, &after.places)?;
    Ok(RemovalPlan { index: Arc::clone(index), removed, places, redacted, count })
}

/// Adds the events that are followed by a removed one of their entity. The newest event of an entity is
/// never among them, so its link stays for the one to come.
fn add_unlinked(
    unlinked: &mut RoaringTreemap,
    index: &Arc<IndexFile>,
    removed: &RoaringBitmap,
) -> Result<()> {
    if removed.is_empty() {
        return Ok(());
    }
    let part = Part::File(Arc::clone(index));
    let places = part.places()?;
    let position = |local: u32| index.base() + u64::from(local);
    index.each_history(|_, previous, locals, versions| {
        let mut before = previous;
        for (nth, local) in (0..).zip(locals) {
            if nth > 0 && versions.has_gap_before(nth) {
                // An event without a record follows the one before, and is followed by this one.
                unlinked.extend(before);
                let is_new = removed.contains(*local) && !places.contains(*local);
                let back = |local| Ok::<_, Error>(record_of(&part, local)?.parse()?.back);
                before =
                    is_new.then(|| back(*local)).transpose()?.map(|back| position(*local) - back);
            }
            if removed.contains(*local) {
                unlinked.extend(before);
            }
            before = Some(position(*local));
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::progress::Unobserved;
    use crate::query::{ReadSpec, Subject};
    use crate::{AppendOptions, NewEvent, Removal, Store, StoreOptions, SubmissionBuilder};

    #[test]
    fn a_removed_event_keeps_its_fact_while_nothing_but_a_retention_rule_hides_it() {
        let store = Store::memory(StoreOptions::default()).unwrap();
        for (entity, fact) in [("a", "went"), ("b", "paid"), ("c", "came")] {
            let event = NewEvent { entity, fact, ..NewEvent::default() };
            store.append(&[event], &AppendOptions::default()).unwrap();
        }
        let delete = |entity: &str, removal: &Removal| {
            let mut nothing = SubmissionBuilder::new();
            nothing.push(0, &[], &AppendOptions::default());
            let events = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
            store.delete(&events, removal, nothing.finish()).unwrap();
        };
        let compact = || store.compact(Compaction::All, false, &Unobserved).unwrap().events;
        let facts = || {
            let fact = |position| store.raw.with_view(|view| view.fact_at(position)).unwrap();
            [0, 1, 2].map(fact)
        };
        let known = |fact: &str| Some(fact.to_owned());
        delete("a", &Removal::Expire("old".to_owned()));
        delete("b", &Removal::Delete);
        assert_eq!(compact(), 2);
        assert_eq!(facts(), [known("went"), None, known("came")]);
        delete("a", &Removal::Delete);
        assert_eq!(compact(), 0, "nothing that was to be seen");
        assert_eq!(facts(), [None, None, known("came")]);
        assert_eq!(compact(), 0);
    }
}
