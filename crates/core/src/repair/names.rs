//! Finds segment files that were renamed or swapped by hand. Each file's header contains its correct number.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::report::{Action, RepairStep};
use crate::error::{AtPath, Error, Result};
use crate::format::manifest::{Manifest, SEGMENTS_MAX};
use crate::fs::{File, Fs, Kind, OpenMode, SegmentForm, refused};
use crate::integrity::{Integrity, Legacy};
use crate::segment::{
    ELSEWHERE, HEADER_PAGE, HeaderPage, ScanStep, Scanner, Segment, SegmentHeader, file_name,
    parse_file_name,
};

/// Endings of files that are not segments.
const OTHERS: [&str; 3] = ["idx", "tmp", "sort"];

/// New names of segments: for each name, the file that gets it.
#[derive(Debug, Clone, Default)]
pub(super) struct SegmentNames {
    files: BTreeMap<PathBuf, PathBuf>,
    /// Files that lose their name to another file and get no new one.
    displaced: Vec<PathBuf>,
}

impl SegmentNames {
    /// Finds segments under wrong names whose own names are free, which means that no file has the
    /// name, or one that belongs elsewhere. `manifest` is the store's, if it can be read.
    pub(super) fn find(
        fs: &dyn Fs,
        directory: &Path,
        manifest: Option<&Manifest>,
        integrity: Option<&Integrity>,
    ) -> Result<Self> {
        let folder = directory.join("segments");
        let store_id = manifest.map(|manifest| manifest.store_id);
        let listed_path = |number| {
            let (_, generation) =
                manifest?.segments.iter().find(|(listed, _)| *listed == number)?;
            Some(folder.join(file_name(number, *generation)))
        };
        let (mut headers, mut empty) = (Vec::new(), Vec::new());
        for name in fs.list(&folder).unwrap_or_default() {
            let path = folder.join(&name);
            let ending = path.extension().and_then(|ending| ending.to_str()).unwrap_or_default();
            if OTHERS.contains(&ending) || fs.kind(&path).at(&path)? != Some(Kind::File) {
                continue;
            }
            match header_of(fs, &path, integrity)? {
                Ok(header) => headers.push((path, header)),
                Err(HeaderPage::Zero) => empty.push(path),
                Err(_) => {}
            }
        }
        let has = |id: &[u8; 16]| headers.iter().filter(|(_, one)| one.store_id == *id).count();
        let most = headers.iter().map(|(_, header)| header.store_id).max_by_key(has);
        let Some(store_id) = store_id.filter(|id| has(id) > 0).or(most) else {
            return Ok(Self::default());
        };
        let mut claims: BTreeMap<PathBuf, Vec<PathBuf>> = BTreeMap::new();
        let mut wrong = empty;
        for (path, header) in headers {
            // No MAC covers the generation, so it cannot justify renaming a file that the manifest lists.
            let own = (header.protected.and_then(|_| listed_path(header.number)))
                .filter(|listed| *listed == path)
                .unwrap_or_else(|| folder.join(file_name(header.number, header.generation)));
            let is_known =
                header.store_id == store_id && (1..=SEGMENTS_MAX).contains(&header.number);
            if !is_known || own != path {
                wrong.push(path.clone());
            }
            if is_known {
                claims.entry(own).or_default().push(path);
            }
        }
        let mut names = Self::default();
        for (own, claims) in claims {
            let is_free = wrong.contains(&own) || fs.kind(&own).at(&own)?.is_none();
            if is_free && let Some(best) = longest(fs, claims)? {
                names.files.insert(own, best);
            }
        }
        let displaced =
            names.files.keys().filter(|path| wrong.contains(path) && !names.moves(path));
        names.displaced = displaced.cloned().collect();
        Ok(names)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// A step for each file that gets another name.
    pub(super) fn steps(&self, directory: &Path) -> Vec<RepairStep> {
        let step = |(own, file): (&PathBuf, &PathBuf)| {
            let name = own.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let segment = parse_file_name(name).map_or(0, |(number, _)| number);
            let file = file.strip_prefix(directory).unwrap_or(file).to_string_lossy().into_owned();
            RepairStep { action: Action::Rename, segment, offset: 0, length: 0, file }
        };
        self.files.iter().map(step).collect()
    }

    pub(super) fn displaced(&self) -> &[PathBuf] {
        &self.displaced
    }

    fn moves(&self, path: &Path) -> bool {
        self.files.values().any(|from| from == path)
    }

    /// The current path of the file that will be at `path` after the renames, if there will be one.
    pub(super) fn file<'a>(&'a self, path: &'a Path) -> Option<&'a Path> {
        match self.files.get(path) {
            Some(file) => Some(file),
            None if self.moves(path) => None,
            None => Some(path),
        }
    }

    /// A view of the files under their new names.
    pub(super) fn over(&self, base: &Arc<dyn Fs>) -> NamedFs {
        NamedFs { base: Arc::clone(base), names: self.clone() }
    }

    /// Renames the files. No file takes a name that is still in use, and each step is durable
    /// before the next, so a segment never loses its only name.
    pub(super) fn apply(&self, fs: &dyn Fs) -> Result<()> {
        let mut left = self.files.clone();
        let rename = |from: &Path, to: &Path| {
            fs.rename(from, to).at(to)?;
            to.parent().map_or(Ok(()), |folder| fs.sync_dir(folder).at(folder))
        };
        while let Some((first, _)) = left.first_key_value() {
            let is_free = |to: &PathBuf| !left.values().any(|from| from == to);
            if let Some(to) = left.keys().find(|to| is_free(to)).cloned() {
                if let Some(from) = left.remove(&to) {
                    rename(&from, &to)?;
                }
                continue;
            }
            // The renames form a cycle. Break it by moving one file to a temporary name.
            let occupied = first.clone();
            let beside = occupied.with_extension("moved.seg");
            rename(&occupied, &beside)?;
            for from in left.values_mut().filter(|from| **from == occupied) {
                from.clone_from(&beside);
            }
        }
        Ok(())
    }
}

/// Reads the header of a file, whether or not a manifest lists it.
pub(super) fn header_of(
    fs: &dyn Fs,
    path: &Path,
    integrity: Option<&Integrity>,
) -> Result<std::result::Result<SegmentHeader, HeaderPage>> {
    Ok(open_unlisted(fs, path, integrity)?.map(|segment| segment.header))
}

/// Opens a segment file, whether or not a manifest lists it. With keys, a forged header counts as damaged.
pub(super) fn open_unlisted(
    fs: &dyn Fs,
    path: &Path,
    integrity: Option<&Integrity>,
) -> Result<std::result::Result<Segment, HeaderPage>> {
    let integrity = integrity
        .map(|own| own.with(if own.allows_legacy { Legacy::EVERYTHING } else { Legacy::NOTHING }));
    match Segment::open(fs, path, OpenMode::Read, integrity.as_ref()) {
        Err(Error::Key { .. }) => Ok(Err(HeaderPage::Damaged(ELSEWHERE))),
        opened => opened,
    }
}

/// Chooses the copy of a segment with the most intact frames.
fn longest(fs: &dyn Fs, mut copies: Vec<PathBuf>) -> Result<Option<PathBuf>> {
    if copies.len() < 2 {
        return Ok(copies.pop());
    }
    let mut best = None;
    for path in copies {
        let Ok(segment) = Segment::open(fs, &path, OpenMode::Read, None)? else { continue };
        let segment = Arc::new(segment);
        let mut scanner = Scanner::new(&segment, HEADER_PAGE, segment.file_length()?);
        while matches!(scanner.next()?, ScanStep::Frame(_)) {}
        best = best.max(Some((scanner.offset(), path)));
    }
    Ok(best.map(|(_, path)| path))
}

/// Files under their new names, for reading.
#[derive(Debug)]
pub(super) struct NamedFs {
    base: Arc<dyn Fs>,
    names: SegmentNames,
}

impl Fs for NamedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        match self.names.file(path) {
            Some(_) if mode != OpenMode::Read => refused(),
            Some(file) => self.base.open(file, mode),
            None => Err(io::Error::from_raw_os_error(2)),
        }
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = self.base.list(path)?;
        names.retain(|name| self.names.file(&path.join(name)).is_some());
        let added = self.names.files.keys().filter(|name| name.parent() == Some(path));
        for name in added.filter_map(|name| name.file_name()?.to_str()) {
            if !names.iter().any(|known| known == name) {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        self.names.file(path).map_or(Ok(None), |file| self.base.kind(file))
    }

    fn form_of(&self, path: &Path) -> SegmentForm {
        self.names.file(path).map_or(SegmentForm::Plain, |file| self.base.form_of(file))
    }

    fn keeps_allocations(&self, path: &Path) -> bool {
        self.base.keeps_allocations(path)
    }
}
