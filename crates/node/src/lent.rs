//! Parts of a store that objects of JavaScript hold, such as reads. They keep its files open, and V8
//! collects such objects when it likes. So the store takes them back when it closes.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tetralog_core::{Error, Result};

/// A part that can be taken back.
pub struct Lent<T>(Arc<Mutex<Option<Arc<T>>>>);

impl<T> Lent<T> {
    /// The part. Fails if it was taken back.
    pub fn get(&self) -> Result<Arc<T>> {
        self.0.lock().clone().ok_or(Error::Closed)
    }

    pub fn take(&self) -> Option<Arc<T>> {
        self.0.lock().take()
    }
}

trait TakeBack: Send + Sync {
    fn take_back(&self);
}

impl<T: Send + Sync> TakeBack for Mutex<Option<Arc<T>>> {
    fn take_back(&self) {
        self.lock().take();
    }
}

/// The parts that a store has lent.
#[derive(Default, Clone)]
pub struct Lender(Arc<Mutex<Vec<Weak<dyn TakeBack>>>>);

impl Lender {
    pub fn lend<T: Send + Sync + 'static>(&self, part: T) -> Lent<T> {
        let slot = Arc::new(Mutex::new(Some(Arc::new(part))));
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(|slot| slot.strong_count() > 0);
            let kept = all.len();
            all.reserve(kept);
        }
        all.push(Arc::downgrade(&slot) as _);
        Lent(slot)
    }

    pub fn take_back(&self) {
        let all = std::mem::take(&mut *self.0.lock());
        all.iter().filter_map(Weak::upgrade).for_each(|slot| slot.take_back());
    }
}
