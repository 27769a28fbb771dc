//! Plans a repair without writing anything. It verifies the store, plans changes, and verifies the store with
//! those changes applied, until no damage is left.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::changed::{Change, ChangedFs, Changes, Edit};
use super::corrected::verify;
use super::deletions::LogTombstones;
use super::names::SegmentNames;
use super::report::{Action, RepairStep};
use super::{manifest as manifests, seal};
use crate::error::{AtPath, Damage, Error, MANIFEST, Result};
use crate::format::correction;
use crate::format::frame::TRAILER_LEN;
use crate::format::manifest::{self, Manifest};
use crate::format::published::{self, PublishedPage};
use crate::fs::{Fs, Kind, OpenMode, read_around};
use crate::host::Host;
use crate::integrity::Integrity;
use crate::limits::FRAME_MAX_BYTES;
use crate::options::StoreOptions;
use crate::positions::Positions;
use crate::progress::{Progress, Unobserved};
use crate::query::VerifyReport;
use crate::raw::RawStore;
use crate::recovery::{admit, continues_beyond_manifest, leftovers_of};
use crate::segment::{HEADER_PAGE, HeaderPage, Segment, SegmentHeader, file_name, parse_file_name};

/// The maximum number of rounds of verifying and planning. Each round corrects what it can, salvages segments,
/// or cuts the log.
const ROUNDS_MAX: usize = 64;

/// The plan of a repair: the damage, and the changes that repair it.
#[derive(Debug)]
pub(super) struct Plan {
    /// The files, each segment under its own name.
    pub(super) fs: Arc<dyn Fs>,
    pub(super) host: Arc<dyn Host>,
    pub(super) directory: PathBuf,
    /// The keys, with the legacy segments that the last verification has accepted.
    pub(super) integrity: Option<Integrity>,
    pub(super) names: SegmentNames,
    pub(super) changes: Changes,
    pub(super) steps: Vec<RepairStep>,
    /// The planned corrections, each with its untried alternatives.
    corrected: Vec<Correction>,
    /// Segment and offset at which the log is cut.
    pub(super) cut: Option<(u64, u64)>,
    /// Damage that is repaired before the store is verified.
    pub(super) noted: Vec<Damage>,
    /// The report of the store as it is. Where its manifest is damaged, a second round completes it.
    pub(super) first: Option<VerifyReport>,
    /// Events of the log before the repair, lost ones included, and after it.
    pub(super) before: u64,
    pub(super) after: u64,
    /// The log's tombstones before the repair, and with the planned changes.
    pub(super) known: Option<LogTombstones>,
    pub(super) planned: Option<LogTombstones>,
    /// How often each segment was salvaged.
    pub(super) salvaged: BTreeMap<u64, u32>,
    /// Intact records that cannot be kept.
    pub(super) unusable: u64,
    /// For each segment, the number of kept events whose recorded time is an estimate.
    pub(super) estimated: BTreeMap<u64, u64>,
    /// The stubs that the log had before the repair.
    pub(super) stubs_before: Option<Positions>,
    /// The last recorded time before the first damage that may have destroyed deletions.
    pub(super) lost_since_us: Option<u64>,
}

#[derive(Debug)]
struct Correction {
    segment: u64,
    offset: u64,
    path: PathBuf,
    length: u64,
    candidates: std::vec::IntoIter<Vec<u8>>,
}

impl Plan {
    pub(super) fn new(
        fs: &Arc<dyn Fs>,
        host: &Arc<dyn Host>,
        directory: &Path,
        integrity: Option<Integrity>,
    ) -> Self {
        Self {
            integrity,
            fs: Arc::clone(fs),
            host: Arc::clone(host),
            directory: directory.to_owned(),
            names: SegmentNames::default(),
            changes: Changes::new(),
            steps: Vec::new(),
            corrected: Vec::new(),
            cut: None,
            noted: Vec::new(),
            first: None,
            before: 0,
            after: 0,
            known: None,
            planned: None,
            salvaged: BTreeMap::new(),
            unusable: 0,
            estimated: BTreeMap::new(),
            stubs_before: None,
            lost_since_us: None,
        }
    }

    /// Plans the whole repair. With `cut` the log ends before the first damage that cannot be corrected.
    pub(super) fn make(&mut self, cut: bool, progress: &dyn Progress) -> Result<()> {
        let mut damage = self.correct_all(progress)?;
        for _ in 0..ROUNDS_MAX {
            let Some(first) = damage.first() else { return Ok(()) };
            if cut || !self.salvage(&damage, progress)? {
                self.cut_at(first, &damage)?;
            }
            damage = self.correct(progress)?;
        }
        Err(self.irreparable())
    }

