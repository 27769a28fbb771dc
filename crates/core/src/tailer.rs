//! The tailer, which keeps a read-only store up to date with a live writer, in this or another process. It
//! reads HEAD, then the frames up to the published end. It locks nothing and writes nothing.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::error::{AtPath, Damage, Error, Result};
use crate::format::manifest::Manifest;
use crate::format::published::{HeadContents, PublishedPage};
use crate::fs::{Moment, OpenMode, SegmentForm, residency, wait_policy};
use crate::index::{FrameScanResult, IndexFile, Part, Tail, follow_frames};
use crate::limits::POSITION_MAX;
use crate::log::{
    End, FrameAddress, Layout, LogPoint, Refresh, Shared, TombstoneSet, hide_removed,
    restore_deletions,
};
use crate::maintenance::{load_key_index, sealed_index, take_joined, take_rewritten};
use crate::segment::{ELSEWHERE, HEADER_PAGE, HeaderPage, MISSING, Segment, file_name};

/// Reason for damage: a segment that replaces several is read by its index.
const NO_INDEX: &str = "the segment was merged from several, and its index is damaged or missing";
/// New frames of up to this many bytes are read even by a thread that must not wait: they take a
/// tenth of a millisecond.
const NEAR_BYTES: u64 = 64 << 10;

/// The state of a tailer: how far it has read, and how far the writer was.
#[derive(Debug)]
struct TailerState {
    /// HEAD, opened once it exists: a store that is just being made has none yet.
    page: Option<Arc<PublishedPage>>,
    /// Where reading continues. This segment's file stays open until the tailer moves on, because a
    /// compaction may remove it, and only earlier segments can be exchanged for rewritten ones.
    end: End,
    /// CRC that ends there. It shows whether the log still goes on from there.
    last_crc: Option<u32>,
    /// Content of HEAD when the tailer last read up to it.
    last_published: Option<HeadContents>,
    /// Generation of the manifest by which segments were last opened.
    manifest_generation: u64,
    /// Generation of the manifest when all index files were last adopted.
    adopted_generation: u64,
    /// Damage was met, and nothing after it is read.
    is_stopped: bool,
    /// The tombstones before this frame have been applied.
    tombstones_upto: FrameAddress,
    /// Tails were finished since index files were last adopted, so the writer may have made files
    /// for them.
    has_finished_tails: bool,
    /// Time at which the store's files were last found at their paths.
    location_checked: Moment,
}

/// Tails the log of a writer elsewhere.
#[derive(Debug)]
pub(crate) struct Tailer {
    boot_id: [u8; 16],
    state: Mutex<TailerState>,
    /// Whether the system reports which pages are in memory. Where it does not, any touch may wait
    /// for the disk.
    knows_residency: bool,
}

impl Refresh for Tailer {
    fn refresh(&self, shared: &Shared) -> Result<()> {
        Self::refresh(self, shared)
    }
}

impl Tailer {
    /// Creates a tailer that goes on at `end`, where opening left off. `page` is HEAD, if it exists yet.
    pub(crate) fn new(
        boot_id: [u8; 16],
        page: Option<PublishedPage>,
        manifest_generation: u64,
        end: End,
    ) -> Self {
        let knows_residency = residency::is_reported(&end.segment().path);
        let state = TailerState {
            last_crc: end.segment().crc_before(end.offset()).ok().flatten(),
            last_published: None,
            page: page.map(Arc::new),
            tombstones_upto: end.next_frame(),
            end,
            manifest_generation,
            adopted_generation: manifest_generation,
            is_stopped: false,
            has_finished_tails: false,
            location_checked: Moment::now(),
        };
        Self { boot_id, state: Mutex::new(state), knows_residency }
    }

    /// The end of the log, as far as it was read.
    pub(crate) fn end(&self) -> End {
        self.state.lock().end.clone()
    }

    /// The revision of the declaration of personal data in HEAD. It does not wait for a thread that reads the log.
    pub(crate) fn declaration_revision(&self, shared: &Shared) -> u32 {
        let page = self.state.try_lock().and_then(|state| state.page.clone());
        let opened = || PublishedPage::open(&*shared.fs, &shared.directory).map(Arc::new);
        page.or_else(opened).map_or(0, |page| page.revision())
    }

