//! Appends that an RPC client retries are stored once.

use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

use tetralog_core::layouts::{self, append_flag, retry_header};
use tetralog_core::{AppendOptions, Expected, Outcome, OutcomeSink, Receipt, Store, set_length};

use crate::common::{append, event, packed, small};

/// An append of two events to a new entity, with a retry header.
fn with_retry_header(entity: &str, token: u32, is_repeated: bool) -> Vec<u8> {
    let options = AppendOptions { expected: Some(Expected::None), ..AppendOptions::default() };
    let mut bytes = packed(&[event(entity, "made", b""), event(entity, "paid", b"")], &options);
    let flags = append_flag::HAS_RETRY_HEADER | if is_repeated { append_flag::REPEATED } else { 0 };
    bytes[layouts::append::FLAGS] |= flags;
    let token = f64::from(token).to_le_bytes();
    bytes.extend(layouts::packed::<{ retry_header::BYTES }>(&[(retry_header::TOKEN, &token)]));
    set_length(&mut bytes);
    bytes
}

fn send(store: &Store, entity: &str, token: u32, is_repeated: bool) -> Receipt {
    store.append_packed(with_retry_header(entity, token, is_repeated)).unwrap()
}

#[test]
fn an_append_that_is_sent_again_gets_its_receipt_also_from_the_next_writer() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    append(&store, &[event("before", "made", b"")]).unwrap();
    let first = send(&store, "a", 7, false);
    append(&store, &[event("a", "later", b"")]).unwrap();
    assert_eq!(send(&store, "a", 7, true), first);
    store.close().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    assert_eq!(send(&store, "a", 7, true), first);
    assert_eq!(store.head().unwrap(), Some(3));
    // The ids of an append count up from its mark, so senders leave room between marks.
    assert!(
        store.append_packed(with_retry_header("a", 1 << 20, true)).is_err(),
        "another one is validated"
    );
}

#[test]
fn an_append_that_comes_after_its_repetition_is_not_stored() {
    let store = Store::memory(small()).unwrap();
    let repetition = send(&store, "a", 7, true);
    assert_eq!(send(&store, "a", 7, false), repetition);
    assert_eq!(store.head().unwrap(), Some(1));
}

#[test]
fn a_refused_append_is_not_stored_but_gets_the_receipt_of_an_earlier_attempt() {
    for flag in [append_flag::REFUSED, append_flag::WITHDRAWN] {
        let store = Store::memory(small()).unwrap();
        let refused = || {
            let mut bytes = with_retry_header("a", 7, true);
            bytes[layouts::append::FLAGS] |= flag;
            store.append_packed(bytes)
        };
        assert_eq!(refused().unwrap_err().code(), "ERR_REFUSED");
        assert_eq!(store.head().unwrap(), None);
        let receipt = send(&store, "a", 7, false);
        assert_eq!(refused().unwrap(), receipt);
    }
}

#[derive(Debug)]
struct Outcomes(Sender<Outcome>);

impl OutcomeSink for Outcomes {
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
        for (_, outcome) in outcomes {
            self.0.send(outcome).unwrap();
        }
    }
}

#[test]
fn an_append_and_its_repetition_in_one_submission_are_stored_once() {
    let store = Store::memory(small()).unwrap();
    let (sender, outcomes) = channel();
    let both = [with_retry_header("a", 7, false), with_retry_header("a", 7, true)].concat();
    store.submit(both, Arc::new(Outcomes(sender)), false).unwrap();
    assert_eq!(outcomes.recv().unwrap().unwrap(), outcomes.recv().unwrap().unwrap());
    assert_eq!(store.head().unwrap(), Some(1));
}
