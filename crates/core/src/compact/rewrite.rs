//! Rewrites one or more sealed segments as a single segment without their hidden data. Positions,
//! log indexes and recorded times do not change.

use std::path::Path;
use std::sync::Arc;

use roaring::{RoaringBitmap, RoaringTreemap};

use super::names::Names;
use super::output::{KeptFrame, Output};
use crate::chain::{Hash, MetadataKind};
use crate::error::{AtPath, Error, Result};
use crate::format::frame::{Frame, FrameKind};
use crate::format::purge_stubs::{PurgeStub, RemovedId};
use crate::format::record::{self, KeptContent, LINK_REMAINS, NewRecord, Record};
use crate::fs::{OpenMode, borrowing};
use crate::index::{IndexFile, id_remains};
use crate::limits::FRAME_MAX_BYTES;
use crate::log::{Shared, View};
use crate::progress::WorkCounter;
use crate::query::redacted;
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, Segment, SegmentHeader, file_name};

/// Upper bound on the bytes that pending purge stubs add to a frame.
const WAITING_BYTES: u64 = 1 << 20;

/// What to purge from one segment.
#[derive(Debug)]
pub(crate) struct RemovalPlan {
    /// The index of the whole segment.
    pub(crate) index: Arc<IndexFile>,
    /// The events to purge, including those purged earlier.
    pub(crate) removed: RoaringBitmap,
    /// The purged events that retain a minimal record.
    pub(crate) retained: RoaringBitmap,
    /// The events whose redacted data is to be purged.
    pub(crate) redacted: RoaringBitmap,
    /// Number of events that this rewrite newly purges or redacts.
    pub(crate) count: u64,
}

/// Rewrites neighbouring segments as one, and opens the result. It gets the number of the last
/// source and that segment's next generation. `unlinked` holds the purged events whose full links
/// are no longer needed.
pub(super) fn rewrite(
    shared: &Shared,
    view: &View,
    sources: &[RemovalPlan],
    unlinked: &RoaringTreemap,
    watch: &WorkCounter<'_>,
) -> Result<Arc<Segment>> {
    let headers = || sources.iter().map(|source| &source.index.segment().header);
    let (Some(first), Some(last)) = (headers().next(), headers().next_back()) else {
        return Err(Error::Cancelled);
    };
    let mut salt = [0; 8];
    shared.host.random(&mut salt);
    let header = SegmentHeader {
        number: last.number,
        generation: last.generation + 1,
        salt,
        is_compacted: true,
        is_thinned: true,
        is_salvaged: headers().any(|header| header.is_salvaged),
        ..first.clone()
    };
    // Only `protect()` adds MACs to segments that have none.
    let integrity = shared
        .integrity()
        .filter(|integrity| integrity.adopts || headers().all(|header| header.protected.is_some()));
    let header = header.protected_by(integrity, view.protected_from().unwrap_or(0));
    // The tree of a protected store is made of full-length links.
    let nothing = RoaringTreemap::new();
    let unlinked = if shared.integrity().is_some() { &nothing } else { unlinked };
    let path = shared.segments_directory().join(file_name(header.number, header.generation));
    let temporary = path.with_extension("tmp");
    let written = Rewrite::begin(shared, &temporary, &header, view, sources, unlinked)
        .and_then(|rewrite| rewrite.run(sources, watch))
        .and_then(|()| shared.fs.rename(&temporary, &path).at(&path));
    if let Err(error) = written {
        let _ = shared.fs.remove(&temporary);
        return Err(error);
    }
    let folder = shared.segments_directory();
    shared.fs.sync_dir(&folder).at(&folder)?;
    let segment = shared
        .open_segment(&path, OpenMode::Read)?
        .map_err(|page| Error::format(&path, page.reason()))?;
    segment.set_sealed();
    Ok(Arc::new(segment))
}

/// The state of a rewrite in progress.
struct Rewrite<'a> {
    view: &'a View,
    unlinked: &'a RoaringTreemap,
    names: Names,
    /// Position of the first event of the first source.
    base: u64,
    /// Buffers that are reused for each frame.
    body: Body,
    out: Output,
}

/// The parts of a frame under construction.
#[derive(Default)]
struct Body {
    definitions: Vec<u8>,
    records: Vec<u8>,
    links: Vec<(usize, Hash)>,
    /// Purge stubs, indexed from the first pending event.
    purged: Vec<PurgeStub>,
}

