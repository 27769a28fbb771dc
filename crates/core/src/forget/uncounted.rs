//! Entities that indexes fail to count. An index counts an entity at its first event, which keeps its record
//! in every compaction. But that record can be lost with damage, and if the events after it have no records,
//! a repair cannot tell whose it was.

use crate::error::{Error, Result};
use crate::fs::{borrowing, wait_policy};
use crate::index::Part;
use crate::log::{View, record_of};

/// Number of entities whose oldest record follows an event without a record. Only a repair changes it.
pub(crate) fn count_uncounted(view: &View) -> Result<u64> {
    let mut count = 0;
    for part in view.parts().iter().skip_while(|part| !part.segment().header.is_salvaged) {
        let Part::File(index) = part else { continue };
        if wait_policy::must_not_wait() {
            return Err(Error::WouldWait);
        }
        let earlier = view.cut(part.base());
        borrowing(|| {
            index.each_history(|name, previous, locals, versions| {
                let Some(first) = locals.first().filter(|_| versions.at(0) > 0) else {
                    return Ok(());
                };
                let follows_no_record = match previous {
                    Some(position) => view.remnant(position)?.is_some(),
                    // A stub that follows nothing is counted as a first event.
                    None => record_of(part, *first)?.parse()?.back > 0,
                };
                let name = String::from_utf8_lossy(name);
                count += u64::from(follows_no_record && earlier.head_of(&name)?.is_none());
                Ok(())
            })
        })?;
    }
    Ok(count)
}