    /// The point up to which the log was read.
    pub(crate) fn reached(&self) -> LogPoint {
        self.state.lock().end.reached()
    }

    /// Reads the frames that the writer has published since. A thread that must not wait does so
    /// only if they are few and no other thread is reading them.
    pub(crate) fn refresh(&self, shared: &Shared) -> Result<()> {
        let may_wait = !wait_policy::must_not_wait();
        let mut state = if may_wait {
            self.state.lock()
        } else if !self.knows_residency {
            return Err(Error::WouldWait);
        } else {
            self.state.try_lock().ok_or(Error::WouldWait)?
        };
        let mut published = state.published(shared);
        if published.is_some_and(|published| published.replaced) {
            let reason = "the store has been repaired since it was opened: open it again";
            return Err(Error::format(&shared.directory, reason));
        }
        state.check_not_stopped(shared)?;
        if state.check_location_if_due(shared)? {
            published = state.published(shared);
        }
        let Some(published) = published else {
            return Ok(());
        };
        if state.last_published != Some(published) {
            state.check_continues(shared, &published)?;
        }
        if published.store_id != shared.store_id || !published.is_live(self.boot_id) {
            return Ok(());
        }
        if state.is_stopped {
            // Events after the damage are not read, but they exist.
        } else if may_wait {
            state.read_up_to(shared, &published)?;
        } else if state.is_near(&published) {
            wait_policy::to_the_end(|| state.read_up_to(shared, &published))?;
        } else {
            return Err(Error::WouldWait);
        }
        if may_wait && published.manifest_generation > state.manifest_generation {
            let is_compacted = |segment: &Arc<Segment>| segment.header.is_compacted;
            if state.take_rewritten(shared)? || shared.layout().segments.iter().any(is_compacted) {
                state.read_tombstones(shared)?;
            }
            state.manifest_generation = published.manifest_generation;
        }
        state.check_not_stopped(shared)?;
        let lost = if state.is_stopped { published.next_position.min(POSITION_MAX) } else { 0 };
        let next = state.end.next_position().max(lost);
        state.publish(shared, next)?;
        if may_wait && std::mem::take(&mut state.has_finished_tails) {
            adopt_files(shared, state.end.tail());
        }
        shared.set_synced(state.end.next_position());
        state.last_published = Some(published);
        Ok(())
    }
}

/// The initial and the maximum wait for the writer. The writer wakes waiters, but not for what it
/// publishes immediately afterwards. After the maximum wait, the tailer checks that the store's
/// files have not moved.
const WAITS: [Duration; 2] = [Duration::from_millis(1), Duration::from_secs(1)];
/// Longest pause between two checks of HEAD where the system offers no waiting.
const LONGEST_PAUSE: Duration = Duration::from_millis(50);

impl Tailer {
    /// The position after the newest event that the writer has published, read or not.
    pub(crate) fn newest(&self, shared: &Shared) -> u64 {
        let page = self.state.lock().page.clone();
        let published = page.and_then(|page| page.read());
        let live = published.filter(|published| {
            published.store_id == shared.store_id && published.is_live(self.boot_id)
        });
        live.map_or(0, |published| published.next_position).max(shared.watermark())
    }

    /// Whether the writer has changed its list of segments since [`Tailer::adopt_all`].
    pub(crate) fn has_new_manifest(&self) -> bool {
        let state = self.state.lock();
        let published = state.page.as_ref().and_then(|page| page.read());
        published.is_some_and(|published| published.manifest_generation > state.adopted_generation)
    }

    /// Whether a finished segment is still read by its runs, which the writer removes when it seals the segment.
    pub(crate) fn lacks_sealed_index(&self, shared: &Shared) -> bool {
        let active = self.state.lock().end.tail().segment().header.number;
        shared.layout().parts.iter().any(|part| is_finished_run(part, active))
    }

    /// Replaces older index files with the writer's current ones.
    pub(crate) fn adopt_all(&self, shared: &Shared) {
        let mut state = self.state.lock();
        adopt_files(shared, state.end.tail());
        state.adopted_generation = state.manifest_generation;
    }

