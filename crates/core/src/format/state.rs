//! The values of the state log, and its directory.

/// The directory of the state log in that of the store.
pub(crate) const DIRECTORY: &str = "state";

/// The part of the store that a value belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateKind {
    /// Values of the application.
    Meta,
    /// Saved states of folds.
    Snapshot,
    /// Checkpoints of consumers.
    Consumer,
    /// Keys that consumers have set aside.
    Waiting,
    /// Rules of retention.
    Retention,
    /// What is known of each read model.
    Model,
    /// A value by which the nodes of a cluster exchange information.
    Node,
}

impl StateKind {
    pub(crate) const ALL: [Self; 7] = [
        Self::Meta,
        Self::Snapshot,
        Self::Consumer,
        Self::Waiting,
        Self::Retention,
        Self::Model,
        Self::Node,
    ];

    /// The kind with a name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Snapshot => "snapshot",
            Self::Consumer => "consumer",
            Self::Waiting => "waiting",
            Self::Retention => "retention",
            Self::Model => "model",
            Self::Node => "node",
        }
    }
}

/// A value to set.
#[derive(Debug, Clone, Copy)]
pub struct StateValue<'a> {
    /// Its kind.
    pub kind: StateKind,
    /// Its name, of any length.
    pub name: &'a str,
    /// The value; `None` removes it.
    pub value: Option<&'a [u8]>,
    /// The position of the newest event that the value is made from. A value is lost with it.
    pub depends_on: Option<u64>,
}
