//! Salvages segments whose damage cannot be corrected. Each is rewritten with all its intact events, and a stub
//! for each lost one.
//!
//! An intact record may depend on damaged bytes for its position, strings or recorded time. `survey.rs` and
//! `gap.rs` find the records, `indexed.rs`, `chains.rs` and `search.rs` recover what they lack, and `write.rs`
//! builds the new file.
//!
//! Invariant: the kept events keep their positions, versions and links. A string, position or entity is accepted
//! only on the evidence of a checksum, an index, an entity's chain or a link.

mod chains;
mod gap;
mod indexed;
mod search;
mod source;
mod survey;
mod write;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::changed::Change;
use super::plan::Plan;
use super::report::{Action, RepairStep};
use crate::codec::used_length;
use crate::error::{AtPath, Damage, Error, MANIFEST, Result};
use crate::format::manifest::{COMPACTED, Manifest, SALVAGED, THINNED};
use crate::format::published;
use crate::fs::read_around;
use crate::index::IndexFile;
use crate::log::{CopiedBlock, run_name};
use crate::progress::Progress;
use crate::raw::RawStore;
use crate::segment::{HEADER_PAGE, Segment, SegmentHeader, file_name};

pub(super) use source::frame_before;
use source::{Source, references};
use survey::{FrameStart, Limit, Slot, Survey};
use write::{Heads, write};

/// The maximum number of rewrites of one segment. Each verification may find further broken links.
const ATTEMPTS_MAX: u32 = 4;

/// The damaged segments of a log, in order, and the log as it can be read.
struct Salvage<'a> {
    store: &'a RawStore,
    surveys: Vec<Survey>,
}

impl Salvage<'_> {
    fn survey_at(&self, position: u64) -> Option<&Survey> {
        self.surveys.iter().find(|survey| survey.slot(position).is_some())
    }
}

impl Plan {
    /// Plans to write the damaged segments again. Returns false if nothing intact follows the damage.
    pub(super) fn salvage(&mut self, damage: &[Damage], progress: &dyn Progress) -> Result<bool> {
        if damage.iter().any(|one| one.segment == MANIFEST) {
            return Ok(false);
        }
        let Some(manifest) = Manifest::read(&*self.changed(), &self.directory)? else {
            return Ok(false);
        };
        let store = match self.open_changed(progress) {
            Err(Error::Corrupt { .. }) => return Ok(false),
            store => store?,
        };
        let mut salvage =
            Salvage { store: &store, surveys: self.survey_all(&manifest, damage, &store)? };
        salvage.surveys.iter_mut().try_for_each(|survey| self.restore_blocks(survey))?;
        salvage.follow_chains()?;
        salvage.search();
        let (mut heads, mut any, mut next_log_index) = (Heads::new(), false, None);
        for mut survey in salvage.surveys {
            let number = survey.source.header.number;
            survey.drop_unusable(damage);
            let next = self.next_header(number)?;
            let is_last = self.last_with_header(&manifest)? == Some(number);
            if is_last && survey.is_damaged_only_at_its_end() {
                // The cut follows in the first round that salvages nothing.
                self.unusable += if any { 0 } else { survey.unusable };
                break;
            }
            let attempts = self.salvaged.entry(number).or_default();
            *attempts += 1;
            if *attempts > ATTEMPTS_MAX {
                return Err(self.irreparable());
            }
            let mut header = self.salvaged_header(&survey.source.header);
            if let Some((before, index)) = next_log_index
                && header.first_number == before + 1
            {
                header.base_log_index = index;
            }
            let header = self.protect(header);
            let written =
                write(&survey, &header, next.map(|next| next.base_log_index), &store, &mut heads)?;
            next_log_index = Some((number, written.next_log_index));
            if is_last {
                let start = (survey.positions().end, written.next_log_index, written.recorded_us);
                self.end_after_salvage(&manifest, &header, start, damage)?;
            }
            self.replace_segment(&survey, written.bytes);
            any = true;
        }
        if any {
            self.change_manifest(|manifest| {
                manifest.incompatible |= COMPACTED | THINNED | SALVAGED;
            })?;
        }
        Ok(any)
    }

