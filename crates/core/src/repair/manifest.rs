//! Repairs the manifest by correcting a byte, or by rebuilding it from the segments. Everything in it can be
//! derived from the store's other files.

use std::collections::BTreeMap;
use std::path::Path;

use super::names::header_of;
use crate::error::{AtPath, Error, Result};
use crate::format::correction;
use crate::format::manifest::{Manifest, NAME, PROTECTED, SEGMENTS_MAX, feature_of};
use crate::format::published::PublishedPage;
use crate::fs::{Fs, OpenMode, read_all};
use crate::integrity::Integrity;
use crate::options::StoreOptions;
use crate::recovery::{NODE, admit};
use crate::segment::{SegmentHeader, file_name, parse_file_name};

/// The maximum size of a manifest in which a corrupted byte is searched for.
const LENGTH_MAX: u64 = 64 << 20;

/// Returns the bytes of a whole manifest, and whether they are the stored ones with one byte
/// corrected. `None` if there is no segment to make it from.
pub(super) fn correct_or_rebuild(
    fs: &dyn Fs,
    directory: &Path,
    integrity: Option<&Integrity>,
) -> Result<Option<(Vec<u8>, bool)>> {
    let path = directory.join(NAME);
    if fs.kind(&path).at(&path)?.is_some() {
        let file = fs.open(&path, OpenMode::Read).at(&path)?;
        let bytes = read_all(&*file, LENGTH_MAX).unwrap_or_default();
        let corrected =
            correction::correct_bytes(&bytes).into_iter().find(|bytes| Manifest::is_whole(bytes));
        if let Some(bytes) = corrected {
            return Ok(Some((bytes, true)));
        }
    }
    Ok(from_segments(fs, directory, integrity)?.map(|manifest| (manifest.encode(), false)))
}

/// Builds a manifest that lists the existing segments, except those that a later file replaces. A segment that
/// is missing between them is listed too, so that it is reported as damage.
pub(super) fn from_segments(
    fs: &dyn Fs,
    directory: &Path,
    integrity: Option<&Integrity>,
) -> Result<Option<Manifest>> {
    let folder = directory.join("segments");
    let mut found: BTreeMap<u64, (u64, Option<SegmentHeader>)> = BTreeMap::new();
    for name in fs.list(&folder).at(&folder)? {
        let Some((number, generation)) =
            parse_file_name(&name).filter(|(number, _)| (1..=SEGMENTS_MAX).contains(number))
        else {
            continue;
        };
        let header = header_of(fs, &folder.join(&name), integrity)?.ok();
        let own =
            |header: &SegmentHeader| (header.number, header.generation) == (number, generation);
        let entry = (generation, header.filter(own));
        let newest = found.entry(number).or_insert((0, None));
        if newest.0 < generation {
            *newest = entry;
        }
    }
    // After the last segment with a whole header there may be damaged ones, and a spare.
    let last = found.iter().rev().find(|(_, (_, header))| header.is_some()).map(|(last, _)| *last);
    let first = found.values().find_map(|(_, header)| header.clone());
    let (Some(last), Some(first)) = (last, first) else { return Ok(None) };
    let later = (last + 1..).take_while(|number| found.contains_key(number));
    let newest = later.last().unwrap_or(last);
    let before = |number: u64| {
        let header = found.get(&number).and_then(|(_, header)| header.as_ref());
        Some(header.map_or(number, |header| header.first_number) - 1).filter(|before| *before > 0)
    };
    let generation = |number: u64| found.get(&number).map_or(1, |(generation, _)| *generation);
    let listed = std::iter::successors(Some(newest), |number| before(*number));
    let mut segments: Vec<_> = listed.map(|number| (number, generation(number))).collect();
    segments.reverse();
    let is_protected =
        found.values().flat_map(|(_, header)| header).any(|header| header.protected.is_some());
    let forms = segments.iter().fold(0, |features, (number, generation)| {
        features | feature_of(fs.form_of(&folder.join(file_name(*number, *generation))))
    });
    let published = PublishedPage::open(fs, directory).and_then(|page| page.read());
    Ok(Some(Manifest {
        format: crate::format::FORMAT,
        store_id: first.store_id,
        generation: published.map_or(last, |published| published.manifest_generation) + 1,
        created_us: first.created_us,
        // The next writer sets any other feature bits that the log needs.
        incompatible: if is_protected { PROTECTED } else { 0 } | forms,
        segments,
        read_only: found.values().flat_map(|(_, header)| header).any(|header| header.read_only),
        is_node: fs.kind(&directory.join(NODE)).at(directory)?.is_some(),
        // The next open detects the state log, if there is one.
        has_state_log: false,
        damage: None,
    }))
}

/// Fails unless the keys match the store, even if its manifest is damaged. Other problems are left to the
/// repair.
pub(crate) fn check_keys(
    fs: &dyn Fs,
    directory: &Path,
    integrity: Option<Integrity>,
) -> Result<()> {
    let (stored, made) = (
        Manifest::read(fs, directory).ok().flatten(),
        from_segments(fs, directory, None).ok().flatten(),
    );
    if integrity.is_none()
        && stored.iter().chain(&made).any(|one| one.incompatible & PROTECTED != 0)
    {
        return Err(Error::no_keys(directory));
    }
    let options = StoreOptions { integrity, ..StoreOptions::default() };
    match stored.or(made).map(|manifest| admit(fs, directory, &manifest, &options)) {
        Some(Err(error @ Error::Key { .. })) => Err(error),
        _ => Ok(()),
    }
}
