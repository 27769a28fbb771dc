//! Progress of long work: how far it is, and a way to cancel it.

use std::cell::Cell;
use std::fmt::Debug;
use std::ops::ControlFlow;

use parking_lot::Mutex;

use crate::error::{Error, Result};

/// Bytes between two reports.
const REPORT_BYTES: u64 = 1 << 20;

/// Progress of reading the log to build an index. An opening reads the frames that no index covers;
/// later, a damaged index is built again.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct OpenProgress {
    /// Events indexed.
    pub events: u64,
    /// Bytes of log read.
    pub bytes: u64,
    /// Share of the work that is done, from 0 to 1, as far as the total is known.
    pub share: f64,
}

/// Observes long work.
pub trait Progress: Debug {
    /// Called about once a mebibyte, on the thread that works. `Break` cancels the work: it fails
    /// with [`Error::Cancelled`], and the log is unchanged.
    fn progress(&self, progress: OpenProgress) -> ControlFlow<()>;
}

/// Observes nothing.
#[derive(Debug, Clone, Copy)]
pub struct Unobserved;

impl Progress for Unobserved {
    fn progress(&self, _progress: OpenProgress) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }
}

/// Progress that any thread may read while another one works.
#[derive(Debug, Default)]
pub(crate) struct VisibleProgress(Mutex<Option<OpenProgress>>);

impl VisibleProgress {
    /// The progress; `None` while no work is going on.
    pub(crate) fn current(&self) -> Option<OpenProgress> {
        *self.0.lock()
    }

    /// Shows the work that is reported to the guard until the guard is dropped. `observer` is
    /// notified too.
    pub(crate) fn show<'a>(&'a self, observer: &'a dyn Progress) -> ProgressGuard<'a> {
        *self.0.lock() = Some(OpenProgress { events: 0, bytes: 0, share: 0.0 });
        ProgressGuard { visible: self, observer }
    }
}

/// Reports work to a [`VisibleProgress`] and to an observer.
#[derive(Debug)]
pub(crate) struct ProgressGuard<'a> {
    visible: &'a VisibleProgress,
    observer: &'a dyn Progress,
}

impl Progress for ProgressGuard<'_> {
    fn progress(&self, progress: OpenProgress) -> ControlFlow<()> {
        *self.visible.0.lock() = Some(progress);
        self.observer.progress(progress)
    }
}

impl Drop for ProgressGuard<'_> {
    fn drop(&mut self) {
        *self.visible.0.lock() = None;
    }
}

/// Counts long work and reports it.
#[derive(Debug)]
pub(crate) struct WorkCounter<'a> {
    observer: &'a dyn Progress,
    /// Bytes to read in total, as far as declared.
    total: Cell<u64>,
    events: Cell<u64>,
    bytes: Cell<u64>,
    reported: Cell<u64>,
    share: Cell<f64>,
}

impl<'a> WorkCounter<'a> {
    pub(crate) fn new(observer: &'a dyn Progress) -> Self {
        let zero = || Cell::new(0);
        let share = Cell::new(0.0);
        Self { observer, total: zero(), events: zero(), bytes: zero(), reported: zero(), share }
    }

    /// Creates a counter without an observer.
    pub(crate) fn unobserved() -> Self {
        Self::new(&Unobserved)
    }

    /// Declares more bytes to read.
    pub(crate) fn add_total(&self, bytes: u64) {
        self.total.set(self.total.get() + bytes);
    }

    /// Counts events and bytes that are done, and reports every mebibyte.
    pub(crate) fn advance(&self, events: u64, bytes: u64) -> Result<()> {
        self.events.set(self.events.get() + events);
        self.bytes.set(self.bytes.get() + bytes);
        if self.bytes.get() - self.reported.get() < REPORT_BYTES {
            return Ok(());
        }
        self.report()
    }

    /// Reports the progress. Fails if the observer cancels the work.
    pub(crate) fn report(&self) -> Result<()> {
        let (events, bytes) = (self.events.get(), self.bytes.get());
        self.reported.set(bytes);
        let total = self.total.get().max(bytes).max(1);
        // The total may grow later, but the reported share must never decrease.
        let share = (bytes as f64 / total as f64).max(self.share.get());
        self.share.set(share);
        match self.observer.progress(OpenProgress { events, bytes, share }) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(Error::Cancelled),
        }
    }
}
