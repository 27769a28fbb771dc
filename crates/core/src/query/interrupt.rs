//! Stops a read in the middle of a step.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::{Error, Result};
use crate::fs::wait_policy;
use crate::progress::{OpenProgress, Progress};

/// Signals whether a read was cancelled. Long loops check it at regular intervals.
#[derive(Debug, Clone, Default)]
pub(super) struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// Stops the running step and all later ones.
    pub(super) fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Fails if the read was cancelled, or if the thread must not wait and has used up its time.
    pub(super) fn check(&self) -> Result<()> {
        if self.0.load(Ordering::Relaxed) {
            // The error reaches nobody, because a caller that cancels a read does not wait for it.
            return Err(Error::Closed);
        }
        wait_policy::check_allowance()
    }
}

/// Stops rebuilding an index when the read that needs it is cancelled.
impl Progress for Interrupt {
    fn progress(&self, _progress: OpenProgress) -> ControlFlow<()> {
        if self.check().is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}
