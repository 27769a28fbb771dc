//! Recovers lost strings and recorded times by trial. An event's link is a hash that covers them, so a candidate
//! that reproduces the link is the original.

use std::collections::BTreeSet;

use hashbrown::HashMap;

use super::Salvage;
use super::chains::names_in;
use super::source::references;
use super::survey::{Slot, Survey};
use crate::chain::{Digester, Digestible, GENESIS, Hash, MetadataKind, content_hash, link};
use crate::error::Result;
use crate::format::record::{KeptContent, Record, is_cut};
use crate::index::Coordinate;
use crate::log::{View, made_at_ms};

/// The maximum number of hashes to try for one record, which takes a few seconds.
const TRIES_MAX: usize = 1 << 22;
/// The maximum number of unsuccessful tries for the strings of one segment.
const VAIN_MAX: usize = 4 * TRIES_MAX;
/// How far a generated clock can be ahead of the recorded time, in microseconds. It advances by a nanosecond for
/// each event.
const CLOCK_AHEAD_US: u64 = 2000;
/// How many names of each coordinate, and how many records' content types, are sampled from each index.
const SAMPLE: usize = 1024;
const USUAL_TYPES: [&str; 3] = ["application/json", "text/plain", "application/octet-stream"];

/// Candidates for facts, scopes, content types and tags.
#[derive(Debug, Default)]
struct Candidates([BTreeSet<String>; 4]);

impl Candidates {
    /// The candidates for a record's n-th string reference. Entities have none, because they are recovered from
    /// their chains.
    fn of(&self, nth: usize) -> Vec<&str> {
        let own = nth.checked_sub(1).and_then(|nth| self.0.get(nth.min(3)));
        own.into_iter().flatten().map(String::as_str).filter(|text| !text.is_empty()).collect()
    }

    fn add(&mut self, nth: usize, text: &str) {
        let own = nth.checked_sub(1).and_then(|nth| self.0.get_mut(nth.min(3)));
        if let Some(own) = own.filter(|own| !own.contains(text)) {
            own.insert(text.to_owned());
        }
    }

    /// Collects candidates from the rest of the log.
    fn in_log(view: &View) -> Result<Self> {
        let mut found = Self::default();
        for text in USUAL_TYPES {
            found.add(3, text);
        }
        for part in view.parts() {
            for (nth, of) in [(1, Coordinate::Fact), (2, Coordinate::Scope), (4, Coordinate::Tag)] {
                names_in(part, of, SAMPLE)?.iter().for_each(|name| found.add(nth, name));
            }
            for local in (0..part.count()).step_by(part.count() as usize / SAMPLE + 1) {
                let text = view.with_record(part.base() + u64::from(local), |segment, record| {
                    Ok(segment.string(record.content_type)?.into_owned())
                });
                found.add(3, &text.unwrap_or_default());
            }
        }
        Ok(found)
    }
}

/// The recorded time and the strings that reproduce a record's link.
type Solution = (u64, Vec<(u32, String)>);

impl Salvage<'_> {
    /// Recovers the lost strings, and the times of frames without a header. Times that are not found are estimated.
    pub(super) fn search(&mut self) {
        let mut candidates = None;
        for nth in 0..self.surveys.len() {
            // How often each set of lost strings was searched in vain.
            let (mut failures, mut vain) = (HashMap::<Vec<u32>, u32>::new(), 0);
            for frame in 0..self.surveys.get(nth).map_or(0, |survey| survey.frames.len()) {
                let positions = self.surveys.get(nth).map_or(0..0, |one| one.positions_of(frame));
                let mut has_searched_time = false;
                for position in positions {
                    let Some(survey) = self.surveys.get(nth) else { continue };
                    let Some((record, start)) =
                        survey.record(position).zip(survey.frames.get(frame))
                    else {
                        continue;
                    };
                    let lost = references(&record).filter(|one| survey.source.text(*one).is_none());
                    let lost: Vec<u32> = lost.collect();
                    let lacks_time = start.latest_us.is_some();
                    let is_hopeless = lacks_time && has_searched_time
                        || lost.first() == Some(&record.entity)
                        || start.is_estimated
                        || !lost.is_empty() && (vain > VAIN_MAX || failures.get(&lost) > Some(&1));
                    if lost.is_empty() && !lacks_time || is_hopeless {
                        continue;
                    }
                    let Some(previous) = self.previous_link(position, &record) else { continue };
                    if !lost.is_empty() {
                        candidates.get_or_insert_with(|| self.candidates());
                    }
                    let times = times(&record, survey.earliest(frame), start.latest_us);
                    let found = solve(survey, &record, &previous, times, candidates.as_ref());
                    match (found, self.surveys.get_mut(nth)) {
                        (Ok(solution), Some(survey)) => survey.accept(frame, solution),
                        (Err(tries), _) => {
                            has_searched_time |= lost.is_empty();
                            vain += tries;
                            *failures.entry(lost).or_default() += 1;
                        }
                        _ => {}
                    }
                }
                if let Some(survey) = self.surveys.get_mut(nth) {
                    survey.estimate_time(frame);
                }
            }
        }
    }

    fn candidates(&self) -> Candidates {
        let mut candidates = self.store.with_view(Candidates::in_log).unwrap_or_default();
        for survey in &self.surveys {
            for record in survey.positions().filter_map(|position| survey.record(position)) {
                for (nth, reference) in references(&record).enumerate() {
                    candidates.add(nth, survey.source.text(reference).unwrap_or_default());
                }
            }
        }
        candidates
    }

    /// The link of the entity's previous event. Returns `None` if the record's link cannot be recomputed from
    /// it.
    fn previous_link(&self, position: u64, record: &Record<'_>) -> Option<Hash> {
        (record.kept == KeptContent::All).then_some(())?;
        let previous = position.checked_sub(record.back)?;
        let link = match self.survey_at(previous).map(|survey| (survey, survey.slot(previous))) {
            _ if record.back == 0 => GENESIS,
            Some((_, Some(Slot::Removed(purge_stub)))) => purge_stub.link,
            Some((survey, _)) => *survey.record(previous)?.link,
            None => self.store.with_view(|view| view.link_at(previous)).ok()?,
        };
        (!is_cut(&link)).then_some(link)
    }
}

