//! The tombstone set: everything that the log's tombstones hide from readers at one moment.
//!
//! The indexes list the frames that have a tombstone, so opening a store reads only those frames to
//! build the set.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::deletion_copy::CopiedBlock;
use super::expiry_rule::ExpiryRule;
use super::layout::Layout;
use super::redactions::Redactions;
use crate::error::{Damage, Error, Result};
use crate::format::anchor::Anchors;
use crate::format::frame::FrameHeader;
use crate::format::manifest::{EXPIRY, REDACTED_PATHS, REDACTED_TAGS, TOMBSTONE};
use crate::format::tombstone::{Field, Removal, Tombstone};
use crate::index::Part;
use crate::positions::Positions;
use crate::segment::{ScanStep, Scanner, Segment};

/// The address of a frame: its segment's number, and its offset there.
pub(crate) type FrameAddress = (u64, u32);

/// The events that are hidden from readers.
#[derive(Debug, Clone, Default)]
pub(crate) struct TombstoneSet {
    pub(crate) hidden: Positions,
    /// Events that are permanently hidden without an explicit deletion, because they expired or
    /// were lost.
    pub(crate) expired: Positions,
    /// The subset of `expired` that was lost to damage.
    pub(crate) lost: Positions,
    /// All events that a repair has replaced by stubs, also those that a rule had hidden before.
    pub(crate) stubs: Positions,
    /// The events that each retention rule has hidden, by the rule's name.
    expired_by: BTreeMap<String, Positions>,
    /// Expired events that were also deleted explicitly.
    pub(crate) erased: Positions,
    /// Positions that were their entity's newest when it had no visible event left. The entity may
    /// have new events by now.
    pub(crate) emptied: Positions,
    redactions: Redactions,
    /// Events whose tags were ever redacted. The indexes list them under those tags until
    /// compaction, so a match must be confirmed against the record.
    pub(crate) untagged: Positions,
    /// Whether any redaction has named a member by its path.
    has_paths: bool,
    /// The frames that have a tombstone, oldest first.
    frames: Vec<FrameAddress>,
    /// Frames whose deletions were made by retention rules.
    expiries: Vec<FrameAddress>,
    /// How many of them have losses that were not announced.
    pub(crate) unannounced_expiries: usize,
    /// For each of the [`TombstoneSet::decisions`], a hash of all their ids up to it.
    decision_hashes: Vec<u32>,
    /// Tombstones restored from the deletion copy, under substitute frame addresses.
    restored: BTreeMap<FrameAddress, CopiedBlock>,
    pub(crate) anchors: Anchors,
}

impl TombstoneSet {
    /// Whether anything was ever hidden.
    pub(crate) fn has_hidden(&self) -> bool {
        self.decision_count() > 0 || !self.hidden.is_empty()
    }

    /// Whether there is no tombstone, and nothing is hidden.
    pub(crate) fn is_empty(&self) -> bool {
        self.frames.is_empty() && self.hidden.is_empty()
    }

    /// The frames that have a tombstone, oldest first.
    pub(crate) fn frames(&self) -> &[FrameAddress] {
        &self.frames
    }

    /// Merges the readable tombstones of a damaged log with those that survive only in the deletion
    /// copy.
    pub(crate) fn merged(own: Vec<(FrameAddress, CopiedBlock)>, copied: Vec<CopiedBlock>) -> Self {
        let mut merged = Self::default();
        let mut copied = VecDeque::from(copied);
        for (address, block) in own {
            let same = copied.iter().position(|other| other.key() == block.key());
            let is_before = |other: &&CopiedBlock| other.base <= block.base;
            let before = same.unwrap_or_else(|| copied.iter().take_while(is_before).count());
            copied.drain(..before).for_each(|lost| merged.restore(lost));
            if same.is_some() {
                copied.pop_front();
            }
            merged.apply(&block.block, address);
        }
        for lost in copied {
            merged.restore(lost);
        }
        merged
    }

    /// Adds a tombstone whose frame is lost. Its substitute address is one byte after the previous
    /// frame's, where no real frame can start.
    fn restore(&mut self, lost: CopiedBlock) {
        let (segment, offset) = self.frames.last().copied().unwrap_or_default();
        self.apply(&lost.block, (segment, offset + 1));
        self.restored.insert((segment, offset + 1), lost);
    }

    /// Returns the restored tombstone with this substitute address, if any.
    pub(super) fn restored(&self, address: FrameAddress) -> Option<&CopiedBlock> {
        self.restored.get(&address)
    }

    /// The tombstones that were restored from the deletion copy.
    pub(crate) fn restored_blocks(&self) -> impl Iterator<Item = &CopiedBlock> {
        self.restored.values()
    }

