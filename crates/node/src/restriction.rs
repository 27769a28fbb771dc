//! The restriction of a limited token. It arrives as `limits`, a packed filter.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use napi::Result;
use napi::bindgen_prelude::Uint8Array;
use napi_derive::napi;
use serde_json::json;
use tetralog_core::{Fingerprint, ReadSpec, Restriction};

use crate::convert::to_js;
use crate::store::{NativeStore, appended_json, to_u64};
use crate::work::{AsyncWork, Work};

/// Returns a token's limits, which are a packed filter, in canonical form.
#[napi(catch_unwind)]
pub fn canonical_limits(limits: &[u8]) -> Result<Uint8Array> {
    Ok(Restriction::unpack(limits).map_err(|error| to_js(&error))?.pack().into())
}

/// Whether a token's limits cover an entity.
#[napi(catch_unwind)]
pub fn is_entity_within(limits: &[u8], entity: String) -> Result<bool> {
    Ok(Restriction::unpack(limits).map_err(|error| to_js(&error))?.has_entity(&entity))
}

#[napi]
impl NativeStore {
    /// Like `appended()`, for an append by a limited token. `limits` is the packed filter as the token spells
    /// it.
    #[napi(catch_unwind)]
    pub fn appended_within(
        &self,
        limits: &[u8],
        id: &[u8],
    ) -> AsyncWork<Option<String>, Option<String>> {
        let (store, limits) = (self.engine(), limits.to_vec());
        let id = id.first_chunk().copied().unwrap_or_default();
        let find = move || Ok(store?.appended_within(&limits, &id)?.map(appended_json));
        Work::repeatable(find, |text| text)
    }

    /// Whether a deletion, redaction or undo after the deletion epoch `since` may affect events within these
    /// limits.
    #[napi(catch_unwind)]
    pub fn is_touched_since(&self, limits: &[u8], since: f64) -> AsyncWork<bool, bool> {
        let (store, within) = (self.engine(), Restriction::unpack(limits));
        Work::repeatable(move || store?.is_touched_since(&*within?, to_u64(since)), |is| is)
    }

    /// Returns JSON with a `hash` of the visible events of a packed read, and the number of `intact`
    /// (unredacted) ones.
    #[napi(catch_unwind)]
    pub fn fingerprint(&self, spec: &[u8]) -> AsyncWork<String, String> {
        let (store, spec) = (self.engine(), ReadSpec::decode(spec));
        let find = move || {
            let store = store?;
            let Fingerprint { intact, hash } = store.fingerprint(&store.read(spec?)?)?;
            Ok(json!({ "intact": intact, "hash": hash.to_string() }).to_string())
        };
        Work::repeatable(find, |text| text)
    }
}
