//! A bucket in memory, which counts requests and can fail them.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tetralog_core::fs::{ObjectStore, Reply};
use tetralog_core::{BucketFault, Error, Result, Store, StoreOptions};

#[derive(Debug, Default)]
pub(crate) struct Objects {
    pub(crate) by_key: Mutex<HashMap<String, Vec<u8>>>,
    requests: AtomicU64,
    /// The numbers of the requests that fail.
    pub(crate) failing: Mutex<Range<u64>>,
    /// While this is set, requests get no answer.
    pub(crate) unanswered: Mutex<Option<Vec<Reply>>>,
}

impl ObjectStore for Objects {
    fn get(&self, key: &str, range: Range<u64>, reply: Reply) {
        let number = self.requests.fetch_add(1, Ordering::SeqCst);
        if let Some(replies) = &mut *self.unanswered.lock() {
            return replies.push(reply);
        }
        if self.failing.lock().contains(&number) {
            return reply.send(Err(Error::bucket(BucketFault::Unreachable, "down")));
        }
        let by_key = self.by_key.lock();
        let object = by_key.get(key).ok_or_else(|| Error::bucket(BucketFault::Missing, "gone"));
        reply.send(
            object.map(|bytes| {
                bytes.get(range.start as usize..range.end as usize).unwrap_or_default()
            }),
        );
    }
}

impl Objects {
    pub(crate) fn requests(&self) -> u64 {
        self.requests.load(Ordering::SeqCst)
    }

    pub(crate) fn with(self: &Arc<Self>, options: StoreOptions) -> StoreOptions {
        StoreOptions { objects: Some(Arc::clone(self) as _), ..options }
    }

    /// Makes the sealed segments cold that have their indexes. Returns their number.
    pub(crate) fn offload_all(&self, store: &Store) -> Result<usize> {
        if !store.has_offloading_due(0)? {
            return Ok(0);
        }
        let pin = store.pin()?;
        let due = pin.due_for_offloading(0)?;
        for name in &due {
            let object = pin.read(name, 0, u64::MAX)?.bytes;
            let key = format!("{}/{name}", self.by_key.lock().len());
            self.by_key.lock().insert(key.clone(), object.clone());
            pin.offload(name, &pin.cold_file(name, &key, object)?.bytes)?;
        }
        Ok(due.len())
    }
}
