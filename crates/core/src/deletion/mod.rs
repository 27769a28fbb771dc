//! Deletion: computes the tombstone of a deletion or redaction, which says what it hides, and the tombstone
//! that undoes one.
//!
//! The log keeps the result, as positions. So what is hidden never depends on how a filter is read
//! later.

mod at_risk;
mod emptied;
mod expired;
mod expiry;
mod hider;
mod lost;
mod touched;
mod uncounted;

use hashbrown::HashSet;
use roaring::RoaringBitmap;

use crate::error::{Argument, Error, Result};
use crate::filter::{Filter, Pattern};
use crate::format::record::Kept;
use crate::format::tombstone::{Field, Removal, Tombstone};
use crate::fs::borrowing;
use crate::index::Part;
use crate::log::{RecordPrefix, TombstoneSet, View, outline_of};
use crate::positions::Positions;
use crate::query::{Subject, has_content, has_fields, purged_from_files};

pub use at_risk::AtRisk;
pub(crate) use at_risk::{at_risk, changed_by};
pub(crate) use emptied::Emptied;
pub(crate) use expired::newest_needed;
pub use expiry::{Age, Expiry, Found, NeededEvents, Retention};
use hider::Hider;
pub use hider::StateNeeds;
pub(crate) use lost::newest_lost;
pub(crate) use touched::Touched;
pub(crate) use uncounted::count_uncounted;

/// Events between two calls of the pace.
const PACE_EVENTS: u64 = 1 << 12;
/// If more than one in 32 of a part's events are looked up, its index yields their entities faster than
/// their records.
const DENSE: u64 = 32;

/// Called between steps of the work. An error ends it.
pub(crate) type Pace<'a> = &'a dyn Fn() -> Result<()>;

