//! Replication: every node writes the changes of the journal, and nothing else.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tetralog_core::fs::DiskFs;
use tetralog_core::layouts::{append, append_flag};
use tetralog_core::{
    AppendOptions, Compaction, Condition, Error, Expected, Extent, FencingToken, Filter,
    JournalFault, Lanes, ManualHost, NewEvent, Outcome, OutcomeSink, Proposal, ReadSpec, Removal,
    StateKind, StateValue, Store, StoreOptions, Subject, Unobserved,
};

use crate::common::{self, all, copy_dir, event, keyed, packed, small, verify};

const ALL: Lanes = Lanes { appends: usize::MAX, commands: usize::MAX };
const SECOND_NS: u64 = 1_000_000_000;

#[derive(Debug, Default)]
struct Outcomes(Mutex<Vec<Outcome>>);

impl OutcomeSink for Outcomes {
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
        self.0.lock().extend(outcomes.into_iter().map(|(_, outcome)| outcome));
    }
}

struct Member {
    store: Store,
    host: Arc<ManualHost>,
    outcomes: Arc<Outcomes>,
    directory: tempfile::TempDir,
}

fn options() -> StoreOptions {
    StoreOptions { is_node: true, origin: Some(([7; 16], 1)), ..small() }
}

impl Member {
    fn new() -> Self {
        Self::with(options())
    }

    fn with(options: StoreOptions) -> Self {
        let own = Self::open_with(tempfile::tempdir().unwrap(), options);
        own.store.node().unwrap().begin(Extent::default(), b"begun", true).unwrap();
        own
    }

    fn open(directory: tempfile::TempDir) -> Self {
        Self::open_with(directory, options())
    }

    fn open_with(directory: tempfile::TempDir, options: StoreOptions) -> Self {
        let host = Arc::new(ManualHost::default());
        host.set(1000 * SECOND_NS);
        let (fs, path) = (Arc::new(DiskFs), directory.path().to_owned());
        let store = Store::open_with(fs, Arc::clone(&host) as _, path, options).unwrap();
        Self { store, host, outcomes: Arc::default(), directory }
    }

    fn submit(&self, events: &[NewEvent<'_>], options: &AppendOptions) {
        self.store.submit(packed(events, options), Arc::clone(&self.outcomes) as _, false).unwrap();
    }

    fn add(&self, entity: &str, payload: &[u8]) {
        self.submit(&[event(entity, "f", payload)], &AppendOptions::default());
    }

    fn add_alone(&self, entity: &str, sequence: u8) {
        let mut bytes = packed(&[event(entity, "f", b"")], &AppendOptions::default());
        bytes[append::FLAGS] |= append_flag::ALONE;
        bytes[append::SEQUENCE] = sequence;
        self.store.submit(bytes, Arc::clone(&self.outcomes) as _, false).unwrap();
    }

    fn propose(&self) -> Proposal {
        self.store.node().unwrap().propose(ALL).unwrap()
    }

    fn apply(&self, change: &[u8]) -> tetralog_core::Result<()> {
        self.store.node().unwrap().apply(&[change], false, b"later", false).map(drop)
    }

    /// Proposes, wins, and lets others apply the change.
    fn put(&self, others: &[&Self]) -> Vec<u8> {
        let Proposal { change, .. } = self.propose();
        for member in others.iter().chain([&self]) {
            member.apply(&change).unwrap();
        }
        self.store.node().unwrap().keep(true);
        change
    }

    fn await_command(&self) {
        while self.store.node().unwrap().waiting().0.commands == 0 {
            std::thread::yield_now();
        }
    }

    /// Makes a call that waits for one item.
    fn submit_command<T: Send>(
        &self,
        others: &[&Self],
        call: impl FnOnce(&Store) -> T + Send,
    ) -> T {
        std::thread::scope(|scope| {
            let caller = scope.spawn(|| call(&self.store));
            // A call that has failed never submits its command.
            while self.store.node().unwrap().waiting().0.commands == 0 {
                if caller.is_finished() {
                    caller.join().unwrap();
                    panic!("the call ended without a command");
                }
                std::thread::yield_now();
            }
            self.put(others);
            caller.join().unwrap()
        })
    }

    fn codes(&self) -> Vec<&'static str> {
        let outcomes = std::mem::take(&mut *self.outcomes.0.lock());
        outcomes.iter().map(|outcome| outcome.as_ref().map_or_else(Error::code, |_| "ok")).collect()
    }
}

fn delete(store: &Store, entity: &str) -> tetralog_core::Deleted {
    let read = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
    store.delete(&read, &Removal::Delete, packed(&[], &AppendOptions::default())).unwrap()
}

