//! The description of a read.

use std::ops::Range;
use std::sync::Arc;

use super::latest::Entities;
use crate::chain::Hash;
use crate::codec::{Reader, f64_at, u8_at};
use crate::error::{Argument, Error, Result, too_many};
use crate::filter::{Filter, Restriction};
use crate::format::record::LOST_LINK;
use crate::index::Coordinate;
use crate::layouts::{coordinate, spec, spec_flag, spec_kind};
use crate::limits::FILTER_MAX_ITEMS;
use crate::log::View;
use crate::submission::position;

/// The events or names to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// Every event.
    All,
    /// The events of one entity. `from` and `after` are versions.
    Stream(String),
    /// Events that match any of the filters.
    Query(Vec<Filter>),
    /// The names of a coordinate, in bytewise order.
    Names {
        /// The coordinate.
        of: Coordinate,
        /// Only names with this prefix are listed.
        prefix: String,
        /// The name after which to resume.
        after: Option<String>,
    },
    /// The deletions that are in force, newest first.
    Deletions,
    /// The newest event of each entity that has one. A long read may return an entity twice if events are
    /// hidden or an index is replaced meanwhile. The later result is then the valid one.
    Latest(Entities),
    /// The events at some positions, which are in ascending order. They are read forwards.
    Positions(Arc<[u64]>),
}

/// The order of a query's events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    /// The order in which events were appended.
    #[default]
    Position,
    /// By clock, then by position.
    Clock,
}

/// Identifies an event by its position and the first bytes of its link, so that a diverged log can be
/// detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checkpoint {
    /// The event's position.
    pub position: u64,
    /// The first bytes of the event's link.
    pub link: [u8; 8],
}

impl Checkpoint {
    /// The checkpoint of the event at a position.
    pub(crate) fn at(log: &View, position: u64) -> Result<Self> {
        let head = log.end().checked_sub(1);
        if head < Some(position) {
            return Err(Error::PositionAhead { position, head, condition: None });
        }
        let link = log.link_at(position)?.first_chunk().copied().unwrap_or_default();
        Ok(Self { position, link })
    }

    /// Fails unless the log has this event.
    pub(crate) fn check(&self, log: &View) -> Result<()> {
        let Self { position, link } = *self;
        let head = log.end().checked_sub(1);
        // A lost event keeps its position but its link is unknown, so any link is accepted.
        let is_same = |own: Hash| own.starts_with(&link) || own == LOST_LINK;
        if head >= Some(position) && is_same(log.link_at(position)?) {
            return Ok(());
        }
        Err(Error::CheckpointDiverged { position, head })
    }
}

/// The description of a read: its subject, range and order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadSpec {
    /// The events or names to read.
    pub subject: Subject,
    /// Whether the newest event comes first.
    pub backwards: bool,
    /// Order of a query's events.
    pub order: Order,
    /// The first event to read, in reading order.
    pub from: Option<u64>,
    /// The event after which to resume, in reading order.
    pub after: Option<u64>,
    /// The event after which to resume, which must exist in the log. It replaces `after`, and holds a
    /// position even in a stream read.
    pub checkpoint: Option<Checkpoint>,
    /// Number of events of the log that the read sees; `None` for all events when the read begins.
    pub as_of: Option<u64>,
    /// The read sees only events that were recorded before this time, in microseconds since 1970.
    pub recorded_before_us: Option<u64>,
    /// Maximum number of events to return.
    pub limit: Option<u64>,
    /// Whether to read for a follower: in position order, in parts that end where appends end. Each
    /// batch sees what is visible when it is read.
    pub follows: bool,
    /// Whether batches include the strings and previous links of their events, so that no
    /// [`super::Source`] is needed.
    pub self_contained: bool,
    /// Limits the read to a token's events. Set by [`ReadSpec::restricted`].
    pub within: Option<Arc<Restriction>>,
}

impl ReadSpec {
    /// Reads everything of a subject, from its start.
    pub fn new(subject: Subject) -> Self {
        Self {
            subject,
            backwards: false,
            order: Order::Position,
            from: None,
            after: None,
            checkpoint: None,
            as_of: None,
            recorded_before_us: None,
            limit: None,
            follows: false,
            self_contained: false,
            within: None,
        }
    }

