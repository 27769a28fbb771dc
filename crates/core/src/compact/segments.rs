//! Finds the hidden data in each segment of the log, and purges it one segment at a time.
//!
//! Invariant: a segment's old file stays authoritative until the manifest lists the new one, which
//! is complete and synced by then.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use roaring::{RoaringBitmap, RoaringTreemap};

use super::exchange;
use super::finished::key_of;
use super::join;
use super::retained::{LaterRecords, choose_retained};
use super::rewrite::{RemovalPlan, rewrite};
use super::{Compacted, Compaction, MacRenewal, Task};
use crate::chain::Hash;
use crate::error::{Error, Result};
use crate::format::purge_stubs::PURGE_STUB_BYTES;
use crate::format::record::is_stub;
use crate::fs::borrowing;
use crate::index::{Extent, IndexFile, Part};
use crate::log::{View, record_of};
use crate::maintenance;
use crate::positions::Positions;
use crate::progress::WorkCounter;
use crate::query::redaction_saves;
use crate::raw::{Purpose, RawStore};

/// Older releases kept a record for every purged event. Such a segment is rewritten to save space
/// if at least one in this many of its events is purged.
const OLD_RECORDS_RATIO: u64 = 8;

/// The pauses of a step that waits for the space of replaced files. An idle reader in another process
/// takes about a second to let go.
const FREEING_PAUSES: [Duration; 4] = [
    Duration::from_millis(20),
    Duration::from_millis(200),
    Duration::from_millis(800),
    Duration::from_secs(2),
];

/// Purges hidden events and redacted content from the log's files.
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
    // An earlier compaction may have been interrupted before it rebuilt the key index.
    let all_again = store.with_reserve(Purpose::Removal, || exchange::note_old_key_index(store))?;
    // On a full disk, no append will fill the active segment.
    if task.what != Compaction::Expired || exchange::compacting_writer(store)?.lacks_space() {
        let is_due = |view: &View, part: &Part| Ok(find(view, part, task)?.is_due());
        store.with_reserve(Purpose::Rewrite, || exchange::seal_if(store, is_due))?;
    }
    let (shared, mut sum) = (store.shared(), Compacted::default());
    // Hold no references to segments here, so that each old file's space is freed for the next
    // rewrite. Each segment is read twice: the old file to rewrite it, and the new one to index it.
    watch.add_total(2 * maintenance::with_view(shared, |view| due_bytes(view, task))?);
    let mut renewed = Positions::default();
    // Go from newest to oldest. A record is dropped only because a later segment retains one, so
    // that later record must exist first.
    let mut after = LaterSegments::default();
    let count = shared.layout().segments.len();
    for nth in (0..count).rev() {
        let purge = || purge_segment(store, nth, task, &after, watch);
        let purged = with_freed_space(store, sum.segments > 0, watch, purge)?;
        let is_again = all_again || purged.segments > 0;
        sum.segments += purged.segments;
        sum.events += purged.events;
        sum.bytes += purged.bytes;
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
    let renew = || exchange::renew_key_index(store, renewed.clone());
    with_freed_space(store, sum.segments > 0, watch, renew).map(|()| sum)
}

/// Rewrites the n-th segment, if it needs that.
fn purge_segment(
    store: &RawStore,
    nth: usize,
    task: Task<'_>,
    after: &LaterSegments,
    watch: &WorkCounter<'_>,
) -> Result<Compacted> {
    let shared = store.shared();
    // Retry if a deletion or an undelete changes the segment during the rewrite.
    while let Some((view, plan)) =
        maintenance::with_view(shared, |view| plan_segment(view, nth, task, after))?
    {
        let unlinked = borrowing(|| after.with(&plan.index, &plan.removed))?;
        let sources = slice::from_ref(&plan);
        let new = rewrite(shared, &view, sources, &unlinked, watch)?;
        if exchange::use_rewritten(store, sources, &view, &new, watch)? {
            let bytes = plan.index.segment().end().saturating_sub(new.end());
            return Ok(Compacted { events: plan.count, bytes, segments: 1, files_left: 0 });
        }
    }
    Ok(Compacted::default())
}