    /// Waits until HEAD differs from `told`, the store's files are moved or replaced, or the store
    /// closes. It returns even if a read has already seen the new events, because that read did not
    /// wake waiting followers.
    pub(crate) fn wait_for_news(
        &self,
        shared: &Shared,
        told: &mut Option<HeadContents>,
        is_given_up: &dyn Fn() -> bool,
    ) {
        let [first, longest] = WAITS;
        let (mut wait, mut seen) = (first, None);
        let mut looked = Instant::now();
        while shared.check_open().is_ok() && !is_given_up() {
            let page = self.state.lock().page.clone();
            let found = page.as_ref().and_then(|page| page.read_with_crc());
            if let Some((published, _)) = found
                && Some(published) != *told
            {
                *told = Some(published);
                return;
            }
            let crc = found.map(|(_, crc)| crc);
            wait = if crc == seen { (wait * 2).min(longest) } else { first };
            seen = crc;
            if !page.zip(crc).is_some_and(|(page, crc)| page.wait(crc, wait)) {
                std::thread::sleep(wait.min(LONGEST_PAUSE));
            }
            if looked.elapsed() >= longest {
                looked = Instant::now();
                if self.state.lock().check_location_if_due(shared).is_err() {
                    return;
                }
            }
        }
    }

    /// Wakes the thread that waits for news, so that it sees that the store is closed.
    pub(crate) fn end_wait(&self) {
        if let Some(page) = &self.state.lock().page {
            page.wake();
        }
    }
}

impl TailerState {
    fn published(&mut self, shared: &Shared) -> Option<HeadContents> {
        if self.page.is_none() {
            self.page = PublishedPage::open(&*shared.fs, &shared.directory).map(Arc::new);
        }
        self.page.as_ref()?.read()
    }

    /// Fails in a protected store once damage has stopped the reading, because reads would miss what came later.
    fn check_not_stopped(&self, shared: &Shared) -> Result<()> {
        if self.is_stopped && shared.fails_closed() {
            Err(Error::Corrupt { damage: shared.damage() })
        } else {
            Ok(())
        }
    }

    /// Reports damage that a store without keys reads around.
    fn report(&mut self, shared: &Shared, damage: &[Damage]) -> Result<()> {
        shared.report(damage);
        self.is_stopped |= shared.fails_closed() && !damage.is_empty();
        self.check_not_stopped(shared)
    }

    /// Makes the events below `next` visible, together with the tombstones read so far.
    fn publish(&mut self, shared: &Shared, next: u64) -> Result<()> {
        let upto = self.end.next_frame();
        if upto == self.tombstones_upto {
            shared.publish(next);
            return Ok(());
        }
        let mut damage = Vec::new();
        // The frames were read a moment ago, so this does not wait for the disk.
        let tombstones = wait_policy::to_the_end(|| {
            TombstoneSet::catch_up(&shared.layout(), self.tombstones_upto, &mut damage)
        })?;
        if !damage.is_empty() {
            self.read_tombstones(shared)?;
            return self.publish(shared, next);
        }
        match tombstones {
            Some(tombstones) => shared.publish_tombstones(Arc::new(tombstones), next),
            None => shared.publish(next),
        }
        self.tombstones_upto = upto;
        Ok(())
    }

    /// Switches to the rewritten segments, and returns whether there were any.
    fn take_rewritten(&mut self, shared: &Shared) -> Result<bool> {
        take_rewritten(shared, || {
            if wait_policy::must_not_wait() {
                return Err(Error::WouldWait);
            }
            let is_own = |published: &HeadContents| published.store_id == shared.store_id;
            match self.published(shared).filter(is_own) {
                Some(published) if !self.is_stopped => self.read_up_to(shared, &published),
                _ => Ok(()),
            }
        })
    }

