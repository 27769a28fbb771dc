//! Repairs a segment's header page. A single corrupted byte is corrected. Otherwise the page is rebuilt from the
//! catalog, or from the file's name, its frames and the previous segment.

use std::path::{Path, PathBuf};

use super::plan::Plan;
use super::report::Action;
use super::salvage::frame_before;
use crate::codec::u32_at;
use crate::error::{AtPath, Result};
use crate::format::checksum::Checksum;
use crate::format::frame::{ALIGNMENT, CheckedFrame, FrameHeader, Seal};
use crate::format::manifest::{Manifest, SALVAGED};
use crate::format::{correction, record};
use crate::fs::{File, Fs, OpenMode, read_around};
use crate::log::Catalog;
use crate::segment::{HEADER_PAGE, HeaderPage, ScanStep, Scanner, SegmentHeader};

impl Plan {
    /// Plans an intact header page. Returns false if none could be reconstructed.
    pub(super) fn correct_header(
        &mut self,
        number: u64,
        generation: u64,
        path: PathBuf,
    ) -> Result<bool> {
        if self.fs.kind(&path).at(&path)?.is_none() {
            return Ok(false);
        }
        let file = self.changed().open(&path, OpenMode::Read).at(&path)?;
        let page = read(&*file, &path, 0, HEADER_PAGE as usize)?;
        let Some(manifest) = Manifest::read(&*self.changed(), &self.directory)? else {
            return Ok(false);
        };
        let is_own = |page: &Vec<u8>| {
            SegmentHeader::decode_whole(page)
                .is_some_and(|header| header.belongs_to(&manifest.store_id, (number, generation)))
        };
        let mut candidates: Vec<_> =
            correction::correct_bytes(&page).into_iter().filter(is_own).collect();
        let catalogued = self.catalogued(&manifest, (number, generation));
        let is_protected = self.integrity.as_ref().is_some_and(|own| {
            number > own.legacy.last_segment
                || catalogued.as_ref().is_some_and(|one| one.protected.is_some())
        });
        if is_protected {
            // The MACs of the frames need the whole salt, which no CRC reveals. And only an authentic header proves
            // that they belong to this segment.
            candidates.extend(catalogued.map(|header| header.encode()));
            candidates.retain(|candidate| {
                let header = SegmentHeader::decode_whole(candidate)
                    .filter(|header| header.protected.is_some());
                *candidate != page
                    && header.is_some_and(|header| {
                        SegmentHeader::is_authentic(
                            candidate,
                            &header.checksum(self.integrity.as_ref()),
                        )
                    })
            });
        } else if candidates.is_empty()
            && matches!(SegmentHeader::decode(&page), HeaderPage::Zero | HeaderPage::Damaged(_))
        {
            let bytes = read(&*file, &path, 0, usize::MAX)?;
            let name = (number, generation);
            let found = find_salt(&bytes);
            // Two salts are equivalent if they yield the same checksum.
            let is_same = |one: [u8; 8], other| {
                Checksum::new(one).of(0, &[]) == Checksum::new(other).of(0, &[])
            };
            match (
                catalogued.filter(|one| found.is_some_and(|salt| is_same(one.salt, salt))),
                found,
            ) {
                (Some(original), _) => candidates.push(original.encode()),
                (None, Some(salt)) => {
                    // Prefer the original salt. It is needed to open the segment's runs, which describe its lost
                    // events.
                    let next = Catalog::next_salt(&*self.fs, &self.directory.join("runs"));
                    let salt = next.filter(|next| is_same(*next, salt)).unwrap_or(salt);
                    candidates.extend(self.header_from_frames(&manifest, name, salt, &bytes)?);
                    // The indexes were built for the lost header page.
                    self.remove_derived(&path);
                }
                (None, None) => {}
            }
        }
        Ok(self.plan_correction(Action::Correct, number, 0, path, candidates))
    }

