//! Checks the writer's invariants before each write. A violation means a bug in the engine or a
//! memory fault. It poisons the store, so that the files keep their last correct state.
//!
//! The checks compare integers that are maintained independently: a few for each frame, and one for
//! each event. They cover only what this writer appends, so gaps left by repair or compaction in
//! earlier frames do not affect them.

use super::appender::Appender;
use super::sequencer::Sequencer;
use crate::change::Extent;
use crate::error::{Error, Result};
use crate::log::Shared;

/// Poisons the store, and returns its error.
#[cold]
fn violated(shared: &Shared, what: &str) -> Error {
    shared.poison(&format!("an invariant of the engine is broken, which is a bug: {what}"));
    shared.poisoned().unwrap_or(Error::Closed)
}

impl Appender {
    /// Checks that nothing is visible or synced beyond the written end of the log. Either watermark
    /// may be ahead of the other, because appends with relaxed durability are visible before they
    /// are synced.
    pub(super) fn check_watermarks(&self) -> Result<()> {
        let written = self.end.next_position();
        let (visible, synced) = (self.shared.watermark(), self.shared.synced());
        if visible <= written && synced <= written {
            return Ok(());
        }
        let what = format!(
            "watermarks are out of order, with {written} events written, {visible} visible and {synced} synced"
        );
        Err(violated(&self.shared, &what))
    }
}

impl Sequencer {
    /// Checks the linked and indexed group. Call it once, just before the group is written.
    pub(super) fn check_group(&mut self) -> Result<()> {
        self.appender.check_watermarks()?;
        self.check_positions()?;
        self.check_versions()
    }

    /// Checks that the group continues the log, and that the index ends where the group does.
    fn check_positions(&self) -> Result<()> {
        let (group, end) = (&self.group, &self.appender.end);
        let indexed = end.tail().base() + u64::from(end.tail().count());
        let what = if group.base != end.next_position() {
            format!("a frame begins at position {} instead of {}", group.base, end.next_position())
        } else if group.offset != end.offset() {
            format!("a frame begins at offset {} instead of {}", group.offset, end.offset())
        } else if end.is_sealed() {
            "a frame follows the seal of its segment".to_owned()
        } else if indexed != group.base + group.count() {
            format!("the index has {indexed} events instead of {}", group.base + group.count())
        } else {
            return Ok(());
        };
        Err(violated(&self.shared, &format!("positions are not contiguous, because {what}")))
    }

    /// Checks that each event has the version after the last one that was written to its entity.
    fn check_versions(&mut self) -> Result<()> {
        for ((slot, version), position) in self.group.versions().zip(self.group.base..) {
            let due = self.heads.count_written(slot);
            if version != due {
                let what = format!(
                    "versions are not contiguous, because the event at position {position} has version \
                     {version} instead of {due}"
                );
                return Err(violated(&self.shared, &what));
            }
        }
        Ok(())
    }

    /// Checks that a replicated commit starts at the end of the log, so that none is applied twice or skipped.
    pub(super) fn check_applied_in_order(&self, start: Extent) -> Result<()> {
        let end = self.extent();
        if start == end {
            return Ok(());
        }
        let what = format!(
            "changes are applied out of order, because one follows {} events and {} tombstones, and the log \
             has {} and {}",
            start.events, start.tombstone_count, end.events, end.tombstone_count
        );
        Err(violated(&self.shared, &what))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::{Path, PathBuf};
    use std::sync::Arc;

    use super::super::Writer;
    use super::super::delivery::Delivery;
    use super::*;
    use crate::change::{Commit, Links, ValidatedEvent};
    use crate::format::published;
    use crate::fs::{Fs, Kind, MemoryFs, OpenMode, read_all};
    use crate::recovery::LOCK;
    use crate::{AppendOptions, NewEvent, Store, StoreOptions, SystemHost};

    fn event(entity: &str) -> NewEvent<'_> {
        NewEvent { entity, fact: "noted", ..NewEvent::default() }
    }

    fn append(store: &Store) -> Result<()> {
        store.append(&[event("a")], &AppendOptions::default()).map(drop)
    }

    fn open(fs: &Arc<MemoryFs>) -> Store {
        let (fs, host) = (Arc::clone(fs), Arc::new(SystemHost));
        Store::open_with(fs, host, "/store".into(), StoreOptions::default()).unwrap()
    }

    /// Reads all files but HEAD, which notifies other processes of the poison, and LOCK, which closing clears.
    fn files(fs: &MemoryFs, directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut all = BTreeMap::new();
        let is_data = |name: &&String| *name != published::NAME && *name != LOCK;
        for name in fs.list(directory).unwrap().iter().filter(is_data) {
            let path = directory.join(name);
            if fs.kind(&path).unwrap() == Some(Kind::Directory) {
                all.extend(files(fs, &path));
            } else {
                let bytes = read_all(&*fs.open(&path, OpenMode::Read).unwrap(), 1 << 30).unwrap();
                all.insert(path, bytes);
            }
        }
        all
    }