    /// Plans everything that loses nothing. Returns the damage that is left.
    pub(super) fn correct_all(&mut self, progress: &dyn Progress) -> Result<Vec<Damage>> {
        self.find_names()?;
        self.complete_manifest()?;
        self.remove_outdated_head();
        self.correct(progress)
    }

    /// Plans to move aside the segment files that are no part of the repaired log.
    pub(super) fn set_leftovers_aside(&mut self) -> Result<()> {
        for path in leftovers_of(self.open_changed(&Unobserved)?.shared())? {
            let name = path.file_name().and_then(|name| parse_file_name(name.to_str()?));
            let (action, segment) = (Action::Remove, name.map_or(0, |(number, _)| number));
            let file = self.name_of(&path);
            self.note_damage(
                segment,
                format!("{file} is no part of the log, and may have events that it lacks"),
            );
            self.steps.push(RepairStep { action, segment, offset: 0, length: 0, file });
            self.changes.insert(path.with_extension("idx"), Change::Remove);
            self.changes.insert(path, Change::Remove);
        }
        Ok(())
    }

    /// Removes a `HEAD` that points into a salvaged segment. It was left by an interrupted repair, and its
    /// offset refers to the replaced file.
    fn remove_outdated_head(&mut self) {
        let head = PublishedPage::open(&*self.fs, &self.directory).and_then(|page| page.read());
        let segment = head.and_then(|head| self.open_segment(head.segment).ok().flatten());
        if segment.is_some_and(|segment| segment.header.is_salvaged) {
            self.changes.insert(self.directory.join(published::NAME), Change::Remove);
        }
    }

    fn correct(&mut self, progress: &dyn Progress) -> Result<Vec<Damage>> {
        for _ in 0..ROUNDS_MAX {
            let Some(damage) = self.verify_changed(progress)? else {
                match self.planned.take() {
                    Some(planned) if self.restore_deletions(&planned)? => continue,
                    _ => return Ok(Vec::new()),
                }
            };
            let mut corrected = false;
            for one in damage.iter().filter(|one| !one.is_of_string()) {
                corrected |= self.correct_damage(one)?;
            }
            if !corrected {
                return Ok(damage);
            }
        }
        Err(self.irreparable())
    }

    pub(super) fn irreparable(&self) -> Error {
        Error::format(
            &self.directory,
            "the damage cannot be repaired: restore a backup, or let the repair cut the log",
        )
    }

    /// Finds segments under wrong names. From here on they are read under their own.
    fn find_names(&mut self) -> Result<()> {
        let manifest = Manifest::read(&*self.fs, &self.directory).ok().flatten();
        let integrity = self.integrity.as_ref();
        self.names = SegmentNames::find(&*self.fs, &self.directory, manifest.as_ref(), integrity)?;
        for step in self.names.steps(&self.directory) {
            self.note_damage(step.segment, format!("the file has another name: {}", step.file));
            self.steps.push(step);
        }
        self.fs = Arc::new(self.names.over(&self.fs));
        Ok(())
    }

    fn note_damage(&mut self, segment: u64, reason: String) {
        let (positions, entities) = (None, Vec::new());
        self.noted.push(Damage { segment, offset: 0, length: 0, reason, positions, entities });
    }

    /// Rebuilds a manifest that is intact, but older than the log or from another store. Otherwise the segments
    /// that it does not list would count as lost.
    fn complete_manifest(&mut self) -> Result<()> {
        let Ok(Some(manifest)) = Manifest::read(&*self.fs, &self.directory) else { return Ok(()) };
        let Some(whole) =
            manifests::from_segments(&*self.fs, &self.directory, self.integrity.as_ref())?
        else {
            return Ok(());
        };
        let next = manifest.segments.last().map_or(1, |(number, _)| number + 1);
        let is_own = |(number, generation): &(u64, u64)| {
            let path = self.segments().join(file_name(*number, *generation));
            let opened = Segment::open(&*self.fs, &path, OpenMode::Read, None);
            opened.is_ok_and(|page| page.is_ok_and(|own| own.header.store_id == manifest.store_id))
        };
        let reason = if whole.store_id == manifest.store_id {
            let older = is_own(&(next, 1)) && self.continues_beyond_manifest(&manifest)?;
            older.then_some(
                "the MANIFEST is older than the log: it does not list the newest segments",
            )
        } else {
            let foreign = !manifest.segments.iter().any(is_own);
            foreign.then_some("the MANIFEST belongs to another store")
        };
        if let Some(reason) = reason {
            self.replace_manifest(Action::Manifest, whole.encode());
            self.note_damage(MANIFEST, reason.to_owned());
        }
        Ok(())
    }

