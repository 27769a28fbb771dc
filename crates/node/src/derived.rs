//! Ids that are derived from the idempotency key of an append.

use napi::bindgen_prelude::Uint8Array;
use napi_derive::napi;
use tetralog_core::limits::APPEND_MAX_EVENTS;

/// Derives the ids of the events of an append from its idempotency key, 16 bytes each.
#[napi(catch_unwind)]
pub fn derive_ids(idempotency_key: &[u8], count: u32) -> Uint8Array {
    let count = count.min(APPEND_MAX_EVENTS as u32);
    tetralog_core::derive_ids(idempotency_key, count).collect::<Vec<_>>().into_flattened().into()
}
