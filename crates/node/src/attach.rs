//! Lets other threads of the process use an open store, each through an object of its own.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use std::sync::{Arc, Weak};

use napi::bindgen_prelude::{BufferSlice, Function};
use napi::{Env, Result};
use napi_derive::napi;
use parking_lot::Mutex;
use tetralog_core::{Host, Store, SystemHost, format_uuid};

use crate::store::{NativeStore, Outcomes, object_of};

/// The stores that can be attached to, with their keys.
static OFFERED: Mutex<Vec<(String, Weak<Store>)>> = Mutex::new(Vec::new());

#[napi]
impl NativeStore {
    /// A key by which other threads attach to the store. It means nothing in other processes.
    #[napi(catch_unwind)]
    pub fn key(&self) -> Result<String> {
        let store = Arc::downgrade(&self.live()?.store);
        let mut offered = OFFERED.lock();
        offered.retain(|(_, other)| other.strong_count() > 0);
        if let Some((key, _)) = offered.iter().find(|(_, other)| other.ptr_eq(&store)) {
            return Ok(key.clone());
        }
        let mut random = [0; 16];
        SystemHost.random(&mut random);
        offered.push((format_uuid(&random), store));
        Ok(format_uuid(&random))
    }

    /// Whether its path still leads to the store's files.
    #[napi(catch_unwind)]
    pub fn is_in_place(&self) -> bool {
        self.engine().is_ok_and(|store| store.is_in_place())
    }

    /// Lets go of the store, and leaves it open for the others.
    #[napi(catch_unwind)]
    pub fn detach(&self) {
        self.take_live();
        self.lender.take_back();
    }
}

/// Makes an object for the store with a key; null if this process has none.
#[napi(catch_unwind)]
pub fn attach(
    env: Env,
    key: String,
    on_outcomes: Function<'_, BufferSlice<'static>, ()>,
) -> Result<Option<NativeStore>> {
    let found = OFFERED.lock().iter().find(|(other, _)| *other == key).map(|(_, it)| it.clone());
    let Some(store) = found.and_then(|store| store.upgrade()) else { return Ok(None) };
    Ok(Some(object_of(store, Outcomes::new(env, &on_outcomes)?)))
}
