//! A forger of our own stores, who knows the format but no key: after a change, CRCs and chain hashes are right again.

use std::ops::Range;
use std::path::{Path, PathBuf};

use tetralog_core::{BatchEvent, Digester, Digestible, GENESIS, Subject, content_hash, link};

use super::{has_ending, open, read, reading, segments};
use crate::common::images::Files;
use crate::common::small;

const PAGE: usize = 4096;

pub(super) fn u32_at(bytes: &[u8], at: usize) -> usize {
    u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap()) as usize
}

fn put_crc(bytes: &mut [u8], at: usize, crc: u32) {
    bytes[at..at + 4].copy_from_slice(&crc.to_le_bytes());
}

/// Makes the plain CRC at the end of some bytes right.
pub(super) fn recompute_end(bytes: &mut [u8]) {
    let at = bytes.len() - 4;
    put_crc(bytes, at, crc32fast::hash(&bytes[..at]));
}

/// Makes a CRC right whose salt is unknown. It changes as that of the bytes alone does.
fn recompute_by_difference(before: &[u8], bytes: &mut [u8], covered: Range<usize>, at: usize) {
    let difference = crc32fast::hash(&before[covered.clone()]) ^ crc32fast::hash(&bytes[covered]);
    put_crc(bytes, at, u32_at(before, at) as u32 ^ difference);
}

/// Where the parts of a frame stand. Pieces include their MACs.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) all: Range<usize>,
    pub(super) definitions: Vec<Range<usize>>,
    pub(super) records: Vec<Range<usize>>,
    purge_stubs: Option<Range<usize>>,
    is_seal: bool,
}

/// The frames of an untouched segment.
pub(super) fn frames(bytes: &[u8]) -> Vec<Frame> {
    let mac = if bytes[16] & 8 == 0 { 0 } else { 16 };
    let (mut frames, mut start) = (Vec::new(), PAGE);
    while start + 36 <= bytes.len() && u32_at(bytes, start) > 0 {
        let (flags, mut at) = (bytes[start + 5], start + 36 + mac);
        let definitions_end = if flags & 2 == 0 {
            at
        } else {
            at += 4;
            at + u32_at(bytes, at - 4)
        };
        let mut definitions = Vec::new();
        while at < definitions_end {
            let end = at + 6 + (u32_at(bytes, at + 4) & 0xffff) + mac;
            definitions.push(at..end);
            at = end;
        }
        let mut piece = || {
            let own = at..at + u32_at(bytes, at + 4) + mac;
            at = own.end;
            own
        };
        let purged = if flags & 8 == 0 { 0 } else { u32_at(bytes, start + 20) };
        let records = (purged..u32_at(bytes, start + 16)).map(|_| piece()).collect();
        let purge_stubs = (flags & 8 != 0).then(piece);
        let all = start..start + u32_at(bytes, start);
        let is_seal = bytes[start + 4] == 0x82;
        start = all.end;
        frames.push(Frame { all, definitions, records, purge_stubs, is_seal });
    }
    frames
}

/// How much a forger makes right in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Recomputed {
    /// What a read of one event checks. The CRCs at the ends of frames stay, so the indexes still fit the log.
    Pieces,
    /// Frames and the seal too.
    Everything,
}

/// Makes the CRCs of a segment right that had the structure of `before`.
pub(super) fn recompute_segment(before: &[u8], bytes: &mut [u8], recomputed: Recomputed) {
    recompute_end(&mut bytes[..PAGE]);
    let salt = bytes[96..104].to_vec();
    let crc = |offset: usize, covered: &[u8]| {
        crc32fast::hash(&[&salt, &(offset as u64).to_le_bytes()[..], covered].concat())
    };
    let mut running = blake3::hash(&bytes[..PAGE]);
    for Frame { all, definitions, records, purge_stubs, is_seal } in frames(before) {
        put_crc(bytes, all.start + 32, crc(all.start, &bytes[all.start..all.start + 32]));
        for piece in definitions.iter().chain(&records).chain(&purge_stubs) {
            put_crc(bytes, piece.start, crc(piece.start, &bytes[piece.start + 4..piece.end]));
        }
        if recomputed == Recomputed::Pieces {
            continue;
        }
        if is_seal {
            let at = all.start + all.len() / 2 + 12;
            bytes[at..at + 32].copy_from_slice(running.as_bytes());
        }
        let end = all.end - 4;
        let mut covered =
            bytes[all.start..records.first().map_or(end, |first| first.start)].to_vec();
        covered.extend(records.iter().flat_map(|record| &bytes[record.start..record.start + 4]));
        covered.extend(&bytes[records.last().map_or(end, |last| last.end)..end]);
        put_crc(bytes, end, crc(all.start, &covered));
        running = blake3::hash(
            &[running.as_bytes(), &bytes[all.start..all.start + 36], &bytes[end..all.end]].concat(),
        );
    }
}

