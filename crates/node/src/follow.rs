//! Lets followers (subscriptions, projections and consumers) wait for new events.

use std::sync::Arc;

use napi::Result;
use napi::bindgen_prelude::Either;
use napi_derive::napi;
use tetralog_core::{Error, ReadSpec, WokenFollowers};

use crate::convert::to_js;
use crate::store::NativeStore;
use crate::work::{AsyncWork, Work};

/// Converts the engine's next position to the last position, which is -1 at the start of the log.
fn before(next: u64) -> f64 {
    next as f64 - 1.0
}

/// Encodes the result of `woken_now()`. Usually no follower is woken, and a number is cheaper than an array.
fn numbers(woken: WokenFollowers) -> Either<f64, Vec<f64>> {
    let upto = before(woken.next);
    if woken.ids.is_empty() {
        return Either::A(upto);
    }
    Either::B(std::iter::once(upto).chain(woken.ids.into_iter().map(f64::from)).collect())
}

#[napi]
impl NativeStore {
    /// Returns the newest position without reading the log, or -1 if the log is empty.
    #[napi(catch_unwind)]
    pub fn newest(&self) -> Result<f64> {
        let store = self.engine().map_err(|error| to_js(&error))?;
        Ok(before(store.next_position()))
    }

    /// Catches up with what another process has published, unless that would block. Returns whether the store,
    /// including its deletion epoch and expiry counts, is up to date.
    #[napi(catch_unwind)]
    pub fn catch_up_now(&self) -> bool {
        self.engine().is_ok_and(|store| store.catch_up_now())
    }

    /// Catches up, and returns a number that grows with each change to the log. Returns NaN if it would block.
    #[napi(catch_unwind)]
    pub fn change_count_now(&self) -> f64 {
        let count = self.engine().ok().and_then(|store| store.change_count_now());
        count.map_or(f64::NAN, |count| count as f64)
    }

    /// Releases the files that a writer in another process has replaced. Returns null in a store that writes.
    #[napi(catch_unwind)]
    pub fn release_replaced(&self) -> Option<AsyncWork<(), ()>> {
        let store = self.engine().ok().filter(|store| store.follows())?;
        Some(Work::start(move || store.release_replaced(), |()| ()))
    }

    /// Registers a follower as waiting. Returns the position up to which it has no events, or NaN if it must
    /// read first.
    #[napi(catch_unwind)]
    pub fn wait_for_events(&self, id: u32, spec: &[u8]) -> Result<f64> {
        let wait = || self.followers()?.wait_for_events(id, &ReadSpec::decode(spec)?);
        wait().map(|next| next.map_or(f64::NAN, before)).map_err(|error| to_js(&error))
    }

    /// Returns the number of events that a follower will miss, because retention rules have already hidden
    /// them.
    #[napi(catch_unwind)]
    pub fn missed(&self, spec: &[u8]) -> AsyncWork<u64, f64> {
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

    /// Ends the waits of followers that have new events. Returns the position up to which the other followers
    /// have none. If any were woken, the result is an array of that position and their ids. Returns null if it
    /// would block: call `woken()` then.
    #[napi(catch_unwind)]
    pub fn woken_now(&self) -> Result<Option<Either<f64, Vec<f64>>>> {
        let woken = || self.followers()?.woken_now();
        woken().map(|woken| woken.map(numbers)).map_err(|error| to_js(&error))
    }

    /// The asynchronous form of `woken_now()`.
    #[napi(catch_unwind)]
    pub fn woken(&self) -> AsyncWork<WokenFollowers, Either<f64, Vec<f64>>> {
        let followers = self.followers();
        Work::start(move || followers?.woken()?.ok_or(Error::WouldWait), numbers)
    }

    /// Arranges for `on_outcomes` to be called once, with no outcomes, when another process or thread publishes
    /// events that this object has not seen.
    #[napi(catch_unwind)]
    pub fn watch(&self) -> Result<()> {
        let resources = self.resources()?;
        resources
            .followers
            .watch(Arc::clone(&resources.outcomes) as _)
            .map_err(|error| to_js(&error))
    }
}

/// Throws if a packed read is invalid for any store.
#[napi(catch_unwind)]
pub fn check_read(spec: &[u8]) -> Result<()> {
    ReadSpec::decode(spec).map(drop).map_err(|error| to_js(&error))
}
