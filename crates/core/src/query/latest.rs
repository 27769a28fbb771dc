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
    /// Takes names with a NUL between each two.
    pub fn joined(names: &str) -> Self {
        Self(names.into())
    }

    /// Fails at the first name that no entity can have.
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
    /// Positions that were found, the next one last, each with the offset after its name.
    found: Vec<(u64, usize)>,
    /// These offsets of the events that were given.
    given: Vec<usize>,
}

impl Latest {
    pub(super) fn new(entities: Entities, within: Option<Arc<Restriction>>) -> Self {
        Self { entities, within, at: 0, found: Vec::new(), given: Vec::new() }
    }

    /// Searches again for all but so many first events, because an entity whose event is hidden by now may
    /// have an older one.
    pub(super) fn go_on_after(&mut self, events: u64) {
        self.given.truncate(events as usize);
        self.at = self.given.last().copied().unwrap_or(0);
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
        self.given.push(after);
        let (part, local) = view.locate(position).ok_or_else(|| view.hole_error(position))?;
        Ok(Some(Hit { part, local, check: false }))
    }
}
