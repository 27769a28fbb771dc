//! Progress and cancellation of an opening.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use napi_derive::napi;
use parking_lot::Mutex;
use tetralog_core::{OpenProgress, Progress};

use crate::convert::open_progress_json;

/// State shared by the opening thread and the JavaScript thread.
#[derive(Debug, Default)]
pub struct Watched {
    progress: Mutex<Option<OpenProgress>>,
    cancelled: AtomicBool,
}

impl Progress for Watched {
    fn progress(&self, progress: OpenProgress) -> ControlFlow<()> {
        *self.progress.lock() = Some(progress);
        if self.cancelled.load(Ordering::Relaxed) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

/// Reports the progress of an opening, and can cancel it.
#[napi]
#[derive(Debug, Default)]
pub struct NativeOpening {
    watched: Arc<Watched>,
}

#[napi]
impl NativeOpening {
    #[napi(catch_unwind, constructor)]
    pub fn new() -> Self {
        Self::default()
    }

    /// The progress as JSON; null before the first report.
    #[napi(catch_unwind)]
    pub fn progress(&self) -> Option<String> {
        Some(open_progress_json((*self.watched.progress.lock())?).to_string())
    }

    /// Makes the opening fail at its next report of progress.
    #[napi(catch_unwind)]
    pub fn cancel(&self) {
        self.watched.cancelled.store(true, Ordering::Relaxed);
    }
}

impl NativeOpening {
    pub fn watched(&self) -> Arc<Watched> {
        Arc::clone(&self.watched)
    }
}
