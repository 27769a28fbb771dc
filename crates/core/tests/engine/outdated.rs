//! Compaction of what is no part of the log: outdated values, and copies that were set aside.

use std::assert_matches;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use memchr::memmem;
use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    AppendOptions, Compacted, Compaction, Error, OpenProgress, Progress, ReadSpec, Removal, Result,
    StateKind, StateValue, Store, StoreOptions, Subject, SubmissionBuilder, SystemHost, Unobserved,
};

use crate::common::images::{Files, open, restored, root, segment, snapshot};
use crate::common::stopping::stopping;
use crate::common::{all, append, event, small};

const META: StateKind = StateKind::Meta;
const SNAPSHOT: StateKind = StateKind::Snapshot;

fn compact(store: &Store) -> Compacted {
    store.compact(Compaction::All, false, &Unobserved).unwrap()
}

fn planned(store: &Store) -> Compacted {
    store.compact(Compaction::All, true, &Unobserved).unwrap()
}

fn set(store: &Store, kind: StateKind, name: &str, value: Option<&str>) {
    let (value, depends_on) = (value.map(str::as_bytes), None);
    store.state().set(&[StateValue { kind, name, value, depends_on }]).unwrap();
}

fn get(store: &Store, kind: StateKind, name: &str) -> Result<Option<String>> {
    let value = store.state().get(kind, name)?;
    Ok(value.map(|value| String::from_utf8(value).unwrap()))
}

fn files(fs: &dyn Fs) -> Files {
    let mut files = Files::new();
    snapshot(fs, &root(), &mut files);
    files
}

/// Which of these texts are in a file of the store.
fn found<'a>(fs: &dyn Fs, texts: &[&'a str]) -> Vec<&'a str> {
    let files = files(fs);
    let is_in = |text: &&&str| {
        let in_file = |bytes: &Vec<u8>| memmem::find(bytes, text.as_bytes()).is_some();
        files.values().any(in_file)
    };
    texts.iter().filter(is_in).copied().collect()
}

fn reopen(fs: &Arc<dyn Fs>, read_only: bool) -> Store {
    let options = StoreOptions { read_only, ..small() };
    Store::open_with(Arc::clone(fs), Arc::new(SystemHost), root(), options).unwrap()
}

/// Hides the event of an entity, or the content of it.
fn delete(store: &Store, entity: &str, removal: &Removal) -> [u8; 16] {
    let mut nothing = SubmissionBuilder::new();
    nothing.push(0, &[], &AppendOptions::default());
    let read = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
    store.delete(&read, removal, nothing.finish()).unwrap().id
}

/// Closes a store, and opens it again with copies that recovery and repair have set aside.
fn with_copies(store: &Store, fs: &MemoryFs) -> (Store, Arc<MemoryFs>) {
    store.close().unwrap();
    let mut files = files(fs);
    files.insert(root().join("torn/0000000001-0000004096.0"), vec![1; 20]);
    files.insert(root().join("damaged/0001/segments/0000000001.seg"), vec![1; 300]);
    open(&files).unwrap()
}

#[test]
fn copies_that_were_set_aside_stay_if_nothing_was_ever_hidden() {
    let (store, fs) = open(&Files::new()).unwrap();
    append(&store, &[event("a", "b", b"c")]).unwrap();
    let (store, fs) = with_copies(&store, &fs);
    assert_eq!(planned(&store), Compacted::default());
    assert_eq!(compact(&store), Compacted::default());
    for name in ["torn", "damaged/0001/segments/0000000001.seg"] {
        assert!(fs.kind(&root().join(name)).unwrap().is_some(), "{name}");
    }
}

#[test]
fn copies_that_were_set_aside_go_if_anything_was_ever_hidden() {
    let redact = Removal::Redact(Vec::new());
    for removal in [Removal::Delete, redact, Removal::Expire("rule".to_owned())] {
        let (store, fs) = open(&Files::new()).unwrap();
        append(&store, &[event("a", "b", b"c")]).unwrap();
        delete(&store, "a", &removal);
        compact(&store);
        let (store, fs) = with_copies(&store, &fs);
        compact(&store);
        for name in ["torn", "damaged"] {
            assert_eq!(fs.kind(&root().join(name)).unwrap(), None, "{name} after {removal:?}");
        }
    }
}

