//! Protected stores: their keys, and MACs for data that leaves the engine.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use napi::Result;
use napi::bindgen_prelude::Uint8Array;
use napi_derive::napi;
use tetralog_core::{Integrity, KeyRing, keyed_hash};

use crate::opening::NativeOpening;
use crate::store::Out;
use crate::work::{AsyncWork, Work};

/// The option `integrity`, after its secrets have been read.
#[napi(object)]
pub struct NativeIntegrity {
    /// 32 bytes each.
    #[napi(ts_type = "readonly [Uint8Array, ...Uint8Array[]]")]
    pub keys: Vec<Uint8Array>,
    /// Whether to accept segments that were written before the store was protected.
    pub legacy: bool,
}

/// Converts the option. Malformed keys are an error, so that they never result in a store without MACs.
pub fn integrity_of(option: Option<NativeIntegrity>) -> Result<Option<Integrity>> {
    option.map(|option| Ok(Integrity::new(ring_of(&option.keys)?, option.legacy))).transpose()
}

fn key_of(key: &[u8]) -> Result<[u8; 32]> {
    key.try_into().map_err(|_| napi::Error::from_reason("a key must have 32 bytes"))
}

fn ring_of(keys: &[Uint8Array]) -> Result<KeyRing> {
    let keys = keys.iter().map(|key| key_of(key)).collect::<Result<Vec<_>>>()?;
    KeyRing::new(&keys).ok_or_else(|| napi::Error::from_reason("a key ring must have a key"))
}

/// Adds MACs to a store that is not open. Returns the position from which every event has one.
#[napi(catch_unwind)]
pub fn protect(
    path: String,
    #[napi(ts_arg_type = "readonly [Uint8Array, ...Uint8Array[]]")] keys: Vec<Uint8Array>,
    history: bool,
    opening: &NativeOpening,
) -> Result<AsyncWork<u64, f64>> {
    let (keys, shared_progress) = (ring_of(&keys)?, opening.shared_progress());
    let protect = move || tetralog_core::protect(path, keys, history, &*shared_progress);
    Ok(Work::start(protect, |from| from as f64))
}

/// Returns the 8 bytes that identify a key.
#[napi(catch_unwind)]
pub fn key_id(key: Uint8Array) -> Result<Uint8Array> {
    Ok(ring_of(&[key])?.first().id().to_vec().into())
}

/// Derives a key for one purpose, with BLAKE3 in derive-key mode over `key` and `more`.
#[napi(catch_unwind)]
pub fn derive_key(context: String, key: Uint8Array, more: &[u8]) -> Result<Uint8Array> {
    Ok(ring_of(&[key])?.first().derive(&context, more).to_vec().into())
}

/// Fills `out` with the first bytes of the keyed BLAKE3 hash of `bytes`. The two must not overlap.
#[napi(catch_unwind)]
pub fn write_mac(key: &[u8], bytes: &[u8], out: Out<'_>) -> Result<()> {
    let mac = keyed_hash(&key_of(key)?, bytes);
    out.iter_mut().zip(mac).for_each(|(byte, own)| *byte = own);
    Ok(())
}
