//! Submissions: appends packed into bytes. One call carries all appends that a caller has, and
//! nothing is allocated for an event before the writer reads it.

mod builder;
mod costly;
mod forwarding;
mod guard;
mod restricted;
mod restricted_keys;

pub use builder::SubmissionBuilder;
pub use costly::CostlyCondition;
pub(crate) use costly::costly_conditions;
pub(crate) use forwarding::{RetryContext, as_repeated, is_repeated, pack_for_forwarding};
pub(crate) use guard::Guard;
pub(crate) use restricted_keys::KeySpace;

use std::num::NonZeroU32;

use crate::chain::MetadataKind;
use crate::codec::{Reader, f64_at, u8_at, u32_at};
use crate::derived_id::is_derived;
use crate::error::{Argument, Error, EventField, Expected, Result, too_many};
use crate::event::NewEvent;
use crate::filter::Filter;
use crate::layouts::{
    append, append_flag, durability, event, event_flag, expect, payload_kind, retry_header,
};
use crate::limits::{APPEND_MAX_EVENTS, FILTER_MAX_ITEMS, PAYLOAD_HARD_MAX_BYTES, POSITION_MAX};
use crate::options::Durability;

/// A condition of an append, which fails if an event matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    /// Filters, of which any may match.
    pub filters: Vec<Filter>,
    /// Position after which events count; `None` counts all.
    pub after: Option<u64>,
}

/// Options of an append.
#[derive(Debug, Clone, Default)]
pub struct AppendOptions {
    /// Expected version of the one entity that the append writes to.
    pub expected: Option<Expected>,
    /// Expected versions by entity, also of entities that the append does not write to.
    pub expected_by_entity: Vec<(String, Expected)>,
    /// Conditions, none of which may match.
    pub unless: Vec<Condition>,
    /// Durability, at least that of the store; `None` is the store's.
    pub durability: Option<Durability>,
    /// Whether the append is idempotent. Its events must then have ids from [`crate::derive_ids`].
    /// If the first id is already stored, the earlier append's receipt is returned, whatever this
    /// append contains.
    pub once: bool,
}

/// One append of a submission.
#[derive(Debug)]
pub(crate) struct Append<'a> {
    pub(crate) events: Vec<NewEvent<'a>>,
    pub(crate) expected: Option<Expected>,
    pub(crate) expected_by_entity: Vec<(&'a str, Expected)>,
    pub(crate) unless: Vec<Condition>,
    pub(crate) durability: Option<Durability>,
    pub(crate) once: bool,
    /// Further ids with which an earlier append for the same idempotency key may begin.
    pub(crate) other_first_ids: Vec<[u8; 16]>,
    pub(crate) retry_header: Option<RetryHeader>,
    pub(crate) guard: Option<Box<Guard<'a>>>,
    /// Whether it must not be stored. It is still recognised as a duplicate.
    pub(crate) is_refused: bool,
    /// The first revision of the declaration of personal data under which it must not be stored.
    pub(crate) outdated_by: Option<NonZeroU32>,
}

/// The trailer of an append that arrived by RPC. It lets the sender retry safely, and carries the
/// sender's options.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryHeader {
    /// The deduplication token. It becomes the last 48 bits of the id that the store makes for the first
    /// event, by which a retry finds the append.
    pub(crate) token: u64,
    /// The append was not stored before this position.
    pub(crate) from: u64,
    /// Whether it was sent before.
    pub(crate) is_repeated: bool,
    /// The sender's store options; `None` uses the writer's.
    payload_max: Option<u64>,
    pub(crate) durability: Option<Durability>,
}

