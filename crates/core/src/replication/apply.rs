//! Applies changes, of this node or another one, and saves the applied index. That index is a position in
//! the journal, encoded by the caller; the engine only stores it.

use std::sync::atomic::Ordering;

use super::{APPLIED_INDEX, FINAL, Node};
use crate::change::{COMPLETE, Change, Commit, Extent, bytes_of, complete_value};
use crate::codec::Reader;
use crate::error::{Error, JournalFault, Result};
use crate::format::state::{StateKind, StateValue};
use crate::state::entity_of_encrypted;

/// Bytes of values of several changes that are written together.
const TOGETHER_BYTES: usize = 4 << 20;

/// A value that a change has set or removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedValue {
    /// Its kind.
    pub kind: StateKind,
    /// Its name.
    pub name: String,
}

fn changed(reason: String) -> Error {
    Error::Journal { fault: JournalFault::Changed, reason }
}

fn encode_applied_index(extent: Extent, applied_index: &[u8]) -> Vec<u8> {
    let mut saved = Vec::new();
    extent.put(&mut saved);
    saved.extend_from_slice(applied_index);
    saved
}

fn applied_index_value(extent: Extent, saved: &[u8]) -> StateValue<'_> {
    let (value, depends_on) = (Some(saved), extent.events.checked_sub(1));
    StateValue { kind: StateKind::Node, name: APPLIED_INDEX, value, depends_on }
}

/// Whether a value affects what retention rules may expire.
fn concerns_rules(one: &StateValue<'_>) -> bool {
    matches!(one.kind, StateKind::Retention | StateKind::Model)
        || one.kind == StateKind::Snapshot && one.value.is_none()
}

/// Whether a value pauses or resumes a consumer, whose owner must learn of that.
fn is_pause(one: &StateValue<'_>) -> bool {
    one.kind == StateKind::Waiting && one.name.starts_with("\0\0")
}

impl Node<'_> {
    /// Returns the last saved applied index, from which the node resumes. The store may already
    /// have later changes, which are safe to apply again. Returns `None` if there is no index, or
    /// events or values were lost.
    pub fn resume(self) -> Result<Option<Vec<u8>>> {
        let Some(value) = self.state.get(StateKind::Node, APPLIED_INDEX)? else { return Ok(None) };
        let mut reader = Reader::new(&value);
        let Some(extent) = Extent::read(&mut reader) else { return Ok(None) };
        if extent.tombstone_count > self.writer.extent().0.tombstone_count || !self.is_complete()? {
            return Ok(None);
        }
        *self.part.applied.lock() = extent;
        Ok(Some(reader.rest().to_vec()))
    }

    /// Turns the store into a node that starts at `applied_index`, where the log had `extent`. From
    /// now on, all writes go through the journal. If the store `was_empty` at that point, its
    /// values are cleared, because the journal will replay them.
    pub fn begin(self, extent: Extent, applied_index: &[u8], was_empty: bool) -> Result<()> {
        self.mark(true)?;
        if was_empty {
            self.state.clear()?;
        }
        let mut applied = self.part.applied.lock();
        let saved = encode_applied_index(extent, applied_index);
        let stubs = complete_value(self.store.stubs());
        let complete = StateValue {
            kind: StateKind::Node,
            name: COMPLETE,
            value: Some(&stubs),
            depends_on: None,
        };
        self.write(&[complete, applied_index_value(extent, &saved)])?;
        *applied = extent;
        Ok(())
    }

    fn is_complete(self) -> Result<bool> {
        Ok(self.state.get(StateKind::Node, COMPLETE)?.is_some())
    }

    /// Applies changes in order, skipping commits that the log already has. `applied_index` is the
    /// index after the last change. It is saved if the changes set values, or if `is_due` is set.
    ///
    /// Returns the changed values that the caller must react to: those of the kind `Node`, and
    /// other nodes' changes that affect retention or pause a consumer. After an error, the same
    /// changes may be applied again.
    pub fn apply(
        self,
        changes: &[&[u8]],
        is_own: bool,
        applied_index: &[u8],
        is_due: bool,
    ) -> Result<Vec<ChangedValue>> {
        self.store.check_writable()?;
        let mut applied = self.part.applied.lock();
        let (mut extent, mut values, mut reported) = (*applied, Vec::new(), Vec::new());
        let (mut bytes, mut has_values) = (0, false);
        for change in changes {
            let Change { commit, values: own } = Change::decode(change)
                .ok_or_else(|| changed("it does not match its checksum".to_owned()))?;
            if commit.start != extent {
                let (theirs, own) = (commit.start.events, extent.events);
                return Err(changed(format!(
                    "it belongs to another log, and begins at position {theirs} instead of {own}"
                )));
            }
            let own_bytes = bytes_of(own.iter().copied());
            // Write pending values before a tombstone, because an expiry may rely on a snapshot
            // among them.
            if commit.tombstone.is_some() || bytes + own_bytes > TOGETHER_BYTES {
                self.write(&std::mem::take(&mut values))?;
                bytes = 0;
            }
            self.commit(&commit)?;
            let is_reported = |one: &&StateValue<'_>| {
                one.kind == StateKind::Node || !is_own && (concerns_rules(one) || is_pause(one))
            };
            let value =
                |one: &StateValue<'_>| ChangedValue { kind: one.kind, name: one.name.to_owned() };
            reported.extend(own.iter().filter(is_reported).map(value));
            (extent, bytes, has_values) =
                (commit.end(), bytes + own_bytes, has_values || !own.is_empty());
            values.extend(own);
        }
        if has_values || is_due {
            let saved = encode_applied_index(extent, applied_index);
            self.write(&[&values[..], &[applied_index_value(extent, &saved)]].concat())?;
            if !self.is_complete()? {
                let reason = "it is a node that has lost values to damage in state/; open it again, which \
                              gets them back or says how";
                return Err(Error::ReadOnly { reason: reason.to_owned() });
            }
        }
        *applied = extent;
        if reported.iter().any(|one| matches!(one.kind, StateKind::Retention | StateKind::Snapshot))
        {
            self.part.rule_changes.fetch_add(1, Ordering::AcqRel);
        }
        if reported.iter().any(|one| one.kind != StateKind::Node || one.name == FINAL) {
            self.part.changes.fetch_add(1, Ordering::AcqRel);
        }
        Ok(reported)
    }

    pub(super) fn write(self, values: &[StateValue<'_>]) -> Result<()> {
        if values.is_empty() {
            return Ok(());
        }
        self.state.set_here(values)?;
        if let Some(entities) = self.part.newly_encrypted.lock().upgrade() {
            let snapshots = values.iter().filter(|one| one.kind == StateKind::Snapshot);
            let encrypted = snapshots.filter_map(|one| entity_of_encrypted(one.name));
            entities.lock().extend(encrypted.map(str::to_owned));
        }
        Ok(())
    }

    fn commit(self, commit: &Commit<'_>) -> Result<()> {
        let (own, end) = (self.writer.extent().0, commit.end());
        self.writer.note_refused(&commit.refused);
        if commit.is_empty() {
            return Ok(());
        }
        if own == commit.start {
            return self.store.apply(commit);
        }
        let last = end.events.checked_sub(1).filter(|_| !commit.events.is_empty());
        let is_there = own.events >= end.events && own.tombstone_count >= end.tombstone_count;
        let has_link = |last| Ok(self.store.checkpoint_at(last)?.link == commit.links.last);
        if is_there && last.map_or(Ok(true), has_link)? {
            return Ok(());
        }
        Err(changed(format!("this copy has other events from position {} on", commit.start.events)))
    }
}
