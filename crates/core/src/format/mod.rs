//! The bytes of a store: what its files consist of. `docs/format.md` describes them.

pub(crate) mod checksum;
pub(crate) mod events;
pub(crate) mod forgetting;
pub(crate) mod frame;
pub(crate) mod manifest;
pub(crate) mod mend;
pub(crate) mod published;
pub(crate) mod record;
pub(crate) mod remains;
pub(crate) mod state;
mod syndrome;

/// The version of the format that this engine writes, and the newest that it reads.
pub(crate) const FORMAT: u32 = 1;