impl RetryHeader {
    fn read(reader: &mut Reader<'_>, is_repeated: bool) -> Option<Self> {
        let bytes = reader.take(retry_header::BYTES)?;
        let token = position(f64_at(bytes, retry_header::TOKEN))?;
        let from = position(f64_at(bytes, retry_header::FROM))?;
        let payload_max =
            u64::from(u32_at(bytes, retry_header::MAX_PAYLOAD_BYTES)).min(PAYLOAD_HARD_MAX_BYTES);
        let durability = durability_from(u8_at(bytes, retry_header::DURABILITY));
        let payload_max = Some(payload_max).filter(|max| *max > 0);
        (token <= TOKEN_MASK).then_some(Self { token, from, is_repeated, payload_max, durability })
    }
}

/// The bits of an id that a deduplication token takes.
pub(crate) const TOKEN_MASK: u64 = (1 << 48) - 1;

/// Splits a submission into its appends, and returns the sequence number and the bytes of each.
/// Checks every length.
pub(crate) fn split(submission: &[u8]) -> Option<Vec<(u32, std::ops::Range<usize>)>> {
    let mut parts = Vec::new();
    let mut at = 0;
    while at < submission.len() {
        let rest = submission.get(at..)?;
        let length = u32_at(rest, append::LENGTH) as usize;
        let sequence = u32_at(rest, append::SEQUENCE);
        let end = at.checked_add(length)?;
        if length < append::BYTES || end > submission.len() {
            return None;
        }
        parts.push((sequence, at..end));
        at = end;
    }
    Some(parts)
}

/// Returns the sequence number of a packed append if it must be proposed alone.
pub(crate) fn sequence_if_alone(bytes: &[u8]) -> Option<u32> {
    (u8_at(bytes, append::FLAGS) & append_flag::ALONE != 0).then(|| u32_at(bytes, append::SEQUENCE))
}

/// Writes the length of an append, put together from parts, into its header.
pub fn set_length(append: &mut [u8]) {
    let bytes = u32::try_from(append.len()).unwrap_or(u32::MAX);
    if let Some(length) = append.get_mut(append::LENGTH..).and_then(<[u8]>::first_chunk_mut) {
        *length = bytes.to_le_bytes();
    }
}

/// Returns the offset of each event of an append, and the end of the last. It is empty for an append that
/// cannot be decoded, which the writer refuses.
#[must_use]
pub fn event_bounds(append: &[u8]) -> Vec<usize> {
    let Ok(Some(Append { events, .. })) = Append::fields(append) else {
        return Vec::new();
    };
    let offset = |at: *const u8| at.addr() - append.as_ptr().addr();
    let start = events.first().map(|first| offset(first.entity.as_ptr()) - event::BYTES);
    let ends = events.iter().map(|one| offset(one.payload.as_ptr_range().end));
    start.into_iter().chain(ends).collect()
}

/// Returns, as JSON, what the conditions of an append look for in the payloads of a fact.
#[must_use]
pub fn payloads_sought(append: &[u8], fact: &str) -> Vec<String> {
    let Ok(Some(Append { unless, .. })) = Append::fields(append) else {
        return Vec::new();
    };
    let filters = unless.iter().flat_map(|condition| &condition.filters);
    filters
        .filter(|filter| crate::filter::admits(filter.fact.as_deref(), fact))
        .filter_map(|filter| Some(filter.payload.as_ref()?.json().to_owned()))
        .collect()
}

impl<'a> Append<'a> {
    /// Reads one append and checks all its arguments and limits.
    pub(crate) fn decode(bytes: &'a [u8], payload_max: u64) -> Result<Self> {
        let mut append = Self::fields(bytes)?
            .ok_or_else(|| Error::invalid(Argument::Submission, "is malformed"))?;
        let payload_max = append
            .retry_header
            .and_then(|retry_header| retry_header.payload_max)
            .unwrap_or(payload_max);
        for (index, event) in append.events.iter_mut().enumerate() {
            event.check(index, payload_max)?;
        }
        append.check_ids()?;
        append.check_expectations()?;
        Ok(append)
    }

