//! The catalog is one small file that summarises the sealed segments, the active segment's runs and
//! the key index, so that opening a store need not touch their files. It is derived data: it is
//! trusted only if it matches the log, and without it the files themselves are read.
//!
//! The catalog lists a prefix of the segments, and the salt of the segment that follows them. Salts
//! are random, and a segment is started only when all earlier ones are final. So a log that has the
//! segment with that salt also has the listed ones. The checks that opening skips are made when
//! each file is first used.

use std::collections::HashSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::layout::Layout;
use super::shared::Shared;
use crate::codec::{Reader, put_u32, put_u64, u32_at};
use crate::error::{AtPath, Result};
use crate::format::mac::{DerivedMacs, MAC_LEN};
use crate::format::manifest::Manifest;
use crate::fs::{Fs, OpenMode, read_all};
use crate::index::keys::{Coverage, Family, KeyFile};
use crate::index::{IndexFile, Part, RemovedCount, Summary};
use crate::segment::{FIELDS_LEN, HEADER_PAGE, HeaderPage, Segment, SegmentHeader, file_name};

/// Name of the catalog in the directory of runs.
const NAME: &str = "catalog";
const MAGIC: [u8; 8] = *b"TETRACAT";
const VERSION: u32 = 3;
/// The version in a protected store. It has the headers of protected segments too, and a MAC before its CRC.
const PROTECTED_VERSION: u32 = 4;
/// The largest catalog that is read, which is more than any store needs.
const MAX_BYTES: u64 = 1 << 30;

/// A sealed segment with its index.
#[derive(Debug, Clone, PartialEq, Eq)]
struct SealedSegment {
    header: SegmentHeader,
    summary: Summary,
}

/// A key index file's coverage and number of rows.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ListedKeyFile {
    family: Family,
    coverage: Coverage,
    rows: u64,
}

/// The catalog of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Catalog {
    store_id: [u8; 16],
    /// Consecutive segments, from the first on.
    sealed: Vec<SealedSegment>,
    /// Salt of the segment after the sealed ones.
    next_salt: [u8; 8],
    /// The headers of the protected segments among these. Repair could not reconstruct a lost one,
    /// because the full salt is stored nowhere else.
    protected: Vec<SegmentHeader>,
    /// Runs of that segment, from its first frame on.
    runs: Vec<Summary>,
    /// Files of the key index that were found to belong to this log.
    key_files: Vec<ListedKeyFile>,
}

impl Catalog {
    /// Makes the catalog of a layout. `None` if there is nothing to list.
    pub(crate) fn of(layout: &Layout) -> Option<Self> {
        let mut parts = layout.parts.iter();
        let mut sealed = Vec::new();
        for segment in &layout.segments {
            let Some(Part::File(file)) = parts.next() else { break };
            let own = segment.is_sealed() && file.is_of_whole_segment();
            if !own || !Arc::ptr_eq(file.segment(), segment) {
                break;
            }
            let (header, summary) = (segment.header.clone(), file.summary().clone());
            sealed.push(SealedSegment { header, summary });
        }
        let next = layout.segments.get(sealed.len())?;
        let mut own = layout.parts.iter().filter(|part| Arc::ptr_eq(part.segment(), next));
        let runs = std::iter::from_fn(|| match own.next()? {
            Part::File(file) => Some(file.summary().clone()),
            Part::Tail(_) => None,
        });
        let key_files = Family::ALL.into_iter().flat_map(|family| {
            let files = layout.key_index(family).files().iter();
            let listed = |file: &Arc<KeyFile>| {
                let (coverage, rows) = (file.coverage().clone(), file.count() as u64);
                ListedKeyFile { family, coverage, rows }
            };
            files.map(listed).collect::<Vec<_>>()
        });
        let headers = sealed.iter().map(|sealed| &sealed.header).chain([&next.header]);
        let protected = headers.filter(|header| header.protected.is_some()).cloned().collect();
        let catalog = Self {
            store_id: next.header.store_id,
            protected,
            sealed,
            next_salt: next.header.salt,
            runs: runs.collect(),
            key_files: key_files.collect(),
        };
        let Self { sealed, protected, runs, key_files, .. } = &catalog;
        let is_empty =
            sealed.is_empty() && protected.is_empty() && runs.is_empty() && key_files.is_empty();
        if is_empty { None } else { Some(catalog) }
    }

