//! Applies redactions to records as they are read, by removing the payload and metadata, some of their
//! members, or tags.

use std::borrow::Cow;

use super::compacted::has_content;
use crate::chain::MetadataKind;
use crate::error::Result;
use crate::format::record::{self, NewRecord, Record};
use crate::format::tombstone::Field;
use crate::index::name_hash;
use crate::json::{is_json, without_members};
use crate::log::View;
use crate::segment::Segment;

const PAYLOAD: &str = "payload.";
const METADATA: &str = "metadata.";

/// Builds an event's record without its redacted content, leaving the CRC unset. Returns `None` if no
/// redaction applies.
#[inline]
pub(crate) fn redacted(
    view: &View,
    segment: &Segment,
    position: u64,
    bytes: &[u8],
    record: &Record<'_>,
) -> Result<Option<Vec<u8>>> {
    if view.redacts(position) {
        remove(view, segment, position, bytes, record).map(Some)
    } else {
        Ok(None)
    }
}

/// Runs work on an event's record as readers see it, with a flag for whether something was redacted.
#[inline]
pub(super) fn as_seen<T>(
    view: &View,
    position: u64,
    (segment, bytes, record): (&Segment, &[u8], &Record<'_>),
    work: impl FnOnce(&[u8], &Record<'_>, bool) -> Result<T>,
) -> Result<T> {
    match redacted(view, segment, position, bytes, record)? {
        None => work(bytes, record, false),
        Some(left) => work(&left, &parsed(segment, &left)?, true),
    }
}

/// The number of content bytes that applying its redactions would remove from a record. `None` if the
/// record contains nothing that was redacted.
pub(crate) fn redaction_saves(
    view: &View,
    segment: &Segment,
    position: u64,
    bytes: &[u8],
    record: &Record<'_>,
) -> Result<Option<u64>> {
    let Some(rest) = redacted(view, segment, position, bytes, record)? else { return Ok(None) };
    let rest = parsed(segment, &rest)?;
    let content = |record: &Record<'_>| (record.payload.len() + record.metadata.len()) as u64;
    let is_same = rest.tag_count == record.tag_count
        && (rest.payload, rest.metadata, rest.content_type, rest.metadata_kind)
            == (record.payload, record.metadata, record.content_type, record.metadata_kind);
    Ok((!is_same).then(|| content(record).saturating_sub(content(&rest))))
}

/// Whether a record has any of these fields.
pub(crate) fn has_fields(segment: &Segment, record: &Record<'_>, fields: &[Field]) -> Result<bool> {
    let has = |part, json| without_fields(part, json, fields).is_some();
    Ok(tags_left(segment, record, fields)?.len() < usize::from(record.tag_count)
        || fields.contains(&Field::Content) && has_content(record)
        || record.metadata_kind == MetadataKind::Json && has(METADATA, record.metadata)
        || is_json(&segment.string(record.content_type)?) && has(PAYLOAD, record.payload))
}

/// Whether a tag is among these fields.
pub(super) fn redacts_tag(segment: &Segment, fields: &[Field], tag: &str) -> bool {
    let own = Field::Tag(name_hash(segment.header.store_id, tag.as_bytes()));
    fields.contains(&own) || fields.contains(&Field::AllTags)
}

/// References to the tags of a record that are not among these fields.
fn tags_left(segment: &Segment, record: &Record<'_>, fields: &[Field]) -> Result<Vec<u32>> {
    let takes_none = !fields.iter().any(Field::is_tag);
    let mut left = Vec::new();
    for tag in record.tags() {
        if takes_none || !redacts_tag(segment, fields, &segment.string(tag)?) {
            left.push(tag);
        }
    }
    Ok(left)
}

/// Returns one part of an event without the members among these fields, or `None` if it has none of them. A path
/// that begins with the name of a part, as that of an index does, applies to that part only.
fn without_fields(part: &str, json: &[u8], fields: &[Field]) -> Option<Vec<u8>> {
    let (mut names, mut paths) = (Vec::new(), Vec::new());
    for field in fields {
        match field {
            Field::Member(name) => names.push(name.as_bytes()),
            Field::Path(path) if path.starts_with(PAYLOAD) || path.starts_with(METADATA) => {
                paths.extend(path.strip_prefix(part).map(str::as_bytes));
            }
            Field::Path(path) => paths.push(path.as_bytes()),
            Field::Tag(_) | Field::AllTags | Field::Content => {}
        }
    }
    if names.is_empty() && paths.is_empty() { None } else { without_members(json, &names, &paths) }
}

/// Parses a record that [`redacted`] has made.
fn parsed<'a>(segment: &Segment, bytes: &'a [u8]) -> Result<Record<'a>> {
    let damaged = || segment.damaged(0, bytes.len() as u64, "a redacted record cannot be parsed");
    Record::parse(bytes).ok_or_else(damaged)
}

#[cold]
fn remove(
    view: &View,
    segment: &Segment,
    position: u64,
    bytes: &[u8],
    record: &Record<'_>,
) -> Result<Vec<u8>> {
    let lists: Vec<&[Field]> = view.tombstones().redactions_of(position).collect();
    let is_whole = lists.iter().any(|fields| Field::is_whole(fields));
    let fields = lists.concat();
    // JSON that has none of these members is left unchanged.
    let rest =
        |part, json| without_fields(part, json, &fields).map_or(Cow::Borrowed(json), Cow::Owned);
    let tags = tags_left(segment, record, &fields)?;
    let (mut content_type, mut payload) = (record.content_type, Cow::Borrowed(record.payload));
    let (mut metadata_kind, mut metadata) = (record.metadata_kind, Cow::Borrowed(record.metadata));
    if is_whole {
        (content_type, payload) = (0, Cow::default());
        (metadata_kind, metadata) = (MetadataKind::None, Cow::default());
    } else if !fields.iter().all(Field::is_tag) {
        if is_json(&segment.string(content_type)?) {
            payload = rest(PAYLOAD, record.payload);
        }
        if metadata_kind == MetadataKind::Json {
            metadata = rest(METADATA, record.metadata);
        }
    }
    let mut out = Vec::new();
    NewRecord {
        content_type,
        metadata_kind,
        metadata: &metadata,
        payload: &payload,
        ..record.to_write(&tags)
    }
    .encode(&mut out);
    record::copy_link_and_distance(&mut out, bytes);
    Ok(out)
}
