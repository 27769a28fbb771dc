//! Writes events, and their payloads, as lines of JSON.

use napi::bindgen_prelude::BufferSlice;
use napi::{Env, Error, Result};
use napi_derive::napi;

/// Writes texts and events that are packed as the layout `LINE` describes.
#[napi(catch_unwind)]
pub fn write_lines<'env>(env: &'env Env, packed: &[u8]) -> Result<BufferSlice<'env>> {
    let lines = tetralog_core::write_lines(packed);
    BufferSlice::copy_from(env, lines.ok_or_else(|| Error::from_reason("an event is malformed"))?)
}

/// Returns a stored payload as one line, or null if it is not JSON that an append would accept.
#[napi(catch_unwind)]
pub fn json_line(payload: &[u8]) -> Option<String> {
    tetralog_core::json_line(payload)
}