    /// Reads the store's catalog. Returns `None` unless it matches the manifest and the files that
    /// exist.
    pub(crate) fn read(
        shared: &Shared,
        manifest: &Manifest,
        names: &HashSet<&str>,
    ) -> Option<Self> {
        let macs = shared.derived_macs(MAGIC);
        let catalog = Self::load(&*shared.fs, &shared.runs_directory(), macs.as_ref())?;
        let listed = |(sealed, listed): (&SealedSegment, &(u64, u64))| {
            let (number, generation) = *listed;
            let name = file_name(number, generation);
            let index = Path::new(&name).with_extension("idx");
            (sealed.header.number, sealed.header.generation) == *listed
                && names.contains(name.as_str())
                && index.to_str().is_some_and(|index| names.contains(index))
        };
        let fits = catalog.store_id == manifest.store_id
            && catalog.sealed.len() < manifest.segments.len()
            && catalog.sealed.iter().zip(&manifest.segments).all(listed);
        fits.then_some(catalog)
    }

    fn load(fs: &dyn Fs, runs: &Path, macs: Option<&DerivedMacs>) -> Option<Self> {
        let file = fs.open(&path(runs), OpenMode::Read).ok()?;
        Self::decode(&read_all(&*file, MAX_BYTES).ok()?, macs)
    }

    /// Returns the headers in a store's catalog, even if it does not match the store's files. The
    /// catalog is not authenticated here, but a protected header has its own MAC.
    pub(crate) fn headers(fs: &dyn Fs, runs: &Path) -> impl Iterator<Item = SegmentHeader> + use<> {
        let Self { sealed, protected, .. } = Self::load(fs, runs, None).unwrap_or_default();
        protected.into_iter().chain(sealed.into_iter().map(|sealed| sealed.header))
    }

    /// The salt of the segment after those in the catalog of a store.
    pub(crate) fn next_salt(fs: &dyn Fs, runs: &Path) -> Option<[u8; 8]> {
        Self::load(fs, runs, None).map(|catalog| catalog.next_salt)
    }

    /// Number of segments in the catalog.
    pub(crate) fn len(&self) -> usize {
        self.sealed.len()
    }

    /// Number of the last segment in the catalog; 0 if there is none.
    pub(crate) fn last_number(&self) -> u64 {
        self.sealed.last().map_or(0, |last| last.header.number)
    }

    /// Whether a segment is the one after those of the catalog.
    pub(crate) fn is_followed_by(&self, next: &Segment) -> bool {
        let base = self.sealed.last().map_or(0, |last| last.summary.next_position());
        next.header.salt == self.next_salt && next.header.base_position == base
    }

    /// Whether every segment's file has an undamaged header page that matches the catalog.
    pub(crate) fn has_header_pages(&self, shared: &Shared) -> bool {
        let is_whole =
            |segment: &Segment| segment.file().is_ok() && segment.header_damage().is_none();
        self.segments(shared).iter().all(|(segment, _)| is_whole(segment))
    }

    /// Returns the segments and their indexes, without opening any file.
    pub(crate) fn segments(&self, shared: &Shared) -> Vec<(Arc<Segment>, Part)> {
        let (fs, folder) = (&shared.fs, shared.segments_directory());
        let segment = |SealedSegment { header, summary }: &SealedSegment| {
            let path = folder.join(file_name(header.number, header.generation));
            let (next, end) = (summary.next_position(), summary.extent.end);
            let segment =
                Arc::new(Segment::lazy(fs, path, header.clone(), next, end, shared.integrity()));
            let index = IndexFile::lazy(fs, &segment, segment.index_path(), summary.clone());
            (segment, Part::File(Arc::new(index)))
        };
        self.sealed.iter().map(segment).collect()
    }

    /// Summaries of a segment's runs, from its first frame on; empty if the catalog has none.
    pub(crate) fn runs_of(&self, segment: &Segment) -> &[Summary] {
        if self.is_followed_by(segment) { &self.runs } else { &[] }
    }

