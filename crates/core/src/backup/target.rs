//! The target directory of a backup, with the checks that keep a backup from overwriting the only
//! copy of events.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Part;
use super::files::{copy_index, copy_segment, is_copy, is_intact};
use crate::error::{Argument, AtPath, Error, Result};
use crate::format::frame::FrameKind;
use crate::format::manifest::{self, Manifest};
use crate::format::published::{self, HeadContents, PublishedPage};
use crate::format::record::{LINK_REMAINS, Record};
use crate::fs::{Fs, OpenMode};
use crate::log::Shared;
use crate::positions::Positions;
use crate::progress::WorkCounter;
use crate::recovery::{self, Lock, UNFINISHED, find_foreign};
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, Segment, file_name, parse_file_name};

/// The target directory, which is locked for the duration of the backup.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) directory: PathBuf,
    /// The manifest of the previous backup.
    before: Option<Manifest>,
    /// Another directory that may have copies of the same segments.
    earlier: Option<PathBuf>,
    _lock: Option<Lock>,
}

impl Target {
    /// Makes the directory if it is missing. Fails if it has anything but a backup of this store.
    pub(super) fn open(shared: &Shared, fs: &Arc<dyn Fs>, directory: &Path) -> Result<Self> {
        if directory.starts_with(&shared.directory) || is_same(shared, &**fs, directory) {
            let reason = "is in the store's own directory, with which it would be lost";
            return Err(Error::invalid(Argument::Target, reason));
        }
        survey(&**fs, directory, shared.store_id)?;
        let fs = make_directory(shared, fs, directory)?;
        recovery::refuse_linked_folders(&*fs, directory)?;
        // A backup that was killed must not block the next one, and none overwrites newer events.
        let lock = match Lock::take_over(&*fs, directory) {
            // Some file systems have no locks, but are good enough for a backup.
            Err(Error::Io { errno, .. }) if errno == "EOPNOTSUPP" => None,
            lock => Some(lock?),
        };
        Ok(Self { _lock: lock, ..Self::open_inner(shared, &fs, directory)? })
    }

    /// Opens a directory below another target, whose lock covers it.
    pub(super) fn open_inner(shared: &Shared, fs: &Arc<dyn Fs>, directory: &Path) -> Result<Self> {
        let before = survey(&**fs, directory, shared.store_id)?;
        recovery::make_directory(&**fs, directory)?;
        Ok(Self {
            fs: Arc::clone(fs),
            directory: directory.to_owned(),
            before,
            earlier: None,
            _lock: None,
        })
    }

    /// Takes the copies of segments from another directory, instead of writing them again.
    pub(super) fn reusing(self, earlier: Option<PathBuf>) -> Self {
        Self { earlier, ..self }
    }

    /// Hard-links a part's files from the earlier directory, if it has them. They are then verified
    /// like any other copy.
    fn link_earlier(&self, part: &Part) {
        let Some(earlier) = &self.earlier else { return };
        let name = file_name(part.header.number, part.header.generation);
        let (from, to) = (earlier.join("segments").join(name), self.path(part));
        if is_copy(&*self.fs, &from, part) {
            let _ = self.fs.hard_link(&from, &to);
            let _ = self.fs.hard_link(&from.with_extension("idx"), &to.with_extension("idx"));
        }
    }

    pub(super) fn segments(&self) -> PathBuf {
        self.directory.join("segments")
    }

    fn path(&self, part: &Part) -> PathBuf {
        self.segments().join(file_name(part.header.number, part.header.generation))
    }

    /// Whether the copy of a segment is there already.
    pub(super) fn has(&self, part: &Part) -> bool {
        is_copy(&*self.fs, &self.path(part), part)
    }

    /// Number and generation of each segment of the previous backup.
    pub(super) fn listed(&self) -> &[(u64, u64)] {
        self.before.as_ref().map_or(&[], |before| &before.segments)
    }

    pub(super) fn next_generation(&self) -> u64 {
        self.before.as_ref().map_or(1, |before| before.generation + 1)
    }

