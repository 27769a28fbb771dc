//! Makes a change of the work that waits.

use super::{CHANGE_BYTES, EXPIRY, Node};
use crate::change::{self, Basis, Decision, Guard, OwnedValue};
use crate::error::{Error, JournalFault, Result};
use crate::format::forgetting::Removal;
use crate::format::state::{StateKind, StateValue};
use crate::outcome::Receipt;
use crate::writer::{Lanes, Task};

/// A change that this node wants to put.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each says something else of the change")]
pub struct Proposal {
    /// The change.
    pub change: Vec<u8>,
    /// The work that has its outcome with it.
    pub taken: Lanes,
    /// Whether it changes nothing.
    pub is_empty: bool,
    /// Whether it has events of appends.
    pub has_appends: bool,
    /// Whether a retention rule hides events with it.
    pub expires: bool,
    /// Whether an outcome says that events are stored, by this change or an earlier one.
    pub has_receipts: bool,
}

impl Node<'_> {
    /// Judges work that waits, as the next change after those that were applied. Nothing of it is written,
    /// and no outcome leaves. [`Node::keep`] or [`Node::lose`] has to follow.
    pub fn propose(self, most: Lanes) -> Result<Proposal> {
        let (applied, own) = (*self.part.applied.lock(), self.writer.extent().0);
        if applied != own {
            let reason = format!(
                "its counts of events and deletions are {} and {}, but this copy has {} and {}",
                applied.events, applied.forgettings, own.events, own.forgettings
            );
            return Err(Error::Journal { fault: JournalFault::Shortened, reason });
        }
        loop {
            if let Some(proposal) = self.try_proposal(most)? {
                return Ok(proposal);
            }
        }
    }

    /// Returns `None` if some of the work was given up meanwhile.
    fn try_proposal(self, most: Lanes) -> Result<Option<Proposal>> {
        let (decisions, appends) = self.backlog.take(most, CHANGE_BYTES);
        let (mut values, mut outcomes, mut forgets) = (Vec::new(), Vec::new(), None);
        for (serial, task) in &decisions {
            match &**task {
                Task::Decision(Decision::Values { values: own, guards, basis }) => {
                    let holds = self.check(*basis).and_then(|()| self.check_all(guards, &values));
                    if holds.is_ok() {
                        values.extend(own.iter().map(OwnedValue::borrowed));
                    }
                    outcomes.push((*serial, holds.map(|()| Receipt::default())));
                }
                // Values of the same change may be what it rests on.
                Task::Decision(Decision::Forget { .. }) if !values.is_empty() => break,
                Task::Decision(Decision::Forget { forgetting, append, guards, basis }) => {
                    let holds = self.check(Some(*basis)).and_then(|()| self.check_all(guards, &[]));
                    let append = holds.map(|()| append.as_slice());
                    forgets = Some((*serial, append, forgetting));
                    break;
                }
                Task::Append(_) => {}
            }
        }
        let forgetting = forgets.as_ref().map(|(.., forgetting)| *forgetting);
        let (serials, packed): (Vec<_>, Vec<_>) = match forgets {
            Some((serial, append, _)) => (vec![serial], vec![append]),
            None => {
                appends.iter().filter_map(|(serial, task)| Some((*serial, task.append()?))).unzip()
            }
        };
        let tried = self.writer.try_appends(&packed, forgetting)?;
        let is_stored = |receipt: &Receipt| receipt.positions.is_some();
        let has_receipts = tried.outcomes.iter().flatten().any(is_stored);
        let appends = if forgetting.is_some() { 0 } else { tried.outcomes.len() };
        outcomes.extend(serials.into_iter().zip(tried.outcomes));
        let expiry =
            forgetting.filter(|one| tried.forgets && matches!(one.removal, Removal::Expire(_)));
        values.extend(expiry.map(|one| StateValue {
            kind: StateKind::Node,
            name: EXPIRY,
            value: Some(&one.id),
            rests_on: None,
        }));
        let proposal = Proposal {
            change: change::finish(tried.commit, &values),
            taken: Lanes { appends, decisions: outcomes.len() - appends },
            is_empty: tried.is_empty && values.is_empty(),
            has_appends: tried.events > 0 && !tried.forgets,
            expires: expiry.is_some(),
            has_receipts,
        };
        Ok(self.backlog.judge(outcomes).then_some(proposal))
    }

    fn check(self, basis: Option<Basis>) -> Result<()> {
        let now = self.store.basis();
        let holds = |basis: Basis| {
            basis.forgettings == now.forgettings && basis.changes.or(now.changes) == now.changes
        };
        if basis.is_none_or(holds) { Ok(()) } else { Err(Error::Outdated) }
    }

    /// Fails unless all guards hold, after the values that the change has so far.
    pub(crate) fn check_all(self, guards: &[Guard], before: &[StateValue<'_>]) -> Result<()> {
        for Guard { kind, name, value } in guards {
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
