//! Corrects a few corrupted bytes when checksums prove their original values. A result matches all of its CRCs
//! and MACs. The caller must still verify the links (chain hashes) of its events.

use super::syndrome::{Flip, changed_bytes, changed_in_crc};
use crate::codec::u32_at;
use crate::format::checksum::Checksum;
use crate::format::frame::{
    CheckedFrame, DEFINITIONS_LENGTH_LEN, FLAG_DEFINITIONS, FrameHeader, HEADER_LEN, TRAILER_LEN,
};
use crate::format::record;

/// The maximum number of corrupted bytes to correct in one frame.
const FLIPS_MAX: usize = 4;
/// The maximum number of candidate corrections to try.
const CANDIDATES_MAX: usize = 16;

/// Finds candidate corrections for the manifest or a header page, which both end with an unsalted CRC of the
/// preceding bytes.
pub(crate) fn correct_bytes(bytes: &[u8]) -> Vec<Vec<u8>> {
    let Some((fields, crc)) = bytes.split_last_chunk::<4>() else { return Vec::new() };
    let syndrome = crc32fast::hash(fields) ^ u32::from_le_bytes(*crc);
    let own = changed_in_crc(syndrome).map(|flip| Flip { at: fields.len() + flip.at, ..flip });
    let flips = own.into_iter().chain(changed_bytes(syndrome, fields.len()));
    flips.take(CANDIDATES_MAX).map(|flip| flipped(bytes, flip)).collect()
}

/// Finds the corrections of a few bytes that make the whole frame match its CRCs. `bytes` may extend past the
/// frame.
pub(crate) fn correct_frame(bytes: &[u8], checksum: &Checksum, offset: u64) -> Vec<Vec<u8>> {
    let mut candidates = Vec::new();
    collect_candidates(bytes, checksum, offset, FLIPS_MAX, &mut candidates);
    candidates
}

fn collect_candidates(
    bytes: &[u8],
    checksum: &Checksum,
    offset: u64,
    flips_left: usize,
    candidates: &mut Vec<Vec<u8>>,
) {
    if candidates.len() >= CANDIDATES_MAX {
        return;
    }
    if let Ok(checked) = CheckedFrame::check(bytes, checksum, offset) {
        let length = checked.over(bytes).header.length as usize;
        let whole = bytes.get(..length).unwrap_or_default().to_vec();
        if !candidates.contains(&whole) {
            candidates.push(whole);
        }
        return;
    }
    if flips_left == 0 {
        return;
    }
    let header = bytes.first_chunk().and_then(|head| FrameHeader::decode(head, checksum, offset));
    let own = header.and_then(|header| bytes.get(..header.length as usize));
    let bytes = own.unwrap_or(bytes);
    for flip in first_fault(bytes, &checksum.without_key(), offset) {
        collect_candidates(&flipped(bytes, flip), checksum, offset, flips_left - 1, candidates);
    }
}

/// Finds candidates for the changed byte in the first part of a frame whose CRC does not match.
fn first_fault(bytes: &[u8], checksum: &Checksum, offset: u64) -> Vec<Flip> {
    let Some(head) = bytes.first_chunk::<HEADER_LEN>() else { return Vec::new() };
    let Some(header) = FrameHeader::decode(head, checksum, offset) else {
        let fields = HEADER_LEN - 4;
        let syndrome =
            checksum.of(offset, head.get(..fields).unwrap_or_default()) ^ u32_at(head, fields);
        return flips(syndrome, 0..fields, fields);
    };
    let Some(bytes) = bytes.get(..header.length as usize) else { return Vec::new() };
    let start = header.body_start(checksum);
    let definitions = if header.flags & FLAG_DEFINITIONS == 0 {
        0
    } else {
        u32_at(bytes, start - DEFINITIONS_LENGTH_LEN) as usize
    };
    let end = bytes.len() - TRAILER_LEN;
    let Some(records) = start.checked_add(definitions).filter(|records| *records <= end) else {
        return definitions_flips(bytes, start, checksum, offset);
    };
    let mut crc = checksum.at(offset);
    crc.update(bytes.get(..records).unwrap_or_default());
    let mut at = records;
    let count = header.records();
    for nth in 0..count {
        let Some(record) = record_at(bytes, at, checksum, offset) else {
            let rest = bytes.get(at..end).unwrap_or_default();
            let mut found = record_flips(rest, checksum, offset + at as u64, at);
            if nth == 0 && definitions > 0 {
                found.extend(definitions_flips(bytes, start, checksum, offset));
            }
            return found;
        };
        crc.update(record.get(..4).unwrap_or_default());
        at += record.len();
    }
    // All records match, so the changed byte is before them, in the padding after them, or in the
    // frame's CRC.
    let padding = bytes.get(at..end).unwrap_or_default();
    crc.update(padding);
    let syndrome = crc.finalize() ^ u32_at(bytes, end);
    let crcs = 4 * count as usize;
    let own = changed_in_crc(syndrome).map(|flip| Flip { at: end + flip.at, ..flip });
    let covered = changed_bytes(syndrome, records + crcs + padding.len()).filter_map(|flip| {
        let changed = match flip.at {
            before if before < records => before,
            after => at + after.checked_sub(records + crcs)?,
        };
        Some(Flip { at: changed, ..flip })
    });
    own.into_iter().chain(covered).collect()
}

