//! The machine: its disk, and who has its processors.

use std::fs::{File, read_to_string};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// Waits until nothing that was written before is on its way to the device.
pub fn settle() {
    std::process::Command::new("sync").status().unwrap();
}

/// Reads all files below a path. Some machines drop pages from the page cache that nobody has used for a minute.
pub fn cache(path: &Path) {
    if path.is_dir() {
        path.read_dir().unwrap().for_each(|entry| cache(&entry.unwrap().path()));
    } else {
        std::io::copy(&mut File::open(path).unwrap(), &mut std::io::sink()).unwrap();
    }
}

/// How often a second 256 bytes can be written into a file that has its blocks, and synced.
pub fn syncs(path: &Path) -> f64 {
    let file = File::create(path).unwrap();
    file.write_all_at(&vec![1; 8 << 20], 0).unwrap();
    file.sync_all().unwrap();
    let (began, mut syncs) = (Instant::now(), 0);
    while began.elapsed() < Duration::from_secs(1) {
        file.write_all_at(&[2; 256], syncs * 256 % (8 << 20)).unwrap();
        file.sync_data().unwrap();
        syncs += 1;
    }
    syncs as f64 / began.elapsed().as_secs_f64()
}

/// Watches who has the processors.
pub struct Share(Ticks);

#[derive(Clone, Copy)]
struct Ticks {
    all: u64,
    idle: u64,
    own: u64,
}

impl Share {
    pub fn begin() -> Self {
        Self(ticks())
    }

    /// The share of the processors' time that went to other processes, or to other machines on the same host.
    pub fn of_others(&self) -> f64 {
        let (before, now) = (self.0, ticks());
        let all = now.all - before.all;
        let ours = now.own - before.own + (now.idle - before.idle);
        all.saturating_sub(ours) as f64 / all as f64
    }
}

/// Reads proc(5): the fourth and fifth number of all processors are idle time, the 14th and 15th field of the process its own.
fn ticks() -> Ticks {
    let numbers = |text: &str| -> Vec<u64> {
        text.split_whitespace().filter_map(|word| word.parse().ok()).collect()
    };
    let all = numbers(read_to_string("/proc/stat").unwrap().lines().next().unwrap());
    let own = read_to_string("/proc/self/stat").unwrap();
    let own: Vec<_> = own.split_whitespace().collect();
    let time = |field: usize| own[field].parse::<u64>().unwrap();
    Ticks { all: all[..8].iter().sum(), idle: all[3] + all[4], own: time(13) + time(14) }
}

/// The load of the last minute.
pub fn load() -> String {
    read_to_string("/proc/loadavg").unwrap().split_whitespace().next().unwrap().to_owned()
}
