//! The power-cut simulator: its workloads, and the loop that opens and checks a store in every state
//! that a cut can leave.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tetralog_core::Durability;

use crate::backups;
use crate::check::{check, keeps_torn_bytes, public_files};
use crate::deletions;
use crate::disk::{Cut, Disk, Effect, Image, Moment, Recording, SyncState};
use crate::fate::{Effort, States};
use crate::history::{History, Style};
use crate::promise::{Promise, Promises, Witness};
use crate::protecting;
use crate::rng::Rng;
use crate::segment_forms;
use crate::values;
use crate::workload::{Activity, Machine, Scale, Session, Workload};

/// The workloads, which run in turn.
pub const WORKLOADS: [Workload; 20] = [
    workload("sync, small appends", Durability::Sync, SMALL, (2, 8)),
    workload("sync, rotation", Durability::Sync, LARGE, (2, 3)),
    workload("sync, runs", Durability::Sync, BULK, (7, 1)),
    workload("interval, small appends", Durability::Interval, SMALL, (2, 8)),
    workload("interval, rotation", Durability::Interval, LARGE, (2, 3)),
    workload("none, small appends", Durability::None, SMALL, (2, 8)),
    workload("none, rotation", Durability::None, LARGE, (2, 3)),
    Workload {
        failing_sync: true,
        ..workload("sync, a sync fails", Durability::Sync, LARGE, (3, 3))
    },
    Workload {
        activity: Activity::SetsValues,
        ..workload("values", Durability::None, SMALL, (2, 6))
    },
    Workload {
        activity: Activity::Deletes,
        ..workload("deletions", Durability::Sync, SMALL, (3, 8))
    },
    // Each state is compacted and opened several times.
    Workload {
        activity: Activity::Compacts,
        scale: Scale { moments_percent: 40, states_max: 64 },
        ..workload("compactions", Durability::Sync, SMALL, (2, 7))
    },
    Workload {
        activity: Activity::BacksUp,
        ..workload("backups", Durability::Sync, SMALL, (4, 5))
    },
    protected(workload("protected, small appends", Durability::Sync, SMALL, (2, 8))),
    protected(workload("protected, rotation", Durability::None, LARGE, (2, 3))),
    Workload {
        activity: Activity::SetsValues,
        ..protected(workload("protected, values", Durability::None, SMALL, (1, 6)))
    },
    Workload {
        activity: Activity::Compacts,
        scale: Scale { moments_percent: 40, states_max: 64 },
        ..protected(workload("protected, compactions", Durability::Sync, SMALL, (1, 7)))
    },
    Workload {
        activity: Activity::Protects,
        scale: Scale { moments_percent: 50, states_max: 64 },
        ..workload("protecting and a new key", Durability::Sync, SMALL, (1, 3))
    },
    Workload {
        activity: Activity::Compresses,
        scale: Scale { moments_percent: 100, states_max: 64 },
        ..workload("compression", Durability::Sync, SMALL, (1, 3))
    },
    Workload {
        activity: Activity::Offloads,
        scale: Scale { moments_percent: 100, states_max: 64 },
        ..workload("offloading", Durability::Sync, SMALL, (1, 3))
    },
    // Runs of full size, which are merged during appends. This workload is too slow for a build
    // without optimisation.
    Workload {
        segment_max_bytes: 64 << 20,
        scale: Scale::FEW,
        ..workload("none, full runs", Durability::None, TINY, (3, 6))
    },
];

const SMALL: &[(Style, u64)] = &[(Style::Unique, 3), (Style::Mixed, 2)];
const LARGE: &[(Style, u64)] = &[(Style::Large, 3), (Style::Unique, 1), (Style::Mixed, 1)];
const BULK: &[(Style, u64)] = &[(Style::Bulk, 4), (Style::Unique, 1)];
const TINY: &[(Style, u64)] = &[(Style::Tiny, 1)];

const fn protected(mut workload: Workload) -> Workload {
    workload.is_protected = true;
    workload
}

const fn workload(
    name: &'static str,
    durability: Durability,
    styles: &'static [(Style, u64)],
    (sessions, steps): (u64, u64),
) -> Workload {
    Workload {
        name,
        durability,
        styles,
        sessions,
        steps,
        failing_sync: false,
        is_protected: false,
        activity: Activity::Appends,
        segment_max_bytes: 1 << 20,
        scale: Scale::ALL,
    }
}

/// The amount of work for a workload.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// Effort for each cut.
    pub effort: Effort,
    /// Percentage of states after whose opening the disk is cut again.
    pub again_percent: u64,
    /// The maximum number of further cuts after the first.
    pub depth: u32,
}

/// The budget of the long form.
pub const LONG: Budget =
    Budget { effort: Effort { states: 2048, exhaustive: true }, again_percent: 5, depth: 2 };