    /// Fails if the target has events that the store lacks. Either the target was written to, or
    /// the store was restored from an older backup.
    pub(super) fn check_is_older(&self, parts: &[Part]) -> Result<()> {
        let segments = self.segments();
        let mut found = self.listed().to_vec();
        if self.before.is_none() {
            // A first backup that was interrupted has segments, and no manifest yet.
            let names = self.fs.list(&segments).unwrap_or_default();
            found.extend(names.iter().filter_map(|name| parse_file_name(name)));
            found.sort_unstable();
        }
        for (number, generation) in found.iter().rev() {
            let path = segments.join(file_name(*number, *generation));
            if self.fs.kind(&path).at(&path)?.is_none() {
                continue;
            }
            let Ok(own) = Segment::open(&*self.fs, &path, OpenMode::Read, None)? else { continue };
            let part = parts.iter().find(|part| part.header.stands_for(*number));
            if let Some(part) = part
                && self.is_beginning(&Arc::new(own), part)?
            {
                return Ok(());
            }
            let reason = "it has events that the store does not have, because it was written to, or the store was \
                          restored from an older backup: choose another directory";
            return Err(Error::format(&self.directory, reason));
        }
        Ok(())
    }

    /// Whether the previous backup has the event before a position, or any later one.
    pub(super) fn reaches(&self, next_position: u64) -> Result<bool> {
        let Some((number, generation)) = self.listed().last() else { return Ok(false) };
        let path = self.segments().join(file_name(*number, *generation));
        if self.fs.kind(&path).at(&path)?.is_none() {
            return Ok(false);
        }
        let Ok(own) = Segment::open(&*self.fs, &path, OpenMode::Read, None)? else {
            return Ok(false);
        };
        let own = Arc::new(own);
        let last = last_event(&own, own.file_length()?, u64::MAX)?;
        Ok(last.map_or(own.header.base_position, |(position, _)| position + 1) >= next_position)
    }

    /// Fails if the directory has one of the events that the store has lost. It may be their only copy.
    pub(super) fn check_has_none_of(&self, lost: &Positions, parts: &[Part]) -> Result<()> {
        let is_new = |part: &&Part| part.header.is_salvaged && !self.has(part);
        let salvaged: Vec<&Part> = parts.iter().filter(is_new).collect();
        for (number, generation) in self.listed() {
            let path = self.segments().join(file_name(*number, *generation));
            if !salvaged.iter().any(|part| part.header.stands_for(*number))
                || self.fs.kind(&path).at(&path)?.is_none()
            {
                continue;
            }
            let Ok(own) = Segment::open(&*self.fs, &path, OpenMode::Read, None)? else { continue };
            if let Some(position) = first_among(&Arc::new(own), lost)? {
                let reason = format!(
                    "it has events that the store has lost to damage, from position {position} on: keep it, and \
                     choose another directory"
                );
                return Err(Error::format(&self.directory, reason));
            }
        }
        Ok(())
    }

    /// Marks a first backup as unfinished, so that its segments are not mistaken for a complete
    /// log.
    pub(super) fn begin(&self) -> Result<()> {
        if self.before.is_some() {
            return Ok(());
        }
        let path = self.directory.join(UNFINISHED);
        self.fs.open(&path, OpenMode::Create).at(&path)?;
        self.fs.sync_dir(&self.directory).at(&self.directory)
    }

    /// Whether the target's segment `own` is a prefix of `part`.
    fn is_beginning(&self, own: &Arc<Segment>, part: &Part) -> Result<bool> {
        if own.header.store_id != part.header.store_id {
            return Ok(false);
        }
        if own.header.salt != part.header.salt {
            // A compaction rewrote the segment. Events keep their positions and links, so compare
            // those.
            let Some(last) = last_event(own, own.file_length()?, u64::MAX)? else {
                return Ok(true);
            };
            return Ok(last_event(&part.source, part.end, last.0)? == Some(last));
        }
        let is_in_part = |end| {
            let is_same =
                end == HEADER_PAGE || own.crc_before(end)? == part.source.crc_before(end)?;
            Ok(end <= part.end && is_same)
        };
        // Where the last frame here is damaged, the intact ones before it decide.
        Ok(is_in_part(self.end_of(own)?)? || is_in_part(end_of_whole(own)?)?)
    }

