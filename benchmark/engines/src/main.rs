//! Measures embedded event stores on the same work, in turn, and writes tables to `results.md` beside this crate.

mod engine;
mod machine;
mod report;
mod tephra;
mod tetralog;
mod umadb;
mod workload;

use std::fs::{create_dir, remove_dir_all};
use std::path::{Path, PathBuf};

use engine::Engine;
use machine::Share;
use report::{MEASURES, Report};

const ROUNDS: usize = 5;

/// An engine, and its work.
struct Competitor {
    name: &'static str,
    fill: fn(&Path),
    begin: fn(&Path),
    appends: fn(&Path) -> [f64; 4],
    reads: fn(&Path) -> [f64; 4],
}

const fn competitor<E: Engine>(name: &'static str) -> Competitor {
    Competitor {
        name,
        fill: workload::fill::<E>,
        begin: workload::begin::<E>,
        appends: workload::appends::<E>,
        reads: workload::reads::<E>,
    }
}

const COMPETITORS: [Competitor; 4] = [
    competitor::<tetralog::Tetralog>("tetralog"),
    competitor::<tetralog::TetralogByTag>("tetralog, by tag"),
    competitor::<tephra::Tephra>("tephra"),
    competitor::<umadb::Umadb>("umadb-core"),
];

fn main() {
    let stores = std::env::temp_dir().join(format!("tetralog-engines-{}", std::process::id()));
    create_dir(&stores).unwrap();
    let report = measure(&stores);
    remove_dir_all(&stores).unwrap();
    let results = Path::new(env!("CARGO_MANIFEST_DIR")).join("results.md");
    std::fs::write(&results, report.to_string()).unwrap();
    eprintln!("{} is written.", results.display());
}

fn measure(stores: &Path) -> Report<{ COMPETITORS.len() }> {
    let mut report = Report::new(COMPETITORS.map(|competitor| competitor.name));
    let share = Share::begin();
    COMPETITORS.iter().for_each(|competitor| fill(stores, competitor));
    for number in 1..=ROUNDS {
        machine::settle();
        report.syncs.push(machine::syncs(&stores.join("device")));
        for (nth, competitor) in COMPETITORS.iter().enumerate() {
            let values = round(stores, competitor);
            eprintln!("round {number}: {}: {values:.1?}", competitor.name);
            report.add(nth, values);
        }
    }
    report.others = share.of_others();
    report
}

fn path(stores: &Path, competitor: &Competitor, purpose: &str) -> PathBuf {
    stores.join(format!("{}, {purpose}", competitor.name))
}

fn fill(stores: &Path, competitor: &Competitor) {
    eprintln!("filling {}", competitor.name);
    for (fill, purpose) in [(competitor.fill, "read"), (competitor.begin, "appended to")] {
        create_dir(path(stores, competitor, purpose)).unwrap();
        fill(&path(stores, competitor, purpose));
    }
}

fn round(stores: &Path, competitor: &Competitor) -> [f64; MEASURES.len()] {
    machine::settle();
    let appends = (competitor.appends)(&path(stores, competitor, "appended to"));
    machine::settle();
    machine::cache(&path(stores, competitor, "read"));
    let reads = (competitor.reads)(&path(stores, competitor, "read"));
    std::array::from_fn(|measure| *appends.iter().chain(&reads).nth(measure).unwrap())
}
