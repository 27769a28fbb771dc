//! The guard of a command's append: what its decision assumed, beyond the absence of newer events.

use smallvec::SmallVec;

use super::position;
use crate::codec::{Reader, f64_at, u32_at};
use crate::layouts::guard;
use crate::limits::FILTER_MAX_ITEMS;

/// A decoded guard. [`guard`] describes the fields.
#[derive(Debug, Clone)]
pub(crate) struct Guard<'a> {
    pub(crate) deletion_epoch: Option<u64>,
    pub(crate) expiries: Option<u64>,
    pub(crate) token: Option<u64>,
    pub(crate) follows: Option<u64>,
    /// Empty if the state depends on all facts.
    pub(crate) facts: SmallVec<&'a str, 4>,
}

impl<'a> Guard<'a> {
    pub(super) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let fixed = reader.take(guard::BYTES)?;
        let field = |at| position(f64_at(fixed, at));
        let facts = Some(u32_at(fixed, guard::FACT_COUNT) as usize);
        let facts = facts.filter(|count| *count <= FILTER_MAX_ITEMS)?;
        let fact = |_| std::str::from_utf8(reader.bytes32()?).ok();
        Some(Self {
            deletion_epoch: field(guard::DELETION_EPOCH),
            expiries: field(guard::EXPIRIES),
            token: field(guard::TOKEN),
            follows: field(guard::FOLLOWS),
            facts: (0..facts).map(fact).collect::<Option<_>>()?,
        })
    }
}
