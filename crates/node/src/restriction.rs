//! The limits of a token, which arrive as a packed filter.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use napi::Result;
use napi::bindgen_prelude::{AsyncTask, Uint8Array};
use napi_derive::napi;
use serde_json::json;
use tetralog_core::{Fingerprint, ReadSpec, Restriction};

use crate::convert::to_js;
use crate::store::{NativeStore, appended_json, to_u64};
use crate::work::Work;

/// The same limits in their canonical form.
#[napi(catch_unwind)]
pub fn canonical_limits(limits: &[u8]) -> Result<Uint8Array> {
    Ok(Restriction::unpack(limits).map_err(|error| to_js(&error))?.pack().into())
}

/// Whether an entity is within some limits.
#[napi(catch_unwind)]
pub fn is_entity_within(limits: &[u8], entity: String) -> Result<bool> {
    Ok(Restriction::unpack(limits).map_err(|error| to_js(&error))?.has_entity(&entity))
}

#[napi]
impl NativeStore {
    /// Like `appended`, for an append that had these limits.
    #[napi(catch_unwind)]
    pub fn appended_within(
        &self,
        limits: &[u8],
        id: &[u8],
    ) -> AsyncTask<Work<Option<String>, Option<String>>> {
        let (store, limits) = (self.engine(), limits.to_vec());
        let id = id.first_chunk().copied().unwrap_or_default();
        let find = move || Ok(store?.appended_within(&limits, &id)?.map(appended_json));
        Work::repeatable(find, |text| text)
    }

    /// Whether a deletion after this deletion epoch may concern events within some limits.
    #[napi(catch_unwind)]
    pub fn is_touched_since(&self, limits: &[u8], since: f64) -> AsyncTask<Work<bool, bool>> {
        let (store, within) = (self.engine(), Restriction::unpack(limits));
        Work::repeatable(move || store?.is_touched_since(&*within?, to_u64(since)), |is| is)
    }

    /// The fingerprint of a packed read, as JSON.
    #[napi(catch_unwind)]
    pub fn fingerprint(&self, spec: &[u8]) -> AsyncTask<Work<String, String>> {
        let (store, spec) = (self.engine(), ReadSpec::decode(spec));
        let find = move || {
            let store = store?;
            let Fingerprint { intact, hash } = store.fingerprint(&store.read(spec?)?)?;
            Ok(json!({ "intact": intact, "hash": hash.to_string() }).to_string())
        };
        Work::repeatable(find, |text| text)
    }
}