/// Makes the CRCs of an index right. Each of these has one block for its table.
pub(super) fn recompute_index(before: &[u8], bytes: &mut [u8]) {
    let blocks = u32_at(before, 8).div_ceil(PAGE);
    let table = (1 + blocks) * PAGE;
    for nth in 0..blocks {
        recompute_by_difference(before, bytes, (1 + nth) * PAGE..(2 + nth) * PAGE, table + 4 * nth);
    }
    for page in [0, table].into_iter().take(1 + blocks) {
        recompute_by_difference(before, bytes, page..page + PAGE - 4, page + PAGE - 4);
    }
}

fn recompute_deletions(before: &[u8], bytes: &mut [u8]) {
    let (mut start, mac) = (32, if before[8] == 1 { 0 } else { 16 });
    while start < before.len() {
        let end = start + 28 + u32_at(before, start + 24) + mac;
        recompute_by_difference(before, bytes, start..end, end);
        start = end + 4;
    }
}

/// Gives the events that can be read the links that follow from what they are now.
fn recompute_links(before: &Files, files: &mut Files) {
    // No batch can hold a time from 2^53 on.
    let has_late_frame = |path: &PathBuf| {
        frames(&before[path])
            .iter()
            .any(|frame| u32_at(&files[path], frame.all.start + 28) >> 21 > 0)
    };
    if segments(before).iter().any(has_late_frame) {
        return;
    }
    let Ok((store, _)) = open(files, reading(small())) else { return };
    let mut changed = Vec::new();
    for event in read(&store, Subject::All).unwrap_or_default() {
        // The link of a redacted event covers what no read shows.
        let Ok(previous) = store.source().previous_links(&[event.position]) else { continue };
        if event.entity != "late" {
            let previous = previous.try_into().unwrap_or(GENESIS);
            let previous =
                changed.iter().find(|(old, _)| *old == previous).map_or(previous, |(_, new)| *new);
            changed.push((event.link, link(&previous, &digest_of(&event))));
        }
    }
    for path in segments(files) {
        let bytes = files.get_mut(&path).unwrap();
        for record in frames(&before[&path]).into_iter().flat_map(|frame| frame.records) {
            let at = record.start + 8..record.start + 40;
            // A change of the link itself stays.
            if let Some((_, new)) =
                changed.iter().find(|(old, _)| *old == before[&path][at.clone()])
            {
                bytes[at].copy_from_slice(new);
            }
        }
        recompute_segment(&before[&path], bytes, Recomputed::Everything);
    }
}

fn digest_of(event: &BatchEvent) -> [u8; 32] {
    let tags: Vec<&str> = event.tags.iter().map(String::as_str).collect();
    Digester::default().digest(&Digestible {
        entity: &event.entity,
        version: event.version,
        fact: &event.fact,
        scope: &event.scope,
        clock: &event.clock,
        id: event.id,
        recorded_us: event.recorded_us,
        tags: &tags,
        content_type: &event.content_type,
        metadata_kind: event.metadata_kind,
        metadata_hash: content_hash(&event.metadata),
        payload_hash: content_hash(&event.payload),
    })
}

/// The files with one bit of a byte changed, and everything else made to fit.
pub(super) fn forged(before: &Files, path: &Path, at: usize, recomputed: Recomputed) -> Files {
    let mut files = before.clone();
    let (old, bytes) = (&before[path], files.get_mut(path).unwrap());
    bytes[at] ^= 1;
    match path.file_name().unwrap().to_str().unwrap() {
        _ if has_ending(path, "seg") => recompute_segment(old, bytes, recomputed),
        "deletions" => recompute_deletions(old, bytes),
        "HEAD" => recompute_end(&mut bytes[..96]),
        "MANIFEST" | "CURRENT" | ".current" | "catalog" => recompute_end(bytes),
        "LOCK" => {}
        _ => recompute_index(old, bytes),
    }
    if recomputed == Recomputed::Everything && segments(before).iter().any(|own| own == path) {
        recompute_links(before, &mut files);
    }
    files
}

/// The offset of a text in some bytes.
pub(super) fn find(bytes: &[u8], text: &str) -> usize {
    bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap()
}
