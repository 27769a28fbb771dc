//! Random changes of values, restarts, compactions and damage against a plain model: a value is what was
//! set last, or its loss is told until it is set again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use tetralog_core::fs::MemoryFs;
use tetralog_core::{Compaction, Error, StateKind, StateValue, Store, Unobserved, used_length};

use crate::common::images::{Files, open, open_reader, root, snapshot};
use crate::common::{self, append, event};

/// Every value that a program may set. The keys of a consumer begin with its name.
const VALUES: [(StateKind, &str); 13] = [
    (StateKind::Meta, "a"),
    (StateKind::Meta, "b"),
    (StateKind::Meta, "c"),
    (StateKind::Snapshot, "a"),
    (StateKind::Snapshot, "b"),
    (StateKind::Consumer, "a"),
    (StateKind::Consumer, "b"),
    (StateKind::Waiting, "a\0one"),
    (StateKind::Waiting, "a\0two"),
    (StateKind::Waiting, "b\0one"),
    (StateKind::Retention, "a"),
    (StateKind::Retention, "b"),
    (StateKind::Model, "a"),
];

#[derive(Debug, Clone)]
enum Step {
    /// Sets some values together, or removes those that are false.
    Set(Vec<(usize, bool)>),
    /// Closes the store and opens it again.
    Restart,
    /// Opens the store as a killed process has left it.
    Kill,
    Compact,
    /// Changes a file below `state/` after a restart or a kill.
    Damage {
        killed: bool,
        file: u64,
        at: u64,
        how: How,
    },
}

#[derive(Debug, Clone, Copy)]
enum How {
    Flip(u8),
    Zero(usize),
    Cut,
    Remove,
}

fn step() -> impl Strategy<Value = Step> {
    let values = prop::collection::vec((0..VALUES.len(), prop::bool::weighted(0.8)), 1..4);
    let how = prop_oneof![
        (1..=u8::MAX).prop_map(How::Flip),
        prop::sample::select(vec![16, 200, 4096]).prop_map(How::Zero),
        Just(How::Cut),
        Just(How::Remove),
    ];
    let damage = (any::<bool>(), any::<u64>(), any::<u64>(), how)
        .prop_map(|(killed, file, at, how)| Step::Damage { killed, file, at, how });
    prop_oneof![
        12 => values.prop_map(Step::Set),
        1 => Just(Step::Restart),
        1 => Just(Step::Kill),
        1 => Just(Step::Compact),
        2 => damage,
    ]
}

/// The values that were set last, by their place in [`VALUES`]. Each is the number of the step that has
/// set it.
#[derive(Debug, Default, Clone)]
struct Model {
    set: BTreeMap<usize, Option<usize>>,
    /// Values that are known to be lost, and the step that has found it.
    lost: BTreeMap<usize, usize>,
    /// Whether names may be lost that were never set.
    has_lost: bool,
}

impl Model {
    /// The step in which a key of a consumer was last found to be lost. The consumer may count as lost until
    /// the key is set or removed.
    fn key_lost_in(&self, consumer: usize) -> Option<usize> {
        let (StateKind::Consumer, name) = VALUES[consumer] else { return None };
        let of_consumer = |(key, _): &(&usize, &usize)| {
            let (kind, key) = VALUES[**key];
            kind == StateKind::Waiting && key.split('\0').next() == Some(name)
        };
        self.lost.iter().filter(of_consumer).map(|(_, lost_in)| *lost_in).max()
    }

    /// Whether a key was lost after the place of its consumer was set. Its events would be passed over.
    fn lacks_key(&self, consumer: usize) -> bool {
        let Some(Some(set_in)) = self.set.get(&consumer) else { return false };
        self.key_lost_in(consumer).is_some_and(|lost_in| lost_in > *set_in)
    }

    /// Compares a store with the model. What is lost since some damage is noted.
    fn check(&mut self, store: &Store, step: usize, is_damaged: bool) {
        let mut missing = BTreeSet::new();
        if is_damaged {
            // Nobody can tell by its value that a removed key may be lost.
            let told = store.state().verify().unwrap().lost;
            let is_told = |(_, (kind, name)): &(usize, (StateKind, &str))| {
                *kind == StateKind::Waiting
                    && told
                        .iter()
                        .any(|one| one.kind == *kind && one.name.as_deref() == Some(*name))
            };
            missing.extend(VALUES.into_iter().enumerate().filter(is_told).map(|(nth, _)| nth));
        }
        for (nth, (kind, name)) in VALUES.into_iter().enumerate() {
            let what = format!("step {step}: {} {name:?}", kind.name());
            let expected = self.set.get(&nth).copied().flatten();
            let may_be_lost = is_damaged
                || self.lost.contains_key(&nth)
                || self.key_lost_in(nth).is_some()
                || self.has_lost && !self.set.contains_key(&nth);
            match store.state().get(kind, name) {
                Ok(value) => {
                    let found =
                        value.map(|value| String::from_utf8(value).unwrap().parse().unwrap());
                    // Nobody has to miss a snapshot, and a key is missed with its consumer.
                    let may_go = matches!(kind, StateKind::Snapshot | StateKind::Waiting);
                    if found.is_none() && expected.is_some() && may_go {
                        assert!(may_be_lost, "{what} is gone");
                        missing.insert(nth);
                    } else {
                        assert_eq!(found, expected, "{what}");
                    }
                }
                Err(Error::StateLost { .. }) => {
                    assert!(may_be_lost, "{what} is lost without need");
                    missing.insert(nth);
                }
                Err(error) => panic!("{what}: {error}"),
            }
        }
        self.has_lost |= !missing.is_empty();
        for nth in &missing {
            if self.set.contains_key(nth) {
                self.lost.entry(*nth).or_insert(step);
            }
        }
        let passes_over = |nth: &usize| self.lacks_key(*nth) && !missing.contains(nth);
        assert_eq!((0..VALUES.len()).find(passes_over), None, "step {step}: it lacks a key");
    }
}

