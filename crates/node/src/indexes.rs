//! Declared indexes, and the append conditions that no index can decide.

use napi::Result;
use napi_derive::napi;
use serde_json::{Value, json};
use tetralog_core::IndexStatus;

use crate::convert::to_js;
use crate::store::NativeStore;
use crate::work::{AsyncWork, Work};

fn status_json(status: &IndexStatus) -> Value {
    let IndexStatus { definition, next_position, size_bytes, indexed_bytes, missing_bytes } =
        status;
    json!({
        "name": definition.name, "on": definition.on, "facts": definition.facts,
        "position": next_position.cast_signed() - 1, "sizeBytes": size_bytes,
        "indexedBytes": indexed_bytes, "missingBytes": missing_bytes,
    })
}

/// An append condition that indexes alone cannot decide.
#[napi(object)]
pub struct CostlyCondition {
    /// The index of its append in the submission.
    pub append: u32,
    /// Its index among the conditions of that append.
    pub index: u32,
    /// The offset of its first byte in the submission.
    pub start: u32,
    /// The offset after its last byte.
    pub end: u32,
    /// The number of events after the condition's `after` position.
    pub events: f64,
    /// How many times its filters scan all those events.
    pub searches: f64,
}

#[napi]
impl NativeStore {
    /// Loads the definitions of the declared indexes. Returns them as JSON, with the build progress of each.
    #[napi(catch_unwind)]
    pub fn indexes(&self) -> AsyncWork<String, String> {
        let store = self.engine();
        let list =
            move || Ok(store?.indexes()?.iter().map(status_json).collect::<Value>().to_string());
        Work::start(list, |text| text)
    }

    /// Returns the conditions in a submission that indexes alone cannot decide.
    #[napi(catch_unwind)]
    pub fn costly_conditions(&self, submission: &[u8]) -> Result<Vec<CostlyCondition>> {
        let found = self.engine().map_err(|error| to_js(&error))?.costly_conditions(submission);
        let convert = |one: tetralog_core::CostlyCondition| CostlyCondition {
            append: one.append as u32,
            index: one.index as u32,
            start: one.bytes.start as u32,
            end: one.bytes.end as u32,
            events: one.events as f64,
            searches: one.searches as f64,
        };
        Ok(found.into_iter().map(convert).collect())
    }

    /// Resumes building missing index files in the background. If the last attempt failed, this throws its
    /// error once.
    #[napi(catch_unwind)]
    pub fn resume_index_build(&self) -> Result<()> {
        self.engine().and_then(|store| store.resume_index_build()).map_err(|error| to_js(&error))
    }
}
