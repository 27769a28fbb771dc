//! Declared indexes.

use napi::Result;
use napi::bindgen_prelude::AsyncTask;
use napi_derive::napi;
use serde_json::{Value, json};
use tetralog_core::IndexStatus;

use crate::convert::to_js;
use crate::store::NativeStore;
use crate::work::Work;

fn status_json(status: &IndexStatus) -> Value {
    let IndexStatus { definition, next_position, size_bytes, indexed_bytes, missing_bytes } =
        status;
    json!({
        "name": definition.name, "on": definition.on, "facts": definition.facts,
        "position": next_position.cast_signed() - 1, "sizeBytes": size_bytes,
        "indexedBytes": indexed_bytes, "missingBytes": missing_bytes,
    })
}

#[napi]
impl NativeStore {
    /// The declared indexes as JSON.
    #[napi(catch_unwind)]
    pub fn indexes(&self) -> AsyncTask<Work<String, String>> {
        let store = self.engine();
        let list =
            move || Ok(store?.indexes()?.iter().map(status_json).collect::<Value>().to_string());
        Work::start(list, |text| text)
    }

    /// Lets missing files be built. Throws once what has ended the last attempt.
    #[napi(catch_unwind)]
    pub fn resume_index_build(&self) -> Result<()> {
        self.engine().and_then(|store| store.resume_index_build()).map_err(|error| to_js(&error))
    }
}
