//! Builds the next proposed change from the queued appends and commands.

use super::{CHANGE_BYTES, EXPIRY, Node};
use crate::change::{self, Command, FencingToken, OwnedValue, Precondition};
use crate::error::{Error, JournalFault, Result};
use crate::format::state::{StateKind, StateValue};
use crate::format::tombstone::{Removal, Tombstone};
use crate::outcome::Receipt;
use crate::writer::{Lanes, Task};

/// A change that this node wants to append to the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each says something else of the change")]
pub struct Proposal {
    /// The change.
    pub change: Vec<u8>,
    /// The number of appends and commands whose outcomes it decides.
    pub taken: Lanes,
    /// Whether it changes nothing.
    pub is_empty: bool,
    /// Whether it has events of appends.
    pub has_appends: bool,
    /// Whether it expires events.
    pub expires: bool,
    /// Whether an outcome says that events are stored, by this change or an earlier one.
    pub has_receipts: bool,
    /// If its events are those of an append that must be alone, that append's sequence number.
    pub alone: Option<u32>,
}

impl Node<'_> {
    /// Validates queued work as the next change. Nothing is written, and no outcome is delivered.
    /// The caller must then call [`Node::keep`], [`Node::lose`] or [`Node::reject`].
    pub fn propose(self, most: Lanes) -> Result<Proposal> {
        let (applied, own) = (*self.part.applied.lock(), self.writer.extent().0);
        if applied != own {
            let reason = format!(
                "its counts of events and deletions are {} and {}, but this copy has {} and {}",
                applied.events, applied.tombstone_count, own.events, own.tombstone_count
            );
            return Err(Error::Journal { fault: JournalFault::Shortened, reason });
        }
        loop {
            if let Some(proposal) = self.try_proposal(most)? {
                return Ok(proposal);
            }
        }
    }

    /// Returns `None` if some of the work timed out meanwhile.
    fn try_proposal(self, most: Lanes) -> Result<Option<Proposal>> {
        let (commands, appends) = self.backlog.take(most, CHANGE_BYTES);
        let (mut values, mut outcomes, mut deletion) = (Vec::new(), Vec::new(), None);
        for (serial, task) in &commands {
            match &**task {
                Task::Command(Command::Values { values: own, fencing_tokens, precondition }) => {
                    let holds = self
                        .check(*precondition)
                        .and_then(|()| self.check_all(fencing_tokens, &values));
                    if holds.is_ok() {
                        values.extend(own.iter().map(OwnedValue::borrowed));
                    }
                    outcomes.push((*serial, holds.map(|()| Receipt::default())));
                }
                // The deletion may depend on values in this change, so it waits for the next one.
                Task::Command(Command::Delete { .. }) if !values.is_empty() => break,
                Task::Command(Command::Delete {
                    tombstone,
                    append,
                    fencing_tokens,
                    precondition,
                }) => {
                    let holds = self
                        .check(Some(*precondition))
                        .and_then(|()| self.check_all(fencing_tokens, &[]))
                        .and_then(|()| self.check_encrypted_snapshots(tombstone));
                    let append = holds.map(|()| append.as_slice());
                    deletion = Some((*serial, append, tombstone));
                    break;
                }
                Task::Append(_) => {}
            }
        }
        let tombstone = deletion.as_ref().map(|(.., tombstone)| *tombstone);
        let (serials, packed): (Vec<_>, Vec<_>) = match deletion {
            Some((serial, append, _)) => (vec![serial], vec![append]),
            None => {
                appends.iter().filter_map(|(serial, task)| Some((*serial, task.append()?))).unzip()
            }
        };
        let tried = self.writer.try_appends(&packed, tombstone)?;
        let has_appends = tried.events > 0 && !tried.has_tombstone;
        let alone = appends.first().and_then(|(_, task)| task.alone()).filter(|_| has_appends);
        let is_stored = |receipt: &Receipt| receipt.positions.is_some();
        let has_receipts = tried.outcomes.iter().flatten().any(is_stored);
        let appends = if tombstone.is_some() { 0 } else { tried.outcomes.len() };
        outcomes.extend(serials.into_iter().zip(tried.outcomes));
        let expiry = tombstone.filter(|one| {
            tried.has_tombstone
                && matches!(one.removal, Removal::Expire(_))
                && !one.is_only_anchor()
        });
        values.extend(expiry.map(|one| StateValue {
            kind: StateKind::Node,
            name: EXPIRY,
            value: Some(&one.id),
            depends_on: None,
        }));
        let proposal = Proposal {
            change: change::finish(tried.commit, &values),
            taken: Lanes { appends, commands: outcomes.len() - appends },
            is_empty: tried.is_empty && values.is_empty(),
            has_appends,
            expires: expiry.is_some(),
            has_receipts,
            alone,
        };
        Ok(self.backlog.set_outcomes(outcomes).then_some(proposal))
    }

    fn check(self, precondition: Option<Precondition>) -> Result<()> {
        let now = self.store.precondition();
        let holds = |precondition: Precondition| {
            precondition.tombstone_count == now.tombstone_count
                && precondition.changes.or(now.changes) == now.changes
        };
        if precondition.is_none_or(holds) { Ok(()) } else { Err(Error::Outdated) }
    }

    /// Fails if an expiry covers an entity that got an encrypted snapshot after the rule checked
    /// for those.
    fn check_encrypted_snapshots(self, tombstone: &Tombstone) -> Result<()> {
        let entities = self.part.newly_encrypted.lock().upgrade();
        let (Removal::Expire(_), Some(entities)) = (&tombstone.removal, entities) else {
            return Ok(());
        };
        let entities = entities.lock().clone();
        let events = self.store.events_of(entities, &tombstone.positions)?;
        if events.is_empty() { Ok(()) } else { Err(Error::Outdated) }
    }

    /// Fails unless all fencing tokens are current, after the values that the change has so far.
    pub(crate) fn check_all(
        self,
        fencing_tokens: &[FencingToken],
        before: &[StateValue<'_>],
    ) -> Result<()> {
        for FencingToken { kind, name, value } in fencing_tokens {
            let holds = match before.iter().rfind(|one| one.kind == *kind && one.name == name) {
                Some(newer) => newer.value == value.as_deref(),
                None => match self.state.get(*kind, name) {
                    Err(Error::StateLost { .. }) => value.is_none(),
                    present => present? == *value,
                },
            };
            if !holds {
                return Err(Error::Outdated);
            }
        }
        Ok(())
    }
}
