//! Repeats work that has met a full disk, with space that is borrowed from the reserve.

use super::RawStore;
use crate::error::{Error, Result};
use crate::log::{SMALL_WRITES_BYTES, reserve_for};

/// What a small write borrows at first. Taking back a large loan is slow on some systems.
const SMALL_LOAN_BYTES: u64 = SMALL_WRITES_BYTES / 2;

/// What the space is for, which decides how much of the reserve it may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A write that may lead to free space, such as a checkpoint. It leaves enough for the others.
    Progress,
    /// A small write that hides events or releases them, such as a tombstone or a rule.
    Removal,
    /// A new file that replaces a larger one.
    Rewrite,
}

impl RawStore {
    /// Runs `work`, which must be safe to repeat after [`Error::DiskFull`].
    pub(crate) fn with_reserve<T>(
        &self,
        purpose: Purpose,
        mut work: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        let is_full = |result: &Result<T>| matches!(result, Err(Error::DiskFull { .. }));
        let (reserve, mut result) = (&self.shared.reserve, work());
        let Some(writer) = self.writer.as_ref().filter(|_| is_full(&result)) else { return result };
        if purpose != Purpose::Rewrite {
            let floor = match purpose {
                Purpose::Progress => reserve_for(&self.shared.layout(), (0, 0)),
                _ => 0,
            };
            let loan = reserve.lend(|length| length.max(floor).saturating_sub(SMALL_LOAN_BYTES));
            if loan.has_freed {
                result = work();
            }
        }
        if purpose != Purpose::Progress && is_full(&result) {
            let loan = reserve.lend(|_| 0);
            // The unused end of the active segment is all that a small store can give.
            if writer.give_up_unused() || loan.has_freed {
                result = work();
            }
        }
        result
    }
}
