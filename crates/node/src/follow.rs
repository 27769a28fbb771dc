//! Followers that wait for events.

use std::sync::Arc;

use napi::Result;
use napi::bindgen_prelude::{AsyncTask, Either};
use napi_derive::napi;
use tetralog_core::{Error, ReadSpec, Woken};

use crate::convert::to_js;
use crate::store::NativeStore;
use crate::work::Work;

/// Converts the position after an event to that of the event; -1 is the start.
fn before(next: u64) -> f64 {
    next as f64 - 1.0
}

/// The position up to which nothing concerns those who wait, then the numbers of the others. A list
/// costs more than a number, and mostly nobody is woken.
fn numbers(woken: Woken) -> Either<f64, Vec<f64>> {
    let upto = before(woken.next);
    if woken.ids.is_empty() {
        return Either::A(upto);
    }
    Either::B(std::iter::once(upto).chain(woken.ids.into_iter().map(f64::from)).collect())
}

#[napi]
impl NativeStore {
    /// The newest position, without reading the log; -1 for none.
    #[napi(catch_unwind)]
    pub fn newest(&self) -> Result<f64> {
        let store = self.engine().map_err(|error| to_js(&error))?;
        Ok(before(store.next_position()))
    }

    /// Reads what another process has published, if that needs no waiting. Returns whether the store is up to
    /// date.
    #[napi(catch_unwind)]
    pub fn catch_up_now(&self) -> bool {
        self.engine().is_ok_and(|store| store.catch_up_now())
    }

    /// Catches up, and returns a number that grows with each change of the log. NaN if that would have to wait.
    #[napi(catch_unwind)]
    pub fn change_count_now(&self) -> f64 {
        let count = self.engine().ok().and_then(|store| store.change_count_now());
        count.map_or(f64::NAN, |count| count as f64)
    }

    /// Lets go of the files that the writer of another process has replaced.
    #[napi(catch_unwind)]
    pub fn release_replaced(&self) -> Option<AsyncTask<Work<(), ()>>> {
        let store = self.engine().ok().filter(|store| store.follows())?;
        Some(Work::start(move || store.release_replaced(), |()| ()))
    }

    /// Lets a follower wait. Returns the position up to which nothing is there for it; NaN if it
    /// has to read.
    #[napi(catch_unwind)]
    pub fn wait_for_events(&self, id: u32, spec: &[u8]) -> Result<f64> {
        let wait = || self.followers()?.wait_for_events(id, &ReadSpec::decode(spec)?);
        wait().map(|next| next.map_or(f64::NAN, before)).map_err(|error| to_js(&error))
    }

    /// Number of events that a follower will miss, because retention rules hide them already.
    #[napi(catch_unwind)]
    pub fn missed(&self, spec: &[u8]) -> AsyncTask<Work<u64, f64>> {
        let (store, spec) = (self.engine(), ReadSpec::decode(spec));
        Work::repeatable(move || store?.missed(&spec?), |events| events as f64)
    }

    /// Ends a follower's wait.
    #[napi(catch_unwind)]
    pub fn stop_waiting(&self, id: u32) {
        if let Ok(followers) = self.followers() {
            followers.stop_waiting(id);
        }
    }

    /// Ends the waits of followers that have events. Returns the position up to which nothing is
    /// there for the others, and the numbers of the followers; null if another thread has to check.
    #[napi(catch_unwind)]
    pub fn woken_now(&self) -> Result<Option<Either<f64, Vec<f64>>>> {
        let woken = || self.followers()?.woken_now();
        woken().map(|woken| woken.map(numbers)).map_err(|error| to_js(&error))
    }

    /// Like `woken_now`, on a thread that may wait.
    #[napi(catch_unwind)]
    pub fn woken(&self) -> AsyncTask<Work<Woken, Either<f64, Vec<f64>>>> {
        let followers = self.followers();
        Work::start(move || followers?.woken()?.ok_or(Error::WouldWait), numbers)
    }

    /// Calls the outcomes' callback without outcomes, once, when another process or thread has
    /// published more than was read here.
    #[napi(catch_unwind)]
    pub fn watch(&self) -> Result<()> {
        let live = self.live()?;
        live.followers.watch(Arc::clone(&live.outcomes) as _).map_err(|error| to_js(&error))
    }
}

/// Fails if a packed read is one that every store refuses.
#[napi(catch_unwind)]
pub fn check_read(spec: &[u8]) -> Result<()> {
    ReadSpec::decode(spec).map(drop).map_err(|error| to_js(&error))
}