    /// Coverage and number of rows of the key index file for these positions, if the catalog lists
    /// one.
    pub(crate) fn key_file(
        &self,
        family: Family,
        positions: &Range<u64>,
    ) -> Option<(Coverage, usize)> {
        let mut files = self.key_files.iter();
        let file =
            files.find(|one| one.family == family && one.coverage.positions == *positions)?;
        Some((file.coverage.clone(), usize::try_from(file.rows).ok()?))
    }

    /// Writes the catalog over the old one. It is not synced: its CRC shows whether it is intact.
    pub(crate) fn write(&self, shared: &Shared) -> Result<()> {
        let (fs, runs) = (&*shared.fs, shared.runs_directory());
        if !self.protected.is_empty() {
            // The catalog may be the first file in that directory.
            fs.create_dir_all(&runs).at(&runs)?;
        }
        let path = path(&runs);
        let temporary = path.with_extension("tmp");
        let file = fs.open(&temporary, OpenMode::Create).at(&temporary)?;
        file.write_at(&self.encode(shared.derived_macs(MAGIC).as_ref()), 0).at(&temporary)?;
        fs.rename(&temporary, &path).at(&path)
    }

    pub(crate) fn remove(fs: &dyn Fs, runs: &Path) -> Result<()> {
        let path = path(runs);
        fs.remove(&path).at(&path)
    }

    fn summaries(&self) -> impl Iterator<Item = &Summary> {
        self.sealed.iter().map(|sealed| &sealed.summary).chain(&self.runs)
    }

