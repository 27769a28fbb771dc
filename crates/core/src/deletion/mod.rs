//! Deletion, redaction and retention. The log is append-only, so events are removed in two stages:
//! a tombstone hides them from readers at once, and a later compaction purges them from the files.
//! This module computes the tombstones, including those that undo a deletion.
//!
//! A tombstone stores positions instead of a filter, so what it hides never depends on how a later
//! release interprets that filter.
//!
//! A *decision* is the tombstone of a delete, redact or undelete call. The number of decisions is
//! the deletion epoch. Tombstones of retention rules are not decisions: their events have
//! *expired*, and snapshots that contain them stay valid.

mod at_risk;
mod emptied;
mod expired;
mod expiry;
mod lost;
mod touched;
mod uncounted;

use hashbrown::HashSet;
use roaring::RoaringBitmap;

use crate::error::{Argument, Error, Result};
use crate::filter::{Filter, Pattern};
use crate::format::record::KeptContent;
use crate::format::tombstone::{Field, Removal, Tombstone};
use crate::fs::borrowing;
use crate::index::Part;
pub use crate::log::StateNeeds;
use crate::log::{ExpiryRule, RecordPrefix, TombstoneSet, View, outline_of};
use crate::positions::Positions;
use crate::query::{Subject, has_content, has_fields, purged_from_files};

pub use at_risk::AtRisk;
pub(crate) use at_risk::{at_risk, changed_by};
pub(crate) use emptied::EmptyEntities;
pub(crate) use expired::newest_needed;
pub use expiry::{Age, EventRef, Expiry, NeededEvents, Retention};
pub(crate) use lost::newest_lost;
pub(crate) use touched::AffectedEvents;
pub(crate) use uncounted::count_uncounted;

/// Number of events to process between two cancellation checks.
const CANCEL_CHECK_EVENTS: u64 = 1 << 12;
/// If more than one in this many events of a part are looked up, it is faster to get their entities
/// from the index than from the records.
const DENSE: u64 = 32;

/// A cancellation check, called between steps of long work. Returning an error aborts the work.
pub(crate) type CancelCheck<'a> = &'a dyn Fn() -> Result<()>;

/// Rejects a deletion that selects every event. To start afresh, create a new store instead.
pub(crate) fn refuse_everything(subject: &Subject) -> Result<()> {
    let is_everything = match subject {
        Subject::Query(filters) => filters.is_empty() || filters.iter().any(matches_everything),
        Subject::Stream(_) => false,
        _ => true,
    };
    if is_everything {
        let reason = "matches every event: narrow the filter, or remove the store's directory";
        return Err(Error::invalid(Argument::Hidden, reason));
    }
    Ok(())
}

fn matches_everything(filter: &Filter) -> bool {
    let names = [&filter.entity, &filter.fact, &filter.scope];
    let rest = Filter { entity: None, fact: None, scope: None, ..filter.clone() };
    rest == Filter::default()
        && names.into_iter().flatten().all(|names| names.iter().any(Pattern::matches_all))
}

/// Computes the tombstone that deletes, redacts or expires the events at `positions`, which a read
/// of `subject` found. Some of them may be hidden already.
pub(crate) fn remove(
    view: &View,
    subject: &Subject,
    id: [u8; 16],
    removal: Removal,
    positions: Positions,
    cancel_check: CancelCheck<'_>,
) -> Result<Tombstone> {
    let positions = match &removal {
        Removal::Redact(fields) => having(view, fields, &positions, cancel_check)?,
        _ => positions,
    };
    let mut fresh = positions.clone();
    fresh.remove(&view.tombstones().hidden);
    if let Removal::Redact(fields) = &removal {
        fresh.remove(&view.tombstones().covered(&removal, &fresh));
        fresh = still_having(view, fields, fresh, cancel_check)?;
    }
    let after = removal.hides().then(|| view.without(&fresh));
    let mut emptied = Vec::new();
    let mut entities = 0;
    let mut count = |entity: &str| {
        entities += 1;
        if let Some(after) = &after
            && after.newest_of(entity)?.is_none()
        {
            emptied.extend(view.head_of(entity)?.map(|head| head.position));
        }
        Ok(())
    };
    match subject {
        Subject::Stream(_) if fresh.is_empty() => {}
        Subject::Stream(entity) => count(entity)?,
        _ => each_entity(view, &fresh, cancel_check, count)?,
    }
    emptied.sort_unstable();
    let emptied = Positions::from_sorted(emptied.into_iter());
    let (is_undone, events) = (false, fresh.len());
    // An expiry need not list events that are already hidden. If their deletion is undone, the rule
    // expires them the next time it runs.
    let positions = if let Removal::Expire(_) = removal { fresh } else { positions };
    Ok(Tombstone { removal, is_undone, id, events, entities, positions, emptied })
}

