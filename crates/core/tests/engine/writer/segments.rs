//! Frames and their limits, and the rotation of segments.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tetralog_core::{Durability, NewEvent, Store, StoreOptions, SystemHost};

use super::faulty;
use crate::common::{all, append, event, small, verify};

#[test]
fn a_frame_larger_than_a_segment_gets_one_of_its_own() {
    let store = Store::memory(small()).unwrap();
    append(&store, &[event("a", "f", b"before")]).unwrap();
    let payload = vec![9; 5 << 20];
    append(&store, &[event("a", "f", &payload), event("b", "f", &payload)]).unwrap();
    append(&store, &[event("a", "f", b"after")]).unwrap();
    let events = all(&store).unwrap();
    assert_eq!(events.len(), 4);
    assert_eq!(events[2].payload, payload);
    assert!(verify(&store).ok);
}

#[test]
fn an_append_that_fits_a_frame_is_accepted_whether_the_segment_has_room_or_not() {
    let store = Store::memory(small()).unwrap();
    let names: Vec<String> = (0..64).map(|n| format!("tag:{n}")).collect();
    let tags: Vec<&str> = names.iter().map(String::as_str).collect();
    let payload = vec![9; 3000];
    // 62 MiB as they stand, and above the limit if each reference were as long as one can be.
    let long = vec![NewEvent { tags, ..event("a", "f", &payload) }; 20_300];
    for _ in 0..2 {
        append(&store, &long).unwrap();
    }
    assert_eq!(store.head().unwrap(), Some(40_599));
}

#[test]
fn an_append_larger_than_a_frame_is_refused_with_nothing_written() {
    let options = StoreOptions { max_payload_bytes: 48 << 20, ..small() };
    let store = Store::memory(options).unwrap();
    let payload = vec![9; 33 << 20];
    let error = append(&store, &[event("a", "f", &payload), event("b", "f", &payload)]);
    assert_eq!(error.unwrap_err().code(), "ERR_LIMIT_EXCEEDED");
    assert_eq!(store.head().unwrap(), None);
    let receipt = append(&store, &[event("a", "f", b"next")]).unwrap();
    assert_eq!(receipt.versions, Some((0, 0)));
}

/// A queued request for a spare was carried out after the writer had made the file itself, and
/// emptied the segment that was active by then.
#[test]
fn a_late_spare_never_touches_a_segment_in_use() {
    let options = StoreOptions { durability: Durability::None, ..small() };
    let (store, faults, inner) = faulty(options.clone());
    faults.slow_indexes.store(true, Ordering::SeqCst);
    let payload = vec![7; 50_000];
    for _ in 0..150 {
        append(&store, &[event("a", "f", &payload)]).unwrap();
    }
    store.close().unwrap();
    let store = Store::open_with(inner, Arc::new(SystemHost), "/store".into(), options).unwrap();
    assert!(store.damage().is_empty(), "{:?}", store.damage());
    assert_eq!(all(&store).unwrap().len(), 150);
    assert!(verify(&store).ok);
}

#[test]
fn a_large_append_of_few_strings_fits_whatever_the_active_segment() {
    let store = Store::memory(small()).unwrap();
    let entity = "e".repeat(512);
    let scope = "s".repeat(512);
    let one = NewEvent { scope: &scope, ..event(&entity, "f", b"") };
    let receipt = append(&store, &vec![one; 65_536]).unwrap();
    assert_eq!(receipt.count, 65_536);
}

/// The seal of a segment that was sealed in the middle of a verification was reported missing.
#[test]
fn a_store_that_is_verified_while_it_rotates_is_whole() {
    let store = Arc::new(Store::memory(small()).unwrap());
    let stop = Arc::new(AtomicBool::new(false));
    let appending = {
        let (store, stop) = (Arc::clone(&store), Arc::clone(&stop));
        std::thread::spawn(move || {
            let payload = vec![7; 20_000];
            while !stop.load(Ordering::SeqCst) {
                append(&store, &[event("a", "f", &payload)]).unwrap();
            }
        })
    };
    let until = Instant::now() + Duration::from_secs(2);
    while Instant::now() < until {
        let report = verify(&store);
        assert!(report.ok, "{report:?}");
    }
    stop.store(true, Ordering::SeqCst);
    appending.join().unwrap();
    assert!(!store.is_read_only());
}
