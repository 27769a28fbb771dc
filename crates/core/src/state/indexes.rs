//! The definitions of declared indexes. They are values of the state log, so all processes, nodes and backups have them.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use super::{StateKind, StateLog, StateSlot, StateValue};
use crate::error::Result;
use crate::index::IndexDefinition;
use crate::query::DefinitionSource;
use crate::raw::RawStore;

const KIND: StateKind = StateKind::Node;
/// Begins the name of each definition.
const PREFIX: &str = "index/";
/// How long a reader in another process caches the definitions.
const FRESH: Duration = Duration::from_millis(100);

impl StateValue<'_> {
    pub(crate) fn is_index_definition(&self) -> bool {
        self.kind == KIND && self.name.starts_with(PREFIX)
    }
}

impl StateLog<'_> {
    /// Reads the definitions, which queries and maintenance use from then on.
    pub(crate) fn load_indexes(self) -> Result<()> {
        let mut loaded_at = self.slot.indexes_loaded_at.lock();
        *loaded_at = None;
        let (mut definitions, mut after) = (Vec::new(), None);
        loop {
            let page = self.list(KIND, PREFIX, after.as_deref())?;
            definitions.extend(page.values.iter().filter_map(|(name, value)| {
                IndexDefinition::decode(
                    self.store.id(),
                    name.strip_prefix(PREFIX)?,
                    value.as_ref()?,
                )
            }));
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        self.store.declare_indexes(definitions)?;
        *loaded_at = Some(Instant::now());
        Ok(())
    }
}

/// Loads the definitions for a read. It does not keep the store open.
#[derive(Debug)]
pub(crate) struct DefinitionLoader(Weak<RawStore>, Weak<StateSlot>);

impl DefinitionLoader {
    pub(crate) fn new(store: &Arc<RawStore>, slot: &Arc<StateSlot>) -> Self {
        Self(Arc::downgrade(store), Arc::downgrade(slot))
    }
}

impl DefinitionSource for DefinitionLoader {
    fn load(&self, must_be_current: bool) {
        let (Some(store), Some(slot)) = (self.0.upgrade(), self.1.upgrade()) else { return };
        let is_fresh = |at: Instant| !store.follows() || !must_be_current && at.elapsed() < FRESH;
        let is_loaded = slot.indexes_loaded_at.lock().is_some_and(is_fresh);
        if !is_loaded {
            // Without definitions the read only takes longer.
            let _ = StateLog::new(&store, &slot).load_indexes();
        }
    }
}
