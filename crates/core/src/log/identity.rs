//! Finds events by their ids, whoever assigned them. An entity has an id once.

use super::found::RecordPrefix;
use super::view::View;
use crate::error::Result;
use crate::format::record::Kept;
use crate::fs::borrowing;
use crate::index::Part;

/// An event as the file of an import names it.
#[derive(Debug, Clone, Default)]
pub struct Identity {
    /// Its entity.
    pub entity: String,
    /// Its id.
    pub id: [u8; 16],
    /// Its scope, if events of other scopes with the same id are other events.
    pub scope: Option<String>,
    /// Its fact, if events of other facts with the same id are other events.
    pub fact: Option<String>,
}

/// How a store knows an [`Identity`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Known {
    /// The entity has no event with the id.
    No,
    /// It has the event, and readers see it.
    Seen,
    /// It has the event, or had it, and readers do not see it.
    Hidden,
    /// Another event has the id.
    Other,
}

/// The millisecond in which the event with this id was recorded, if the store made the id and the index does
/// not have it.
pub(crate) fn made_at_ms(id: &[u8; 16]) -> Option<u64> {
    let is_version_7 = id[6] >> 4 == 7 && id[8] >> 6 == 2;
    is_version_7.then(|| id.iter().take(6).fold(0, |ms, byte| ms << 8 | u64::from(*byte)))
}

impl View {
    /// Searches for an event by its id, and compares it as far as it is still in the files.
    pub(crate) fn identify(&self, wanted: &Identity) -> Result<Known> {
        let Identity { entity, id, scope, fact } = wanted;
        let found = match self.find_id(entity, id)? {
            None => self.find_made_id(entity, id)?,
            found => found,
        };
        let Some(position) = found else { return Ok(Known::No) };
        let is_other = self.with_record_left(position, |segment, record| {
            if record.kept == Kept::Place {
                return Ok(false);
            }
            for (wanted, stored) in [(scope, record.scope), (fact, record.fact)] {
                if let Some(wanted) = wanted
                    && segment.string(stored)? != wanted.as_str()
                {
                    return Ok(true);
                }
            }
            Ok(false)
        })?;
        Ok(match (is_other.unwrap_or(false), self.hides(position)) {
            (true, _) => Known::Other,
            (false, true) => Known::Hidden,
            (false, false) => Known::Seen,
        })
    }

    /// Finds the position of an entity's event with an id that the store made. The index does not have it,
    /// but it says when the event was recorded, and recorded times never go back.
    pub(crate) fn find_made_id(&self, entity: &str, id: &[u8; 16]) -> Result<Option<u64>> {
        let Some(ms) = made_at_ms(id) else { return Ok(None) };
        let Some(head) = self.head_of(entity)? else { return Ok(None) };
        for found in self.parts_of(entity, head.position) {
            let (nth, entry) = found?;
            let Some(part) = self.parts().get(nth) else { continue };
            let count = self.count_in_view(part, &entry)?;
            let local = |nth| Ok(part.posting(&entry, nth)?.unwrap_or_default());
            let (mut first, mut end) = (0, count);
            while first < end {
                let middle = first.midpoint(end);
                if recorded_ms(part, local(middle)?)? < ms {
                    first = middle + 1;
                } else {
                    end = middle;
                }
            }
            for nth in first..count {
                let local = local(nth)?;
                if recorded_ms(part, local)? > ms {
                    break;
                }
                let position = part.base() + u64::from(local);
                if self
                    .with_record(position, |_, record| Ok(!record.given_id && record.id == id))?
                {
                    return Ok(Some(position));
                }
            }
            // Events of the same millisecond may go on in the part before.
            if first > 0 {
                break;
            }
        }
        Ok(None)
    }
}

/// The millisecond in which the event with a local number was recorded.
fn recorded_ms(part: &Part, local: u32) -> Result<u64> {
    borrowing(|| {
        let record = RecordPrefix::of(part, local, part.offset(local)?)?.reliable()?;
        let frame = record.segment.frame_of(record.offset, record.preview().distance)?;
        Ok(frame.recorded_us / 1000)
    })
}
