//! The engine's errors. They carry structured data, so that bindings can expose it as fields.
//!
//! [`Error::code`] is the stable contract: the text of a message may change, but a code never does.
//! A retired code is never reused.

mod argument;
mod damage;
mod remedy;
mod system;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) use argument::too_many;
pub use argument::{Argument, EventField, FilterField, Setting};
pub use damage::Damage;
pub(crate) use damage::MANIFEST;
use damage::describe_damage;
pub use remedy::Remedy;
pub(crate) use remedy::{NEWER_WRITER, NO_STORE, ON_NETWORK, OPENED_FOR_READING};
use system::{TRANSIENT, advice, errno_name};

/// The version that an append expects an entity to have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// Any version is fine.
    Any,
    /// The entity has no visible events.
    None,
    /// The entity has no events, and none that have expired. Deleted ones do not count.
    New,
    /// The entity has at least one event.
    Exists,
    /// The newest event of the entity has this version.
    Version(u64),
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("any version"),
            Self::None => f.write_str("no events"),
            Self::New => f.write_str("no events, not even expired ones (expect: -1 allows those)"),
            Self::Exists => f.write_str("at least one event"),
            Self::Version(version) => write!(f, "version {version}"),
        }
    }
}

/// Whether a failed append may have left something in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Written {
    /// Nothing was written.
    No,
    /// Only reopening the store can determine the outcome.
    Unknown,
}

/// The way in which a node and its journal do not fit together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JournalFault {
    /// The store is a node, and was opened as an ordinary one.
    Missing,
    /// An append was refused on another node, whose answer was lost.
    Away,
    /// The log has more than the journal.
    Shortened,
    /// A change does not follow the log, or is damaged.
    Changed,
}

/// The way in which keys and data do not fit together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyFault {
    /// The call needs keys, and has none.
    Missing,
    /// The ring lacks a key.
    Unknown,
    /// Keys were given for data without MACs.
    Unprotected,
    /// The key was destroyed.
    Erased,
}

/// The reason why a call that needs the bucket fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketFault {
    /// Another writer has the bucket's lease.
    Locked,
    /// The bucket has writes that the store lacks.
    Diverged,
    /// It does not answer.
    Unreachable,
    /// It denies the request.
    Refused,
    /// An object is missing or damaged.
    Missing,
    /// The store was opened without it.
    Unconfigured,
}

impl KeyFault {
    /// Its stable name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Unknown => "unknown",
            Self::Unprotected => "unprotected",
            Self::Erased => "erased",
        }
    }
}

