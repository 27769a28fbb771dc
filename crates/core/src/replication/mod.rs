//! Replication. The nodes of a cluster must write the same events in the same order, so they agree
//! on every change through a shared replication log, the journal. The engine has no access to the
//! journal or the network. The caller takes a proposed change, appends it to the journal, and
//! passes the journal's changes back to be applied.
//!
//! Invariants: only [`Node::apply`] writes events, tombstones or values. An outcome is delivered
//! only after [`Node::keep`]. The saved applied index is never ahead of the log, and the state log
//! is never behind it.

mod apply;
mod propose;

use std::collections::HashSet;
use std::time::Duration;

pub use apply::ChangedValue;
pub use propose::Proposal;

use crate::change::{Command, Extent, FencingToken, OwnedValue, Precondition, ReplicationState};
use crate::codec::{Reader, put_u64};
use crate::error::{Error, Result};
use crate::format::state::{StateKind, StateValue};
use crate::host::random_uuid;
use crate::log::{TombstoneSet, View};
use crate::outcome::Outcome;
use crate::raw::RawStore;
use crate::state::StateLog;
use crate::submission::RetryContext;
use crate::writer::{Backlog, Lanes, Writer};

/// The name of the value that holds the node's applied index. It is not in the journal.
const APPLIED_INDEX: &str = "place";
/// The name of the value that says how many tombstones a compaction has made final.
const FINAL: &str = "final";
/// The name of the value that has the id of the last tombstone of a retention rule, which serves as a fencing token.
const EXPIRY: &str = "expiry";
/// Target size of a change, so that it usually fits into one journal item. A single append or
/// command may exceed it.
const CHANGE_BYTES: usize = 800_000;

/// A store's replication interface. [`Node::propose`] and [`Node::apply`] block on the disk, and
/// must not run concurrently.
#[derive(Debug, Clone, Copy)]
pub struct Node<'a> {
    store: &'a RawStore,
    state: StateLog<'a>,
    writer: &'a Writer,
    backlog: &'a Backlog,
    part: &'a ReplicationState,
}

impl<'a> Node<'a> {
    /// Fails unless the store was opened as a node, and can be written.
    pub(crate) fn new(store: &'a RawStore, state: StateLog<'a>) -> Result<Self> {
        store.check_open()?;
        let writer = store.working_writer()?;
        let Some((writer, backlog)) = writer.and_then(|one| Some((one, one.backlog()?))) else {
            let reason = "it was not opened as a node".to_owned();
            return Err(store.shared().refuses_writes().unwrap_or(Error::ReadOnly { reason }));
        };
        Ok(Self { store, state, writer, backlog, part: &store.node })
    }

    /// The extent of the log, and the time below which no later event is recorded.
    pub fn extent(self) -> (Extent, u64) {
        self.writer.extent()
    }

    /// Number of events that repairs have replaced by stubs.
    pub fn stubs(self) -> u64 {
        self.store.stubs()
    }

    /// Whether the store is marked as a node.
    pub fn is_marked(self) -> bool {
        self.writer.maintenance().is_node()
    }

    /// Sets or clears the mark that prevents the store from being written without a journal.
    pub fn mark(self, is_node: bool) -> Result<()> {
        self.writer.maintenance().note_node(is_node)
    }

    /// Makes the store an ordinary one, from its next opening on.
    pub fn leave(self) -> Result<()> {
        let (state, kind) = (self.state, StateKind::Node);
        let mut after = None;
        loop {
            let page = state.list(kind, "", after.as_deref())?;
            let removed = page.values.iter().map(|(name, _)| StateValue {
                kind,
                name,
                value: None,
                depends_on: None,
            });
            self.write(&removed.filter(StateValue::is_of_cluster).collect::<Vec<_>>())?;
            after = page.next;
            if after.is_none() {
                return self.mark(false);
            }
        }
    }

    /// Sets the callback for newly queued work. It must not block.
    pub fn listen(self, wake: Option<Box<dyn Fn() + Send>>) {
        self.backlog.listen(wake);
    }

    /// Returns the counts of work awaiting validation, and the total of work without an outcome.
    pub fn waiting(self) -> (Lanes, usize) {
        self.backlog.count()
    }

    /// Reports that the proposal did not reach the journal. Its work is validated again.
    pub fn lose(self) {
        self.backlog.requeue_proposed();
    }