/// Fails if a read returns every event. A log without events is a new store.
pub(crate) fn refuse_everything(subject: &Subject) -> Result<()> {
    let is_everything = match subject {
        Subject::Query(filters) => filters.is_empty() || filters.iter().any(matches_everything),
        Subject::Stream(_) => false,
        _ => true,
    };
    if is_everything {
        let reason = "matches every event: say which ones, or remove the store's directory";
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

/// Decides about removing the events at these positions, which a read of `subject` has found, or a part
/// of them. Some may be hidden already.
pub(crate) fn remove(
    view: &View,
    subject: &Subject,
    id: [u8; 16],
    removal: Removal,
    positions: Positions,
    pace: Pace<'_>,
) -> Result<Tombstone> {
    let positions = match &removal {
        Removal::Redact(fields) => having(view, fields, &positions, pace)?,
        _ => positions,
    };
    let mut fresh = positions.clone();
    fresh.remove(&view.tombstones().hidden);
    if let Removal::Redact(fields) = &removal {
        fresh.remove(&view.tombstones().covered(&removal, &fresh));
        fresh = still_having(view, fields, fresh, pace)?;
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
        _ => each_entity(view, &fresh, pace, count)?,
    }
    emptied.sort_unstable();
    let emptied = Positions::from_sorted(emptied.into_iter());
    let (is_undone, events) = (false, fresh.len());
    // A rule says the same again after a deletion is taken back.
    let positions = if let Removal::Expire(_) = removal { fresh } else { positions };
    Ok(Tombstone { removal, is_undone, id, events, entities, positions, emptied })
}

/// The events that have any of these fields. An empty list means payload and metadata.
/// Events that a retention rule has hidden may have had them if they were purged from the files, and then
/// snapshots still do.
fn having(
    view: &View,
    fields: &[Field],
    positions: &Positions,
    pace: Pace<'_>,
) -> Result<Positions> {
    let mut having = Vec::new();
    for (nth, position) in (0_u64..).zip(positions.iter()) {
        if nth.is_multiple_of(PACE_EVENTS) {
            pace()?;
        }
        let is_expired = view.tombstones().is_expired(position);
        let has_any = view.with_record(position, |segment, record| {
            let may_have = is_expired && record.kept == Kept::Place;
            let is_whole = fields.is_empty();
            Ok(may_have
                || is_whole && has_content(record)
                || !is_whole && has_fields(segment, record, fields)?)
        });
        match has_any {
            Ok(false) => {}
            Ok(true) => having.push(position),
            // A repair may bring its content back.
            Err(Error::Corrupt { .. }) if fields.is_empty() => having.push(position),
            Err(error) => return Err(error),
        }
    }
    Ok(Positions::from_sorted(having.into_iter()))
}

/// Picks the events of which other redactions leave any of these fields. An empty list means
/// payload and metadata.
fn still_having(
    view: &View,
    fields: &[Field],
    mut positions: Positions,
    pace: Pace<'_>,
) -> Result<Positions> {
    if fields.is_empty() {
        return Ok(positions);
    }
    let mut without = Vec::new();
    for (nth, position) in (0_u64..).zip(positions.common(view.tombstones().redacted()).iter()) {
        if nth.is_multiple_of(PACE_EVENTS) {
            pace()?;
        }
        let lists = view.tombstones().redactions_of(position);
        let lists: Vec<&[Field]> = lists.filter(|list| *list != fields).collect();
        let is_whole = lists.iter().any(|list| list.is_empty());
        let has_no_tags = lists.iter().any(|list| list.contains(&Field::AllTags));
        let is_left = |field: &&Field| {
            let are_all_gone = if field.is_tag() { has_no_tags } else { is_whole };
            !are_all_gone && !lists.iter().any(|list| list.contains(field))
        };
        let left: Vec<Field> = fields.iter().filter(is_left).cloned().collect();
        if left.is_empty()
            || left.len() < fields.len()
                && !view
                    .with_record(position, |segment, record| has_fields(segment, record, &left))?
        {
            without.push(position);
        }
    }
    positions.remove(&Positions::from_sorted(without.into_iter()));
    Ok(positions)
}

/// Decides about taking a removal back: what it has removed is seen again, unless another one of the same
/// kind covers it. The first `finals` tombstones are never taken back.
pub(crate) fn undo(view: &View, id: [u8; 16], finals: usize, pace: Pace<'_>) -> Result<Tombstone> {
    let mut own = None;
    let mut undone = HashSet::new();
    let mut others = Vec::new();
    for (nth, place) in view.tombstones().frames().iter().enumerate().rev() {
        pace()?;
        let (_, block) = view.tombstone_at(*place)?;
        if block.is_undone {
            undone.insert(block.id);
        } else if let (true, Removal::Expire(rule)) = (block.id == id, &block.removal) {
            let rule = Hider::parse(rule).name;
            let reason = format!(
                "is what the retention rule '{rule}' has hidden, and that cannot be undone"
            );
            return Err(Error::invalid(Argument::DeletionId, reason));
        } else if block.id == id && !undone.contains(&id) {
            if nth < finals {
                let reason = "names a deletion that compact() has made final on all nodes";
                return Err(Error::invalid(Argument::DeletionId, reason));
            }
            own = Some(block);
        } else if !undone.contains(&block.id) {
            others.push(*place);
        }
    }
    let Some(Tombstone { removal, mut positions, .. }) = own else {
        let reason = "names no deletion that is in force; deletions() lists them";
        return Err(Error::invalid(Argument::DeletionId, reason));
    };
    for place in others {
        pace()?;
        let (_, other) = view.tombstone_at(place)?;
        if other.removal == removal {
            positions.remove(&other.positions);
        }
    }
    let tombstones = view.tombstones();
    let mut purged = purged_from_files(view, &removal, &positions)?;
    let is_all = purged.len() == positions.len();
    // Snapshots may have what a retention rule has hidden, whether the files do or not.
    purged.remove(&tombstones.expired);
    if !purged.is_empty() && is_all {
        let reason = "names a deletion whose events were removed from the files by compact()";
        return Err(Error::invalid(Argument::DeletionId, reason));
    }
    positions.remove(&purged);
    let mut seen = positions.clone();
    seen.remove(if removal.hides() { &tombstones.expired } else { &tombstones.hidden });
    if let Removal::Redact(fields) = &removal {
        seen = still_having(view, fields, seen, pace)?;
    }
    let mut entities = 0;
    each_entity(view, &seen, pace, |_| {
        entities += 1;
        Ok(())
    })?;
    let (events, emptied) = (seen.len(), Positions::default());
    Ok(Tombstone { removal, is_undone: true, id, events, entities, positions, emptied })
}

/// The deletion in whose commit an event was appended, if it was one.
pub(crate) fn deletion_with(view: &View, position: u64) -> Result<Option<Tombstone>> {
    let place = borrowing(|| {
        let (segment, offset, _) = view.frame_at(position)?;
        Ok((segment.header.number, offset as u32))
    })?;
    let is_known = view.tombstones().frames().binary_search(&place).is_ok();
    is_known.then(|| view.tombstone_at(place).map(|(_, block)| block)).transpose()
}

/// Whether somebody has hidden other parts of these events than after the first `since` decisions. What
/// was taken back since is as before. What retention rules hide does not count.
pub(crate) fn is_changed_since(view: &View, since: u64, events: &Positions) -> Result<bool> {
    let places: Vec<_> = view.tombstones().decisions().collect();
    let parts = usize::try_from(since).ok().and_then(|since| places.split_at_checked(since));
    // Otherwise the log is older than who asks.
    let Some((older, newer)) = parts else { return Ok(true) };
    let mut touched = Positions::default();
    for place in newer {
        touched.add(&view.tombstone_at(*place)?.1.positions);
    }
    if !touched.overlaps(events) {
        return Ok(false);
    }
    let mut before = TombstoneSet::default();
    for place in older {
        before.apply(&view.tombstone_at(*place)?.1, *place);
    }
    let mut after = before.clone();
    for place in newer {
        after.apply(&view.tombstone_at(*place)?.1, *place);
    }
    Ok(events.iter().any(|position| !after.leaves_the_same(&before, position)))
}

/// Calls `each` once for every entity of these events.
fn each_entity(
    view: &View,
    positions: &Positions,
    pace: Pace<'_>,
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
                pace()?;
                borrowing(|| {
                    index.each_history(|name, _, locals, _| {
                        let is_own = locals.iter().any(|local| own.contains(*local));
                        if is_own { once(&String::from_utf8_lossy(name)) } else { Ok(()) }
                    })
                })?;
            }
            _ => each_name(part, &own, pace, &mut once)?,
        }
    }
    if found == positions.len() {
        return Ok(());
    }
    let lost = positions.iter().find(|position| view.locate(*position).is_none());
    Err(view.hole_error(lost.unwrap_or_default()))
}

/// Calls `each` with the names of the entities of some events of a part. A name may come several times.
fn each_name(
    part: &Part,
    locals: &RoaringBitmap,
    pace: Pace<'_>,
    mut each: impl FnMut(&str) -> Result<()>,
) -> Result<()> {
    let mut definitions = HashSet::new();
    for (nth, local) in (0_u64..).zip(locals) {
        if nth.is_multiple_of(PACE_EVENTS) {
            pace()?;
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