    /// The header of a segment as the catalog has it.
    pub(super) fn catalogued(
        &self,
        manifest: &Manifest,
        name: (u64, u64),
    ) -> Option<SegmentHeader> {
        let mut headers = Catalog::headers(&*self.fs, &self.directory.join("runs"));
        headers.find(|header| header.belongs_to(&manifest.store_id, name))
    }

    /// Makes a header page for the frames of a file. `None` if nothing shows its first position.
    fn header_from_frames(
        &self,
        manifest: &Manifest,
        name: (u64, u64),
        salt: [u8; 8],
        bytes: &[u8],
    ) -> Result<Option<Vec<u8>>> {
        let (mut header, is_exact) = self.header_after_previous(manifest, name)?;
        let checksum = Checksum::new(salt);
        let frame_at = |offset: u64| {
            let head = bytes
                .get(offset as usize..)?
                .first_chunk()
                .filter(|head| FrameHeader::may_be(head))?;
            Some((offset, FrameHeader::decode(head, &checksum, offset)?))
        };
        match (HEADER_PAGE..bytes.len() as u64).step_by(ALIGNMENT as usize).find_map(frame_at) {
            Some((offset, first)) if offset == HEADER_PAGE || !is_exact => {
                // Intact records before that frame have positions of this segment too.
                let records = count_records(bytes, offset, &checksum);
                header.base_position = first.base.saturating_sub(records);
                if records == 0 {
                    header.created_us = first.recorded_us;
                }
            }
            None if !is_exact => return Ok(None),
            _ => {}
        }
        Ok(Some(SegmentHeader { salt, ..header }.encode()))
    }

    /// Builds a header that continues from the previous segments, and returns whether their end is known
    /// exactly. If not, its position and log index are lower bounds.
    pub(super) fn header_after_previous(
        &self,
        manifest: &Manifest,
        (number, generation): (u64, u64),
    ) -> Result<(SegmentHeader, bool)> {
        let earlier =
            manifest.segments.iter().map(|(listed, _)| *listed).filter(|listed| *listed < number);
        let is_salvaged = manifest.incompatible & SALVAGED != 0;
        // Only a segment that was written again has another generation.
        let is_thinned = generation > 1 || is_salvaged;
        let mut header = SegmentHeader {
            number,
            first_number: if is_thinned {
                earlier.clone().next_back().unwrap_or(0) + 1
            } else {
                number
            },
            generation,
            created_us: manifest.created_us,
            is_compacted: is_thinned,
            is_thinned,
            is_salvaged,
            ..SegmentHeader::first(manifest.store_id, &*self.host)
        };
        for listed in earlier.rev() {
            // Each segment ends with a seal.
            header.base_log_index += 1;
            let Some(segment) = self.open_segment(listed)? else { continue };
            let is_previous = header.base_log_index == 1;
            header.base_log_index += segment.header.base_log_index;
            (header.base_position, header.created_us) =
                (segment.header.base_position, segment.header.created_us);
            let mut frames = 0;
            let mut scanner = Scanner::new(&segment, HEADER_PAGE, segment.file_length()?);
            loop {
                while let ScanStep::Frame(frame) = scanner.next()? {
                    header.base_position = frame.header.base + u64::from(frame.header.count);
                    header.created_us = frame.header.recorded_us;
                    if let Some(seal) = Seal::decode(&frame) {
                        header.base_log_index += seal.frames;
                        return Ok((header, is_previous));
                    }
                    frames += frame.stands_for();
                }
                if !scanner.resync()? {
                    header.base_log_index += frames;
                    return Ok((header, false));
                }
            }
        }
        let is_first = header.base_log_index == 0;
        Ok((header, is_first))
    }
}

/// Counts the intact records of a segment that begin before an offset.
fn count_records(bytes: &[u8], end: u64, checksum: &Checksum) -> u64 {
    let is_record = |offset: &u64| {
        let found = bytes.get(*offset as usize..).and_then(record::bounded);
        found.is_some_and(|found| {
            found.len() >= record::MIN_LEN
                && frame_before(*offset, record::distance(found), HEADER_PAGE).is_some()
                && checksum.matches_crc(*offset, found)
        })
    };
    (HEADER_PAGE..end).filter(is_record).count() as u64
}