#[test]
fn copies_that_were_set_aside_are_removed() {
    let (store, fs) = open(&Files::new()).unwrap();
    append(&store, &[event("a", "b", b"c"), event("gone", "b", b"c")]).unwrap();
    set(&store, META, "a", Some("b"));
    delete(&store, "gone", &Removal::Delete);
    compact(&store);
    store.close().unwrap();
    let mut files = files(&*fs);
    files.insert(root().join("torn/0000000001-0000004096.0"), vec![1; 20]);
    files.insert(root().join("damaged/0001/segments/0000000001.seg"), vec![1; 300]);
    files.insert(root().join("state/0000000001/torn/0000000001-0000004096.0"), vec![1; 1000]);
    let (store, fs) = open(&files).unwrap();

    let expired = store.compact(Compaction::Expired, false, &Unobserved).unwrap();
    assert_eq!(expired, Compacted::default(), "what people have to decide about stays");
    assert_eq!(planned(&store), Compacted { bytes: 1320, ..Compacted::default() });
    assert_eq!(planned(&store), compact(&store), "a dry run removes nothing");
    for name in ["torn", "damaged", "state/0000000001/torn"] {
        assert_eq!(fs.kind(&root().join(name)).unwrap(), None, "{name}");
    }
    assert_eq!(compact(&store), Compacted::default());
    assert_eq!(all(&store).unwrap().len(), 1);
    assert_eq!(get(&store, META, "a").unwrap().as_deref(), Some("b"));
}

#[test]
fn nothing_is_left_of_outdated_and_removed_values() {
    let (store, fs) = open(&Files::new()).unwrap();
    set(&store, META, "color", Some("yellow"));
    set(&store, META, "color", Some("orange"));
    set(&store, META, "gone", Some("purple"));
    set(&store, SNAPSHOT, "entity:jane", Some("violet"));
    for (kind, name) in [(META, "gone"), (SNAPSHOT, "entity:jane")] {
        set(&store, kind, name, None);
    }
    let reader = reopen(&(Arc::clone(&fs) as Arc<dyn Fs>), true);
    assert_eq!(get(&reader, META, "color").unwrap().as_deref(), Some("orange"));

    let texts = ["yellow", "orange", "purple", "violet", "gone", "jane"];
    assert_eq!(found(&*fs, &texts), texts);
    let plan = planned(&store);
    assert_eq!(found(&*fs, &texts), texts);
    let compacted = compact(&store);
    assert_eq!(found(&*fs, &texts), ["orange"]);
    assert!(compacted.bytes > 300 && compacted.bytes.abs_diff(plan.bytes) < 300, "{compacted:?}");
    assert_eq!(compact(&store), Compacted::default());
    for store in [&store, &reader] {
        assert_eq!(get(store, META, "color").unwrap().as_deref(), Some("orange"));
        assert_eq!(get(store, META, "gone").unwrap(), None);
    }
    set(&store, META, "color", Some("green"));
    assert_eq!(get(&reader, META, "color").unwrap().as_deref(), Some("green"));
}

#[test]
fn after_a_loss_removed_values_stay_known_and_lost_state_logs_go() {
    let (store, fs) = open(&Files::new()).unwrap();
    set(&store, META, "color", Some("yellow"));
    store.close().unwrap();
    let mut files = files(&*fs);
    for name in ["state/CURRENT", "state/0000000001/.current"] {
        files.remove(&root().join(name));
    }
    let (store, fs) = open(&files).unwrap();
    assert!(compact(&store).bytes > 4096);
    assert_eq!(found(&*fs, &["yellow"]), [""; 0]);
    let is_lost = |name| matches!(get(&store, META, name), Err(Error::StateLost { .. }));
    assert!(is_lost("color") && is_lost("size"));
    for kind in [META, SNAPSHOT] {
        set(&store, kind, "color", None);
    }
    compact(&store);
    assert_eq!(get(&store, META, "color").unwrap(), None);
    assert!(is_lost("size"));
}

#[test]
fn states_of_events_that_the_log_does_not_have_go() {
    let (store, fs) = open(&Files::new()).unwrap();
    append(&store, &[event("a", "f", b"x")]).unwrap();
    store.close().unwrap();
    let older = files(&*fs);
    let (store, fs) = open(&older).unwrap();
    append(&store, &[event("a", "f", b"x")]).unwrap();
    let value = |kind| StateValue { kind, name: "a", value: Some(b"orange"), depends_on: Some(1) };
    store.state().set(&[value(SNAPSHOT)]).unwrap();
    store.state().set(&[value(StateKind::Consumer)]).unwrap();
    store.close().unwrap();
    let is_of_state = |path: &std::path::Path| path.starts_with(root().join("state"));
    let newer = files(&*fs).into_iter().filter(|(path, _)| is_of_state(path));
    let (store, _) = open(&older.into_iter().chain(newer).collect()).unwrap();
    assert!(compact(&store).bytes > 0);
    assert_eq!(compact(&store).bytes, 0);
    let lost = get(&store, StateKind::Consumer, "a");
    assert_matches!(lost, Err(Error::StateLost { .. }), "a consumer must not begin again");
}