    /// Applies the log's next tombstone.
    pub(crate) fn apply(&mut self, block: &Tombstone, frame: FrameAddress) {
        let positions = &block.positions;
        match (&block.removal, block.is_undone) {
            (Removal::Delete, false) => {
                self.hidden.add(positions);
                self.erased.add(&positions.common(&self.expired));
            }
            (Removal::Delete, true) => {
                let mut shown = positions.clone();
                shown.remove(&self.expired);
                self.hidden.remove(&shown);
                self.emptied.remove(&shown);
                self.erased.remove(positions);
            }
            (Removal::Redact(fields), false) => {
                self.redactions.add(fields, positions);
                self.has_paths |= block.removal.redacts_paths();
                if block.removal.redacts_tags() {
                    self.untagged.add(positions);
                }
            }
            (Removal::Redact(fields), true) => {
                self.redactions.remove(fields, positions);
            }
            (Removal::Expire(rule), _) => {
                self.anchors.apply(block);
                if !block.is_only_anchor() {
                    self.expired_by.entry(rule.clone()).or_default().add(positions);
                }
                self.hidden.add(positions);
                self.expired.add(positions);
                self.expiries.push(frame);
                self.unannounced_expiries += usize::from(ExpiryRule::parse(rule).is_unannounced);
            }
        }
        if !matches!(block.removal, Removal::Expire(_)) {
            let before = self.decision_hashes.last().copied().unwrap_or_default();
            let mut hasher = crc32fast::Hasher::new_with_initial(before);
            hasher.update(&block.id);
            self.decision_hashes.push(hasher.finalize());
        }
        self.emptied.add(&block.emptied);
        self.frames.push(frame);
    }

    /// Adds events that repair has replaced with stubs. Folds treat them like expired events.
    pub(super) fn add_stubs(&mut self, stubs: &Positions) {
        let mut lost = stubs.clone();
        lost.remove(&self.expired);
        self.erased.add(&lost.common(&self.hidden));
        for set in [&mut self.lost, &mut self.expired, &mut self.hidden] {
            set.add(&lost);
        }
        self.stubs.add(stubs);
    }

    /// Whether only a retention rule hides the event at a position.
    #[inline]
    pub(crate) fn is_expired(&self, position: u64) -> bool {
        self.expired.contains(position) && !self.erased.contains(position)
    }

    /// The events that retention rules have hidden, by the rules as the log names them.
    pub(crate) fn expired_by(&self) -> impl Iterator<Item = (&str, &Positions)> {
        self.expired_by.iter().map(|(rule, events)| (rule.as_str(), events))
    }

    /// The frames of explicit deletions, redactions and their undoing, without those of retention
    /// rules.
    pub(crate) fn decisions(&self) -> impl DoubleEndedIterator<Item = FrameAddress> {
        let is_expiry = |frame: &FrameAddress| self.expiries.binary_search(frame).is_ok();
        self.frames.iter().copied().filter(move |frame| !is_expiry(frame))
    }

    /// Number of [`TombstoneSet::decisions`].
    pub(crate) fn decision_count(&self) -> usize {
        self.frames.len() - self.expiries.len()
    }

    /// Distinguishes a deletion epoch from the same number in another history of the store. `None`
    /// if the log has not reached it.
    pub(crate) fn epoch_hash(&self, epoch: usize) -> Option<u32> {
        epoch.checked_sub(1).map_or(Some(0), |last| self.decision_hashes.get(last).copied())
    }

    /// The frames after a number of decisions and of expiries. A kind without a number is left out.
    /// Returns `None` if the log has not reached a number, or is more than `max` past it.
    pub(crate) fn since(
        &self,
        decisions: Option<u64>,
        expiries: Option<u64>,
        max: usize,
    ) -> Option<Vec<FrameAddress>> {
        let newer = |count: usize, seen: Option<u64>| {
            seen.map_or(Some(0), |seen| count.checked_sub(seen as usize)).filter(|new| *new <= max)
        };
        let decisions = self.decisions().rev().take(newer(self.decision_count(), decisions)?);
        let expiries = self.expiries.iter().rev().take(newer(self.expiry_count(), expiries)?);
        Some(decisions.chain(expiries.copied()).collect())
    }

    /// Number of frames that retention rules have made.
    pub(crate) fn expiry_count(&self) -> usize {
        self.expiries.len()
    }

    /// Features that a reader must know to leave out what is hidden.
    pub(crate) fn features(&self) -> u64 {
        let of = |frames: &[FrameAddress], feature| if frames.is_empty() { 0 } else { feature };
        let tags = if self.untagged.is_empty() { 0 } else { REDACTED_TAGS };
        let paths = if self.has_paths { REDACTED_PATHS } else { 0 };
        of(&self.frames, TOMBSTONE) | of(&self.expiries, EXPIRY) | tags | paths
    }

