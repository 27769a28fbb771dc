//! Compaction, and the compression of old segments.

use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use serde_json::json;
use tetralog_core::{Compacted, Compaction, OpenProgress, Progress};

use crate::opening::NativeOpening;
use crate::store::{NativeStore, Outcomes, StoreResources, to_u64};
use crate::work::{WriteTask, on_own_thread, start_write};

/// What a compaction purges.
///
/// - `all`: everything that is hidden or outdated.
/// - `expired`: only what retention rules have hidden.
/// - `final`: only what another node's compaction has made final.
/// - `rekey`: the same as `all`, and it also rewrites the files that use older keys.
/// - `state`: only the outdated values of the state log.
#[napi(string_enum = "lowercase")]
#[derive(Clone, Copy)]
pub enum NativeCompaction {
    All,
    Expired,
    Final,
    Rekey,
    State,
}

/// Cancels work once the store's JavaScript object is gone, as after a worker is terminated. Otherwise the work
/// would keep the store locked.
#[derive(Debug)]
struct WhileInUse(Weak<Outcomes>);

impl Progress for WhileInUse {
    fn progress(&self, _: OpenProgress) -> ControlFlow<()> {
        if self.0.strong_count() > 0 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

#[napi]
impl NativeStore {
    /// Whether `compress_next()` may have work. This makes no system call.
    #[napi(catch_unwind)]
    pub fn has_compression_due(&self, after_bytes: f64) -> bool {
        self.engine().is_ok_and(|store| store.has_compression_due(to_u64(after_bytes)))
    }

    /// Compresses the oldest uncompressed segment that ends at least `after_bytes` before the head. Returns
    /// false if there is none, or if a compaction is running.
    ///
    /// It runs on its own thread, because reads need Node's pool, and an exiting process waits for that pool.
    #[napi(catch_unwind, ts_return_type = "Promise<boolean>")]
    pub fn compress_next<'env>(&self, env: &'env Env, after_bytes: f64) -> Result<Object<'env>> {
        let StoreResources { store, outcomes, .. } = self.resources()?;
        let in_use = WhileInUse(Arc::downgrade(&outcomes));
        let compress = move || store.compress_next(to_u64(after_bytes), &in_use);
        on_own_thread(env, "tetralog-zstd", compress, |was_due| was_due)
    }

    /// Purges hidden data from the files, except for deletions after `deletion_epoch`. Returns the result as
    /// JSON.
    #[napi(catch_unwind)]
    pub fn compact<'env>(
        &self,
        env: &'env Env,
        what: NativeCompaction,
        deletion_epoch: u32,
        dry_run: bool,
        opening: &NativeOpening,
    ) -> WriteTask<'env, String, String> {
        let (store, shared_progress) = (self.engine(), opening.shared_progress());
        let what = match what {
            NativeCompaction::All => Compaction::All,
            NativeCompaction::Expired => Compaction::Expired,
            NativeCompaction::Final => Compaction::Final,
            NativeCompaction::Rekey => Compaction::Rekey,
            NativeCompaction::State => Compaction::State,
        };
        let compact = move || {
            let Compacted { events, bytes, segments, files_left } =
                store?.compact_up_to(what, deletion_epoch as usize, dry_run, &*shared_progress)?;
            let mut report = json!({ "events": events, "bytes": bytes, "segments": segments });
            if files_left > 0 {
                report["filesLeft"] = files_left.into();
            }
            Ok(report.to_string())
        };
        start_write(env, self.is_node() || self.has_cold(), compact, |text| text)
    }
}
