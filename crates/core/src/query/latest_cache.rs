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

/// While the cache thrashes, only one set in so many is used. These show when it helps again.
const SAMPLED: usize = 16;
/// The pressure from which on the cache thrashes, and the highest one.
const THRASHING: u32 = 512;
const MOST_PRESSURE: u32 = 2 * THRASHING;

#[derive(Debug)]
struct Cache {
    sets: Vec<[Entry; 2]>,
    /// An eviction adds 1 and a hit takes 2, because a hit saves about twice what a miss costs.
    pressure: u32,
}

impl Cache {
    /// The entry of an entity, or the one that it may replace. `None` if the cache would only cost time.
    fn entry(&mut self, hash: [u64; 2]) -> Option<&mut Entry> {
        let nth = hash[0] as usize % SETS;
        if self.pressure > THRASHING && !nth.is_multiple_of(SAMPLED) {
            return None;
        }
        self.sets.resize(SETS, Default::default());
        let set = self.sets.get_mut(nth)?;
        // The first entry is the one used last, so a miss replaces the other.
        if set[0].hash != hash {
            set.swap(0, 1);
        }
        if set[0].hash == hash {
            self.pressure = self.pressure.saturating_sub(2);
        } else if set[0].end > 0 {
            self.pressure = (self.pressure + 1).min(MOST_PRESSURE);
        }
        Some(&mut set[0])
    }
}

thread_local! {
    static CACHE: RefCell<Cache> = const { RefCell::new(Cache { sets: Vec::new(), pressure: 0 }) };
}

/// Writes the newest event of an entity into memory of the caller.
pub(crate) fn put_latest(view: &View, entity: &str, target: (&mut [u8], usize)) -> Result<Put> {
    CACHE.with_borrow_mut(|cache| {
        let (hash, mut unused) = (view.name_hash(entity), Entry::default());
        put_with(view, entity, hash, cache.entry(hash).unwrap_or(&mut unused), target)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks for entities in turn, and returns the share of hits in the last pass.
    fn hit_rate(cache: &mut Cache, entities: std::ops::Range<u64>, passes: usize) -> f64 {
        let mut hits = 0_u32;
        for _ in 0..passes {
            hits = 0;
            for entity in entities.clone() {
                let hash = [entity.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32, entity];
                if let Some(entry) = cache.entry(hash) {
                    hits += u32::from(entry.hash == hash);
                    *entry = Entry { hash, end: 1, ..Entry::default() };
                }
            }
        }
        f64::from(hits) / (entities.end - entities.start) as f64
    }

    #[test]
    fn a_cache_that_thrashes_is_bypassed_until_it_helps_again() {
        let mut cache = Cache { sets: Vec::new(), pressure: 0 };
        assert!(hit_rate(&mut cache, 1..10_000, 2) > 0.8);
        hit_rate(&mut cache, 10_000..310_000, 1);
        assert!(cache.entry([1, 1]).is_none());
        assert!(hit_rate(&mut cache, 400_000..410_000, 6) > 0.8);
    }
}
