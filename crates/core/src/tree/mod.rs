//! The Merkle tree behind signed heads and proofs. Leaf n is the link of the event at position n,
//! so the tree can always be rebuilt from the log. It is extended only when a root is requested,
//! and costs appends nothing.

mod extra;
mod file;
mod merkle;

use std::fmt;
use std::ops::Range;

use parking_lot::Mutex;

use crate::chain::Hash;
use crate::error::Result;
use crate::format::mac::DerivedMacs;
use crate::log::{Shared, View};
use crate::maintenance;
use file::{Roots, SMALLEST, Subtree};

/// Separates the MACs of the tree's file from those of all other files.
pub(crate) const SALT: [u8; 8] = *b"TETRATRE";

/// The tree of an open store.
#[derive(Default)]
pub(crate) struct Tree(Mutex<Roots>);

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tree")
    }
}

impl Tree {
    /// Runs `work` with the tree locked. Every position that it requests must be synced and
    /// verified by MACs.
    pub(crate) fn with<T>(
        &self,
        shared: &Shared,
        macs: &DerivedMacs,
        work: impl FnOnce(&mut Prover<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut roots = self.0.lock();
        shared.check_open()?;
        roots.open(shared);
        work(&mut Prover { shared, macs, roots: &mut roots })
    }

    /// Waits for running work, and closes the file. The store must already be closed.
    pub(crate) fn close(&self) {
        *self.0.lock() = Roots::default();
    }
}

/// Computes roots and proofs, and keeps the roots of large subtrees for the next time.
pub(crate) struct Prover<'a> {
    shared: &'a Shared,
    macs: &'a DerivedMacs,
    roots: &'a mut Roots,
}

impl Prover<'_> {
    /// The root of a subtree.
    pub(crate) fn root(&mut self, leaves: &Range<u64>) -> Result<Hash> {
        let count = leaves.end - leaves.start;
        if count < SMALLEST || !count.is_power_of_two() {
            return self.compute(leaves);
        }
        let (last_link, lost) = read(self.shared, |view| {
            Ok((view.link_at(leaves.end - 1)?, view.tombstones().lost.count(leaves.clone())))
        })?;
        let subtree = Subtree { leaves, last_link, lost, macs: self.macs };
        if let Some(root) = self.roots.get(&subtree) {
            return Ok(root);
        }
        let root = self.compute(leaves)?;
        self.roots.set(self.shared, &subtree, &root);
        Ok(root)
    }

    fn compute(&mut self, leaves: &Range<u64>) -> Result<Hash> {
        if leaves.end - leaves.start <= SMALLEST {
            return recompute(self.shared, leaves);
        }
        let (left, right) = merkle::halves(leaves);
        Ok(merkle::node_hash(&self.root(&left)?, &self.root(&right)?))
    }

    /// The hashes that prove a position in the tree of `size` leaves.
    pub(crate) fn inclusion(&mut self, position: u64, size: u64) -> Result<Vec<Hash>> {
        merkle::inclusion_path(position, size).iter().map(|one| self.root(one)).collect()
    }

    /// The hashes that prove that the tree of `to` leaves begins with that of `from`.
    pub(crate) fn consistency(&mut self, from: u64, to: u64) -> Result<Vec<Hash>> {
        merkle::consistency_path(from, to).iter().map(|one| self.root(one)).collect()
    }
}

/// Computes the root of a subtree from the log alone.
pub(crate) fn recompute(shared: &Shared, leaves: &Range<u64>) -> Result<Hash> {
    if leaves.end - leaves.start <= SMALLEST {
        return Ok(merkle::root_of(&read(shared, |view| view.links(leaves.clone()))?));
    }
    let (left, right) = merkle::halves(leaves);
    Ok(merkle::node_hash(&recompute(shared, &left)?, &recompute(shared, &right)?))
}

/// The `extra` of the proof of the event at a position.
pub(crate) fn extra(shared: &Shared, position: u64) -> Result<Vec<u8>> {
    read(shared, |view| extra::extra(view, position))
}

/// Each step has a view of its own, so long work neither holds replaced files nor delays closing.
fn read<T: 'static>(shared: &Shared, step: impl FnMut(&View) -> Result<T>) -> Result<T> {
    shared.check_open()?;
    maintenance::with_view(shared, step)
}
