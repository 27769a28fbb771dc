//! Node.js bindings of Tetralog. They convert values and choose the thread for each piece of work, and
//! contain no rules of the domain. Packed bytes and JSON cross the border, and `src/` makes the public
//! API of them.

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
mod lent;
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
mod state;
mod store;
mod time;
mod work;
pub mod zstd_stream;

use napi_derive::napi;

/// The mark of the sources that the addon was built from, and of its profile. `scripts/sources.mjs` searches for it in
/// the file; `unknown` if Cargo was called without it.
#[napi(catch_unwind)]
pub fn built_from() -> String {
    env!("TETRALOG_BUILT_FROM").to_owned()
}

/// The addon's version, which has to be that of the package.
#[napi(catch_unwind)]
pub fn version() -> String {
    env!("CARGO_PKG_VERSION").to_owned()
}
