//! Fuzzes the changes that a node gets from its journal.
#![no_main]

use libfuzzer_sys::fuzz_target;
use tetralog_core::{Extent, Store, StoreOptions};

fuzz_target!(|bytes: &[u8]| {
    let options =
        StoreOptions { is_node: true, origin: Some(([0; 16], 0)), ..tetralog_fuzz::options() };
    let store = Store::memory(options).expect("memory does not fail");
    let node = store.node().expect("it was opened as a node");
    node.begin(Extent::default(), b"", true).expect("memory does not fail");
    let change = [bytes, &[0; 4]].concat();
    if let Err(error) = node.apply(&[&change], false, b"", false) {
        assert_ne!(error.code(), "ERR_POISONED", "{error}");
    }
    store.close().expect("the store closes");
});
