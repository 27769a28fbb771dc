//! Progress and result of a verification.

use crate::error::Damage;
use crate::log::Losses;

/// The progress of a verification.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct VerifyProgress {
    /// Events checked.
    pub events: u64,
    /// Bytes checked.
    pub bytes: u64,
    /// Finished share of the work, from 0 to 1.
    pub share: f64,
}

/// The result of a verification.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VerifyReport {
    /// Whether nothing is damaged.
    pub ok: bool,
    /// Number of intact events.
    pub events: u64,
    /// Number of those whose MAC was checked.
    pub authenticated: u64,
    /// Number of entities whose first event is intact.
    pub entities: u64,
    /// Every damaged range.
    pub damage: Vec<Damage>,
    /// Events lost to earlier damage that has been repaired. They no longer count as damage.
    pub lost: Losses,
}
