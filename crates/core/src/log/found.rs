//! Reads records in two steps: first an unchecked prefix, then the whole record with its CRC.

use std::borrow::Cow;

use crate::error::{Argument, Error, Result};
use crate::format::record::{self, Record, RecordPreview};
use crate::index::Part;
use crate::segment::{Outline, Segment};

/// A record in its segment, its CRC checked.
#[derive(Debug)]
pub(crate) struct FoundRecord<'a> {
    pub(crate) segment: &'a Segment,
    pub(crate) offset: u64,
    bytes: Cow<'a, [u8]>,
}

impl FoundRecord<'_> {
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Bytes from the start of its frame to the record.
    #[inline]
    pub(crate) fn distance(&self) -> u32 {
        record::distance(&self.bytes)
    }

    #[inline]
    pub(crate) fn parse(&self) -> Result<Record<'_>> {
        Record::parse(&self.bytes).ok_or_else(|| {
            self.segment.damaged(self.offset, self.bytes.len() as u64, "a record cannot be parsed")
        })
    }
}

/// Reads the record with a local number in a part.
pub(crate) fn record_of(part: &Part, local: u32) -> Result<FoundRecord<'_>> {
    RecordPrefix::of(part, local, part.offset(local)?)?.whole()
}

/// Reads the outline of the record with a local number in a part. This never fetches from cold
/// storage.
#[inline]
pub(crate) fn outline_of(part: &Part, local: u32) -> Result<Outline> {
    let offset = part.offset(local)?;
    let cold = offset.map_or(Ok(None), |offset| part.segment().cold_outline(offset.into()));
    match cold.map_err(|error| with_lost_position(error, part.base() + u64::from(local)))? {
        Some(outline) => Ok(outline),
        None => Ok(Outline::of(&RecordPrefix::of(part, local, offset)?.whole()?.parse()?)),
    }
}

/// The first bytes of a record, unchecked. They cover the whole of a short record.
#[derive(Debug)]
pub(crate) struct RecordPrefix<'a> {
    pub(crate) segment: &'a Segment,
    pub(crate) offset: u64,
    pub(crate) position: u64,
    bytes: Cow<'a, [u8]>,
}

impl<'a> RecordPrefix<'a> {
    /// Reads the prefix of the record with a local number in a part. `offset` is what the part returned
    /// for it.
    #[inline]
    pub(crate) fn of(part: &'a Part, local: u32, offset: Option<u32>) -> Result<Self> {
        let segment: &Segment = part.segment();
        let position = part.base() + u64::from(local);
        let Some(offset) = offset.map(u64::from) else {
            if part.block_of(local)?.is_some() {
                // This is the caller's mistake. Reporting it as damage would stop all appends.
                let reason = format!("{position} refers to an event that compact() has removed");
                return Err(Error::invalid(Argument::Position, reason));
            }
            return Err(with_lost_position(
                segment.damaged(0, 0, "the event's record is damaged"),
                position,
            ));
        };
        let bytes =
            segment.record_prefix(offset).map_err(|error| with_lost_position(error, position))?;
        Ok(Self { segment, offset, position, bytes })
    }

    /// Returns a prefix that is safe to base decisions on. If MACs are checked, this reads and
    /// authenticates the whole record.
    pub(crate) fn reliable(self) -> Result<Self> {
        if self.segment.checksum.mac().is_none() {
            return Ok(self);
        }
        Ok(Self { bytes: self.whole()?.bytes, ..self })
    }

    pub(crate) fn first_byte(&self) -> u8 {
        self.bytes.first().copied().unwrap_or_default()
    }

    #[inline]
    pub(crate) fn preview(&self) -> RecordPreview {
        record::preview(&self.bytes)
    }

    /// Whether the event is the last one of its append, unchecked.
    pub(crate) fn ends_append(&self) -> bool {
        record::preview_end(&self.bytes)
    }

    /// Distance in positions to the entity's previous event, unchecked; `None` if there is none.
    pub(crate) fn back(&self) -> Option<u64> {
        record::preview_back(&self.bytes).filter(|back| *back > 0)
    }

    /// Reads the whole record and checks its CRC.
    #[inline]
    pub(crate) fn whole(&self) -> Result<FoundRecord<'a>> {
        let Self { segment, offset, position, bytes } = self;
        let bytes = segment
            .whole_record(*offset, bytes)
            .map_err(|error| with_lost_position(error, *position))?;
        Ok(FoundRecord { segment, offset: *offset, bytes })
    }
}

/// Adds the lost position to an error about its record, or about data that the record needs.
#[cold]
pub(crate) fn with_lost_position(mut error: Error, position: u64) -> Error {
    if let Error::Corrupt { damage } = &mut error {
        for one in damage.iter_mut().filter(|one| one.positions.is_none()) {
            one.positions = Some((position, position));
        }
    }
    error
}
