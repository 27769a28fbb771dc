//! Spin-waiting for very short delays, because waking a sleeping thread takes longer than many
//! appends do. A spinning thread yields to other threads. If those keep the processor busy,
//! spinning is suspended.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A yield that takes this long shows that other threads need the processor.
const LONG: Duration = Duration::from_millis(1);
/// How long spinning is suspended after such a yield.
const REST: Duration = Duration::from_millis(100);

/// When spinning may resume, in nanoseconds since the first yield.
static RESTING_UNTIL: AtomicU64 = AtomicU64::new(0);

/// Yields to other threads, and returns whether to keep spinning. If not, the caller should sleep:
/// on a busy processor a yielding thread waits milliseconds for its next turn, whereas a sleeping
/// thread runs as soon as it is woken.
pub(super) fn yield_once() -> bool {
    static START: OnceLock<Instant> = OnceLock::new();
    let start = *START.get_or_init(Instant::now);
    let before = start.elapsed();
    if before.as_nanos() < u128::from(RESTING_UNTIL.load(Ordering::Relaxed)) {
        return false;
    }
    std::thread::yield_now();
    let after = start.elapsed();
    let is_free = after.saturating_sub(before) < LONG;
    if !is_free {
        RESTING_UNTIL.store(after.saturating_add(REST).as_nanos() as u64, Ordering::Relaxed);
    }
    is_free
}
