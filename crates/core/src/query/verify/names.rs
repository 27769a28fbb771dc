//! Finds the entities of lost events, as far as the indexes record them.

use std::ops::Range;

use crate::error::Result;
use crate::index::{Coordinate, CountedEvents, NamePage, Part};
use crate::log::View;
use crate::positions::Positions;

/// Maximum number of entity names in one damage entry, enough to show who is affected.
pub(super) const NAMED_MAX: usize = 100;
/// Names requested from an index at a time.
const PAGE: usize = 1000;

/// Adds a name, unless the list has it or is full.
pub(super) fn add(names: &mut Vec<String>, name: String) {
    if names.len() < NAMED_MAX && !names.contains(&name) {
        names.push(name);
    }
}

/// The entities with events in a range of positions, according to the indexes.
pub(super) fn of_positions(view: &View, from: u64, to: u64) -> Vec<String> {
    let mut found = Vec::new();
    for part in view.parts() {
        let local = |position: u64| {
            position.saturating_sub(part.base()).min(u64::from(part.count())) as u32
        };
        let events = local(from)..local(to);
        if !events.is_empty() {
            // If the index is damaged too, its entities are left out.
            let _ = of_part(part, events, &mut found);
        }
    }
    found
}

fn of_part(part: &Part, events: Range<u32>, found: &mut Vec<String>) -> Result<()> {
    let nothing = Positions::default();
    let counted = CountedEvents::new(part, events, &nothing, None);
    let mut after: Option<String> = None;
    while found.len() < NAMED_MAX {
        let (of, after_name) = (Coordinate::Entity, after.as_deref());
        let page = NamePage { of, prefix: "", after: after_name, limit: PAGE };
        let mut names = part.names(&page, &counted)?;
        let Some(last) = names.last() else { return Ok(()) };
        after = Some(last.name.clone());
        names.retain(|name| name.events > 0);
        for name in names {
            add(found, name.name);
        }
    }
    Ok(())
}
