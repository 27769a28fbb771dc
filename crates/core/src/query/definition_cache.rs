//! Caches the string definitions and frame headers that have been checked, because many records share
//! them. Published bytes never change, so entries need no invalidation.
//!
//! The tables have a fixed size. An evicted entry is simply read and checked again.

use crate::error::Result;
use crate::format::frame::FLAG_DEFINITIONS;
use crate::log::FoundRecord;
use crate::segment::Segment;

/// Number of cached stretches. Must be a power of two.
const STRETCHES: usize = 1 << 14;
/// Number of cached frames. Must be a power of two.
const FRAMES: usize = 1 << 14;
/// Size of a *stretch*, the range of a segment that one cache entry covers. Definitions are adjacent,
/// so a stretch can hold dozens.
const STRETCH: u32 = 256;
/// Number of bytes that one bit of an entry covers. It is less than the size of the shortest
/// definition.
const BYTES_PER_BIT: u32 = 4;

/// The definitions and frames that records have referred to.
#[derive(Debug)]
pub(super) struct DefinitionCache {
    definitions: Box<[Definitions]>,
    /// Frames by the key of their start.
    frames: Box<[(u64, FrameInfo)]>,
}

/// The definitions in a stretch of a segment that were found intact.
#[derive(Debug, Default, Clone, Copy)]
struct Definitions {
    /// Key of the stretch; 0 if the entry is free.
    key: u64,
    /// One bit for each offset at which a definition can start, set if that definition is intact.
    intact: u64,
}

/// The fields of a frame's header that reads need.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct FrameInfo {
    /// Position after the last event of the frame.
    pub(super) end: u64,
    pub(super) recorded_us: u64,
    /// Length in bytes.
    pub(super) length: u32,
    pub(super) has_definitions: bool,
}

impl DefinitionCache {
    pub(super) fn new() -> Self {
        Self {
            definitions: vec![Definitions::default(); STRETCHES].into(),
            frames: vec![(0, FrameInfo::default()); FRAMES].into(),
        }
    }

    /// Whether the definition of a string was found intact.
    #[inline]
    pub(super) fn has_definition(&self, segment: &Segment, reference: u32) -> bool {
        let (key, bit) = locate(segment, reference);
        let cached = self.definitions.get(stretch_slot(key));
        cached.is_some_and(|cached| cached.key == key && cached.intact & bit != 0)
    }

    /// Checks the definition of a string, unless it was checked before.
    #[inline]
    pub(super) fn check_definition(&mut self, segment: &Segment, reference: u32) -> Result<()> {
        if reference == 0 || self.has_definition(segment, reference) {
            return Ok(());
        }
        self.check_new(segment, reference)
    }

    #[cold]
    fn check_new(&mut self, segment: &Segment, reference: u32) -> Result<()> {
        segment.string(reference)?;
        let (key, bit) = locate(segment, reference);
        if let Some(cached) = self.definitions.get_mut(stretch_slot(key)) {
            let others = if cached.key == key { cached.intact } else { 0 };
            *cached = Definitions { key, intact: others | bit };
        }
        Ok(())
    }

    /// Whether a record's frame is cached. `distance` is the record's offset from the start of its
    /// frame.
    pub(super) fn has_frame(&self, segment: &Segment, offset: u64, distance: u32) -> bool {
        let key = key(segment, offset.saturating_sub(distance.into()));
        self.frames.get(slot(key, FRAMES)).is_some_and(|(cached, _)| *cached == key)
    }

    /// The frame of a record.
    #[inline]
    pub(super) fn frame_of(&mut self, found: &FoundRecord<'_>) -> Result<FrameInfo> {
        let (segment, distance) = (found.segment, found.distance());
        let key = key(segment, found.offset.saturating_sub(distance.into()));
        match self.frames.get_mut(slot(key, FRAMES)) {
            Some((cached, frame)) if *cached == key => Ok(*frame),
            free => {
                let header = segment.frame_of(found.offset, distance)?;
                let frame = FrameInfo {
                    end: header.base + u64::from(header.count),
                    recorded_us: header.recorded_us,
                    length: header.length,
                    has_definitions: header.flags & FLAG_DEFINITIONS != 0,
                };
                if let Some(free) = free {
                    *free = (key, frame);
                }
                Ok(frame)
            }
        }
    }
}

/// The stretch with a definition, and the definition's bit.
#[inline]
fn locate(segment: &Segment, reference: u32) -> (u64, u64) {
    let stretch = u64::from(reference / STRETCH);
    (key(segment, stretch), 1 << (reference % STRETCH / BYTES_PER_BIT))
}

/// A key for a segment offset that is unique within the process. Offsets of records and strings fit
/// into 32 bits.
#[inline]
fn key(segment: &Segment, offset: u64) -> u64 {
    u64::from(segment.serial) << 32 | offset & u64::from(u32::MAX)
}

/// The slot of a key in a table of `count` slots. Fibonacci hashing spreads consecutive keys evenly.
#[inline]
fn slot(key: u64, count: usize) -> usize {
    (key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - count.ilog2())) as usize
}

/// Adjacent stretches get adjacent slots, so that they share cache lines and never displace each other.
#[inline]
fn stretch_slot(key: u64) -> usize {
    slot(key >> 32, STRETCHES).wrapping_add(key as usize) % STRETCHES
}
