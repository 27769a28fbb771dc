//! Progress and cancellation for long operations: open, repair, protect, backup and compaction.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use napi_derive::napi;
use parking_lot::Mutex;
use tetralog_core::{OpenProgress, Progress};

use crate::convert::open_progress_json;

/// The state that the working thread shares with the JavaScript thread.
#[derive(Debug, Default)]
pub struct SharedProgress {
    progress: Mutex<Option<OpenProgress>>,
    cancelled: AtomicBool,
}

impl Progress for SharedProgress {
    fn progress(&self, progress: OpenProgress) -> ControlFlow<()> {
        *self.progress.lock() = Some(progress);
        if self.cancelled.load(Ordering::Relaxed) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

/// Reports the progress of a long operation, such as opening or repairing a store, and can cancel it.
#[napi]
#[derive(Debug, Default)]
pub struct NativeOpening {
    shared_progress: Arc<SharedProgress>,
}

#[napi]
impl NativeOpening {
    #[napi(catch_unwind, constructor)]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the progress as JSON, or null before the first report.
    #[napi(catch_unwind)]
    pub fn progress(&self) -> Option<String> {
        Some(open_progress_json((*self.shared_progress.progress.lock())?).to_string())
    }

    /// Makes the operation fail at its next progress report.
    #[napi(catch_unwind)]
    pub fn cancel(&self) {
        self.shared_progress.cancelled.store(true, Ordering::Relaxed);
    }
}

impl NativeOpening {
    pub fn shared_progress(&self) -> Arc<SharedProgress> {
        Arc::clone(&self.shared_progress)
    }
}