fn meta(value: &[u8]) -> StateValue<'_> {
    StateValue { kind: StateKind::Meta, name: "name", value: Some(value), depends_on: None }
}

fn assert_equal(one: &Member, other: &Member) {
    assert_eq!(all(&one.store).unwrap(), all(&other.store).unwrap());
    assert!(verify(&one.store).damage.is_empty() && verify(&other.store).damage.is_empty());
}

fn is_fault<T>(result: &tetralog_core::Result<T>, wanted: JournalFault) -> bool {
    matches!(result, Err(Error::Journal { fault, .. }) if *fault == wanted)
}

#[test]
fn a_proposal_shows_nothing_and_answers_nobody() {
    let one = Member::new();
    one.add("a", b"1");
    let proposal = one.propose();
    assert_eq!((one.store.head().unwrap(), one.codes()), (None, vec![]));
    one.apply(&proposal.change).unwrap();
    one.store.node().unwrap().keep(false);
    assert_eq!((one.store.head().unwrap(), one.codes()), (Some(0), vec![]));
    one.put(&[]);
    assert_eq!(one.codes(), ["ok"], "a later put confirms it");
}

#[test]
fn a_proposal_that_loses_is_validated_again_with_its_refusals() {
    let (one, other) = (Member::new(), Member::new());
    let expecting = |expected| AppendOptions { expected: Some(expected), ..Default::default() };
    one.submit(&[event("a", "f", b"first")], &expecting(Expected::None));
    one.submit(&[event("b", "f", b"second")], &expecting(Expected::Exists));
    one.add("a", b"third");
    one.propose();
    one.store.node().unwrap().lose();
    other.add("a", b"1");
    other.add("b", b"2");
    other.put(&[&one]);
    one.put(&[&other]);
    assert_eq!(one.codes(), ["ERR_WRONG_EXPECTED_VERSION", "ok", "ok"]);
    assert_equal(&one, &other);
}

#[test]
fn conditions_and_ids_see_the_events_of_the_same_proposal_and_not_those_of_a_lost_one() {
    let one = Member::new();
    let filters = vec![Filter { fact: Some(vec!["taken".into()]), ..Filter::default() }];
    let unless =
        AppendOptions { unless: vec![Condition { filters, after: None }], ..Default::default() };
    let named = NewEvent { id: Some([1; 16]), ..event("c", "f", b"") };
    one.submit(&[event("a", "taken", b"")], &unless);
    one.submit(&[event("b", "taken", b"")], &unless);
    for _ in 0..2 {
        one.submit(std::slice::from_ref(&named), &AppendOptions::default());
    }
    one.propose();
    one.store.node().unwrap().lose();
    one.put(&[]);
    assert_eq!(one.codes(), ["ok", "ERR_CONDITION_FAILED", "ok"]);
    let repeated = one.propose();
    assert!(repeated.is_empty && repeated.has_receipts);
    assert_eq!(one.store.head().unwrap(), Some(1));
}

#[test]
fn nodes_with_other_clocks_and_segments_write_the_same_events() {
    let (one, other) = (Member::new(), Member::new());
    other.host.set(5000 * SECOND_NS);
    let large = vec![1; 300_000];
    for round in 0..12 {
        let (writer, follower) = if round % 3 == 2 { (&other, &one) } else { (&one, &other) };
        // The follower's own clock leaves no trace, though it has tried a group and sealed a segment.
        follower.add("lost", &vec![2; 900_000]);
        follower.propose();
        let node = follower.store.node().unwrap();
        node.lose();
        node.give_up(Duration::ZERO, &Error::Closed, &Error::Cancelled);
        assert_eq!(follower.codes(), ["ERR_CLOSED"]);
        writer.add("a", &large);
        writer.put(&[follower]);
        assert_eq!(writer.codes(), ["ok"]);
    }
    assert_equal(&one, &other);
}

#[test]
fn a_change_of_another_history_or_with_a_wrong_byte_is_refused() {
    let (one, other) = (Member::new(), Member::new());
    one.add("a", b"1");
    let first = one.put(&[]);
    for at in 0..first.len() {
        let mut damaged = first.clone();
        damaged[at] ^= 1;
        assert!(is_fault(&other.apply(&damaged), JournalFault::Changed), "byte {at}");
    }
    other.add("a", b"2");
    other.put(&[]);
    one.add("a", b"3");
    let second = one.put(&[]);
    assert!(is_fault(&other.apply(&first), JournalFault::Changed));
    assert!(is_fault(&other.apply(&second), JournalFault::Changed));
    other.add("a", b"4");
    other.put(&[]);
    assert_eq!(other.store.head().unwrap(), Some(1));
    assert_eq!(verify(&other.store).damage, []);
}

