//! Cuts the power of an ext4 file system. Everything that has not reached the device is lost.

use std::io;
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use rustix::ioctl::{Opcode, Setter, ioctl, opcode};

/// `EXT4_IOC_SHUTDOWN`, which the kernel's headers define as `_IOR('X', 125, __u32)`.
const SHUTDOWN: Opcode = opcode::read::<u32>(b'X', 125);

/// How much the file system still writes before it stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u32)]
pub enum Cut {
    /// Writes everything.
    Flushed = 0,
    /// Writes the journal.
    JournalFlushed = 1,
    /// Writes nothing.
    Hard = 2,
}

/// Stops the file system of a directory. It has to be unmounted before it can be used again.
#[expect(unsafe_code, reason = "an ioctl")]
pub fn shut_down(directory: &Path, cut: Cut) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let directory = rustix::fs::open(directory, flags, Mode::empty())?;
    // SAFETY: the kernel reads a `u32` from the address in the argument, and writes nothing.
    unsafe { ioctl(directory, Setter::<SHUTDOWN, u32>::new(cut as u32)) }?;
    Ok(())
}