/// The budget of `npm run test:all`, which samples every kind of state.
pub const SHORT: Budget =
    Budget { effort: Effort { states: 8, exhaustive: true }, again_percent: 4, depth: 1 };

/// The counts and violations of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// Number of workloads that ran.
    pub rounds: u64,
    /// Number of moments at which the power was cut or the process killed.
    pub cuts: u64,
    /// Number of these moments at which every subset of the log's pending changes was tried.
    pub exhaustive: u64,
    /// Number of disk states in which the store was opened.
    pub states: u64,
    /// Number of these states that were left by a further cut, during or after an earlier opening.
    pub after_second_cut: u64,
    /// Broken promises.
    pub violations: Vec<Violation>,
}

/// A promise that was broken.
#[derive(Debug, Clone)]
pub struct Violation {
    /// The workload.
    pub workload: &'static str,
    /// Its seed.
    pub seed: u64,
    /// The cuts, and the fate of the changes at each.
    pub history: String,
    /// The broken promise.
    pub message: String,
    /// The disk before the store was opened.
    pub image: Image,
}

/// Runs a workload and cuts its power.
pub fn simulate(workload: &'static Workload, seed: u64, budget: Budget, report: &mut Report) {
    match workload.activity {
        Activity::Appends => {}
        Activity::Protects => return protecting::simulate(workload, seed, budget.effort, report),
        Activity::Compresses | Activity::Offloads => {
            return segment_forms::simulate(workload, seed, budget.effort, report);
        }
        Activity::SetsValues => return values::simulate(workload, seed, budget.effort, report),
        Activity::BacksUp => return backups::simulate(workload, seed, budget.effort, report),
        Activity::Deletes | Activity::Compacts => {
            return deletions::simulate(workload, seed, budget.effort, report);
        }
    }
    let disk = Disk::default();
    report.rounds += 1;
    let case = Case { workload, seed, budget };
    match workload.run(seed, &disk) {
        Ok(history) => {
            let (promised, cuts) = (Promises::default(), String::new());
            let prior = PriorState { history, promised, boot: 0, cuts };
            case.cut(&disk.recording(), &prior, budget.depth, report);
        }
        Err(error) => report.violations.push(Violation {
            workload: workload.name,
            seed,
            history: "no cut".to_owned(),
            message: error.to_string(),
            image: disk.visible(),
        }),
    }
}

/// A workload with its seed and budget.
#[derive(Debug, Clone, Copy)]
struct Case {
    workload: &'static Workload,
    seed: u64,
    budget: Budget,
}

/// Everything that happened before a recording.
#[derive(Debug, Clone)]
struct PriorState {
    history: History,
    promised: Promises,
    boot: u64,
    /// Descriptions of the cuts.
    cuts: String,
}

/// How a run is interrupted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Crash {
    /// The power is cut. Pending changes may be lost.
    PowerCut,
    /// The process is killed, and the store is opened in the same boot. Nothing is lost, but
    /// changes are still pending.
    Kill,
    /// Like `Kill`, but the kernel has failed to write pending changes of segments, and has marked
    /// their pages as clean.
    FailedWriteback,
}

impl Case {
    fn cut(self, recording: &Recording, prior: &PriorState, depth: u32, report: &mut Report) {
        let mut rng = Rng::branch(self.seed, prior.cuts.len() as u64 + 2);
        let mut picks = rng.clone();
        let (again, scale) = (depth < self.budget.depth, self.workload.scale);
        let often = if again { 4 } else { 15 };
        recording.cuts(&prior.promised, &mut || picks.percent(often), &mut |cut, moment| {
            let tried_percent = scale.moments_percent / if again { 4 } else { 1 };
            if !rng.percent(tried_percent) {
                return;
            }
            report.cuts += 1;
            let mut states = Vec::new();
            if moment == Moment::Peak {
                let mut possible = States::of(cut);
                let few = Effort { states: 4, exhaustive: false };
                let mut effort = if again { few } else { self.budget.effort };
                effort.states = effort.states.min(scale.states_max);
                possible.visit(effort, &mut rng, &mut |image, what| {
                    states.push((Crash::PowerCut, Disk::from_image(image), what.to_owned()));
                });
                report.exhaustive += u64::from(possible.complete && effort.exhaustive);
            }
            states.push((Crash::Kill, after_kill(cut), "killed".to_owned()));
            if moment == Moment::Peak || rng.percent(30) {
                let disk = after_failed_writeback(cut);
                states.push((Crash::FailedWriteback, disk, "failed writeback".to_owned()));
            }
            for (crash, disk, what) in states {
                report.states += 1;
                report.after_second_cut += u64::from(again);
                let cuts = format!("{}; cut at {}: {what}", prior.cuts, cut.at);
                self.open(&disk, crash, cut, &PriorState { cuts, ..prior.clone() }, depth, report);
            }
        });
    }