    /// Reloads all tombstones, because their frames may be in files that were rewritten.
    fn read_tombstones(&mut self, shared: &Shared) -> Result<()> {
        loop {
            let (mut damage, upto) = (Vec::new(), self.end.next_frame());
            let layout = Layout { tombstones: Arc::default(), ..Layout::clone(&shared.layout()) };
            let tombstones = TombstoneSet::catch_up(&layout, FrameAddress::default(), &mut damage);
            let tombstones = tombstones.and_then(|found| {
                let mut tombstones = found.unwrap_or_default();
                damage.extend(hide_removed(&layout, &mut tombstones, true)?);
                Ok(Some(tombstones).filter(|tombstones| !tombstones.is_empty()))
            });
            let failed = tombstones.is_err() || !damage.is_empty();
            if failed
                && (self.take_rewritten(shared)?
                    || !layout.has_segments_of(&shared.layout())
                    || self.end.next_frame() != upto)
            {
                continue;
            }
            self.report(shared, &damage)?;
            if let Some(tombstones) = tombstones? {
                shared.publish_tombstones(Arc::new(tombstones), 0);
            }
            if shared.is_damaged() {
                restore_deletions(shared)?;
            }
            self.tombstones_upto = upto;
            return Ok(());
        }
    }

    /// Fails if the store's files were moved or replaced: the writer in their old place writes to
    /// other files. Checks once a second, and returns whether it did.
    fn check_location_if_due(&mut self, shared: &Shared) -> Result<bool> {
        let now = wait_policy::moment();
        if now == self.location_checked {
            return Ok(false);
        }
        match shared.check_location(self.end.segment()) {
            // The log goes on in the next segment, whose file is checked the next time.
            // The form comes first, because a compressed segment may be rewritten between the two.
            Err(_)
                if shared.fs.form_of(&self.end.segment().path) != SegmentForm::Plain
                    || self.is_rewritten(shared) => {}
            checked => checked?,
        }
        self.look_by_path(shared);
        self.location_checked = now;
        Ok(true)
    }

    /// Whether the writer has sealed the segment that is being read, and written it again.
    fn is_rewritten(&self, shared: &Shared) -> bool {
        let own = &self.end.segment().header;
        let listed = || {
            let manifest = Manifest::read(&*shared.fs, &shared.directory).ok().flatten()?;
            manifest.next_after(own.number - 1).filter(|_| manifest.store_id == shared.store_id)
        };
        let mut tried = None;
        // The listed file may be rewritten again before it is opened.
        while let Some((number, generation)) = listed().filter(|listed| Some(*listed) != tried) {
            if number == own.number {
                // Generations of a backup that was copied over the store are 2^32 apart.
                return generation > own.generation && generation >> 32 == own.generation >> 32;
            }
            let path = shared.segments_directory().join(file_name(number, generation));
            if let Ok(Ok(joined)) = shared.open_segment(&path, OpenMode::Read) {
                return joined.header.stands_for(own.number);
            }
            tried = Some((number, generation));
        }
        false
    }

    /// Reopens HEAD by its path if the writer has moved on to another file. That happens if HEAD
    /// was removed, or if the open file is a stale copy, as on overlayfs.
    fn look_by_path(&mut self, shared: &Shared) {
        let Some(page) = PublishedPage::open(&*shared.fs, &shared.directory) else { return };
        let Some(there) = page.read() else { return };
        // A repair marks the old page before a writer can go on in the new one.
        let held = self.page.as_ref().and_then(|page| page.read());
        if held.is_none_or(|held| !held.replaced && held.next_position < there.next_position) {
            self.page = Some(Arc::new(page));
        }
    }

    /// Fails if the log does not continue what was read of it, because somebody has copied a backup
    /// over the files.
    fn check_continues(&self, shared: &Shared, published: &HeadContents) -> Result<()> {
        // HEAD is compared too: the backup may lack the segment that was read last, and leave its
        // file unchanged.
        let is_behind =
            self.last_published.is_some_and(|last| published.next_position < last.next_position);
        if !is_behind && self.end.segment().crc_before(self.end.offset())? == self.last_crc {
            return Ok(());
        }
        Err(Error::copied_over(&shared.directory))
    }

    /// Whether few bytes have to be read to reach the published end.
    fn is_near(&self, published: &HeadContents) -> bool {
        let is_same_segment = published.segment == self.end.segment().header.number;
        is_same_segment && published.offset <= self.end.offset() + NEAR_BYTES
    }