    /// Whether the log continues after the listed segments. If not, unlisted segments are not part of it.
    fn continues_beyond_manifest(&self, manifest: &Manifest) -> Result<bool> {
        let published =
            PublishedPage::open(&*self.fs, &self.directory).and_then(|page| page.read());
        let mut last = Vec::new();
        for (number, generation) in manifest.segments.iter().rev() {
            let path = self.segments().join(file_name(*number, *generation));
            if let Some(Kind::File) = self.fs.kind(&path).at(&path)?
                && let Ok(segment) = Segment::open(&*self.fs, &path, OpenMode::Read, None)?
            {
                last.insert(0, Arc::new(segment));
            }
            if last.len() == 2 {
                break;
            }
        }
        let published = published.filter(|published| published.store_id == manifest.store_id);
        continues_beyond_manifest(last, manifest, published)
    }

    pub(super) fn replace_manifest(&mut self, action: Action, bytes: Vec<u8>) {
        let path = self.directory.join(manifest::NAME);
        let (file, length) = (self.name_of(&path), bytes.len() as u64);
        self.steps.retain(|step| step.segment != MANIFEST);
        self.steps.push(RepairStep { action, segment: MANIFEST, offset: 0, length, file });
        self.changes.insert(path, Change::Replace(bytes.into()));
    }

    /// Changes the planned manifest.
    pub(super) fn change_manifest(&mut self, change: impl FnOnce(&mut Manifest)) -> Result<()> {
        let Some(before) = Manifest::read(&*self.changed(), &self.directory)? else {
            return Ok(());
        };
        let mut manifest = before.clone();
        change(&mut manifest);
        if manifest != before {
            manifest.generation += 1;
            self.replace_manifest(Action::Manifest, manifest.encode());
        }
        Ok(())
    }

    /// The store's files with the planned changes.
    pub(super) fn changed(&self) -> Arc<ChangedFs> {
        Arc::new(ChangedFs { base: Arc::clone(&self.fs), changes: self.changes.clone() })
    }

    /// Opens the store with the planned changes.
    pub(super) fn open_changed(&self, progress: &dyn Progress) -> Result<RawStore> {
        let fs = self.changed() as Arc<dyn Fs>;
        RawStore::open_as_is(&fs, &self.host, &self.directory, &self.options(), progress)
    }

    fn options(&self) -> StoreOptions {
        StoreOptions {
            read_only: true,
            integrity: self.integrity.clone(),
            ..StoreOptions::default()
        }
    }

    /// Opens the file of a segment with the planned changes.
    pub(super) fn open_file(
        &self,
        path: &Path,
    ) -> Result<std::result::Result<Segment, HeaderPage>> {
        Segment::open(&*self.changed(), path, OpenMode::Read, self.integrity.as_ref())
    }

    /// Completes the header of a new file. It is protected, unless it replaces a legacy segment.
    pub(super) fn protect(&self, header: SegmentHeader) -> SegmentHeader {
        let integrity =
            self.integrity.as_ref().filter(|own| header.number > own.legacy.last_segment);
        header.protected_by(integrity, integrity.map_or(0, |own| own.legacy.from))
    }

