//! Writing frames with system calls, beside copying them into a memory map. `docs/decisions/mapped-writes.md`
//! is based on these figures.
//!
//! The engine has no way to call `msync`, so both sides work on a bare file. It is treated as
//! `writer/appender.rs` treats a segment: allocated in advance, and zero-filled ahead of small synced frames.

use std::fs::OpenOptions;
use std::sync::Arc;
use std::time::Duration;

use criterion::{Criterion, Throughput};
use memmap2::MmapMut;
use tempfile::TempDir;
use tetralog_core::fs::{DiskFs, File, Fs, OpenMode};

use crate::{group, new_directory, time};

const FILE_BYTES: usize = 64 << 20;
/// The shortest frame holds one event of the workload.
const FRAME_BYTES: [usize; 5] = [400, 4 << 10, 16 << 10, 64 << 10, 1 << 20];

// The appender's rule for zero-filling.
const ZEROS_BYTES: usize = 64 << 10;
const ZEROS_FRAMES: usize = 16;
const ZEROS_BELOW_BYTES: usize = 64 << 10;
const BLOCK_BYTES: usize = 4096;

/// Adds a frame at the end of a log.
type Method = fn(&mut Log, &[u8]);

const SYNCED: [(&str, Method); 2] =
    [("write and fdatasync", Log::write_and_sync), ("map and msync", Log::copy_and_sync)];
const UNSYNCED: [(&str, Method); 2] = [("write", Log::write), ("map", Log::copy)];

pub fn measure(criterion: &mut Criterion) {
    for (name, methods) in [("write/synced", SYNCED), ("write/unsynced", UNSYNCED)] {
        let mut group = group(criterion, name);
        for length in FRAME_BYTES {
            let frame = vec![0x5a; length];
            group.throughput(Throughput::Bytes(length as u64));
            for (method_name, method) in methods {
                let mut log = None;
                group.bench_function(format!("{length} bytes/{method_name}"), |bencher| {
                    bencher.iter_custom(|count| time_frames(&mut log, method, &frame, count));
                });
            }
        }
    }
}

/// Times adding a frame so often. Replacing a full log does not count.
fn time_frames(slot: &mut Option<Log>, method: Method, frame: &[u8], count: u64) -> Duration {
    let (mut left, mut elapsed) = (count as usize, Duration::ZERO);
    while left > 0 {
        slot.take_if(|log| log.end + frame.len() > FILE_BYTES);
        let log = slot.get_or_insert_with(Log::new);
        let frames = left.min((FILE_BYTES - log.end) / frame.len());
        elapsed += time(|| (0..frames).for_each(|_| method(log, frame)));
        log.check_last(frame);
        left -= frames;
    }
    elapsed
}

struct Log {
    file: Arc<dyn File>,
    map: MmapMut,
    end: usize,
    zeros_end: usize,
    _directory: TempDir,
}

impl Log {
    #[expect(unsafe_code, reason = "mapped memory needs it")]
    fn new() -> Self {
        let directory = new_directory();
        let path = directory.path().join("log");
        let file = DiskFs.open(&path, OpenMode::Create).unwrap();
        file.allocate(FILE_BYTES as u64).unwrap();
        file.sync().unwrap();
        let mapped = OpenOptions::new().read(true).write(true).open(path).unwrap();
        // SAFETY: only this log uses the file. It never truncates it, and holds no slice of the map
        // during a write call.
        let map = unsafe { MmapMut::map_mut(&mapped) }.unwrap();
        Self { file, map, end: 0, zeros_end: 0, _directory: directory }
    }

    fn write(&mut self, frame: &[u8]) {
        self.file.write_at(frame, self.end as u64).unwrap();
        self.end += frame.len();
    }

    fn copy(&mut self, frame: &[u8]) {
        self.map[self.end..][..frame.len()].copy_from_slice(frame);
        self.end += frame.len();
    }

    fn write_and_sync(&mut self, frame: &[u8]) {
        self.write(frame);
        self.write_zeros_ahead(frame.len());
        self.file.sync().unwrap();
    }

    fn copy_and_sync(&mut self, frame: &[u8]) {
        let start = self.end;
        self.copy(frame);
        let written_end = self.write_zeros_ahead(frame.len());
        self.map.flush_range(start, written_end - start).unwrap();
    }

    /// Zero-fills ahead if that is due. Returns the end of the bytes that the next sync has to cover.
    fn write_zeros_ahead(&mut self, length: usize) -> usize {
        if self.end <= self.zeros_end || length > ZEROS_BELOW_BYTES {
            return self.end;
        }
        let ahead = ZEROS_BYTES.max(length * ZEROS_FRAMES);
        self.zeros_end = (self.end + ahead).next_multiple_of(BLOCK_BYTES).min(FILE_BYTES);
        self.file.write_at(&vec![0; self.zeros_end - self.end], self.end as u64).unwrap();
        self.zeros_end
    }

    fn check_last(&self, frame: &[u8]) {
        let mut stored = vec![0; frame.len()];
        self.file.read_at(&mut stored, (self.end - frame.len()) as u64).unwrap();
        assert!(stored == frame, "the file lacks its last frame");
    }
}
