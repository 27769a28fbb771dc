//! Compactions, and the compression of old segments.

use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use serde_json::json;
use tetralog_core::{Compacted, Compaction, OpenProgress, Progress};

use crate::opening::NativeOpening;
use crate::store::{Live, NativeStore, Outcomes, to_u64};
use crate::work::{Writing, promised, spawn, writing};

/// A [`Compaction`] by its name.
#[napi(string_enum = "lowercase")]
#[derive(Clone, Copy)]
pub enum NativeCompaction {
    All,
    Expired,
    Final,
    Rekey,
}

/// Cancels work when the store's object is gone, as after a worker was terminated. Otherwise it would keep the lock.
#[derive(Debug)]
struct WhileInUse(Weak<Outcomes>);

impl Progress for WhileInUse {
    fn progress(&self, _: OpenProgress) -> ControlFlow<()> {
        if self.0.strong_count() > 0 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

#[napi]
impl NativeStore {
    /// Whether `compress_next` may have work. Makes no system call.
    #[napi(catch_unwind)]
    pub fn has_compression_due(&self, after_bytes: f64) -> bool {
        self.engine().is_ok_and(|store| store.has_compression_due(to_u64(after_bytes)))
    }

    /// Compresses one segment, and resolves to whether there was one. It has a thread of its own, because reads
    /// need the pool, and a process that exits waits for the pool's threads.
    #[napi(catch_unwind)]
    pub fn compress_next<'env>(&self, env: &'env Env, after_bytes: f64) -> Result<Object<'env>> {
        let Live { store, outcomes, .. } = self.live()?;
        let in_use = WhileInUse(Arc::downgrade(&outcomes));
        let compress = move || store.compress_next(to_u64(after_bytes), &in_use);
        let (job, promise) = promised(env, compress, |was_due| was_due)?;
        spawn("tetralog-zstd", job).map(|()| promise)
    }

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
        writing(env, self.is_node() || self.has_cold(), compact, |text| text)
    }
}
