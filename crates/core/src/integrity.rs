//! The keys of a protected store, and the rules for which data may be read without a MAC.

use std::fmt;
use std::sync::Arc;

const KEY_ID: &str = "tetralog 2026-12-26 key id";
const FILE_KEY: &str = "tetralog 2026-12-26 file key";
/// Bit of a file key's role: the file belongs to the state log.
const STATE_LOG: u8 = 1;
/// Bit of a file key's role: the file may be derived from legacy segments, which nothing authenticates.
const FROM_LEGACY: u8 = 2;

/// Names a key in files and messages. It reveals nothing about the key.
pub type KeyId = [u8; 8];

/// A secret key.
#[derive(Clone)]
pub struct Key {
    bytes: [u8; 32],
    id: KeyId,
}

impl Key {
    fn new(bytes: [u8; 32]) -> Self {
        let id = blake3::derive_key(KEY_ID, &bytes).first_chunk().copied().unwrap_or_default();
        Self { bytes, id }
    }

    /// The key's id.
    pub fn id(&self) -> KeyId {
        self.id
    }

    /// Derives a key for one purpose: BLAKE3 in derive-key mode, over this key and `more`.
    pub fn derive(&self, context: &str, more: &[u8]) -> [u8; 32] {
        blake3::Hasher::new_derive_key(context).update(&self.bytes).update(more).finalize().into()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", format_key_id(self.id))
    }
}

/// BLAKE3 in keyed mode: the MAC of journal items and of messages between processes, under a derived key.
pub fn keyed_hash(key: &[u8; 32], bytes: &[u8]) -> [u8; 32] {
    blake3::keyed_hash(key, bytes).into()
}

/// The id of a key in hex.
pub(crate) fn format_key_id(id: KeyId) -> String {
    format!("{:016x}", u64::from_be_bytes(id))
}

/// At least one key. The first one writes, and all of them read.
#[derive(Debug, Clone)]
pub struct KeyRing {
    first: Key,
    older: Arc<[Key]>,
}

impl KeyRing {
    /// Makes a ring. `None` if there is no key.
    pub fn new(keys: &[[u8; 32]]) -> Option<Self> {
        let mut keys = keys.iter().copied().map(Key::new);
        Some(Self { first: keys.next()?, older: keys.collect() })
    }

    /// The key that writes.
    pub fn first(&self) -> &Key {
        &self.first
    }

    /// The key with an id.
    pub fn find(&self, id: KeyId) -> Option<&Key> {
        self.iter().find(|key| key.id == id)
    }

    /// Iterates over all keys, from the first on.
    pub fn iter(&self) -> impl Iterator<Item = &Key> {
        std::iter::once(&self.first).chain(&*self.older)
    }
}

/// A key for the files of one log.
#[derive(Clone)]
pub(crate) struct FileKey(pub(crate) [u8; 32]);

impl fmt::Debug for FileKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileKey")
    }
}

/// The beginning of a log that was written before the store was protected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Legacy {
    /// Segments up to this number have no MACs.
    pub(crate) last_segment: u64,
    /// The watermark: every event from this position on has a MAC.
    pub(crate) from: u64,
}

impl Legacy {
    pub(crate) const NOTHING: Self = Self { last_segment: 0, from: 0 };
    pub(crate) const EVERYTHING: Self = Self { last_segment: u64::MAX, from: u64::MAX };
}

/// The keys and settings with which a protected store is opened.
#[derive(Debug, Clone)]

pub struct Integrity {
    keys: KeyRing,
    /// Whether segments below the watermark may lack MACs.
    pub(crate) allows_legacy: bool,
    /// Whether a log without any protected segment is accepted, in order to protect it.
    pub(crate) adopts: bool,
    /// Whether reads skip damage instead of failing, as during a repair.
    pub(crate) is_lenient: bool,
    /// The segments that are accepted without MACs. Empty until opening has verified the header
    /// pages.
    pub(crate) legacy: Legacy,
    /// For a state log, the id of the store that it belongs to.
    outer: Option<[u8; 16]>,
}

impl Integrity {
    /// With `legacy`, segments from before the store was protected are read without MACs.
    pub fn new(keys: KeyRing, legacy: bool) -> Self {
        Self {
            keys,
            allows_legacy: legacy,
            adopts: false,
            is_lenient: false,
            legacy: Legacy::NOTHING,
            outer: None,
        }
    }

    /// The key ring.
    pub fn keys(&self) -> &KeyRing {
        &self.keys
    }

    /// For the opening that protects a store.
    pub(crate) fn adopting(keys: KeyRing) -> Self {
        Self { adopts: true, ..Self::new(keys, true) }
    }

    /// The same, with these segments accepted without MACs.
    pub(crate) fn with(&self, legacy: Legacy) -> Self {
        Self { legacy, ..self.clone() }
    }

    /// For the state log of a store. It is protected before any segment is, and has no legacy from then on.
    pub(crate) fn of_state_log(&self, store_id: [u8; 16]) -> Self {
        let adopts = self.legacy == Legacy::EVERYTHING;
        Self { adopts, outer: Some(store_id), ..Self::new(self.keys.clone(), adopts) }
    }

    pub(crate) fn is_of_state_log(&self) -> bool {
        self.outer.is_some()
    }

    /// The key of a segment and its indexes.
    pub(crate) fn file_key(&self, key: &Key, store_id: [u8; 16]) -> FileKey {
        self.with_role(key, store_id, 0)
    }

    /// The keys of files derived from the whole log. The first is used for writing. Files derived
    /// from legacy segments get separate keys, so they are rejected when the store is opened
    /// without legacy data.
    pub(crate) fn derived_keys(&self, store_id: [u8; 16]) -> Vec<FileKey> {
        let of = |role| self.keys.iter().map(move |key| self.with_role(key, store_id, role));
        of(FROM_LEGACY).filter(|_| self.legacy != Legacy::NOTHING).chain(of(0)).collect()
    }

    fn with_role(&self, key: &Key, store_id: [u8; 16], role: u8) -> FileKey {
        let role = if self.outer.is_some() { role | STATE_LOG } else { role };
        FileKey(key.derive(FILE_KEY, &[&self.outer.unwrap_or(store_id)[..], &[role]].concat()))
    }
}
