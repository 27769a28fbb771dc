//! A process that appends until it is killed. This module has both its own code and the code that
//! controls it.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use tetralog_core::fs::DiskFs;
use tetralog_core::{Error, Host, Store, SystemHost};

use super::compacting;
use super::message::Message;
use crate::history::History;
use crate::power_cut::WORKLOADS;
use crate::promise::{Promise, Witness};
use crate::rng::Rng;
use crate::workload::{Activity, Session, Workload};

/// The subcommand that starts the process.
pub const COMMAND: &str = "append";
/// Steps after which the store is closed and opened again.
const STEPS: u64 = 40;
/// The first random branch for sessions. Each session has a branch of its own.
const BRANCH: u64 = 1000;

/// The real host with a chosen boot id, because a real power cut would be followed by a reboot.
#[derive(Debug)]
pub struct RebootedHost(pub u64);

impl Host for RebootedHost {
    fn unix_ns(&self) -> u64 {
        SystemHost.unix_ns()
    }

    fn random(&self, bytes: &mut [u8]) {
        SystemHost.random(bytes);
    }

    fn boot_id(&self) -> [u8; 16] {
        let mut id = SystemHost.boot_id();
        for (byte, own) in id.iter_mut().zip(self.0.to_le_bytes()) {
            *byte ^= own;
        }
        id
    }
}

/// The task of a process.
#[derive(Debug, Clone)]
pub struct Task {
    /// The store's directory.
    pub directory: PathBuf,
    /// The workload of the appends.
    pub workload: &'static Workload,
    /// Seed of the appends.
    pub seed: u64,
    /// Number of the process among those of the store.
    pub session: u64,
    /// Number of the first append.
    pub from: u64,
    /// Number of the boot that the process reports.
    pub boot: u64,
}

impl Task {
    /// Returns the generator that determines its steps.
    pub fn rng(&self) -> Rng {
        Rng::branch(self.seed, BRANCH + self.session)
    }

    fn arguments(&self) -> Option<[String; 6]> {
        let workload = WORKLOADS.iter().position(|one| one.name == self.workload.name)?;
        let values = [workload as u64, self.seed, self.session, self.from, self.boot];
        let [workload, seed, session, from, boot] = values.map(|number| number.to_string());
        Some([self.directory.to_str()?.to_owned(), workload, seed, session, from, boot])
    }

    /// Reads the arguments of a process.
    pub fn read(arguments: &[String]) -> Option<Self> {
        let (directory, values) = arguments.split_first()?;
        let values: Vec<u64> = values.iter().map_while(|one| one.parse().ok()).collect();
        let [workload, seed, session, from, boot] = values[..] else { return None };
        let workload = WORKLOADS.get(workload as usize)?;
        Some(Self { directory: directory.into(), workload, seed, session, from, boot })
    }

    /// Carries out the task until something fails.
    pub fn run(&self) {
        let reporter = Arc::new(Reporter::default());
        if self.workload.activity == Activity::Compacts {
            return match self.open(&reporter) {
                Ok(store) => compacting::work(&store),
                Err(error) => reporter.failed(None, &error),
            };
        }
        let mut rng = self.rng();
        let mut history = History::starting_at(self.from);
        while !reporter.failed.load(Ordering::Acquire) {
            match self.session(&reporter, &mut rng, history) {
                Ok(next) => history = next,
                Err(error) => return reporter.failed(None, &error),
            }
        }
    }

    fn open(&self, reporter: &Reporter) -> tetralog_core::Result<Store> {
        let (fs, host) = (Arc::new(DiskFs), Arc::new(RebootedHost(self.boot)));
        self.workload.open_at(fs, host, self.directory.clone(), reporter)
    }

