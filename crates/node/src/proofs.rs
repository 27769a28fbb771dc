//! Roots and proofs of the Merkle tree.

use napi::bindgen_prelude::Uint8Array;
use napi_derive::napi;
use tetralog_core::{EventProof, Hash, TreeHead};

use crate::store::{NativeStore, to_u64};
use crate::work::{AsyncWork, Work};

/// The root of the Merkle tree over the first `size` events of the log.
#[napi(object)]
pub struct NativeTreeHead {
    pub size: f64,
    pub root: Uint8Array,
}

/// The proof that an event is in a tree.
#[napi(object)]
pub struct NativeEventProof {
    pub head: NativeTreeHead,
    /// The data from which the event's link is computed, or just the link.
    pub extra: Uint8Array,
    /// The 32-byte hashes from the leaf's sibling up to the root, concatenated.
    pub path: Uint8Array,
}

fn head_of(TreeHead { size, root }: TreeHead) -> NativeTreeHead {
    NativeTreeHead { size: size as f64, root: root.to_vec().into() }
}

fn joined(hashes: Vec<Hash>) -> Uint8Array {
    hashes.into_flattened().into()
}

#[napi]
impl NativeStore {
    /// Returns the tree over the first `size` events, or over all events. They are synced first.
    #[napi(catch_unwind)]
    pub fn tree_head(&self, size: Option<f64>) -> AsyncWork<TreeHead, NativeTreeHead> {
        let store = self.engine();
        Work::repeatable(move || store?.tree_head(size.map(to_u64)), head_of)
    }

    /// Proves that the event at a position is in the tree over `size` events, or over all events.
    #[napi(catch_unwind)]
    pub fn prove_event(
        &self,
        position: f64,
        size: Option<f64>,
    ) -> AsyncWork<EventProof, NativeEventProof> {
        let store = self.engine();
        let convert = |EventProof { head, extra, path }| NativeEventProof {
            head: head_of(head),
            extra: extra.into(),
            path: joined(path),
        };
        Work::repeatable(move || store?.prove_event(to_u64(position), size.map(to_u64)), convert)
    }

    /// Proves that the tree over `to` events extends the tree over `from` events. Returns concatenated 32-byte
    /// hashes.
    #[napi(catch_unwind)]
    pub fn prove_consistency(&self, from: f64, to: f64) -> AsyncWork<Vec<Hash>, Uint8Array> {
        let store = self.engine();
        Work::repeatable(move || store?.prove_consistency(to_u64(from), to_u64(to)), joined)
    }

    /// Computes the root over the positions from `start` up to but excluding `end`, from the log alone.
    #[napi(catch_unwind)]
    pub fn recompute_root(&self, start: f64, end: f64) -> AsyncWork<Hash, Uint8Array> {
        let store = self.engine();
        let recompute = move || store?.recompute_root(to_u64(start)..to_u64(end));
        Work::repeatable(recompute, |root| root.to_vec().into())
    }
}