    /// Surveys the damaged segments, up to the last one that can be opened.
    fn survey_all(
        &self,
        manifest: &Manifest,
        damage: &[Damage],
        store: &RawStore,
    ) -> Result<Vec<Survey>> {
        let mut last_damage = BTreeMap::new();
        for one in damage {
            let known = last_damage.entry(one.segment).or_insert(0);
            *known = one.offset.max(*known);
        }
        let last = self.last_with_header(manifest)?.unwrap_or(0);
        // Without the next segment's header, a zeroed frame looks like the end of the log.
        if last_damage.keys().any(|number| *number > last) {
            last_damage.insert(last, u64::MAX);
        }
        let mut surveys: Vec<Survey> = Vec::new();
        for (number, generation) in manifest.segments.iter().filter(|(number, _)| *number <= last) {
            let Some(last_damage) = last_damage.get(number).copied() else { continue };
            let path = self.segments().join(file_name(*number, *generation));
            let source = if let Some(segment) = self.open_segment(*number)? {
                Source::new(segment.header.clone(), segment.checksum.clone(), read_used(&segment)?)
            } else {
                let header = self.lost_header(manifest, (*number, *generation), surveys.last())?;
                let checksum = header.checksum(self.integrity.as_ref());
                Source::new(header, checksum, Vec::new())
            };
            let indexes = self.indexes_of(&source.header, path);
            let next = self.next_header(*number)?.map(|next| (next.base_position, next.created_us));
            let limit =
                Limit { next, last_damage: if *number < last { u64::MAX } else { last_damage } };
            let mut survey = Survey::of(source, limit).ok_or_else(|| self.irreparable())?;
            indexed::find_positions(&mut survey, &indexes);
            chains::find_positions(&mut survey, store);
            survey.fill_gaps();
            indexed::describe(&mut survey, &indexes);
            surveys.push(survey);
        }
        Ok(surveys)
    }

    /// The number of the last listed segment that can be opened.
    fn last_with_header(&self, manifest: &Manifest) -> Result<Option<u64>> {
        for (number, _) in manifest.segments.iter().rev() {
            if self.open_segment(*number)?.is_some() {
                return Ok(Some(*number));
            }
        }
        Ok(None)
    }

    /// Builds a header for a segment that is lost entirely. It prefers the original from the catalog, which is
    /// needed to open the segment's index.
    fn lost_header(
        &self,
        manifest: &Manifest,
        name: (u64, u64),
        surveyed: Option<&Survey>,
    ) -> Result<SegmentHeader> {
        let mut header = self.header_after_previous(manifest, name)?.0;
        if let Some(before) = surveyed.filter(|one| header.follows(&one.source.header)) {
            header.base_position = before.positions().end;
        }
        let header = self.protect(header);
        let is_original = |one: &SegmentHeader| {
            one.base_position == header.base_position
                && one.protected.is_some() == header.protected.is_some()
                && SegmentHeader::is_authentic(
                    &one.encode(),
                    &one.checksum(self.integrity.as_ref()),
                )
        };
        Ok(self.catalogued(manifest, name).filter(is_original).unwrap_or(header))
    }

    /// Opens the index of a segment, or else its runs, even though the segment's bytes have changed.
    fn indexes_of(&self, header: &SegmentHeader, path: PathBuf) -> Vec<Arc<IndexFile>> {
        let segment = Arc::new(Segment::lazy(
            &self.fs,
            path,
            header.clone(),
            0,
            HEADER_PAGE,
            self.integrity.as_ref(),
        ));
        let open =
            |path: &Path, start| IndexFile::open(&self.fs, path, &segment, start).map(Arc::new);
        if let Some(index) = open(&segment.index_path(), HEADER_PAGE) {
            return vec![index];
        }
        let run =
            |start| open(&self.directory.join("runs").join(run_name(header.number, start)), start);
        let next = |before: &Arc<IndexFile>| {
            let extent = before.extent();
            run(extent.end).filter(|_| extent.end > extent.start)
        };
        std::iter::successors(run(HEADER_PAGE), next).collect()
    }

    /// Restores the tombstones that were lost in the gaps from their second copy.
    fn restore_blocks(&mut self, survey: &mut Survey) -> Result<()> {
        let mut starts = Vec::new();
        for gap in &survey.gaps {
            let stood_here = |one: &mut CopiedBlock| {
                (gap.positions.start..=gap.positions.end).contains(&one.base)
                    && one.recorded_us <= gap.times.1
            };
            for one in
                self.planned.iter_mut().flat_map(|blocks| blocks.lost.extract_if(.., stood_here))
            {
                let tombstone = one.block.encode();
                starts.push(FrameStart { tombstone, ..FrameStart::new(one.base, one.recorded_us) });
            }
            if gap.may_hide_events() {
                self.note_loss(survey.source.header.number, gap.offsets.start)?;
            }
        }
        survey.add_frames(starts);
        Ok(())
    }