#[test]
fn after_a_crash_a_node_passes_over_what_its_log_has_and_writes_nothing_before() {
    let one = Member::new();
    one.add("a", b"1");
    let first = one.put(&[]);
    one.add("b", b"2");
    let second = one.put(&[]);
    let directory = tempfile::tempdir().unwrap();
    copy_dir(one.directory.path(), directory.path());
    let again = Member::open(directory);
    let node = again.store.node().unwrap();
    assert_eq!(node.resume().unwrap().unwrap(), b"begun");
    assert!(is_fault(&node.propose(ALL), JournalFault::Shortened));
    node.apply(&[&first, &second], false, b"after", true).unwrap();
    again.add("a", b"3");
    again.put(&[&one]);
    assert_equal(&one, &again);
    assert_eq!(node.resume().unwrap().unwrap(), b"after");
}

#[test]
fn a_value_is_refused_if_another_node_has_changed_its_fencing_token() {
    let (one, other) = (Member::new(), Member::new());
    let absent =
        || vec![FencingToken { kind: StateKind::Meta, name: "name".to_owned(), value: None }];
    other.submit_command(&[&one], |store| store.state().set_if(&[meta(b"1")], absent())).unwrap();
    let late = one.submit_command(&[&other], |store| store.state().set_if(&[meta(b"2")], absent()));
    assert_matches!(late, Err(Error::Outdated));
    assert_eq!(one.store.state().get(StateKind::Meta, "name").unwrap().unwrap(), b"1");
}

#[test]
fn a_deletion_is_decided_again_if_another_one_has_come_before_it() {
    let (one, other) = (Member::new(), Member::new());
    one.add("a", b"1");
    one.put(&[&other]);
    let late = std::thread::scope(|scope| {
        let late = scope.spawn(|| delete(&one.store, "a"));
        one.await_command();
        assert_eq!(other.submit_command(&[&one], |store| delete(store, "a")).events, 1);
        assert!(one.propose().is_empty);
        one.store.node().unwrap().keep(true);
        one.await_command();
        one.put(&[&other]);
        late.join().unwrap()
    });
    assert_eq!(late.events, 0);
    assert_eq!((one.store.deletion_epoch(), other.store.deletion_epoch()), (2, 2));
}

#[test]
fn a_node_removes_only_what_a_compaction_has_made_final() {
    let (one, other) = (Member::new(), Member::new());
    one.add("a", b"1");
    one.add("b", b"2");
    one.put(&[&other]);
    let early = one.submit_command(&[&other], |store| delete(store, "a"));
    one.submit_command(&[&other], |store| store.compact(Compaction::All, false, &Unobserved))
        .unwrap();
    let late = one.submit_command(&[&other], |store| delete(store, "b"));
    assert_eq!(other.store.undelete(early.id).unwrap_err().code(), "ERR_INVALID_ARGUMENT");
    assert_eq!(other.store.compact(Compaction::Final, false, &Unobserved).unwrap().events, 1);
    one.submit_command(&[&other], |store| store.undelete(late.id)).unwrap();
    assert_eq!(all(&other.store).unwrap().len(), 1);
    assert_equal(&one, &other);
}

#[test]
fn a_node_compacts_while_it_applies_the_deletions_of_another_one() {
    let (one, other) = (Member::new(), Member::new());
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let compacting = scope.spawn(|| {
            while !is_done.load(Ordering::Acquire) {
                other.store.compact(Compaction::Final, false, &Unobserved).unwrap();
            }
        });
        let deleting = scope.spawn(|| {
            for nth in 0..240 {
                let entity = format!("e{nth}");
                one.add(&entity, &[1; 200]);
                one.add("stays", b"2");
                one.put(&[&other]);
                one.submit_command(&[&other], |store| delete(store, &entity));
                if nth % 8 == 0 {
                    one.submit_command(&[&other], |store| {
                        store.compact(Compaction::All, false, &Unobserved)
                    })
                    .unwrap();
                }
            }
        });
        let deleted = deleting.join();
        is_done.store(true, Ordering::Release);
        deleted.and(compacting.join()).unwrap();
    });
    assert_equal(&one, &other);
}

#[test]
fn an_append_that_was_lent_is_stored_once_by_whichever_node_is_first() {
    let (one, other) = (Member::new(), Member::new());
    for is_lender_first in [true, false] {
        one.add("a", b"1");
        let lent = one.store.node().unwrap().forward();
        one.store.node().unwrap().take_back(Vec::new());
        other.store.submit(lent, Arc::clone(&other.outcomes) as _, false).unwrap();
        let (first, second) = if is_lender_first { (&one, &other) } else { (&other, &one) };
        first.put(&[second]);
        second.put(&[first]);
        assert_eq!((one.codes(), other.codes()), (vec!["ok"], vec!["ok"]));
    }
    assert_eq!(one.store.head().unwrap(), Some(1));
}

