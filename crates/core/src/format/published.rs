//! The `HEAD` file, a small page that records how much of the log is published.
//!
//! Read-only processes watch it for new events, and recovery uses it as one proof of what was durable. The log
//! contains the same information, but shows less precisely which bytes were durable.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::codec::{Reader, put_u32, put_u64, u32_at};
use crate::error::{AtPath, Error, Result};
use crate::format::checksum;
use crate::fs::{File, Fs, OpenMode, read_exact_at};
use crate::host::Host;

/// The file's name in the store's directory.
pub(crate) const NAME: &str = "HEAD";

const MAGIC: [u8; 8] = *b"TETRAHEA";
const VERSION: u32 = 1;
const LEN: usize = 96;
const CRC_AT: usize = LEN - 4;
const PAGE: u64 = 4096;
/// The revision of the declaration of personal data follows the contents. It is only a hint that readers
/// must load the declaration again, so it has no CRC.
const REVISION_AT: u64 = LEN as u64;
/// The number of low bits used for flags. The remaining bits of the word identify the mount.
const FLAG_BITS: u32 = 8;
/// How often to try reading the page. A reader may see it half-written, but only for an instant.
const READ_TRIES: usize = 1000;

/// The contents of HEAD.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HeadContents {
    pub(crate) store_id: [u8; 16],
    /// Identifies the machine boot during which the page was written.
    pub(crate) boot_id: [u8; 16],
    /// Whether the page is in the file that it was written to, and not in a copy; `None` if the
    /// system cannot determine that.
    pub(crate) in_place: Option<bool>,
    /// Whether the volume is still mounted as it was; `None` if the system cannot determine that.
    pub(crate) still_mounted: Option<bool>,
    /// The active segment.
    pub(crate) segment: u64,
    /// End of the last published frame in the active segment.
    pub(crate) offset: u64,
    /// Position of the next event.
    pub(crate) next_position: u64,
    /// Bytes of the active segment that are synced.
    pub(crate) durable_upto: u64,
    pub(crate) manifest_generation: u64,
    /// Whether the store was closed properly, with everything synced.
    pub(crate) clean: bool,
    /// Whether the writer stopped after a failed write or sync.
    pub(crate) poisoned: bool,
    /// Whether a repair has replaced the files that this page describes.
    pub(crate) replaced: bool,
}

impl HeadContents {
    /// Whether the process that wrote the page may still be running. This is so in the same boot,
    /// unless the page is in a copy of the file.
    pub(crate) fn is_live(&self, boot: [u8; 16]) -> bool {
        self.boot_id == boot && self.in_place != Some(false)
    }

    /// Whether everything that the page describes must still exist, even if it was not synced. Within one boot,
    /// the page cache guarantees this even if the process crashed. A copy or a snapshot of the volume may lack
    /// unsynced data, even if it is mounted where the original was.
    pub(crate) fn is_exact(&self, host: &dyn Host) -> bool {
        let boot = host.boot_id();
        // A boot id of zeros means that boots cannot be distinguished.
        let is_same = self.in_place == Some(true) && self.still_mounted != Some(false);
        is_same && self.is_live(boot) && boot != [0; 16]
    }

    /// Encodes the page for a file with these marks.
    fn encode(&self, Marks { file: mark, mount }: Marks) -> Vec<u8> {
        let mut out = Vec::with_capacity(LEN);
        out.extend_from_slice(&MAGIC);
        put_u32(&mut out, VERSION);
        let flags = [self.clean, self.poisoned, self.replaced];
        let flags = flags.iter().rev().fold(0, |all, flag| (all << 1) | u32::from(*flag));
        let mount = match self.still_mounted {
            Some(true) => mount,
            Some(false) => mount ^ 1,
            None => 0,
        };
        put_u32(&mut out, flags | mount << FLAG_BITS);
        out.extend_from_slice(&self.store_id);
        out.extend_from_slice(&self.boot_id);
        for field in [
            self.segment,
            self.offset,
            self.next_position,
            self.durable_upto,
            self.manifest_generation,
        ] {
            put_u64(&mut out, field);
        }
        put_u32(
            &mut out,
            match self.in_place {
                Some(true) => mark,
                Some(false) => !mark,
                None => 0,
            },
        );
        let crc = checksum::plain(&out);
        put_u32(&mut out, crc);
        debug_assert_eq!(out.len(), LEN);
        out
    }

    /// Decodes the page of a file with these marks.
    fn decode(bytes: &[u8; LEN], Marks { file: mark, mount }: Marks) -> Option<Self> {
        let (fields, crc) = bytes.split_last_chunk::<4>()?;
        (checksum::plain(fields) == u32::from_le_bytes(*crc)).then_some(())?;
        let mut reader = Reader::new(fields);
        (reader.array()? == MAGIC && reader.u32()? == VERSION).then_some(())?;
        let flags = reader.u32()?;
        let (store_id, boot_id) = (reader.array()?, reader.array()?);
        Some(Self {
            store_id,
            boot_id,
            segment: reader.u64()?,
            offset: reader.u64()?,
            next_position: reader.u64()?,
            durable_upto: reader.u64()?,
            manifest_generation: reader.u64()?,
            in_place: Some(reader.u32()?)
                .filter(|own| *own != 0 && mark != 0)
                .map(|own| own == mark),
            still_mounted: Some(flags >> FLAG_BITS)
                .filter(|own| *own != 0 && mount != 0)
                .map(|own| own == mount),
            clean: flags & 1 != 0,
            poisoned: flags & 2 != 0,
            replaced: flags & 4 != 0,
        })
    }
}

