//! Runs workloads and cuts their power at every moment that matters.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tetralog_core::Durability;

use crate::backups;
use crate::check::{check, keeps_torn_bytes, public_files};
use crate::deletions;
use crate::disk::{Cut, Disk, Effect, Image, Moment, Recording, Standing};
use crate::fate::{Effort, States};
use crate::history::{History, Style};
use crate::numbers::Numbers;
use crate::promise::{Promise, Promised, Witness};
use crate::protecting;
use crate::segment_forms;
use crate::values;
use crate::workload::{Does, Machine, Scale, Session, Workload};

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
    Workload { does: Does::SetsValues, ..workload("values", Durability::None, SMALL, (2, 6)) },
    Workload { does: Does::Deletes, ..workload("deletions", Durability::Sync, SMALL, (3, 8)) },
    // Each state is compacted and opened several times.
    Workload {
        does: Does::Compacts,
        scale: Scale { moments_percent: 40, states_max: 64 },
        ..workload("compactions", Durability::Sync, SMALL, (2, 7))
    },
    Workload { does: Does::BacksUp, ..workload("backups", Durability::Sync, SMALL, (4, 5)) },
    protected(workload("protected, small appends", Durability::Sync, SMALL, (2, 8))),
    protected(workload("protected, rotation", Durability::None, LARGE, (2, 3))),
    Workload {
        does: Does::SetsValues,
        ..protected(workload("protected, values", Durability::None, SMALL, (1, 6)))
    },
    Workload {
        does: Does::Compacts,
        scale: Scale { moments_percent: 40, states_max: 64 },
        ..protected(workload("protected, compactions", Durability::Sync, SMALL, (1, 7)))
    },
    Workload {
        does: Does::Protects,
        scale: Scale { moments_percent: 50, states_max: 64 },
        ..workload("protecting and a new key", Durability::Sync, SMALL, (1, 3))
    },
    Workload {
        does: Does::Compresses,
        scale: Scale { moments_percent: 100, states_max: 64 },
        ..workload("compression", Durability::Sync, SMALL, (1, 3))
    },
    Workload {
        does: Does::Offloads,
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
        does: Does::Appends,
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
    /// Most cuts in a row.
    pub depth: u32,
}

/// The budget of the long form.
pub const LONG: Budget =
    Budget { effort: Effort { states: 2048, exhaustive: true }, again_percent: 5, depth: 2 };

/// The budget of the tests, with some of everything.
pub const SHORT: Budget =
    Budget { effort: Effort { states: 8, exhaustive: true }, again_percent: 4, depth: 1 };

