//! The commands `disk` and `kill`, which use real file systems and real processes.

use std::fmt::Write;
use std::io;
use std::path::PathBuf;
use std::time::Instant;

use tetralog_stress::real::mounts::{self, Mounts};
use tetralog_stress::real::{DISKS, Findings, KILLED, run_disk_case, run_kill_case};

use crate::report::{machine, violations, write};
use crate::{Options, Outcome, SKIPPED};

/// The names of this program's directories begin with this text and end with a process id.
const SCRATCH: &str = "tetralog-stress-kill-";

/// Tests stores on failing disks. The program first restarts itself in a private mount namespace.
pub fn disk(options: &Options) -> io::Result<Outcome> {
    let missing =
        |why: String| Ok(Outcome::Skipped(format!("no file systems can be mounted ({why})")));
    match mounts::in_namespace() {
        Err(why) => return missing(why),
        Ok(Some(mut same)) => {
            return Ok(match same.status()?.code() {
                Some(0) => Outcome::Passed,
                Some(code) if code == i32::from(SKIPPED) => Outcome::ReportedSkipped,
                _ => Outcome::Failed,
            });
        }
        Ok(None) => {}
    }
    let mounts = match Mounts::new() {
        Err(why) => return missing(why),
        Ok(mounts) => mounts,
    };
    let names = DISKS.map(|case| case.name);
    rounds("disk", &names, options, &mut |nth, seed, findings| {
        run_disk_case(&DISKS[nth], seed, &mounts, findings);
    })
}

/// Tests that nothing is lost when processes are killed.
pub fn kill(options: &Options) -> io::Result<Outcome> {
    let directory = scratch()?;
    let ended = rounds("kill", &KILLED, options, &mut |nth, seed, findings| {
        run_kill_case(KILLED[nth], seed, &directory, findings);
    });
    std::fs::remove_dir_all(&directory)?;
    ended
}

/// Creates a directory for stores, and removes those that killed runs have left.
fn scratch() -> io::Result<PathBuf> {
    let temporary = std::env::temp_dir();
    for entry in std::fs::read_dir(&temporary)?.flatten() {
        let name = entry.file_name();
        let Some(process) = name.to_str().and_then(|name| name.strip_prefix(SCRATCH)) else {
            continue;
        };
        if !PathBuf::from("/proc").join(process).exists() {
            std::fs::remove_dir_all(entry.path())?;
        }
    }
    let directory = temporary.join(format!("{SCRATCH}{}", std::process::id()));
    std::fs::create_dir(&directory)?;
    Ok(directory)
}

/// Runs rounds, with the selected cases in turn.
fn rounds(
    test: &str,
    names: &[&str],
    options: &Options,
    run_round: &mut dyn FnMut(usize, u64, &mut Findings),
) -> io::Result<Outcome> {
    let chosen: Vec<usize> =
        (0..names.len()).filter(|nth| names[*nth].contains(&options.workload)).collect();
    let mut findings = Findings::default();
    let start = Instant::now();
    let count = options.rounds.unwrap_or(chosen.len() as u64);
    for (seed, nth) in (options.seed..).zip(chosen.iter().cycle()).take(count as usize) {
        let reported = findings.violations.len();
        run_round(*nth, seed, &mut findings);
        let seconds = start.elapsed().as_secs();
        println!("{seconds:>6} s  seed {seed}, {}: {}", names[*nth], counts(&findings));
        for violation in &findings.violations[reported..] {
            println!(
                "VIOLATION (--seed {seed} --rounds 1 --workload '{}'): {}",
                violation.case, violation.message
            );
        }
    }
    if let Some(file) = &options.json {
        write(file, json(test, options, &findings, start.elapsed().as_secs()).as_bytes())?;
    }
    Ok(if findings.violations.is_empty() { Outcome::Passed } else { Outcome::Failed })
}

fn counts(findings: &Findings) -> String {
    let mut text = String::new();
    for (what, count) in &findings.counts {
        let _ = write!(text, "{count} {what}, ");
    }
    format!("{text}{} violations", findings.violations.len())
}

fn json(test: &str, options: &Options, findings: &Findings, seconds: u64) -> String {
    let counts: Vec<String> =
        findings.counts.iter().map(|(what, count)| format!("    {what:?}: {count}")).collect();
    let messages = findings.violations.iter().map(|one| one.message.as_str());
    format!(
        "{{\n  \"test\": {test:?},\n  \"machine\": {:?},\n  \"seed\": {},\n  \"rounds\": {},\n  \
         \"counts\": {{\n{}\n  }},\n  \"seconds\": {seconds},\n  \"violations\": {}\n}}\n",
        machine(),
        options.seed,
        findings.rounds,
        counts.join(",\n"),
        violations(messages)
    )
}