    fn session(
        &self,
        reporter: &Arc<Reporter>,
        rng: &mut Rng,
        history: History,
    ) -> tetralog_core::Result<History> {
        let (workload, seed) = (self.workload, self.seed);
        let store = self.open(reporter)?;
        let witness = Arc::<Reporter>::clone(reporter);
        let mut session = Session { workload, witness, store: &store, seed, history };
        for _ in 0..STEPS {
            let step = session.history.plan(workload.styles, seed, rng);
            Message::Submitting(session.history.next_number()).send();
            session.carry_out(&step);
            if reporter.failed.load(Ordering::Acquire) {
                return Ok(session.history);
            }
        }
        let history = session.history;
        store.close()?;
        reporter.promise(Promise::Synced);
        Ok(history)
    }
}

/// Reports every promise at once.
#[derive(Debug, Default)]
struct Reporter {
    failed: AtomicBool,
}

impl Witness for Reporter {
    fn promise(&self, promise: Promise) {
        Message::Promised(promise).send();
    }

    fn failed(&self, _append: Option<u64>, error: &Error) {
        self.failed.store(true, Ordering::Release);
        Message::Failed(error.to_string()).send();
    }
}

/// A running process that appends.
#[derive(Debug)]
pub struct Process {
    child: Child,
    lines: Receiver<Message>,
    received: Vec<Message>,
}

impl Process {
    /// Starts the process.
    pub fn start(task: &Task) -> Result<Self, String> {
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let arguments = task.arguments().ok_or("a task has no arguments")?;
        let mut command = Command::new(program);
        command.arg(COMMAND).args(arguments).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut child = command.spawn().map_err(|error| error.to_string())?;
        let out = child.stdout.take().ok_or("a process without output")?;
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            // The process writes each line to the pipe in one piece, so a kill cannot truncate one.
            let texts = BufReader::new(out).lines().map_while(Result::ok);
            for line in texts.filter_map(|text| Message::decode(&text)) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Self { child, lines, received: Vec::new() })
    }

    /// Waits until the process has written `lines` lines, but no longer than `at_most`.
    pub fn wait_for_lines(&mut self, lines: u64, at_most: Duration) {
        let end = Instant::now() + at_most;
        while (self.received.len() as u64) < lines {
            match self.lines.recv_timeout(end.saturating_duration_since(Instant::now())) {
                Ok(line) => self.received.push(line),
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// All lines so far.
    pub fn lines_so_far(&mut self) -> &[Message] {
        self.received.extend(self.lines.try_iter());
        &self.received
    }

    /// The failure that the process has reported, if any.
    pub fn failure(&mut self) -> Option<&str> {
        self.lines_so_far().iter().find_map(|line| match line {
            Message::Failed(message) => Some(message.as_str()),
            _ => None,
        })
    }

    /// Kills the process (SIGKILL). Returns all its lines.
    pub fn kill(mut self) -> Result<Vec<Message>, String> {
        self.end().map_err(|error| error.to_string())?;
        let mut received = std::mem::take(&mut self.received);
        received.extend(self.lines.iter());
        Ok(received)
    }

    fn end(&mut self) -> std::io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(drop)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

/// The bytes of a store's segments and manifest, without files of zeros.
pub fn public_files(directory: &Path) -> Result<Vec<(PathBuf, Vec<u8>)>, String> {
    let describe = |error: std::io::Error| error.to_string();
    let mut paths = vec![directory.join("MANIFEST")];
    for entry in std::fs::read_dir(directory.join("segments")).map_err(describe)? {
        let path = entry.map_err(describe)?.path();
        if path.extension().is_some_and(|ending| ending == "seg") {
            paths.push(path);
        }
    }
    paths.sort();
    let read = |path: PathBuf| bytes(&path).map(|bytes| (path, bytes)).map_err(describe);
    let mut files = paths.into_iter().map(read).collect::<Result<Vec<_>, _>>()?;
    files.retain(|(_, bytes)| bytes.iter().any(|byte| *byte != 0));
    Ok(files)
}

#[expect(clippy::disallowed_methods, reason = "it reads the store's files from outside")]
fn bytes(path: &Path) -> std::io::Result<Vec<u8>> {
    std::fs::read(path)
}
