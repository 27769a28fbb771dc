//! Implements `verify()`. Ordinary reads check only the records that they touch, so damage elsewhere
//! can go unnoticed. A verification checks every CRC, seal, digest and link, of the whole log or of
//! one entity.
//!
//! It reads files by system calls instead of maps, and works in steps, so that it can report
//! progress and be cancelled at any moment.

use std::sync::Arc;

use hashbrown::HashMap;

mod again;
mod entity;
mod event;
mod log;
mod names;
mod report;

use super::interrupt::Interrupt;
use super::plan::ReadPlan;
use super::spec::{ReadSpec, Subject};
use crate::chain::Digester;
use crate::error::{Damage, Error, Result};
use crate::format::purge_stubs::PurgeStubs;
use crate::fs::borrowing;
use crate::log::{Losses, Shared, View};
use crate::maintenance;
use crate::segment::{HEADER_PAGE, Segment};

use again::RestartPoint;
use event::CheckedEvent;
use log::FrameCursor;
pub use report::{VerifyProgress, VerifyReport};

/// A verification in progress.
#[derive(Debug)]
pub struct Verification {
    shared: Arc<Shared>,
    view: View,
    target: Target,
    digester: Digester,
    report: VerifyReport,
    /// Maps a segment and offset to its entry in the report's damage list. The second value is the
    /// number of entries mapped so far.
    damage_index: (HashMap<(u64, u64), usize>, usize),
    mark: RestartPoint,
    /// The marks of the segments so far, without their lists of damage.
    segment_marks: Vec<RestartPoint>,
    bytes: u64,
    total: u64,
    skips_cold: bool,
}

/// The part of the log that is verified.
#[derive(Debug)]
enum Target {
    /// All segments, one after the other.
    Log { segment: usize, cursor: Option<FrameCursor> },
    /// The events of one entity.
    Entity { spec: Box<ReadSpec>, plan: ReadPlan, total: u64 },
}

impl Verification {
    pub(crate) fn new(shared: Arc<Shared>, entity: Option<&str>) -> Result<Self> {
        shared.fs.clear_cache();
        let mut view = shared.view().with_hidden_events();
        let (target, total) = match entity {
            None => {
                let total = view.segments().iter().map(|s| s.end() - HEADER_PAGE).sum();
                (Target::Log { segment: 0, cursor: None }, total)
            }
            Some(entity) => {
                let spec = Box::new(ReadSpec::new(Subject::Stream(entity.to_owned())));
                let count = |view: &View| {
                    let view = view.with_hidden_events();
                    ReadPlan::new(&spec, &view)?.count(&view, &Interrupt::default())
                };
                let total = match maintenance::with_view(&shared, count) {
                    // The damage will appear in the report, and must not abort the verification.
                    Err(Error::Corrupt { .. }) => None,
                    total => total?,
                };
                view = shared.view().with_hidden_events();
                let plan = borrowing(|| ReadPlan::new(&spec, &view))?;
                (Target::Entity { spec, plan, total: total.unwrap_or(0) }, 0)
            }
        };
        // Start with the damage found when the store was opened, some of which a scan cannot reach.
        let damage = if entity.is_none() { shared.damage() } else { Vec::new() };
        let report = VerifyReport { ok: true, damage, ..VerifyReport::default() };
        let (digester, mark) = (Digester::default(), RestartPoint::new(&report));
        Ok(Self {
            shared,
            view,
            target,
            digester,
            report,
            damage_index: Default::default(),
            mark,
            segment_marks: Vec::new(),
            bytes: 0,
            total,
            skips_cold: false,
        })
    }

    /// Makes a verification of the whole log check only the local files of cold segments.
    pub fn skip_cold_records(&mut self) {
        self.skips_cold = true;
    }

