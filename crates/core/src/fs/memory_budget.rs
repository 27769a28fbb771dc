//! Decides whether all mapped files fit in memory.
//!
//! If they do, pages read around a missing one stay in memory until they are needed, and cost a
//! device hardly more than that page alone. If not, they would only displace other pages.

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Bytes of all mappings of the process.
static MAPPED: AtomicUsize = AtomicUsize::new(0);

/// Adds a mapping's size to the process total until it is dropped.
#[derive(Debug)]
pub(super) struct MappedBytes(usize);

impl MappedBytes {
    pub(super) fn new(bytes: usize) -> Self {
        MAPPED.fetch_add(bytes, Ordering::Relaxed);
        Self(bytes)
    }
}

impl Drop for MappedBytes {
    fn drop(&mut self) {
        MAPPED.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// Whether all mappings together take at most half of the memory.
pub(super) fn fits_in_memory() -> bool {
    static MEMORY: OnceLock<u64> = OnceLock::new();
    MAPPED.load(Ordering::Relaxed) as u64 <= *MEMORY.get_or_init(memory) / 2
}

/// Bytes of memory that the process may use, which is the machine's memory or the lowest limit of
/// its control groups.
fn memory() -> u64 {
    let installed = number_after("/proc/meminfo", "MemTotal:").map_or(0, |kib| kib * 1024);
    let groups = read("/proc/self/cgroup").unwrap_or_default();
    groups.lines().flat_map(limits_of).fold(installed, u64::min)
}

/// Reads the limits of a control group and of all groups around it. `line` is one of
/// `/proc/self/cgroup`, in version 1 or 2. In a container, the outermost visible group may be the
/// container's own.
fn limits_of(line: &str) -> Vec<u64> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (root, file) = match fields.next() {
        Some("") => ("/sys/fs/cgroup", "memory.max"),
        Some("memory") => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        _ => return Vec::new(),
    };
    let group = fields.next().unwrap_or_default().trim_start_matches('/');
    let groups = Path::new(group).ancestors().map(|group| Path::new(root).join(group).join(file));
    groups.filter_map(|file| read(&file)?.trim().parse().ok()).collect()
}

/// Finds the number after a name in one of the kernel's files.
fn number_after(file: &str, name: &str) -> Option<u64> {
    let text = read(file)?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Reads one of the kernel's files.
fn read(path: impl AsRef<Path>) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_limit_is_at_most_what_the_machine_has() {
        let installed = number_after("/proc/meminfo", "MemTotal:").unwrap() * 1024;
        assert!((1..=installed).contains(&memory()));
    }

    #[test]
    fn mappings_of_more_than_half_of_the_memory_do_not_fit() {
        assert!(fits_in_memory());
        let mapped = MappedBytes::new(memory() as usize);
        assert!(!fits_in_memory());
        drop(mapped);
        assert!(fits_in_memory());
    }
}
