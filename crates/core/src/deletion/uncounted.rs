//! Counts the entities that the indexes miss. An index counts an entity at its first event, whose
//! record survives every compaction. Damage can still destroy that record, and if the following
//! events were purged, a repair cannot tell which entity it belonged to.

use crate::error::{Error, Result};
use crate::fs::{borrowing, wait_policy};
use crate::index::{EntityEntry, Part};
use crate::log::{View, outline_of};

/// Number of entities whose oldest record follows an event without a record. Only a repair changes it.
pub(crate) fn count_uncounted(view: &View) -> Result<u64> {
    let mut count = 0;
    for part in view.parts().iter().skip_while(|part| !part.segment().header.is_salvaged) {
        if wait_policy::must_not_wait() {
            return Err(Error::WouldWait);
        }
        let mut add = |entity: &str| {
            match borrowing(|| is_uncounted(view, part, entity)) {
                // Reads of the entity report the damage.
                Err(Error::Corrupt { .. }) => {}
                found => count += u64::from(found?),
            }
            Ok(())
        };
        match part {
            Part::Tail(tail) => tail.entities().iter().try_for_each(|name| add(name))?,
            Part::File(index) => borrowing(|| {
                index.each_history(|name, _, _, versions| match versions.at(0) {
                    0 => Ok(()),
                    _ => add(&String::from_utf8_lossy(name)),
                })
            })?,
        }
    }
    Ok(count)
}

fn is_uncounted(view: &View, part: &Part, entity: &str) -> Result<bool> {
    let Some(entry) = part.entity(entity)?.filter(EntityEntry::continues) else { return Ok(false) };
    let follows_no_record = match (entry.previous, part.posting(&entry, 0)?) {
        (Some(position), _) => view.purge_stub(position)?.is_some(),
        // The index already counts a stub without a predecessor as a first event.
        (None, Some(first)) => outline_of(part, first)?.back > 0,
        (None, None) => false,
    };
    Ok(follows_no_record && view.cut(part.base()).head_of(entity)?.is_none())
}
