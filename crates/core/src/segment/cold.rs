//! The local file of a cold segment, whose data is in a bucket. It keeps an outline of each record,
//! and the bytes needed to open the store and to read the properties of events.

use std::sync::Arc;

use super::{HEADER_PAGE, Segment};
use crate::chain::Hash;
use crate::codec::{Reader, put_varint};
use crate::error::{AtPath, BucketFault, Error, Result};
use crate::format::checksum::CRC_LEN;
use crate::format::frame::{Frame, FrameKind};
use crate::format::mac::MacDomain;
use crate::format::record::{KeptContent, Record};
use crate::fs::{ColdFileBuilder, ColdSegment, File, block_start, read_exact_at};

/// The reason for damage of the local file.
const DAMAGED_COLD_FILE: &str = "the local file of the cold segment is damaged";

/// The fields of a record that place it in its entity's hash chain. Checkpoints, proofs and the entity's next event
/// need them without the rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outline {
    pub(crate) link: Hash,
    pub(crate) version: u64,
    /// The distance in positions to the entity's previous event.
    pub(crate) back: u64,
    /// References to definitions. A purged event has no scope.
    pub(crate) entity: u32,
    pub(crate) scope: Option<u32>,
}

impl Outline {
    #[inline]
    pub(crate) fn of(record: &Record<'_>) -> Self {
        let Record { version, back, entity, .. } = *record;
        let scope = (record.kept != KeptContent::RetainedRecord).then_some(record.scope);
        Self { link: *record.link, version, back, entity, scope }
    }

    /// Encodes the outline. `start` is the record's offset in its block.
    fn put(&self, start: u64, out: &mut Vec<u8>) {
        let mut fields = self.link.to_vec();
        let scope = self.scope.map_or(0, |scope| u64::from(scope) + 1);
        for number in [self.version, self.back, self.entity.into(), scope] {
            put_varint(&mut fields, number);
        }
        out.extend((start as u16).to_le_bytes());
        out.push(fields.len() as u8);
        out.extend(fields);
    }

    /// Finds the outline of the record at an offset of its block.
    fn find(outlines: &[u8], start: u64) -> Option<Self> {
        let mut all = Reader::new(outlines);
        let mut reader = loop {
            let (own, length) = (all.u16()?, all.u8()?);
            let fields = all.take(length.into())?;
            if u64::from(own) == start {
                break Reader::new(fields);
            }
        };
        let (link, version, back) = (reader.array()?, reader.varint()?, reader.varint()?);
        let entity = u32::try_from(reader.varint()?).ok()?;
        let scope = reader.varint()?.checked_sub(1).map(u32::try_from).transpose().ok()?;
        Some(Self { link, version, back, entity, scope })
    }
}

impl Segment {
    /// The outline of the record at an offset, from the local file of a cold segment. `None` for any other segment.
    #[inline]
    pub(crate) fn cold_outline(&self, offset: u64) -> Result<Option<Outline>> {
        let Some(cold) = &self.opened()?.cold else { return Ok(None) };
        let start = block_start(offset);
        let outline = Outline::find(&self.outlines(cold, start)?, offset - start);
        outline.map(Some).ok_or_else(|| self.damaged(offset, 0, DAMAGED_COLD_FILE))
    }

    /// Reads and checks the outlines of a block.
    fn outlines(&self, cold: &ColdSegment, start: u64) -> Result<Vec<u8>> {
        // Copy the bytes, because an attacker could change mapped ones between their check and
        // their use.
        match cold.outlines(start)?.map(std::borrow::Cow::into_owned) {
            Some(piece) if piece.is_empty() => Ok(piece),
            Some(mut piece) if self.checksum.holds(MacDomain::Outlines, start, &piece) => {
                piece.truncate(piece.len().saturating_sub(self.checksum.mac_len()));
                Ok(piece.split_off(CRC_LEN.min(piece.len())))
            }
            _ => Err(self.damaged(start, 0, DAMAGED_COLD_FILE)),
        }
    }

    /// The bytes of a cold segment; `None` for any other.
    pub(crate) fn cold(&self) -> Result<Option<Arc<ColdSegment>>> {
        if self.is_cold()? { Ok(self.file()?.cold().cloned()) } else { Ok(None) }
    }

    /// Checks the whole local file, if the segment is cold.
    pub(crate) fn verify_cold_file(&self) -> Result<()> {
        let Some(cold) = self.cold()? else { return Ok(()) };
        if !cold.is_intact()? {
            return Err(self.damaged(0, 0, DAMAGED_COLD_FILE));
        }
        cold.block_starts().try_for_each(|start| self.outlines(&cold, start).map(drop))
    }