    /// End of the last frame of a segment here.
    fn end_of(&self, own: &Arc<Segment>) -> Result<u64> {
        let page = PublishedPage::open(&*self.fs, &self.directory);
        let is_end = |head: &HeadContents| head.clean && head.segment == own.header.number;
        if let Some(head) = page.and_then(|page| page.read()).filter(is_end) {
            return Ok(head.offset);
        }
        let mut scanner = Scanner::new(own, HEADER_PAGE, own.file_length()?);
        while let ScanStep::Frame(_) = scanner.next()? {}
        Ok(scanner.offset())
    }

    /// Copies what the directory does not have yet, or has in a damaged file. Returns the number of bytes of log.
    pub(super) fn copy(
        &self,
        from: &dyn Fs,
        parts: &[Part],
        watch: &WorkCounter<'_>,
    ) -> Result<u64> {
        let segments = self.segments();
        self.fs.create_dir_all(&segments).at(&segments)?;
        watch.add_total(parts.iter().map(|part| part.end).sum());
        let mut copied = 0;
        for part in parts {
            self.link_earlier(part);
            let path = self.path(part);
            if !self.has(part) || !is_intact(&*self.fs, &path, part, watch)? {
                copy_segment(&*self.fs, &path, part, watch)?;
                copied += part.end;
            }
        }
        for part in parts.iter().filter(|part| !part.is_partial()) {
            copy_index(
                from,
                &part.source.index_path(),
                &*self.fs,
                &self.path(part).with_extension("idx"),
            )?;
        }
        self.fs.sync_dir(&segments).at(&segments)?;
        Ok(copied)
    }

    /// Makes the copied files the backup.
    pub(super) fn commit(&self, manifest: &Manifest) -> Result<()> {
        let head = self.directory.join(published::NAME);
        if self.fs.kind(&head).at(&head)?.is_some() {
            // HEAD describes the end of the previous backup. Both backups are complete without it.
            self.fs.remove(&head).at(&head)?;
            self.fs.sync_dir(&self.directory).at(&self.directory)?;
        }
        manifest.write(&*self.fs, &self.directory)
    }

    /// Removes the files that belong to no segment of the backup. What fails is left for the next
    /// one.
    pub(super) fn remove_unlisted(&self, parts: &[Part]) {
        let listed: Vec<PathBuf> = parts.iter().map(|part| self.path(part)).collect();
        let segments = self.segments();
        for name in self.fs.list(&segments).unwrap_or_default() {
            let path = segments.join(&name);
            let of = path.with_extension("seg");
            let of_name = of.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let is_unfinished = path.extension().is_some_and(|ending| ending == "tmp");
            let is_unlisted = is_unfinished || !listed.contains(&of);
            if parse_file_name(of_name).is_some() && is_unlisted {
                let _ = self.fs.remove(&path);
            }
        }
        let _ = self.fs.remove(&self.directory.join(UNFINISHED));
        // Remove indexes left by opening an earlier backup for writing.
        let runs = self.directory.join("runs");
        for name in self.fs.list(&runs).unwrap_or_default() {
            let _ = self.fs.remove(&runs.join(name));
        }
    }
}

/// Writes the copy's HEAD, which shows on opening that the log is complete. `end` is an offset in
/// its last segment.
pub(super) fn publish(
    fs: &dyn Fs,
    directory: &Path,
    manifest: &Manifest,
    end: u64,
    next_position: u64,
) -> Result<()> {
    let page = PublishedPage::create(fs, directory)?;
    page.store(&HeadContents {
        store_id: manifest.store_id,
        boot_id: [0; 16],
        in_place: Some(true),
        still_mounted: Some(true),
        segment: manifest.segments.last().map_or(0, |(number, _)| *number),
        offset: end,
        next_position,
        durable_upto: end,
        manifest_generation: manifest.generation,
        clean: true,
        poisoned: false,
        replaced: false,
    })?;
    page.sync()?;
    fs.sync_dir(directory).at(directory)
}

/// End of the last intact frame of a segment.
fn end_of_whole(segment: &Arc<Segment>) -> Result<u64> {
    let mut scanner = Scanner::new(segment, HEADER_PAGE, segment.file_length()?);
    let mut end = HEADER_PAGE;
    loop {
        while let ScanStep::Frame(frame) = scanner.next()? {
            end = frame.end();
        }
        if !scanner.resync()? {
            return Ok(end);
        }
    }
}

