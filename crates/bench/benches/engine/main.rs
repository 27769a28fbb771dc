//! The program behind `cargo bench`. `benchmark/README.md` says what it measures, and how to compare two runs.
#![deny(unsafe_code)]
#![expect(clippy::unwrap_used, reason = "a benchmark reports a failure by panicking")]

mod appends;
mod events;
mod framing;
mod reads;
mod writes;

use std::time::{Duration, Instant};

use criterion::measurement::WallTime;
use criterion::{BenchmarkGroup, Criterion, SamplingMode};
use tempfile::TempDir;

fn main() {
    let mut criterion = Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
        .sample_size(20)
        .noise_threshold(0.05)
        .configure_from_args();
    framing::measure(&mut criterion);
    appends::measure(&mut criterion);
    reads::measure(&mut criterion);
    writes::measure(&mut criterion);
    criterion.final_summary();
}

/// Starts a group whose samples are equally long. With Criterion's default, a slow benchmark overruns its time.
fn group<'a>(criterion: &'a mut Criterion, name: &str) -> BenchmarkGroup<'a, WallTime> {
    let mut group = criterion.benchmark_group(name);
    group.sampling_mode(SamplingMode::Flat);
    group
}

/// Creates a directory that is removed when it is dropped. It is in Cargo's target directory, because
/// the system's temporary directory may be in memory, where a sync costs nothing.
fn new_directory() -> TempDir {
    TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

fn time(work: impl FnOnce()) -> Duration {
    let started = Instant::now();
    work();
    started.elapsed()
}
