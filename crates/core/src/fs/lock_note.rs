//! The note in a lock file. Its three lines have the holder's process id, a random token, and the
//! reach of its lock. They have fixed lengths, so that a note overwrites the previous one.
//!
//! The reach is blank on a file system whose locks exclude every user of the files. Elsewhere, as
//! on FUSE, it identifies the boot and the mount. Getting the lock proves that the previous holder
//! has ended only if both have the same reach.

use std::fs;

use super::holder_line;
use super::system::{self, Identity};

/// The length of the token and of the reach.
const WORD: usize = 16;

/// The note of the holder `pid`, or the blank one of a lock that nobody holds.
pub(super) fn new(file: &fs::File, pid: Option<u32>) -> String {
    // Processes in different containers may have the same id.
    let (token, reach) = pid.map_or_default(|_| (random_word(), reach_of(file)));
    format!("{}{token:<WORD$}\n{reach:<WORD$}\n", holder_line(pid))
}

/// Whether a note names a holder that the lock on this file does not exclude.
pub(super) fn is_out_of_reach(file: &fs::File, note: &str) -> bool {
    let mut lines = note.lines().skip(1).map(str::trim);
    let (token, reach) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    let is_word =
        |text: &str| text.len() == WORD && text.bytes().all(|one| one.is_ascii_hexdigit());
    is_word(token) && (reach.is_empty() || is_word(reach)) && reach != reach_of(file)
}

fn reach_of(file: &fs::File) -> String {
    if !system::has_local_locks(file) {
        return String::new();
    }
    // A device number is reused only after its mount has gone, and with it every holder.
    let (Some(mut boot), Ok(Identity(device, _))) = (system::boot(), Identity::of(file)) else {
        return random_word();
    };
    boot.extend(device.to_le_bytes());
    blake3::hash(&boot).to_hex().chars().take(WORD).collect()
}

fn random_word() -> String {
    let mut bytes = [0; 8];
    crate::random::fill(&mut bytes);
    format!("{:016x}", u64::from_le_bytes(bytes))
}
