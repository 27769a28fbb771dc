//! Compactions.

use napi::Env;
use napi_derive::napi;
use serde_json::json;
use tetralog_core::{Compacted, Compaction};

use crate::opening::NativeOpening;
use crate::store::NativeStore;
use crate::work::{Writing, writing};

/// A [`Compaction`] by its name.
#[napi(string_enum = "lowercase")]
#[derive(Clone, Copy)]
pub enum NativeCompaction {
    All,
    Expired,
    Final,
    Rekey,
}

#[napi]
impl NativeStore {
    /// Removes from the files what readers do not see any more. Returns the result as JSON.
    #[napi(catch_unwind)]
    pub fn compact<'env>(
        &self,
        env: &'env Env,
        what: NativeCompaction,
        deletion_epoch: u32,
        dry_run: bool,
        opening: &NativeOpening,
    ) -> Writing<'env, String, String> {
        let (store, watched) = (self.engine(), opening.watched());
        let what = match what {
            NativeCompaction::All => Compaction::All,
            NativeCompaction::Expired => Compaction::Expired,
            NativeCompaction::Final => Compaction::Final,
            NativeCompaction::Rekey => Compaction::Rekey,
        };
        let compact = move || {
            let Compacted { events, bytes, segments, files_left } =
                store?.compact_up_to(what, deletion_epoch as usize, dry_run, &*watched)?;
            let mut told = json!({ "events": events, "bytes": bytes, "segments": segments });
            if files_left > 0 {
                told["filesLeft"] = files_left.into();
            }
            Ok(told.to_string())
        };
        writing(env, self.is_node(), compact, |text| text)
    }
}
