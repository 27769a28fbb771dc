//! Compactions. Each runs on a thread of the pool.

use napi::bindgen_prelude::AsyncTask;
use napi_derive::napi;
use serde_json::json;
use tetralog_core::{Compacted, Compaction};

use crate::opening::NativeOpening;
use crate::store::NativeStore;
use crate::work::Work;

#[napi]
impl NativeStore {
    /// Removes from the files what readers do not see any more; with `expired` only what rules of
    /// retention have hidden. Returns the result as JSON.
    #[napi(catch_unwind, ts_return_type = "Promise<string>")]
    pub fn compact(
        &self,
        expired: bool,
        dry_run: bool,
        opening: &NativeOpening,
    ) -> AsyncTask<Work<String, String>> {
        let (store, watched) = (self.engine(), opening.watched());
        let what = if expired { Compaction::Expired } else { Compaction::All };
        let compact = move || {
            let Compacted { events, bytes, segments, files_left } =
                store?.compact(what, dry_run, &*watched)?;
            let mut told = json!({ "events": events, "bytes": bytes, "segments": segments });
            if files_left > 0 {
                told["filesLeft"] = files_left.into();
            }
            Ok(told.to_string())
        };
        Work::start(compact, |text| text)
    }
}