impl Survey {
    /// The recorded time of a frame, or the earliest one that it can have.
    fn earliest(&self, frame: usize) -> u64 {
        let time = |nth: usize| self.frames.get(nth).map_or(0, |start| start.recorded_us);
        match self.frames.get(frame).and_then(|start| start.latest_us) {
            None => time(frame),
            Some(latest) => {
                let before = frame.checked_sub(1).map_or(0, time).max(time(frame));
                if before > 0 { before } else { self.source.header.created_us }.min(latest)
            }
        }
    }

    fn accept(&mut self, frame: usize, (time, strings): Solution) {
        for (reference, text) in strings {
            self.source.recover(reference, &text);
        }
        if let Some(start) = self.frames.get_mut(frame) {
            (start.recorded_us, start.latest_us) = (time, None);
        }
    }

    /// Assigns the likeliest time to a frame whose time was not found.
    fn estimate_time(&mut self, frame: usize) {
        let Some(latest) = self.frames.get(frame).and_then(|start| start.latest_us) else { return };
        let earliest = self.earliest(frame);
        let first = self.positions_of(frame).find_map(|position| self.record(position));
        let time = first.and_then(|record| times(&record, earliest, Some(latest)).next());
        // A frame with a header may follow in the same gap.
        let next = self.frames.iter().skip(frame + 1).find(|next| next.latest_us.is_none());
        let time = time.unwrap_or(earliest).min(next.map_or(latest, |next| next.recorded_us));
        if let Some(start) = self.frames.get_mut(frame) {
            (start.recorded_us, start.latest_us, start.is_estimated) =
                (time.max(earliest), None, true);
        }
    }
}

/// The recorded times that a record can have, the likeliest first. Without `latest` the time is known.
fn times(record: &Record<'_>, earliest: u64, latest: Option<u64>) -> Box<dyn Iterator<Item = u64>> {
    let Some(latest) = latest else { return Box::new(std::iter::once(earliest)) };
    let clock = record.clock.try_into().ok().filter(|_| record.store_clock);
    let clock = clock.map(|clock| u64::from_be_bytes(clock) / 1000);
    let by_clock = clock.into_iter().flat_map(|us| (us.saturating_sub(CLOCK_AHEAD_US)..=us).rev());
    let ms = made_at_ms(record.id).filter(|_| !record.given_id);
    let by_id = ms.into_iter().flat_map(|ms| ms * 1000..(ms + 1) * 1000);
    // Frames are mostly close in time to one of their neighbours.
    let steps = 0..=if ms.is_some() { 0 } else { (latest - earliest) / 2 };
    let inwards = steps.flat_map(move |step| [earliest + step, latest - step]);
    Box::new(by_clock.chain(by_id).chain(inwards))
}

/// Tries all combinations of times and candidates. The error is the number of tries.
fn solve(
    survey: &Survey,
    record: &Record<'_>,
    previous: &Hash,
    times: impl Iterator<Item = u64>,
    candidates: Option<&Candidates>,
) -> std::result::Result<Solution, usize> {
    let options = references(record).enumerate().map(|(nth, reference)| {
        let unknown = || candidates.map_or_default(|all| all.of(nth));
        survey.source.text(reference).map_or_else(unknown, |text| vec![text])
    });
    let options: Vec<Vec<&str>> = options.collect();
    let combinations = options.iter().fold(1_usize, |all, one| all.saturating_mul(one.len()));
    let payload_hash = content_hash(record.payload);
    let metadata_hash = match record.metadata_kind {
        MetadataKind::None => GENESIS,
        _ => content_hash(record.metadata),
    };
    let (mut digester, mut texts, mut tries) = (Digester::default(), Vec::new(), 0);
    let times = times.take(if combinations == 0 { 0 } else { TRIES_MAX });
    let all = times.flat_map(|time| (0..combinations).map(move |nth| (time, nth)));
    for (recorded_us, mut nth) in all.take(TRIES_MAX) {
        tries += 1;
        texts.clear();
        for one in &options {
            texts.extend(one.get(nth % one.len()).copied());
            nth /= one.len();
        }
        let [entity, fact, scope, content_type, tags @ ..] = texts.as_slice() else { break };
        let digest = digester.digest(&Digestible {
            entity,
            version: record.version,
            fact,
            scope,
            clock: record.clock,
            id: *record.id,
            recorded_us,
            tags,
            content_type,
            metadata_kind: record.metadata_kind,
            metadata_hash,
            payload_hash,
        });
        if link(previous, &digest) == *record.link {
            let texts = texts.iter().map(|text| (*text).to_owned());
            return Ok((recorded_us, references(record).zip(texts).collect()));
        }
    }
    Err(tries)
}
