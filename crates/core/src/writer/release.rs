//! The release stage syncs a group if required, makes it visible to readers and delivers its
//! outcomes, in log order. While one group is being released, the next one is built.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use super::delivery::Delivery;
use super::queue::Queue;
use crate::error::Result;
use crate::format::published::{HeadContents, PublishedPage};
use crate::log::{LogPoint, Shared, SyncTracker};
use crate::maintenance::thread::MaintenanceThread;

/// Locks the release when it is first needed, and holds it until dropped.
#[derive(Debug)]
pub(super) struct LazyReleaseLock<'a> {
    release: &'a Mutex<Release>,
    guard: Option<MutexGuard<'a, Release>>,
}

impl<'a> LazyReleaseLock<'a> {
    pub(super) fn new(release: &'a Mutex<Release>) -> Self {
        Self { release, guard: None }
    }

    /// Waits until every earlier group is released.
    pub(super) fn get(&mut self) -> &mut Release {
        self.guard.get_or_insert_with(|| self.release.lock())
    }
}

/// The minimum time between wake-ups of readers in other processes. It is shorter than their first
/// sleep.
const WAKE_INTERVAL: Duration = Duration::from_micros(200);

/// Releases groups, one after another.
#[derive(Debug)]
pub(super) struct Release {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    maintenance: Arc<MaintenanceThread>,
    durable: Arc<SyncTracker>,
    published_page: Arc<PublishedPage>,
    boot_id: [u8; 16],
    released: LogPoint,
    /// Whether HEAD still records a clean close, which means that nothing was written since.
    clean: bool,
    /// Time at which readers in other processes were last woken.
    woken_at: Option<Instant>,
}

impl Release {
    pub(super) fn new(
        shared: Arc<Shared>,
        queue: Arc<Queue>,
        maintenance: Arc<MaintenanceThread>,
        durable: Arc<SyncTracker>,
        published_page: Arc<PublishedPage>,
        released: LogPoint,
        clean: bool,
    ) -> Self {
        let boot_id = shared.host.boot_id();
        Self {
            shared,
            queue,
            maintenance,
            durable,
            published_page,
            boot_id,
            released,
            clean,
            woken_at: None,
        }
    }

    /// Whether HEAD records a clean close.
    pub(super) fn is_clean(&self) -> bool {
        self.clean
    }

    /// Durably clears the clean-close flag in HEAD. This must precede the first write, or after a
    /// crash the next open would not check the bytes beyond the log's end.
    pub(super) fn remove_clean_mark(&mut self) -> Result<()> {
        if self.clean {
            self.published_page.store(&self.published(false))?;
            self.published_page.sync()?;
            self.clean = false;
        }
        Ok(())
    }

    /// Releases a group: syncs it if that is asked for, publishes it, and delivers its outcomes.
    /// `written` is the end of the log after the group.
    pub(super) fn release(&mut self, written: Result<LogPoint>, delivery: &mut Delivery) {
        let tombstones = delivery.tombstones.take();
        let released = written.and_then(|reached| {
            if delivery.needs_sync(&self.shared) {
                self.durable.reach(&reached)?;
            }
            match self.shared.poisoned() {
                Some(error) => Err(error),
                None => Ok(reached),
            }
        });
        match released {
            Ok(reached) => {
                if let Some(tombstones) = tombstones {
                    self.shared.publish_tombstones(tombstones, reached.next_position);
                }
                self.publish(reached);
                delivery.release(&self.queue);
                // This comes last, because readers in other processes are less urgent than the
                // callers.
                self.wake_readers();
            }
            Err(error) => {
                self.shared.poison(&error.to_string());
                self.store_published(false);
                let error = self.shared.poisoned().unwrap_or(error);
                delivery.fail_outcomes(&error, &self.queue);
            }
        }
    }

    /// Wakes waiting readers in other processes. The call is rate-limited, because it costs about
    /// 5% of an append, and readers that were just woken check again by themselves.
    fn wake_readers(&mut self) {
        if self.woken_at.is_none_or(|woken_at| woken_at.elapsed() >= WAKE_INTERVAL) {
            self.published_page.wake();
            self.woken_at = Some(Instant::now());
        }
    }

    /// Makes the log up to this point visible to readers in all processes.
    pub(super) fn publish(&mut self, reached: LogPoint) {
        self.released = reached;
        self.store_published(false);
        self.shared.publish(self.released.next_position);
    }

    /// Writes the released end of the log to HEAD. A failure is ignored, because it only delays
    /// readers in other processes. The clean-close flag stays set until something is written.
    pub(super) fn store_published(&self, clean: bool) {
        let _ = self.published_page.store(&self.published(clean || self.clean));
    }

    fn published(&self, clean: bool) -> HeadContents {
        let poisoned = self.shared.poisoned().is_some();
        let LogPoint { segment, offset, next_position } = &self.released;
        let durable_upto = self.durable.synced_upto(segment).min(*offset);
        let synced = self.shared.synced().min(*next_position);
        HeadContents {
            store_id: self.shared.store_id,
            boot_id: self.boot_id,
            in_place: Some(true),
            still_mounted: Some(true),
            segment: segment.header.number,
            offset: if poisoned { durable_upto } else { *offset },
            next_position: if poisoned { synced } else { *next_position },
            durable_upto,
            manifest_generation: self.maintenance.manifest_generation(),
            clean,
            poisoned,
            replaced: false,
        }
    }

    /// Records a clean close in HEAD.
    pub(super) fn close(&mut self) {
        self.store_published(true);
        let _ = self.published_page.sync();
        self.published_page.wake();
    }
}