    /// Builds the local file from the segment's downloaded object, verifying every frame on the
    /// way. `keeps_crc` selects the frames whose CRCs must stay local, because derived files are
    /// checked against them.
    pub(crate) fn cold_file(
        self: &Arc<Self>,
        key: &str,
        object: Vec<u8>,
        keeps_crc: impl Fn(&Frame<'_>) -> bool,
    ) -> Result<Vec<u8>> {
        let (end, own) = (self.end_of_seal()?, self.file()?);
        let file = ColdFileBuilder::new(object).at(&self.path)?;
        let copy = file.segment().at(&self.path)?;
        let mut writer =
            ColdFileWriter { segment: self, file, block: 0, outlines: Vec::new(), last_crc: 0 };
        let mut read = || {
            writer.file.copy(0, &self.verified_header_page(&copy)?);
            let (mut at, mut buffer) = (HEADER_PAGE, Vec::new());
            while at < end {
                let keep = |frame: &Frame<'_>| writer.add(frame, keeps_crc(frame));
                at += self.visit_verified_frames(&copy, at..end, &mut buffer, keep)? as u64;
            }
            Ok(())
        };
        // The seal contains a hash of all frames, so equal seals mean equal contents.
        let seal_of = |from: &dyn File| {
            let mut seal = vec![0; self.checksum.seal_len() as usize];
            read_exact_at(from, &mut seal, end - self.checksum.seal_len())
                .map(|()| seal)
                .at(&self.path)
        };
        match read() {
            Ok(()) if seal_of(&copy)? == seal_of(&*own)? => {}
            Ok(()) | Err(Error::Corrupt { .. }) => {
                let message = format!(
                    "The object {key} is not an intact copy of its segment, which therefore stays on the disk."
                );
                return Err(Error::bucket(BucketFault::Missing, message));
            }
            Err(error) => return Err(error),
        }
        writer.end_block();
        let mut allowance = u64::MAX;
        Ok(writer.file.finish(key, self.may_have_envelopes(&mut allowance)? != Some(false)))
    }
}

/// Builds a cold segment's local file from the parts of each frame that must stay on disk.
struct ColdFileWriter<'a> {
    segment: &'a Segment,
    file: ColdFileBuilder,
    /// The start of the current block, and the outlines of its records so far.
    block: u64,
    outlines: Vec<u8>,
    last_crc: u32,
}

impl ColdFileWriter<'_> {
    fn add(&mut self, frame: &Frame<'_>, keeps_crc: bool) {
        let (checksum, bytes) = (&self.segment.checksum, frame.bytes());
        let is_seal = frame.header.kind == FrameKind::SEAL;
        if is_seal && frame.offset > HEADER_PAGE {
            self.file.copy(frame.offset - CRC_LEN as u64, &self.last_crc.to_le_bytes());
        }
        self.last_crc = frame.crc();
        let mut keep = |start: usize, end: usize| {
            self.file.copy(frame.offset + start as u64, bytes.get(start..end).unwrap_or_default());
        };
        if is_seal || frame.header.has_tombstone() {
            keep(0, bytes.len());
        } else {
            // Reading an event needs its frame's header. Keep that locally unless the whole frame
            // is in one block, which is fetched anyway.
            if block_start(frame.offset) != block_start(frame.end() - 1) {
                keep(0, checksum.header_len());
            }
            keep(frame.header.body_start(checksum), frame.records_start());
            match frame.purge_stubs() {
                Some((offset, _)) => keep((offset - frame.offset) as usize, bytes.len()),
                None if keeps_crc => keep(bytes.len() - CRC_LEN, bytes.len()),
                None => {}
            }
        }
        for (offset, bytes) in frame.records() {
            if block_start(offset) != self.block {
                self.end_block();
                self.block = block_start(offset);
            }
            if let Some(record) = Record::parse(bytes) {
                Outline::of(&record).put(offset - self.block, &mut self.outlines);
            }
        }
    }

    fn end_block(&mut self) {
        if self.outlines.is_empty() {
            return;
        }
        let checksum = &self.segment.checksum;
        let mut piece = vec![0; CRC_LEN];
        piece.append(&mut self.outlines);
        piece.resize(piece.len() + checksum.mac_len(), 0);
        checksum.finish(MacDomain::Outlines, self.block, &mut piece);
        self.file.set_outlines(self.block, piece);
    }
}