    fn salvaged_header(&self, old: &SegmentHeader) -> SegmentHeader {
        let mut salt = [0; 8];
        self.host.random(&mut salt);
        SegmentHeader {
            salt,
            is_compacted: true,
            is_thinned: true,
            is_salvaged: true,
            ..old.clone()
        }
    }

    /// Plans the new file of a segment. It keeps its name, so that one rename replaces it.
    fn replace_segment(&mut self, survey: &Survey, bytes: Vec<u8>) {
        let SegmentHeader { number, generation, .. } = survey.source.header;
        let path = self.segments().join(file_name(number, generation));
        let (file, length) = (self.name_of(&path), bytes.len() as u64);
        self.discard_corrections(number);
        self.steps.push(RepairStep {
            action: Action::Salvage,
            segment: number,
            offset: 0,
            length,
            file,
        });
        self.remove_derived(&path);
        self.changes.insert(path, Change::Replace(bytes.into()));
        self.unusable += survey.unusable;
        self.estimated.insert(number, survey.estimated());
    }

    /// Starts a new active segment, because the salvaged last segment is sealed. `start` has the new segment's
    /// first position, log index and time.
    fn end_after_salvage(
        &mut self,
        manifest: &Manifest,
        last: &SegmentHeader,
        start: (u64, u64, u64),
        damage: &[Damage],
    ) -> Result<()> {
        // `HEAD` still points to the old end of the log.
        self.changes.insert(self.directory.join(published::NAME), Change::Remove);
        if let Some(later) = damage.iter().find(|one| one.segment > last.number) {
            self.note_loss(later.segment, 0)?;
            self.remove_after(manifest, last.number + 1, 0);
        }
        self.change_manifest(|manifest| {
            manifest.segments.retain(|(number, _)| *number <= last.number);
        })?;
        self.start_segment(last, start, |_| Vec::new()).map(drop)
    }
}

impl Survey {
    /// The positions of the n-th frame.
    fn positions_of(&self, frame: usize) -> std::ops::Range<u64> {
        let base =
            |nth: usize| self.frames.get(nth).map_or(self.positions().end, |start| start.base);
        base(frame)..base(frame + 1)
    }

    /// Makes stubs of the records that lack a string, and of those whose links were reported as broken.
    fn drop_unusable(&mut self, damage: &[Damage]) {
        let number = self.source.header.number;
        let own = damage.iter().filter(|one| one.segment == number && !one.is_of_string());
        let broken: BTreeMap<u64, u64> =
            own.filter_map(|one| Some((one.positions?.0, one.offset))).collect();
        for position in self.positions() {
            let (Some(Slot::Record(offset)), Some(record)) =
                (self.slot(position), self.record(position))
            else {
                continue;
            };
            let is_broken = broken.get(&position) == Some(&u64::from(*offset));
            if !is_broken && references(&record).all(|one| self.source.text(one).is_some()) {
                continue;
            }
            let stub = self.stub_of(position, &record);
            self.unusable += u64::from(!is_broken && !record.is_removed());
            self.stubs.extend(
                stub.map(|stub| (position, survey::Stub { is_unchecked: is_broken, ..stub })),
            );
            self.set(position, Slot::Lost);
        }
    }

    /// Whether nothing is kept after the first damage, so that a cut loses no more.
    fn is_damaged_only_at_its_end(&self) -> bool {
        let is_empty_end = |gap: &gap::Gap| gap.is_open && gap.positions.is_empty();
        self.gaps.iter().all(is_empty_end)
            && !self.positions().any(|position| self.is_lost(position))
            && (!self.gaps.is_empty() || self.is_sealed)
    }

    /// Number of kept events whose recorded time is an estimate.
    fn estimated(&self) -> u64 {
        let frames = self.frames.iter().enumerate().filter(|(_, start)| start.is_estimated);
        let records =
            frames.flat_map(|(nth, _)| self.positions_of(nth)).filter_map(|at| self.record(at));
        records.filter(|record| !record.is_removed()).count() as u64
    }
}

/// Reads a segment without the zeros at its end.
fn read_used(segment: &Segment) -> Result<Vec<u8>> {
    let mut bytes = vec![0; segment.file_length()? as usize];
    let read = read_around(&*segment.file()?, &mut bytes, 0, &mut Vec::new()).at(&segment.path)?;
    bytes.truncate(read);
    // The last record may end in zeros, so all of its frame is kept.
    bytes.truncate(used_length(&bytes) + crate::limits::FRAME_MAX_BYTES as usize);
    bytes.shrink_to_fit();
    Ok(bytes)
}
