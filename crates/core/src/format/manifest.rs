//! The manifest identifies the store and lists its segments. It is always replaced atomically.

use std::path::Path;

use super::FORMAT;
use crate::codec::{Reader, put_u32, put_u64};
use crate::error::{AtPath, Damage, Error, MANIFEST, Result};
use crate::format::{checksum, correction};
use crate::fs::{self, Fs, OpenMode, SegmentForm};

/// The manifest's name in the store's directory.
pub(crate) const NAME: &str = "MANIFEST";

// The layout: magic (8), format (4), length (4), three sets of features (8 each), store id (16),
// generation (8), time of creation (8), number of segments (4), zeros (4); a row for each segment;
// CRC (4).
const MAGIC: [u8; 8] = *b"TETRAMAN";
const FIXED_LEN: usize = 80;
const ROW_LEN: usize = 16;
/// Feature: events may be hidden.
pub(crate) const TOMBSTONE: u64 = 1;
/// Feature: retention rules may have hidden events, which uses a separate kind of tombstone.
pub(crate) const EXPIRY: u64 = 2;
/// Feature: content of events may have been removed from segments.
pub(crate) const COMPACTED: u64 = 4;
/// Feature: segments may be thinned; see [`SegmentHeader`](crate::segment::SegmentHeader).
pub(crate) const THINNED: u64 = 8;
/// Feature: a repair has rewritten segments, so they may contain stubs of lost events.
pub(crate) const SALVAGED: u64 = 16;
/// Feature: segments may have MACs.
pub(crate) const PROTECTED: u64 = 32;
/// Feature: tags may be redacted, which uses separate kinds of tombstones.
pub(crate) const REDACTED_TAGS: u64 = 64;
/// Feature: `state/NEXT` names the state log instead of `state/CURRENT`. A backup sets it for a moment.
pub(crate) const NEXT_STATE: u64 = 128;
/// Feature: segments may be compressed.
pub(crate) const COMPRESSED: u64 = 256;
/// Feature: segments may be cold.
pub(crate) const COLD: u64 = 512;
/// Feature: redactions may name members by their paths.
pub(crate) const REDACTED_PATHS: u64 = 1024;
/// Features that a version must know to read the store.
const KNOWN: u64 = TOMBSTONE
    | EXPIRY
    | COMPACTED
    | THINNED
    | SALVAGED
    | PROTECTED
    | REDACTED_TAGS
    | NEXT_STATE
    | COMPRESSED
    | COLD
    | REDACTED_PATHS;
/// The maximum number of segments in a manifest, which no real store reaches.
pub(crate) const SEGMENTS_MAX: u64 = 1 << 24;
/// Compatible feature: the store has a state log.
const STATE_LOG: u64 = 1;
/// Read-compatible feature: the store is a cluster node. Writing to it without its journal would assign
/// positions that other nodes have already used.
const NODE: u64 = 1;

/// The contents of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// The store's format, up to [`FORMAT`].
    pub(crate) format: u32,
    pub(crate) store_id: [u8; 16],
    /// Grows with every change of the list of segments.
    pub(crate) generation: u64,
    pub(crate) created_us: u64,
    /// Features that every reader must know.
    pub(crate) incompatible: u64,
    /// Number and generation of every segment, in order. The last one may be a spare, which has no
    /// events yet.
    pub(crate) segments: Vec<(u64, u64)>,
    /// Whether a newer version has declared the store read-only for older ones.
    pub(crate) read_only: bool,
    /// Whether the store is one of several nodes.
    pub(crate) is_node: bool,
    /// Whether the store has a state log.
    pub(crate) has_state_log: bool,
    /// The damage of the file, if a byte of it was corrected in memory.
    pub(crate) damage: Option<Damage>,
}