    /// Runs a faulty write on a store with two events. Asserts that it fails with a message
    /// containing `text`, and changes no file.
    fn assert_poisons(text: &str, write: impl FnOnce(&Store, &Writer) -> Result<()>) {
        let fs = Arc::new(MemoryFs::default());
        let store = open(&fs);
        append(&store).unwrap();
        append(&store).unwrap();
        let before = files(&fs, Path::new("/store"));

        let error = write(&store, store.raw.working_writer().unwrap().unwrap()).unwrap_err();
        assert_eq!(error.code(), "ERR_POISONED");
        let message = error.to_string();
        assert!(message.contains("an invariant") && message.contains(text), "{message}");
        assert_eq!(append(&store).unwrap_err().to_string(), message);
        assert_eq!(store.close().unwrap_err().to_string(), message);
        drop(store);
        let after = files(&fs, Path::new("/store"));
        let paths = before.keys().chain(after.keys());
        let changed: Vec<_> = paths.filter(|path| before.get(*path) != after.get(*path)).collect();
        assert!(changed.is_empty(), "{changed:?}");

        let store = open(&fs);
        assert_eq!((store.head().unwrap(), store.damage()), (Some(1), Vec::new()));
        append(&store).unwrap();
        assert_eq!(store.version("a").unwrap(), Some(2));
    }

    /// Commits a group of one event after injecting a fault.
    fn commit_after(writer: &Writer, fault: impl FnOnce(&mut Sequencer)) -> Result<()> {
        writer.with_sequencer(|sequencer, release| {
            sequencer.start_group();
            let view = sequencer.sequenced_view();
            let slots = sequencer.heads.slots(["b"].into_iter(), &view)?;
            sequencer.push(&event("b"), slots[0], None);
            sequencer.group.end_append();
            fault(sequencer);
            sequencer.commit(&mut Delivery::default(), release);
            sequencer.shared.poisoned().map_or(Ok(()), Err)
        })
    }

    #[test]
    fn a_frame_that_skips_or_repeats_a_position_is_not_written() {
        for base in [1, 3] {
            assert_poisons(&format!("position {base} instead of 2"), |_, writer| {
                commit_after(writer, |sequencer| sequencer.group.base = base)
            });
        }
    }

    #[test]
    fn a_frame_that_was_built_for_another_offset_is_not_written() {
        assert_poisons("a frame begins at offset", |_, writer| {
            commit_after(writer, |sequencer| sequencer.group.offset += 8)
        });
    }

    #[test]
    fn a_frame_is_not_written_after_a_seal() {
        assert_poisons("follows the seal", |_, writer| {
            commit_after(writer, |sequencer| {
                sequencer.appender.end.seal(&[], sequencer.group.recorded_us);
            })
        });
    }

    #[test]
    fn a_frame_whose_events_the_index_lacks_is_not_written() {
        assert_poisons("the index has 2 events instead of 3", |_, writer| {
            commit_after(writer, |sequencer| sequencer.group.indexed = 1)
        });
    }

    #[test]
    fn an_event_that_skips_or_repeats_a_version_is_not_written() {
        for version in [1, 3] {
            assert_poisons(&format!("has version {version} instead of 2"), |store, writer| {
                writer.sequencer.lock().heads.get_mut(0).unwrap().next_version = version;
                append(store)
            });
        }
    }

    #[test]
    fn nothing_is_written_once_more_is_visible_than_written() {
        assert_poisons("2 events written, 3 visible", |store, writer| {
            writer.shared.publish(3);
            append(store)
        });
    }

    #[test]
    fn nothing_is_written_once_more_is_synced_than_written() {
        assert_poisons("2 visible and 3 synced", |store, writer| {
            writer.shared.set_synced(3);
            append(store)
        });
    }

    #[test]
    fn no_segment_is_sealed_while_watermarks_are_out_of_order() {
        assert_poisons("watermarks are out of order", |_, writer| {
            writer.shared.publish(3);
            writer.seal()
        });
    }

    #[test]
    fn a_replicated_commit_that_does_not_follow_the_last_one_is_not_applied() {
        for (events, tombstone_count) in [(1, 0), (3, 0), (2, 1)] {
            assert_poisons("changes are applied out of order", |_, writer| {
                let (given_id, store_clock, ends_append) = (true, false, true);
                writer.apply(&Commit {
                    start: Extent { events, tombstone_count },
                    recorded_us: writer.extent().1,
                    links: Links::default(),
                    events: vec![ValidatedEvent {
                        event: event("a"),
                        given_id,
                        store_clock,
                        ends_append,
                    }],
                    tombstone: None,
                    refused: Vec::new(),
                })
            });
        }
    }
}
