//! Writes values to the state log, directly or through a node's journal.

use std::sync::atomic::Ordering;

use super::value::DEPENDS_ON_LEN;
use super::{StateKind, StateLog, StateStatus, StateValue, loss, replacement};
use crate::change::{Command, FencingToken, OwnedValue, bytes_of};
use crate::error::{Argument, Error, Result};
use crate::limits::{FRAME_MAX_BYTES, PAYLOAD_HARD_MAX_BYTES};
use crate::raw::Purpose;

/// Maximum bytes that a node sets in one call, in addition to the largest value. This keeps the
/// values within the event count and frame size of one append.
const SEVERAL_MAX_BYTES: u64 = 15 << 20;

impl StateValue<'_> {
    /// Whether only nodes need it, to coordinate. The kind `Node` also has records of the store itself.
    pub(crate) fn is_of_cluster(&self) -> bool {
        let is_of_store = self.is_index_definition()
            || self.is_anchor()
            || ["vault", "personal", "dropped"].contains(&self.name)
            || self.name.starts_with("deletion/");
        self.kind == StateKind::Node && !is_of_store
    }

    fn check(&self) -> Result<()> {
        let bytes = self.value.map_or(0, <[u8]>::len) + self.name.len() + DEPENDS_ON_LEN;
        if bytes as u64 <= PAYLOAD_HARD_MAX_BYTES {
            return Ok(());
        }
        Err(Error::LimitExceeded {
            argument: Argument::Value,
            unit: "bytes",
            limit: PAYLOAD_HARD_MAX_BYTES,
            actual: bytes as u64,
        })
    }
}

/// Decides how much of the reserve a write may borrow. Rules, removals and the store's own records come first, because
/// they are the way to free space.
fn purpose_of(values: &[StateValue<'_>]) -> Purpose {
    let is_own = |one: &StateValue<'_>| {
        one.kind == StateKind::Retention || one.kind == StateKind::Node && !one.is_of_cluster()
    };
    let only_removes = values.iter().all(|one| one.value.is_none() || one.is_of_cluster())
        && values.iter().any(|one| one.value.is_none());
    if only_removes || values.iter().any(is_own) { Purpose::Removal } else { Purpose::Progress }
}

impl StateLog<'_> {
    /// Sets and removes values atomically. On return they are durable, and so are the events that
    /// they depend on.
    pub fn set(self, values: &[StateValue<'_>]) -> Result<()> {
        self.set_if(values, Vec::new())
    }

    /// Like [`StateLog::set`]. A node sets them on all nodes, and fails with [`Error::Outdated`] if a fencing
    /// token is outdated when the command is proposed. In other stores nobody but the caller sets values.
    pub fn set_if(
        self,
        values: &[StateValue<'_>],
        fencing_tokens: Vec<FencingToken>,
    ) -> Result<()> {
        self.store.check_writable()?;
        self.store.shared().check_fence()?;
        values.iter().try_for_each(StateValue::check)?;
        if self.needs_anchor(values)? {
            return self.set_anchored(values, &fencing_tokens);
        }
        self.commit(values, fencing_tokens)
    }

    /// Writes values here, or through the journal of a node.
    pub(super) fn commit(
        self,
        values: &[StateValue<'_>],
        fencing_tokens: Vec<FencingToken>,
    ) -> Result<()> {
        if !self.store.is_node() {
            return self.set_here(values);
        }
        // Reject values that could never be applied before they reach the journal.
        let actual = bytes_of(values.iter().copied()) as u64;
        let largest = values.iter().map(|one| bytes_of([*one])).max().unwrap_or(0) as u64;
        let limit = (largest + SEVERAL_MAX_BYTES).min(FRAME_MAX_BYTES);
        if actual > limit {
            return Err(Error::LimitExceeded {
                argument: Argument::Value,
                unit: "bytes",
                limit,
                actual,
            });
        }
        let mut positions = values.iter().filter_map(|one| one.depends_on);
        positions.try_for_each(|position| self.store.checkpoint_at(position).map(drop))?;
        let values = values.iter().map(OwnedValue::of).collect();
        self.store
            .submit_command(Command::Values { values, fencing_tokens, precondition: None })
            .map(drop)
    }

    /// Removes all values, for a node that is about to get them from its journal.
    pub(crate) fn clear(self) -> Result<()> {
        let _alone = self.slot.writing.lock();
        if !matches!(self.find()?, StateStatus::Nothing) {
            self.replace(replacement::make_empty(self.store))?;
        }
        loss::clear(self.store)
    }

    /// Counts the writes since opening, except those by which nodes coordinate, such as heartbeats.
    pub(crate) fn write_count(self) -> u64 {
        self.slot.writes.load(Ordering::Acquire)
    }

    /// Writes values to the state log of this copy.
    pub(crate) fn set_here(self, values: &[StateValue<'_>]) -> Result<()> {
        self.store.with_reserve(purpose_of(values), || self.append(values))?;
        if !values.iter().all(StateValue::is_of_cluster) {
            self.slot.writes.fetch_add(1, Ordering::Release);
        }
        if values.iter().any(StateValue::is_index_definition) {
            // If this fails, the next query tries again.
            let _ = self.load_indexes();
        }
        Ok(())
    }

    fn append(self, values: &[StateValue<'_>]) -> Result<()> {
        let needed = values.iter().map(|one| match (one.kind, one.depends_on) {
            // An application may make its values from any event that it has seen.
            (StateKind::Meta, _) => self.store.watermark(),
            (_, depends_on) => depends_on.map_or(0, |position| position + 1),
        });
        self.store.sync_below(needed.max().unwrap_or(0))?;
        let event = |one: &StateValue<'_>| {
            one.depends_on.map(|at| self.store.checkpoint_at(at)).transpose()
        };
        let depends_on = values.iter().map(event).collect::<Result<Vec<_>>>()?;
        let _alone = self.slot.writing.lock();
        let open = self.writable()?;
        let appended = open.append(values, &depends_on);
        if let Err(Error::Poisoned { reason }) = appended {
            // Reopening the state log determines what is durable.
            self.slot.change(StateStatus::Unknown);
            let path = open.store.directory().to_owned();
            let message = format!("{reason}; whether the value is stored is unknown: set it again");
            return Err(Error::Io { path, errno: "EIO".to_owned(), message });
        }
        // The values are stored, whether the state log can be replaced or not.
        let _ = self.replace_if_due(&open);
        appended
    }
}
