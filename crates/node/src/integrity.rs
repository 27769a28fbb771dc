//! Protected stores: their keys, and the MACs of what leaves the engine.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use napi::Result;
use napi::bindgen_prelude::{AsyncTask, Uint8Array};
use napi_derive::napi;
use tetralog_core::{Integrity, KeyRing, keyed_hash};

use crate::opening::NativeOpening;
use crate::store::Out;
use crate::work::Work;

/// The option `integrity`, with its secrets read.
#[napi(object)]
pub struct NativeIntegrity {
    /// 32 bytes each.
    pub keys: Vec<Uint8Array>,
    /// Whether segments from before the protection are accepted.
    pub legacy: bool,
}

/// Converts the option. Malformed keys are an error, and never mean a store without MACs.
pub fn integrity_of(given: Option<NativeIntegrity>) -> Result<Option<Integrity>> {
    given.map(|given| Ok(Integrity::new(ring_of(&given.keys)?, given.legacy))).transpose()
}

fn key_of(key: &[u8]) -> Result<[u8; 32]> {
    key.try_into().map_err(|_| napi::Error::from_reason("a key must have 32 bytes"))
}

fn ring_of(keys: &[Uint8Array]) -> Result<KeyRing> {
    let keys = keys.iter().map(|key| key_of(key)).collect::<Result<Vec<_>>>()?;
    KeyRing::new(&keys).ok_or_else(|| napi::Error::from_reason("a key ring must have a key"))
}

/// Adds MACs to a store that is not open. Returns the position from which on all events have one.
#[napi(catch_unwind)]
pub fn protect(
    path: String,
    keys: Vec<Uint8Array>,
    history: bool,
    opening: &NativeOpening,
) -> Result<AsyncTask<Work<u64, f64>>> {
    let (keys, watched) = (ring_of(&keys)?, opening.watched());
    let protect = move || tetralog_core::protect(path, keys, history, &*watched);
    Ok(Work::start(protect, |from| from as f64))
}

/// The id of a key.
#[napi(catch_unwind)]
pub fn key_id(key: Uint8Array) -> Result<Uint8Array> {
    Ok(ring_of(&[key])?.first().id().to_vec().into())
}

/// Derives a key for one purpose from a key and further bytes.
#[napi(catch_unwind)]
pub fn derive_key(context: String, key: Uint8Array, more: &[u8]) -> Result<Uint8Array> {
    Ok(ring_of(&[key])?.first().derive(&context, more).to_vec().into())
}

/// Fills `out` with the beginning of the keyed BLAKE3 hash of some bytes.
#[napi(catch_unwind)]
pub fn write_mac(key: &[u8], bytes: &[u8], out: Out<'_>) -> Result<()> {
    let mac = keyed_hash(&key_of(key)?, bytes);
    out.iter_mut().zip(mac).for_each(|(byte, own)| *byte = own);
    Ok(())
}