/// An error of the engine.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An entity does not have the version that the append expected.
    #[error(
        "entity '{entity}' was expected to have {expected}, but {}; read it and decide again",
        actual.map_or_else(|| "has no events".to_owned(), |version| format!("is at version {version}"))
    )]
    WrongExpectedVersion {
        /// The entity.
        entity: String,
        /// The expected version.
        expected: Expected,
        /// Its newest version, if it has events.
        actual: Option<u64>,
        /// The event whose own expectation failed, if the expectation was not the append's.
        index: Option<u32>,
    },
    /// An event matches the append condition.
    #[error(
        "the append condition {index} fails: the event at position {position} matches it; read and \
         decide again"
    )]
    ConditionFailed {
        /// The first conflicting position.
        position: u64,
        /// Index of the condition in the append.
        index: u32,
    },
    /// Some events of an append are stored already, but not as one earlier append wrote them. Their
    /// entities have events with the same ids.
    #[error(
        "{} of {} events {} stored already{}: their entities have these ids, first that of events[{index}], \
         {} in '{entity}'; nothing was written: append only those that are not, or use new ids for new events",
        stored.iter().filter(|stored| **stored).count(),
        stored.len(),
        if stored.iter().filter(|stored| **stored).count() == 1 { "is" } else { "are" },
        match deleted.iter().filter(|deleted| **deleted).count() {
            0 => String::new(),
            deleted => format!(", {deleted} of them deleted"),
        },
        format_uuid(id)
    )]
    IdConflict {
        /// The entity of the event.
        entity: String,
        /// The first id that is stored.
        id: [u8; 16],
        /// Index of its event in the append.
        index: u32,
        /// For each event of the append, whether its entity has an event with its id.
        stored: Vec<bool>,
        /// For each event of the append, whether readers do not see the stored one any more.
        deleted: Vec<bool>,
    },
    /// The ids of an append are those of an earlier one, but an event has other content.
    #[error(
        "events[{index}] has the id {}, which its entity already has at position {} with another \
         {field}; nothing was written: give each event an id of its own, such as \
         uuidFrom(`${{fact}}:${{key}}`), and repeat an append only with the same payload",
        format_uuid(id),
        position + u64::from(*index)
    )]
    IdReused {
        /// The id of the first event that differs.
        id: [u8; 16],
        /// Index of that event in the append.
        index: u32,
        /// What differs: `fact` or `payload`.
        field: &'static str,
        /// The position of the earlier append.
        position: u64,
        /// The entity and version of each of its events.
        events: Vec<(String, u64)>,
        /// For each of them, whether readers do not see it any more.
        deleted: Vec<bool>,
    },
    /// An argument that is invalid in any state of the store.
    #[error("{argument} {reason}")]
    InvalidArgument {
        /// The argument.
        argument: Argument,
        /// What is wrong with it, and what would be valid.
        reason: String,
    },
    /// An argument is larger than its limit.
    #[error("{argument} has {actual} {unit}, over the limit of {limit} {unit}")]
    LimitExceeded {
        /// The argument.
        argument: Argument,
        /// The unit: bytes, events, tags or entries.
        unit: &'static str,
        /// The limit.
        limit: u64,
        /// The size that was given.
        actual: u64,
    },
    /// A read as of a position, or an append condition after one, that the log has not reached.
    #[error(
        "position {position} is ahead of the log, whose newest event is {}{}",
        head.map_or_else(|| "none".to_owned(), |head| format!("at position {head}")),
        condition.map_or_else(String::new, |nth| format!(
            "; the append condition {nth} is of another log, or this one has lost its end: read again and \
             retry"
        ))
    )]
    PositionAhead {
        /// The position asked for.
        position: u64,
        /// The newest visible position.
        head: Option<u64>,
        /// Index of the append's condition; `None` for a read.
        condition: Option<u32>,
    },
    /// The log does not have the event that a checkpoint names.
    #[error(
        "the log {}: an older backup was restored, the newest events were lost in a crash, or the checkpoint is \
         of another store; rebuild what was derived from the events up to there, or resume from a checkpoint \
         that the log has",
        match head {
            None => format!("is empty, but the checkpoint is at position {position}"),
            Some(head) if head < position => {
                format!("ends at position {head}, but the checkpoint is at position {position}")
            }
            Some(_) => format!("has another event at position {position} than the checkpoint"),
        }
    )]
    CheckpointDiverged {
        /// The position of the checkpoint.
        position: u64,
        /// The newest visible position.
        head: Option<u64>,
    },
    /// The log is damaged.
    #[error("the log is damaged: {}", describe_damage(damage))]
    Corrupt {
        /// The damaged stretches, at least one.
        damage: Vec<Damage>,
    },
    /// The keys do not fit the store.
    #[error("{detail}")]
    Key {
        /// The kind of mismatch.
        reason: KeyFault,
        /// What was found, and what to do.
        detail: String,
    },
    /// A writer has the store open.
    #[error("the store at {} is open {}", path.display(), describe_holder(*pid, *repairing))]
    Locked {
        /// The store's directory.
        path: PathBuf,
        /// The process that holds the lock, if the system reports it.
        pid: Option<u32>,
        /// Whether the store was to be repaired.
        repairing: bool,
    },
    /// The lock file names a writer that the file system's locks do not exclude.
    #[error(
        "the store at {} may be open for writing on the other side of a shared folder, which locks do not cross: \
         close it there. If that process has ended without closing it, delete the store's file LOCK",
        path.display()
    )]
    MayBeLocked {
        /// The store's directory.
        path: PathBuf,
    },
    /// The path does not lead to a store, or to one of a newer format.
    #[error("{}: {reason}", path.display())]
    Format {
        /// The file or directory with the wrong format.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// Too many bytes are waiting for the writer.
    #[error("{pending_bytes} bytes are waiting to be written; wait for earlier appends to settle")]
    Overloaded {
        /// Bytes waiting.
        pending_bytes: u64,
    },
    /// The operating system refused a call.
    #[error("{}: {message} ({errno}){}", path.display(), advice(errno))]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// Symbolic name, like `EACCES`.
        errno: String,
        /// The system's own message.
        message: String,
    },
    /// No space is left on the device.
    #[error(
        "no space left for {}, or a quota or a limit on the size of files is reached; {}",
        path.display(),
        describe_need(*needed)
    )]
    DiskFull {
        /// The file that could not be allocated.
        path: PathBuf,
        /// Free bytes that a repair needs; `None` for everything else.
        needed: Option<u64>,
    },
    /// An earlier write or sync failed, or the writer died. Nothing can be acknowledged any more.
    #[error(
        "an earlier write, sync or step of the writer failed ({reason}); whether this append is in the log is \
         unknown: reopen the store and append again with the same ids"
    )]
    Poisoned {
        /// The first failure.
        reason: String,
    },
    /// The store was opened read-only, or is damaged.
    #[error("the store is read-only: {reason}")]
    ReadOnly {
        /// The cause.
        reason: String,
    },
    /// A value may have been in a state log that is missing, damaged or of another log.
    #[error(
        "the stored value of '{name}' may be lost, because the state log is missing, damaged or newer than \
         the log: set the value again, or reset the consumer"
    )]
    StateLost {
        /// The value's name.
        name: String,
    },
    /// An append names something outside of its restriction.
    #[error("{what} is outside the limits of the token: stay within them, or use another token")]
    Forbidden {
        /// What it is.
        what: String,
    },
    /// A node and its journal do not fit together.
    #[error("{reason}")]
    Journal {
        /// The kind of mismatch.
        fault: JournalFault,
        /// What was found.
        reason: String,
    },
    /// A cold segment cannot be read, or the bucket belongs to another writer or history.
    #[error("{message}")]
    Bucket {
        /// The cause.
        fault: BucketFault,
        /// What has happened, and what to do.
        message: String,
    },
    /// Another node changed the state that a command was prepared on. The caller should prepare it
    /// again.
    #[error("another node has changed what this was decided on")]
    Outdated,
    /// An append was flagged as refused, or its guard does not hold. The sender knows which, and tells
    /// its caller the reason.
    #[error("the append was refused; nothing was written")]
    Refused,
    /// An append was packed under an earlier declaration of personal data. Its sender checks it
    /// again, and resends it.
    #[error("the declaration of personal data has changed; nothing was written")]
    DeclarationChanged,
    /// An error of another node, or of the journal, as the caller has described it.
    #[error("{0}")]
    Relayed(String),
    /// The store is closed.
    #[error("the store is closed")]
    Closed,
    /// The caller cancelled the work.
    #[error("the operation was aborted; nothing was changed")]
    Cancelled,
    /// An index file does not match its checksums. The error never leaves the engine, which builds
    /// the index again.
    #[error("the index {} is damaged and has to be built again", path.display())]
    StaleIndex {
        /// The index's file.
        path: PathBuf,
    },
    /// A step would have to wait on a thread that must not. The error never leaves the engine,
    /// which repeats the step on another thread.
    #[error("the data is not at hand")]
    WouldWait,
    /// A step would have to wait for the bucket, within [`without_fetching`](crate::fs::without_fetching).
    #[error("the data is in the bucket")]
    WouldFetch,
    /// A step of a read has used up its time, at a point from which the next step can go on. The error
    /// never leaves the engine.
    #[error("the read has paused")]
    Paused,
}

