//! A sealed segment is stored as `N.seg`, `N.seg.zst` or `N.seg.cold`. This layer presents each form as `N.seg`,
//! with the same bytes at the same offsets, so indexes, checksums and the rest of the engine work unchanged.
//!
//! Invariant: a segment's new form exists before the old one is removed. If a crash leaves several, the earliest
//! form is used, because a repair may have written it.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::block_cache::BlockCache;
use super::cold::{ColdFile, Fetcher, ObjectStore};
use super::compressed::CompressedFile;
use super::{File, FilePermissions, Fs, Kind, OpenMode};
use crate::limits::CACHE_DEFAULT_BYTES;

/// How a segment is stored, in the order in which it passes through the forms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SegmentForm {
    /// As it was written.
    Plain,
    /// In the seekable format of zstd.
    Compressed,
    /// In a bucket.
    Cold,
}

impl SegmentForm {
    pub(crate) const ALL: [Self; 3] = [Self::Plain, Self::Compressed, Self::Cold];
    const LATER: [Self; 2] = [Self::Compressed, Self::Cold];

    fn ending(self) -> &'static str {
        match self {
            Self::Plain => "",
            Self::Compressed => ".zst",
            Self::Cold => ".cold",
        }
    }

    /// The path of a segment's file in this form.
    pub(crate) fn path_of(self, segment: &Path) -> PathBuf {
        let mut path = segment.as_os_str().to_owned();
        path.push(self.ending());
        path.into()
    }

    /// Splits the name of a compressed or cold file into the segment's name and the form.
    pub(crate) fn of_name(name: &str) -> Option<(&str, Self)> {
        let found = |form: Self| Some((name.strip_suffix(form.ending())?, form));
        Self::LATER.into_iter().find_map(found).filter(|(plain, _)| is_segment(Path::new(plain)))
    }
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "seg")
}

fn is_missing<T>(result: &io::Result<T>) -> bool {
    matches!(result, Err(error) if error.kind() == io::ErrorKind::NotFound)
}

/// A file system in which compressed and cold segments appear as plain ones.
#[derive(Debug)]
pub(crate) struct SegmentFs {
    inner: Arc<dyn Fs>,
    cache: Arc<BlockCache>,
    fetcher: Arc<Fetcher>,
}

impl SegmentFs {
    /// Wraps a file system, with a cache for `cache_bytes` of decompressed blocks. Cold segments are read from
    /// `objects`.
    pub(crate) fn over(
        inner: Arc<dyn Fs>,
        cache_bytes: u64,
        objects: Option<Arc<dyn ObjectStore>>,
    ) -> Arc<dyn Fs> {
        let fetcher = Arc::new(Fetcher::new(objects, cache_bytes, false));
        Arc::new(Self { inner, cache: Arc::new(BlockCache::new(cache_bytes)), fetcher })
    }

    /// Like `over`, for a repair: blocks of a missing or damaged object are reported as unreadable sectors.
    pub(crate) fn for_repair(
        inner: Arc<dyn Fs>,
        objects: Option<Arc<dyn ObjectStore>>,
    ) -> Arc<dyn Fs> {
        let fetcher = Arc::new(Fetcher::new(objects, CACHE_DEFAULT_BYTES, true));
        Arc::new(Self { inner, cache: Arc::new(BlockCache::new(CACHE_DEFAULT_BYTES)), fetcher })
    }

    fn over_held(&self, held: Option<Arc<dyn Fs>>) -> Option<Arc<dyn Fs>> {
        let (cache, fetcher) = (Arc::clone(&self.cache), Arc::clone(&self.fetcher));
        held.map(|inner| Arc::new(Self { inner, cache, fetcher }) as _)
    }

    /// The compressed and cold forms that exist for a path.
    fn later_forms(&self, path: &Path) -> io::Result<Vec<SegmentForm>> {
        let mut found = Vec::new();
        for form in SegmentForm::LATER.into_iter().filter(|_| is_segment(path)) {
            found.extend(self.inner.kind(&form.path_of(path))?.map(|_| form));
        }
        Ok(found)
    }

    /// The form that reads use, and the kind of its file.
    fn find(&self, path: &Path) -> io::Result<Option<(SegmentForm, Kind)>> {
        for form in SegmentForm::ALL {
            match self.inner.kind(&form.path_of(path))? {
                Some(kind) => return Ok(Some((form, kind))),
                None if !is_segment(path) => break,
                None => {}
            }
        }
        Ok(None)
    }
}

