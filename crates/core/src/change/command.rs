//! Commands: requests to set values or to write a tombstone. A command is prepared on this node's copy
//! before it is replicated, so it carries preconditions, and is refused if another node has changed what it
//! depends on.

use crate::format::state::{StateKind, StateValue};
use crate::format::tombstone::Tombstone;

/// The size of a value in the log, apart from its content and the two copies of its name.
const VALUE_OVERHEAD: usize = 256;

/// The state of a node's store when a command was prepared. It must be unchanged when the command
/// is proposed.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Precondition {
    /// Number of tombstones.
    pub(crate) tombstone_count: u64,
    /// Number of value changes that affect what may be expired or restored; `None` skips this
    /// check.
    pub(crate) changes: Option<u64>,
}

/// Fences a command: a value that must still be as it was read. `None` represents no value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FencingToken {
    /// Its kind.
    pub kind: StateKind,
    /// Its name.
    pub name: String,
    /// Its content.
    pub value: Option<Vec<u8>>,
}

/// A value that waits to be replicated.
#[derive(Debug)]
pub(crate) struct OwnedValue {
    kind: StateKind,
    name: String,
    value: Option<Vec<u8>>,
    depends_on: Option<u64>,
}

impl OwnedValue {
    pub(crate) fn of(one: &StateValue<'_>) -> Self {
        let (name, value) = (one.name.to_owned(), one.value.map(<[u8]>::to_vec));
        Self { kind: one.kind, name, value, depends_on: one.depends_on }
    }

    pub(crate) fn borrowed(&self) -> StateValue<'_> {
        let Self { kind, depends_on, .. } = *self;
        StateValue { kind, name: &self.name, value: self.value.as_deref(), depends_on }
    }
}

/// An upper bound on the size of `values` in the state log.
pub(crate) fn bytes_of<'a>(values: impl IntoIterator<Item = StateValue<'a>>) -> usize {
    let bytes = |one: StateValue<'_>| 3 * one.name.len() + one.value.map_or(0, <[u8]>::len);
    values.into_iter().map(|one| VALUE_OVERHEAD + bytes(one)).sum()
}

/// A request that waits to be replicated.
#[derive(Debug)]
pub(crate) enum Command {
    /// Values that are set together.
    Values {
        values: Vec<OwnedValue>,
        fencing_tokens: Vec<FencingToken>,
        precondition: Option<Precondition>,
    },
    /// A tombstone, with the packed append of the same commit.
    Delete {
        tombstone: Tombstone,
        append: Vec<u8>,
        fencing_tokens: Vec<FencingToken>,
        precondition: Precondition,
    },
}

impl Command {
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Values { values, .. } => bytes_of(values.iter().map(OwnedValue::borrowed)),
            Self::Delete { append, .. } => append.len(),
        }
    }
}
