//! Crash tests of the engine. An acknowledged append must survive a power cut, but ordinary tests
//! cannot show that, because the page cache hides a missing sync. Run the long forms with `npm run
//! stress power-cut`, `disk` or `kill`. The short forms are this crate's tests.
//!
//! The power-cut simulator runs a workload on a [`disk::Disk`], which records every change and
//! every sync. [`disk::Recording::cuts`] visits the moments at which the power can fail (the
//! *cuts*), and [`fate::States`] lists the states that each can leave on the disk. The store is
//! opened in each state, and [`check`] compares it with the engine's *promises*, such as
//! acknowledged appends. That recovery is recorded too, and cut in turn.
//!
//! The module [`real`] runs the same workloads and checks with real disks and processes. It shuts
//! file systems down, makes them fail, fills them, and kills processes.
#![deny(unsafe_code)]
#![expect(clippy::indexing_slicing, reason = "a test reports its own bugs by panicking")]

pub mod backups;
pub mod check;
pub mod deletions;
pub mod disk;
pub mod fate;
pub mod history;
pub mod power_cut;
pub mod promise;
pub mod protecting;
pub mod real;
pub mod rng;
pub mod segment_forms;
pub mod values;
pub mod workload;
