//! The files of a store without keys have the bytes of format 1, except for the number of the format.

use std::sync::Arc;

use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    AppendOptions, Compaction, Host, ReadSpec, Removal, StateKind, StateValue, Store, Subject,
    Unobserved,
};

use crate::common::images::{Files, root, snapshot};
use crate::common::{append, event, packed, small};

/// A machine whose clock stands still, and whose random bytes are always the same.
#[derive(Debug)]
struct Fixed;

impl Host for Fixed {
    fn unix_ns(&self) -> u64 {
        1_700_000_000_000_000_000
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(7);
    }

    fn boot_id(&self) -> [u8; 16] {
        [1; 16]
    }
}

#[test]
fn a_store_without_keys_has_the_bytes_that_it_always_had() {
    let fs = Arc::new(MemoryFs::default());
    let store =
        Store::open_with(Arc::clone(&fs) as Arc<dyn Fs>, Arc::new(Fixed), root(), small()).unwrap();
    for round in 0..2 {
        for _ in 0..100 {
            append(&store, &["a", "b", "c"].map(|entity| event(entity, "happened", b"payload")))
                .unwrap();
        }
        let read = store.read(ReadSpec::new(Subject::Stream("b".to_owned()))).unwrap();
        store.delete(&read, &Removal::Delete, packed(&[], &AppendOptions::default())).unwrap();
        if round == 0 {
            store.compact(Compaction::All, false, &Unobserved).unwrap();
        }
    }
    store
        .state()
        .set(&[StateValue {
            kind: StateKind::Meta,
            name: "name",
            value: Some(b"value"),
            depends_on: None,
        }])
        .unwrap();
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    // These depend on the process, or on how far maintenance got.
    let varying = ["HEAD", "LOCK", "catalog", ".heads", ".ids"];
    files.retain(|path, _| !varying.iter().any(|ending| path.to_string_lossy().ends_with(ending)));
    for (_, manifest) in files.iter_mut().filter(|(path, _)| path.ends_with("MANIFEST")) {
        manifest[8] = 1;
        let (body, crc) = manifest.split_last_chunk_mut::<4>().unwrap();
        *crc = crc32fast::hash(body).to_le_bytes();
    }
    let hash = files.values().fold(blake3::Hasher::new(), |mut all, bytes| {
        all.update(bytes);
        all
    });
    assert_eq!(
        hash.finalize().to_hex().as_str(),
        "d451f28a731558cab093b861cb89d4aa347df88e6e40d7fcdafc6d5c3027d470",
        "{:?}",
        files.keys()
    );
}
