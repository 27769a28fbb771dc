//! Roots and proofs of the Merkle tree. The caller signs them.

use std::ops::Range;

use super::Store;
use crate::chain::Hash;
use crate::error::{Argument, Error, KeyFault, Result};
use crate::format::published::PublishedPage;
use crate::integrity::Legacy;
use crate::log::{Shared, View};
use crate::tree::{self, Prover};

/// The tree over the first events of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TreeHead {
    /// Number of events, hidden or not.
    pub size: u64,
    /// The root, as in RFC 6962.
    pub root: Hash,
}

/// The proof that an event is in a tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventProof {
    /// The tree.
    pub head: TreeHead,
    /// What the event's link is computed from, or the link alone.
    pub extra: Vec<u8>,
    /// The hashes from the leaf's sibling up.
    pub path: Vec<Hash>,
}

impl Store {
    /// Returns the tree head for the first `size` events, or for all, after syncing them. A
    /// read-only store covers only the events that its writer has synced.
    pub fn tree_head(&self, size: Option<u64>) -> Result<TreeHead> {
        self.with_tree(size, |tree, size| Ok(TreeHead { size, root: tree.root(&(0..size))? }))
    }

    /// Proves the event at a position in the tree that [`Store::tree_head`] returns.
    pub fn prove_event(&self, position: u64, size: Option<u64>) -> Result<EventProof> {
        self.with_tree(size, |tree, size| {
            check_size(position.saturating_add(1), size)?;
            Ok(EventProof {
                head: TreeHead { size, root: tree.root(&(0..size))? },
                path: tree.inclusion(position, size)?,
                extra: tree::extra(&self.raw.shared, position)?,
            })
        })
    }

    /// Proves that the tree over `to` events begins with that over `from`.
    pub fn prove_consistency(&self, from: u64, to: u64) -> Result<Vec<Hash>> {
        if from > to {
            return Err(Error::invalid(Argument::From, "is above the size of the newer tree"));
        }
        self.with_tree(Some(to), |tree, to| tree.consistency(from, to))
    }

    /// Computes the root over some positions from the log alone. It needs no keys.
    pub fn recompute_root(&self, positions: Range<u64>) -> Result<Hash> {
        check_size(positions.end, self.raw.with_view(|view| Ok(view.end()))?)?;
        tree::recompute(&self.raw.shared, &(positions.start.min(positions.end)..positions.end))
    }

    fn with_tree<T>(
        &self,
        size: Option<u64>,
        work: impl FnOnce(&mut Prover<'_>, u64) -> Result<T>,
    ) -> Result<T> {
        let shared = &self.raw.shared;
        let refusal = |reason, detail: &str| Error::Key { reason, detail: detail.to_owned() };
        let macs = shared.derived_macs(tree::SALT).ok_or_else(|| {
            let detail = "heads and proofs need a protected store that is opened with its keys";
            refusal(KeyFault::Missing, detail)
        })?;
        // A signature would vouch for events that anybody may have changed.
        if shared.options.integrity.as_ref().is_some_and(|own| own.legacy != Legacy::NOTHING) {
            let detail = "heads and proofs cover all events, and the oldest ones have no MACs: \
                          protect the history too";
            return Err(refusal(KeyFault::Unprotected, detail));
        }
        let end = if self.raw.follows() {
            self.raw.with_view(|view| synced_elsewhere(shared, view))?
        } else {
            let end = self.raw.watermark();
            self.raw.sync_below(size.unwrap_or(end).min(end))?;
            end
        };
        let size = size.unwrap_or(end);
        check_size(size, end)?;
        self.tree.with(shared, &macs, |tree| work(tree, size))
    }
}

fn check_size(size: u64, end: u64) -> Result<()> {
    if size <= end {
        return Ok(());
    }
    Err(Error::PositionAhead { position: size - 1, head: end.checked_sub(1), condition: None })
}

/// The number of events in `view` that the writer has synced. A power cut could lose the rest, and
/// a head that covered them would contradict all later heads.
fn synced_elsewhere(shared: &Shared, view: &View) -> Result<u64> {
    let published = PublishedPage::open(&*shared.fs, &shared.directory)
        .and_then(|page| page.read())
        .filter(|one| one.store_id == shared.store_id && one.is_live(shared.host.boot_id()));
    let Some(published) = published else {
        // The writer is gone or unreachable, so sync the file here. Windows cannot sync a read-only
        // handle.
        if let Some(last) = view.segments().last().filter(|_| cfg!(unix)) {
            last.sync()?;
        }
        return Ok(view.end());
    };
    let unsynced = view.segments().iter().find(|segment| {
        segment.header.number == published.segment
            && published.durable_upto < published.offset.min(segment.end())
    });
    let synced = match unsynced {
        Some(segment) => segment.frame_of(published.durable_upto, 0)?.base,
        None => published.next_position,
    };
    Ok(synced.min(view.end()))
}
