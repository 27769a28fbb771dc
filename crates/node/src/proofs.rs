//! Roots and proofs of the Merkle tree.

use napi::bindgen_prelude::{AsyncTask, Uint8Array};
use napi_derive::napi;
use tetralog_core::{EventProof, Hash, TreeHead};

use crate::store::{NativeStore, to_u64};
use crate::work::Work;

/// The tree over the first events of the log.
#[napi(object)]
pub struct NativeTreeHead {
    pub size: f64,
    pub root: Uint8Array,
}

/// The proof that an event is in a tree.
#[napi(object)]
pub struct NativeEventProof {
    pub head: NativeTreeHead,
    pub extra: Uint8Array,
    /// Hashes of 32 bytes.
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
    /// The tree over `size` events, or over all.
    #[napi(catch_unwind)]
    pub fn tree_head(&self, size: Option<f64>) -> AsyncTask<Work<TreeHead, NativeTreeHead>> {
        let store = self.engine();
        Work::repeatable(move || store?.tree_head(size.map(to_u64)), head_of)
    }

    /// Proves the event at a position in that tree.
    #[napi(catch_unwind)]
    pub fn prove_event(
        &self,
        position: f64,
        size: Option<f64>,
    ) -> AsyncTask<Work<EventProof, NativeEventProof>> {
        let store = self.engine();
        let convert = |EventProof { head, extra, path }| NativeEventProof {
            head: head_of(head),
            extra: extra.into(),
            path: joined(path),
        };
        Work::repeatable(move || store?.prove_event(to_u64(position), size.map(to_u64)), convert)
    }

    /// The hashes that prove that the tree over `to` events begins with that over `from`.
    #[napi(catch_unwind)]
    pub fn prove_consistency(&self, from: f64, to: f64) -> AsyncTask<Work<Vec<Hash>, Uint8Array>> {
        let store = self.engine();
        Work::repeatable(move || store?.prove_consistency(to_u64(from), to_u64(to)), joined)
    }

    /// Computes the root over the positions from `start` to before `end`, from the log alone.
    #[napi(catch_unwind)]
    pub fn recompute_root(&self, start: f64, end: f64) -> AsyncTask<Work<Hash, Uint8Array>> {
        let store = self.engine();
        let recompute = move || store?.recompute_root(to_u64(start)..to_u64(end));
        Work::repeatable(recompute, |root| root.to_vec().into())
    }
}