    fn fields(bytes: &'a [u8]) -> Result<Option<Self>> {
        let mut reader = Reader::new(bytes);
        let Some(fixed) = reader.take(append::BYTES) else {
            return Ok(None);
        };
        let number = u8_at(fixed, append::DURABILITY);
        let durability = durability_from(number);
        if number != durability::NOT_GIVEN && durability.is_none() {
            return Ok(None);
        }
        let kind = u8_at(fixed, append::EXPECT_KIND);
        let flags = u8_at(fixed, append::FLAGS);
        let version = f64_at(fixed, append::EXPECT_VERSION);
        let events = u32_at(fixed, append::EVENT_COUNT) as usize;
        let by_entity = u32_at(fixed, append::EXPECT_COUNT) as usize;
        let conditions = u32_at(fixed, append::CONDITION_COUNT) as usize;
        if events > APPEND_MAX_EVENTS {
            let (limit, actual) = (APPEND_MAX_EVENTS as u64, events as u64);
            return Err(Error::LimitExceeded {
                argument: Argument::Events,
                unit: "events",
                limit,
                actual,
            });
        }
        if by_entity > FILTER_MAX_ITEMS || conditions > FILTER_MAX_ITEMS {
            let (limit, actual) = (FILTER_MAX_ITEMS as u64, by_entity.max(conditions) as u64);
            return Err(Error::LimitExceeded {
                argument: Argument::AppendOptions,
                unit: "entries",
                limit,
                actual,
            });
        }
        let expected = expected_from(kind, version, || Argument::Expect { entity: None })?;
        let Some(Preconditions { restriction, guard, expected_by_entity }) =
            Preconditions::read(&mut reader, fixed)?
        else {
            return Ok(None);
        };
        let mut unless = Vec::new();
        for _ in 0..conditions {
            let Some(condition) = read_condition(&mut reader)? else {
                return Ok(None);
            };
            unless.push(condition);
        }
        let mut list = Vec::with_capacity(events.min(reader.remaining() / event::BYTES));
        let mut is_refused = flags & (append_flag::REFUSED | append_flag::WITHDRAWN) != 0;
        for index in 0..events {
            is_refused |= u8_at(reader.rest(), event::FLAGS) & event_flag::REFUSED != 0;
            let Some(event) = read_event(&mut reader, index)? else {
                return Ok(None);
            };
            list.push(event);
        }
        let has_retry_header = flags & append_flag::HAS_RETRY_HEADER != 0;
        let retry_header = has_retry_header
            .then(|| RetryHeader::read(&mut reader, flags & append_flag::REPEATED != 0))
            .flatten();
        let complete = reader.remaining() == 0
            && retry_header.is_some() == has_retry_header
            && !(has_retry_header && flags & append_flag::ALONE != 0);
        let mut append = Self {
            events: list,
            expected,
            expected_by_entity,
            unless,
            durability,
            once: flags & append_flag::ONCE != 0,
            other_first_ids: Vec::new(),
            retry_header,
            guard,
            is_refused,
            outdated_by: NonZeroU32::new(u32_at(fixed, append::OUTDATED_BY)),
        };
        if !restriction.is_empty() {
            restricted::enforce(restriction, &mut append)?;
        }
        Ok(complete.then_some(append))
    }

    /// Checks that ids are on all events or on none, and differ within one entity.
    fn check_ids(&self) -> Result<()> {
        let first = self.events.first();
        if self.once && !first.is_some_and(|event| event.id.is_some_and(|id| is_derived(&id))) {
            return Err(Error::invalid(
                Argument::Event { index: 0, field: EventField::Id },
                "is not derived, but the append has an idempotency key",
            ));
        }
        let given = self.events.iter().filter(|event| event.id.is_some()).count();
        if given == 0 {
            return Ok(());
        }
        if given < self.events.len() {
            let index = self.events.iter().position(|event| event.id.is_none()).unwrap_or(0);
            return Err(Error::invalid(
                Argument::Event { index, field: EventField::Id },
                "is missing: set an id on all events of an append, or on none",
            ));
        }
        let mut seen = hashbrown::HashSet::with_capacity(given);
        for (index, event) in self.events.iter().enumerate() {
            if !seen.insert((event.entity, event.id)) {
                return Err(Error::invalid(
                    Argument::Event { index, field: EventField::Id },
                    "occurs twice in this append for the same stream",
                ));
            }
        }
        Ok(())
    }

