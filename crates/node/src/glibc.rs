//! Functions that Rust's standard library calls, but that glibc has exported only since 2.30 and 2.33. Defining
//! them here lets the addon load with the oldest glibc that Node.js supports.

use std::ffi::{c_char, c_int};

/// Returns the status of an open file.
#[unsafe(no_mangle)]
unsafe extern "C" fn fstat64(file: c_int, status: *mut libc::stat64) -> c_int {
    // SAFETY: the caller meets the contract of the C function, which is that of the system call.
    unsafe { libc::syscall(libc::SYS_fstat, file, status) as c_int }
}

/// Returns the status of a file by its path.
#[unsafe(no_mangle)]
unsafe extern "C" fn stat64(path: *const c_char, status: *mut libc::stat64) -> c_int {
    // SAFETY: as in `fstat64`.
    unsafe { libc::syscall(libc::SYS_newfstatat, libc::AT_FDCWD, path, status, 0) as c_int }
}

/// Returns the id of the current thread.
#[unsafe(no_mangle)]
extern "C" fn gettid() -> libc::pid_t {
    // SAFETY: the call has no arguments and always succeeds.
    unsafe { libc::syscall(libc::SYS_gettid) as libc::pid_t }
}
