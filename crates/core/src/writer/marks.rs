//! Finds appends again that came over a link, so that none is stored twice.
//!
//! The sender's mark becomes a part of the id that the store makes for the first event. So the log alone says
//! whether an append is stored, also to the next writer, and that takes no row in an index.

use hashbrown::HashSet;

use crate::error::Result;
use crate::log::View;
use crate::submission::{MARK_MASK, Stamp};

/// Marks of repetitions that are remembered, at least.
const REMEMBERED: usize = 1 << 16;

/// The marks that the writer knows without reading.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// Marks of the open group, whose records cannot be read back.
    in_group: Vec<u64>,
    /// Marks of appends that were stored by a repetition. The original may still come,
    /// over a connection that its sender has given up.
    repeated: Recent,
    /// The same for repetitions that any node has refused.
    pub(super) refused: Recent,
}

/// The marks that were added last.
#[derive(Debug, Default)]
pub(super) struct Recent {
    newer: HashSet<u64>,
    older: HashSet<u64>,
}

impl Recent {
    pub(super) fn add(&mut self, mark: u64) {
        if self.newer.len() == REMEMBERED {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(mark);
    }

    pub(super) fn has(&self, mark: u64) -> bool {
        self.newer.contains(&mark) || self.older.contains(&mark)
    }
}

impl Marks {
    pub(super) fn start_group(&mut self) {
        self.in_group.clear();
    }

    /// Notes an append that was added to the group.
    pub(super) fn add(&mut self, stamp: Stamp) {
        self.in_group.push(stamp.mark);
        if stamp.is_repeated {
            self.repeated.add(stamp.mark);
        }
    }

    /// Whether an append may be stored already.
    pub(super) fn may_be_stored(&self, stamp: Stamp) -> bool {
        stamp.is_repeated || self.repeated.has(stamp.mark)
    }

    pub(super) fn is_in_group(&self, stamp: Stamp) -> bool {
        self.in_group.contains(&stamp.mark)
    }
}

/// Finds the first event of an append, hidden or not. It is of this entity.
pub(super) fn find_marked(written: &View, entity: &str, stamp: Stamp) -> Result<Option<u64>> {
    let Some(head) = written.head_of(entity)? else { return Ok(None) };
    let has_mark = |position| {
        let id =
            written.with_record_left(position, |_, record| Ok(u128::from_be_bytes(*record.id)))?;
        Ok(id.is_some_and(|id| id as u64 & MARK_MASK == stamp.mark))
    };
    // The search ends at an error too, which the last step meets again.
    let ends = |position| position < stamp.from || has_mark(position).unwrap_or(true);
    match written.newest_wanted(entity, head, 0, ends)? {
        Some(found) if found.position >= stamp.from => {
            has_mark(found.position).map(|has: bool| has.then_some(found.position))
        }
        _ => Ok(None),
    }
}