#[test]
fn only_a_writer_compacts_and_others_are_told_what_it_would_remove() {
    let (store, fs) = open(&Files::new()).unwrap();
    set(&store, META, "a", Some("1"));
    set(&store, META, "a", Some("2"));
    let reader = reopen(&(fs as Arc<dyn Fs>), true);
    let refused = reader.compact(Compaction::All, false, &Unobserved);
    assert_matches!(refused, Err(Error::ReadOnly { .. }));
    assert_eq!(planned(&reader), planned(&store));
    store.close().unwrap();
    let refused = store.compact(Compaction::All, false, &Unobserved);
    assert_matches!(refused, Err(Error::Closed));
}

#[test]
fn a_damaged_store_is_left_alone() {
    let (store, fs) = open(&Files::new()).unwrap();
    append(&store, &[event("a", "b", &[7; 300])]).unwrap();
    store.close().unwrap();
    let mut files = files(&*fs);
    files.get_mut(&segment(1)).unwrap()[4250] ^= 1;
    files.insert(root().join("damaged/0001/MANIFEST"), vec![1; 20]);
    let (store, fs) = open(&files).unwrap();
    for dry_run in [false, true] {
        let refused = store.compact(Compaction::All, dry_run, &Unobserved).unwrap_err();
        assert!(refused.to_string().contains("segment"), "{refused}");
    }
    assert!(fs.kind(&root().join("damaged/0001/MANIFEST")).unwrap().is_some());
}

/// Cancels the work at one of its reports.
#[derive(Debug)]
pub(crate) struct StopAt(pub(crate) AtomicU64);

impl Progress for StopAt {
    fn progress(&self, _progress: OpenProgress) -> ControlFlow<()> {
        match self.0.fetch_sub(1, Ordering::Relaxed) {
            0 => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }
}

#[test]
fn a_cancelled_compaction_leaves_every_value_and_no_copies() {
    let (store, fs) = open(&Files::new()).unwrap();
    let big = "x".repeat(5 << 20);
    set(&store, META, "old", None);
    for name in ["a", "b"] {
        set(&store, META, name, Some(&big));
    }
    let mut cancelled = 0;
    loop {
        match store.compact(Compaction::All, false, &StopAt(AtomicU64::new(cancelled))) {
            Err(Error::Cancelled) => cancelled += 1,
            done => {
                done.unwrap();
                break;
            }
        }
        assert_eq!(fs.list(&root().join("state")).unwrap().len(), 2, "one state log, and CURRENT");
        assert_eq!(get(&store, META, "b").unwrap().as_ref(), Some(&big));
        set(&store, META, "count", Some(&cancelled.to_string()));
    }
    assert!(cancelled > 3, "{cancelled}");
    assert_eq!(get(&store, META, "count").unwrap(), Some(cancelled.to_string()));
}

#[test]
fn a_compaction_that_is_killed_leaves_every_value() {
    let (store, fs) = open(&Files::new()).unwrap();
    for value in ["1", "2"] {
        set(&store, META, "a", Some(value));
    }
    store.close().unwrap();
    let files = files(&*fs);
    for changes in 0.. {
        let fs: Arc<MemoryFs> = Arc::new(restored(&files));
        let host = Arc::new(SystemHost);
        let is_done = Store::open_with(stopping(&fs, changes), host, root(), small())
            .and_then(|store| store.compact(Compaction::All, false, &Unobserved))
            .is_ok();
        let mut killed = Files::new();
        snapshot(&*fs, &root(), &mut killed);
        let (store, fs) = open(&killed).unwrap();
        assert_eq!(get(&store, META, "a").unwrap().as_deref(), Some("2"), "{changes}");
        compact(&store);
        assert_eq!(fs.list(&root().join("state")).unwrap().len(), 2, "{changes}");
        if is_done {
            assert!(changes > 10);
            return;
        }
    }
}