fn files_of(fs: &MemoryFs) -> Files {
    let mut files = Files::new();
    snapshot(fs, &root(), &mut files);
    files
}

/// Scales a share of `u64::MAX` to an index below `length`.
fn share_of(length: usize, share: u64) -> usize {
    ((u128::from(share) * length as u128) >> 64) as usize
}

fn damage(files: &mut Files, file: u64, at: u64, how: How) {
    let directory = root().join("state");
    let paths: Vec<_> = files.keys().filter(|path| path.starts_with(&directory)).cloned().collect();
    if paths.is_empty() {
        return;
    }
    let path = &paths[share_of(paths.len(), file)];
    let bytes = files.get_mut(path).unwrap();
    let used = used_length(bytes).max(1);
    let at = share_of(used, at).min(bytes.len().saturating_sub(1));
    match how {
        How::Flip(bits) if !bytes.is_empty() => bytes[at] ^= bits,
        How::Flip(_) => {}
        How::Zero(length) => {
            let end = (at + length).min(bytes.len());
            bytes[at..end].fill(0);
        }
        How::Cut => bytes.truncate(at),
        How::Remove => drop(files.remove(path)),
    }
}

fn run(steps: &[Step]) {
    let mut model = Model::default();
    let (mut store, mut fs): (Store, Arc<MemoryFs>) = open(&Files::new()).unwrap();
    append(&store, &[event("a", "f", b"x")]).unwrap();
    for (number, step) in steps.iter().enumerate() {
        match step {
            Step::Set(values) => {
                let text = number.to_string();
                let set: Vec<_> = values
                    .iter()
                    .map(|(nth, is_set)| {
                        let (kind, name) = VALUES[*nth];
                        let value = is_set.then_some(text.as_bytes());
                        StateValue { kind, name, value, depends_on: Some(0) }
                    })
                    .collect();
                store.state().set(&set).unwrap();
                for (nth, is_set) in values {
                    model.set.insert(*nth, is_set.then_some(number));
                    model.lost.remove(nth);
                }
            }
            Step::Compact => {
                store.compact(Compaction::All, false, &Unobserved).unwrap();
                // The name of a removed projection record may have personal data, so no trace of it stays.
                model.set.retain(|nth, set| set.is_some() || VALUES[*nth].0 != StateKind::Model);
            }
            Step::Restart | Step::Kill | Step::Damage { .. } => {
                if !matches!(step, Step::Kill | Step::Damage { killed: true, .. }) {
                    store.close().unwrap();
                }
                let mut files = files_of(&fs);
                let is_damaged = matches!(step, Step::Damage { .. });
                if let Step::Damage { file, at, how, .. } = step {
                    damage(&mut files, *file, *at, *how);
                    // A reader finds the same, and writes nothing.
                    let reader = open_reader(&files).unwrap();
                    model.clone().check(&reader, number, true);
                }
                (store, fs) = open(&files).unwrap();
                model.check(&store, number, is_damaged);
            }
        }
        model.check(&store, number, false);
    }
}

#[test]
fn a_second_damage_may_take_the_note_that_a_kind_was_set_after_the_first() {
    let damage = |file, at, how| Step::Damage { killed: false, file, at, how };
    run(&[
        Step::Set(vec![(0, false)]),
        damage(14_347_467_612_885_206_813, 0, How::Cut),
        Step::Set(vec![(0, true)]),
        damage(12_912_720_851_596_686_132, 17_105_846_236_829_849_155, How::Zero(16)),
    ]);
}

#[test]
fn a_compaction_forgets_that_a_projection_record_was_removed_after_a_loss() {
    let file = 14_347_467_612_885_206_813;
    run(&[
        Step::Set(vec![(0, false)]),
        Step::Damage { killed: false, file, at: 0, how: How::Zero(4096) },
        Step::Set(vec![(12, false)]),
        Step::Compact,
    ]);
}

proptest! {
    #![proptest_config(common::seeded::cases(32))]

    #[test]
    fn each_value_is_the_one_that_was_set_last_or_told_to_be_lost(
        steps in prop::collection::vec(step(), 1..40),
    ) {
        run(&steps);
    }
}
