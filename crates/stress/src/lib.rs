//! Proofs that take longer than a test: `cargo run --release -p tetralog-stress -- power-cut --seed
//! 7 --rounds 100`. Their short forms are tests of this crate.
//!
//! In the proof of *power cuts*, a workload runs on a [`disk::Disk`], which records every change
//! and every sync. [`disk::Recording::cuts`] visits the moments at which the power can fail, and
//! [`fate::States`] the states that each can leave on the disk. The store is opened in each of
//! them, and [`check`] compares it with what was promised. This opening is recorded too, and cut
//! again.
//!
//! The module [`real`] runs the same workloads and checks with real disks and processes. File
//! systems lose their power, fail or are full, and processes are killed.
#![deny(unsafe_code)]
#![expect(clippy::indexing_slicing, reason = "a proof reports its own faults by panicking")]

pub mod backups;
pub mod check;
pub mod deletions;
pub mod disk;
pub mod fate;
pub mod history;
pub mod numbers;
pub mod power_cut;
pub mod promise;
pub mod protecting;
pub mod real;
pub mod segment_forms;
pub mod values;
pub mod workload;
