//! Damage is never silent: whatever byte of a store is flipped, whatever file is cut or missing, no
//! wrong event comes out, and no event that was acknowledged vanishes without being named.

mod crashes;
mod detection;
mod reads;

use std::assert_matches;
use std::path::Path;

use tetralog_core::{Batch, BatchEvent, Error, ReadSpec, Store, Subject};

use crate::common::images::{Files, open};
use crate::common::{append, event, verify};

/// Reads what can be read: in order, and event by event.
fn check(store: &Store, events: &[BatchEvent], what: &str) {
    let read = store.read(ReadSpec::new(Subject::All)).unwrap();
    let mut seen = 0;
    let mut complete = true;
    loop {
        match read.next() {
            Ok(Some(batch)) => {
                for event in Batch::new(batch).events(&store.source()).unwrap() {
                    assert_eq!(event, events[event.position as usize], "{what}");
                    assert_eq!(event.position, seen, "{what}: a scan skips nothing");
                    seen += 1;
                }
            }
            Ok(None) => break,
            Err(Error::Corrupt { damage }) => {
                assert_ne!(damage, []);
                complete = false;
                break;
            }
            Err(error) => panic!("{what}: {error}"),
        }
    }
    for wanted in events {
        match store.event(wanted.position) {
            Ok(Some(batch)) => {
                assert_eq!(
                    &Batch::new(batch).events(&store.source()).unwrap()[0],
                    wanted,
                    "{what}"
                );
            }
            Ok(None) | Err(Error::Corrupt { .. }) => complete = false,
            Err(error) => panic!("{what}: {error}"),
        }
    }
    if complete {
        assert_eq!(seen as usize, events.len(), "{what}: silent loss");
    } else {
        assert!(!store.damage().is_empty(), "{what}: events are missing, but no damage is named");
        assert!(store.is_read_only());
        let error = append(store, &[event("x", "y", b"z")]).unwrap_err();
        assert_eq!(error.code(), "ERR_READ_ONLY", "{what}");
    }
}

fn flip_and_check(files: &Files, events: &[BatchEvent], path: &Path, at: usize, must_notice: bool) {
    let what = format!("byte {at} of {}", path.display());
    let mut flipped = files.clone();
    flipped.get_mut(path).unwrap()[at] ^= 0x40;
    match open(&flipped) {
        Ok((store, _)) => {
            check(&store, events, &what);
            if must_notice {
                assert!(!verify(&store).ok, "{what}: verification finds it");
                assert!(!store.damage().is_empty(), "{what}");
            }
        }
        Err(error) => {
            assert_matches!(error.code(), "ERR_FORMAT" | "ERR_CORRUPT", "{what}: {error}");
        }
    }
}
