//! Reports events that were lost to damage, and that repair has replaced with stubs.

use std::collections::BTreeSet;

use super::view::View;
use crate::error::Result;
use crate::index::is_placeholder;
use crate::positions::Positions;

/// Lost events, without those that were deleted or had expired.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Losses {
    /// The number of lost events.
    pub events: u64,
    /// The first and last position of each range of lost events.
    pub ranges: Vec<(u64, u64)>,
    /// Their entities, in order, as far as these are known.
    pub entities: BTreeSet<String>,
    /// The number of lost events whose entity is unknown.
    pub unattributed: u64,
}

impl View {
    /// The lost events that were not also deleted.
    pub(crate) fn lost(&self) -> Positions {
        let mut lost = self.tombstones.lost.clone();
        lost.remove(&self.tombstones.erased);
        lost
    }

    /// Summarises the lost events, or only those known to belong to `entity`.
    pub(crate) fn losses(&self, lost: &Positions, entity: Option<&str>) -> Result<Losses> {
        let mut losses = Losses::default();
        for position in lost.iter().take_while(|position| *position < self.end()) {
            let name = self.entity_at(position)?;
            let name = name.filter(|name| !is_placeholder(name.as_bytes()));
            if entity.is_some() && name.as_deref() != entity {
                continue;
            }
            losses.events += 1;
            losses.unattributed += u64::from(name.is_none());
            losses.entities.extend(name);
            match losses.ranges.last_mut() {
                Some((_, to)) if *to + 1 == position => *to = position,
                _ => losses.ranges.push((position, position)),
            }
        }
        Ok(losses)
    }
}
