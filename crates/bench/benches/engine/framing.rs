//! The processor time that turns events into a frame: encoding, CRCs and the BLAKE3 hash chain.
//!
//! The store is in memory, so the writer runs its real code without a system call. That code also
//! validates and indexes the events, which hardly counts beside large payloads.

use std::iter::repeat_with;
use std::time::Duration;

use criterion::{Criterion, Throughput};
use tetralog_core::{NewEvent, Store, StoreOptions};
use tetralog_workload::events::PAYLOAD_BYTES;

use crate::events::{Source, append};
use crate::{group, time};

const EVENTS_IN_FRAME: usize = 64;
/// The bytes of payloads after which the store is replaced, to bound its memory.
const STORE_BYTES: usize = 16 << 20;

pub fn measure(criterion: &mut Criterion) {
    let mut group = group(criterion, "framing");
    let mut source = Source::new();
    let events: Vec<_> = (0..EVENTS_IN_FRAME).map(|entity| source.event(entity)).collect();
    // Short payloads are hashed side by side in SIMD lanes, and long ones one at a time.
    for length in [PAYLOAD_BYTES, 16 << 10] {
        let payload = &vec![0x5a; length];
        let frame: Vec<_> = events
            .iter()
            .map(|event| NewEvent { payload, expected: None, ..event.borrowed() })
            .collect();
        let bytes = EVENTS_IN_FRAME * length;
        let frames_in_store = (STORE_BYTES / bytes) as u64;
        group.throughput(Throughput::Bytes(bytes as u64));
        group.bench_function(format!("{EVENTS_IN_FRAME} payloads of {length} bytes"), |bencher| {
            bencher.iter_custom(|frames| {
                let firsts = (0..frames).step_by(frames_in_store as usize);
                firsts.map(|first| fill(&frame, frames_in_store.min(frames - first))).sum()
            });
        });
    }
}

/// Times appending a frame so often to a new store, and then verifies all CRCs and hashes.
fn fill(frame: &[NewEvent<'_>], count: u64) -> Duration {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let elapsed = time(|| (0..count).for_each(|_| append(&store, frame)));
    let mut verification = store.verify(None).unwrap();
    let report = repeat_with(|| verification.step().unwrap()).flatten().next().unwrap();
    assert_eq!((report.ok, report.events), (true, count * frame.len() as u64));
    store.close().unwrap();
    elapsed
}
