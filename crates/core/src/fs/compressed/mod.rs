//! Compressed segments. A sealed segment is stored as `N.seg` or as `N.seg.zst`, and this layer shows both as `N.seg`,
//! with the same bytes at the same offsets. So indexes, checksums and the rest of the engine work unchanged.
//!
//! Invariant: a new form of a segment is in place before the old one is removed. If a crash leaves both, the plain one
//! counts, because a repair may have written it.

mod cache;
mod file;
mod format;

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{File, FilePermissions, Fs, Kind, OpenMode};
use cache::BlockCache;
use file::CompressedFile;
pub use file::CompressedMap;
pub(crate) use format::{Encoder, decompressed_blocks};

/// The path of the compressed form of a segment.
pub(crate) fn compressed_path(segment: &Path) -> PathBuf {
    let mut path = segment.as_os_str().to_owned();
    path.push(".zst");
    path.into()
}

/// The name of a segment, if a name is that of its compressed form.
pub(crate) fn segment_of(name: &str) -> Option<&str> {
    name.strip_suffix(".zst").filter(|plain| is_segment(Path::new(plain)))
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "seg")
}

fn is_missing<T>(result: &io::Result<T>) -> bool {
    matches!(result, Err(error) if error.kind() == io::ErrorKind::NotFound)
}

/// A file system in which compressed segments appear as plain ones.
#[derive(Debug)]
pub(crate) struct CompressedFs {
    inner: Arc<dyn Fs>,
    cache: Arc<BlockCache>,
}

impl CompressedFs {
    /// Adds the layer to a file system, with a cache for this many bytes of decompressed blocks.
    pub(crate) fn over(inner: Arc<dyn Fs>, cache_bytes: u64) -> Arc<dyn Fs> {
        Arc::new(Self { inner, cache: Arc::new(BlockCache::new(cache_bytes)) })
    }

    fn over_held(&self, held: Option<Arc<dyn Fs>>) -> Option<Arc<dyn Fs>> {
        held.map(|inner| Arc::new(Self { inner, cache: Arc::clone(&self.cache) }) as _)
    }

    /// Whether a path is that of a segment with a compressed file, beside a plain one or not.
    fn has_compressed(&self, path: &Path) -> io::Result<bool> {
        Ok(is_segment(path) && self.inner.kind(&compressed_path(path))?.is_some())
    }
}

impl Fs for CompressedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let plain = self.inner.open(path, mode);
        if !is_missing(&plain) || !is_segment(path) || mode == OpenMode::Create {
            return plain;
        }
        // Recovery opens sealed segments for writing, but never writes to them.
        let stored = self.inner.open(&compressed_path(path), OpenMode::Read)?;
        Ok(Arc::new(CompressedFile::new(stored, Arc::clone(&self.cache))?))
    }

    /// A compressed file beside its plain one keeps its own name, so that it can be found and removed.
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let names = self.inner.list(path)?;
        if !names.iter().any(|name| segment_of(name).is_some()) {
            return Ok(names);
        }
        let all: HashSet<&str> = names.iter().map(String::as_str).collect();
        let shown = |name: &String| {
            segment_of(name).filter(|plain| !all.contains(plain)).unwrap_or(name).to_owned()
        };
        Ok(names.iter().map(shown).collect())
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        match self.inner.kind(path)? {
            None if is_segment(path) => self.inner.kind(&compressed_path(path)),
            kind => Ok(kind),
        }
    }

    fn is_compressed(&self, path: &Path) -> bool {
        is_segment(path)
            && matches!(self.inner.kind(path), Ok(None))
            && matches!(self.inner.kind(&compressed_path(path)), Ok(Some(Kind::File)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.has_compressed(from)? {
            self.inner.rename(&compressed_path(from), &compressed_path(to))?;
            return match self.inner.kind(from)? {
                Some(_) => self.inner.rename(from, to),
                None if self.inner.kind(to)?.is_some() => self.inner.remove(to),
                None => Ok(()),
            };
        }
        self.inner.rename(from, to)?;
        if self.has_compressed(to)? {
            to.parent().map_or(Ok(()), |directory| self.inner.sync_dir(directory))?;
            self.inner.remove(&compressed_path(to))?;
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if !self.has_compressed(path)? {
            return self.inner.remove(path);
        }
        self.inner.remove(&compressed_path(path))?;
        self.inner.kind(path)?.map_or(Ok(()), |_| self.inner.remove(path))
    }

    fn clear_cache(&self) {
        self.cache.retain(|_| false);
    }

    fn remove_plain(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path)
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

    fn keeps_allocations(&self, path: &Path) -> bool {
        self.inner.keeps_allocations(path)
    }
}

#[cfg(test)]
mod tests {
    use super::format::BLOCK;
    use super::*;
    use crate::fs::{MemoryFs, is_unreadable, read_all};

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
        let fs = CompressedFs::over(Arc::new(MemoryFs::default()), 0);
        write(&*fs, &compressed_path(PATH.as_ref()), compressed);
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
        assert!(fs.is_compressed(path));
        assert_eq!(fs.list("/segments".as_ref()).unwrap(), ["0000000001.seg"]);
        write(&*fs, path, b"new");
        assert!(!fs.is_compressed(path));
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
        assert_eq!(fs.kind(&compressed_path(path)).unwrap(), None);
        assert_eq!(contents(&*fs).unwrap(), b"new");
    }
}
