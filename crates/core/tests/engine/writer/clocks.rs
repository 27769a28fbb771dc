//! The ids and clocks that the store makes, across reopening.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{Host, NewEvent, Store, SystemHost};

use crate::common::{all, append, event, small};

/// A machine whose clock a test sets.
#[derive(Debug, Default)]
struct Machine(AtomicU64);

impl Host for Machine {
    fn unix_ns(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    fn random(&self, bytes: &mut [u8]) {
        SystemHost.random(bytes);
    }

    fn boot_id(&self) -> [u8; 16] {
        [1; 16]
    }
}

#[test]
fn an_id_can_follow_events_without_ids_across_reopening() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("store");
    let store = Store::open(&path, small()).unwrap();
    let payload = vec![1; 400_000];
    for _ in 0..6 {
        append(&store, &[event("a", "f", &payload)]).unwrap();
    }
    store.close().unwrap();
    let store = Store::open(&path, small()).unwrap();
    let with_id = NewEvent { id: Some([1; 16]), ..event("a", "f", b"") };
    assert!(!append(&store, std::slice::from_ref(&with_id)).unwrap().duplicate);
    assert!(append(&store, &[with_id]).unwrap().duplicate);
}

#[test]
fn clocks_follow_a_machine_that_was_ahead_and_go_on_after_the_newest_across_reopening() {
    const SECOND: u64 = 1_000_000_000;
    const NOW: u64 = 1_700_000_000 * SECOND;
    let fs = Arc::new(MemoryFs::default()) as Arc<dyn Fs>;
    let machine = Arc::new(Machine::default());
    let payload = vec![1; 400_000];
    // Ahead, right, and put back by half a second; each time over several segments.
    for now in [NOW + 7200 * SECOND, NOW, NOW - SECOND / 2] {
        machine.0.store(now, Ordering::SeqCst);
        let host = Arc::clone(&machine) as Arc<dyn Host>;
        let store = Store::open_with(Arc::clone(&fs), host, PathBuf::from("/s"), small()).unwrap();
        for _ in 0..5 {
            let receipt = append(&store, &[event("a", "f", &payload)]).unwrap();
            assert_eq!(u64::from(receipt.recorded_ahead_s), (NOW + 7200 * SECOND - now) / SECOND);
        }
        if now < NOW {
            let events = all(&store).unwrap();
            let clocks = events.iter().map(|event| event.clock.as_slice().try_into().unwrap());
            let clocks: Vec<u64> = clocks.map(u64::from_be_bytes).collect();
            let (ahead, right) = clocks.split_at(5);
            assert!(ahead.iter().copied().eq(NOW + 7200 * SECOND..NOW + 7200 * SECOND + 5));
            assert!(right.iter().copied().eq(NOW..NOW + 10), "{right:?}");
            assert!(
                events.iter().all(|event| event.recorded_us == (NOW / SECOND + 7200) * 1_000_000)
            );
        }
        store.close().unwrap();
    }
}
