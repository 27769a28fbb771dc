//! Manages a segment's file. It stays open while it is being written, and is opened on demand
//! afterwards.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::{
    DAMAGED_BLOCK, Form, HEADER_PAGE, HeaderPage, MISSING, OPENED, Segment, SegmentHeader,
};
use crate::error::{AtPath, Damage, Error, KeyFault, Result};
use crate::integrity::{Integrity, format_key_id};

use crate::format::frame::{HEADER_LEN, RunningHash};
use crate::fs::{
    ColdSegment, CompressedMap, File, Fs, Map, OnDemand, OpenMode, Resource, SegmentForm,
    UNREADABLE, borrowing, is_unreadable, read_exact_at,
};

/// Reasons why a header page that matches its CRC is not accepted.
const TAMPERED: &str = "the header page matches its CRC but not its MAC";
const STRIPPED: &str = "the header page matches its CRC but not its MAC, which was removed";

/// A header page, after any correction.
struct ReadPage {
    header: HeaderPage,
    bytes: Vec<u8>,
    /// What was wrong with the page in the file, if one byte had to be corrected.
    fault: Option<&'static str>,
}

/// Reads the header page of a file. One changed byte is corrected in memory, because no event of the
/// file can be read without its header.
fn read_header(file: &dyn File, path: &Path) -> Result<ReadPage> {
    let mut bytes = vec![0; HEADER_PAGE as usize];
    let page = |header, bytes| Ok(ReadPage { header, bytes, fault: None });
    let read = match file.read_at(&mut bytes, 0) {
        Err(error) if is_unreadable(&error) => {
            let reason = file.stored_length().map_or(UNREADABLE, |_| DAMAGED_BLOCK);
            return page(HeaderPage::Damaged(reason), bytes);
        }
        read => read.at(path)?,
    };
    if read < bytes.len() {
        return page(HeaderPage::Damaged("the file is shorter than its header page"), bytes);
    }
    match SegmentHeader::decode(&bytes) {
        HeaderPage::Damaged(reason) => match SegmentHeader::correct(&bytes) {
            Some((header, bytes)) => {
                Ok(ReadPage { header: HeaderPage::Whole(header), bytes, fault: Some(reason) })
            }
            None => page(HeaderPage::Damaged(reason), bytes),
        },
        header => page(header, bytes),
    }
}

/// A segment's file, while it is open.
#[derive(Debug)]
pub(super) struct OpenFile {
    /// The seal's running hash before the first frame.
    first_hash: RunningHash,
    /// The descriptor, or `None` if it was closed because the map is sufficient.
    file: Mutex<Option<Arc<dyn File>>>,
    pub(super) map: Option<Map>,
    /// Replaces `map` if the file is compressed.
    pub(super) compressed: Option<CompressedMap>,
    /// Replaces `map` if the segment is cold.
    pub(super) cold: Option<Arc<ColdSegment>>,
    pub(super) form: SegmentForm,
}

pub(super) fn form_of(file: &dyn File) -> SegmentForm {
    match (file.cold(), file.stored_length()) {
        (Some(_), _) => SegmentForm::Cold,
        (None, Some(_)) => SegmentForm::Compressed,
        (None, None) => SegmentForm::Plain,
    }
}

impl Resource for OpenFile {
    fn has_descriptor(&self) -> bool {
        self.file.lock().is_some()
    }
}

impl OpenFile {
    fn new(page: &[u8], path: &Path, file: Arc<dyn File>) -> Result<Self> {
        let (map, compressed) = (file.map().at(path)?, file.map_compressed().at(path)?);
        let cold = file.map_cold().at(path)?;
        Ok(Self { map, compressed, cold, ..Self::unmapped(page, file) })
    }

    fn unmapped(page: &[u8], file: Arc<dyn File>) -> Self {
        Self {
            first_hash: RunningHash::start(page),
            form: form_of(&*file),
            cold: file.cold().cloned(),
            file: Mutex::new(Some(file)),
            map: None,
            compressed: None,
        }
    }

    /// The length of the compressed or cold file when it was mapped.
    fn mapped_length(&self) -> Option<u64> {
        let cold = self.cold.as_ref().map(|cold| cold.local_length());
        self.compressed.as_ref().map(CompressedMap::mapped_length).or(cold)
    }

    /// Closes the descriptor if the file is mapped.
    fn keep_map_alone(&self) {
        if self.map.is_some() || self.mapped_length().is_some() {
            self.file.lock().take();
        }
    }
}

