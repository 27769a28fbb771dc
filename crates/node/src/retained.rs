//! Reports to V8 what the sources of a store keep alive.
//!
//! A source keeps its store's files open, or the whole log of a store in memory, but V8 sees only a small
//! object. The report makes V8 collect the sources of closed stores before many accumulate. Every 64 MiB
//! cause a full collection, which takes longer than a whole test with a small store in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use napi::{Env, Result};
use tetralog_core::Store;

/// The bytes that are reported for open files.
const FILES_BYTES: i64 = 16 << 20;

/// The bytes that are reported for a source. The sources of a store in memory share them, with each other and
/// with the store's object.
#[derive(Debug, Default, Clone)]
pub struct Retained(Arc<AtomicI64>);

impl Retained {
    /// Returns the report for a new source of the store that this belongs to.
    pub fn for_source(&self, env: Env, store: &Store) -> Result<Self> {
        let own = if store.bytes_in_memory().is_some() { self.clone() } else { Self::default() };
        own.report(env, store).map(|()| own)
    }

    /// Adds what a store in memory has grown by since its sources were made. Call it when the store closes.
    pub fn update(&self, env: Env, store: &Store) -> Result<()> {
        if Arc::strong_count(&self.0) > 1 { self.report(env, store) } else { Ok(()) }
    }

    fn report(&self, env: Env, store: &Store) -> Result<()> {
        // The simulation opens hundreds of stores a minute, and starts its own collections.
        #[cfg(feature = "faults")]
        if crate::simulation::is_on() {
            return Ok(());
        }
        self.set(env, store.bytes_in_memory().map_or(FILES_BYTES, u64::cast_signed))
    }

    /// Withdraws the report, unless this is one of several sources.
    pub fn release(self, env: Env) -> Result<()> {
        // The other clone may be that of the store's object.
        if Arc::strong_count(&self.0) > 2 { Ok(()) } else { self.set(env, 0) }
    }

    fn set(&self, env: Env, bytes: i64) -> Result<()> {
        env.adjust_external_memory(bytes - self.0.swap(bytes, Ordering::Relaxed)).map(|_| ())
    }
}