/// The first of some positions at which a segment has a whole event.
fn first_among(segment: &Arc<Segment>, positions: &Positions) -> Result<Option<u64>> {
    let is_event = |bytes: &[u8]| Record::parse(bytes).is_some_and(|record| !record.is_removed());
    let mut scanner = Scanner::new(segment, HEADER_PAGE, segment.file_length()?);
    loop {
        while let ScanStep::Frame(frame) = scanner.next()? {
            let mut events = frame.events().filter(|(position, ..)| positions.contains(*position));
            if let Some((position, ..)) = events.find(|(.., bytes)| is_event(bytes)) {
                return Ok(Some(position));
            }
        }
        if !scanner.resync()? {
            return Ok(None);
        }
    }
}

/// Position and beginning of the link of the last event of a segment, before an offset and not after a
/// position.
fn last_event(
    segment: &Arc<Segment>,
    end: u64,
    position: u64,
) -> Result<Option<(u64, [u8; LINK_REMAINS])>> {
    let mut last = None;
    let mut scanner = Scanner::new(segment, HEADER_PAGE, end);
    while let ScanStep::Frame(frame) = scanner.next()? {
        if frame.header.kind != FrameKind::EVENTS {
            continue;
        }
        let base = frame.header.base;
        let with_record = frame.events().take_while(|(own, ..)| *own <= position).last();
        let with_record =
            with_record.and_then(|(own, _, bytes)| Some((own, *Record::parse(bytes)?.link)));
        let removed = frame.purge_stubs().and_then(|(_, purge_stubs)| {
            let places = purge_stubs.rows().flatten();
            let place = places.take_while(|place| base + u64::from(*place) <= position).last()?;
            Some((base + u64::from(place), purge_stubs.at(place)?.link))
        });
        let newest = with_record.max(removed);
        last = newest.and_then(|(own, link)| Some((own, *link.first_chunk()?))).or(last);
    }
    Ok(last)
}

/// Creates the backup directory. Returns a file system that gives new files the permissions of a copy
/// of the store.
fn make_directory(shared: &Shared, fs: &Arc<dyn Fs>, directory: &Path) -> Result<Arc<dyn Fs>> {
    let is_new = fs.kind(directory).at(directory)?.is_none();
    recovery::make_directory(&**fs, directory)?;
    let Some(permissions) = shared.fs.permissions(&shared.directory) else {
        return Ok(fs.hold(directory, &[]).at(directory)?.unwrap_or_else(|| Arc::clone(fs)));
    };
    if is_new {
        fs.set_permissions(directory, &permissions);
    }
    let held = fs.hold_copy(directory, permissions).at(directory)?;
    Ok(held.unwrap_or_else(|| Arc::clone(fs)))
}

/// Reads the target's manifest. A damaged one yields `None`, like an unfinished backup. Fails if
/// the directory contains another store or unrelated files.
fn survey(fs: &dyn Fs, directory: &Path, store_id: [u8; 16]) -> Result<Option<Manifest>> {
    if fs.kind(directory).at(directory)?.is_none() {
        return Ok(None);
    }
    let manifest = match Manifest::read(fs, directory) {
        Err(Error::Corrupt { .. }) => None,
        manifest => manifest?,
    };
    if manifest.as_ref().is_some_and(|manifest| manifest.store_id != store_id) {
        return Err(Error::format(directory, "it has another store: choose another directory"));
    }
    let names = fs.list(directory).at(directory)?;
    if let (None, Some(foreign)) = (&manifest, find_foreign(&names)) {
        let reason =
            format!("'{foreign}' does not belong to a backup: choose an empty or a new directory");
        return Err(Error::format(directory, reason));
    }
    Ok(manifest)
}

/// Whether a directory is the store's own, by another path.
fn is_same(shared: &Shared, fs: &dyn Fs, directory: &Path) -> bool {
    let identity = |fs: &dyn Fs, directory: &Path| {
        fs.open(&directory.join(manifest::NAME), OpenMode::Read).ok()?.identity()
    };
    let own = identity(&*shared.fs, &shared.directory);
    own.is_some() && own == identity(fs, directory)
}
