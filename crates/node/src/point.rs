//! Point reads on the JavaScript thread.
//!
//! They are plain functions that take a store's handle, because napi needs nearly as long to unwrap the
//! receiver of a method as the read itself takes.
#![expect(unsafe_code, reason = "arguments and results go through Node-API directly")]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use napi::bindgen_prelude::Object;
use napi::{Env, Result, sys};
use napi_derive::napi;
use tetralog_core::limits::ENTITY_MAX_BYTES;
use tetralog_core::{Error, PutResult, Store};

use crate::convert::to_js;
use crate::direct::{self, bytes_from, number_of};
use crate::store::{WOULD_WAIT, to_u64};

static HANDLES: AtomicU32 = AtomicU32::new(0);

thread_local! {
    /// The open stores of this thread, by handle. Each thread has one JavaScript environment.
    static OPEN: RefCell<BTreeMap<u32, Arc<Store>>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns a handle for an open store.
pub fn register(store: &Arc<Store>) -> u32 {
    let handle = HANDLES.fetch_add(1, Ordering::Relaxed);
    OPEN.with_borrow_mut(|open| open.insert(handle, Arc::clone(store)));
    handle
}

/// Removes a store. While the thread is ending, the table may already be gone.
pub fn unregister(handle: u32) {
    let _ = OPEN.try_with(|open| open.borrow_mut().remove(&handle));
}

/// Returns the functions by name. Each takes the handle of a store, a slab, an offset in it and a
/// number, and returns a number.
#[napi(
    catch_unwind,
    ts_return_type = "{ \
        latestNow(store: number, slab: Uint8Array, at: number, length: number): number; \
        eventNow(store: number, slab: Uint8Array, at: number, position: number): number; \
        versionNow(store: number, slab: Uint8Array, at: number, length: number): number \
    }"
)]
/// Returns the functions for point reads, which never block. Each takes a store's `handle`. To pass an entity,
/// write its name to `slab` at the offset `at`, and pass its `length` in bytes.
///
/// `latest_now()` and `event_now()` write the event to the slab from `at` on. They return the offset of its
/// row, 0 if there is no such event, or -n if the slab needs room for n bytes. `version_now()` returns the
/// entity's newest version, or -1 if it has none.
///
/// If the read would block, the first two return -1 and `version_now()` returns NaN. Then call the store's
/// `latest_async()`, `event_async()` or `version_async()`.
pub fn point_reads(env: &Env) -> Result<Object<'_>> {
    direct::functions(
        env,
        &[("latestNow", latest_now), ("eventNow", event_now), ("versionNow", version_now)],
    )
}

unsafe extern "C" fn latest_now(
    env: sys::napi_env,
    info: sys::napi_callback_info,
) -> sys::napi_value {
    run_read(env, info, |Call { store, slab, at, number }| {
        let name = Name::take(slab, number);
        let put = store.without_waiting(|store| store.put_latest(name.text()?, slab, at))?;
        Ok(encode_put(put))
    })
}

unsafe extern "C" fn event_now(
    env: sys::napi_env,
    info: sys::napi_callback_info,
) -> sys::napi_value {
    run_read(env, info, |Call { store, slab, at, number }| {
        let put = store.without_waiting(|store| store.put_event(to_u64(number), slab, at))?;
        Ok(encode_put(put))
    })
}

unsafe extern "C" fn version_now(
    env: sys::napi_env,
    info: sys::napi_callback_info,
) -> sys::napi_value {
    run_read(env, info, |Call { store, slab, number, .. }| {
        let name = Name::take(slab, number);
        let version = store.without_waiting(|store| store.version(name.text()?))?;
        Ok(version.map_or(f64::NAN, |version| version.map_or(-1.0, |version| version as f64)))
    })
}

fn encode_put(put: Option<PutResult>) -> f64 {
    match put {
        None => WOULD_WAIT.into(),
        Some(PutResult::Nothing) => 0.0,
        Some(PutResult::Row(row)) => row as f64,
        Some(PutResult::NoRoom(bytes)) => -(bytes as f64),
    }
}

/// The name of an entity, copied from the slab before the event overwrites it.
struct Name {
    bytes: [u8; ENTITY_MAX_BYTES],
    /// `None` if the length exceeds the slab or the limit for names.
    length: Option<usize>,
}

impl Name {
    fn take(slab: &[u8], length: f64) -> Self {
        let length = to_u64(length) as usize;
        let mut bytes = [0; ENTITY_MAX_BYTES];
        let pair = slab.get(..length).zip(bytes.get_mut(..length));
        let length = pair.map(|(source, name)| {
            name.copy_from_slice(source);
            length
        });
        Self { bytes, length }
    }

    /// Returns the name. An invalid one fails with `WouldWait`, so that the caller falls back to the
    /// asynchronous read, which reports the real error.
    fn text(&self) -> tetralog_core::Result<&str> {
        let name = self.length.and_then(|length| self.bytes.get(..length));
        name.and_then(|name| str::from_utf8(name).ok()).ok_or(Error::WouldWait)
    }
}

/// The arguments of a call.
struct Call<'a> {
    store: &'a Store,
    /// The slab from the offset on.
    slab: &'a mut [u8],
    at: usize,
    number: f64,
}

/// Runs a read with the arguments of a call. The call returns the result, or throws the error.
fn run_read(
    env: sys::napi_env,
    info: sys::napi_callback_info,
    read: impl FnOnce(Call<'_>) -> tetralog_core::Result<f64>,
) -> sys::napi_value {
    direct::call(env, info, |[handle, slab, at, number]| {
        let handle = to_u64(number_of(env, handle)?) as u32;
        let (at, number) = (to_u64(number_of(env, at)?) as usize, number_of(env, number)?);
        OPEN.with_borrow(|open| {
            let store = open.get(&handle).ok_or_else(|| to_js(&Error::Closed))?;
            // SAFETY: no JavaScript runs until the read has ended, and nothing else refers to the
            // bytes from the offset on.
            let slab = unsafe { bytes_from(env, slab, at)? };
            read(Call { store, slab, at, number }).map_err(|error| to_js(&error))
        })
    })
}
