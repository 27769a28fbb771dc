//! Fuzzes the file of a compressed segment: its frames and its seek table.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| tetralog_fuzz::try_form(".zst", bytes));
