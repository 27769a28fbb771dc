//! Verifies the state log: finds damage in its files, and lists the lost values.

use std::path::Path;
use std::sync::Arc;

use super::current::{self, Current};
use super::loss::Cause;
use super::name::{entity_of, kind_of, others_of};
use super::state_store::{Entry, StateStore};
use super::value::{self, StoredValue};
use super::{DIRECTORY, StateKind, StateLog, StateStatus, StateValue, loss};
use crate::error::{Damage, Error, MANIFEST, Result};
use crate::format::manifest;
use crate::progress::Unobserved;
use crate::repair::{
    self, Action, CorrectedFiles, LostValue, RepairStep, StateDamage, StateReport,
};
use crate::segment::{file_name, parse_file_name};
use crate::submission::AppendOptions;

/// Names that are checked in one batch.
const NAMES_AT_ONCE: usize = 4096;

const MISMATCHED: &str = "the state log is older than the log or of another history, so it lacks saved states or has rules that do not \
                          count: put the right state/ back, or accept that with Store.repair()";

/// The values that are lost, and were not set since.
#[derive(Debug, Default)]
struct Losses {
    /// Values that are lost to damage, or were recorded as lost earlier.
    known: Vec<LostValue>,
    /// Values that depend on events that the log lacks.
    ahead: Vec<(StateKind, String)>,
}

impl StateLog<'_> {
    /// Reads all files of the state log, and finds out what is damaged, lost, or does not fit the log. Writes nothing.
    pub fn verify(self) -> Result<StateReport> {
        let mut report = self.verify_files()?;
        if self.is_mismatched()? {
            // A state log that is damaged may have lost its anchors with it.
            if report.damage.is_empty() {
                add_damage(&mut report, MISMATCHED);
            }
            let rules = self.rejected_rules()?.into_iter().flatten();
            let kind = StateKind::Retention;
            report.lost.extend(rules.map(|name| LostValue { kind, name: Some(name) }));
        }
        Ok(report)
    }

    fn verify_files(self) -> Result<StateReport> {
        loop {
            let open = match self.find()? {
                StateStatus::Open(open) => open,
                StateStatus::Lost => return Ok(all_lost()),
                StateStatus::Unknown | StateStatus::Nothing => return Ok(StateReport::default()),
                StateStatus::Closed => return Err(Error::Closed),
            };
            let report = self.report_of(&open);
            if open.has_new_damage() {
                let _alone = self.slot.writing.lock();
                self.correct(&open)?;
                continue;
            }
            match report {
                // The writer may have replaced it meanwhile.
                Err(_) if !self.is_current(&open)? => {}
                report => return report,
            }
        }
    }

    /// Whether values were lost to damage or a rollback of `state/`, and no repair has reported
    /// them yet.
    pub(crate) fn has_unreported_loss(self) -> Result<bool> {
        Ok(self.is_mismatched()?
            || loss::is_noted(self.store)? && !self.verify()?.damage.is_empty())
    }

    /// Rewrites a damaged or lost state log with the values that are intact and consistent with the
    /// log.
    pub(crate) fn renew(self) -> Result<()> {
        // Opening does not read every byte.
        self.verify()?;
        let alone = self.slot.writing.lock();
        let open = self.writable()?;
        for (kind, name) in self.lost_in(&open)?.ahead {
            if kind.reports_loss() {
                let lost = value::lost(entity_of(kind, &name), name);
                open.store.append(&[value::copy_of(&lost)], &AppendOptions::default())?;
            } else {
                open.append(
                    &[StateValue { kind, name: &name, value: None, depends_on: None }],
                    &[None],
                )?;
            }
        }
        drop(alone);
        if self.is_mismatched()? {
            self.accept_mismatch()?;
        }
        loss::clear(self.store)
    }

    fn report_of(self, open: &Arc<StateStore>) -> Result<StateReport> {
        let Losses { known, ahead } = self.lost_in(open)?;
        let mut report = StateReport { lost: known, ..StateReport::default() };
        let directory = self.store.directory().join(DIRECTORY);
        let found = Current::find(self.store.fs(), &directory, self.store.id())?;
        if found.is_some_and(|(_, is_whole)| !is_whole) {
            let file = format!("{DIRECTORY}/{}", current::NAME);
            let (action, segment) = (Action::Correct, MANIFEST);
            let length = current::LENGTH as u64;
            report.steps.push(RepairStep {
                action,
                segment,
                offset: 0,
                length,
                file: file.clone(),
            });
            let damage = damage_of(MANIFEST, "the file is damaged or missing");
            report.damage.push(StateDamage { file, damage });
        }
        match &open.corrected {
            Some(corrected) => add_corrected(&mut report, open, corrected),
            // This only detects damage. The caller corrects it.
            None => drop(repair::verify(&open.store, &Unobserved)?),
        }
        let reports_loss = report.lost.iter().any(|value| value.kind.reports_loss());
        let noted = match loss::cause(self.store)? {
            Some(Cause::Tampering) => Some(
                "a state log was replaced because part of it matched its CRC but not its MAC: Store.repair() names the lost values",
            ),
            Some(Cause::Mismatch) => Some(
                "the state log was older than the log or of another history, so saved states or rules were lost: Store.repair() accepts that",
            ),
            Some(Cause::Damage) if report.damage.is_empty() && reports_loss => Some(
                "values were lost with a damaged state log, which was replaced: Store.repair() names them",
            ),
            _ => None,
        };
        if let Some(reason) = noted {
            add_earlier_loss(&mut report, reason);
        }
        if !ahead.is_empty() {
            let reason = "values depend on events that the log does not have: restore the log that belongs to them, or accept their loss with Store.repair()";
            add_damage(&mut report, reason);
            let lost = ahead.into_iter().map(|(kind, name)| LostValue { kind, name: Some(name) });
            report.lost.splice(..0, lost);
        }
        Ok(report)
    }

    fn lost_in(self, open: &StateStore) -> Result<Losses> {
        let unknown_below = open.unknown_below()?;
        let others = StateKind::ALL.map(others_of);
        let mut lost = Losses::default();
        let mut after = None;
        loop {
            let names = open.entities("", after.as_deref(), NAMES_AT_ONCE)?;
            for (entity, position) in names.iter().filter(|(entity, _)| !others.contains(entity)) {
                let Some(kind) = kind_of(entity) else { continue };
                match open.entry(entity, *position, unknown_below)? {
                    Entry::Lost(name) => lost.known.push(LostValue { kind, name: Some(name) }),
                    // A node detects a lost applied index by itself.
                    Entry::Whole(_) if kind == StateKind::Node => {}
                    Entry::Whole(event) => {
                        if let Some(stored) =
                            StoredValue::of(event).filter(|one| one.value.is_some())
                            && !self.is_within_log(&stored)?
                        {
                            lost.ahead.push((kind, stored.name));
                        }
                    }
                }
            }
            if names.len() < NAMES_AT_ONCE {
                break;
            }
            after = names.into_iter().next_back().map(|(entity, _)| entity);
        }
        for kind in StateKind::ALL {
            if unknown_below > 0 || open.lacks_names(kind)? {
                lost.known.push(LostValue { kind, name: None });
            }
        }
        Ok(lost)
    }
}

