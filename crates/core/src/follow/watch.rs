//! Notifies a read-only store that the writer of its log, in another process, has published. A
//! thread waits for that, from the first time that somebody asks for it.

use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use crate::error::{AtPath, Result};
use crate::log::Shared;
use crate::outcome::OutcomeSink;
use crate::tailer::Tailer;

/// The listener of a watch, and the state of its thread.
#[derive(Debug, Default)]
struct Asked {
    sink: Option<Arc<dyn OutcomeSink>>,
    is_running: bool,
    is_closed: bool,
}

/// Waits for the writer of another process.
#[derive(Debug, Default)]
pub(crate) struct WriterWatch {
    asked: Mutex<Asked>,
    changed: Condvar,
}

impl WriterWatch {
    /// Notifies `sink` once, by an empty delivery, when the writer has published more than was
    /// read.
    pub(crate) fn tell(
        self: &Arc<Self>,
        shared: &Arc<Shared>,
        tailer: &Arc<Tailer>,
        sink: Arc<dyn OutcomeSink>,
    ) -> Result<()> {
        let mut asked = self.asked.lock();
        asked.sink = Some(sink);
        self.changed.notify_one();
        if !asked.is_running {
            let (own, shared, tailer) = (Arc::clone(self), Arc::clone(shared), Arc::clone(tailer));
            let directory = shared.directory.clone();
            std::thread::Builder::new()
                .name("tetralog-follower".into())
                .spawn(move || own.run(&shared, &tailer))
                .at(&directory)?;
            asked.is_running = true;
        }
        Ok(())
    }

    fn run(&self, shared: &Shared, tailer: &Tailer) {
        let mut told = None;
        while self.wait_until_asked() {
            tailer.wait_for_news(shared, &mut told, &|| self.asked.lock().is_closed);
            if let Some(sink) = self.asked.lock().sink.take() {
                sink.deliver(Vec::new());
            }
        }
    }

    /// Returns false once the watch is closed.
    fn wait_until_asked(&self) -> bool {
        let mut asked = self.asked.lock();
        while asked.sink.is_none() && !asked.is_closed {
            self.changed.wait(&mut asked);
        }
        !asked.is_closed
    }

    /// Ends the thread.
    pub(crate) fn close(&self, tailer: &Tailer) {
        let mut asked = self.asked.lock();
        asked.is_closed = true;
        asked.sink = None;
        self.changed.notify_one();
        if asked.is_running {
            tailer.end_wait();
        }
    }
}