    /// Verifies the store with the planned changes. Notes how many events the log had and will have, and
    /// what the first verification reports. Returns the damage that is left, if there is some.
    fn verify_changed(&mut self, progress: &dyn Progress) -> Result<Option<Vec<Damage>>> {
        let fs = self.changed();
        if let Ok(Some(manifest)) = Manifest::read(&*fs, &self.directory) {
            self.integrity = admit(&*fs, &self.directory, &manifest, &self.options())?.integrity;
        }
        let report = match self.open_changed(progress) {
            Err(Error::Corrupt { damage }) => VerifyReport { damage, ..VerifyReport::default() },
            Err(error) => return Err(error),
            Ok(store) => {
                self.after = store.head()?.map_or(0, |head| head + 1);
                self.planned = LogTombstones::of(&store)?;
                if self.known.is_none() {
                    self.known = LogTombstones::of(&store)?;
                }
                self.stubs_before
                    .get_or_insert_with(|| store.shared().layout().tombstones.stubs.clone());
                let report = verify(&store, progress)?;
                VerifyReport { events: report.events + report.lost.events, ..report }
            }
        };
        let lost = report.damage.iter().filter_map(|damage| damage.positions);
        let lost_end = lost.map(|(_, to)| to + 1).max().unwrap_or(0);
        self.before = self.before.max(self.after).max(lost_end);
        let found = (!report.ok).then(|| report.damage.clone());
        // The rest of the log is only seen in the round after a damaged manifest was replaced.
        let manifest = report.damage.iter().any(|damage| damage.segment == MANIFEST);
        match &mut self.first {
            Some(first) if first.damage.iter().all(|damage| damage.segment == MANIFEST) => {
                first.events = report.events;
                first.entities = report.entities;
                first.damage.extend(report.damage);
            }
            Some(_) => {}
            none => *none = Some(VerifyReport { ok: report.ok && !manifest, ..report }),
        }
        Ok(found)
    }

    /// Plans a correction if checksums prove the original bytes. Returns whether the plan changed.
    fn correct_damage(&mut self, damage: &Damage) -> Result<bool> {
        if damage.segment == MANIFEST {
            return self.correct_manifest();
        }
        if self.salvaged.contains_key(&damage.segment) {
            return Ok(false);
        }
        if self.try_next_candidate(damage) {
            return Ok(true);
        }
        let Some((generation, path)) = self.file_of(damage.segment)? else { return Ok(false) };
        if damage.offset < HEADER_PAGE {
            return self.correct_header(damage.segment, generation, path);
        }
        let Ok(segment) = self.open_file(&path)? else {
            return Ok(false);
        };
        let segment = Arc::new(segment);
        let left = segment.file_length()?.saturating_sub(damage.offset).min(FRAME_MAX_BYTES);
        let mut bytes = vec![0; left as usize];
        let file = segment.file()?;
        let read = read_around(&*file, &mut bytes, damage.offset, &mut Vec::new()).at(&path)?;
        bytes.truncate(read);
        if damage.offset + read as u64 == segment.file_length()? {
            // A truncated file may lack the end of the frame.
            bytes.resize(read + TRAILER_LEN, 0);
        }
        let mut candidates = correction::correct_frame(&bytes, &segment.checksum, damage.offset);
        // A seal may be intact but no longer match the frames before it, so drop candidates that change nothing.
        candidates.retain(|candidate| !bytes.starts_with(candidate));
        let mut action = Action::Correct;
        if candidates.is_empty() {
            candidates.extend(
                self.next_header(damage.segment)?.and_then(|next| {
                    seal::from_frames(&segment, damage.offset, &next).ok().flatten()
                }),
            );
            action = Action::Seal;
        }
        if candidates.is_empty()
            && let Some((filled, frames)) = self.fill_gap(&segment, damage.offset)?
        {
            if filled == Action::Clear {
                self.note_loss(damage.segment, damage.offset)?;
            }
            // Indexes record which frames have tombstones, so they must be rebuilt.
            self.remove_derived(&path);
            (action, candidates) = (filled, vec![frames]);
        }
        Ok(self.plan_correction(action, damage.segment, damage.offset, path, candidates))
    }

    /// Tries the next candidate for a correction that matched the CRCs but failed the check of the links.
    fn try_next_candidate(&mut self, damage: &Damage) -> bool {
        let nth = self.corrected.iter().position(|one| {
            one.segment == damage.segment
                && (one.offset..one.offset + one.length).contains(&damage.offset)
        });
        let Some(nth) = nth else { return false };
        let Some(corrected) = self.corrected.get_mut(nth) else { return false };
        let (path, offset, next) =
            (corrected.path.clone(), corrected.offset, corrected.candidates.next());
        let found = next.is_some();
        edit(&mut self.changes, &path, |edit| {
            edit.pieces.remove(&offset);
            edit.pieces.extend(next.map(|bytes| (offset, bytes)));
        });
        if !found {
            self.steps.retain(|step| (step.segment, step.offset) != (damage.segment, offset));
        }
        found
    }

    /// Discards a segment's alternative corrections, because the whole file is being rewritten.
    pub(super) fn discard_corrections(&mut self, segment: u64) {
        self.corrected.retain(|one| one.segment != segment);
        self.steps.retain(|step| step.segment != segment || step.action != Action::Salvage);
    }