fn add_corrected(report: &mut StateReport, open: &StateStore, corrected: &CorrectedFiles) {
    let own = current::own_directory(Path::new(DIRECTORY), open.current.number);
    let own = own.to_string_lossy();
    let fs = &open.store.shared().fs;
    let names = fs.list(&open.store.directory().join("segments")).unwrap_or_default();
    let file_of = |segment: u64| {
        let parsed = names.iter().filter_map(|name| parse_file_name(name));
        let generation = parsed.filter(|(number, _)| *number == segment).map(|(_, one)| one).max();
        match segment {
            MANIFEST => format!("{own}/{}", manifest::NAME),
            _ => format!("{own}/segments/{}", file_name(segment, generation.unwrap_or(1))),
        }
    };
    report.damage.extend(corrected.damage.iter().map(|damage| StateDamage {
        file: file_of(damage.segment),
        damage: Damage { positions: None, entities: Vec::new(), ..damage.clone() },
    }));
    report.steps.extend(
        corrected
            .steps
            .iter()
            .map(|step| RepairStep { file: format!("{own}/{}", step.file), ..step.clone() }),
    );
    if !corrected.damage.is_empty() {
        report.steps.push(copying());
    }
}

/// Reports damage that a repair fixes by rewriting the state log.
fn add_damage(report: &mut StateReport, reason: &str) {
    let damage = damage_of(MANIFEST, reason);
    report.damage.push(StateDamage { file: DIRECTORY.to_owned(), damage });
    if !report.steps.contains(&copying()) {
        report.steps.push(copying());
    }
}

fn add_earlier_loss(report: &mut StateReport, reason: &str) {
    let damage = damage_of(MANIFEST, reason);
    report.damage.push(StateDamage { file: DIRECTORY.to_owned(), damage });
    let file = format!("{DIRECTORY}/{}", loss::NAME);
    report.steps.push(RepairStep { action: Action::Remove, file, ..copying() });
}

/// The step that writes the values into a new state log.
fn copying() -> RepairStep {
    let (segment, file) = (MANIFEST, DIRECTORY.to_owned());
    RepairStep { action: Action::Copy, segment, offset: 0, length: 0, file }
}

fn damage_of(segment: u64, reason: &str) -> Damage {
    let (reason, entities) = (reason.to_owned(), Vec::new());
    Damage { segment, offset: 0, length: 0, reason, positions: None, entities }
}

fn all_lost() -> StateReport {
    let file = format!("{DIRECTORY}/{}", current::NAME);
    let damage = damage_of(MANIFEST, "the state log is missing, or nothing of it can be read");
    let lost = StateKind::ALL.map(|kind| LostValue { kind, name: None }).to_vec();
    StateReport { damage: vec![StateDamage { file, damage }], steps: vec![copying()], lost }
}