/// The result of an engine call.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// The error's stable code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::WrongExpectedVersion { .. } => "ERR_WRONG_EXPECTED_VERSION",
            Self::ConditionFailed { .. } => "ERR_CONDITION_FAILED",
            Self::IdConflict { .. } | Self::IdReused { .. } => "ERR_ID_CONFLICT",
            Self::InvalidArgument { .. } => "ERR_INVALID_ARGUMENT",
            Self::LimitExceeded { .. } => "ERR_LIMIT_EXCEEDED",
            Self::PositionAhead { .. } => "ERR_POSITION_AHEAD",
            Self::CheckpointDiverged { .. } => "ERR_CHECKPOINT_DIVERGED",
            Self::Corrupt { .. } => "ERR_CORRUPT",
            Self::Key { .. } => "ERR_KEY",
            Self::Locked { .. } | Self::MayBeLocked { .. } => "ERR_LOCKED",
            Self::Format { .. } => "ERR_FORMAT",
            Self::Overloaded { .. } => "ERR_OVERLOADED",
            Self::Io { .. }
            | Self::StaleIndex { .. }
            | Self::WouldWait
            | Self::WouldFetch
            | Self::Paused => "ERR_IO",
            Self::DiskFull { .. } => "ERR_DISK_FULL",
            Self::Poisoned { .. } => "ERR_POISONED",
            Self::ReadOnly { .. } => "ERR_READ_ONLY",
            Self::StateLost { .. } => "ERR_STATE_LOST",
            Self::Journal { .. } | Self::Relayed(_) => "ERR_JOURNAL",
            Self::Bucket { .. } => "ERR_BUCKET",
            Self::Forbidden { .. } => "ERR_FORBIDDEN",
            Self::Outdated => "ERR_OUTDATED",
            Self::Refused | Self::DeclarationChanged => "ERR_REFUSED",
            Self::Closed => "ERR_CLOSED",
            Self::Cancelled => "ERR_CANCELLED",
        }
    }

    /// Whether a failed append may have left something in the log.
    pub fn written(&self) -> Written {
        match self {
            Self::Poisoned { .. } => Written::Unknown,
            _ => Written::No,
        }
    }

    /// Whether the same call may succeed later, because the cause is transient or can be fixed
    /// outside the program. After any other error, the program has to read again, reopen the store,
    /// or correct the call.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Locked { .. }
            | Self::MayBeLocked { .. }
            | Self::Overloaded { .. }
            | Self::DiskFull { .. }
            | Self::Bucket { fault: BucketFault::Locked | BucketFault::Unreachable, .. }
            | Self::Journal { fault: JournalFault::Away, .. } => true,
            // The log may grow up to the position that a read asks for. A condition that was made
            // for another log stays wrong.
            Self::PositionAhead { condition, .. } => condition.is_none(),
            // A writer may make the store at any time.
            Self::Format { reason, .. } => reason == NO_STORE,
            Self::Io { errno, .. } => TRANSIENT.contains(&errno.as_str()),
            _ => false,
        }
    }

    /// Converts an I/O error. A full disk becomes [`Error::DiskFull`].
    pub fn io(path: &Path, error: &io::Error) -> Self {
        use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
        // A cold segment passes on the errors of its bucket.
        if let Some(own) = error.get_ref().and_then(|inner| inner.downcast_ref::<Self>()) {
            return own.clone();
        }
        // The device is full, or a quota or a limit on file sizes is reached.
        if matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge) {
            return Self::DiskFull { path: path.to_owned(), needed: None };
        }
        Self::Io { path: path.to_owned(), errno: errno_name(error), message: error.to_string() }
    }

    /// Whether the process or the system has run out of descriptors or memory. Such an error says
    /// nothing about the file.
    pub(crate) fn is_shortage(&self) -> bool {
        let shortages = ["EMFILE", "ENFILE", "ENOMEM"];
        matches!(self, Self::Io { errno, .. } if shortages.contains(&errno.as_str()))
    }

    /// An error of the bucket.
    pub fn bucket(fault: BucketFault, message: impl Into<String>) -> Self {
        Self::Bucket { fault, message: message.into() }
    }

    pub(crate) fn invalid(argument: Argument, reason: impl Into<String>) -> Self {
        Self::InvalidArgument { argument, reason: reason.into() }
    }

    pub(crate) fn key(reason: KeyFault, path: &Path, detail: &str) -> Self {
        Self::Key { reason, detail: format!("{}: {detail}", path.display()) }
    }

    /// The error of a writer or a repair without keys that meets a protected store.
    pub(crate) fn no_keys(directory: &Path) -> Self {
        let detail = "the store is protected: pass its keys to change it; without them it can only be opened for reading";
        Self::key(KeyFault::Missing, directory, detail)
    }

    /// The error of a reader or a repair whose directory does not exist.
    pub(crate) fn no_directory(path: &Path) -> Self {
        Self::Io { path: path.to_owned(), errno: "ENOENT".to_owned(), message: NO_STORE.to_owned() }
    }

    /// The error for an open store whose files were overwritten by a copy.
    pub(crate) fn copied_over(path: &Path) -> Self {
        let message = "another state of the store was copied over it while it was open: close it and open it again";
        Self::Io { path: path.to_owned(), errno: "ESTALE".to_owned(), message: message.to_owned() }
    }

    pub(crate) fn format(path: &Path, reason: impl Into<String>) -> Self {
        Self::Format { path: path.to_owned(), reason: reason.into() }
    }
}

