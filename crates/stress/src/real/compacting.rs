//! Kills a process that deletes events and compacts its store, while one of its threads appends and this
//! process reads.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{sleep, spawn};
use std::time::Duration;

use memchr::memmem;
use tetralog_core::{
    AppendOptions, Compaction, NewEvent, Removal, Result, Store, Subject, Unobserved,
};

use super::Findings;
use super::kill::{KILLS, TIME_LIMIT, open};
use super::message::Message;
use super::process::public_files;
use super::trial::{Recorder, Trial, close};
use crate::check::{read, verify};
use crate::deletions::delete;
use crate::promise::Promise;

/// The entity whose events are never deleted. The payload of each begins with its version.
const KEPT: &str = "kept";
/// The entity whose events are deleted and removed.
const SCRAP: &str = "scrap";
/// Repetitions of an entity's name in its payloads.
const REPEATED: usize = 500;
/// Events that are deleted at once.
const DELETED: usize = 20;
/// The maximum number of appends that a process reports before it is killed.
const APPENDS: u64 = 300;

type Verdict<T = ()> = std::result::Result<T, String>;

/// Appends, deletes and compacts until the process is killed.
pub(super) fn work(store: &Store) {
    std::thread::scope(|scope| {
        scope.spawn(|| report_failure(append_kept(store)));
        report_failure(compact(store));
    });
}

fn report_failure(result: Result<()>) {
    if let Err(error) = result {
        Message::Failed(error.to_string()).send();
    }
}

fn append(store: &Store, entity: &str, number: u64) -> Result<u64> {
    let mut payload = number.to_le_bytes().to_vec();
    payload.extend(entity.repeat(REPEATED).bytes());
    let content_type = "application/octet-stream";
    let event = NewEvent {
        entity,
        fact: "happened",
        content_type,
        payload: &payload,
        ..NewEvent::default()
    };
    let receipt = store.append(&[event], &AppendOptions::default())?;
    Ok(receipt.positions.map_or(0, |(first, _)| first))
}

fn append_kept(store: &Store) -> Result<()> {
    for number in store.version(KEPT)?.map_or(0, |last| last + 1).. {
        let position = append(store, KEPT, number)?;
        Message::Promised(Promise::Acknowledged { append: number, position, durable: true }).send();
    }
    Ok(())
}

fn compact(store: &Store) -> Result<()> {
    loop {
        for _ in 0..DELETED {
            append(store, SCRAP, 0)?;
        }
        delete(store, SCRAP, &Removal::Delete)?;
        store.compact(Compaction::All, false, &Unobserved)?;
    }
}

/// Kills several processes, one after the other, that compact a store.
pub(super) fn kill(trial: &mut Trial, directory: &Path, findings: &mut Findings) -> Verdict {
    let mut least = 0;
    for nth in 1..=KILLS {
        let stopped = Arc::new(AtomicBool::new(false));
        let (own, place) = (Arc::clone(&stopped), directory.to_owned());
        let reader = spawn(move || follow(&place, &own));
        let (mut process, _) = trial.start(directory)?;
        process.wait_for_lines(trial.rng.below(APPENDS), TIME_LIMIT);
        sleep(Duration::from_micros(trial.rng.below(5000)));
        for line in process.kill()? {
            match line {
                Message::Promised(Promise::Acknowledged { append, .. }) => least = append + 1,
                Message::Failed(message) => return Err(format!("compacting: {message}")),
                _ => {}
            }
        }
        stopped.store(true, Ordering::Release);
        let seen = reader.join().map_err(|_| "a panic of the reader".to_owned())??;
        least = least.max(seen);
        findings.count("kills of compacting processes", 1);
        // Sometimes the next process opens what the kill has left.
        if nth == KILLS || trial.rng.percent(70) {
            recover_and_check(trial, directory, least)?;
        }
    }
    findings.count("events kept beside compactions", least);
    Ok(())
}

/// Reads the store again and again. Returns the number of events of `KEPT`.
fn follow(directory: &Path, stopped: &AtomicBool) -> Verdict<u64> {
    let Some(store) = open(directory, stopped)? else { return Ok(0) };
    let mut seen = 0;
    loop {
        // One more read follows after the writer has ended.
        let is_last = stopped.load(Ordering::Acquire);
        let now = count_kept(&store).map_err(|message| format!("beside a writer: {message}"))?;
        if now < seen {
            return Err(format!("a reader saw {seen} events, and then {now}"));
        }
        seen = now;
        if is_last {
            return Ok(seen);
        }
    }
}

/// Checks everything that readers see. Returns the number of events of `KEPT`.
fn count_kept(store: &Store) -> Verdict<u64> {
    let mut kept = 0;
    for event in stringify(read(store, Subject::All))? {
        let (number, text) = event.payload.split_at_checked(8).unwrap_or_default();
        let is_whole = text == event.entity.repeat(REPEATED).as_bytes();
        if event.entity == KEPT {
            if event.version != kept || number != kept.to_le_bytes() || !is_whole {
                return Err(format!("event {kept} is not as it was"));
            }
            kept += 1;
        } else if event.entity == SCRAP && !is_whole {
            return Err("a deleted event is seen in part".to_owned());
        }
    }
    Ok(kept)
}

fn stringify<T>(result: Result<T>) -> Verdict<T> {
    result.map_err(|error| error.to_string())
}

/// Opens the store after a kill, completes the compaction, and checks what is left.
fn recover_and_check(trial: &Trial, directory: &Path, least: u64) -> Verdict {
    let store = trial.open(directory, &Recorder::default())?;
    let kept = count_kept(&store)?;
    if kept < least {
        return Err(format!("{kept} events are left of {least}"));
    }
    stringify(delete(&store, SCRAP, &Removal::Delete))?;
    stringify(store.compact(Compaction::All, false, &Unobserved))?;
    close(&store)?;
    drop(store);
    let store = trial.open(directory, &Recorder::default())?;
    let report = stringify(verify(&store))?;
    if count_kept(&store)? != kept || !report.ok {
        return Err(format!("a compaction has changed more: {:?}", report.damage));
    }
    close(&store)?;
    let mut segments = Vec::new();
    for (path, bytes) in public_files(directory)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if memmem::find(&bytes, SCRAP.repeat(2).as_bytes()).is_some() {
            return Err(format!("{name} still contains deleted data"));
        }
        segments.push(name.split('.').next().unwrap_or_default().to_owned());
    }
    let count = segments.len();
    segments.dedup();
    if segments.len() == count { Ok(()) } else { Err("a segment has two files".to_owned()) }
}