/// The reason why bytes are not a usable manifest.
#[derive(Debug)]
enum ManifestError {
    Damaged(&'static str),
    Newer(String),
}

/// The error of a store whose manifest is unreadable or missing.
pub(crate) fn damaged(length: u64, reason: &str) -> Error {
    Error::Corrupt { damage: vec![damage(length, reason)] }
}

pub(crate) fn damage(length: u64, reason: &str) -> Damage {
    let (reason, entities) = (reason.to_owned(), Vec::new());
    Damage { segment: MANIFEST, offset: 0, length, reason, positions: None, entities }
}

/// Whether a directory contains files of segments.
fn holds_segments(file_system: &dyn Fs, directory: &Path) -> bool {
    let names = file_system.list(&directory.join("segments")).unwrap_or_default();
    names.iter().any(|name| Path::new(name).extension().is_some_and(|ending| ending == "seg"))
}

/// The feature bit that a segment in this form requires.
pub(crate) fn feature_of(form: SegmentForm) -> u64 {
    match form {
        SegmentForm::Plain => 0,
        SegmentForm::Compressed => COMPRESSED,
        SegmentForm::Cold => COLD,
    }
}

impl Manifest {
    /// The last form, in the order plain, compressed, cold, that the feature bits allow.
    pub(crate) fn latest_form(&self) -> SegmentForm {
        let is_allowed = |form: &SegmentForm| self.incompatible & feature_of(*form) != 0;
        SegmentForm::ALL.into_iter().rfind(is_allowed).unwrap_or(SegmentForm::Plain)
    }

    /// Whether a segment is listed, in any generation.
    pub(crate) fn lists(&self, number: u64) -> bool {
        self.segments.iter().any(|(listed, _)| *listed == number)
    }

    /// Number and generation of the first listed segment above a number.
    pub(crate) fn next_after(&self, number: u64) -> Option<(u64, u64)> {
        let nth = self.segments.partition_point(|(listed, _)| *listed <= number);
        self.segments.get(nth).copied()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(FIXED_LEN + self.segments.len() * ROW_LEN + 4);
        out.extend_from_slice(&MAGIC);
        put_u32(&mut out, self.format);
        put_u32(&mut out, (FIXED_LEN + self.segments.len() * ROW_LEN + 4) as u32);
        let compatible = if self.has_state_log { STATE_LOG } else { 0 };
        for features in [self.incompatible, if self.is_node { NODE } else { 0 }, compatible] {
            put_u64(&mut out, features);
        }
        out.extend_from_slice(&self.store_id);
        put_u64(&mut out, self.generation);
        put_u64(&mut out, self.created_us);
        put_u32(&mut out, self.segments.len() as u32);
        put_u32(&mut out, 0);
        for (number, generation) in &self.segments {
            put_u64(&mut out, *number);
            put_u64(&mut out, *generation);
        }
        let crc = checksum::plain(&out);
        put_u32(&mut out, crc);
        out
    }

    /// Reads the manifest of the store in `directory`; `None` if there is none. One changed byte is
    /// corrected in memory.
    pub(crate) fn read(file_system: &dyn Fs, directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(NAME);
        if file_system.kind(&path).at(&path)?.is_none() {
            return Ok(None);
        }
        let file = file_system.open(&path, OpenMode::Read).at(&path)?;
        let limit = FIXED_LEN as u64 + SEGMENTS_MAX * ROW_LEN as u64;
        let bytes = match fs::read_all(&*file, limit) {
            Err(error) if fs::is_unreadable(&error) => return Err(damaged(0, fs::UNREADABLE)),
            Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                return Err(damaged(0, "the manifest is longer than it can be"));
            }
            read => read.at(&path)?,
        };
        match Self::decode(&bytes) {
            Ok(manifest) => Ok(Some(manifest)),
            Err(ManifestError::Newer(reason)) => Err(Error::format(&path, reason)),
            Err(ManifestError::Damaged(reason)) if holds_segments(file_system, directory) => {
                let mut ways = correction::correct_bytes(&bytes).into_iter();
                let corrected = ways.find_map(|bytes| Self::decode(&bytes).ok());
                let length = bytes.len() as u64;
                let corrected = corrected.ok_or_else(|| damaged(length, reason))?;
                Ok(Some(Self { damage: Some(damage(length, reason)), ..corrected }))
            }
            Err(ManifestError::Damaged(reason)) => {
                let reason =
                    format!("{reason}, and there are no segments: this is not a Tetralog store");
                Err(Error::format(&path, reason))
            }
        }
    }

