//! Ties the state log to the event log, to detect an older or foreign copy of `state/`.
//!
//! Such a copy passes every MAC check, but its retention rules could destroy signed events. So in a
//! protected store, a change of rules takes three steps: the log proposes an anchor, the state log
//! stores the change with that anchor, and the log confirms it. Rules apply only if the log accepts
//! their anchor, which it does after a crash at any step.
//!
//! The first value of a protected store takes the same steps. A confirmed anchor therefore proves
//! that a state log exists, which the manifest cannot, because it has no MAC.
//!
//! In every store, the log also records when it drops events that only saved states preserve.
//! Verification can then detect an older state log that lacks those states.

use super::name::is_newest_snapshot;
use super::{StateKind, StateLog, StateStatus, StateValue, loss};
use crate::change::{COMPLETE, FencingToken, Precondition};
use crate::error::{Error, Result};
use crate::format::anchor::{Anchor, AnchorKind, Anchors};
use crate::host::random_uuid;
use crate::raw::nothing;

const KIND: StateKind = StateKind::Node;
/// The anchor of the last change of rules. An empty value counts as none.
const RULES: &str = "anchor/rules";
/// The newest anchor for saved states.
const STATES: &str = "anchor/states";

impl StateValue<'_> {
    pub(crate) fn is_anchor(&self) -> bool {
        self.kind == KIND && [RULES, STATES].contains(&self.name)
    }
}

fn value<'a>(name: &'a str, bytes: &'a [u8]) -> StateValue<'a> {
    StateValue { kind: KIND, name, value: Some(bytes), depends_on: None }
}

fn removals(rules: &[String]) -> impl Iterator<Item = StateValue<'_>> {
    let kind = StateKind::Retention;
    rules.iter().map(move |name| StateValue { kind, name, value: None, depends_on: None })
}

fn decode(bytes: Option<&[u8]>) -> Option<Anchor> {
    bytes?.try_into().ok().map(Anchor)
}

impl StateLog<'_> {
    fn anchors(self) -> Result<Anchors> {
        self.store.with_view(|view| Ok(view.tombstones().anchors.clone()))
    }

    fn is_protected(self) -> bool {
        self.store.shared().integrity().is_some()
    }

    /// Writes an anchor to the log. The caller holds the lock of deletions.
    fn commit_anchor(self, anchor: Anchor) -> Result<()> {
        loop {
            let precondition = Precondition { changes: None, ..self.store.precondition() };
            match self.store.commit(&nothing(), &anchor.tombstone(), precondition, &[]) {
                Err(Error::Outdated) => {}
                committed => return committed.map(drop),
            }
        }
    }

    /// Whether the state log is older than the log requires, or belongs to another history. Never
    /// true on a node, which catches up from its journal.
    pub(super) fn is_mismatched(self) -> Result<bool> {
        let is_node = self.get(KIND, COMPLETE)?.is_some();
        Ok(!is_node && (!self.has_current_rules()? || self.generations()?.is_behind()))
    }

    /// Accepts a mismatched state log by re-anchoring it. Rules whose anchor the log rejects are
    /// removed.
    pub(super) fn accept_mismatch(self) -> Result<()> {
        let (anchors, dropped) = (self.anchors()?, self.rejected_rules()?);
        let (confirmed, states) = (anchors.confirmed, self.states_anchor(anchors.generation));
        let mut values = vec![value(STATES, &states.0)];
        if let Some(dropped) = &dropped {
            values.extend(removals(dropped));
            values.push(value(RULES, confirmed.as_ref().map_or(&[], |anchor| &anchor.0)));
        }
        self.set_here(&values)
    }
}