impl Segment {
    /// Opens a segment's file and reads its header page. `Ok(Err(page))` if the page holds no
    /// usable header. In a protected store, a header needs a valid MAC, unless its segment was
    /// written before the store was protected.
    pub(crate) fn open(
        fs: &dyn Fs,
        path: &Path,
        mode: OpenMode,
        integrity: Option<&Integrity>,
    ) -> Result<std::result::Result<Self, HeaderPage>> {
        let file = fs.open(path, mode).at(path)?;
        let page = read_header(&*file, path)?;
        let HeaderPage::Whole(header) = page.header else { return Ok(Err(page.header)) };
        match (integrity, header.protected) {
            (Some(integrity), None) if header.number > integrity.legacy.last_segment => {
                return Ok(Err(HeaderPage::Damaged(STRIPPED)));
            }
            (Some(integrity), Some(own)) if integrity.keys().find(own.key_id).is_none() => {
                let id = format_key_id(own.key_id);
                let detail = format!(
                    "it is protected by the key with the id {id}: add that key to the ring"
                );
                return Err(Error::key(KeyFault::Unknown, path, &detail));
            }
            _ => {}
        }
        let segment = Self::new(header, &page.bytes, path, file, integrity)?;
        if !SegmentHeader::is_authentic(&page.bytes, &segment.checksum) {
            return Ok(Err(HeaderPage::Damaged(TAMPERED)));
        }
        segment.note_fault(page.fault);
        Ok(Ok(segment))
    }

    /// Wraps an open file whose header is known.
    pub(crate) fn new(
        header: SegmentHeader,
        page: &[u8],
        path: &Path,
        file: Arc<dyn File>,
        integrity: Option<&Integrity>,
    ) -> Result<Self> {
        let unopened = Self::unopened(header, path.to_owned(), integrity);
        unopened.form.note(&*file);
        Ok(Self { opened: OnDemand::opened(OpenFile::new(page, path, file)?), ..unopened })
    }

    /// Creates a sealed segment from known metadata, without opening its file. The file is opened
    /// and checked on first use.
    pub(crate) fn lazy(
        fs: &Arc<dyn Fs>,
        path: PathBuf,
        header: SegmentHeader,
        next_position: u64,
        end: u64,
        integrity: Option<&Integrity>,
    ) -> Self {
        let segment = Self {
            end: AtomicU64::new(end),
            sealed: AtomicBool::new(true),
            ..Self::unopened(header, path, integrity)
        };
        segment.fs.get_or_init(|| Arc::clone(fs));
        segment.next_position.get_or_init(|| next_position);
        segment
    }

    fn unopened(header: SegmentHeader, path: PathBuf, integrity: Option<&Integrity>) -> Self {
        let legacy = integrity.filter(|_| header.protected.is_none());
        Self {
            checksum: header.checksum(integrity),
            position_limit: legacy.map_or(u64::MAX, |integrity| integrity.legacy.from),
            header,
            serial: OPENED.fetch_add(1, Ordering::Relaxed),
            path,
            opened: OnDemand::lazy(),
            form: Form::default(),
            fs: OnceLock::new(),
            next_position: OnceLock::new(),
            end: AtomicU64::new(HEADER_PAGE),
            sealed: AtomicBool::new(false),
            avoids_map: AtomicBool::new(false),
            header_fault: OnceLock::new(),
            json_type: AtomicU32::new(0),
            plain_end: AtomicU64::new(HEADER_PAGE),
        }
    }

    fn note_fault(&self, fault: Option<&'static str>) {
        if let Some(fault) = fault {
            self.header_fault.get_or_init(|| fault);
        }
    }

    /// The damage of the header page, if a byte of it was corrected in memory.
    pub(crate) fn header_damage(&self) -> Option<Damage> {
        self.header_fault.get().map(|reason| self.damage(0, HEADER_PAGE, reason))
    }

    /// Allows the file to be closed, now that it is no longer written to. The descriptor of a
    /// mapped file is closed immediately, and the mapping later, to make room for other files.
    /// `next_position` is the position after the last event, if known.
    pub(crate) fn may_close(&self, fs: &Arc<dyn Fs>, next_position: Option<u64>) {
        self.fs.get_or_init(|| Arc::clone(fs));
        if let Some(next_position) = next_position {
            self.next_position.get_or_init(|| next_position);
        }
        borrowing(|| {
            if let Some(opened) = self.opened.if_open()
                && !self.avoids_map.load(Ordering::Relaxed)
            {
                opened.keep_map_alone();
            }
        });
        self.opened.may_close();
    }

    #[inline]
    pub(super) fn opened(&self) -> Result<&OpenFile> {
        self.opened.if_open().map_or_else(|| self.open_in_newest_form(), Ok)
    }

    /// A change of form cannot close a file that is still being opened, so that is done here.
    #[cold]
    fn open_in_newest_form(&self) -> Result<&OpenFile> {
        let notices = self.form.notices();
        let opened = self.opened.get(|| self.open_again())?;
        let is_replaced = || self.check_form().is_ok_and(|form| opened.form < form);
        if opened.form < self.known_form() || self.form.notices() != notices && is_replaced() {
            self.opened.close();
        }
        Ok(opened)
    }

    fn open_again(&self) -> Result<OpenFile> {
        let (file, page) = self.checked_file()?;
        if self.avoids_map.load(Ordering::Relaxed) {
            return Ok(OpenFile::unmapped(&page, file));
        }
        let opened = OpenFile::new(&page, &self.path, file)?;
        if let Some(map) = &opened.map {
            map.freeze(self.end());
        }
        if self.is_sealed() {
            opened.keep_map_alone();
        }
        Ok(opened)
    }

