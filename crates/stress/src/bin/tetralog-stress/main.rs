//! Runs the long forms of the stress tests: `tetralog-stress power-cut --seed 7 --rounds 100`.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "it reports to the terminal")]

mod power_cut;
mod real;
mod report;

use std::path::PathBuf;
use std::process::ExitCode;

use tetralog_stress::real::process::{COMMAND, Task};

const USAGE: &str = "\
usage: tetralog-stress power-cut|disk|kill [options]

  power-cut      cut the power of a recording disk at every moment, in every state that this can leave
  disk           cut the power of real file systems, make them fail, and fill them (needs root)
  kill           kill processes that append or compact

  --seed N       seed of the first round; each round takes the next one (1)
  --rounds N     workloads to run (each once)
  --workload W   only workloads whose name contains this
  --json FILE    write the counts to this file, as JSON
  --keep DIR     power-cut: write the store's files before each violation to this directory

The seed determines the workload and what happens to it, but not the order in which threads run, nor the work
of the kernel. So a violation usually comes back with its seed, and always with the files from --keep.
Exits with 1 after a violation, and with 77 if something needed is missing on this machine.";

/// Exit code if something that the test needs is missing on this machine.
const SKIPPED: u8 = 77;

/// The options of the command line.
#[derive(Debug)]
struct Options {
    seed: u64,
    rounds: Option<u64>,
    workload: String,
    json: Option<PathBuf>,
    keep: Option<PathBuf>,
}

impl Options {
    fn read(mut arguments: impl Iterator<Item = String>) -> Option<Self> {
        let (json, keep) = (None, None);
        let mut options = Self { seed: 1, rounds: None, workload: String::new(), json, keep };
        while let Some(name) = arguments.next() {
            let value = arguments.next()?;
            match name.as_str() {
                "--seed" => options.seed = value.parse().ok()?,
                "--rounds" => options.rounds = Some(value.parse().ok()?),
                "--workload" => options.workload = value,
                "--json" => options.json = Some(value.into()),
                "--keep" => options.keep = Some(value.into()),
                _ => return None,
            }
        }
        Some(options)
    }
}

/// The result of a command.
enum Outcome {
    /// No promise was broken.
    Passed,
    /// At least one promise was broken, and was reported.
    Failed,
    /// The test could not run, for this reason.
    Skipped(String),
    /// The test could not run, and a child process has reported the reason.
    ReportedSkipped,
}

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let command = arguments.next().unwrap_or_default();
    if command == COMMAND {
        // This is one of the processes that `disk` and `kill` start.
        let arguments: Vec<String> = arguments.collect();
        return match Task::read(&arguments) {
            Some(task) => {
                task.run();
                ExitCode::SUCCESS
            }
            None => ExitCode::from(2),
        };
    }
    let Some(options) = Options::read(arguments) else { return usage() };
    let ended = match command.as_str() {
        "power-cut" => power_cut::run(&options),
        "disk" => real::disk(&options),
        "kill" => real::kill(&options),
        _ => return usage(),
    };
    match ended {
        Ok(Outcome::Passed) => ExitCode::SUCCESS,
        Ok(Outcome::Failed) => ExitCode::FAILURE,
        Ok(Outcome::Skipped(why)) => {
            println!("SKIPPED: {why}");
            ExitCode::from(SKIPPED)
        }
        Ok(Outcome::ReportedSkipped) => ExitCode::from(SKIPPED),
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn usage() -> ExitCode {
    eprintln!("{USAGE}");
    ExitCode::from(2)
}
