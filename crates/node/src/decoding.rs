//! Inspects packed appends and changes, so that the package needs no second decoder.

use napi::bindgen_prelude::{Uint8Array, Uint32Array};
use napi_derive::napi;
use tetralog_core::StateKind;

/// Returns the offset of each event of an append, and the end of the last.
#[napi(catch_unwind)]
pub fn event_bounds(append: &[u8]) -> Uint32Array {
    tetralog_core::event_bounds(append).into_iter().map(|at| at as u32).collect::<Vec<_>>().into()
}

/// A value that a change sets or removes.
#[napi(object)]
pub struct NodeValue {
    /// Its name.
    pub name: String,
    /// Missing if it is removed.
    pub value: Option<Uint8Array>,
}

/// Returns the values of the kind `node` in an encoded change.
#[napi(catch_unwind)]
pub fn node_values(change: &[u8]) -> Vec<NodeValue> {
    tetralog_core::values_of_change(change)
        .into_iter()
        .filter(|one| one.kind == StateKind::Node)
        .map(|one| NodeValue {
            name: one.name.to_owned(),
            value: one.value.map(|bytes| bytes.to_vec().into()),
        })
        .collect()
}