/// The counts and violations of a proof.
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
    pub again: u64,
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
pub fn prove(workload: &'static Workload, seed: u64, budget: Budget, report: &mut Report) {
    match workload.does {
        Does::Appends => {}
        Does::Protects => return protecting::prove(workload, seed, budget.effort, report),
        Does::Compresses | Does::Offloads => {
            return segment_forms::prove(workload, seed, budget.effort, report);
        }
        Does::SetsValues => return values::prove(workload, seed, budget.effort, report),
        Does::BacksUp => return backups::prove(workload, seed, budget.effort, report),
        Does::Deletes | Does::Compacts => {
            return deletions::prove(workload, seed, budget.effort, report);
        }
    }
    let disk = Disk::default();
    report.rounds += 1;
    let case = Case { workload, seed, budget };
    match workload.run(seed, &disk) {
        Ok(history) => {
            let (promised, cuts) = (Promised::default(), String::new());
            let past = Past { history, promised, boot: 0, cuts };
            case.cut(&disk.recording(), &past, budget.depth, report);
        }
        Err(error) => report.violations.push(Violation {
            workload: workload.name,
            seed,
            history: "no cut".to_owned(),
            message: error.to_string(),
            image: disk.seen(),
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
struct Past {
    history: History,
    promised: Promised,
    boot: u64,
    /// Descriptions of the cuts.
    cuts: String,
}

/// The way in which a system ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The power is cut. Pending changes may be lost.
    PowerCut,
    /// The process is killed, and the store is opened in the same boot. Nothing is lost, but
    /// changes are still pending.
    Kill,
    /// Like `Kill`, but the kernel has failed to write pending changes of segments, and takes their
    /// pages for clean.
    FailedWriteback,
}

impl Case {
    fn cut(self, recording: &Recording, past: &Past, depth: u32, report: &mut Report) {
        let mut numbers = Numbers::branch(self.seed, past.cuts.len() as u64 + 2);
        let mut picks = numbers.clone();
        let (again, scale) = (depth < self.budget.depth, self.workload.scale);
        let often = if again { 4 } else { 15 };
        recording.cuts(&past.promised, &mut || picks.percent(often), &mut |cut, moment| {
            let tried_percent = scale.moments_percent / if again { 4 } else { 1 };
            if !numbers.percent(tried_percent) {
                return;
            }
            report.cuts += 1;
            let mut states = Vec::new();
            if moment == Moment::Fullest {
                let mut possible = States::of(cut);
                let few = Effort { states: 4, exhaustive: false };
                let mut effort = if again { few } else { self.budget.effort };
                effort.states = effort.states.min(scale.states_max);
                possible.visit(effort, &mut numbers, &mut |image, what| {
                    states.push((Ending::PowerCut, Disk::holding(image), what.to_owned()));
                });
                report.exhaustive += u64::from(possible.complete && effort.exhaustive);
            }
            states.push((Ending::Kill, killed(cut), "killed".to_owned()));
            if moment == Moment::Fullest || numbers.percent(30) {
                let disk = failed(cut);
                states.push((Ending::FailedWriteback, disk, "failed writeback".to_owned()));
            }
            for (ending, disk, what) in states {
                report.states += 1;
                report.again += u64::from(again);
                let cuts = format!("{}; cut at {}: {what}", past.cuts, cut.at);
                self.open(&disk, ending, cut, &Past { cuts, ..past.clone() }, depth, report);
            }
        });
    }

    /// Opens the store in the state that a cut has left.
    fn open(
        self,
        disk: &Disk,
        ending: Ending,
        cut: &Cut,
        past: &Past,
        depth: u32,
        report: &mut Report,
    ) {
        let mut numbers = Numbers::branch(self.seed, report.states);
        // A snapshot of the volume has the same files as after a power cut, but may be opened
        // within the same boot.
        let is_snapshot = ending == Ending::PowerCut && numbers.percent(30);
        if is_snapshot {
            disk.become_snapshot();
        }
        let boot = past.boot + u64::from(ending == Ending::PowerCut && !is_snapshot);
        let image = disk.seen();
        let required = match ending {
            Ending::PowerCut => cut.promised.clone(),
            Ending::Kill | Ending::FailedWriteback => cut.promised.without_power_cut(),
        };
        let tried = catch_unwind(AssertUnwindSafe(|| {
            self.go_on(disk, &required, &past.history, boot, &mut numbers)
        }));
        let message = match tried {
            Ok(Ok(history)) => {
                if depth > 0 && numbers.percent(self.budget.again_percent) {
                    let promised = match ending {
                        Ending::PowerCut => cut.promised.after_power_cut(),
                        Ending::Kill | Ending::FailedWriteback => cut.promised.clone(),
                    };
                    let next = Past { history, promised, boot, cuts: past.cuts.clone() };
                    self.cut(&disk.recording(), &next, depth - 1, report);
                }
                return;
            }
            Ok(Err(message)) => message,
            Err(_) => "a panic".to_owned(),
        };
        let (workload, seed, history) = (self.workload.name, self.seed, past.cuts.clone());
        report.violations.push(Violation { workload, seed, history, message, image });
    }

    /// Opens the store and checks it, sometimes opens it once more, appends, and checks it again.
    fn go_on(
        self,
        disk: &Disk,
        required: &Promised,
        history: &History,
        boot: u64,
        numbers: &mut Numbers,
    ) -> Result<History, String> {
        let machine = Machine::new(numbers.any(), boot);
        let open =
            || self.workload.open(disk, &machine).map_err(|error| format!("opening: {error}"));
        let mut store = open()?;
        let (events, found) = check(&store, history, required, numbers)?;
        if (required.kept_aside || store.recovery().torn_bytes > 0)
            && !keeps_torn_bytes(&disk.seen())
        {
            return Err("torn bytes that were cut off are not kept".to_owned());
        }
        let next = history.0.len() as u64;
        disk.promise(Promise::Settled { found: found.clone(), next });
        if numbers.percent(40) {
            store.close().map_err(|error| format!("closing: {error}"))?;
            let before = disk.seen();
            store = open()?;
            if store.recovery().torn_bytes > 0 || !store.recovery().clean {
                return Err(format!("opening again is not clean: {:?}", store.recovery()));
            }
            let (again, _) = check(&store, history, required, numbers)?;
            if again != events || public_files(&disk.seen()) != public_files(&before) {
                return Err("opening again changes something".to_owned());
            }
        }
        let history = History(history.0.clone());
        let witness = Arc::new(disk.clone());
        let (workload, seed) = (self.workload, self.seed);
        let mut session = Session { workload, witness, store: &store, seed, history };
        let lost = (0..next).filter(|number| !found.contains_key(number));
        let lost: Vec<u64> = lost.take(numbers.below(3) as usize).collect();
        for number in lost {
            session.retry(number).map_err(|error| format!("appending again: {error}"))?;
        }
        if numbers.percent(50) {
            session.append(numbers);
        }
        if numbers.percent(30) {
            session.step(numbers);
        }
        let history = session.history;
        store.close().map_err(|error| format!("closing: {error}"))?;
        disk.promise(Promise::Synced);
        let required = disk.recording().promised(required).without_power_cut();
        let store = open()?;
        check(&store, &history, &required, numbers)?;
        store.close().map_err(|error| format!("closing: {error}"))?;
        Ok(history)
    }
}

/// The disk after a process was killed. All its changes are visible.
pub fn killed(cut: &Cut) -> Disk {
    Disk::running(cut.image.clone(), cut.pending.clone())
}

/// Like [`killed`], with pending changes of segments that the kernel has failed to write.
pub fn failed(cut: &Cut) -> Disk {
    let mut pending = cut.pending.clone();
    for one in &mut pending {
        let segment = one.path.extension().is_some_and(|ending| ending == "seg");
        let data = matches!(one.effect, Effect::Data { .. });
        if segment && data && one.standing == Standing::Open {
            one.standing = Standing::Lost;
        }
    }
    Disk::running(cut.image.clone(), pending)
}
