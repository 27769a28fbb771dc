//! Keeps a second copy of every tombstone in the file `segments/deletions`, so that damage to the
//! log does not make deleted events visible again. A block is one frame's tombstone.
//!
//! The copy is consulted only where the log is damaged, and only if it belongs to the same log. It
//! therefore never overrides an intact log. An incomplete copy is rebuilt from the log.

use std::io;
use std::path::{Path, PathBuf};

use super::purged::hide_removed;
use super::shared::Shared;
use super::tombstones::TombstoneSet;
use super::view::View;
use crate::codec::{Reader, put_bytes32, put_u32, put_u64, u32_at};
use crate::error::{AtPath, Error, Result};
use crate::format::checksum::Checksum;
use crate::format::mac::{DerivedMacs, MAC_LEN};
use crate::format::manifest::{Manifest, TOMBSTONE};
use crate::format::record::LOST_LINK;
use crate::format::tombstone::Tombstone;
use crate::fs::{Fs, OpenMode, borrowing, read_all, replace};

/// The file's name in the directory of segments.
pub(crate) const NAME: &str = "deletions";
const MAGIC: [u8; 8] = *b"TETRADEL";
const VERSION: u32 = 1;
/// The version in a protected store, where each block has a MAC before its CRC.
const PROTECTED_VERSION: u32 = 2;
/// Upper limit of the file's bytes.
const MAX_BYTES: u64 = 4 << 30;

/// A tombstone, with enough information to locate it in the log without its frame.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct CopiedBlock {
    /// The position of the first event written with or after the tombstone.
    pub(crate) base: u64,
    /// The first bytes of the preceding event's link, which identify the log. They are zero if
    /// there is no such event or it could not be read.
    pub(crate) link: [u8; 8],
    pub(crate) recorded_us: u64,
    pub(crate) block: Tombstone,
}

impl CopiedBlock {
    /// Identifies the tombstone within its log.
    pub(crate) fn key(&self) -> ([u8; 16], bool) {
        (self.block.id, self.block.is_undone)
    }

    /// Whether the log has the event before the block; `None` if that one cannot be read.
    fn is_of(&self, log: &View) -> Option<bool> {
        let before = self.base.checked_sub(1).filter(|_| self.link != [0; 8])?;
        log.link_at(before)
            .ok()
            .filter(|link| *link != LOST_LINK)
            .map(|link| link.starts_with(&self.link))
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.base);
        put_u64(out, self.recorded_us);
        out.extend_from_slice(&self.link);
        put_bytes32(out, &self.block.encode());
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let (base, recorded_us, link) = (reader.u64()?, reader.u64()?, reader.array()?);
        let block = Tombstone::decode(reader.bytes32()?, base)?;
        Some(Self { base, link, recorded_us, block })
    }
}

/// The contents of the file.
struct Contents {
    blocks: Vec<CopiedBlock>,
    /// The offset after each block.
    ends: Vec<usize>,
    /// Whether the whole file could be read.
    is_whole: bool,
    /// Whether every block's MAC was computed with the current key.
    is_current: bool,
    bytes: Vec<u8>,
    has_other_name: bool,
}

fn path(shared: &Shared) -> PathBuf {
    shared.segments_directory().join(NAME)
}

fn checksum(store_id: &[u8; 16]) -> Checksum {
    Checksum::new(store_id.first_chunk().copied().unwrap_or_default())
}

fn header(store_id: &[u8; 16], is_protected: bool) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    put_u32(&mut out, if is_protected { PROTECTED_VERSION } else { VERSION });
    put_u32(&mut out, 0);
    out.extend_from_slice(store_id);
    out
}

/// Encodes blocks for an offset of the file, after its header if that is 0.
fn encode(shared: &Shared, start: u64, blocks: &[CopiedBlock]) -> Vec<u8> {
    let (checksum, macs) = (checksum(&shared.store_id), shared.derived_macs(MAGIC));
    let mut out = if start == 0 { header(&shared.store_id, macs.is_some()) } else { Vec::new() };
    for block in blocks {
        let (own, offset) = (out.len(), start + out.len() as u64);
        block.put(&mut out);
        let tag = macs.as_ref().map(|macs| macs.of(offset, out.get(own..).unwrap_or_default()));
        out.extend(tag.iter().flatten());
        let crc = checksum.of(offset, out.get(own..).unwrap_or_default());
        put_u32(&mut out, crc);
    }
    out
}

/// Reads the file. Returns `None` if it is missing or belongs to another store.
fn read(shared: &Shared) -> Option<Contents> {
    let file = shared.fs.open(&path(shared), OpenMode::Read).ok()?;
    let bytes = read_all(&*file, MAX_BYTES).ok()?;
    let (checksum, macs) = (checksum(&shared.store_id), shared.derived_macs(MAGIC));
    let is_protected = macs.is_some() || u32_at(&bytes, MAGIC.len()) == PROTECTED_VERSION;
    let mut rest = bytes.strip_prefix(header(&shared.store_id, is_protected).as_slice())?;
    let (mut blocks, mut ends, mut is_current) = (Vec::new(), Vec::new(), true);
    while !rest.is_empty() {
        let mut reader = Reader::new(rest);
        let Some(block) = CopiedBlock::read(&mut reader) else { break };
        let own = rest.get(..rest.len() - reader.remaining()).unwrap_or_default();
        let Some(tag) = reader.take(if is_protected { MAC_LEN } else { 0 }) else { break };
        let offset = (bytes.len() - rest.len()) as u64;
        let crc = checksum.of(offset, rest.get(..own.len() + tag.len()).unwrap_or_default());
        let holds = |macs: &DerivedMacs| macs.holds(offset, own, tag);
        if reader.u32() != Some(crc) || !macs.iter().all(holds) {
            break;
        }
        is_current &= macs.iter().all(|macs| macs.of(offset, own) == tag);
        blocks.push(block);
        rest = reader.rest();
        ends.push(bytes.len() - rest.len());
    }
    Some(Contents {
        blocks,
        ends,
        is_whole: rest.is_empty(),
        is_current,
        bytes,
        has_other_name: file.links().is_some_and(|links| links > 1),
    })
}

