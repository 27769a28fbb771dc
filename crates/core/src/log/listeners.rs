//! The listeners of a log: each thread that follows it has one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use super::awaited::Awaited;
use crate::outcome::OutcomeSink;

/// The part of a listener that the writer works for.
#[derive(Debug, Default)]
pub(crate) struct Listener {
    pub(crate) awaited: Awaited,
    /// Notified once, by an empty delivery, of the next events that are published.
    sink: Mutex<Option<Arc<dyn OutcomeSink>>>,
}

impl Listener {
    pub(crate) fn ask(&self, sink: Arc<dyn OutcomeSink>) {
        *self.sink.lock() = Some(sink);
    }

    pub(crate) fn tell(&self) {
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
    /// Whether there ever were two at a time. One alone learns of events by the outcomes of its own
    /// appends.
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

    /// Says that events were published.
    pub(crate) fn tell(&self) {
        if self.are_several() {
            self.all().iter().for_each(|listener| listener.tell());
        }
    }
}
