//! Adds a record to a batch, optionally with the link of the entity's previous event.

use super::batch::{BatchBuilder, RecordContext};
use super::checked_frames::CheckedFrames;
use super::definition_cache::{DefinitionCache, FrameInfo};
use super::recent::RecentLinks;
use super::redaction::as_seen;
use super::restricted::is_in_scope;
use crate::chain::{GENESIS, Hash};
use crate::error::{Error, Result};
use crate::format::record::{KeptContent, LOST_LINK, Record};
use crate::log::{FoundRecord, RecordPrefix, View, with_lost_position};
use crate::segment::Segment;

/// Reads a whole record and its frame.
#[inline]
pub(super) fn find_event<'a>(
    prefix: &RecordPrefix<'a>,
    definitions: &mut DefinitionCache,
) -> Result<FoundEvent<'a>> {
    let position = prefix.position;
    let found = prefix.whole()?;
    let frame =
        definitions.frame_of(&found).map_err(|error| with_lost_position(error, position))?;
    Ok(FoundEvent { found, position, frame })
}

/// The record of a hit, with its frame.
pub(super) struct FoundEvent<'a> {
    pub(super) found: FoundRecord<'a>,
    pub(super) position: u64,
    pub(super) frame: FrameInfo,
}

impl FoundEvent<'_> {
    /// Adds the event to a batch.
    #[inline]
    pub(super) fn pack(
        &self,
        view: &View,
        builder: &mut BatchBuilder,
        recent: Option<&mut RecentLinks>,
        checked: &CheckedFrames,
    ) -> Result<()> {
        let Self { found, position, frame } = self;
        let record = found.parse()?;
        let context = RecordContext::new(*position, frame.recorded_us);
        pack(view, builder, recent, (found.segment, found.bytes(), &record), context, checked)
    }
}

/// Adds an event to a batch, unless it was purged. If `recent` is set, also adds the link of the
/// entity's previous event.
#[inline]
pub(super) fn pack(
    view: &View,
    builder: &mut BatchBuilder,
    recent: Option<&mut RecentLinks>,
    stored: (&Segment, &[u8], &Record<'_>),
    context: RecordContext,
    checked: &CheckedFrames,
) -> Result<()> {
    let (position, segment) = (context.position, stored.0);
    if stored.2.kept == KeptContent::RetainedRecord {
        // Purged events are normally hidden, so this happens only if the tombstone's frame was lost.
        return Ok(());
    }
    as_seen(view, position, stored, |bytes, record, is_redacted| {
        let push = |builder: &mut BatchBuilder| {
            let context = RecordContext { is_redacted, ..context };
            let pushed = builder.push(segment, bytes, record, context, checked);
            pushed.map_err(|error| with_lost_position(error, position))
        };
        let Some(recent) = recent else { return push(builder) };
        // The event itself is intact even if the previous one is damaged. The error comes when the
        // caller asks for the link.
        let link = match previous_link(view, position, record.back, recent) {
            Err(Error::Corrupt { .. }) => GENESIS,
            link => link?,
        };
        push(builder)?;
        builder.push_previous_link(&link);
        recent.add(position, record.link);
        Ok(())
    })
}

/// The link of the entity's previous event, which is `back` positions before this one.
fn previous_link(view: &View, position: u64, back: u64, recent: &RecentLinks) -> Result<Hash> {
    if back == 0 {
        return Ok(GENESIS);
    }
    let previous = position.checked_sub(back).ok_or_else(|| view.hole_error(position))?;
    match (recent.get(previous), &recent.within) {
        (Some(link), _) => Ok(*link),
        (None, Some(within)) if !is_in_scope(view, previous, within)? => Ok(LOST_LINK),
        (None, _) => view.link_at(previous),
    }
}
