//! A file system in memory, for stores without files. Dropping it deletes everything.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock};

use super::{File, Fs, Kind, Map, OpenMode};

/// A file system in memory.
#[derive(Debug, Default)]
pub struct MemoryFs {
    tree: Mutex<Tree>,
}

/// All files and directories, by path.
#[derive(Debug, Default)]
struct Tree {
    files: BTreeMap<PathBuf, Arc<MemoryFile>>,
    directories: BTreeSet<PathBuf>,
}

impl Fs for MemoryFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut tree = self.tree.lock();
        if mode == OpenMode::Create {
            let file = Arc::new(MemoryFile::default());
            tree.files.insert(path.to_owned(), Arc::clone(&file));
            return Ok(file);
        }
        tree.files.get(path).map(|file| Arc::clone(file) as Arc<dyn File>).ok_or_else(not_found)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut tree = self.tree.lock();
        tree.directories.extend(path.ancestors().map(Path::to_owned));
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let tree = self.tree.lock();
        let names = tree.files.keys().chain(&tree.directories);
        Ok(names
            .filter(|name| name.parent() == Some(path))
            .filter_map(|name| Some(name.file_name()?.to_string_lossy().into_owned()))
            .collect())
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        let tree = self.tree.lock();
        if tree.files.contains_key(path) {
            return Ok(Some(Kind::File));
        }
        Ok(tree.directories.contains(path).then_some(Kind::Directory))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut tree = self.tree.lock();
        let file = tree.files.remove(from).ok_or_else(not_found)?;
        tree.files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut tree = self.tree.lock();
        let inside =
            tree.files.keys().chain(&tree.directories).any(|name| name.parent() == Some(path));
        let gone = tree.files.remove(path).is_some() || !inside && tree.directories.remove(path);
        if gone { Ok(()) } else { Err(not_found()) }
    }

    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        let mut tree = self.tree.lock();
        let file = Arc::clone(tree.files.entry(path.to_owned()).or_default());
        if file.locked.swap(true, Ordering::AcqRel) {
            return Ok(None);
        }
        Ok(Some(Arc::new(LockedFile(file))))
    }

    fn may_have_writer(&self) -> bool {
        self.tree.lock().files.values().any(|file| file.locked.load(Ordering::Acquire))
    }

    fn keeps_used_files(&self) -> bool {
        false
    }

    fn keeps_allocations(&self, _path: &Path) -> bool {
        true
    }
}

fn not_found() -> io::Error {
    io::Error::from_raw_os_error(2)
}

/// A file that grows beyond this gets memory for its whole length, so that it is not copied again.
const SMALL_FILE_BYTES: usize = 1 << 20;

/// A file in memory.
#[derive(Debug, Default)]
struct MemoryFile {
    contents: RwLock<Contents>,
    locked: AtomicBool,
}

/// The bytes of a file. Zeros at its end take no memory, so preallocating a segment costs nothing.
#[derive(Debug, Default)]
struct Contents {
    /// The start of the file. All later bytes are zero.
    stored: Vec<u8>,
    length: usize,
}

fn are_zeros(bytes: &[u8]) -> bool {
    bytes.chunks(256).all(|chunk| chunk.iter().fold(0, |any, byte| any | byte) == 0)
}

impl File for MemoryFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let Contents { stored, length } = &*self.contents.read();
        let at = usize::try_from(offset).unwrap_or(usize::MAX);
        let n = length.saturating_sub(at).min(buffer.len());
        let source = stored.get(at..stored.len().min(at + n)).unwrap_or_default();
        let target = buffer.get_mut(..n).unwrap_or_default();
        if let Some((copied, zeros)) = target.split_at_mut_checked(source.len()) {
            copied.copy_from_slice(source);
            zeros.fill(0);
        }
        Ok(n)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let Contents { stored, length } = &mut *self.contents.write();
        let (start, end) = (offset as usize, offset as usize + bytes.len());
        *length = end.max(*length);
        if start >= stored.len() && are_zeros(bytes) {
            return Ok(());
        }
        if end > SMALL_FILE_BYTES.max(stored.capacity()) {
            stored.reserve(*length - stored.len());
        }
        stored.resize(start.max(stored.len()), 0);
        let (inside, beyond) = bytes.split_at(bytes.len().min(stored.len() - start));
        if let Some(target) = stored.get_mut(start..start + inside.len()) {
            target.copy_from_slice(inside);
        }
        stored.extend_from_slice(beyond);
        Ok(())
    }

    fn store(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.contents.read().length as u64)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        let mut contents = self.contents.write();
        contents.length = contents.length.max(length as usize);
        Ok(())
    }

    fn release(&self, range: Range<u64>) -> io::Result<()> {
        let Contents { stored, length } = &mut *self.contents.write();
        let start = range.start as usize;
        if range.end >= *length as u64 {
            *length = start.min(*length);
            stored.truncate(start);
            stored.shrink_to_fit();
        } else {
            let end = stored.len().min(range.end as usize);
            stored.get_mut(start..end).unwrap_or_default().fill(0);
        }
        Ok(())
    }

    fn map(&self) -> io::Result<Option<Map>> {
        Ok(None)
    }

    fn identity(&self) -> Option<u64> {
        Some(std::ptr::from_ref(self).addr() as u64)
    }
}

/// A locked file. Dropping it releases the lock, as closing a descriptor does.
#[derive(Debug)]
struct LockedFile(Arc<MemoryFile>);

impl Drop for LockedFile {
    fn drop(&mut self) {
        self.0.locked.store(false, Ordering::Release);
    }
}

impl File for LockedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn store(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.store(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.0.allocate(length)
    }

    fn release(&self, range: Range<u64>) -> io::Result<()> {
        self.0.release(range)
    }

    fn map(&self) -> io::Result<Option<Map>> {
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::seeded::cases(256))]

        #[test]
        fn a_file_reads_like_a_plain_list_of_bytes(
            steps in proptest::collection::vec((0..4_u8, 0..200_usize, 0..60_usize, 0..3_u8), 1..30),
        ) {
            let (file, mut model) = (MemoryFile::default(), Vec::new());
            for (kind, start, length, byte) in steps {
                let end = start + length;
                match kind {
                    0 => {
                        file.allocate(end as u64).unwrap();
                        model.resize(end.max(model.len()), 0);
                    }
                    1 => {
                        file.release(start as u64..end as u64).unwrap();
                        if end >= model.len() {
                            model.truncate(start);
                        } else {
                            model[start..end].fill(0);
                        }
                    }
                    _ => {
                        file.write_at(&vec![byte; length], start as u64).unwrap();
                        model.resize(end.max(model.len()), 0);
                        model[start..end].fill(byte);
                    }
                }
                prop_assert_eq!(file.length().unwrap(), model.len() as u64);
                for at in [0, start, end] {
                    let mut buffer = [9; 300];
                    let read = file.read_at(&mut buffer, at as u64).unwrap();
                    prop_assert_eq!(&buffer[..read], model.get(at..).unwrap_or_default());
                }
            }
        }
    }
}