/// Runs a step with the reserve. If this compaction `has_replaced` files, it also waits for their
/// space, which is free only once every reader has let go of them.
pub(super) fn with_freed_space<T>(
    store: &RawStore,
    has_replaced: bool,
    watch: &WorkCounter<'_>,
    mut step: impl FnMut() -> Result<T>,
) -> Result<T> {
    let mut pauses = FREEING_PAUSES.iter().filter(|_| has_replaced && store.fs().may_fill());
    loop {
        let result = store.with_reserve(Purpose::Rewrite, &mut step);
        let (Err(Error::DiskFull { .. }), Some(pause)) = (&result, pauses.next()) else {
            return result;
        };
        watch.report()?;
        std::thread::sleep(*pause);
    }
}

/// The positions of an index.
pub(super) fn positions_of(index: &IndexFile) -> Positions {
    Positions::from_sorted(index.base()..index.base() + u64::from(index.count()))
}

/// What the segments after the current one have purged and retained.
#[derive(Debug, Default)]
pub(super) struct LaterSegments {
    /// Purged events whose links no event needs any more.
    unlinked: RoaringTreemap,
    retained: LaterRecords,
}

impl LaterSegments {
    /// Adds the preceding segment in its current state.
    pub(super) fn add(&mut self, view: &View, index: &Arc<IndexFile>) -> Result<()> {
        if !index.segment().header.is_compacted {
            return Ok(());
        }
        let removed = Part::File(Arc::clone(index)).removed()?;
        add_unlinked(&mut self.unlinked, index, &removed)?;
        self.retained.add(view, index)
    }

    pub(super) fn unlinked(&self) -> &RoaringTreemap {
        &self.unlinked
    }

    /// The events whose links are unneeded once `removed` is purged from the preceding segment.
    fn with(&self, index: &Arc<IndexFile>, removed: &RoaringBitmap) -> Result<RoaringTreemap> {
        let mut unlinked = self.unlinked.clone();
        add_unlinked(&mut unlinked, index, removed)?;
        Ok(unlinked)
    }
}

/// The events of a part that have data to purge, numbered from the start of the part.
#[derive(Debug, Default)]
struct PurgeableEvents {
    removed: RoaringBitmap,
    redacted: RoaringBitmap,
    /// Events that are already purged, but whose records hold more than necessary.
    oversized: RoaringBitmap,
    /// Whether the segment needs new MACs.
    is_renewed: bool,
}
impl PurgeableEvents {
    fn count(&self) -> u64 {
        self.removed.len() + self.redacted.len()
    }

    fn is_due(&self) -> bool {
        self.count() > 0 || !self.oversized.is_empty() || self.is_renewed
    }
}

fn find(view: &View, part: &Part, task: Task<'_>) -> Result<PurgeableEvents> {
    let is_renewed = task.renewed.includes(&part.segment().header);
    if task.renewed == MacRenewal::Legacy {
        return Ok(PurgeableEvents { is_renewed, ..PurgeableEvents::default() });
    }
    let all = 0..part.count();
    let before = part.removed()?;
    let left = u64::from(all.end) - before.len();
    let removed = purged_in(view, part, task)? - &before;
    let is_old = !part.segment().header.is_thinned
        && before.len() * OLD_RECORDS_RATIO >= u64::from(all.end).max(1);
    if task.what == Compaction::Expired {
        let is_worth_it = !removed.is_empty() && removed.len() * 2 >= left || is_old;
        let found = PurgeableEvents {
            removed,
            oversized: if is_old { before } else { RoaringBitmap::new() },
            ..PurgeableEvents::default()
        };
        return Ok(if is_worth_it { found } else { PurgeableEvents::default() });
    }
    let oversized = if is_old { before } else { revealing_records(view, part)? };
    let redacted = view.redacted_in(part) - &removed - part.removed()?;
    let redacted = unapplied(view, part, task, redacted)?;
    Ok(PurgeableEvents { removed, redacted, oversized, is_renewed })
}

