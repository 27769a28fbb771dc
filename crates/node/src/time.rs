//! The manual time of in-memory stores, for tests.

use std::sync::Arc;

use napi_derive::napi;
use tetralog_core::{Host, ManualHost};

use crate::store::to_u64;

/// The time of in-memory stores in a test. It stands still until it is set.
#[napi]
#[derive(Debug, Default)]
pub struct NativeTime {
    host: Arc<ManualHost>,
}

#[napi]
impl NativeTime {
    #[napi(catch_unwind, constructor)]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the time, in milliseconds since 1970.
    #[napi(catch_unwind)]
    pub fn set(&self, ms: f64) {
        // Microseconds are exact as doubles, nanoseconds are not.
        self.host.set(to_u64(ms * 1e3) * 1000);
    }
}

impl NativeTime {
    pub fn host(&self) -> Arc<dyn Host> {
        Arc::<ManualHost>::clone(&self.host)
    }
}