/// Hashes that identify a file and its mount, so that a copy or a snapshot can be detected.
#[derive(Debug, Clone, Copy)]
struct Marks {
    /// Distinguishes the file from its copies; 0 if the system cannot.
    file: u32,
    /// Distinguishes the mount from others, in 24 bits; 0 if the system cannot.
    mount: u32,
}

impl Marks {
    fn of(file: &dyn File) -> Self {
        let hash = |number: u64| checksum::plain(&number.to_le_bytes());
        // The lowest bit stays clear, so that `encode` can set it to mean "a different mount".
        let mount = |id| (hash(id) >> FLAG_BITS | 2) & !1;
        Self {
            file: file.identity().map_or(0, |id| hash(id).max(1)),
            mount: file.mount().map_or(0, mount),
        }
    }
}

/// The open file HEAD.
#[derive(Debug)]
pub(crate) struct PublishedPage {
    file: Arc<dyn File>,
    path: PathBuf,
    marks: Marks,
    /// The bytes that the writer expects the file to contain, or `None` while they are unknown.
    stored: Mutex<Option<Vec<u8>>>,
}

impl PublishedPage {
    fn new(file: Arc<dyn File>, path: PathBuf) -> Self {
        Self { marks: Marks::of(&*file), file, path, stored: Mutex::default() }
    }

    /// Opens the page for reading, if it exists.
    pub(crate) fn open(fs: &dyn Fs, directory: &Path) -> Option<Self> {
        let path = directory.join(NAME);
        fs.open(&path, OpenMode::Read).ok().map(|file| Self::new(file, path))
    }

    /// Opens the page for writing, and creates it if it is missing or too short.
    pub(crate) fn create(fs: &dyn Fs, directory: &Path) -> Result<Self> {
        let path = directory.join(NAME);
        if let Ok(file) = fs.open(&path, OpenMode::Write)
            && file.length().is_ok_and(|length| length >= PAGE)
        {
            return Self::own(file, path);
        }
        let file = fs.open(&path, OpenMode::Create).at(&path)?;
        file.allocate(PAGE).at(&path)?;
        Self::own(file, path)
    }

    /// Takes over the page from the previous writer.
    fn own(file: Arc<dyn File>, path: PathBuf) -> Result<Self> {
        let page = Self::new(file, path);
        let mut bytes = [0; LEN];
        read_exact_at(&*page.file, &mut bytes, 0).at(&page.path)?;
        *page.stored.lock() = Some(bytes.to_vec());
        Ok(page)
    }

    pub(crate) fn file(&self) -> &dyn File {
        &*self.file
    }

    /// Reads the page; `None` if it does not match its CRC.
    pub(crate) fn read(&self) -> Option<HeadContents> {
        self.read_with_crc().map(|(published, _)| published)
    }

    /// Reads the page and its CRC. The CRC changes with the page, so readers pass it to `wait`.
    pub(crate) fn read_with_crc(&self) -> Option<(HeadContents, u32)> {
        let mut bytes = [0; LEN];
        for _ in 0..READ_TRIES {
            if self.file.read_at(&mut bytes, 0).ok()? < LEN {
                return None;
            }
            if let Some(published) = HeadContents::decode(&bytes, self.marks) {
                return Some((published, u32_at(&bytes, CRC_AT)));
            }
            std::hint::spin_loop();
        }
        None
    }

    /// Reads the revision of the declaration of personal data; 0 if none was published.
    pub(crate) fn revision(&self) -> u32 {
        let mut bytes = [0; 4];
        read_exact_at(&*self.file, &mut bytes, REVISION_AT)
            .map_or(0, |()| u32::from_le_bytes(bytes))
    }

    /// Shows that revision to the readers of a directory, unless they see it already.
    pub(crate) fn publish_revision(fs: &dyn Fs, directory: &Path, revision: u32) -> Result<()> {
        let path = directory.join(NAME);
        let page = Self::new(fs.open(&path, OpenMode::Write).at(&path)?, path);
        if page.revision() != revision {
            page.file.write_at(&revision.to_le_bytes(), REVISION_AT).at(&page.path)?;
        }
        Ok(())
    }

    /// Waits up to `most` for the writer to call `wake`. Returns false immediately if the page's CRC is no
    /// longer `seen`, or if the platform cannot wait.
    pub(crate) fn wait(&self, seen: u32, most: Duration) -> bool {
        self.file.wait_at(CRC_AT as u64, seen, most)
    }

