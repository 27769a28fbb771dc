//! The kinds of values in the state log, and the name of its directory.

/// The state log's directory, relative to the store's.
pub(crate) const DIRECTORY: &str = "state";

/// The part of the store that a value belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateKind {
    /// Values of the application.
    Meta,
    /// Snapshots of folds.
    Snapshot,
    /// Checkpoints of consumers.
    Consumer,
    /// Keys whose events a consumer has set aside to handle later.
    Waiting,
    /// Retention rules.
    Retention,
    /// The status of each projection.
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

    /// Looks up a kind by its stored name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// The name under which the kind is stored.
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
    /// The position of the newest event that the value was derived from. If that event is lost, so is the value.
    pub depends_on: Option<u64>,
}