    /// Opens the file with the segment's name for reading; `None` if there is none.
    pub(super) fn file_by_name(&self) -> Result<Option<Arc<dyn File>>> {
        let Some(fs) = self.fs.get() else {
            return Err(self.damaged(0, 0, "the segment is not open"));
        };
        let file = match fs.open(&self.path, OpenMode::Read) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            opened => opened.at(&self.path)?,
        };
        self.form.note(&*file);
        Ok(Some(file))
    }

    /// Opens the segment's file and reads its header page. Fails if the file is not this segment's,
    /// as happens if the store was replaced with another one.
    fn checked_file(&self) -> Result<(Arc<dyn File>, Vec<u8>)> {
        let lost = |reason: &str| {
            let mut damage = self.damage(0, HEADER_PAGE, reason);
            let last = self.next_position.get().and_then(|next| next.checked_sub(1));
            damage.positions = last.map(|last| (self.header.base_position, last));
            Error::Corrupt { damage: vec![damage] }
        };
        let file = self.file_by_name()?.ok_or_else(|| lost(MISSING))?;
        let page = read_header(&*file, &self.path)?;
        match page.header {
            HeaderPage::Whole(header) if header == self.header => {
                if !SegmentHeader::is_authentic(&page.bytes, &self.checksum) {
                    return Err(lost(TAMPERED));
                }
                self.note_fault(page.fault);
                Ok((file, page.bytes))
            }
            HeaderPage::Newer(reason) => Err(Error::format(&self.path, reason)),
            other => Err(lost(other.reason())),
        }
    }

    fn held_file(&self) -> Option<Arc<dyn File>> {
        borrowing(|| self.opened.if_open().and_then(|opened| opened.file.lock().clone()))
    }

    /// Returns the file for read calls, reopening it if only its mapping was kept.
    pub(crate) fn file(&self) -> Result<Arc<dyn File>> {
        self.held_file().map_or_else(|| self.checked_file().map(|(file, _)| file), Ok)
    }

    /// Keeps the file open for as long as the segment is in use, because it is about to be
    /// unlinked.
    pub(crate) fn keep_open(&self) -> Result<()> {
        let opened = self.opened.keep(|| self.open_again())?;
        let mut file = opened.file.lock();
        if file.is_none() {
            *file = Some(self.checked_file()?.0);
        }
        Ok(())
    }

    /// The file's memory map, if it is open and has one.
    pub(super) fn map(&self) -> Option<&Map> {
        self.opened.if_open().and_then(|opened| opened.map.as_ref())
    }

    /// The seal's running hash before the first frame.
    pub(crate) fn first_hash(&self) -> Result<RunningHash> {
        borrowing(|| Ok(self.opened()?.first_hash))
    }

    /// Checks whether a mapped file was truncated, and if so switches to read calls. A deleted file
    /// needs no such care, because it stays intact while it is mapped.
    pub(crate) fn check_truncation(&self) -> Result<()> {
        let mapped = borrowing(|| {
            let opened = self.opened.if_open()?;
            let length = opened.map.as_ref().map(|_| self.end()).or(opened.mapped_length())?;
            Some((opened.form, length))
        });
        let Some((form, length)) = mapped else { return Ok(()) };
        let file = self.held_file().map_or_else(|| self.file_by_name(), |file| Ok(Some(file)))?;
        let Some(file) = file else { return Ok(()) };
        let stored = file.stored_length().map_or_else(|| file.length(), Ok).at(&self.path)?;
        // The forms need not be equal, because a truncated cold file can look like a compressed one.
        let is_cut = form_of(&*file) <= form && stored < length;
        if is_cut {
            self.avoid_map();
        }
        Ok(())
    }

    /// Makes all later reads use read calls, not the map.
    pub(crate) fn avoid_map(&self) {
        if !self.avoids_map.swap(true, Ordering::Relaxed) && self.fs.get().is_some() {
            // When the file is reopened, it keeps its descriptor and is not mapped.
            self.opened.close();
        }
    }

    /// Switches to read calls if the map lacks the frame that was written at an offset. On
    /// overlayfs, which containers use, the first write copies the file, and an earlier map still
    /// shows the original. The file is not opened again, because a compaction may have removed it.
    pub(crate) fn avoid_stale_map(&self, offset: u64) -> Result<()> {
        if self.avoids_map.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut written = [0; HEADER_LEN];
        if read_exact_at(&*self.file()?, &mut written, offset).is_err() {
            // The next read reports what is wrong.
            return Ok(());
        }
        let end = offset + HEADER_LEN as u64;
        let is_old = borrowing(|| {
            self.map().is_some_and(|map| {
                map.freeze(end);
                map.get(offset as usize..end as usize) != Some(&written)
            })
        });
        if is_old {
            self.avoid_map();
        }
        Ok(())
    }
}