#[test]
fn an_append_that_its_lender_has_refused_is_not_stored_by_the_other_node() {
    let (one, other) = (Member::new(), Member::new());
    let exists = AppendOptions { expected: Some(Expected::Exists), ..AppendOptions::default() };
    one.submit(&[event("a", "f", b"late")], &exists);
    let lent = one.store.node().unwrap().forward();
    one.store.node().unwrap().take_back(Vec::new());
    one.add("a", b"first");
    one.put(&[&other]);
    assert_eq!(one.codes(), ["ERR_WRONG_EXPECTED_VERSION", "ok"]);
    other.store.submit(lent, Arc::clone(&other.outcomes) as _, false).unwrap();
    other.put(&[&one]);
    assert_eq!(one.store.head().unwrap(), Some(0));
}

#[test]
fn an_append_that_must_be_alone_has_a_change_of_its_own_and_can_be_rejected() {
    let one = Member::new();
    let node = one.store.node().unwrap();
    one.add("before", b"");
    one.add_alone("rejected", 7);
    one.add_alone("stored", 8);
    one.add("after", b"");
    for alone in [None, Some(7), Some(8), None] {
        let proposal = one.propose();
        assert_eq!((proposal.taken.appends, proposal.alone), (1, alone));
        if alone == Some(7) {
            node.reject();
        } else {
            one.apply(&proposal.change).unwrap();
            node.keep(true);
        }
    }
    assert_eq!(one.codes(), ["ok", "ERR_REFUSED", "ok", "ok"]);
    assert_eq!(one.store.head().unwrap(), Some(2));
}

#[test]
fn an_append_that_must_be_alone_is_neither_lent_nor_taken_from_another_process() {
    let (one, other) = (Member::new(), Member::new());
    let node = one.store.node().unwrap();
    one.add("before", b"");
    one.add_alone("alone", 7);
    one.add("after", b"");
    assert!(!node.is_next_alone());
    let mut lent = node.forward();
    assert!(node.is_next_alone() && node.forward().is_empty());
    lent[append::FLAGS] |= append_flag::ALONE;
    other.store.submit(lent, Arc::clone(&other.outcomes) as _, false).unwrap();
    other.put(&[]);
    assert_eq!(other.codes(), ["ERR_INVALID_ARGUMENT"]);
}

#[test]
fn work_that_is_given_up_is_unknown_only_if_it_was_in_an_item() {
    let one = Member::new();
    one.add("a", b"1");
    one.propose();
    one.add("a", b"2");
    one.store.node().unwrap().give_up(Duration::ZERO, &Error::Closed, &Error::Cancelled);
    assert_eq!(one.codes(), ["ERR_CANCELLED", "ERR_CLOSED"]);
    assert_eq!(one.store.stats().unwrap().pending_appends, 0);
}

#[test]
fn a_node_is_not_written_without_its_journal_until_it_leaves() {
    let Member { store, directory, .. } = Member::new();
    store.close().unwrap();
    assert!(is_fault(&Store::open(directory.path(), small()), JournalFault::Missing));
    Store::open(directory.path(), StoreOptions { read_only: true, ..small() }).unwrap();
    let store = Store::open(directory.path(), options()).unwrap();
    store.node().unwrap().leave().unwrap();
    store.close().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    assert_eq!(store.state().list(StateKind::Node, "", None).unwrap().values, []);
    common::append(&store, &[event("a", "f", b"")]).unwrap();
}

#[test]
fn protected_nodes_have_the_same_events_under_different_keys() {
    let protected = |keys| StoreOptions { integrity: keyed(keys).integrity, ..options() };
    let (one, other) = (Member::with(protected(&[1, 2])), Member::with(protected(&[2, 1])));
    one.add("a", b"1");
    one.put(&[&other]);
    other.store.node().unwrap().apply(&[], false, b"later", true).unwrap();
    other.store.close().unwrap();
    // The new key begins a segment, at a time that the next change must not be before.
    let other = Member::open_with(other.directory, protected(&[1, 2]));
    other.store.node().unwrap().resume().unwrap().unwrap();
    one.add("a", b"2");
    one.put(&[&other]);
    one.submit_command(&[&other], |store| delete(store, "a"));
    other.add("b", b"3");
    other.put(&[&one]);
    assert_equal(&one, &other);
    assert_eq!(one.store.links(0..3).unwrap(), other.store.links(0..3).unwrap());
    assert_eq!(verify(&other.store).authenticated, 3);
}
