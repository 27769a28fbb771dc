//! Finds events by id, whether supplied or generated. Ids are unique within an entity.

use super::found::RecordPrefix;
use super::view::View;
use crate::error::Result;
use crate::event::NewEvent;
use crate::format::record::KeptContent;
use crate::fs::borrowing;
use crate::index::Part;
use crate::json::{is_json, is_same_value};
use crate::segment::is_envelope;

/// Identifies an event that is being imported, to check whether the store already has it.
#[derive(Debug, Clone, Default)]
pub struct Identity {
    /// Its entity.
    pub entity: String,
    /// Its id.
    pub id: [u8; 16],
    /// The scope to compare, if the same id in another scope means a different event.
    pub scope: Option<String>,
    /// The fact to compare, if the same id with another fact means a different event.
    pub fact: Option<String>,
}

/// The result of looking up an [`Identity`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdentityMatch {
    /// The entity has no event with the id.
    No,
    /// The event is stored and visible.
    Seen,
    /// The event was stored, but is now hidden or purged.
    Hidden,
    /// Another event has the id.
    Other,
}

/// Returns the millisecond timestamp of a version 7 UUID. For a generated id that is not indexed,
/// this is when the event was recorded.
pub(crate) fn made_at_ms(id: &[u8; 16]) -> Option<u64> {
    let is_version_7 = id[6] >> 4 == 7 && id[8] >> 6 == 2;
    is_version_7.then(|| id.iter().take(6).fold(0, |ms, byte| ms << 8 | u64::from(*byte)))
}

impl View {
    /// Looks up an event by its id, and compares its scope and fact unless they were purged.
    pub(crate) fn identify(&self, wanted: &Identity) -> Result<IdentityMatch> {
        let Identity { entity, id, scope, fact } = wanted;
        let found = match self.find_id(entity, id)? {
            None => self.find_made_id(entity, id)?,
            found => found,
        };
        let Some(position) = found else { return Ok(IdentityMatch::No) };
        let is_other = self.with_record_left(position, |segment, record| {
            if record.kept == KeptContent::RetainedRecord {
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
            (true, _) => IdentityMatch::Other,
            (false, true) => IdentityMatch::Hidden,
            (false, false) => IdentityMatch::Seen,
        })
    }

    /// Returns `fact` or `payload` if a new event differs in that from the one at a position. What
    /// was purged or redacted counts as equal, and so does an encrypted payload, which only a
    /// process with the keys can compare.
    pub(crate) fn difference(
        &self,
        position: u64,
        event: &NewEvent<'_>,
    ) -> Result<Option<&'static str>> {
        let difference = self.with_record_left(position, |segment, record| {
            if record.kept == KeptContent::RetainedRecord {
                return Ok(None);
            }
            if segment.string(record.fact)? != event.fact {
                return Ok(Some("fact"));
            }
            let (stored, given) = (segment.string(record.content_type)?, event.content_type);
            let is_redacted = record.kept == KeptContent::Redacted || self.redacts(position);
            if is_redacted || is_envelope(&stored) || is_envelope(given) {
                return Ok(None);
            }
            let is_same = match (is_json(&stored), is_json(given)) {
                (true, true) => is_same_value(record.payload, event.payload),
                (false, false) => record.payload == event.payload,
                _ => false,
            };
            Ok((!is_same).then_some("payload"))
        })?;
        Ok(difference.flatten())
    }

    /// Finds the position of an entity's event by its generated id. Such ids are not indexed, but
    /// they contain the recorded time. Recorded times never decrease, so a binary search finds the
    /// event.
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
            // Events of the same millisecond can be in the previous part only if they start this
            // one.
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
