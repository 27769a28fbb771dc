//! The machine as the engine needs it besides files: time, randomness and the boot id. Injected, so
//! that tests control it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::random;

/// The machine that the engine runs on.
pub trait Host: Send + Sync + std::fmt::Debug {
    /// Nanoseconds since 1970. May go backwards.
    fn unix_ns(&self) -> u64;
    /// Fills with unpredictable bytes.
    fn random(&self, bytes: &mut [u8]);
    /// Differs after every boot of the machine; zeros if unknown.
    fn boot_id(&self) -> [u8; 16];
}

/// Makes a UUID of version 4.
pub(crate) fn random_uuid(host: &dyn Host) -> [u8; 16] {
    random::uuid(|bytes| host.random(bytes))
}

/// The real machine.
#[derive(Debug, Default, Clone, Copy)]
pub struct SystemHost;

impl Host for SystemHost {
    fn unix_ns(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_nanos() as u64)
    }

    fn random(&self, bytes: &mut [u8]) {
        random::fill(bytes);
    }

    fn boot_id(&self) -> [u8; 16] {
        // The id cannot change: no process outlives a boot.
        static BOOT_ID: OnceLock<[u8; 16]> = OnceLock::new();
        *BOOT_ID.get_or_init(read_boot_id)
    }
}

/// The real machine, but with a clock that is frozen until it is set. For tests of programs.
#[derive(Debug, Default)]
pub struct ManualHost {
    unix_ns: AtomicU64,
}

impl ManualHost {
    /// Sets the time, in nanoseconds since 1970.
    pub fn set(&self, unix_ns: u64) {
        self.unix_ns.store(unix_ns, Ordering::Relaxed);
    }
}

impl Host for ManualHost {
    fn unix_ns(&self) -> u64 {
        self.unix_ns.load(Ordering::Relaxed)
    }

    fn random(&self, bytes: &mut [u8]) {
        SystemHost.random(bytes);
    }

    fn boot_id(&self) -> [u8; 16] {
        SystemHost.boot_id()
    }
}

fn read_boot_id() -> [u8; 16] {
    let Some(text) = crate::fs::boot().filter(|text| !text.is_empty()) else { return [0; 16] };
    let hash = blake3::hash(&text);
    hash.as_bytes().first_chunk().copied().unwrap_or_default()
}