/// Selects the events that have any of `fields`. An empty list means payload and metadata.
///
/// Events that have expired and been purged are included, because snapshots may still contain their
/// data.
fn having(
    view: &View,
    fields: &[Field],
    positions: &Positions,
    cancel_check: CancelCheck<'_>,
) -> Result<Positions> {
    let mut having = Vec::new();
    for (nth, position) in (0_u64..).zip(positions.iter()) {
        if nth.is_multiple_of(CANCEL_CHECK_EVENTS) {
            cancel_check()?;
        }
        let is_expired = view.tombstones().is_expired(position);
        let has_any = view.with_record(position, |segment, record| {
            let may_have = is_expired && record.kept == KeptContent::RetainedRecord;
            let is_whole = fields.is_empty();
            Ok(may_have
                || is_whole && has_content(record)
                || !is_whole && has_fields(segment, record, fields)?)
        });
        match has_any {
            Ok(false) => {}
            Ok(true) => having.push(position),
            // Redact a damaged event too, because a repair may restore its content.
            Err(Error::Corrupt { .. }) if Field::is_whole(fields) => having.push(position),
            Err(error) => return Err(error),
        }
    }
    Ok(Positions::from_sorted(having.into_iter()))
}

/// Selects the events that still have any of `fields` after the other redactions. An empty list
/// means payload and metadata.
fn still_having(
    view: &View,
    fields: &[Field],
    mut positions: Positions,
    cancel_check: CancelCheck<'_>,
) -> Result<Positions> {
    let content = [Field::Content];
    let parts = if fields.is_empty() { content.as_slice() } else { fields };
    let mut without = Vec::new();
    for (nth, position) in (0_u64..).zip(positions.common(view.tombstones().redacted()).iter()) {
        if nth.is_multiple_of(CANCEL_CHECK_EVENTS) {
            cancel_check()?;
        }
        let lists = view.tombstones().redactions_of(position);
        let lists: Vec<&[Field]> = lists.filter(|list| *list != fields).collect();
        let is_whole = lists.iter().any(|list| Field::is_whole(list));
        let has_no_tags = lists.iter().any(|list| list.contains(&Field::AllTags));
        let is_left = |field: &&Field| {
            let are_all_gone = if field.is_tag() { has_no_tags } else { is_whole };
            !are_all_gone && !lists.iter().any(|list| list.contains(field))
        };
        let left: Vec<Field> = parts.iter().filter(is_left).cloned().collect();
        if left.is_empty()
            || left.len() < parts.len()
                && !view
                    .with_record(position, |segment, record| has_fields(segment, record, &left))?
        {
            without.push(position);
        }
    }
    positions.remove(&Positions::from_sorted(without.into_iter()));
    Ok(positions)
}

/// Computes the tombstone that undoes the removal `id`. Its events are restored, except for those
/// that another removal of the same kind covers. The first `finals` tombstones are final and cannot
/// be undone.
pub(crate) fn undo(
    view: &View,
    id: [u8; 16],
    finals: usize,
    cancel_check: CancelCheck<'_>,
) -> Result<Tombstone> {
    let mut own = None;
    let mut undone = HashSet::new();
    let mut others = Vec::new();
    for (nth, address) in view.tombstones().frames().iter().enumerate().rev() {
        cancel_check()?;
        let (_, block) = view.tombstone_at(*address)?;
        if block.is_undone {
            undone.insert(block.id);
        } else if let (true, Removal::Expire(rule)) = (block.id == id, &block.removal) {
            let rule = ExpiryRule::parse(rule).name;
            let reason =
                format!("names an expiry by the retention rule '{rule}', which cannot be undone");
            return Err(Error::invalid(Argument::DeletionId, reason));
        } else if block.id == id && !undone.contains(&id) {
            if nth < finals {
                let reason = "names a deletion that compact() has made final on all nodes";
                return Err(Error::invalid(Argument::DeletionId, reason));
            }
            own = Some(block);
        } else if !undone.contains(&block.id) {
            others.push(*address);
        }
    }
    let Some(Tombstone { removal, mut positions, .. }) = own else {
        let reason = "names no deletion that is in force; deletions() lists them";
        return Err(Error::invalid(Argument::DeletionId, reason));
    };
    for address in others {
        cancel_check()?;
        let (_, other) = view.tombstone_at(address)?;
        if other.removal == removal {
            positions.remove(&other.positions);
        }
    }
    let tombstones = view.tombstones();
    let mut purged = purged_from_files(view, &removal, &positions)?;
    let is_all = purged.len() == positions.len();
    // Expired events may live on in snapshots, so undoing their deletion matters even after they
    // were purged.
    purged.remove(&tombstones.expired);
    if !purged.is_empty() && is_all {
        let reason = "names a deletion whose events were removed from the files by compact()";
        return Err(Error::invalid(Argument::DeletionId, reason));
    }
    positions.remove(&purged);
    let mut seen = positions.clone();
    seen.remove(if removal.hides() { &tombstones.expired } else { &tombstones.hidden });
    if let Removal::Redact(fields) = &removal {
        seen = still_having(view, fields, seen, cancel_check)?;
    }
    let mut entities = 0;
    each_entity(view, &seen, cancel_check, |_| {
        entities += 1;
        Ok(())
    })?;
    let (events, emptied) = (seen.len(), Positions::default());
    Ok(Tombstone { removal, is_undone: true, id, events, entities, positions, emptied })
}

