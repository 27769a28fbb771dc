//! The listeners of a log: each thread that follows it has one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use super::waiting_followers::WaitingFollowers;
use crate::outcome::OutcomeSink;

/// The state that a following thread shares with the writer.
#[derive(Debug, Default)]
pub(crate) struct Listener {
    pub(crate) waiting_followers: WaitingFollowers,
    /// Receives one empty delivery when the next events are published.
    sink: Mutex<Option<Arc<dyn OutcomeSink>>>,
}

impl Listener {
    pub(crate) fn request_notification(&self, sink: Arc<dyn OutcomeSink>) {
        *self.sink.lock() = Some(sink);
    }

    pub(crate) fn notify(&self) {
        let sink = self.sink.lock().take();
        if let Some(sink) = sink {
            sink.deliver(Vec::new());
        }
    }
}

/// All listeners of a log.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    all: RwLock<Vec<Arc<Listener>>>,
    /// Whether two listeners ever existed at once. A single listener needs no notification, because
    /// it learns of new events from the outcomes of its own appends.
    are_several: AtomicBool,
}

impl Listeners {
    pub(crate) fn add(&self) -> Arc<Listener> {
        let (listener, mut all) = (Arc::default(), self.all.write());
        self.are_several.fetch_or(!all.is_empty(), Ordering::SeqCst);
        all.push(Arc::clone(&listener));
        listener
    }

    pub(crate) fn remove(&self, listener: &Arc<Listener>) {
        self.all.write().retain(|other| !Arc::ptr_eq(other, listener));
    }

    pub(crate) fn all(&self) -> RwLockReadGuard<'_, Vec<Arc<Listener>>> {
        self.all.read()
    }

    pub(crate) fn are_several(&self) -> bool {
        self.are_several.load(Ordering::SeqCst)
    }

    /// Notifies the listeners that events were published.
    pub(crate) fn notify(&self) {
        if self.are_several() {
            self.all().iter().for_each(|listener| listener.notify());
        }
    }
}
