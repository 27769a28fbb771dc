//! Keeps the files of declared indexes in step with the parts of the log.

use std::collections::HashSet;
use std::panic::resume_unwind;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use super::{rebuild, remove_runs_with_prefix};
use crate::error::{AtPath, Error, Result};
use crate::index::keys::Pace;
use crate::index::{IndexFile, Part, VALUE_FILE_ENDING, value_files_of};
use crate::log::{Layout, Shared};
use crate::progress::Unobserved;
use crate::segment::Segment;

/// Builds the value files of a new part before it is used, so that no query has to scan it. After a
/// failure, [`build_missing`] tries again.
pub(crate) fn add_value_files(
    shared: &Shared,
    part: &IndexFile,
    sources: &[Arc<IndexFile>],
    pace: Pace<'_>,
) {
    if let Some(indexes) = &shared.layout().declared {
        let _ = indexes.write_files(part, sources, pace);
    }
}

/// Writes the value files that are missing, and removes those that nothing uses.
pub(super) fn build_missing(shared: &Shared, pace: Pace<'_>) -> Result<()> {
    let mut from = 0;
    remove_unused(shared);
    loop {
        let layout = shared.layout();
        let Some(indexes) = layout.declared.clone() else { return Ok(()) };
        let lacking = files_of(&layout).find(|part| part.base() >= from && !indexes.covers(part));
        let Some(part) = lacking.cloned() else { break };
        // Holding the layout would keep files alive that compaction replaces meanwhile.
        drop(layout);
        let is_current = || {
            let layout = shared.layout();
            layout.declared.as_ref().is_some_and(|current| Arc::ptr_eq(current, &indexes))
                && files_of(&layout).any(|current| Arc::ptr_eq(current, &part))
        };
        let mut unless_replaced = || pace().and(is_current().then_some(()).ok_or(Error::Cancelled));
        let write = |pace: Pace<'_>| indexes.write_files(&part, &[], pace);
        let written = if part.segment().may_be_cold() {
            on_another_thread(write, &mut unless_replaced)
        } else {
            write(&mut unless_replaced)
        };
        match written {
            Err(Error::Closed) => return Ok(()),
            _ if !is_current() => from = 0,
            Ok(()) => from = part.base() + 1,
            Err(Error::StaleIndex { path }) if path == part.path() => {
                rebuild(shared, &shared.view(), &path, &Unobserved)?;
            }
            Err(error) => return Err(shared.report_error(error)),
        }
    }
    remove_unused(shared);
    Ok(())
}

/// Runs work that may block on the bucket in a separate thread. Appends depend on the maintenance
/// thread, so it keeps calling `pace` meanwhile.
fn on_another_thread(
    work: impl FnOnce(Pace<'_>) -> Result<()> + Send,
    pace: Pace<'_>,
) -> Result<()> {
    let stop = OnceLock::<Error>::new();
    let run = || work(&mut || stop.get().cloned().map_or(Ok(()), Err));
    thread::scope(|scope| {
        let spawned = thread::Builder::new().name("tetralog-work".into()).spawn_scoped(scope, run);
        let worker = spawned.at(Path::new("tetralog-work"))?;
        while !worker.is_finished() {
            if let Err(error) = pace() {
                stop.get_or_init(|| error);
            }
            thread::sleep(Duration::from_millis(5));
        }
        worker.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

fn files_of(layout: &Layout) -> impl Iterator<Item = &Arc<IndexFile>> {
    layout.parts.iter().filter_map(|part| match part {
        Part::File(file) => Some(file),
        Part::Tail(_) => None,
    })
}

fn remove_unused(shared: &Shared) {
    // A rewritten segment's files exist before it is in the layout, and would look unused.
    let Some(_no_compaction) = shared.exchanging.try_lock() else { return };
    let layout = shared.layout();
    let Some(indexes) = &layout.declared else { return };
    // A read that began before a deletion may have opened a file again.
    for part in &layout.parts {
        indexes.release_deleted(part);
    }
    let in_use: HashSet<_> =
        files_of(&layout).flat_map(|part| indexes.files_in_use(part)).collect();
    for name in shared.fs.list(&indexes.directory).unwrap_or_default() {
        let path = indexes.directory.join(&name);
        if name.ends_with(VALUE_FILE_ENDING) && !in_use.contains(&path) {
            let _ = shared.fs.remove(&path);
        }
    }
}

/// Removes the value files of segments that are no longer in the log, which a crash or an older
/// release may leave. Returns the number of files that remain.
pub(super) fn remove_orphaned(shared: &Shared) -> u64 {
    let directory = shared.runs_directory();
    // List the files first, so that the layout read afterwards has the segment of every new file.
    let names = shared.fs.list(&directory).unwrap_or_default();
    let own: HashSet<_> = shared.layout().segments.iter().map(|one| value_files_of(one)).collect();
    let is_orphaned = |name: &&String| {
        name.ends_with(VALUE_FILE_ENDING)
            && !own.contains(&name.split_inclusive('-').take(2).collect::<String>())
    };
    let stays = |name: &&String| {
        let removed = shared.fs.remove(&directory.join(name));
        removed.is_err_and(|error| error.kind() != std::io::ErrorKind::NotFound)
    };
    names.iter().filter(is_orphaned).filter(stays).count() as u64
}

/// Removes the value files of a replaced segment, because they contain hashes of purged values.
pub(crate) fn remove_value_files(shared: &Shared, segment: &Segment) {
    remove_runs_with_prefix(shared, &value_files_of(segment));
}