/// The writer's handle on the copy, which holds its number of blocks and its length in bytes, or
/// `None` if it must be rebuilt.
#[derive(Debug, Default)]
pub(crate) struct DeletionCopy(Option<(usize, u64)>);

impl DeletionCopy {
    /// Opens the copy of an undamaged log, and rebuilds it if it is incomplete. A log without
    /// tombstones has no copy.
    pub(crate) fn open(shared: &Shared) -> Self {
        let view = shared.view();
        let Some(last) = view.tombstone_frames().last() else { return Self(None) };
        let found = read(shared).filter(|found| {
            let is_last = |block: &CopiedBlock| {
                borrowing(|| view.copied_block(*last)).is_ok_and(|last| last == *block)
            };
            found.is_whole
                && found.is_current
                && !found.has_other_name
                && found.blocks.len() == view.tombstone_frames().len()
                && found.blocks.last().is_some_and(is_last)
        });
        let mut copy = Self(found.map(|found| (found.blocks.len(), found.bytes.len() as u64)));
        copy.update(shared);
        copy
    }

    /// Appends the log's new tombstones to the copy. The log already has them, so the file is not
    /// synced, and after a failure the next call tries again.
    pub(crate) fn update(&mut self, shared: &Shared) {
        let view = shared.view();
        let (known, length) = self.0.take().unwrap_or_default();
        let Some(new) = view.tombstone_frames().get(known..) else { return };
        if new.is_empty() {
            self.0 = (known > 0).then_some((known, length));
            return;
        }
        let added = borrowing(|| {
            let blocks: Result<Vec<_>> =
                new.iter().map(|address| view.copied_block(*address)).collect();
            add(shared, length, &blocks?).at(&path(shared))
        });
        self.0 = added.ok().map(|length| (known + new.len(), length));
    }
}

/// Appends blocks to the file, or creates it if `length` is 0. Returns its new length.
fn add(shared: &Shared, length: u64, blocks: &[CopiedBlock]) -> io::Result<u64> {
    let (fs, path, bytes) = (&*shared.fs, path(shared), encode(shared, length, blocks));
    if length == 0 {
        replace(fs, &path, &bytes)?;
    } else {
        fs.open(&path, OpenMode::Write)?.write_at(&bytes, length)?;
    }
    Ok(length + bytes.len() as u64)
}

/// Copies the first `count` blocks into a backup's segments directory. They are read from the log
/// if the file is damaged or missing. A log without tombstones has no copy.
pub(crate) fn back_up(shared: &Shared, count: usize, fs: &dyn Fs, segments: &Path) -> Result<()> {
    let copy = segments.join(NAME);
    let Some(last) = count.checked_sub(1) else {
        return if fs.kind(&copy).at(&copy)?.is_some() {
            fs.remove(&copy).at(&copy)
        } else {
            Ok(())
        };
    };
    let own = read(shared).and_then(|mut own| {
        own.bytes.truncate(*own.ends.get(last)?);
        Some(own.bytes)
    });
    let from_log = || {
        let view = shared.view();
        let frames = view.tombstone_frames().iter().take(count);
        let blocks =
            borrowing(|| frames.map(|at| view.copied_block(*at)).collect::<Result<Vec<_>>>());
        blocks.map(|blocks| encode(shared, 0, &blocks))
    };
    replace(fs, &copy, &own.map_or_else(from_log, Ok)?).at(&copy)
}

/// Reapplies the tombstones whose frames are damaged, using the copy. If the copy is missing or
/// incomplete, the damage report warns that deletions may be lost.
pub(crate) fn restore(shared: &Shared) -> Result<()> {
    let view = shared.view();
    let own = view.tombstone_frames().iter();
    let own = own.filter_map(|address| match borrowing(|| view.copied_block(*address)) {
        Err(Error::Corrupt { .. }) => None,
        block => Some(block.map(|block| (*address, block))),
    });
    let own = own.collect::<Result<Vec<_>>>()?;
    let found = read(shared);
    let manifest = Manifest::read(&*shared.fs, &shared.directory).ok().flatten();
    let has_hidden = !own.is_empty()
        || found.is_some()
        || manifest.is_none_or(|manifest| manifest.incompatible & TOMBSTONE != 0);
    let is_complete = found.as_ref().is_some_and(|found| found.is_whole);
    if has_hidden && !is_complete {
        shared.note_lost_deletions();
    }
    let mut copied = found.map_or_default(|found| found.blocks);
    // If an older version of the log was restored, the newer blocks belong to a different history
    // and are dropped.
    while let Some((nth, false)) = borrowing(|| {
        let mut known = copied.iter().enumerate().rev();
        known.find_map(|(nth, block)| Some((nth, block.is_of(&view)?)))
    }) {
        copied.truncate(nth);
    }
    let mut tombstones = TombstoneSet::merged(own, copied);
    borrowing(|| hide_removed(&shared.layout(), &mut tombstones, true))?;
    shared.publish_tombstones(tombstones.into(), 0);
    Ok(())
}