/// The record at an offset in a frame, with its MAC, if it matches its CRC.
fn record_at<'a>(bytes: &'a [u8], at: usize, checksum: &Checksum, offset: u64) -> Option<&'a [u8]> {
    let rest = bytes.get(at..bytes.len() - TRAILER_LEN)?;
    record::piece(rest, checksum).filter(|piece| checksum.matches_crc(offset + at as u64, piece))
}

/// Finds corrections of the definitions' length field that make it point to a valid record.
fn definitions_flips(bytes: &[u8], start: usize, checksum: &Checksum, offset: u64) -> Vec<Flip> {
    let at = start - DEFINITIONS_LENGTH_LEN;
    let mut found = variants(at);
    found.retain(|flip| {
        let length = changed_u32(bytes, at, *flip) as usize;
        start.checked_add(length).is_some_and(|at| record_at(bytes, at, checksum, offset).is_some())
    });
    found
}

/// Reads a u32 with one of its bytes changed.
fn changed_u32(bytes: &[u8], at: usize, flip: Flip) -> u32 {
    u32_at(bytes, at) ^ u32::from(flip.bits) << (8 * (flip.at - at))
}

/// Finds candidates for the changed byte of a record, which starts at `at` of the frame and at
/// `offset` of the segment. `rest` may go on after the record.
fn record_flips(rest: &[u8], checksum: &Checksum, offset: u64, at: usize) -> Vec<Flip> {
    let mut found = Vec::new();
    if let Some((crc, body)) =
        record::piece(rest, checksum).and_then(<[u8]>::split_first_chunk::<4>)
    {
        let syndrome = checksum.of(offset, body) ^ u32::from_le_bytes(*crc);
        let own = changed_in_crc(syndrome).map(|flip| Flip { at: at + flip.at, ..flip });
        // A corrupted length is handled below, because it changes which bytes the CRC covers.
        let inside = changed_bytes(syndrome, body.len()).filter(|flip| flip.at >= 4);
        found.extend(own);
        found.extend(inside.map(|flip| Flip { at: at + 4 + flip.at, ..flip }));
    }
    let holds = |flip: &Flip| {
        let length =
            changed_u32(rest, 4, Flip { at: flip.at - at, ..*flip }) as usize + checksum.mac_len();
        rest.get(..length).filter(|record| record.len() >= record::MIN_LEN).is_some_and(|record| {
            let changed = flipped(record, Flip { at: flip.at - at, bits: flip.bits });
            checksum.matches_crc(offset, &changed)
        })
    };
    if rest.len() >= record::MIN_LEN {
        found.extend(variants(at + 4).into_iter().filter(holds));
    }
    found
}

/// Finds candidates for the changed byte in `fields`, or in the CRC after them.
fn flips(syndrome: u32, fields: std::ops::Range<usize>, crc_at: usize) -> Vec<Flip> {
    let own = changed_in_crc(syndrome).map(|flip| Flip { at: crc_at + flip.at, ..flip });
    own.into_iter().chain(changed_bytes(syndrome, fields.len())).collect()
}

/// Lists all changes of one byte of a u32.
fn variants(at: usize) -> Vec<Flip> {
    (at..at + 4).flat_map(|at| (1..=u8::MAX).map(move |bits| Flip { at, bits })).collect()
}

fn flipped(bytes: &[u8], flip: Flip) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if let Some(byte) = bytes.get_mut(flip.at) {
        *byte ^= flip.bits;
    }
    bytes
}
