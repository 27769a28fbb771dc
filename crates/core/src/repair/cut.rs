//! Cuts the log off before damage that cannot be corrected.

use std::path::Path;
use std::sync::Arc;

use super::changed::Change;
use super::plan::{Plan, edit};
use super::report::{Action, RepairStep};
use crate::error::{Damage, Error, MANIFEST, Result};
use crate::format::manifest::{Manifest, SALVAGED};
use crate::format::published;
use crate::fs::Kind;
use crate::limits::SEGMENT_MIN_BYTES;
use crate::progress::Progress;
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, SegmentHeader, file_name};

impl Plan {
    /// Plans to end the log before its first event.
    pub(super) fn empty(&mut self, progress: &dyn Progress) -> Result<()> {
        let (reason, entities) = (String::new(), Vec::new());
        let start = Damage { segment: 1, offset: 0, length: 0, reason, positions: None, entities };
        self.cut_at(&start, &[])?;
        self.change_manifest(|manifest| manifest.incompatible &= !SALVAGED)?;
        self.make(true, progress)
    }

    /// Plans to cut the log off before damage that cannot be corrected.
    pub(super) fn cut_at(&mut self, damage: &Damage, all: &[Damage]) -> Result<()> {
        let manifest = match Manifest::read(&*self.changed(), &self.directory) {
            Ok(Some(manifest)) if damage.segment != MANIFEST => manifest,
            _ => return Err(Error::Corrupt { damage: all.to_vec() }),
        };
        let end = self.whole_before(damage)?;
        if self.cut.is_some_and(|earlier| earlier <= end) {
            return Err(Error::Corrupt { damage: all.to_vec() });
        }
        self.cut = Some(end);
        self.note_loss(damage.segment, damage.offset)?;
        self.steps.retain(|step| {
            step.action == Action::Rename
                || step.segment == MANIFEST && step.action != Action::Cut
                || (step.segment, step.offset) < end
                    && !matches!(step.action, Action::Cut | Action::Remove)
        });
        let (number, offset) = end;
        if offset < HEADER_PAGE && damage.positions.is_none() {
            // The segment held an unknown number of events. One is counted, because the report must
            // not say that nothing was lost.
            self.before = self.before.max(1);
        }
        self.remove_after(&manifest, number, offset);
        let mut kept = manifest;
        let keeps = offset >= HEADER_PAGE;
        kept.segments.retain(|(listed, _)| *listed < number || keeps && *listed == number);
        kept.generation += 1;
        if kept.segments.is_empty() {
            self.start_empty_log(&mut kept);
        }
        self.replace_manifest(Action::Manifest, kept.encode());
        Ok(())
    }

    /// Removes everything from an offset of a segment on, and all derived files.
    pub(super) fn remove_after(&mut self, manifest: &Manifest, number: u64, offset: u64) {
        for (listed, generation) in &manifest.segments {
            let path = self.segments().join(file_name(*listed, *generation));
            if *listed < number {
                continue;
            }
            if *listed == number && offset >= HEADER_PAGE {
                edit(&mut self.changes, &path, |edit| {
                    edit.pieces.split_off(&offset);
                    edit.zeros_from = Some(offset);
                });
                let file = self.name_of(&path);
                let step =
                    RepairStep { action: Action::Cut, segment: number, offset, length: 0, file };
                self.steps.push(step);
            } else if matches!(self.fs.kind(&path), Ok(Some(_))) {
                self.changes.insert(path.clone(), Change::Remove);
                let file = self.name_of(&path);
                let (action, segment) = (Action::Remove, *listed);
                self.steps.push(RepairStep { action, segment, offset: 0, length: 0, file });
            }
            self.remove_derived(&path);
        }
        self.changes.insert(self.directory.join(published::NAME), Change::Remove);
    }

    /// Removes the index of a segment, and all runs.
    pub(super) fn remove_derived(&mut self, segment: &Path) {
        self.changes.insert(segment.with_extension("idx"), Change::Remove);
        let runs = self.directory.join("runs");
        for path in self.fs.list(&runs).unwrap_or_default().iter().map(|name| runs.join(name)) {
            if matches!(self.fs.kind(&path), Ok(Some(Kind::File))) {
                self.changes.insert(path, Change::Remove);
            }
        }
    }

    /// Records that this damage may have destroyed deletions, if the copy of the tombstones may be incomplete.
    pub(super) fn note_loss(&mut self, segment: u64, offset: u64) -> Result<()> {
        if self.known.as_ref().is_some_and(|known| known.may_lack) {
            let time = self.time_before((segment, offset))?;
            self.lost_since_us = Some(self.lost_since_us.map_or(time, |other| other.min(time)));
        }
        Ok(())
    }

    /// The recorded time of the last intact frame before an offset of a segment.
    fn time_before(&self, damage: (u64, u64)) -> Result<u64> {
        // Segment numbers can be huge, so visit only the listed ones.
        let listed = Manifest::read(&*self.changed(), &self.directory)?.map(|one| one.segments);
        let numbers = listed.into_iter().flatten().map(|(number, _)| number);
        for number in numbers.filter(|number| *number <= damage.0).rev() {
            let Some((_, path)) = self.file_of(number)? else { continue };
            let Ok(segment) = self.open_file(&path)? else {
                continue;
            };
            let segment = Arc::new(segment);
            let mut time = segment.header.created_us;
            let mut scanner = Scanner::new(&segment, HEADER_PAGE, segment.file_length()?);
            while let ScanStep::Frame(frame) = scanner.next()?
                && (number, frame.offset) < damage
            {
                time = frame.header.recorded_us;
            }
            return Ok(time);
        }
        Ok(0)
    }

    /// Starts an empty log for the same store, because nothing of the old one is left.
    fn start_empty_log(&mut self, manifest: &mut Manifest) {
        // A node replays the events of its journal, and their times must not precede the segment's.
        let first = SegmentHeader::first(manifest.store_id, &*self.host);
        let header = SegmentHeader { created_us: manifest.created_us, ..first };
        let mut bytes = header.protected_by(self.integrity.as_ref(), 0).encode();
        bytes.resize(SEGMENT_MIN_BYTES as usize, 0);
        self.changes.insert(self.segments().join(file_name(1, 1)), Change::Replace(bytes.into()));
        manifest.segments = vec![(1, 1)];
    }

    /// Returns the segment and the offset up to which the log is intact before a damage. The offset
    /// is the end of a frame, or 0 if nothing of the segment can be kept.
    fn whole_before(&self, damage: &Damage) -> Result<(u64, u64)> {
        let nothing = (damage.segment, 0);
        if damage.offset < HEADER_PAGE {
            return Ok(nothing);
        }
        let Some((_, path)) = self.file_of(damage.segment)? else { return Ok(nothing) };
        let Ok(segment) = self.open_file(&path)? else {
            return Ok(nothing);
        };
        let segment = Arc::new(segment);
        let mut scanner = Scanner::new(&segment, HEADER_PAGE, segment.file_length()?);
        let mut whole = HEADER_PAGE;
        while let ScanStep::Frame(frame) = scanner.next()? {
            if frame.end() > damage.offset {
                break;
            }
            whole = frame.end();
        }
        Ok((damage.segment, whole))
    }
}