    fn check_expectations(&self) -> Result<()> {
        let whole = self.expected.is_some() || !self.expected_by_entity.is_empty();
        if whole && self.events.iter().any(|event| event.expected.is_some()) {
            return Err(Error::invalid(
                Argument::Expect { entity: None },
                "cannot be set together with an event's own expect: use one of them",
            ));
        }
        let first = self.events.first().map(|event| event.entity);
        if self.expected.is_some() && self.events.iter().any(|event| Some(event.entity) != first) {
            return Err(Error::invalid(
                Argument::Expect { entity: None },
                "is one version, but the append writes to several entities: pass it by entity, or set it on the events",
            ));
        }
        let is_demanding = self.expected.is_some_and(|expected| expected != Expected::Any);
        if is_demanding && self.events.is_empty() {
            return Err(Error::invalid(
                Argument::Expect { entity: None },
                "is one version, but the append has no events to name the entity: pass it by entity",
            ));
        }
        for (entity, _) in &self.expected_by_entity {
            crate::event::check_name(entity, crate::limits::ENTITY_MAX_BYTES, || {
                expect_of(entity)
            })?;
        }
        Ok(())
    }
}

/// The parts of an append between its header and its conditions.
struct Preconditions<'a> {
    /// Empty unless the append is that of a limited token.
    restriction: &'a [u8],
    guard: Option<Box<Guard<'a>>>,
    expected_by_entity: Vec<(&'a str, Expected)>,
}

impl<'a> Preconditions<'a> {
    fn read(reader: &mut Reader<'a>, header: &[u8]) -> Result<Option<Self>> {
        let Some(restriction) = reader.take(u32_at(header, append::RESTRICTION_LENGTH) as usize)
        else {
            return Ok(None);
        };
        let is_guarded = u8_at(header, append::FLAGS) & append_flag::GUARDED != 0;
        let guard = is_guarded.then(|| Guard::read(reader).map(Box::new)).flatten();
        if guard.is_some() != is_guarded {
            return Ok(None);
        }
        let map = read_map(reader, u32_at(header, append::EXPECT_COUNT) as usize)?;
        Ok(map.map(|expected_by_entity| Self { restriction, guard, expected_by_entity }))
    }
}

fn expect_of(entity: &str) -> Argument {
    Argument::Expect { entity: Some(entity.to_owned()) }
}

fn durability_from(number: u8) -> Option<Durability> {
    match number {
        durability::SYNC => Some(Durability::Sync),
        durability::INTERVAL => Some(Durability::Interval),
        durability::NONE => Some(Durability::None),
        _ => None,
    }
}

fn expected_from(
    kind: u8,
    version: f64,
    argument: impl Fn() -> Argument,
) -> Result<Option<Expected>> {
    Ok(Some(match kind {
        expect::NOT_GIVEN => return Ok(None),
        expect::ANY => Expected::Any,
        expect::NONE => Expected::None,
        expect::NEW => Expected::New,
        expect::EXISTS => Expected::Exists,
        expect::VERSION => Expected::Version(position(version).ok_or_else(|| {
            Error::invalid(argument(), "is not a version: an integer from 0 to 2^53 - 1")
        })?),
        _ => return Err(Error::invalid(argument(), "is of no known kind")),
    }))
}

/// Converts a double to a position or version, if it is one.
pub(crate) fn position(number: f64) -> Option<u64> {
    let whole = number >= 0.0 && number <= POSITION_MAX as f64 && number.fract() == 0.0;
    #[expect(clippy::cast_sign_loss, reason = "checked on the line above")]
    whole.then_some(number as u64)
}

fn read_text<'a>(reader: &mut Reader<'a>, len: usize) -> Option<&'a str> {
    std::str::from_utf8(reader.take(len)?).ok()
}