impl Body {
    fn clear(&mut self) {
        self.definitions.clear();
        self.records.clear();
        self.links.clear();
        self.purged.clear();
    }
}

impl<'a> Rewrite<'a> {
    fn begin(
        shared: &Shared,
        path: &Path,
        header: &SegmentHeader,
        view: &'a View,
        sources: &[RemovalPlan],
        unlinked: &'a RoaringTreemap,
    ) -> Result<Self> {
        let out = Output::create(&*shared.fs, path, header, header.checksum(shared.integrity()))?;
        let names = Names::new(out.checksum.clone(), sources)?;
        let (base, body) = (header.base_position, Body::default());
        Ok(Self { view, unlinked, names, base, body, out })
    }

    fn run(mut self, sources: &[RemovalPlan], watch: &WorkCounter<'_>) -> Result<()> {
        for (nth, source) in sources.iter().enumerate() {
            self.names.next_segment();
            self.segment(source, nth + 1 == sources.len(), watch)?;
        }
        Ok(())
    }

    /// Writes the frames of a segment. Only the last one keeps its seal.
    fn segment(
        &mut self,
        source: &RemovalPlan,
        is_last: bool,
        watch: &WorkCounter<'_>,
    ) -> Result<()> {
        let old = source.index.segment();
        let mut scanner = Scanner::new(old, HEADER_PAGE, old.file_length()?);
        loop {
            let offset = scanner.offset();
            let reason = match scanner.next()? {
                ScanStep::Frame(frame) if frame.header.kind == FrameKind::SEAL => {
                    return if is_last {
                        self.out.seal(&frame.header, frame.header.base - self.base)
                    } else {
                        self.out.wait(&frame.header, 1, &[])
                    };
                }
                ScanStep::Frame(frame) => {
                    if frame.header.kind == FrameKind::EVENTS {
                        borrowing(|| self.events(source, &frame))?;
                    } else {
                        self.out.plain(&frame.header, frame.body())?;
                    }
                    watch.advance(frame.header.count.into(), frame.header.length.into())?;
                    continue;
                }
                ScanStep::Damaged(reason) => reason,
                ScanStep::Zeros | ScanStep::Limit => "the segment has a successor but no seal",
            };
            return Err(old.damaged(offset, 0, reason));
        }
    }

    /// Writes a frame of events without its purged data. If no record is left, its stubs are merged
    /// into the next frame.
    fn events(&mut self, source: &RemovalPlan, frame: &Frame<'_>) -> Result<()> {
        let (old, header) = (source.index.segment(), &frame.header);
        // A tombstone keeps its own frame, with the events that were committed with it.
        let keeps_all = header.has_tombstone();
        if keeps_all || u64::from(header.length) + WAITING_BYTES > FRAME_MAX_BYTES {
            self.out.flush()?;
        }
        let mut body = std::mem::take(&mut self.body);
        body.clear();
        let before = self.out.waiting().count();
        if let Some((_, purge_stubs)) = frame.purge_stubs() {
            purge_stubs.each(|event| {
                let position = header.base + u64::from(event.index);
                let link = self.link_left(position, &event.link);
                body.purged.push(PurgeStub { index: before + event.index, link, ..event });
            });
        }
        let has_purge_stubs = !body.purged.is_empty();
        for (position, _, bytes) in frame.events() {
            let record = Record::parse(bytes)
                .ok_or_else(|| old.damaged(frame.offset, 0, "a record cannot be parsed"))?;
            let local = (position - old.header.base_position) as u32;
            // The index is mapped, and may have changed since it was checked.
            let stale = || Error::StaleIndex { path: source.index.path().to_owned() };
            if !source.removed.contains(local) {
                let is_redacted = source.redacted.contains(local);
                self.event(old, position, bytes, &record, is_redacted, &mut body)?;
                if self.names.has_lost_name(record.entity) && !record.is_removed() {
                    return Err(stale());
                }
            } else if !record.is_removed() && !self.view.hides(position) {
                return Err(stale());
            } else if keeps_all || source.retained.contains(local) {
                self.retained_record(old, position, &record, &mut body)?;
            } else {
                let index = before + (position - header.base) as u32;
                body.purged.push(self.purge_stub(old, position, index, &record)?);
            }
        }
        if has_purge_stubs {
            body.purged.sort_unstable_by_key(|event| event.index);
        }
        let frames = frame.stands_for();
        if body.records.is_empty() && !keeps_all {
            self.out.wait(header, frames, &body.purged)?;
        } else {
            let Body { definitions, records, links, purged } = &body;
            let tombstone = frame.tombstone_bytes();
            let kept = KeptFrame { header, frames, definitions, records, links, tombstone };
            self.out.keep(&kept, purged)?;
        }
        self.body = body;
        Ok(())
    }

