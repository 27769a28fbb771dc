//! Caches where the newest events of entities are, so that the next read of one searches only the indexes of
//! later events.
//!
//! No entry is ever invalidated: each read checks its entry against its view, reads the record from the log,
//! and checks its CRC.

use std::cell::RefCell;

use super::batch::{Put, Stamp, put_record};
use super::single::{Location, put_located};
use crate::error::Result;
use crate::format::record::{Kept, Record};
use crate::log::View;
use crate::segment::Segment;

/// Sets of two entries that a thread has, for all its stores together. They take 1.5 MiB.
const SETS: usize = 1 << 14;

/// The newest event of an entity, as of a position.
#[derive(Debug, Clone, Copy, Default)]
struct Entry {
    /// The hash of the entity's name, which is keyed by the store's id.
    hash: [u64; 2],
    /// The entity has no later event below this position.
    end: u64,
    location: Location,
}

thread_local! {
    static CACHE: RefCell<Vec<[Entry; 2]>> = const { RefCell::new(Vec::new()) };
}

/// Writes the newest event of an entity into memory of the caller.
pub(crate) fn put_latest(view: &View, entity: &str, target: (&mut [u8], usize)) -> Result<Put> {
    CACHE.with_borrow_mut(|cache| {
        cache.resize(SETS, Default::default());
        let hash = view.name_hash(entity);
        let Some(set) = cache.get_mut(hash[0] as usize % SETS) else { return Ok(Put::Nothing) };
        // The first entry is the one used last, so a miss replaces the other.
        if set[0].hash != hash {
            set.swap(0, 1);
        }
        put_with(view, entity, hash, &mut set[0], target)
    })
}

fn put_with(
    view: &View,
    entity: &str,
    hash: [u64; 2],
    entry: &mut Entry,
    (memory, at): (&mut [u8], usize),
) -> Result<Put> {
    let cached = if entry.hash == hash { segment_of(view, entry) } else { None };
    let head = view.head_since(entity, hash, cached.map_or(0, |_| entry.end))?;
    if let Some(segment) = cached
        && head.is_none_or(|head| head.position == entry.location.position)
    {
        entry.end = view.end();
        return put_cached(view, segment, entry.location, (memory, at));
    }
    let Some(head) = head else { return Ok(Put::Nothing) };
    let Some(newest) = view.newest_up_to(entity, head)? else { return Ok(Put::Nothing) };
    let (put, location) = put_located(view, newest.position, (memory, at))?;
    if matches!(put, Put::Row(_)) && is_as_stored(view, head.position) {
        *entry = Entry { hash, end: view.end(), location };
    }
    Ok(put)
}

/// The segment with the record of an entry, if the entry is valid in a view.
fn segment_of<'a>(view: &'a View, entry: &Entry) -> Option<&'a Segment> {
    let Location { position, serial, .. } = entry.location;
    let is_valid = entry.end <= view.end() && is_as_stored(view, position);
    view.segment_at(position).filter(|segment| is_valid && segment.serial == serial)
}

fn is_as_stored(view: &View, position: u64) -> bool {
    !view.hides(position) && !view.redacts(position)
}

fn put_cached(
    view: &View,
    segment: &Segment,
    Location { position, recorded_us, offset, .. }: Location,
    target: (&mut [u8], usize),
) -> Result<Put> {
    segment.prefetch_record(offset.into());
    if let Ok(bytes) = segment.record(offset.into())
        && let Some(record) = Record::parse(&bytes).filter(|record| record.kept == Kept::All)
    {
        return Ok(put_record(segment, &bytes, &record, Stamp::new(position, recorded_us), target));
    }
    // The uncached read handles damaged and redacted records.
    put_located(view, position, target).map(|(put, _)| put)
}