    /// Opens the store in the state that a cut has left.
    fn open(
        self,
        disk: &Disk,
        crash: Crash,
        cut: &Cut,
        prior: &PriorState,
        depth: u32,
        report: &mut Report,
    ) {
        let mut rng = Rng::branch(self.seed, report.states);
        // A snapshot of the volume has the same files as after a power cut, but may be opened
        // within the same boot.
        let is_snapshot = crash == Crash::PowerCut && rng.percent(30);
        if is_snapshot {
            disk.become_snapshot();
        }
        let boot = prior.boot + u64::from(crash == Crash::PowerCut && !is_snapshot);
        let image = disk.visible();
        let required = match crash {
            Crash::PowerCut => cut.promised.clone(),
            Crash::Kill | Crash::FailedWriteback => cut.promised.without_power_cut(),
        };
        let tried = catch_unwind(AssertUnwindSafe(|| {
            self.check_and_append(disk, &required, &prior.history, boot, &mut rng)
        }));
        let message = match tried {
            Ok(Ok(history)) => {
                if depth > 0 && rng.percent(self.budget.again_percent) {
                    let promised = match crash {
                        Crash::PowerCut => cut.promised.after_power_cut(),
                        Crash::Kill | Crash::FailedWriteback => cut.promised.clone(),
                    };
                    let next = PriorState { history, promised, boot, cuts: prior.cuts.clone() };
                    self.cut(&disk.recording(), &next, depth - 1, report);
                }
                return;
            }
            Ok(Err(message)) => message,
            Err(_) => "a panic".to_owned(),
        };
        let (workload, seed, history) = (self.workload.name, self.seed, prior.cuts.clone());
        report.violations.push(Violation { workload, seed, history, message, image });
    }

    /// Opens the store and checks it, sometimes opens it once more, appends, and checks it again.
    fn check_and_append(
        self,
        disk: &Disk,
        required: &Promises,
        history: &History,
        boot: u64,
        rng: &mut Rng,
    ) -> Result<History, String> {
        let machine = Machine::new(rng.next_u64(), boot);
        let open =
            || self.workload.open(disk, &machine).map_err(|error| format!("opening: {error}"));
        let mut store = open()?;
        let (events, found) = check(&store, history, required, rng)?;
        if (required.kept_aside || store.recovery().torn_bytes > 0)
            && !keeps_torn_bytes(&disk.visible())
        {
            return Err("torn bytes that were cut off are not kept".to_owned());
        }
        let next = history.0.len() as u64;
        disk.promise(Promise::Settled { found: found.clone(), next });
        if rng.percent(40) {
            store.close().map_err(|error| format!("closing: {error}"))?;
            let before = disk.visible();
            store = open()?;
            if store.recovery().torn_bytes > 0 || !store.recovery().clean {
                return Err(format!("opening again is not clean: {:?}", store.recovery()));
            }
            let (again, _) = check(&store, history, required, rng)?;
            if again != events || public_files(&disk.visible()) != public_files(&before) {
                return Err("opening again changes something".to_owned());
            }
        }
        let history = History(history.0.clone());
        let witness = Arc::new(disk.clone());
        let (workload, seed) = (self.workload, self.seed);
        let mut session = Session { workload, witness, store: &store, seed, history };
        let lost = (0..next).filter(|number| !found.contains_key(number));
        let lost: Vec<u64> = lost.take(rng.below(3) as usize).collect();
        for number in lost {
            session.retry(number).map_err(|error| format!("appending again: {error}"))?;
        }
        if rng.percent(50) {
            session.append(rng);
        }
        if rng.percent(30) {
            session.step(rng);
        }
        let history = session.history;
        store.close().map_err(|error| format!("closing: {error}"))?;
        disk.promise(Promise::Synced);
        let required = disk.recording().promised(required).without_power_cut();
        let store = open()?;
        check(&store, &history, &required, rng)?;
        store.close().map_err(|error| format!("closing: {error}"))?;
        Ok(history)
    }
}

/// The disk after a process was killed. All its changes are visible.
pub fn after_kill(cut: &Cut) -> Disk {
    Disk::with_pending(cut.image.clone(), cut.pending.clone())
}

/// Like [`after_kill`], with pending changes of segments that the kernel has failed to write.
pub fn after_failed_writeback(cut: &Cut) -> Disk {
    let mut pending = cut.pending.clone();
    for one in &mut pending {
        let segment = one.path.extension().is_some_and(|ending| ending == "seg");
        let data = matches!(one.effect, Effect::Data { .. });
        if segment && data && one.sync_state == SyncState::Unsynced {
            one.sync_state = SyncState::Lost;
        }
    }
    Disk::with_pending(cut.image.clone(), pending)
}
