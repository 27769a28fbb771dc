//! Finds the newest events of several entities. They are looked up together, so that waits for memory overlap.

use std::sync::Arc;

use super::hit::Hit;
use super::restricted::newest_within;
use crate::error::{Argument, Result};
use crate::event::check_name;
use crate::filter::Restriction;
use crate::limits::ENTITY_MAX_BYTES;
use crate::log::View;

/// Entities that are looked up together.
const TOGETHER: usize = 128;

/// The names of some entities, in one string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entities(Arc<str>);

impl Entities {
    /// Wraps names that are separated by NUL characters.
    pub fn joined(names: &str) -> Self {
        Self(names.into())
    }

    /// Fails at the first invalid entity name.
    pub(crate) fn check(&self) -> Result<()> {
        let check =
            |(index, name)| check_name(name, ENTITY_MAX_BYTES, || Argument::EntityAt(index));
        self.iter().enumerate().try_for_each(check)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.split('\0')
    }
}

/// The newest event of each entity that has one, in the order of the names.
#[derive(Debug, Clone)]
pub(super) struct Latest {
    entities: Entities,
    within: Option<Arc<Restriction>>,
    /// Offset of the first name that was not looked up.
    at: usize,
    /// A stack of the positions found, each with the offset just after its entity's name.
    found: Vec<(u64, usize)>,
    /// For each event returned so far, the offset just after its entity's name.
    returned: Vec<usize>,
}

impl Latest {
    pub(super) fn new(entities: Entities, within: Option<Arc<Restriction>>) -> Self {
        Self { entities, within, at: 0, found: Vec::new(), returned: Vec::new() }
    }

    /// Keeps the first `events` results and repeats the lookup for the rest. An entity whose newest event has
    /// since been hidden may have an older visible one.
    pub(super) fn resume_after(&mut self, events: u64) {
        self.returned.truncate(events as usize);
        self.at = self.returned.last().copied().unwrap_or(0);
        self.found.clear();
    }

    pub(super) fn next(&mut self, view: &View) -> Result<Option<Hit>> {
        while self.found.is_empty()
            && let Some(rest) = self.entities.0.get(self.at..)
        {
            let names: Vec<&str> = rest.split('\0').take(TOGETHER).collect();
            let (mut found, mut at) = (Vec::with_capacity(names.len()), self.at);
            for (name, head) in names.iter().zip(view.heads_of(&names)?) {
                at += name.len() + 1;
                let newest = head
                    .map(|head| newest_within(view, name, head, self.within.as_deref()))
                    .transpose()?;
                found.extend(newest.flatten().map(|newest| (newest.position, at)));
            }
            found.reverse();
            (self.found, self.at) = (found, at);
        }
        let Some((position, after)) = self.found.pop() else { return Ok(None) };
        self.returned.push(after);
        let (part, local) = view.locate(position).ok_or_else(|| view.hole_error(position))?;
        Ok(Some(Hit { part, local, check: false }))
    }
}