/// Adds the path to an I/O result.
pub(crate) trait AtPath<T> {
    fn at(self, path: &Path) -> Result<T>;
}

impl<T> AtPath<T> for io::Result<T> {
    fn at(self, path: &Path) -> Result<T> {
        self.map_err(|error| Error::io(path, &error))
    }
}

/// Describes who has a store open.
fn describe_holder(pid: Option<u32>, repairing: bool) -> String {
    let holder = match pid {
        _ if pid == Some(std::process::id()) => "in this process already".to_owned(),
        Some(pid) => format!("for writing elsewhere (process {pid})"),
        None => "for writing elsewhere".to_owned(),
    };
    let reason = if repairing { "; a repair needs it closed" } else { "" };
    format!("{holder}{reason}")
}

/// Says what to do about a full disk.
fn describe_need(needed: Option<u64>) -> String {
    match needed {
        None => "make room and try again".to_owned(),
        Some(bytes) => format!(
            "nothing was changed; the repair keeps the old files beside the new ones, and needs {} MiB of free space: make room \
             and repair again",
            bytes.div_ceil(1 << 20)
        ),
    }
}

/// The canonical text form of a UUID.
pub fn format_uuid(id: &[u8; 16]) -> String {
    let number = u128::from_be_bytes(*id);
    let group = |shift: u32, digits: u32| number >> shift & ((1 << (digits * 4)) - 1);
    format!(
        "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        group(96, 8),
        group(80, 4),
        group(64, 4),
        group(48, 4),
        group(0, 12)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Windows has error numbers of its own.
    fn from_errno(unix: i32, windows: i32) -> Error {
        let code = if cfg!(windows) { windows } else { unix };
        Error::io(Path::new("/x"), &io::Error::from_raw_os_error(code))
    }

    #[test]
    fn a_full_disk_asks_for_room_whatever_was_being_written() {
        let message = from_errno(28, 112).to_string();
        assert!(message.ends_with("is reached; make room and try again"), "{message}");
    }

    #[test]
    fn an_error_is_retryable_if_its_cause_passes() {
        let (path, position) = (PathBuf::from("/x"), 5);
        let passing = [
            Error::Locked { path: path.clone(), pid: None, repairing: false },
            Error::Overloaded { pending_bytes: 1 },
            Error::DiskFull { path, needed: None },
            Error::PositionAhead { position, head: None, condition: None },
            from_errno(13, 5),
            from_errno(24, 4),
        ];
        for error in passing {
            assert!(error.is_retryable(), "{error}");
        }
        let lasting = [
            Error::ConditionFailed { position, index: 0 },
            Error::PositionAhead { position, head: None, condition: Some(0) },
            Error::Poisoned { reason: String::new() },
            Error::Closed,
            Error::io(Path::new("/x"), &io::ErrorKind::StaleNetworkFileHandle.into()),
            from_errno(20, 267),
        ];
        for error in lasting {
            assert!(!error.is_retryable(), "{error}");
        }
    }

    #[test]
    fn a_locked_store_is_open_in_this_process_only_if_the_holder_is_this_process() {
        let locked = |pid, repairing| {
            Error::Locked { path: PathBuf::from("/x"), pid, repairing }.to_string()
        };
        let own = Some(std::process::id());
        assert!(locked(own, false).contains("in this process already"));
        assert!(locked(Some(1), false).contains("(process 1)"));
        for pid in [own, Some(1), None] {
            assert!(locked(pid, true).ends_with("a repair needs it closed"));
        }
    }
}