    /// Wakes the readers that are waiting for the page to change.
    pub(crate) fn wake(&self) {
        self.file.wake_at(CRC_AT as u64);
    }

    /// Writes the page without syncing it. Other processes see it immediately, and it becomes durable later.
    ///
    /// It uses one write call, because a copy into a mapping can stop half-way if the process is interrupted or
    /// exits.
    pub(crate) fn store(&self, published: &HeadContents) -> Result<()> {
        let mut stored = self.stored.lock();
        self.check(stored.as_deref())?;
        let bytes = published.encode(self.marks);
        // A failed write may have changed part of the page.
        *stored = None;
        self.file.write_at(&bytes, 0).at(&self.path)?;
        *stored = Some(bytes);
        Ok(())
    }

    /// Fails if the page differs from what this process wrote. In that case another state of the store was
    /// copied over the open one, and writing must stop.
    pub(crate) fn check_unchanged(&self) -> Result<()> {
        self.check(self.stored.lock().as_deref())
    }

    fn check(&self, stored: Option<&[u8]>) -> Result<()> {
        let mut bytes = [0; LEN];
        match stored {
            Some(stored)
                if self.file.read_at(&mut bytes, 0).at(&self.path)? < LEN || bytes != stored =>
            {
                Err(Error::copied_over(&self.path))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn sync(&self) -> Result<()> {
        self.file.sync().at(&self.path)
    }
}

/// Notifies the readers of a store that its files are being replaced.
///
/// Readers keep the page open. So a new page with the same content is renamed over it, and the old one is marked
/// as replaced. The new page is written in advance, so that publishing the notice needs no disk space.
#[derive(Debug)]
pub(crate) struct Notice {
    published: HeadContents,
    temporary: PathBuf,
}

impl Notice {
    /// Writes the new page to a temporary file. Returns `None` if the store has no page that
    /// readers could follow.
    pub(crate) fn prepare(
        fs: &dyn Fs,
        directory: &Path,
        temporary: PathBuf,
    ) -> Result<Option<Self>> {
        let page = PublishedPage::open(fs, directory);
        let Some(published) = page.and_then(|page| page.read()) else {
            return Ok(None);
        };
        let file = fs.open(&temporary, OpenMode::Create).at(&temporary)?;
        let next = PublishedPage::new(file, temporary.clone());
        next.file.write_at(&[0; PAGE as usize], 0).at(&temporary)?;
        next.store(&published)?;
        next.sync()?;
        Ok(Some(Self { published, temporary }))
    }

    /// Replaces the page, then marks the old one. In this order, readers that see the mark find the
    /// new page.
    pub(crate) fn publish(self, fs: &dyn Fs, directory: &Path) -> Result<()> {
        let path = directory.join(NAME);
        let held = fs.open(&path, OpenMode::Write).at(&path)?;
        // Counted before the rename, because on Windows a replaced file can keep a name for a while.
        let is_linked = held.links().is_some_and(|links| links > 1);
        fs.rename(&self.temporary, &path).at(&path)?;
        fs.sync_dir(directory).at(directory)?;
        if is_linked {
            // The old page is hard-linked into another store, which must not be affected.
            return Ok(());
        }
        let replaced = HeadContents { replaced: true, ..self.published };
        PublishedPage::new(held, path).store(&replaced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKS: Marks = Marks { file: 9, mount: 6 };

    fn published() -> HeadContents {
        HeadContents {
            store_id: [1; 16],
            boot_id: [2; 16],
            in_place: Some(true),
            still_mounted: Some(true),
            segment: 3,
            offset: 4,
            next_position: 5,
            durable_upto: 6,
            manifest_generation: 7,
            clean: true,
            poisoned: false,
            replaced: true,
        }
    }

    fn encoded(published: &HeadContents) -> [u8; LEN] {
        published.encode(MARKS).try_into().unwrap()
    }

    #[test]
    fn the_page_reads_back_as_written_and_any_flipped_bit_is_noticed() {
        let bytes = encoded(&published());
        assert_eq!(HeadContents::decode(&bytes, MARKS), Some(published()));
        for at in 0..LEN {
            let mut flipped = bytes;
            flipped[at] ^= 0x10;
            assert_eq!(HeadContents::decode(&flipped, MARKS), None, "byte {at}");
        }
    }

    #[test]
    fn a_copy_and_a_snapshot_in_the_place_of_the_volume_are_told_from_the_page() {
        let other = |marks| HeadContents::decode(&encoded(&published()), marks);
        let copied = HeadContents { in_place: Some(false), ..published() };
        assert_eq!(other(Marks { file: 8, ..MARKS }), Some(copied));
        let mounted_since = HeadContents { still_mounted: Some(false), ..published() };
        assert_eq!(other(Marks { mount: 4, ..MARKS }), Some(mounted_since));
        let unknown = HeadContents { in_place: None, still_mounted: None, ..published() };
        assert_eq!(other(Marks { file: 0, mount: 0 }), Some(unknown));
        for one in [copied, mounted_since] {
            assert_eq!(HeadContents::decode(&encoded(&one), MARKS), Some(one), "written again");
        }
    }
}
