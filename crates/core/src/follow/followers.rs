//! The followers of one listener.

use std::sync::Arc;

use parking_lot::Mutex;

use super::interests::Interests;
use super::watch::WriterWatch;
use crate::error::{Error, Result};
use crate::fs::wait_policy;
use crate::log::{Listener, Shared};
use crate::maintenance::with_present_view;
use crate::outcome::OutcomeSink;
use crate::query::ReadSpec;
use crate::tailer::Tailer;

/// Followers whose wait has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Woken {
    /// Their numbers.
    pub ids: Vec<u32>,
    /// The position up to which nothing concerns those who still wait, plus one.
    pub next: u64,
}

/// The followers that wait in one thread. Their numbers are that thread's own, and nobody else takes their
/// wake-ups.
#[derive(Debug)]
pub struct Followers {
    shared: Arc<Shared>,
    tailer: Option<Arc<Tailer>>,
    listener: Arc<Listener>,
    interests: Mutex<Interests>,
    watch: Arc<WriterWatch>,
}

impl Followers {
    pub(crate) fn new(shared: Arc<Shared>, tailer: Option<Arc<Tailer>>) -> Self {
        let listener = shared.listeners.add();
        Self { shared, tailer, listener, interests: Mutex::default(), watch: Arc::default() }
    }

    /// Lets a follower wait until [`Followers::woken`] returns its number. `spec` says what it wants, and
    /// where it has arrived. Returns the position up to which nothing is there for it, plus one, or
    /// `None` if it has to read. Never waits for the disk.
    pub fn wait_for_events(&self, id: u32, spec: &ReadSpec) -> Result<Option<u64>> {
        let filters = spec.filters();
        let added = wait_policy::without_waiting(|| {
            with_present_view(&self.shared, |view| {
                let mut interests = self.interests.lock();
                let waits =
                    interests.add(id, spec.start(), filters, view, &self.listener.awaited)?;
                Ok(waits.then_some(view.end()))
            })
        });
        match added {
            Err(Error::WouldWait) => Ok(None),
            added => added,
        }
    }

    /// Ends a follower's wait.
    pub fn stop_waiting(&self, id: u32) {
        self.interests.lock().remove(id, &self.listener.awaited);
    }

    /// Ends the waits of the followers for which there are new events. `None` if the thread must not
    /// wait and has to leave it to another one.
    pub fn woken(&self) -> Result<Option<Woken>> {
        let awaited = &self.listener.awaited;
        loop {
            match with_present_view(&self.shared, |view| self.interests.lock().look(view, awaited))
            {
                Ok(false) => {}
                Err(Error::WouldWait) => return Ok(None),
                Err(Error::Closed) => return Err(Error::Closed),
                result => {
                    let mut interests = self.interests.lock();
                    if result.is_err() {
                        // Their reads report the error.
                        interests.wake_all(awaited);
                    }
                    let (next, ids) = interests.take_woken();
                    return Ok(Some(Woken { ids, next }));
                }
            }
        }
    }

    /// Like [`Followers::woken`], on a thread that must neither wait for the disk nor work for long.
    pub fn woken_now(&self) -> Result<Option<Woken>> {
        let next = self.shared.watermark();
        if self.tailer.is_none() && self.interests.lock().pass(next, &self.listener.awaited) {
            return Ok(Some(Woken { ids: Vec::new(), next }));
        }
        wait_policy::without_waiting(|| self.woken())
    }

    /// Notifies `sink` once, by an empty delivery, when another process or listener has published more
    /// than was checked here.
    pub fn watch(&self, sink: Arc<dyn OutcomeSink>) -> Result<()> {
        self.shared.check_open()?;
        if let Some(tailer) = &self.tailer {
            return self.watch.tell(&self.shared, tailer, sink);
        }
        self.listener.ask(sink);
        if self.shared.listeners.are_several()
            && self.interests.lock().is_behind(self.shared.watermark())
        {
            self.listener.tell();
        }
        Ok(())
    }
}

impl Drop for Followers {
    fn drop(&mut self) {
        self.shared.listeners.remove(&self.listener);
        if let Some(tailer) = &self.tailer {
            self.watch.close(tailer);
        }
    }
}
