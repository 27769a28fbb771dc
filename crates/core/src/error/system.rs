//! Names and advice for errors of operating systems.

use std::io;

/// Errors that may be transient: shortages, interruptions, and permissions, directories or volumes
/// that an operator can restore.
pub(super) const TRANSIENT: [&str; 12] = [
    "EACCES",
    "EAGAIN",
    "EBUSY",
    "EINTR",
    "EMFILE",
    "ENFILE",
    "ENOENT",
    "ENOMEM",
    "EPERM",
    "EROFS",
    "ETIMEDOUT",
    "ETXTBSY",
];

/// The name that Linux and Node.js use for a system error.
pub(super) fn errno_name(error: &io::Error) -> String {
    use io::ErrorKind::{
        AlreadyExists, CrossesDevices, DirectoryNotEmpty, ExecutableFileBusy, Interrupted,
        InvalidFilename, InvalidInput, IsADirectory, NotADirectory, NotFound, OutOfMemory,
        PermissionDenied, ReadOnlyFilesystem, ResourceBusy, StaleNetworkFileHandle, TimedOut,
        UnexpectedEof, Unsupported, WouldBlock,
    };
    let number = error.raw_os_error();
    let name = match error.kind() {
        PermissionDenied if cfg!(unix) && number == Some(1) => "EPERM",
        PermissionDenied => "EACCES",
        NotFound => "ENOENT",
        Interrupted => "EINTR",
        WouldBlock => "EAGAIN",
        OutOfMemory => "ENOMEM",
        ResourceBusy => "EBUSY",
        AlreadyExists => "EEXIST",
        CrossesDevices => "EXDEV",
        NotADirectory => "ENOTDIR",
        IsADirectory => "EISDIR",
        InvalidInput => "EINVAL",
        ExecutableFileBusy => "ETXTBSY",
        ReadOnlyFilesystem => "EROFS",
        InvalidFilename => "ENAMETOOLONG",
        DirectoryNotEmpty => "ENOTEMPTY",
        Unsupported => "EOPNOTSUPP",
        StaleNetworkFileHandle => "ESTALE",
        TimedOut => "ETIMEDOUT",
        UnexpectedEof => "EIO",
        // The standard library has no kind for these.
        _ => match (number, cfg!(windows)) {
            (None, _) => "UNKNOWN",
            (Some(5), false) | (Some(23 | 1117), true) => "EIO",
            (Some(9), false) | (Some(6), true) => "EBADF",
            (Some(23), false) => "ENFILE",
            (Some(24), false) | (Some(4), true) => "EMFILE",
            (Some(32 | 33), true) => "EBUSY",
            (Some(40), false) if cfg!(target_os = "linux") => "ELOOP",
            (Some(number), _) => return format!("E{number}"),
        },
    };
    name.to_owned()
}

/// Advice on an error of the operating system whose own message has none.
pub(super) fn advice(errno: &str) -> &'static str {
    match errno {
        "ENOTDIR" => "; a store needs a directory",
        "EMFILE" | "ENFILE" => "; raise the limit of open files",
        _ => "",
    }
}
