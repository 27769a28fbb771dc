//! The short form of the power-cut simulation. It runs the workloads and tries a few states of each
//! cut. The long form is `npm run stress power-cut`.

use std::path::{Path, PathBuf};

use tetralog_stress::disk::{Disk, Effect, Entry, Node, Pending};
use tetralog_stress::fate::Effort;
use tetralog_stress::power_cut::{Budget, Report, SHORT, WORKLOADS, simulate};

/// Cuts the power of a workload. `TETRALOG_SEED` selects another seed than the usual one.
fn assert_survives(name: &str) {
    assert_survives_within(name, SHORT);
}

/// The same with fewer states of each cut, for protected stores. They order their writes like the others.
fn assert_protected_survives(name: &str) {
    assert_survives_within(
        name,
        Budget { effort: Effort { states: 3, exhaustive: false }, again_percent: 0, depth: 0 },
    );
}

fn assert_survives_within(name: &str, budget: Budget) {
    let seed = std::env::var("TETRALOG_SEED").ok().and_then(|seed| seed.parse().ok());
    let mut report = Report::default();
    let workload = WORKLOADS.iter().find(|workload| workload.name == name).unwrap();
    simulate(workload, seed.unwrap_or(1), budget, &mut report);
    let violation = report.violations.first().map(|one| (one.seed, &one.message, &one.history));
    assert_eq!(violation, None, "{} of {} states", report.violations.len(), report.states);
    // Without further cuts, each moment yields only a few states.
    let least = if budget.depth == 0 { 30 } else { 100 };
    assert!(report.cuts > 10 && report.states > least, "{} cuts", report.cuts);
}

#[test]
fn synced_appends_survive_every_power_cut() {
    assert_survives("sync, small appends");
}

#[test]
fn synced_appends_survive_power_cuts_while_segments_are_sealed_and_begun() {
    assert_survives("sync, rotation");
}

#[test]
fn runs_and_their_merging_survive_power_cuts() {
    assert_survives("sync, runs");
}

/// Checks that the workload of the test above does what its name says.
#[test]
fn the_workload_with_runs_merges_runs_and_files_of_the_key_index() {
    let disk = Disk::default();
    WORKLOADS.iter().find(|one| one.name == "sync, runs").unwrap().run(1, &disk).unwrap();
    let log = disk.recording().log;
    let changes = log.iter().filter_map(|entry| match entry {
        Entry::Changed(Pending { effect: Effect::Names(changes), .. }) => Some(changes),
        _ => None,
    });
    let changes: Vec<_> = changes.flatten().collect();
    let ends = |path: &Path, ending: &str| path.extension().is_some_and(|own| own == ending);
    for replaced in ["run", "heads", "ids"] {
        let gone = |(path, node): &&(PathBuf, Option<Node>)| ends(path, replaced) && node.is_none();
        assert!(changes.iter().copied().any(|change| gone(&change)), "no {replaced} is merged");
    }
    assert!(changes.iter().any(|(path, node)| path.ends_with("catalog") && node.is_some()));
}

#[test]
fn events_synced_at_intervals_survive_every_power_cut() {
    assert_survives("interval, small appends");
}

#[test]
fn events_synced_at_intervals_survive_power_cuts_while_segments_are_sealed_and_begun() {
    assert_survives("interval, rotation");
}

#[test]
fn events_reported_as_synced_survive_every_power_cut() {
    assert_survives("none, small appends");
}

#[test]
fn events_reported_as_synced_survive_power_cuts_while_segments_are_sealed_and_begun() {
    assert_survives("none, rotation");
}

#[test]
fn appends_acknowledged_after_a_failed_sync_survive_power_cuts() {
    assert_survives("sync, a sync fails");
}

#[test]
fn values_survive_power_cuts_while_the_state_log_is_made_and_replaced() {
    assert_survives("values");
}

#[test]
fn readers_see_a_deletion_with_its_event_or_neither_after_every_power_cut() {
    assert_survives("deletions");
}

#[test]
fn readers_see_the_same_after_a_power_cut_during_a_compaction_and_the_next_one_completes_it() {
    assert_survives("compactions");
}

#[test]
fn a_power_cut_at_any_step_of_compressing_a_segment_or_of_compacting_it_loses_nothing() {
    assert_survives("compression");
}

#[test]
fn a_power_cut_at_any_step_of_offloading_a_segment_or_of_compacting_it_loses_nothing() {
    assert_survives("offloading");
}

#[test]
fn a_power_cut_leaves_the_backup_before_or_the_new_one() {
    assert_survives("backups");
}

#[test]
fn synced_appends_to_a_protected_store_survive_every_power_cut() {
    assert_protected_survives("protected, small appends");
}

#[test]
fn a_protected_store_survives_power_cuts_while_segments_are_sealed_and_begun() {
    assert_protected_survives("protected, rotation");
}

#[test]
fn a_protected_store_survives_power_cuts_during_a_compaction() {
    assert_protected_survives("protected, compactions");
}

#[test]
fn the_values_of_a_protected_store_survive_every_power_cut() {
    assert_protected_survives("protected, values");
}

#[test]
fn protecting_and_changing_the_key_go_on_after_every_power_cut() {
    assert_protected_survives("protecting and a new key");
}
