//! The Node.js bindings of Tetralog. The engine knows nothing about JavaScript, and the JavaScript thread must
//! not wait for the disk. This crate bridges the two: it converts values, and chooses the thread for each piece
//! of work (see `work.rs`). It contains no domain rules. Events cross the boundary as packed bytes, and errors
//! and reports as JSON. The TypeScript code in `src/` builds the public API on top.
//!
//! Every item marked `#[napi]` is declared in `src/core/addon/addon.ts`, with its doc comment. After changing one,
//! run `node scripts/addon-types.mjs`. That script explains how Rust types map to TypeScript.

#[cfg(target_os = "linux")]
mod allocator;
mod argument;
pub mod attach;
pub mod bucket;
pub mod buffers;
pub mod cipher;
mod cluster;
mod cold_pool;
mod compact;
mod convert;
mod declaration;
pub mod decoding;
mod deletion;
pub mod derived;
mod direct;
#[cfg(feature = "faults")]
pub mod faults;
pub mod follow;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod glibc;
mod identity;
mod indexes;
pub mod integrity;
pub mod lines;
pub mod links;
pub mod locking;
pub mod objects;
mod opening;
mod outcomes;
pub mod output;
pub mod patterns;
pub mod point;
mod proofs;
mod read;
pub mod repair;
pub mod restriction;
mod retained;
mod revocable;
#[cfg(feature = "faults")]
pub mod simulation;
mod state;
mod store;
mod time;
mod work;
pub mod zstd_stream;

use napi_derive::napi;

/// Returns a marker that identifies the sources and profile that the addon was built from, or `unknown` if
/// Cargo was run directly. `scripts/sources.mjs` searches the file for it to detect an outdated addon.
#[napi(catch_unwind)]
pub fn built_from() -> String {
    env!("TETRALOG_BUILT_FROM").to_owned()
}

/// Returns the addon's version, which must equal the package's.
#[napi(catch_unwind)]
pub fn version() -> String {
    env!("CARGO_PKG_VERSION").to_owned()
}
