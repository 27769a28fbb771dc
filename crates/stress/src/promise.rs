//! The engine's promises: what it has told its callers, and a power cut must not undo.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use tetralog_core::Error;

/// Something that the engine reported, which must remain true after a crash.
#[derive(Debug, Clone)]
pub enum Promise {
    /// An append was acknowledged.
    Acknowledged {
        /// The number of the append.
        append: u64,
        /// Position of its first event.
        position: u64,
        /// Whether the append was acknowledged as durable.
        durable: bool,
    },
    /// Everything that was acknowledged before is durable.
    Synced,
    /// The events below a position are durable.
    SyncedBelow(u64),
    /// An entity has reached a version, and the events up to it are durable.
    Reached {
        /// The entity.
        entity: String,
        /// Its version.
        version: u64,
    },
    /// A recovery found these appends. They must stay, and no other earlier append may come back.
    Settled {
        /// The appends, each with its first position.
        found: BTreeMap<u64, u64>,
        /// The number of the next append.
        next: u64,
    },
    /// This number of torn bytes was cut off and kept.
    KeptAside(u64),
    /// A value of the state log was set to a number.
    Set {
        /// Its name.
        name: String,
        /// The number, which is larger than those before it.
        number: u64,
    },
}

/// Records each promise of an engine at the moment when it is made.
pub trait Witness: Send + Sync + Debug {
    /// Records a promise.
    fn promise(&self, promise: Promise);

    /// Records a failed append, or another failure if there is no number.
    fn failed(&self, _append: Option<u64>, _error: &Error) {}
}

/// All promises up to a moment.
#[derive(Debug, Clone, Default)]
pub struct Promises {
    /// Positions of acknowledged appends, by number.
    pub acknowledged: BTreeMap<u64, u64>,
    /// Numbers of the appends that are durable.
    pub durable: BTreeSet<u64>,
    /// The events below this position are durable.
    pub below: u64,
    /// Newest known version of entities.
    pub reached: BTreeMap<String, u64>,
    /// Appends below this number are either acknowledged or gone for good.
    pub closed: u64,
    /// Whether torn bytes were cut off and kept.
    pub kept_aside: bool,
    /// Numbers in the state log, by name.
    pub values: BTreeMap<String, u64>,
}

impl Promises {
    /// Adds a promise.
    pub fn add(&mut self, promise: &Promise) {
        match promise {
            Promise::Acknowledged { append, position, durable } => {
                self.acknowledged.insert(*append, *position);
                if *durable {
                    self.durable.insert(*append);
                }
            }
            Promise::Synced => self.durable.extend(self.acknowledged.keys()),
            Promise::SyncedBelow(position) => self.below = self.below.max(*position),
            Promise::Reached { entity, version } => {
                let reached = self.reached.entry(entity.clone()).or_default();
                *reached = (*reached).max(*version);
            }
            Promise::Settled { found, next } => {
                self.acknowledged.clone_from(found);
                self.durable = found.keys().copied().collect();
                self.closed = *next;
            }
            Promise::KeptAside(bytes) => self.kept_aside |= *bytes > 0,
            Promise::Set { name, number } => {
                self.values.insert(name.clone(), *number);
            }
        }
    }

    /// The promises that still hold after a power cut.
    #[must_use]
    pub fn after_power_cut(&self) -> Self {
        let mut left = self.clone();
        left.acknowledged.retain(|append, _| self.durable.contains(append));
        left
    }

    /// The promises that hold while the system is running. It keeps everything written, so all
    /// acknowledged appends are there.
    #[must_use]
    pub fn without_power_cut(&self) -> Self {
        let durable = self.acknowledged.keys().copied().collect();
        Self { durable, ..self.clone() }
    }
}
