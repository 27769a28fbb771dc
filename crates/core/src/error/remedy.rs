//! Suggested remedies for errors, as data. Each binding words them in terms of its own API.

use super::{Error, JournalFault, MANIFEST};

/// The reason of errors for a path without a store, if the caller does not create one.
pub(crate) const NO_STORE: &str = "there is no Tetralog store here";
/// The reason of refused appends to a store that was opened for reading.
pub(crate) const OPENED_FOR_READING: &str = "it was opened for reading only";
/// The reason for refusing to write to a store with unknown read-compatible features.
pub(crate) const NEWER_WRITER: &str = "it has features of a newer version";
/// The beginning of the reason for refusing a directory on another machine.
pub(crate) const ON_NETWORK: &str = "it is on a network file system";

/// A different way of calling the engine that avoids an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// Open the store for writing.
    OpenForWriting,
    /// Correct the path, or let the opening make a store.
    FindOrCreate,
    /// Use the store that this process has open, or open it for reading.
    ShareOrRead,
    /// Wait for the other writer, or open the store for reading.
    WaitOrRead,
    /// Open the store for reading, or with a newer version.
    ReadOrUpgrade,
    /// Use a local disk, or allow network file systems.
    AllowNetwork,
    /// Repair the store.
    Repair,
    /// Open the store with its journal or for reading, or let it leave its cluster.
    JoinOrLeave,
}

impl Error {
    /// The remedy for the error, if the message alone does not explain it.
    pub fn remedy(&self) -> Option<Remedy> {
        match self {
            Self::Locked { repairing: true, .. } => None,
            Self::Locked { pid, .. } if *pid == Some(std::process::id()) => {
                Some(Remedy::ShareOrRead)
            }
            Self::Locked { .. } => Some(Remedy::WaitOrRead),
            Self::ReadOnly { reason } if reason == OPENED_FOR_READING => {
                Some(Remedy::OpenForWriting)
            }
            Self::Format { reason, .. } if reason == NEWER_WRITER => Some(Remedy::ReadOrUpgrade),
            Self::Format { reason: text, .. } | Self::Io { message: text, .. } => match text {
                _ if text == NO_STORE => Some(Remedy::FindOrCreate),
                _ if text.starts_with(ON_NETWORK) => Some(Remedy::AllowNetwork),
                _ => None,
            },
            Self::Journal { fault: JournalFault::Missing, .. } => Some(Remedy::JoinOrLeave),
            Self::Corrupt { damage } if damage.iter().any(|one| one.segment == MANIFEST) => {
                Some(Remedy::Repair)
            }
            _ => None,
        }
    }
}
