//! The derived file `runs/tree`, with the roots of complete subtrees.
//!
//! Each root has a MAC that also covers its offset, the last link below it, and the number of lost events there. So a
//! slot that is torn, forged, of another key, or from before a repair counts as empty, and the file needs no header
//! and no sync.

use std::ops::Range;
use std::sync::Arc;

use hashbrown::HashMap;

use crate::chain::Hash;
use crate::codec::patch;
use crate::format::mac::{DerivedMacs, MAC_LEN};
use crate::fs::{File, OpenMode, read_exact_at};
use crate::log::Shared;

/// Leaves of the smallest subtree whose root is kept.
pub(super) const SMALLEST: u64 = 256;

const NAME: &str = "tree";

/// A root and its MAC.
type Slot = [u8; size_of::<Hash>() + MAC_LEN];

/// The roots that are known.
#[derive(Default)]
pub(super) struct Roots {
    file: Option<Arc<dyn File>>,
    /// By offset, the slots that could not be written, as in a read-only store.
    unwritten: HashMap<u64, Slot>,
}

/// Identifies a complete subtree, and the contents of the log that its root was computed from.
pub(super) struct Subtree<'a> {
    pub(super) leaves: &'a Range<u64>,
    pub(super) last_link: Hash,
    /// The number of lost events. `last_link` covers only its own entity, so it would not reveal that a repair has
    /// replaced events of other entities.
    pub(super) lost: u64,
    pub(super) macs: &'a DerivedMacs,
}

impl Subtree<'_> {
    /// Slots are in post-order, so the file grows at its end.
    fn offset(&self) -> u64 {
        let before = self.leaves.end / SMALLEST - 1;
        let height = ((self.leaves.end - self.leaves.start) / SMALLEST).ilog2();
        (2 * before - u64::from(before.count_ones()) + u64::from(height)) * size_of::<Slot>() as u64
    }

    fn covered(&self, root: &Hash) -> [Hash; 3] {
        let mut lost = Hash::default();
        patch(&mut lost, 0, &self.lost.to_le_bytes());
        [self.last_link, lost, *root]
    }
}

impl Roots {
    /// Opens the file if possible. It is only a cache, so failure is harmless.
    pub(super) fn open(&mut self, shared: &Shared) {
        if self.file.is_some() {
            return;
        }
        let (fs, path) = (&*shared.fs, shared.runs_directory().join(NAME));
        self.file = if shared.may_write() {
            fs.open(&path, OpenMode::Write).or_else(|_| fs.open(&path, OpenMode::Create)).ok()
        } else {
            fs.open(&path, OpenMode::Read).ok()
        };
    }

    pub(super) fn get(&self, subtree: &Subtree<'_>) -> Option<Hash> {
        let offset = subtree.offset();
        let slot = self.unwritten.get(&offset).copied().or_else(|| {
            let mut slot = [0; size_of::<Slot>()];
            read_exact_at(&**self.file.as_ref()?, &mut slot, offset).ok().map(|()| slot)
        })?;
        let (root, mac) = slot.split_first_chunk()?;
        subtree.macs.holds(offset, subtree.covered(root).as_flattened(), mac).then_some(*root)
    }

    pub(super) fn set(&mut self, shared: &Shared, subtree: &Subtree<'_>, root: &Hash) {
        let (offset, mut slot) = (subtree.offset(), [0; size_of::<Slot>()]);
        patch(&mut slot, 0, root);
        patch(
            &mut slot,
            root.len(),
            &subtree.macs.of(offset, subtree.covered(root).as_flattened()),
        );
        let file = self.file.as_ref().filter(|_| shared.may_write());
        if file.is_some_and(|file| file.write_at(&slot, offset).is_ok()) {
            self.unwritten.remove(&offset);
        } else {
            self.unwritten.insert(offset, slot);
        }
    }
}