    /// Reads the frames up to the published end, in tails of a run's size. They end where the
    /// writer's runs do, as far as both began at the same offset.
    fn read_up_to(&mut self, shared: &Shared, published: &HeadContents) -> Result<()> {
        let published = &mut { *published };
        while published.segment >= self.end.segment().header.number {
            let live = published.segment == self.end.segment().header.number;
            if self.end.is_sealed() {
                if live {
                    break;
                }
                self.next_segment(shared, published)?;
                if self.is_stopped {
                    break;
                }
                let header = &self.end.segment().header;
                if header.is_compacted && header.number >= published.segment {
                    // The segment that HEAD named was sealed and rewritten since, so its offset
                    // refers to the old file.
                    *published = self.published(shared).unwrap_or(*published);
                }
                continue;
            }
            let limit = if live { published.offset } else { self.end.segment().file_length()? };
            if self.end.offset() >= limit {
                break;
            }
            self.end.segment().avoid_stale_map(self.end.offset())?;
            let scanned = self.index_up_to(limit)?;
            self.report(shared, &scanned.damage)?;
            if let Some(reason) = scanned.stop {
                self.is_stopped = true;
                let mut damage =
                    self.end.segment().damage(scanned.end, limit - scanned.end, reason);
                damage.positions = self.unread_positions(published);
                shared.report(&[damage]);
                break;
            }
            if scanned.full {
                self.end.begin_tail();
                self.add_tail(shared);
            } else if !scanned.sealed {
                break;
            }
        }
        Ok(())
    }

    /// Adds the frames up to a limit to the tail, until the tail is large enough for a run. After
    /// an error the tail keeps the frames read so far, and the next call continues after them.
    fn index_up_to(&mut self, limit: u64) -> Result<FrameScanResult> {
        let end = &mut self.end;
        let (before, mut frames) = (end.offset(), end.frames());
        let scanned = follow_frames(end.segment(), end.tail(), before, limit, &mut frames);
        end.follow(frames, scanned.as_ref().is_ok_and(|scanned| scanned.sealed));
        if end.offset() > before {
            self.last_crc = Some(end.tail().extent().last_frame_crc);
        }
        scanned
    }

    /// Publishes the new tail to reads. The previous one may now be replaced by an index file.
    fn add_tail(&mut self, shared: &Shared) {
        let tail = Arc::clone(self.end.tail());
        self.has_finished_tails = true;
        shared.change_layout(|layout| layout.parts.push(Part::Tail(tail)));
    }

    /// Positions that are published but were not read.
    fn unread_positions(&self, published: &HeadContents) -> Option<(u64, u64)> {
        (published.next_position > self.end.next_position())
            .then(|| (self.end.next_position(), published.next_position - 1))
    }

    /// Stops before a segment that cannot be read, and reports the damage.
    fn stop(&mut self, shared: &Shared, segment: u64, reason: &str, published: &HeadContents) {
        self.is_stopped = true;
        shared.report(&[Damage {
            segment,
            offset: 0,
            length: HEADER_PAGE,
            reason: reason.to_owned(),
            positions: self.unread_positions(published),
            entities: Vec::new(),
        }]);
    }

