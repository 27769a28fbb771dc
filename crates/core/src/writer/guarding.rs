//! Checks the guard of a command's append. An expected version shows that no event was added to the
//! command's input, and the guard that none was removed or changed.

use std::borrow::Cow;

use super::sequencer::Sequencer;
use crate::error::{Error, Result};
use crate::filter::{Filter, Pattern};
use crate::format::tombstone::Removal;
use crate::log::View;
use crate::positions::Positions;
use crate::query::may_have_matched;
use crate::submission::{Append, Guard};

/// A state that is older than this many tombstones counts as outdated, because reading them would
/// delay other appends.
const MAX_TOMBSTONES: usize = 1024;

impl Sequencer {
    /// Fails if the append has a guard that does not hold.
    pub(super) fn check_guard(&self, append: &Append<'_>, view: &View) -> Result<()> {
        let Some(guard) = &append.guard else { return Ok(()) };
        let holds = guard.follows.is_none_or(|token| self.tokens.followed.has(token))
            && !self.is_input_changed(append, guard, view)?;
        if holds { Ok(()) } else { Err(Error::Refused) }
    }

    fn is_input_changed(
        &self,
        append: &Append<'_>,
        guard: &Guard<'_>,
        view: &View,
    ) -> Result<bool> {
        let tombstones = view.tombstones();
        let newer = tombstones.since(guard.deletion_epoch, guard.expiries, MAX_TOMBSTONES);
        let Some(newer) = newer else { return Ok(true) };
        if newer.is_empty() {
            return Ok(false);
        }
        let mut changed = Positions::default();
        for address in newer {
            let (_, tombstone) = view.tombstone_at(address)?;
            if tombstone.events > 0 {
                changed.add(&tombstone.positions);
            } else if !matches!(tombstone.removal, Removal::Expire(_)) {
                // Readers see no change, but a state may include expired events.
                changed.add(&tombstone.positions.common(&tombstones.expired));
            }
        }
        may_have_matched(&view.cut(self.group.base), &input_of(append, guard), &changed)
    }
}

/// A command on an entity has an expected version, and one over a query has that as its condition.
fn input_of<'a>(append: &'a Append<'_>, guard: &Guard<'_>) -> Cow<'a, [Filter]> {
    if let (None, Some(condition)) = (append.expected, append.unless.first()) {
        return Cow::Borrowed(&condition.filters);
    }
    let exact = |name: &str| Pattern::Exact(name.to_owned());
    let facts = guard.facts.iter().copied().map(exact);
    Cow::Owned(vec![Filter {
        entity: append.events.first().map(|event| vec![exact(event.entity)]),
        fact: (!guard.facts.is_empty()).then(|| facts.collect()),
        ..Filter::default()
    }])
}
