//! The on-disk format: how frames, records, tombstones, the manifest and `HEAD` are encoded and checked.
//!
//! A store must outlive the release that wrote it, and any byte of it may be torn, damaged or forged. So the
//! structures carry checksums, and the decoders reject malformed input instead of panicking. A segment is a
//! sequence of frames, and a frame holds the records of one commit group. Start with `frame.rs` and `record.rs`.
//! `docs/format.md` specifies every byte.

pub(crate) mod anchor;
pub(crate) mod checksum;
pub(crate) mod correction;
pub(crate) mod events;
pub(crate) mod frame;
pub(crate) mod mac;
pub(crate) mod manifest;
mod polyval;
pub(crate) mod published;
pub(crate) mod purge_stubs;
pub(crate) mod record;
pub(crate) mod state;
mod syndrome;
pub(crate) mod tombstone;

/// The format of the stores that this engine writes, and the newest that it reads. The manifest has this number. A
/// store gets it when it is opened for writing, so that no release that would ignore its records can open it again.
pub(crate) const FORMAT: u32 = crate::layouts::store_format::NEWEST;