    /// Continues in the next segment, which the writer has started.
    fn next_segment(&mut self, shared: &Shared, published: &HeadContents) -> Result<()> {
        let own = self.end.segment().header.number;
        // A compaction may have written it again by now, and may do so once more.
        let (mut number, mut generation) = listed_after(shared, own)?;
        let (path, opened) = loop {
            let path = shared.segments_directory().join(file_name(number, generation));
            let there = shared.fs.kind(&path).at(&path)?.is_some();
            let opened = there.then(|| shared.open_segment(&path, OpenMode::Read));
            let listed = listed_after(shared, own)?;
            if listed == (number, generation) {
                break (path, opened.transpose()?);
            }
            (number, generation) = listed;
        };
        let segment = match opened {
            Some(Ok(joined)) if joined.header.stands_for(own) => {
                if let Some(index) = take_joined(shared, (number, generation))? {
                    self.end.skip_to(&index);
                    self.last_crc = Some(index.extent().last_frame_crc);
                    self.read_tombstones(shared)?;
                } else if listed_after(shared, own)? == (number, generation) {
                    // The segment was not rewritten again meanwhile, so its index really is
                    // missing.
                    self.stop(shared, number, NO_INDEX, published);
                }
                return Ok(());
            }
            Some(Ok(segment))
                if segment.header.belongs_to(&shared.store_id, (number, generation))
                    && segment.header.follows(&self.end.segment().header)
                    && segment.header.base_position == self.end.next_position() =>
            {
                shared.report(segment.header_damage().as_slice());
                Arc::new(segment)
            }
            Some(Ok(_)) => {
                self.stop(shared, number, ELSEWHERE, published);
                return Ok(());
            }
            Some(Err(HeaderPage::Newer(reason))) => return Err(Error::format(&path, reason)),
            None => {
                self.stop(shared, number, MISSING, published);
                return Ok(());
            }
            Some(Err(page)) => {
                self.stop(shared, number, page.reason(), published);
                return Ok(());
            }
        };
        if segment.is_cold()?
            && let Some(index) = sealed_index(shared, &segment)
        {
            self.skip_cold(shared, index);
            return Ok(());
        }
        let last_crc = segment.crc_before(HEADER_PAGE)?;
        let next = self.end.next_position();
        self.end.rotate(Arc::clone(&segment))?.may_close(&shared.fs, Some(next));
        self.last_crc = last_crc;
        shared.change_layout(|layout| layout.segments.push(segment));
        self.add_tail(shared);
        Ok(())
    }

    /// Passes a segment that was offloaded before the tailer reached it. Scanning its frames would
    /// make every read of this store wait for the bucket, so its local index is used instead.
    fn skip_cold(&mut self, shared: &Shared, index: Arc<IndexFile>) {
        self.end.segment().may_close(&shared.fs, Some(self.end.next_position()));
        self.end.skip_to(&index);
        self.last_crc = Some(index.extent().last_frame_crc);
        self.has_finished_tails = true;
        shared.change_layout(|layout| {
            layout.segments.push(Arc::clone(index.segment()));
            layout.parts.push(Part::File(index));
        });
    }
}

/// Number and generation of the segment that the manifest lists after another one.
fn listed_after(shared: &Shared, number: u64) -> Result<(u64, u64)> {
    let manifest = Manifest::read(&*shared.fs, &shared.directory)?;
    Ok(manifest.and_then(|one| one.next_after(number)).unwrap_or((number + 1, 1)))
}

fn is_finished_run(part: &Part, active: u64) -> bool {
    let segment = part.segment();
    segment.header.number != active
        && matches!(part, Part::File(file) if !file.is_of_whole_segment())
}

/// Replaces tails in memory, and the runs of finished segments, by the index files that the writer has made for them.
fn adopt_files(shared: &Shared, current: &Arc<Tail>) {
    let active = current.segment().header.number;
    let mut finished: Vec<_> = (shared.layout().parts.iter())
        .filter(|part| is_finished_run(part, active))
        .map(|part| Arc::clone(part.segment()))
        .collect();
    finished.dedup_by_key(|segment| segment.serial);
    for segment in &finished {
        if let Some(file) = IndexFile::open(&shared.fs, &segment.index_path(), segment, HEADER_PAGE)
        {
            shared.adopt(file);
        }
    }
    for part in &shared.layout().parts {
        let Part::Tail(tail) = part else { continue };
        if Arc::ptr_eq(tail, current) {
            continue;
        }
        let segment = tail.segment();
        let run = shared.run_path(segment.header.number, tail.extent().start);
        for (path, start) in [(segment.index_path(), HEADER_PAGE), (run, tail.extent().start)] {
            if let Some(file) = IndexFile::open(&shared.fs, &path, segment, start) {
                shared.adopt(file);
                break;
            }
        }
    }
    let names = shared.fs.list(&shared.runs_directory()).unwrap_or_default();
    load_key_index(shared, &names);
}
