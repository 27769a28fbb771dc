//! Anchors tie a log to its state log, so that an outdated or foreign state log is detected.
//!
//! An anchor is stored as the id of a retention tombstone. That way journals, compaction and repair
//! all preserve it without any special handling.

use super::tombstone::{Removal, Tombstone};
use crate::positions::Positions;

/// Offset of the UUID byte whose upper half is the version. An anchor stores its kind in the lower half.
const KIND_AT: usize = 6;
/// UUID version 8. All other retention tombstones use version 4.
const VERSION: u8 = 0x80;

/// The claim that an anchor makes about the state log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AnchorKind {
    /// The log depends on snapshots that the state log contains from this generation on.
    States = 0,
    /// The retention rules are about to change. The state log from before or after the change is valid.
    Proposed = 1,
    /// The change was stored, so earlier state logs are no longer valid.
    Confirmed = 2,
}

/// A tombstone id that encodes an anchor's kind and generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Anchor(pub(crate) [u8; 16]);

impl Anchor {
    /// Builds an anchor from a random UUID.
    pub(crate) fn new(kind: AnchorKind, generation: u64, mut id: [u8; 16]) -> Self {
        let bytes = generation.to_be_bytes();
        id[..KIND_AT].copy_from_slice(&bytes[8 - KIND_AT..]);
        Self(id).with_kind(kind)
    }

    /// Decodes a tombstone's id as an anchor. Returns `None` for an ordinary tombstone.
    pub(crate) fn of(tombstone: &Tombstone) -> Option<(AnchorKind, Self)> {
        let kinds = [AnchorKind::States, AnchorKind::Proposed, AnchorKind::Confirmed];
        let own = Self(tombstone.id);
        let kind = kinds.into_iter().find(|kind| own.with_kind(*kind) == own)?;
        matches!(tombstone.removal, Removal::Expire(_)).then_some((kind, own))
    }

    pub(crate) fn with_kind(mut self, kind: AnchorKind) -> Self {
        self.0[KIND_AT] = VERSION | kind as u8;
        self
    }

    pub(crate) fn generation(self) -> u64 {
        self.0[..KIND_AT].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
    }

    /// A tombstone with this id that hides nothing.
    pub(crate) fn tombstone(self) -> Tombstone {
        Tombstone {
            removal: Removal::Expire(String::new()),
            is_undone: false,
            id: self.0,
            events: 0,
            entities: 0,
            positions: Positions::default(),
            emptied: Positions::default(),
        }
    }
}

/// The combined effect of all anchors in a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Anchors {
    /// The generation of snapshots that the log depends on.
    pub(crate) generation: u64,
    /// The proposal of the last confirmed change of rules.
    pub(crate) confirmed: Option<Anchor>,
    /// The later proposals, oldest first.
    pub(crate) proposed: Vec<Anchor>,
}

impl Anchors {
    /// Applies the next tombstone of the log, if it is an anchor.
    pub(crate) fn apply(&mut self, tombstone: &Tombstone) {
        match Anchor::of(tombstone) {
            None => {}
            Some((AnchorKind::States, anchor)) => {
                self.generation = self.generation.max(anchor.generation());
            }
            Some((AnchorKind::Proposed, anchor)) => self.proposed.push(anchor),
            Some((AnchorKind::Confirmed, anchor)) => {
                let proposal = anchor.with_kind(AnchorKind::Proposed);
                // Another node may have confirmed a later one already.
                if let Some(nth) = self.proposed.iter().position(|other| *other == proposal) {
                    self.proposed.drain(..=nth);
                    self.confirmed = Some(proposal);
                }
            }
        }
    }

    /// Whether the log confirms the retention rules of a state log whose latest proposal is `own`.
    pub(crate) fn accepts(&self, own: Option<Anchor>) -> bool {
        own == self.confirmed || own.is_some_and(|own| self.proposed.contains(&own))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_ends_all_earlier_proposals_and_a_late_one_changes_nothing() {
        let [a, b, c] = [1, 2, 3].map(|n| Anchor::new(AnchorKind::Proposed, 0, [n; 16]));
        let mut anchors = Anchors::default();
        let accepted =
            |anchors: &Anchors| [None, Some(a), Some(b), Some(c)].map(|own| anchors.accepts(own));
        anchors.apply(&a.tombstone());
        anchors.apply(&b.tombstone());
        assert_eq!(accepted(&anchors), [true, true, true, false]);
        for confirmed in [b, a] {
            anchors.apply(&confirmed.with_kind(AnchorKind::Confirmed).tombstone());
            assert_eq!(accepted(&anchors), [false, false, true, false]);
        }
    }
}