/// Returns the tombstone that was committed together with the event at `position`, if any.
pub(crate) fn deletion_with(view: &View, position: u64) -> Result<Option<Tombstone>> {
    let address = borrowing(|| {
        let (segment, offset, _) = view.frame_at(position)?;
        Ok((segment.header.number, offset as u32))
    })?;
    let is_known = view.tombstones().frames().binary_search(&address).is_ok();
    is_known.then(|| view.tombstone_at(address).map(|(_, block)| block)).transpose()
}

/// Whether deletions or redactions have changed any of `events` since the deletion epoch `since`.
/// Expiry does not count. A deletion that was made and undone since then counts only with `counts_undone`.
pub(crate) fn is_changed_since(
    view: &View,
    since: u64,
    events: &Positions,
    counts_undone: bool,
) -> Result<bool> {
    let addresses: Vec<_> = view.tombstones().decisions().collect();
    let parts = usize::try_from(since).ok().and_then(|since| addresses.split_at_checked(since));
    // If the caller's epoch is ahead of the log, assume a change.
    let Some((older, newer)) = parts else { return Ok(true) };
    let mut touched = Positions::default();
    for address in newer {
        touched.add(&view.tombstone_at(*address)?.1.positions);
    }
    if !touched.overlaps(events) {
        return Ok(false);
    }
    if counts_undone {
        return Ok(true);
    }
    let mut before = TombstoneSet::default();
    for address in older {
        before.apply(&view.tombstone_at(*address)?.1, *address);
    }
    let mut after = before.clone();
    for address in newer {
        after.apply(&view.tombstone_at(*address)?.1, *address);
    }
    Ok(events.iter().any(|position| !after.has_same_removals(&before, position)))
}

/// Calls `each` once for every entity of these events.
fn each_entity(
    view: &View,
    positions: &Positions,
    cancel_check: CancelCheck<'_>,
    mut each: impl FnMut(&str) -> Result<()>,
) -> Result<()> {
    let mut seen = HashSet::new();
    let mut once = |name: &str| {
        if seen.insert(view.name_hash(name)) { each(name) } else { Ok(()) }
    };
    let mut found = 0;
    for part in view.parts() {
        let (base, count) = (part.base(), u64::from(part.count()));
        let mut own = positions.locals(&(base..base + count));
        found += own.len();
        if !own.is_empty() {
            own -= part.purged()?;
        }
        match part {
            _ if own.is_empty() => {}
            Part::File(index) if own.len() * DENSE > count => {
                cancel_check()?;
                borrowing(|| {
                    index.each_history(|name, _, locals, _| {
                        let is_own = locals.iter().any(|local| own.contains(*local));
                        if is_own { once(&String::from_utf8_lossy(name)) } else { Ok(()) }
                    })
                })?;
            }
            _ => each_name(part, &own, cancel_check, &mut once)?,
        }
    }
    if found == positions.len() {
        return Ok(());
    }
    let lost = positions.iter().find(|position| view.locate(*position).is_none());
    Err(view.hole_error(lost.unwrap_or_default()))
}

/// Calls `each` with the entity names of the events `locals` of a part. A name may be repeated.
fn each_name(
    part: &Part,
    locals: &RoaringBitmap,
    cancel_check: CancelCheck<'_>,
    mut each: impl FnMut(&str) -> Result<()>,
) -> Result<()> {
    let mut definitions = HashSet::new();
    for (nth, local) in (0_u64..).zip(locals) {
        if nth.is_multiple_of(CANCEL_CHECK_EVENTS) {
            cancel_check()?;
        }
        borrowing(|| {
            if part.segment().may_be_cold() {
                let entity = outline_of(part, local)?.entity;
                return if definitions.insert(entity) {
                    each(&part.segment().string(entity)?)
                } else {
                    Ok(())
                };
            }
            let prefix = RecordPrefix::of(part, local, part.offset(local)?)?.reliable()?;
            if !definitions.insert(prefix.preview().entity) {
                return Ok(());
            }
            let found = prefix.whole()?;
            each(&found.segment.string(found.parse()?.entity)?)
        })?;
    }
    Ok(())
}
