//! Engine resources that JavaScript objects hold, such as reads. They keep the store's files open, and V8 may
//! not collect those objects for a long time. So the store revokes them when it closes.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tetralog_core::{Error, Result};

/// A resource that its [`Revoker`] can drop at any time.
pub struct Revocable<T>(Arc<Mutex<Option<Arc<T>>>>);

impl<T> Revocable<T> {
    /// Returns the resource, or fails if it was revoked or taken.
    pub fn get(&self) -> Result<Arc<T>> {
        self.0.lock().clone().ok_or(Error::Closed)
    }

    pub fn take(&self) -> Option<Arc<T>> {
        self.0.lock().take()
    }
}

trait Revoke: Send + Sync {
    fn revoke(&self);
}

impl<T: Send + Sync> Revoke for Mutex<Option<Arc<T>>> {
    fn revoke(&self) {
        self.lock().take();
    }
}

/// Tracks the resources that a store has handed out.
#[derive(Default, Clone)]
pub struct Revoker(Arc<Mutex<Vec<Weak<dyn Revoke>>>>);

impl Revoker {
    pub fn register<T: Send + Sync + 'static>(&self, part: T) -> Revocable<T> {
        let slot = Arc::new(Mutex::new(Some(Arc::new(part))));
        let mut all = self.0.lock();
        // Dead entries are removed only when the vector is full, which keeps the amortised cost constant.
        if all.len() == all.capacity() {
            all.retain(|slot| slot.strong_count() > 0);
            let kept = all.len();
            all.reserve(kept);
        }
        all.push(Arc::downgrade(&slot) as _);
        Revocable(slot)
    }

    pub fn revoke_all(&self) {
        let all = std::mem::take(&mut *self.0.lock());
        all.iter().filter_map(Weak::upgrade).for_each(|slot| slot.revoke());
    }
}
