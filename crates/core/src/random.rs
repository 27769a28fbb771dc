//! Random bytes of the operating system.

use std::time::{SystemTime, UNIX_EPOCH};

/// Fills with unpredictable bytes.
pub(crate) fn fill(bytes: &mut [u8]) {
    if getrandom::fill(bytes).is_err() {
        // The time is the seed while the kernel's generator is not ready: a salt must differ,
        // not be secret.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_nanos() as u64);
        let seed = blake3::hash(&now.to_le_bytes());
        for (byte, random) in bytes.iter_mut().zip(seed.as_bytes().iter().cycle()) {
            *byte = *random;
        }
    }
}

/// Makes a UUID of version 4 from a source of random bytes.
pub(crate) fn uuid(fill: impl FnOnce(&mut [u8])) -> [u8; 16] {
    let mut id = [0; 16];
    fill(&mut id);
    id[6] = id[6] & 0x0f | 0x40;
    id[8] = id[8] & 0x3f | 0x80;
    id
}
