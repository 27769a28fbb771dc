//! The entities and scopes to which a caller is limited.

use std::sync::Arc;

use super::{Filter, Pattern, admits};
use crate::codec::Reader;
use crate::error::Result;

/// The events that exist for a caller with a limited token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restriction {
    /// Their entities; `None` for all.
    pub entity: Option<Vec<Pattern>>,
    /// Their scopes; `None` for all.
    pub scope: Option<Vec<Pattern>>,
}

impl Restriction {
    /// Reads it from a packed filter.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Arc<Self>> {
        let Filter { entity, scope, .. } = Filter::decode(reader)?;
        Ok(Arc::new(Self { entity, scope }))
    }

    pub(crate) fn has_entity(&self, entity: &str) -> bool {
        admits(self.entity.as_deref(), entity)
    }

    pub(crate) fn has_scope(&self, scope: &str) -> bool {
        admits(self.scope.as_deref(), scope)
    }

    /// The filter that matches all its events.
    pub(crate) fn filter(self: &Arc<Self>) -> Filter {
        Filter { within: Some(Arc::clone(self)), ..Filter::default() }
    }

    /// Lets filters match nothing outside of it.
    pub(crate) fn narrow(self: &Arc<Self>, filters: &mut [Filter]) {
        for filter in filters {
            // The records of other entities are not even read, or time and damage would show that they exist.
            if let Some(patterns) = &mut filter.entity {
                patterns.retain(|one| !one.is_exact() || self.has_entity(one.prefix()));
            }
            filter.within = Some(Arc::clone(self));
        }
    }
}