    /// Does a step of the work. Returns the report when all is done.
    pub fn step(&mut self) -> Result<Option<VerifyReport>> {
        self.shared.check_open()?;
        for segment in self.view.segments() {
            segment.check_truncation()?;
        }
        if let Target::Entity { spec, .. } = &self.target {
            self.mark(spec.from.unwrap_or(0));
        }
        let done = borrowing(|| match &mut self.target {
            Target::Log { .. } => self.step_log(),
            Target::Entity { .. } => self.step_entity(),
        });
        let failed = done.is_err() || self.has_new_damage();
        if failed && self.restart_if_replaced()? || !done? {
            return Ok(None);
        }
        self.shared.report(&self.report.damage);
        let damage = &mut self.report.damage;
        damage.sort_by_key(|damage| (damage.segment, damage.offset));
        // A read may have reported a record of a frame that is damaged as a whole.
        damage.dedup_by(|later, earlier| {
            later.segment == earlier.segment && later.offset < earlier.offset + earlier.length
        });
        self.report.ok = damage.is_empty();
        let lost = self.losses()?;
        let events = self.report.events.saturating_sub(lost.events);
        let from = self.view.protected_from().unwrap_or(0);
        let stubs =
            lost.ranges.iter().map(|(first, last)| (last + 1).saturating_sub(from.max(*first)));
        let authenticated = self.report.authenticated.saturating_sub(stubs.sum());
        Ok(Some(VerifyReport { events, authenticated, lost, ..self.report.clone() }))
    }

    /// The lost events among those that were verified.
    fn losses(&self) -> Result<Losses> {
        let entity = match &self.target {
            Target::Entity { spec, .. } => match &spec.subject {
                Subject::Stream(entity) => Some(entity.as_str()),
                _ => None,
            },
            Target::Log { .. } => None,
        };
        match maintenance::with_view(&self.shared, |view| view.losses(&view.lost(), entity)) {
            // That damage is already in the report.
            Err(Error::Corrupt { .. }) => Ok(Losses::default()),
            losses => losses,
        }
    }

    /// Returns the progress.
    pub fn progress(&self) -> VerifyProgress {
        let share = match &self.target {
            Target::Log { .. } => self.bytes as f64 / self.total.max(1) as f64,
            Target::Entity { total, .. } => self.report.events as f64 / (*total).max(1) as f64,
        };
        VerifyProgress { events: self.report.events, bytes: self.bytes, share: share.min(1.0) }
    }

    /// Adds damage to the report, merging it into an existing entry for the same segment and offset.
    fn damaged(&mut self, damage: Damage) {
        let all = &mut self.report.damage;
        let location = |one: &Damage| (one.segment, one.offset);
        // One lost string can damage a million events, so a linear search would be too slow.
        for (nth, one) in all.iter().enumerate().skip(self.damage_index.1) {
            self.damage_index.0.entry(location(one)).or_insert(nth);
        }
        self.damage_index.1 = all.len();
        match self.damage_index.0.get(&location(&damage)).and_then(|nth| all.get_mut(*nth)) {
            Some(entry) => {
                entry.positions = damage.positions.or(entry.positions);
                damage.entities.into_iter().for_each(|name| names::add(&mut entry.entities, name));
            }
            None => all.push(damage),
        }
    }

    fn all_damaged(&mut self, damage: Vec<Damage>) {
        for one in damage {
            self.damaged(one);
        }
    }

    /// Counts purged events, whose stubs are intact.
    fn count_removed(&mut self, segment: &Segment, purge_stubs: &PurgeStubs<'_>) {
        let count = u64::from(purge_stubs.count());
        self.report.events += count;
        self.report.authenticated += if segment.checksum.mac().is_some() { count } else { 0 };
    }

    /// Counts an event that is intact.
    fn count_event(&mut self, event: CheckedEvent) {
        self.report.events += 1;
        self.report.authenticated += u64::from(event.is_authentic);
        self.report.entities += u64::from(event.version == 0);
        let Some((lost, entity)) = event.lost_previous else { return };
        let has_it = |damage: &&mut Damage| {
            damage.positions.is_some_and(|(from, to)| (from..=to).contains(&lost))
        };
        // An event with a damaged string has its own entry near the end, so the search can stop
        // there. There are few other entries.
        for damage in self.report.damage.iter_mut().rev().filter(has_it) {
            names::add(&mut damage.entities, entity.clone());
            if damage.is_of_string() {
                break;
            }
        }
    }
}