    /// Updates the addresses of tombstone frames after a range of segments was rewritten into one,
    /// which has the last segment's number.
    pub(crate) fn move_frames(&mut self, segments: RangeInclusive<u64>, offsets: &[u32]) {
        let own = self.frames.iter().copied().filter(|(number, _)| segments.contains(number));
        let moved: Vec<(FrameAddress, u32)> = own.zip(offsets.iter().copied()).collect();
        for frame in self.frames.iter_mut().chain(&mut self.expiries) {
            if let Ok(nth) = moved.binary_search_by_key(frame, |(old, _)| *old) {
                *frame = (*segments.end(), moved.get(nth).map_or(0, |(_, offset)| *offset));
            }
        }
    }

    /// Returns the subset of `events` to which this removal has already been applied.
    pub(crate) fn covered(&self, removal: &Removal, events: &Positions) -> Positions {
        let Removal::Redact(fields) = removal else { return events.common(&self.hidden) };
        let has_same = |at: &u64| self.redactions_of(*at).any(|list| list == fields);
        let redacted = events.common(self.redacted());
        Positions::from_sorted(redacted.iter().filter(has_same))
    }

    /// Lists of fields that are removed from an event. An empty list means payload and metadata.
    pub(crate) fn redactions_of(&self, position: u64) -> impl Iterator<Item = &[Field]> {
        self.redactions.of(position)
    }

    /// The events that have redacted fields.
    #[inline]
    pub(crate) fn redacted(&self) -> &Positions {
        self.redactions.events()
    }

    /// Returns a copy of the set with one more tombstone applied.
    pub(crate) fn with(&self, block: &Tombstone) -> Self {
        let mut next = self.clone();
        next.apply(block, FrameAddress::default());
        next
    }

    /// Whether an event is deleted or redacted in the same way in both sets. Expiry is ignored.
    pub(crate) fn has_same_removals(&self, other: &Self, position: u64) -> bool {
        let is_whole = |one: &Self| one.redactions_of(position).any(Field::is_whole);
        let tags =
            |one| Self::redactions_of(one, position).flatten().filter(|field| field.is_tag());
        self.is_deleted(position) == other.is_deleted(position)
            && (self.redactions_of(position).eq(other.redactions_of(position))
                || is_whole(self) && is_whole(other) && tags(self).eq(tags(other)))
    }

    fn is_deleted(&self, position: u64) -> bool {
        self.hidden.contains(position) && !self.is_expired(position)
    }

    /// Returns the layout's set with the tombstones at or after `from` applied, or `None` if there
    /// are none. Damaged tombstones are added to `damage` and hide nothing.
    pub(crate) fn catch_up(
        layout: &Layout,
        from: FrameAddress,
        damage: &mut Vec<Damage>,
    ) -> Result<Option<Self>> {
        let is_new = |part: &&Part| {
            (part.segment().header.number, part.extent().end) > (from.0, from.1.into())
        };
        let fresh: Vec<&Part> = layout.parts.iter().rev().take_while(is_new).collect();
        let mut next: Option<Self> = None;
        for part in fresh.into_iter().rev() {
            let segment = part.segment();
            let offsets = match part.tombstone_offsets() {
                Err(Error::Corrupt { damage: found }) => {
                    damage.extend(found);
                    continue;
                }
                offsets => offsets?,
            };
            for offset in offsets {
                let frame = (segment.header.number, offset);
                if frame < from {
                    continue;
                }
                match read_tombstone(segment, offset) {
                    Ok((_, block)) => next
                        .get_or_insert_with(|| Self::clone(&layout.tombstones))
                        .apply(&block, frame),
                    Err(Error::Corrupt { damage: found }) => damage.extend(found),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(next)
    }
}

impl Layout {
    /// The id of a tombstone, by its number in the log.
    pub(crate) fn tombstone_id(&self, nth: usize) -> Result<Option<[u8; 16]>> {
        let Some(&(number, offset)) = self.tombstones.frames.get(nth) else { return Ok(None) };
        if let Some(copied) = self.tombstones.restored((number, offset)) {
            return Ok(Some(copied.block.id));
        }
        let segment = self.segments.iter().rfind(|segment| segment.header.stands_for(number));
        segment.map(|segment| Ok(read_tombstone(segment, offset)?.1.id)).transpose()
    }
}

/// Reads the header and the tombstone of the frame at an offset.
pub(super) fn read_tombstone(
    segment: &Arc<Segment>,
    offset: u32,
) -> Result<(FrameHeader, Tombstone)> {
    let offset = u64::from(offset);
    let mut scanner = Scanner::new(segment, offset, segment.end()).without_read_ahead();
    let reason = match scanner.next()? {
        ScanStep::Frame(frame) if frame.header.base > segment.position_limit => {
            "a legacy segment has a tombstone for protected events"
        }
        ScanStep::Frame(frame) => match frame.tombstone() {
            Some(block) => return Ok((frame.header, block)),
            None => "the frame's tombstone has an unknown format",
        },
        ScanStep::Damaged(reason) => reason,
        ScanStep::Zeros | ScanStep::Limit => "a frame with a tombstone is missing",
    };
    Err(segment.damaged(offset, 0, reason))
}