    /// Adds an event that remains.
    fn event(
        &mut self,
        old: &Segment,
        position: u64,
        bytes: &[u8],
        record: &Record<'_>,
        is_redacted: bool,
        body: &mut Body,
    ) -> Result<()> {
        let rest =
            if is_redacted { redacted(self.view, old, position, bytes, record)? } else { None };
        let left = match &rest {
            Some(rest) => Record::parse(rest).ok_or_else(|| {
                old.damaged(0, bytes.len() as u64, "a redacted record cannot be parsed")
            })?,
            None => record.clone(),
        };
        let (start, frame) = (body.records.len(), self.out.end());
        let entity = self.names.entity(old, left.entity, &mut body.definitions, frame)?;
        let mut string = |at| self.names.string(old, at, &mut body.definitions, frame);
        let tags = left.tags().map(&mut string).collect::<Result<Vec<_>>>()?;
        NewRecord {
            entity,
            fact: string(left.fact)?,
            scope: string(left.scope)?,
            content_type: string(left.content_type)?,
            ..left.to_write(&tags)
        }
        .encode(&mut body.records);
        let own = body.records.get_mut(start..).unwrap_or_default();
        record::copy_marks(own, bytes);
        if rest.is_some() {
            record::mark_redacted(own);
        }
        body.links.push((start, *record.link));
        Ok(())
    }

    /// Adds the minimal record of a purged event. An event that only expired keeps its fact, so
    /// that folds can tell whether they need it.
    fn retained_record(
        &mut self,
        old: &Segment,
        position: u64,
        record: &Record<'_>,
        body: &mut Body,
    ) -> Result<()> {
        let (start, frame) = (body.records.len(), self.out.end());
        let entity = self.names.entity(old, record.entity, &mut body.definitions, frame)?;
        let fact = if self.view.tombstones().is_expired(position) { record.fact } else { 0 };
        let fact = self.names.string(old, fact, &mut body.definitions, frame)?;
        NewRecord {
            given_id: record.given_id,
            store_clock: false,
            entity,
            fact,
            scope: 0,
            content_type: 0,
            version: record.version,
            back: record.back,
            clock: &[],
            id: &removed_id(old, record)?,
            tags: &[],
            metadata_kind: MetadataKind::None,
            metadata: &[],
            payload: &[],
        }
        .encode(&mut body.records);
        let own = body.records.get_mut(start..).unwrap_or_default();
        record::mark_removed(own);
        if record.ends_append {
            record::mark_end(own);
        }
        body.links.push((start, self.link_left(position, record.link)));
        Ok(())
    }

    /// The purge stub of an event that loses its record.
    fn purge_stub(
        &self,
        old: &Segment,
        position: u64,
        index: u32,
        record: &Record<'_>,
    ) -> Result<PurgeStub> {
        let id = || Ok(RemovedId { version: record.version, hashes: removed_id(old, record)? });
        Ok(PurgeStub {
            index,
            ends_append: record.ends_append,
            link: self.link_left(position, record.link),
            id: record.given_id.then(id).transpose()?,
        })
    }

    /// The link of a purged event, truncated if no event needs it in full.
    fn link_left(&self, position: u64, link: &Hash) -> Hash {
        let mut link = *link;
        if self.unlinked.contains(position) {
            link.iter_mut().skip(LINK_REMAINS).for_each(|byte| *byte = 0);
        }
        link
    }
}

/// The hashes that replace a purged event's id, or zeros if the store generated the id.
fn removed_id(old: &Segment, record: &Record<'_>) -> Result<[u8; 16]> {
    Ok(if record.kept == KeptContent::RetainedRecord {
        *record.id
    } else if record.given_id {
        id_remains(old.header.store_id, &old.string(record.entity)?, record.id)
    } else {
        [0; 16]
    })
}
