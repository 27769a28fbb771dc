//! The part of a proof from which a verifier computes the leaf, which is the event's link.

use crate::chain::{Digester, Digestible, GENESIS, MetadataKind, content_hash, link};
use crate::codec::put_u32;
use crate::error::Result;
use crate::log::View;

/// The `extra` of an event's proof: all that its link is computed from. It is the link alone if readers do not
/// see the whole event, or if the link cannot be computed since a repair.
pub(super) fn extra(view: &View, position: u64) -> Result<Vec<u8>> {
    let alone = view.link_at(position)?.to_vec();
    if view.hides(position) || view.redacts(position) {
        return Ok(alone);
    }
    let recorded_us = view.recorded_at(position)?;
    let whole = view.with_record_left(position, |segment, record| {
        let previous = match position.checked_sub(record.back) {
            Some(before) if before < position => view.link_at(before)?,
            _ => GENESIS,
        };
        let tags = record.tags().map(|tag| segment.string(tag)).collect::<Result<Vec<_>>>()?;
        let tags: Vec<&str> = tags.iter().map(AsRef::as_ref).collect();
        let event = Digestible {
            entity: &segment.string(record.entity)?,
            version: record.version,
            fact: &segment.string(record.fact)?,
            scope: &segment.string(record.scope)?,
            clock: record.clock,
            id: *record.id,
            recorded_us,
            tags: &tags,
            content_type: &segment.string(record.content_type)?,
            metadata_kind: record.metadata_kind,
            metadata_hash: match record.metadata_kind {
                MetadataKind::None => GENESIS,
                _ => content_hash(record.metadata),
            },
            payload_hash: content_hash(record.payload),
        };
        if link(&previous, &Digester::default().digest(&event)) != *record.link {
            return Ok(None);
        }
        let mut extra = previous.to_vec();
        event.encode(&mut extra);
        put_u32(&mut extra, record.metadata.len() as u32);
        extra.extend_from_slice(record.metadata);
        extra.extend_from_slice(record.payload);
        Ok(Some(extra))
    })?;
    Ok(whole.flatten().unwrap_or(alone))
}