impl Fs for SegmentFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let plain = self.inner.open(path, mode);
        if !is_missing(&plain) || !is_segment(path) || mode == OpenMode::Create {
            return plain;
        }
        // Recovery opens sealed segments for writing, but never writes to them.
        let open = |form: SegmentForm| self.inner.open(&form.path_of(path), OpenMode::Read);
        let compressed = open(SegmentForm::Compressed);
        Ok(if is_missing(&compressed) {
            Arc::new(ColdFile::new(open(SegmentForm::Cold)?, &self.fetcher, &self.cache)?)
        } else {
            Arc::new(CompressedFile::new(compressed?, Arc::clone(&self.cache))?)
        })
    }

    /// If an earlier form of a segment also exists, the later file is listed under its real name, so that it can
    /// be found and removed.
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let names = self.inner.list(path)?;
        if !names.iter().any(|name| SegmentForm::of_name(name).is_some()) {
            return Ok(names);
        }
        let all: HashSet<&Path> = names.iter().map(Path::new).collect();
        let counts = |(plain, form): &(&str, SegmentForm)| {
            let mut earlier = SegmentForm::ALL.into_iter().take_while(|other| other < form);
            !earlier.any(|other| all.contains(other.path_of(plain.as_ref()).as_path()))
        };
        let shown = |name: &String| {
            SegmentForm::of_name(name).filter(counts).map_or(&**name, |(plain, _)| plain).to_owned()
        };
        Ok(names.iter().map(shown).collect())
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        Ok(self.find(path)?.map(|(_, kind)| kind))
    }

    fn form_of(&self, path: &Path) -> SegmentForm {
        match self.find(path) {
            Ok(Some((form, Kind::File))) => form,
            _ => SegmentForm::Plain,
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let moved = self.later_forms(from)?;
        for form in &moved {
            self.inner.rename(&form.path_of(from), &form.path_of(to))?;
        }
        if moved.is_empty() || self.inner.kind(from)?.is_some() {
            self.inner.rename(from, to)?;
        } else if self.inner.kind(to)?.is_some() {
            self.inner.remove(to)?;
        }
        for form in self.later_forms(to)?.into_iter().filter(|form| !moved.contains(form)) {
            to.parent().map_or(Ok(()), |directory| self.inner.sync_dir(directory))?;
            self.inner.remove(&form.path_of(to))?;
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let later = self.later_forms(path)?;
        if later.contains(&SegmentForm::Cold) {
            // Its blocks may have events that a compaction has purged.
            self.clear_cache();
        }
        later.iter().try_for_each(|form| self.inner.remove(&form.path_of(path)))?;
        if later.is_empty() || self.inner.kind(path)?.is_some() {
            self.inner.remove(path)?;
        }
        Ok(())
    }

    fn clear_cache(&self) {
        self.cache.retain(|_| false);
        self.fetcher.clear_cache();
    }

    fn remove_forms_before(&self, path: &Path, form: SegmentForm) -> io::Result<()> {
        for earlier in SegmentForm::ALL.into_iter().rev().filter(|other| *other < form) {
            let removed = self.inner.remove(&earlier.path_of(path));
            if !is_missing(&removed) {
                removed?;
            }
        }
        Ok(())
    }

    fn hold(
        &self,
        directory: &Path,
        kept: &'static [&'static str],
    ) -> io::Result<Option<Arc<dyn Fs>>> {
        Ok(self.over_held(self.inner.hold(directory, kept)?))
    }

    fn hold_copy(
        &self,
        directory: &Path,
        permissions: FilePermissions,
    ) -> io::Result<Option<Arc<dyn Fs>>> {
        Ok(self.over_held(self.inner.hold_copy(directory, permissions)?))
    }

    fn permissions(&self, directory: &Path) -> Option<FilePermissions> {
        self.inner.permissions(directory)
    }

    fn set_permissions(&self, directory: &Path, permissions: &FilePermissions) {
        self.inner.set_permissions(directory, permissions);
    }

    fn foreign_file(&self) -> Option<PathBuf> {
        self.inner.foreign_file()
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn is_symbolic_link(&self, path: &Path) -> bool {
        self.inner.is_symbolic_link(path)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.hard_link(from, to)
    }

    fn release_removed(&self) {
        self.inner.release_removed();
    }

    fn keeps_used_files(&self) -> bool {
        self.inner.keeps_used_files()
    }

    fn finish_removals(&self) -> u64 {
        self.inner.finish_removals()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        self.inner.lock(path)
    }

    fn may_have_writer(&self) -> bool {
        self.inner.may_have_writer()
    }

    fn lock_holder(&self, path: &Path) -> Option<u32> {
        self.inner.lock_holder(path)
    }

    fn network(&self, path: &Path) -> Option<&'static str> {
        self.inner.network(path)
    }

    fn may_fill(&self) -> bool {
        self.inner.may_fill()
    }

    fn keeps_allocations(&self, path: &Path) -> bool {
        self.inner.keeps_allocations(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::compressed::BLOCK;
    use crate::fs::{Encoder, MemoryFs, is_unreadable, read_all};

    const PATH: &str = "/segments/0000000001.seg";

    fn sample(length: usize) -> Vec<u8> {
        (0u64..).flat_map(|n| format!("{{\"n\":{}}}", n * n).into_bytes()).take(length).collect()
    }

    fn encoded(plain: &[u8]) -> Vec<u8> {
        let mut encoder = Encoder::new().unwrap();
        let mut out: Vec<u8> =
            plain.chunks(5000).flat_map(|piece| encoder.push(piece).unwrap()).collect();
        out.extend(encoder.finish().unwrap());
        out
    }

    fn write(fs: &dyn Fs, path: &Path, bytes: &[u8]) {
        fs.open(path, OpenMode::Create).unwrap().write_at(bytes, 0).unwrap();
    }

    fn holding(compressed: &[u8]) -> Arc<dyn Fs> {
        let fs = SegmentFs::over(Arc::new(MemoryFs::default()), 0, None);
        write(&*fs, &SegmentForm::Compressed.path_of(PATH.as_ref()), compressed);
        fs
    }

    fn contents(fs: &dyn Fs) -> io::Result<Vec<u8>> {
        read_all(&*fs.open(PATH.as_ref(), OpenMode::Read)?, 1 << 20)
    }

    #[test]
    fn every_range_reads_as_in_the_plain_file_and_zstd_restores_that() {
        for length in [1, BLOCK - 1, BLOCK, BLOCK + 1, 3 * BLOCK, 3 * BLOCK + 77] {
            let plain = sample(length);
            let compressed = encoded(&plain);
            assert_eq!(zstd::stream::decode_all(&compressed[..]).unwrap(), plain);
            let file = holding(&compressed).open(PATH.as_ref(), OpenMode::Read).unwrap();
            assert_eq!(file.length().unwrap(), length as u64);
            for offset in [0, 1, BLOCK - 1, BLOCK, length - 1, length, length + BLOCK] {
                for wanted in [0, 1, 2, BLOCK, 4 * BLOCK] {
                    let mut buffer = vec![0; wanted];
                    let read = file.read_at(&mut buffer, offset as u64).unwrap();
                    let expected = &plain[offset.min(length)..(offset + wanted).min(length)];
                    assert_eq!(&buffer[..read], expected);
                }
            }
        }
    }

    #[test]
    fn a_damaged_or_cut_seek_table_loses_nothing() {
        let plain = sample(3 * BLOCK + 77);
        let compressed = encoded(&plain);
        for at in compressed.len() - (8 + 4 * 8 + 9)..compressed.len() {
            assert_eq!(contents(&*holding(&compressed[..at])).unwrap(), plain, "cut at {at}");
            for bit in 0..8 {
                let mut damaged = compressed.clone();
                damaged[at] ^= 1 << bit;
                assert_eq!(contents(&*holding(&damaged)).unwrap(), plain, "byte {at}");
            }
        }
    }

    #[test]
    fn a_damaged_frame_is_unreadable_and_the_others_are_not() {
        let plain = sample(3 * BLOCK);
        let mut compressed = encoded(&plain);
        compressed[0] ^= 1;
        let file = holding(&compressed).open(PATH.as_ref(), OpenMode::Read).unwrap();
        let mut buffer = vec![0; 2 * BLOCK];
        assert!(is_unreadable(&file.read_at(&mut buffer, 0).unwrap_err()));
        assert_eq!(file.read_at(&mut buffer, BLOCK as u64).unwrap(), 2 * BLOCK);
        assert_eq!(buffer, plain[BLOCK..]);
    }

    #[test]
    fn both_forms_are_one_file_of_which_the_plain_one_counts() {
        let (fs, path) = (holding(&encoded(b"old")), Path::new(PATH));
        assert_eq!(fs.form_of(path), SegmentForm::Compressed);
        assert_eq!(fs.list("/segments".as_ref()).unwrap(), ["0000000001.seg"]);
        write(&*fs, path, b"new");
        assert_eq!(fs.form_of(path), SegmentForm::Plain);
        assert_eq!(fs.list("/segments".as_ref()).unwrap().len(), 2);
        assert_eq!(contents(&*fs).unwrap(), b"new");
        fs.remove(path).unwrap();
        assert_eq!(fs.list("/segments".as_ref()).unwrap(), [""; 0]);
    }

    #[test]
    fn a_file_that_replaces_a_compressed_segment_leaves_nothing_of_it() {
        let (fs, path) = (holding(&encoded(b"old")), Path::new(PATH));
        write(&*fs, &path.with_extension("tmp"), b"new");
        fs.rename(&path.with_extension("tmp"), path).unwrap();
        assert_eq!(fs.kind(&SegmentForm::Compressed.path_of(path)).unwrap(), None);
        assert_eq!(contents(&*fs).unwrap(), b"new");
    }
}
