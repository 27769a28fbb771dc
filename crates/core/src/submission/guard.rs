//! The guard of a command's append: what its decision assumed, beyond the absence of newer events.

use smallvec::SmallVec;

use super::position;
use crate::codec::{Reader, f64_at};
use crate::error::{Error, Expected};
use crate::layouts::guard;

/// The number of entries that hold the guard's fields.
const FIELDS: usize = 6;
/// The bytes that follow the name of an entry.
const VALUE_BYTES: usize = 9;
const MARKER: u64 = (1 << 53) - 2;

/// A decoded guard. [`guard`] describes the fields.
#[derive(Debug, Clone)]
pub(crate) struct Guard<'a> {
    /// False if a server has already refused the append, and only wants to know whether it is a
    /// duplicate.
    pub(crate) is_valid: bool,
    pub(crate) deletion_epoch: Option<u64>,
    pub(crate) expiries: Option<u64>,
    pub(crate) token: Option<u64>,
    pub(crate) follows: Option<u64>,
    /// Empty if the state depends on all facts.
    pub(crate) facts: SmallVec<[&'a str; 4]>,
}

impl<'a> Guard<'a> {
    /// Reads a guard that takes this number of entries.
    pub(super) fn read(reader: &mut Reader<'a>, entries: usize) -> Option<Self> {
        let fixed = reader.take(guard::BYTES)?;
        let field = |at| position(f64_at(fixed, at));
        let fact = |_| {
            let name = std::str::from_utf8(reader.bytes32()?).ok();
            reader.take(VALUE_BYTES).and(name)
        };
        Some(Self {
            is_valid: field(guard::MARKER) == Some(MARKER),
            deletion_epoch: field(guard::DELETION_EPOCH),
            expiries: field(guard::EXPIRIES),
            token: field(guard::TOKEN),
            follows: field(guard::FOLLOWS),
            facts: (0..entries.checked_sub(FIELDS)?).map(fact).collect::<Option<_>>()?,
        })
    }

    /// The error of a guard that does not hold. An earlier release gives the same for every guard.
    pub(crate) fn conflict() -> Error {
        let (entity, expected) = ("$".to_owned(), Expected::Version(MARKER));
        Error::WrongExpectedVersion { entity, expected, actual: None, index: None }
    }
}