    /// Plans the first candidate correction, and keeps the others as alternatives.
    pub(super) fn plan_correction(
        &mut self,
        action: Action,
        segment: u64,
        offset: u64,
        path: PathBuf,
        candidates: Vec<Vec<u8>>,
    ) -> bool {
        let is_same = |one: &Correction| (one.segment, one.offset) == (segment, offset);
        let mut candidates = candidates.into_iter();
        let Some(first) = candidates.next().filter(|_| !self.corrected.iter().any(is_same)) else {
            return false;
        };
        let length = first.len() as u64;
        self.steps.push(RepairStep { action, segment, offset, length, file: self.name_of(&path) });
        edit(&mut self.changes, &path, |edit| drop(edit.pieces.insert(offset, first)));
        self.corrected.push(Correction { segment, offset, path, length, candidates });
        true
    }

    fn correct_manifest(&mut self) -> Result<bool> {
        let path = self.directory.join(manifest::NAME);
        if self.changes.contains_key(&path) {
            return Ok(false);
        }
        let Some((bytes, corrected)) =
            manifests::correct_or_rebuild(&*self.fs, &self.directory, self.integrity.as_ref())?
        else {
            return Ok(false);
        };
        let action = if corrected { Action::Correct } else { Action::Manifest };
        self.replace_manifest(action, bytes);
        Ok(true)
    }

    /// Generation and file of a segment that the manifest lists.
    pub(super) fn file_of(&self, number: u64) -> Result<Option<(u64, PathBuf)>> {
        let fs = self.changed();
        let manifest = Manifest::read(&*fs, &self.directory)?;
        let listed =
            manifest.and_then(|one| one.segments.into_iter().find(|(listed, _)| *listed == number));
        let file = listed.map(|(number, generation)| {
            (generation, self.segments().join(file_name(number, generation)))
        });
        match file {
            Some((_, path)) if fs.kind(&path).at(&path)? != Some(Kind::File) => Ok(None),
            file => Ok(file),
        }
    }

    /// The header of the segment that is listed after another one.
    pub(super) fn next_header(&self, number: u64) -> Result<Option<SegmentHeader>> {
        let manifest = Manifest::read(&*self.changed(), &self.directory)?;
        let next = manifest.and_then(|one| one.next_after(number));
        let segment = next.map_or(Ok(None), |(next, _)| self.open_segment(next))?;
        Ok(segment.map(|segment| segment.header.clone()))
    }

    /// Opens a listed segment with the planned changes. `None` if it has no header of its own.
    pub(super) fn open_segment(&self, number: u64) -> Result<Option<Arc<Segment>>> {
        let Some((generation, path)) = self.file_of(number)? else { return Ok(None) };
        let fs = self.changed();
        let store_id = Manifest::read(&*fs, &self.directory)?.map(|manifest| manifest.store_id);
        let is_own = |one: &Segment| {
            store_id.is_some_and(|id| one.header.belongs_to(&id, (number, generation)))
        };
        Ok(self.open_file(&path)?.ok().filter(is_own).map(Arc::new))
    }

    pub(super) fn segments(&self) -> PathBuf {
        self.directory.join("segments")
    }

    /// A file's name within the store's directory.
    pub(super) fn name_of(&self, path: &Path) -> String {
        path.strip_prefix(&self.directory).unwrap_or(path).to_string_lossy().into_owned()
    }

    /// Number of positions below `end` that were lost before the repair.
    pub(super) fn lost_below(&self, end: u64) -> u64 {
        let damage = self.first.iter().flat_map(|first| &first.damage);
        let ranges: BTreeSet<_> = damage.filter_map(|damage| damage.positions).collect();
        let mut next = 0;
        let mut lost = 0;
        for (from, to) in ranges {
            let (from, to) = (from.max(next), (to + 1).min(end));
            lost += to.saturating_sub(from);
            next = next.max(to);
        }
        lost
    }
}

/// Changes the planned edit of a file.
pub(super) fn edit(changes: &mut Changes, path: &Path, change: impl FnOnce(&mut Edit)) {
    let mut edit = match changes.remove(path) {
        Some(Change::Edit(edit)) => edit,
        Some(Change::Replace(bytes)) => {
            let mut edit = Edit::default();
            change(&mut edit);
            changes.insert(path.to_owned(), Change::Replace(edit.applied_to(&bytes).into()));
            return;
        }
        _ => Edit::default(),
    };
    change(&mut edit);
    changes.insert(path.to_owned(), Change::Edit(edit));
}