/// The events among `redacted` whose records still have what a final redaction removes.
fn unapplied(
    view: &View,
    part: &Part,
    task: Task<'_>,
    mut redacted: RoaringBitmap,
) -> Result<RoaringBitmap> {
    if let Some(finals) = task.finals {
        let is_final = |local: &u32| {
            let position = part.base() + u64::from(*local);
            finals.redactions_of(position).eq(view.tombstones().redactions_of(position))
        };
        redacted = redacted.iter().filter(is_final).collect();
    }
    let finished = task.finished.filter(|_| !redacted.is_empty());
    let finished = finished.map(|finished| (finished, key_of(view, part, &redacted)));
    let mut found = RoaringBitmap::new();
    if finished.is_none_or(|(finished, key)| !finished.has(key)) {
        for local in redacted {
            found.extend(redaction_bytes(view, part, local)?.map(|_| local));
        }
    }
    if let Some((finished, key)) = finished.filter(|_| found.is_empty()) {
        finished.add(key);
    }
    Ok(found)
}

/// Purged or lost events that were deleted afterwards, and whose records still reveal a fact or
/// other names.
fn revealing_records(view: &View, part: &Part) -> Result<RoaringBitmap> {
    let erased =
        view.tombstones().erased.locals(&(part.base()..part.base() + u64::from(part.count())));
    let mut found = RoaringBitmap::new();
    for local in if erased.is_empty() { erased } else { erased & part.retained_records()? } {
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
        // Estimate record sizes from the index. Reading the log would take longer than the
        // compaction itself.
        let Extent { start, end, .. } = part.extent();
        let records = u64::from(part.count()) - part.purged()?.len();
        let stays = if view.protected_from().is_some() {
            size_of::<Hash>() as u64 + 1
        } else {
            PURGE_STUB_BYTES
        };
        let usual = (end - start) / records.max(1);
        for local in &(&found.removed | &found.oversized) {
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

/// Plans the rewrite of the n-th segment. Returns `None` if it needs none.
fn plan_segment(
    view: &View,
    nth: usize,
    task: Task<'_>,
    after: &LaterSegments,
) -> Result<Option<(View, RemovalPlan)>> {
    let Some(index) = index_of(view, nth) else { return Ok(None) };
    let found = find(view, &Part::File(Arc::clone(index)), task)?;
    if !found.is_due() {
        return Ok(None);
    }
    Ok(Some((view.clone(), build_plan(view, index, found, after)?)))
}

/// Plans the rewrite of a segment that is only being merged, so nothing new is purged.
pub(super) fn plan_merge(
    view: &View,
    index: &Arc<IndexFile>,
    after: &LaterSegments,
) -> Result<RemovalPlan> {
    build_plan(view, index, PurgeableEvents::default(), after)
}

fn build_plan(
    view: &View,
    index: &Arc<IndexFile>,
    found: PurgeableEvents,
    after: &LaterSegments,
) -> Result<RemovalPlan> {
    let (count, PurgeableEvents { removed, redacted, .. }) = (found.count(), found);
    let part = Part::File(Arc::clone(index));
    // Stubs of lost events are kept until they are deleted, because they show which states lack
    // events.
    let stubs = view.lost().locals(&(part.base()..part.base() + u64::from(part.count())));
    let removed = (removed | part.removed()?) - (stubs - part.purged()?);
    let retained = choose_retained(view, index, &removed, &after.retained)?;
    Ok(RemovalPlan { index: Arc::clone(index), removed, retained, redacted, count })
}

/// Adds the events whose successor in the same entity is purged. An entity's newest event is never
/// among them, so its link remains for the next append.
fn add_unlinked(
    unlinked: &mut RoaringTreemap,
    index: &Arc<IndexFile>,
    removed: &RoaringBitmap,
) -> Result<()> {
    if removed.is_empty() {
        return Ok(());
    }
    let part = Part::File(Arc::clone(index));
    let retained = part.retained_records()?;
    let position = |local: u32| index.base() + u64::from(local);
    index.each_history(|_, previous, locals, versions| {
        let mut before = previous;
        for (nth, local) in (0..).zip(locals) {
            if nth > 0 && versions.has_gap_before(nth) {
                // A gap in the versions means that events without a record lie between the previous
                // record and this one.
                unlinked.extend(before);
                let is_new = removed.contains(*local) && !retained.contains(*local);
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
