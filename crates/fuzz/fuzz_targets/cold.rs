//! Fuzzes the local file of a cold segment: its head, rows, copies and outlines.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| tetralog_fuzz::try_form(".cold", bytes));
