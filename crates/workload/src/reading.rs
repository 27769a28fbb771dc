//! Reads events from their packed batches, as `src/core/read/batch.ts` does.
//!
//! `Batch::events`, which the engine offers to Rust, copies every field and looks up every string
//! again. That takes ten times as long in a scan, and the package never calls it.

use std::collections::HashMap;

use tetralog_core::layouts::{batch, row};
use tetralog_core::{ReadSpec, Store, Subject};

/// Passes the position, the fact and the payload of each of a subject's events to `reader`.
#[expect(clippy::cast_sign_loss, reason = "the position of an event is never negative")]
pub fn read(store: &Store, subject: Subject, mut reader: impl FnMut(u64, &str, &[u8])) {
    let (read, source) = (store.read(ReadSpec::new(subject)).unwrap(), store.source());
    let mut facts = HashMap::new();
    while let Some(bytes) = read.next().unwrap() {
        let u32_at = |at: usize| u32::from_le_bytes(*bytes[at..].first_chunk().unwrap());
        let f64_at = |at: usize| f64::from_le_bytes(*bytes[at..].first_chunk().unwrap());
        let (count, rows) = (u32_at(batch::COUNT) as usize, u32_at(batch::ROWS_AT) as usize);
        for at in (rows..).step_by(row::BYTES).take(count) {
            let position = f64_at(at + row::POSITION) as u64;
            let (serial, reference) = (u32_at(at + row::SERIAL), u32_at(at + row::FACT));
            let fact = facts
                .entry((serial, reference))
                .or_insert_with(|| source.text(position, serial, reference).unwrap());
            let payload = u32_at(at + row::PAYLOAD_OFFSET) as usize;
            let length = u32_at(at + row::PAYLOAD_LENGTH) as usize;
            reader(position, fact, &bytes[payload..payload + length]);
        }
    }
}