/// The anchors of rules.
impl StateLog<'_> {
    /// Whether the log accepts the anchor of the stored rules.
    pub(super) fn has_current_rules(self) -> Result<bool> {
        let mut before = self.anchors()?;
        loop {
            let own = decode(self.get(KIND, RULES)?.as_deref());
            let after = self.anchors()?;
            if after.accepts(own) || after == before {
                return Ok(after.accepts(own));
            }
            before = after;
        }
    }

    /// The names of the stored rules if the log rejects their anchor, and otherwise `None`.
    pub(super) fn rejected_rules(self) -> Result<Option<Vec<String>>> {
        if self.has_current_rules()? {
            return Ok(None);
        }
        let (mut names, mut after) = (Vec::new(), None);
        loop {
            let page = self.list_stored(StateKind::Retention, "", after.as_deref())?;
            names.extend(page.values.into_iter().filter_map(|(name, value)| value.map(|_| name)));
            after = page.next;
            if after.is_none() {
                return Ok(Some(names));
            }
        }
    }

    /// Whether rolling back these values could expire events that would otherwise be kept. That
    /// includes removing a snapshot, because a snapshot allows the events behind it to expire.
    /// The first values need an anchor too.
    pub(super) fn needs_anchor(self, values: &[StateValue<'_>]) -> Result<bool> {
        let is_rule = |one: &StateValue<'_>| one.kind == StateKind::Retention;
        let removes_snapshot = |one: &StateValue<'_>| {
            one.kind == StateKind::Snapshot && one.value.is_none() && is_newest_snapshot(one.name)
        };
        Ok(self.is_protected()
            && (values.iter().any(is_rule)
                || self.lacks_first_anchor()?
                || values.iter().any(removes_snapshot)
                    && self.may_have(StateKind::Retention, "")?))
    }

    /// A node needs none, because it gets missing values from its journal.
    fn lacks_first_anchor(self) -> Result<bool> {
        Ok(!self.store.is_node() && !self.store.has_confirmed_anchor()?)
    }

    /// Sets values under a new anchor, which invalidates the rules of every earlier copy of the
    /// state log. Rules whose anchor the log rejected are removed.
    pub(super) fn set_anchored(
        self,
        values: &[StateValue<'_>],
        fencing_tokens: &[FencingToken],
    ) -> Result<()> {
        let _one_at_a_time = self.store.lock_deletions();
        loop {
            let before = self.get(KIND, RULES)?;
            let rejected = self.rejected_rules()?;
            let anchor =
                Anchor::new(AnchorKind::Proposed, 0, random_uuid(&*self.store.shared().host));
            self.commit_anchor(anchor)?;
            let mut all: Vec<_> = removals(rejected.as_deref().unwrap_or_default()).collect();
            all.extend_from_slice(values);
            all.push(value(RULES, &anchor.0));
            // With this token, nodes store their changes in the order of the proposals.
            let own = FencingToken { kind: KIND, name: RULES.to_owned(), value: before.clone() };
            match self.commit(&all, [fencing_tokens, &[own]].concat()) {
                Err(Error::Outdated) if self.get(KIND, RULES)? != before => continue,
                committed => committed?,
            }
            if rejected.is_some_and(|names| !names.is_empty()) {
                loss::note(self.store, loss::Cause::Mismatch)?;
            }
            let confirmed = self.commit_anchor(anchor.with_kind(AnchorKind::Confirmed));
            // On a node the journal already has the change, so a failed confirmation can wait for
            // the next attempt.
            return if self.store.is_node() { Ok(()) } else { confirmed };
        }
    }

    /// Anchors the current rules of a protected store, if a crash left their change unconfirmed or
    /// the state log is from before there were anchors.
    pub fn anchor_rules(self) -> Result<()> {
        if !self.is_protected() || self.store.check_writable().is_err() {
            return Ok(());
        }
        let Some(own) = decode(self.get(KIND, RULES)?.as_deref()) else {
            let is_due = self.lacks_first_anchor()? && matches!(self.find()?, StateStatus::Open(_));
            return if is_due { self.set_anchored(&[], &[]) } else { Ok(()) };
        };
        let is_unconfirmed = || Ok::<_, Error>(self.anchors()?.proposed.contains(&own));
        if is_unconfirmed()? {
            let _one_at_a_time = self.store.lock_deletions();
            if is_unconfirmed()? {
                self.commit_anchor(own.with_kind(AnchorKind::Confirmed))?;
            }
        }
        Ok(())
    }
}

/// The generation of saved states that the log relies on, and the one that the state log has.
#[derive(Debug, Clone, Copy)]
struct Generations {
    needed: u64,
    own: u64,
}

impl Generations {
    fn is_behind(self) -> bool {
        self.own < self.needed
    }
}

/// The anchors of saved states.
impl StateLog<'_> {
    fn generations(self) -> Result<Generations> {
        // A new generation is written to the state log first, so read the state log last.
        let needed = self.anchors()?.generation;
        let own = decode(self.get(KIND, STATES)?.as_deref()).map_or(0, Anchor::generation);
        Ok(Generations { needed, own })
    }

    fn states_anchor(self, generation: u64) -> Anchor {
        Anchor::new(AnchorKind::States, generation, random_uuid(&*self.store.shared().host))
    }

    /// Starts a new generation of saved states, and returns the anchor to write to the log. Returns
    /// `None` on a node, which needs none. The caller holds the deletion lock.
    pub(crate) fn next_generation(self) -> Result<Option<Anchor>> {
        if self.store.is_node() {
            return Ok(None);
        }
        let before = self.generations()?;
        let anchor = self.states_anchor(before.own.max(before.needed) + 1);
        self.set_here(&[value(STATES, &anchor.0)])?;
        if before.is_behind() {
            loss::note(self.store, loss::Cause::Mismatch)?;
        }
        Ok(Some(anchor))
    }

    /// Whether projections may have saved states, which can be all that remains of expired events.
    pub(crate) fn may_have_projections(self) -> Result<bool> {
        self.may_have(StateKind::Model, super::name::STATES_OF_QUERIES)
    }

    /// Records in the log that it depends on the current saved states.
    pub(crate) fn anchor_states(self) -> Result<()> {
        let _one_at_a_time = self.store.lock_deletions();
        self.next_generation()?.map_or(Ok(()), |anchor| self.commit_anchor(anchor))
    }
}