    /// Decodes a manifest that is meant for a directory. Returns `None` if it is damaged.
    pub(crate) fn parse(bytes: &[u8], directory: &Path) -> Result<Option<Self>> {
        match Self::decode(bytes) {
            Err(ManifestError::Newer(reason)) => Err(Error::format(directory, reason)),
            decoded => Ok(decoded.ok()),
        }
    }

    /// Whether this version can read bytes as a manifest.
    pub(crate) fn is_whole(bytes: &[u8]) -> bool {
        Self::decode(bytes).is_ok()
    }

    fn decode(bytes: &[u8]) -> std::result::Result<Self, ManifestError> {
        let damaged = ManifestError::Damaged;
        let (fields, crc) = bytes
            .split_last_chunk::<4>()
            .ok_or(damaged("the manifest is shorter than it can be"))?;
        if fields.get(..MAGIC.len()) != Some(&MAGIC[..]) {
            return Err(damaged("the manifest does not start with the magic bytes"));
        }
        if checksum::plain(fields) != u32::from_le_bytes(*crc) {
            return Err(damaged("the manifest does not match its CRC"));
        }
        let mut reader = Reader::new(fields.get(MAGIC.len()..).unwrap_or_default());
        let (format, _length) = (reader.u32().unwrap_or(0), reader.u32());
        let (incompatible, read_compatible) =
            (reader.u64().unwrap_or(0), reader.u64().unwrap_or(0));
        if !(1..=FORMAT).contains(&format) || incompatible & !KNOWN != 0 {
            return Err(ManifestError::Newer(format!(
                "the manifest is of format {format}, features 0x{incompatible:x}; this version reads \
                 format {FORMAT}: open the store with a newer version"
            )));
        }
        let manifest = (|| {
            let compatible = reader.u64()?;
            let store_id = reader.array()?;
            let generation = reader.u64()?;
            let created_us = reader.u64()?;
            let count = reader.u32()? as usize;
            reader.u32()?;
            let whole = count.checked_mul(ROW_LEN)? == reader.remaining();
            let rows = (0..count).map(|_| Some((reader.u64()?, reader.u64()?)));
            let segments = if whole {
                rows.collect::<Option<Vec<_>>>()?
            } else {
                return None;
            };
            let (read_only, is_node) = (read_compatible & !NODE != 0, read_compatible & NODE != 0);
            let has_state_log = compatible & STATE_LOG != 0;
            Some(Self {
                format,
                store_id,
                generation,
                created_us,
                incompatible,
                segments,
                read_only,
                is_node,
                has_state_log,
                damage: None,
            })
        })();
        manifest.ok_or(damaged("the manifest has a length that does not fit its contents"))
    }

    /// Replaces the manifest of the store in `directory`.
    pub(crate) fn write(&self, file_system: &dyn Fs, directory: &Path) -> Result<()> {
        let path = directory.join(NAME);
        fs::replace(file_system, &path, &self.encode()).at(&path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        Manifest {
            format: FORMAT,
            store_id: [3; 16],
            generation: 7,
            created_us: 9,
            incompatible: TOMBSTONE,
            segments: vec![(1, 1), (2, 4)],
            read_only: false,
            is_node: false,
            has_state_log: true,
            damage: None,
        }
    }

    #[test]
    fn a_manifest_reads_back_as_written() {
        let bytes = manifest().encode();
        assert_eq!(Manifest::decode(&bytes).unwrap(), manifest());
    }

    #[test]
    fn any_flipped_bit_or_cut_is_noticed() {
        let bytes = manifest().encode();
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert!(Manifest::decode(&flipped).is_err(), "byte {at}");
            assert!(Manifest::decode(&bytes[..at]).is_err(), "cut at {at}");
        }
    }
}