    /// Decodes a packed description.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let Some((&spec_kind::RESTRICTED, rest)) = bytes.split_first() else {
            return Self::decode_unrestricted(bytes);
        };
        let mut reader = Reader::new(rest);
        let within = Restriction::decode(&mut reader)?;
        Self::decode_unrestricted(reader.rest())?.restricted(within)
    }

    /// Restricts the read, as if the log contained only the permitted events.
    pub fn restricted(mut self, within: Arc<Restriction>) -> Result<Self> {
        match &mut self.subject {
            Subject::Query(filters) if !filters.is_empty() => within.narrow(filters),
            Subject::All | Subject::Query(_) => {
                self.subject = Subject::Query(vec![within.filter()]);
            }
            Subject::Deletions => {
                return Err(Error::Forbidden { what: "the list of deletions".to_owned() });
            }
            Subject::Positions(_) => {
                return Err(Error::Forbidden { what: "a list of positions".to_owned() });
            }
            // Followers send queries. Without filters, the missed events of all tenants would be counted.
            _ if self.follows => return Err(Error::invalid(Argument::Read, "is malformed")),
            Subject::Stream(entity) if !within.has_entity(entity) => {
                self.subject =
                    Subject::Query(vec![Filter { entity: Some(Vec::new()), ..within.filter() }]);
            }
            Subject::Stream(_) | Subject::Latest(_) | Subject::Names { .. } => {}
        }
        Ok(Self { within: Some(within), ..self })
    }

    /// The filters of a query.
    pub(crate) fn filters(&self) -> &[Filter] {
        match &self.subject {
            Subject::Query(filters) => filters,
            _ => &[],
        }
    }

    fn decode_unrestricted(bytes: &[u8]) -> Result<Self> {
        let malformed = || Error::invalid(Argument::Read, "is malformed");
        let mut reader = Reader::new(bytes);
        let header = reader.take(spec::BYTES).ok_or_else(malformed)?;
        // NaN means that the number is absent, and -1 means "before position 0".
        let number = |argument: Argument, at: usize| -> Result<Option<i64>> {
            let value = f64_at(header, at);
            match position(value) {
                _ if value.is_nan() => Ok(None),
                Some(value) => Ok(Some(value.cast_signed())),
                None if matches!(argument, Argument::After | Argument::AsOf)
                    && position(-value) == Some(1) =>
                {
                    Ok(Some(-1))
                }
                None => Err(Error::invalid(argument, "is not an integer from 0 to 2^53 - 1")),
            }
        };
        let given = |value: Option<i64>| value.and_then(|value| u64::try_from(value).ok());
        let (kind, flags) = (u8_at(header, spec::KIND), u8_at(header, spec::FLAGS));
        let from = given(number(Argument::From, spec::FROM)?);
        let mut after = given(number(Argument::After, spec::AFTER)?);
        let end = || {
            number(Argument::AsOf, spec::AS_OF)
                .map(|last| last.map(|last| (last + 1).cast_unsigned()))
        };
        let last_ms = f64_at(header, spec::AS_OF);
        let (as_of, recorded_before_us) = match flags & spec_flag::AS_OF_TIME {
            0 => (end()?, None),
            // For a fractional time, the microsecond that contains it is the last one included.
            _ if last_ms.fract() > 0.0 => (None, position((last_ms * 1000.0).floor() + 1.0)),
            _ => (None, end()?.map(|ms| ms.saturating_mul(1000))),
        };
        let limit = given(number(Argument::Limit, spec::LIMIT)?);
        let checkpoint = if flags & spec_flag::AFTER_CHECKPOINT != 0 {
            let position = after.take().ok_or_else(malformed)?;
            let link = reader.take(8).and_then(|link| link.first_chunk()).ok_or_else(malformed)?;
            Some(Checkpoint { position, link: *link })
        } else {
            None
        };
        let subject = Self::subject(kind, &mut reader)?.ok_or_else(malformed)?;
        let only_forwards = spec_flag::BACKWARDS | spec_flag::BY_CLOCK | spec_flag::FOLLOWS;
        if reader.remaining() > 0 || kind == spec_kind::POSITIONS && flags & only_forwards != 0 {
            return Err(malformed());
        }
        if from.is_some() && (after.is_some() || checkpoint.is_some()) {
            return Err(Error::invalid(
                Argument::After,
                "cannot be set together with from: use one of them",
            ));
        }
        let order = if flags & spec_flag::BY_CLOCK != 0 { Order::Clock } else { Order::Position };
        let (backwards, follows, self_contained) = (
            flags & spec_flag::BACKWARDS != 0,
            flags & spec_flag::FOLLOWS != 0,
            flags & spec_flag::SELF_CONTAINED != 0,
        );
        Ok(Self {
            subject,
            backwards,
            order,
            from,
            after,
            checkpoint,
            as_of,
            recorded_before_us,
            limit,
            follows,
            self_contained,
            within: None,
        })
    }

    /// The position after which to resume, for a read whose range is in positions.
    pub(super) fn after_position(&self) -> Option<u64> {
        self.checkpoint.map(|checkpoint| checkpoint.position).or(self.after)
    }

    /// The first position to read, for a follower.
    pub(crate) fn start(&self) -> u64 {
        self.from.or(self.after_position().map(|after| after + 1)).unwrap_or(0)
    }

    /// The range of positions that a query covers.
    pub(crate) fn positions(&self) -> Range<u64> {
        self.start()..self.as_of.unwrap_or(u64::MAX)
    }

    fn subject(kind: u8, reader: &mut Reader<'_>) -> Result<Option<Subject>> {
        fn text(reader: &mut Reader<'_>) -> Option<String> {
            std::str::from_utf8(reader.bytes32()?).ok().map(str::to_owned)
        }
        Ok(match kind {
            spec_kind::ALL => Some(Subject::All),
            spec_kind::STREAM => text(reader).map(Subject::Stream),
            spec_kind::QUERY => match reader.u32() {
                Some(count) if count as usize > FILTER_MAX_ITEMS => {
                    return Err(too_many(Argument::Filters, count));
                }
                Some(count) if count as usize <= reader.remaining() => {
                    let filters = (0..count).map(|_| Filter::decode(reader));
                    Some(Subject::Query(filters.collect::<Result<_>>()?))
                }
                _ => None,
            },
            spec_kind::NAMES => (|| {
                let of = match reader.u8()? {
                    coordinate::ENTITY => Coordinate::Entity,
                    coordinate::FACT => Coordinate::Fact,
                    coordinate::SCOPE => Coordinate::Scope,
                    coordinate::TAG => Coordinate::Tag,
                    _ => return None,
                };
                let prefix = text(reader)?;
                let given = reader.u8()? != 0;
                let after = text(reader)?;
                Some(Subject::Names { of, prefix, after: given.then_some(after) })
            })(),
            spec_kind::LATEST => {
                let (count, names) = (reader.u32(), reader.bytes32().map(std::str::from_utf8));
                let (Some(count), Some(Ok(names))) = (count, names) else { return Ok(None) };
                if count as usize > FILTER_MAX_ITEMS {
                    return Err(too_many(Argument::Entities, count));
                }
                let entities = Entities::joined(names);
                if entities.iter().count() != count as usize {
                    return Err(Error::invalid(
                        Argument::Entities,
                        "has a name with a NUL character, which names cannot contain",
                    ));
                }
                Some(Subject::Latest(entities))
            }
            spec_kind::POSITIONS => {
                let Some(count) = reader.u32() else { return Ok(None) };
                if count as usize > FILTER_MAX_ITEMS {
                    return Err(too_many(Argument::Read, count));
                }
                let next = |_| position(f64_at(reader.take(8)?, 0));
                let listed: Option<Arc<[u64]>> = (0..count).map(next).collect();
                listed.filter(|listed| listed.is_sorted_by(|a, b| a < b)).map(Subject::Positions)
            }
            spec_kind::DELETIONS => Some(Subject::Deletions),
            _ => None,
        })
    }
}
