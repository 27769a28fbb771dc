//! Checks an event, and its link to the entity's previous one.

use crate::chain::{Digester, Digestible, GENESIS, Hash, MetadataKind, content_hash, link};
use crate::error::{Error, Result};
use crate::format::frame::FrameHeader;
use crate::format::record::{KeptContent, Record, is_cut};
use crate::index::is_same_entity;
use crate::log::Shared;
use crate::maintenance;
use crate::segment::Segment;

/// An event that is intact.
#[derive(Debug)]
pub(super) struct CheckedEvent {
    pub(super) version: u64,
    /// Whether its MAC was checked.
    pub(super) is_authentic: bool,
    /// If the previous event is lost, its position and the entity's name.
    pub(super) lost_previous: Option<(u64, String)>,
}

/// The event that another one is linked to.
enum PreviousEvent {
    Event(u64, Hash),
    /// A compaction has left no record of the event.
    Removed(Hash),
    /// The event cannot be read. A verification of the whole log reports the damage itself.
    Lost(u64),
    /// The position has no event of the same entity.
    Foreign,
}

/// Checks that an event's link matches its digest and the link of the entity's previous event. If
/// the previous event is lost, everything but the link is checked. The link is also accepted
/// unchecked if any of its inputs was purged or lost.
pub(super) fn check_event(
    digester: &mut Digester,
    shared: &Shared,
    segment: &Segment,
    record: &Record<'_>,
    position: u64,
    frame: &FrameHeader,
) -> Result<CheckedEvent> {
    let entity = segment.string(record.entity)?;
    let broken = |reason: &str| {
        let mut damage = segment.damage(0, 0, reason);
        damage.positions = Some((position, position));
        damage.entities = vec![entity.clone().into_owned()];
        Err(Error::Corrupt { damage: vec![damage] })
    };
    let tags = record.tags().map(|tag| segment.string(tag)).collect::<Result<Vec<_>>>()?;
    let tags: Vec<&str> = tags.iter().map(AsRef::as_ref).collect();
    let digest = digester.digest(&Digestible {
        entity: &entity,
        version: record.version,
        fact: &segment.string(record.fact)?,
        scope: &segment.string(record.scope)?,
        clock: record.clock,
        id: *record.id,
        recorded_us: frame.recorded_us,
        tags: &tags,
        content_type: &segment.string(record.content_type)?,
        metadata_kind: record.metadata_kind,
        metadata_hash: match record.metadata_kind {
            MetadataKind::None => GENESIS,
            _ => content_hash(record.metadata),
        },
        payload_hash: content_hash(record.payload),
    });
    let is_authentic = segment.checksum.mac().is_some();
    let previous = match record.back {
        // The events before a lost one may be unknown.
        _ if record.is_lost() => GENESIS,
        0 if record.version == 0 => GENESIS,
        0 => return broken("an event is not the first of its entity, but linked to none"),
        back => match previous_of(shared, position, back, &entity)? {
            PreviousEvent::Event(version, hash) if version + 1 == record.version => hash,
            PreviousEvent::Removed(hash) => hash,
            PreviousEvent::Lost(position) => {
                let lost_previous = Some((position, entity.into_owned()));
                return Ok(CheckedEvent { version: record.version, is_authentic, lost_previous });
            }
            _ => return broken("an event's previous event is not the version before it"),
        },
    };
    let is_given = record.kept != KeptContent::All || is_cut(&previous) || frame.is_estimated();
    if is_given || link(&previous, &digest) == *record.link {
        Ok(CheckedEvent { version: record.version, is_authentic, lost_previous: None })
    } else {
        broken("an event's link does not match the event and the one before it")
    }
}

/// Finds the event `back` positions earlier. Positions do not change, so a newer view, in which a
/// damaged index was rebuilt, finds it too.
fn previous_of(shared: &Shared, position: u64, back: u64, entity: &str) -> Result<PreviousEvent> {
    let Some(previous) = position.checked_sub(back) else { return Ok(PreviousEvent::Foreign) };
    let store_id = shared.store_id;
    let found = maintenance::with_view(shared, |view| {
        if let Some(purge_stub) = view.purge_stub(previous)? {
            return Ok(PreviousEvent::Removed(purge_stub.link));
        }
        let found = view.with_outline(previous, |segment, outline| {
            let same = is_same_entity(store_id, &segment.string(outline.entity)?, entity);
            Ok(same.then_some(PreviousEvent::Event(outline.version, outline.link)))
        })?;
        Ok(found.flatten().unwrap_or(PreviousEvent::Foreign))
    });
    match found {
        Err(Error::Corrupt { .. }) => Ok(PreviousEvent::Lost(previous)),
        found => found,
    }
}
