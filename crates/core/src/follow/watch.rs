//! Notifies a read-only store when the writer, in another process, publishes new events. A
//! dedicated thread waits for this, and is started on first use.

use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use crate::error::{AtPath, Result};
use crate::log::Shared;
use crate::outcome::OutcomeSink;
use crate::tailer::Tailer;

/// The sink to notify next, and the state of the watching thread.
#[derive(Debug, Default)]
struct WatchState {
    sink: Option<Arc<dyn OutcomeSink>>,
    is_running: bool,
    is_closed: bool,
}

/// Waits for the writer of another process.
#[derive(Debug, Default)]
pub(crate) struct WriterWatch {
    state: Mutex<WatchState>,
    changed: Condvar,
}

impl WriterWatch {
    /// Notifies `sink` once, with an empty delivery, when the writer has published events that this
    /// store has not read yet.
    pub(crate) fn notify_once(
        self: &Arc<Self>,
        shared: &Arc<Shared>,
        tailer: &Arc<Tailer>,
        sink: Arc<dyn OutcomeSink>,
    ) -> Result<()> {
        let mut state = self.state.lock();
        state.sink = Some(sink);
        self.changed.notify_one();
        if !state.is_running {
            let (own, shared, tailer) = (Arc::clone(self), Arc::clone(shared), Arc::clone(tailer));
            let directory = shared.directory.clone();
            std::thread::Builder::new()
                .name("tetralog-follower".into())
                .spawn(move || own.run(&shared, &tailer))
                .at(&directory)?;
            state.is_running = true;
        }
        Ok(())
    }

    fn run(&self, shared: &Shared, tailer: &Tailer) {
        let mut notified = None;
        while self.wait_until_asked() {
            tailer.wait_for_news(shared, &mut notified, &|| self.state.lock().is_closed);
            if let Some(sink) = self.state.lock().sink.take() {
                sink.deliver(Vec::new());
            }
        }
    }

    /// Blocks until there is a sink to notify. Returns false once the watch is closed.
    fn wait_until_asked(&self) -> bool {
        let mut state = self.state.lock();
        while state.sink.is_none() && !state.is_closed {
            self.changed.wait(&mut state);
        }
        !state.is_closed
    }

    /// Ends the thread.
    pub(crate) fn close(&self, tailer: &Tailer) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.sink = None;
        self.changed.notify_one();
        if state.is_running {
            tailer.end_wait();
        }
    }
}
