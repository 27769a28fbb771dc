//! The outcome of an append, and the sink that receives it.

use crate::error::Result;

/// The receipt of an accepted append.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Receipt {
    /// Positions of the first and the last event; `None` for an empty append.
    pub positions: Option<(u64, u64)>,
    /// Versions of the first and the last event, each in its own entity.
    pub versions: Option<(u64, u64)>,
    /// Number of events.
    pub count: u32,
    /// Nothing was written: an earlier append had the same ids.
    pub duplicate: bool,
    /// Some events of that earlier append are now hidden.
    pub deleted: bool,
    /// The version of every event, if they are of several entities.
    pub each_version: Vec<u64>,
    /// Seconds by which the recorded time is ahead of the machine's.
    pub recorded_ahead_s: u32,
}

/// The outcome of an append.
pub type Outcome = Result<Receipt>;

/// Receives outcomes in log order. It is called on a writer thread, so it must not block.
pub trait OutcomeSink: Send + Sync + std::fmt::Debug {
    /// Takes the outcomes of a group, each with the sequence number that came with the append.
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>);

    /// Called when all sinks have had the outcomes of a group.
    fn wake(&self) {}

    /// Whether the sink responds to every delivery with a submission, possibly empty. The writer
    /// then briefly delays its next sync to include it.
    fn answers(&self) -> bool {
        false
    }
}