fn read_map<'a>(reader: &mut Reader<'a>, count: usize) -> Result<Option<Vec<(&'a str, Expected)>>> {
    let mut map = Vec::new();
    for _ in 0..count {
        let entry = (|| {
            let len = reader.u32()? as usize;
            Some((read_text(reader, len)?, reader.u8()?, reader.f64()?))
        })();
        let Some((entity, kind, version)) = entry else {
            return Ok(None);
        };
        let expected = expected_from(kind, version, || expect_of(entity))?;
        map.push((entity, expected.unwrap_or(Expected::Any)));
    }
    Ok(Some(map))
}

fn read_condition(reader: &mut Reader<'_>) -> Result<Option<Condition>> {
    let (Some(after), Some(count)) = (reader.f64(), reader.u32()) else {
        return Ok(None);
    };
    if count as usize > FILTER_MAX_ITEMS {
        return Err(too_many(Argument::ConditionFilters, count));
    }
    if count as usize > reader.remaining() {
        return Ok(None);
    }
    let filters = (0..count).map(|_| Filter::decode(reader)).collect::<Result<Vec<_>>>()?;
    let after = if after < 0.0 {
        None
    } else {
        Some(position(after).ok_or_else(|| {
            Error::invalid(
                Argument::ConditionAfter,
                "is not a position: an integer from -1 to 2^53 - 1",
            )
        })?)
    };
    Ok(Some(Condition { filters, after }))
}

fn read_event<'a>(reader: &mut Reader<'a>, index: usize) -> Result<Option<NewEvent<'a>>> {
    let Some(fixed) = reader.take(event::BYTES) else {
        return Ok(None);
    };
    let flags = u8_at(fixed, event::FLAGS);
    let kind = MetadataKind::from_number(u8_at(fixed, event::METADATA_KIND));
    let expect_kind = u8_at(fixed, event::EXPECT_KIND);
    let numbered_type = numbered_type(u8_at(fixed, event::USUAL_TYPE));
    let length = |at| u32_at(fixed, at) as usize;
    let version = f64_at(fixed, event::EXPECT_VERSION);
    let id = fixed.get(event::ID..).and_then(<[u8]>::first_chunk).copied();
    let argument = || Argument::Event { index, field: EventField::Expected };
    let expected = expected_from(expect_kind, version, argument)?;
    Ok((|| {
        Some(NewEvent {
            entity: read_text(reader, length(event::ENTITY_LENGTH))?,
            fact: read_text(reader, length(event::FACT_LENGTH))?,
            scope: read_text(reader, length(event::SCOPE_LENGTH))?,
            clock: (flags & event_flag::CLOCK_GIVEN != 0)
                .then_some(reader.take(length(event::CLOCK_LENGTH))?),
            id: id.filter(|_| flags & event_flag::ID_GIVEN != 0),
            content_type: match read_text(reader, length(event::CONTENT_TYPE_LENGTH))? {
                "" => numbered_type?,
                given => given,
            },
            tags: read_tags(reader, length(event::TAG_COUNT))?,
            metadata_kind: kind?,
            metadata: reader.take(length(event::METADATA_LENGTH))?,
            payload: reader.take(length(event::PAYLOAD_LENGTH))?,
            expected,
        })
    })())
}

/// Content types with a number, which need not be spelled out.
fn numbered_type(number: u8) -> Option<&'static str> {
    match number {
        payload_kind::NONE => Some(""),
        payload_kind::JSON => Some("application/json"),
        payload_kind::TEXT => Some("text/plain"),
        payload_kind::BYTES => Some("application/octet-stream"),
        _ => None,
    }
}

fn read_tags<'a>(reader: &mut Reader<'a>, count: usize) -> Option<Vec<&'a str>> {
    if count > reader.remaining() / 4 {
        return None;
    }
    (0..count).map(|_| std::str::from_utf8(reader.bytes32()?).ok()).collect()
}