/// Recovers a segment's salt by solving the CRC of a frame header or a record, and confirms it with a second
/// CRC.
fn find_salt(bytes: &[u8]) -> Option<[u8; 8]> {
    let rest = |offset: u64| bytes.get(offset as usize..).unwrap_or_default();
    let by_frame = |offset: u64| {
        let head = rest(offset).first_chunk().filter(|head| FrameHeader::may_be(head))?;
        let (fields, crc) = head.split_last_chunk()?;
        let salt = salt_of(offset, fields, u32::from_le_bytes(*crc));
        let frame = CheckedFrame::check(rest(offset), &Checksum::new(salt), offset).ok()?;
        // In a frame without records, any salt that fits the header's CRC also fits the frame's, which confirms
        // nothing.
        (offset == HEADER_PAGE || frame.over(rest(offset)).header.records() > 0).then_some(salt)
    };
    let record_at = |offset: u64| {
        let found = record::bounded(rest(offset))?;
        Some((frame_before(offset, record::distance(found), HEADER_PAGE)?, found))
    };
    let by_records = |offset: u64| {
        let (frame, first) = record_at(offset)?;
        let after = offset + first.len() as u64;
        let (_, next) = record_at(after).filter(|(other, _)| *other == frame)?;
        let salt = salt_of(offset, first.get(4..)?, u32_at(first, 0));
        Checksum::new(salt).matches_crc(after, next).then_some(salt)
    };
    let offsets = HEADER_PAGE..bytes.len() as u64;
    offsets
        .clone()
        .step_by(ALIGNMENT as usize)
        .find_map(by_frame)
        .or_else(|| offsets.into_iter().find_map(by_records))
}

fn read(file: &dyn File, path: &Path, offset: u64, length: usize) -> Result<Vec<u8>> {
    let left = file.length().at(path)?.saturating_sub(offset);
    let mut bytes = vec![0; length.min(usize::try_from(left).unwrap_or(0))];
    let read = read_around(file, &mut bytes, offset, &mut Vec::new()).at(path)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Computes a salt for which the bytes at an offset have the given CRC. A CRC depends on only 32 bits of
/// information from the salt, so the result is equivalent to the lost one.
fn salt_of(offset: u64, bytes: &[u8], crc: u32) -> [u8; 8] {
    let of = |salt: u32| Checksum::new(u64::from(salt).to_le_bytes()).of(offset, bytes);
    let none = of(0);
    // Gaussian elimination: find the effect of each salt bit on the CRC, then solve for one CRC bit at a time.
    let mut changes: Vec<_> = (0..u32::BITS).map(|bit| (of(1 << bit) ^ none, 1 << bit)).collect();
    let (mut left, mut salt) = (crc ^ none, 0_u32);
    for bit in 0..u32::BITS {
        let has = |crc: u32| crc >> bit & 1 == 1;
        let Some(nth) = changes.iter().position(|(crc, _)| has(*crc)) else { continue };
        let (crc, bits) = changes.swap_remove(nth);
        for other in changes.iter_mut().filter(|(other, _)| has(*other)) {
            *other = (other.0 ^ crc, other.1 ^ bits);
        }
        if has(left) {
            (left, salt) = (left ^ crc, salt ^ bits);
        }
    }
    u64::from(salt).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::frame::{FrameKind, build_plain};

    #[test]
    fn a_salt_is_found_that_is_as_good_as_the_lost_one() {
        let checksum = Checksum::new(*b"a secret");
        let header = FrameHeader {
            length: 0,
            kind: FrameKind::NOTHING,
            flags: 0,
            base: 7,
            count: 0,
            durable_upto: 3,
            purged: 0,
            recorded_us: 1_234_567,
        };
        let frame = build_plain(header, b"body", &checksum, HEADER_PAGE);
        let found = Checksum::new(salt_of(HEADER_PAGE, &frame[..32], u32_at(&frame, 32)));
        assert_eq!(found.of(99, b"anything"), checksum.of(99, b"anything"));
    }
}
