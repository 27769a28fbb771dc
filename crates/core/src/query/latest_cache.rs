//! Caches where the newest events of entities are, so that the next read of one searches only the indexes of
//! later events.
//!
//! No entry is ever invalidated: each read checks its entry against its view, reads the record from the log,
//! and checks its CRC.

use std::cell::RefCell;

use super::batch::{PutResult, RecordContext, put_record};
use super::single::{Location, put_located};
use crate::error::Result;
use crate::format::record::{KeptContent, Record};
use crate::log::View;
use crate::segment::Segment;

/// Number of two-entry sets in each thread's cache, which all stores share. They take 1.5 MiB.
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

/// The amount that an eviction adds to the pressure. A hit subtracts twice as much, because it saves about
/// twice what a miss costs. A bypassed call subtracts 1, so the cache is retried now and then.
const EVICTION: u32 = 16;
/// The pressure above which the cache thrashes, and is bypassed.
const THRASHING: u32 = 512 * EVICTION;

#[derive(Debug)]
struct Cache {
    sets: Vec<[Entry; 2]>,
    pressure: u32,
}

impl Cache {
    /// Returns the entity's entry, or the entry to evict for it. Returns `None` while the cache is bypassed.
    fn entry(&mut self, hash: [u64; 2]) -> Option<&mut Entry> {
        if self.pressure > THRASHING {
            self.pressure -= 1;
            return None;
        }
        self.sets.resize(SETS, Default::default());
        let set = self.sets.get_mut(hash[0] as usize % SETS)?;
        // The first entry is the one used last, so a miss replaces the other.
        if set[0].hash != hash {
            set.swap(0, 1);
        }
        if set[0].hash == hash {
            self.pressure = self.pressure.saturating_sub(2 * EVICTION);
        } else if set[0].end > 0 {
            self.pressure += EVICTION;
        }
        Some(&mut set[0])
    }
}

thread_local! {
    static CACHE: RefCell<Cache> = const { RefCell::new(Cache { sets: Vec::new(), pressure: 0 }) };
}

/// Writes the newest event of an entity into memory of the caller.
pub(crate) fn put_latest(
    view: &View,
    entity: &str,
    target: (&mut [u8], usize),
) -> Result<PutResult> {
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
) -> Result<PutResult> {
    let cached = if entry.hash == hash { segment_of(view, entry) } else { None };
    let head = view.head_since(entity, hash, cached.map_or(0, |_| entry.end))?;
    if let Some(segment) = cached
        && head.is_none_or(|head| head.position == entry.location.position)
    {
        entry.end = view.end();
        return put_cached(view, segment, entry.location, (memory, at));
    }
    let Some(head) = head else { return Ok(PutResult::Nothing) };
    let Some(newest) = view.newest_up_to(entity, head)? else { return Ok(PutResult::Nothing) };
    let (put, location) = put_located(view, newest.position, (memory, at))?;
    if matches!(put, PutResult::Row(_)) && is_as_stored(view, head.position) {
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
) -> Result<PutResult> {
    segment.prefetch_record(offset.into());
    if let Ok(bytes) = segment.record(offset.into())
        && let Some(record) = Record::parse(&bytes).filter(|record| record.kept == KeptContent::All)
    {
        return Ok(put_record(
            segment,
            &bytes,
            &record,
            RecordContext::new(position, recorded_us),
            target,
        ));
    }
    // The uncached read handles damaged and redacted records.
    put_located(view, position, target).map(|(put, _)| put)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks for random entities. Returns how many of the last 1000 calls used the cache, and how many hit.
    fn ask(cache: &mut Cache, entities: std::ops::Range<u64>, calls: u64) -> (u32, u32) {
        let mix = |number: u64| crate::index::name_hash([0; 16], &number.to_le_bytes());
        let (mut used, mut hits) = (0, 0);
        for call in 0..calls {
            if call == calls - 1000 {
                (used, hits) = (0, 0);
            }
            let hash = mix(entities.start + mix(call)[1] % (entities.end - entities.start));
            if let Some(entry) = cache.entry(hash) {
                used += 1;
                hits += u32::from(entry.hash == hash);
                *entry = Entry { hash, end: 1, ..Entry::default() };
            }
        }
        (used, hits)
    }

    #[test]
    fn a_cache_that_thrashes_is_bypassed_until_it_helps_again() {
        let mut cache = Cache { sets: Vec::new(), pressure: 0 };
        assert!(ask(&mut cache, 0..10_000, 50_000).1 > 900);
        for (few, calls) in [(1, 1100), (10_000, 120_000)] {
            assert!(ask(&mut cache, 10_000..310_000, 100_000).0 < 200);
            assert!(ask(&mut cache, 400_000..400_000 + few, calls).1 > 900, "{few}");
        }
    }
}
