//! The workload that `cargo bench` shares with the comparison of engines in `benchmark/engines`.
#![forbid(unsafe_code)]
#![expect(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "a benchmark reports a failure by panicking"
)]

pub mod events;
pub mod reading;
