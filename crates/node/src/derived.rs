//! Ids that are derived from the idempotency key of an append.

use napi_derive::napi;

use crate::store::Out;

/// Fills `out` with the ids of the events of an append, 16 bytes each, derived from its idempotency key.
#[napi(catch_unwind)]
pub fn derive_ids(idempotency_key: &[u8], out: Out<'_>) {
    let ids = tetralog_core::derive_ids(idempotency_key, u32::MAX);
    for (place, id) in out.as_chunks_mut::<16>().0.iter_mut().zip(ids) {
        *place = id;
    }
}