    fn encode(&self, macs: Option<&DerivedMacs>) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend_from_slice(&MAGIC);
        put_u32(&mut out, if macs.is_some() { PROTECTED_VERSION } else { VERSION });
        out.extend_from_slice(&self.store_id);
        out.extend_from_slice(&self.next_salt);
        if macs.is_some() {
            put_u32(&mut out, self.protected.len() as u32);
            self.protected
                .iter()
                .for_each(|header| out.extend(header.encode().iter().take(FIELDS_LEN)));
        }
        put_u32(&mut out, self.sealed.len() as u32);
        for SealedSegment { header, summary } in &self.sealed {
            put_u64(&mut out, header.number);
            put_u64(&mut out, header.generation);
            put_u64(&mut out, header.base_log_index);
            out.extend_from_slice(&header.salt);
            put_u64(&mut out, header.created_us);
            summary.put(&mut out);
        }
        put_u32(&mut out, self.runs.len() as u32);
        self.runs.iter().for_each(|run| run.put(&mut out));
        put_u32(&mut out, self.key_files.len() as u32);
        for ListedKeyFile { family, coverage, rows } in &self.key_files {
            put_u32(&mut out, u32::from(*family == Family::Ids));
            put_u32(&mut out, coverage.last_frame_crc);
            let Coverage { positions, segment, end, .. } = coverage;
            for field in [positions.start, positions.end, *segment, *end, *rows] {
                put_u64(&mut out, field);
            }
        }
        let is_compacted = self.sealed.iter().any(|sealed| sealed.header.is_compacted);
        if is_compacted || self.summaries().any(|summary| summary.tombstone_count > 0) {
            self.summaries().for_each(|summary| put_u32(&mut out, summary.tombstone_count));
        }
        if is_compacted {
            let flags = self.sealed.iter().map(|SealedSegment { header, .. }| {
                u32::from(header.is_compacted)
                    | u32::from(header.is_thinned) << 1
                    | u32::from(header.is_salvaged) << 2
            });
            flags.for_each(|flags| put_u32(&mut out, flags));
            for SealedSegment { header, summary } in
                self.sealed.iter().filter(|sealed| sealed.header.is_thinned)
            {
                put_u64(&mut out, header.first_number);
                summary.removed.put(&mut out);
            }
        }
        let tag = macs.map(|macs| macs.of(0, &out));
        out.extend(tag.iter().flatten());
        let crc = crate::format::checksum::plain(&out);
        put_u32(&mut out, crc);
        out
    }

    fn decode(bytes: &[u8], macs: Option<&DerivedMacs>) -> Option<Self> {
        let (fields, crc) = bytes.split_last_chunk::<4>()?;
        if crate::format::checksum::plain(fields) != u32::from_le_bytes(*crc) {
            return None;
        }
        let is_protected = u32_at(fields, MAGIC.len()) == PROTECTED_VERSION;
        let mac_len = if is_protected { MAC_LEN } else { 0 };
        let (fields, tag) = fields.split_at_checked(fields.len().checked_sub(mac_len)?)?;
        let mut reader = Reader::new(fields);
        let is_known = reader.array()? == MAGIC && (reader.u32()? == VERSION || is_protected);
        if !is_known || macs.is_some_and(|macs| !macs.holds(0, fields, tag)) {
            return None;
        }
        let (store_id, next_salt) = (reader.array()?, reader.array()?);
        let protected: Vec<SegmentHeader> = (0..if is_protected { reader.u32()? } else { 0 })
            .map(|_| match SegmentHeader::fields(reader.take(FIELDS_LEN)?)? {
                HeaderPage::Whole(header) => Some(header),
                _ => None,
            })
            .collect::<Option<_>>()?;
        let mut next_position = 0;
        let mut sealed: Vec<SealedSegment> = (0..reader.u32()?)
            .map(|_| {
                let sealed = SealedSegment::read(&mut reader, store_id)?;
                let follows = sealed.header.base_position == next_position;
                next_position = sealed.summary.next_position();
                follows.then_some(sealed)
            })
            .collect::<Option<_>>()?;
        let mut runs: Vec<Summary> =
            (0..reader.u32()?).map(|_| Summary::read(&mut reader)).collect::<Option<_>>()?;
        let key_files = (0..reader.u32()?)
            .map(|_| {
                let family = if reader.u32()? == 0 { Family::Heads } else { Family::Ids };
                let last_frame_crc = reader.u32()?;
                let positions = reader.u64()?..reader.u64()?;
                let (segment, end, rows) = (reader.u64()?, reader.u64()?, reader.u64()?);
                let coverage = Coverage { positions, segment, end, last_frame_crc };
                Some(ListedKeyFile { family, coverage, rows })
            })
            .collect::<Option<_>>()?;
        if reader.remaining() > 0 {
            let summaries = sealed.iter_mut().map(|sealed| &mut sealed.summary);
            for summary in summaries.chain(&mut runs) {
                summary.tombstone_count = reader.u32()?;
            }
        }
        if reader.remaining() > 0 {
            for sealed in &mut sealed {
                let flags = reader.u32()?;
                sealed.header.is_compacted = flags & 1 != 0;
                sealed.header.is_thinned = flags & 2 != 0;
                sealed.header.is_salvaged = flags & 4 != 0;
            }
            for sealed in sealed.iter_mut().filter(|sealed| sealed.header.is_thinned) {
                sealed.header.first_number = reader.u64()?;
                sealed.summary.removed = RemovedCount::read(&mut reader)?;
            }
        }
        for SealedSegment { header, .. } in &mut sealed {
            let nth = protected.binary_search_by_key(&header.number, |own| own.number).ok();
            header.protected = nth.and_then(|nth| protected.get(nth)?.protected);
        }
        Some(Self { store_id, sealed, next_salt, protected, runs, key_files })
    }
}

impl SealedSegment {
    fn read(reader: &mut Reader<'_>, store_id: [u8; 16]) -> Option<Self> {
        let (number, generation, base_log_index) = (reader.u64()?, reader.u64()?, reader.u64()?);
        let (salt, created_us) = (reader.array()?, reader.u64()?);
        let summary = Summary::read(reader)?;
        let header = SegmentHeader {
            store_id,
            number,
            first_number: number,
            generation,
            base_position: summary.base,
            base_log_index,
            salt,
            created_us,
            is_compacted: false,
            is_thinned: false,
            is_salvaged: false,
            read_only: false,
            protected: None,
        };
        (summary.extent.start == HEADER_PAGE).then_some(Self { header, summary })
    }
}

fn path(runs: &Path) -> PathBuf {
    runs.join(NAME)
}
