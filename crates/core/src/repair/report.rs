//! The report of a repair, or of a dry run.

use std::path::PathBuf;

use crate::error::Damage;
use crate::format::state::StateKind;
use crate::log::Losses;

/// The kind of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Corrupted bytes or a segment's header page are corrected, as proved by checksums. Nothing is lost.
    Correct,
    /// The seal of a segment is written again from its frames. Nothing is lost.
    Seal,
    /// The manifest is written again from the segments. Nothing is lost.
    Manifest,
    /// The segment is restored from a copy in a backup. Nothing is lost.
    Fetch,
    /// The file gets the name of the segment that it holds. Nothing is lost.
    Rename,
    /// Tombstones that were damaged or cut off are rewritten from their copy. Nothing is lost.
    Deletions,
    /// A damaged frame without events is replaced by filler. At most a deletion is lost.
    Clear,
    /// The intact values of the state log are copied into a new one. Nothing more is lost.
    Copy,
    /// The segment is written again with its intact events, and with stubs for the lost ones.
    Salvage,
    /// The log is cut off at this offset.
    Cut,
    /// The file is removed, because it is after the cut, or no part of the log.
    Remove,
}

/// One step of a repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairStep {
    /// Kind of the step.
    pub action: Action,
    /// Number of the segment; 0 is the manifest.
    pub segment: u64,
    /// Offset in the file at which the step begins.
    pub offset: u64,
    /// Bytes that are written again; 0 where something is cut or removed.
    pub length: u64,
    /// The file's name within the store's directory, as it was found.
    pub file: String,
}

/// Damage, steps and losses of a repair, or of a dry run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairReport {
    /// Everything that was damaged.
    pub damage: Vec<Damage>,
    /// Steps that were done, or would be. Empty if nothing is damaged.
    pub steps: Vec<RepairStep>,
    /// Events of the repaired store, without lost ones.
    pub events: u64,
    /// First and last position that are cut off the end of the log.
    pub lost: Option<(u64, u64)>,
    /// The events that this repair replaces by stubs.
    pub replaced: Losses,
    /// Number of lost events whose records are intact: they are after a cut, or their position or one of their
    /// strings is lost. The files that are kept aside have them.
    pub lost_whole: u64,
    /// Number of kept events whose recorded time is an estimate.
    pub estimated_times: u64,
    /// Deletions made since this time, in microseconds since 1970, may be lost. Their events would be visible
    /// again.
    pub lost_deletions_since: Option<u64>,
    /// In a protected store, the first position whose link is replaced or cut off, even if its event was hidden. Signed
    /// heads that cover it no longer verify.
    pub breaks_heads_from: Option<u64>,
    /// The directory in which the damaged files are kept, if any were changed.
    pub kept: Option<PathBuf>,
    /// The damage of the state log, which is written anew if there is some, and the values that are lost.
    pub state: StateReport,
    /// A file that the repair has made, and that the store's owner cannot write to.
    pub foreign_file: Option<PathBuf>,
}

/// Damage of a file of the state log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateDamage {
    /// The file's name in the store's directory.
    pub file: String,
    /// The damage. Its segment is one of the state log, and it names no positions and entities.
    pub damage: Damage,
}

/// A value that is lost, or may be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostValue {
    /// Its kind.
    pub kind: StateKind,
    /// Its name. `None` stands for any further values of this kind, whose names are unknown.
    pub name: Option<String>,
}

/// The damage, repair steps and losses of the state log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateReport {
    /// The damage of its files.
    pub damage: Vec<StateDamage>,
    /// The steps of a repair, which lose nothing more.
    pub steps: Vec<RepairStep>,
    /// The values that are lost, with this damage or an earlier one, and were not set since.
    pub lost: Vec<LostValue>,
}
