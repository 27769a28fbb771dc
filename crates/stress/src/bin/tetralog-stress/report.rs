//! Parts that all reports have in common.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

/// Formats violations as JSON, and counts those with the same message.
pub fn violations<'a>(messages: impl Iterator<Item = &'a str>) -> String {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for message in messages {
        *counts.entry(message).or_default() += 1;
    }
    let list: Vec<String> = counts
        .iter()
        .map(|(message, count)| format!("    {{ \"count\": {count}, \"message\": {message:?} }}"))
        .collect();
    if list.is_empty() { "[]".to_owned() } else { format!("[\n{}\n  ]", list.join(",\n")) }
}

/// Writes a file, and creates its directory if it is missing.
#[expect(clippy::disallowed_methods, reason = "a report is no part of a store")]
pub fn write(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    std::fs::write(path, bytes)
}

/// Kernel, architecture and processors.
pub fn machine() -> String {
    let output = Command::new("uname").arg("-srm").output();
    let kernel = output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    let processors = std::thread::available_parallelism().map_or(0, usize::from);
    format!("{}, {processors} processors", kernel.unwrap_or_default())
}
