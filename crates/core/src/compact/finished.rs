//! Remembers which segments have all their redactions applied. Finding that out reads each redacted
//! event, which for a cold segment is a request to the bucket.
//!
//! The file is derived: without it, the events are read once more.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use roaring::RoaringBitmap;

use crate::fs::{OpenMode, read_all, replace};
use crate::index::Part;
use crate::log::View;
use crate::raw::RawStore;

const NAME: &str = "redacted";
const MAX_BYTES: u64 = 64 << 20;

/// Identifies a segment's file together with the redactions of some of its events.
pub(super) fn key_of(view: &View, part: &Part, events: &RoaringBitmap) -> u64 {
    let mut hasher = DefaultHasher::new();
    part.segment().header.salt.hash(&mut hasher);
    for position in events.iter().map(|local| part.base() + u64::from(local)) {
        position.hash(&mut hasher);
        view.tombstones().redactions_of(position).for_each(|fields| fields.hash(&mut hasher));
    }
    hasher.finish()
}

/// The keys of the segments in which nothing is left to redact.
#[derive(Debug)]
pub(crate) struct FinishedRedactions {
    saved: BTreeSet<u64>,
    /// The keys that this compaction has met. The others are outdated.
    current: RefCell<BTreeSet<u64>>,
}

impl FinishedRedactions {
    pub(crate) fn load(store: &RawStore) -> Self {
        let file = store.fs().open(&store.shared().runs_directory().join(NAME), OpenMode::Read);
        let bytes = file.and_then(|file| read_all(&*file, MAX_BYTES)).unwrap_or_default();
        let saved = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        Self { saved, current: RefCell::default() }
    }

    pub(super) fn has(&self, key: u64) -> bool {
        self.saved.contains(&key) || self.current.borrow().contains(&key)
    }

    pub(super) fn add(&self, key: u64) {
        self.current.borrow_mut().insert(key);
    }

    pub(crate) fn save(self, store: &RawStore) {
        let current = self.current.into_inner();
        if current != self.saved && store.check_writable().is_ok() {
            let bytes: Vec<u8> = current.into_iter().flat_map(u64::to_le_bytes).collect();
            let _ = replace(store.fs(), &store.shared().runs_directory().join(NAME), &bytes);
        }
    }
}
