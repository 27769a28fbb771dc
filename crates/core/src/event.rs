//! An event before it is recorded, and its limits.

use crate::chain::MetadataKind;
use crate::error::{Argument, Error, EventField, Expected, Result};
use crate::limits;

/// An event to append. It borrows its data, so nothing is copied before it goes into a frame.
#[derive(Debug, Clone)]
pub struct NewEvent<'a> {
    /// Entity, 1 to 1024 bytes, no NUL, not ending in `*`.
    pub entity: &'a str,
    /// Fact, 1 to 256 bytes, no NUL.
    pub fact: &'a str,
    /// Scope, 0 to 1024 bytes, no NUL, not ending in `*`.
    pub scope: &'a str,
    /// Clock, 0 to 64 bytes; `None` lets the store make one.
    pub clock: Option<&'a [u8]>,
    /// A UUID, on all events of an append or on none; `None` lets the store make one.
    pub id: Option<[u8; 16]>,
    /// Up to 64 tags of 1 to 256 bytes.
    pub tags: Vec<&'a str>,
    /// Up to 256 bytes; empty exactly if there is no payload.
    pub content_type: &'a str,
    /// Kind of the metadata.
    pub metadata_kind: MetadataKind,
    /// Metadata; empty if the kind is `None`.
    pub metadata: &'a [u8],
    /// The payload.
    pub payload: &'a [u8],
    /// Expected version of the entity, with earlier events of the append counted.
    pub expected: Option<Expected>,
}

impl Default for NewEvent<'_> {
    fn default() -> Self {
        Self {
            entity: "",
            fact: "",
            scope: "",
            clock: None,
            id: None,
            tags: Vec::new(),
            content_type: "",
            metadata_kind: MetadataKind::None,
            metadata: &[],
            payload: &[],
            expected: None,
        }
    }
}

impl NewEvent<'_> {
    /// Checks every limit and sorts the tags. `index` is the event's number in its append.
    pub(crate) fn check(&mut self, index: usize, payload_max: u64) -> Result<()> {
        let named = |field| Argument::Event { index, field };
        check_name(self.entity, limits::ENTITY_MAX_BYTES, || named(EventField::Entity))?;
        check_no_star(self.entity, || named(EventField::Entity))?;
        check_name(self.fact, limits::FACT_MAX_BYTES, || named(EventField::Fact))?;
        check_text(self.scope, limits::SCOPE_MAX_BYTES, || named(EventField::Scope))?;
        check_no_star(self.scope, || named(EventField::Scope))?;
        check_length(self.clock.map_or(0, <[u8]>::len), limits::CLOCK_MAX_BYTES, || {
            named(EventField::Clock)
        })?;
        check_text(self.content_type, limits::CONTENT_TYPE_MAX_BYTES, || {
            named(EventField::ContentType)
        })?;
        for (nth, tag) in self.tags.iter().enumerate() {
            check_name(tag, limits::TAG_MAX_BYTES, || named(EventField::Tag(nth)))?;
        }
        self.tags.sort_unstable();
        self.tags.dedup();
        if self.tags.len() > limits::TAGS_MAX_COUNT {
            return Err(Error::LimitExceeded {
                argument: named(EventField::Tags),
                unit: "tags",
                limit: limits::TAGS_MAX_COUNT as u64,
                actual: self.tags.len() as u64,
            });
        }
        if self.content_type.is_empty() && !self.payload.is_empty() {
            let reason = "is missing: an event with a payload has one";
            return Err(Error::invalid(named(EventField::ContentType), reason));
        }
        if self.metadata_kind == MetadataKind::None && !self.metadata.is_empty() {
            let reason = "is set, but its kind says that there is none";
            return Err(Error::invalid(named(EventField::Metadata), reason));
        }
        let bytes = self.payload.len() as u64;
        if bytes > payload_max {
            let argument = named(EventField::Payload);
            return Err(Error::LimitExceeded {
                argument,
                unit: "bytes",
                limit: payload_max,
                actual: bytes,
            });
        }
        let both = bytes + self.metadata.len() as u64;
        if both > limits::PAYLOAD_HARD_MAX_BYTES {
            let limit = limits::PAYLOAD_HARD_MAX_BYTES;
            return Err(Error::LimitExceeded {
                argument: named(EventField::Metadata),
                unit: "bytes",
                limit,
                actual: both,
            });
        }
        Ok(())
    }
}

/// Checks a string that must not be empty.
pub(crate) fn check_name(value: &str, max: usize, argument: impl Fn() -> Argument) -> Result<()> {
    if value.is_empty() {
        return Err(Error::invalid(argument(), "is empty; it needs at least 1 byte"));
    }
    check_text(value, max, argument)
}

/// Checks a string of at most `max` bytes without NUL.
pub(crate) fn check_text(value: &str, max: usize, argument: impl Fn() -> Argument) -> Result<()> {
    check_length(value.len(), max, &argument)?;
    if value.as_bytes().contains(&0) {
        return Err(Error::invalid(argument(), "contains a NUL character; names cannot"));
    }
    Ok(())
}

fn check_length(length: usize, max: usize, argument: impl Fn() -> Argument) -> Result<()> {
    if length <= max {
        return Ok(());
    }
    Err(Error::LimitExceeded {
        argument: argument(),
        unit: "bytes",
        limit: max as u64,
        actual: length as u64,
    })
}

fn check_no_star(value: &str, argument: impl Fn() -> Argument) -> Result<()> {
    if value.ends_with('*') {
        return Err(Error::invalid(
            argument(),
            "ends in '*', which means a prefix in URLs, tokens and commands; choose another last character",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn every_limit_is_allowed_and_one_past_it_refused() {
        let long = "x".repeat(1025);
        let ok = NewEvent {
            entity: &long[..1024],
            fact: &long[..256],
            scope: &long[..1024],
            clock: Some(&[0; 64]),
            content_type: &long[..256],
            ..NewEvent::default()
        };
        assert!(ok.clone().check(0, 10).is_ok());
        let too_far: [NewEvent<'_>; 5] = [
            NewEvent { entity: &long, ..ok.clone() },
            NewEvent { fact: &long[..257], ..ok.clone() },
            NewEvent { scope: &long, ..ok.clone() },
            NewEvent { clock: Some(&[0; 65]), ..ok.clone() },
            NewEvent { payload: &[0; 11], ..ok.clone() },
        ];
        for mut event in too_far {
            let error = event.check(3, 10).unwrap_err();
            assert_eq!(error.code(), "ERR_LIMIT_EXCEEDED", "{error}");
            assert_matches!(
                error,
                Error::LimitExceeded { argument: Argument::Event { index: 3, .. }, .. }
            );
        }
        for bad in ["", "a\0b", "a*"] {
            let error = NewEvent { entity: bad, ..ok.clone() }.check(0, 10).unwrap_err();
            assert_eq!(error.code(), "ERR_INVALID_ARGUMENT");
        }
    }
}
