//! Compactions.

use napi::Env;
use napi_derive::napi;
use serde_json::json;
use tetralog_core::{Compacted, Compaction};

use crate::opening::NativeOpening;
use crate::store::NativeStore;
use crate::work::{Writing, writing};

#[napi]
impl NativeStore {
    /// Removes from the files what readers do not see any more; with `expired` only what rules of
    /// retention have hidden, and with `follows` what another node has made final. Returns the result as JSON.
    #[napi(catch_unwind)]
    pub fn compact<'env>(
        &self,
        env: &'env Env,
        expired: bool,
        dry_run: bool,
        opening: &NativeOpening,
        follows: Option<bool>,
    ) -> Writing<'env, String, String> {
        let (store, watched) = (self.engine(), opening.watched());
        let what = match (expired, follows) {
            (true, _) => Compaction::Expired,
            (_, Some(true)) => Compaction::Final,
            _ => Compaction::All,
        };
        let compact = move || {
            let Compacted { events, bytes, segments, files_left } =
                store?.compact(what, dry_run, &*watched)?;
            let mut told = json!({ "events": events, "bytes": bytes, "segments": segments });
            if files_left > 0 {
                told["filesLeft"] = files_left.into();
            }
            Ok(told.to_string())
        };
        writing(env, self.is_node(), compact, |text| text)
    }
}
