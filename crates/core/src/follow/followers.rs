//! The waiting followers of one thread, and the listener that notifies that thread.

use std::sync::Arc;

use parking_lot::Mutex;

use super::interests::Interests;
use super::watch::WriterWatch;
use crate::error::{Error, Result};
use crate::fs::{wait_policy, without_fetching};
use crate::log::{Listener, Shared};
use crate::maintenance::with_present_view;
use crate::outcome::OutcomeSink;
use crate::query::ReadSpec;
use crate::tailer::Tailer;

/// Followers whose wait has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WokenFollowers {
    /// The ids of the followers that should read again.
    pub ids: Vec<u32>,
    /// No event before this position matches a follower that is still waiting.
    pub next: u64,
}

/// The followers waiting on one thread. Their ids are local to that thread, and no other thread receives
/// their wake-ups.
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

    /// Registers a follower until [`Followers::woken`] returns its id. `spec` holds its filters and its
    /// current position.
    ///
    /// Returns the position before which no event matches, or `None` if the follower was not registered
    /// and should read instead. Never blocks on the disk.
    pub fn wait_for_events(&self, id: u32, spec: &ReadSpec) -> Result<Option<u64>> {
        let filters = spec.filters();
        let added = wait_policy::without_waiting(|| {
            with_present_view(&self.shared, |view| {
                let mut interests = self.interests.lock();
                let waits = interests.add(
                    id,
                    spec.start(),
                    filters,
                    view,
                    &self.listener.waiting_followers,
                )?;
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
        self.interests.lock().remove(id, &self.listener.waiting_followers);
    }

    /// Unregisters and returns the followers that have new events. Returns `None` if that would block a
    /// thread that must not wait, in which case the caller retries on another thread.
    pub fn woken(&self) -> Result<Option<WokenFollowers>> {
        let waiting_followers = &self.listener.waiting_followers;
        loop {
            match with_present_view(&self.shared, |view| {
                // The followers' own thread takes this lock too, so it must not be held during a request.
                without_fetching(|| self.interests.lock().check_new_events(view, waiting_followers))
            }) {
                Ok(false) => {}
                Err(Error::WouldWait) => return Ok(None),
                Err(Error::Closed) => return Err(Error::Closed),
                result => {
                    let mut interests = self.interests.lock();
                    if result.is_err() {
                        // Each follower's own read then gets the error, or the cold events that it needs.
                        interests.wake_all(waiting_followers);
                    }
                    let (next, ids) = interests.take_woken();
                    return Ok(Some(WokenFollowers { ids, next }));
                }
            }
        }
    }

    /// Like [`Followers::woken`], on a thread that must neither wait for the disk nor work for long.
    pub fn woken_now(&self) -> Result<Option<WokenFollowers>> {
        let next = self.shared.watermark();
        if self.tailer.is_none()
            && self.interests.lock().skip_unwanted(next, &self.listener.waiting_followers)
        {
            return Ok(Some(WokenFollowers { ids: Vec::new(), next }));
        }
        wait_policy::without_waiting(|| self.woken())
    }

    /// Notifies `sink` once, with an empty delivery, when another process or listener publishes events
    /// that have not been checked here.
    pub fn watch(&self, sink: Arc<dyn OutcomeSink>) -> Result<()> {
        self.shared.check_open()?;
        if let Some(tailer) = &self.tailer {
            return self.watch.notify_once(&self.shared, tailer, sink);
        }
        self.listener.request_notification(sink);
        if self.shared.listeners.are_several()
            && self.interests.lock().is_behind(self.shared.watermark())
        {
            self.listener.notify();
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