    /// Reports that the proposal's appends must not be stored. They fail with [`Error::Refused`],
    /// and its other work is validated again.
    pub fn reject(self) {
        self.backlog.reject_proposed();
    }

    /// Whether the next append must be proposed alone, and so cannot be forwarded.
    pub fn is_next_alone(self) -> bool {
        self.backlog.is_next_alone()
    }

    /// Reports that the proposal was applied, or changes nothing. If the journal confirmed it, its
    /// outcomes are delivered, after those of earlier unconfirmed proposals.
    pub fn keep(self, is_confirmed: bool) {
        self.backlog.keep(is_confirmed);
    }

    /// Packs queued appends to forward to another node. The caller must then call
    /// [`Node::take_back`].
    pub fn forward(self) -> Vec<u8> {
        let shared = self.store.shared();
        let retry_context = RetryContext {
            from: shared.watermark(),
            options: &shared.options,
            host: &*shared.host,
        };
        self.backlog.forward(&retry_context, 4 * CHANGE_BYTES)
    }

    /// Delivers the outcomes of forwarded appends. Appends without an outcome are queued again.
    pub fn take_back(self, outcomes: Vec<(u32, Outcome)>) {
        self.backlog.finish_forwarding(outcomes);
    }

    /// Fails work that has waited longer than `after`: with `unknown` if it may be in the journal,
    /// and otherwise with `not_written`.
    pub fn give_up(self, after: Duration, not_written: &Error, unknown: &Error) {
        self.backlog.give_up(after, not_written, unknown);
    }

    /// Makes the tombstones up to a deletion epoch final: no node undoes them, so each may purge their events.
    pub(crate) fn make_final(self, deletion_epoch: usize) -> Result<()> {
        let raw = self.store;
        let _one_at_a_time = raw.lock_deletions();
        loop {
            let precondition = Precondition { changes: None, ..raw.precondition() };
            let mut value = Vec::new();
            let before = self.state.get(StateKind::Node, FINAL).unwrap_or_default();
            let count = raw.with_view(|view| tombstones_up_to(view, deletion_epoch))?;
            put_u64(&mut value, count.max(count_of(before.as_deref())) as u64);
            // Each compaction has its own value, by which the other nodes notice it.
            value.extend_from_slice(&random_uuid(&*raw.shared().host));
            let value = StateValue {
                kind: StateKind::Node,
                name: FINAL,
                value: Some(&value),
                depends_on: None,
            };
            let values = vec![OwnedValue::of(&value)];
            // The count must not fall below that of a concurrent compaction.
            let fencing_tokens =
                vec![FencingToken { kind: StateKind::Node, name: FINAL.to_owned(), value: before }];
            match raw.submit_command(Command::Values {
                values,
                fencing_tokens,
                precondition: Some(precondition),
            }) {
                Err(Error::Outdated) => {}
                result => return result.map(drop),
            }
        }
    }

    /// The number of tombstones that are final.
    pub(crate) fn final_count(self) -> Result<usize> {
        Ok(count_of(self.state.get(StateKind::Node, FINAL)?.as_deref()))
    }

    /// The events that the final tombstones hide.
    pub(crate) fn final_tombstones(self) -> Result<TombstoneSet> {
        let count = self.final_count()?;
        self.store.with_view(|view| {
            let mut tombstones = TombstoneSet::default();
            for address in view.tombstones().frames().iter().take(count) {
                tombstones.apply(&view.tombstone_at(*address)?.1, *address);
            }
            Ok(tombstones)
        })
    }
}

/// The number of final tombstones in the value of [`FINAL`].
fn count_of(value: Option<&[u8]>) -> usize {
    Reader::new(value.unwrap_or_default()).u64().unwrap_or(0) as usize
}

/// The number of tombstones before the first deletion after an epoch. Fails if one of them was undone since.
fn tombstones_up_to(view: &View, deletion_epoch: usize) -> Result<usize> {
    let tombstones = view.tombstones();
    let mut later = HashSet::new();
    for address in tombstones.decisions().skip(deletion_epoch) {
        let (_, decision) = view.tombstone_at(address)?;
        if !decision.is_undone {
            later.insert(decision.id);
        } else if !later.contains(&decision.id) {
            return Err(Error::Outdated);
        }
    }
    let first = tombstones.decisions().nth(deletion_epoch);
    Ok(tombstones.frames().iter().take_while(|address| Some(**address) != first).count())
}
