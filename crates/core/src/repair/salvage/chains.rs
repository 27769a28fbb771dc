//! Recovers positions and names from the chain of each entity's events. A record stores the distance to its
//! entity's previous event, so either of the two events reveals the position, entity and version of the other.

use hashbrown::HashMap;

use super::Salvage;
use super::survey::{Stub, Survey};
use crate::error::Result;
use crate::index::{Coordinate, CountedEvents, NamePage, Part};
use crate::log::View;
use crate::positions::Positions;
use crate::raw::RawStore;

/// Names that are requested from an index at a time.
const PAGE: usize = 4096;

/// The first position that is trusted as evidence for a segment. Unauthenticated data from a legacy segment must
/// never get a MAC.
fn trusted_from(survey: &Survey, store: &RawStore) -> u64 {
    let integrity = store.shared().integrity().filter(|_| survey.source.header.protected.is_some());
    integrity.map_or(0, |integrity| integrity.legacy.from)
}

/// Finds the positions that counting could not determine, from the previous and next events of the same entity.
pub(super) fn find_positions(survey: &mut Survey, store: &RawStore) {
    let mut gaps = std::mem::take(&mut survey.gaps);
    let (source, base) = (&survey.source, survey.positions().start);
    let trusted_from = trusted_from(survey, store);
    let mut without_position = usize::MAX;
    loop {
        for fragment in gaps.iter_mut().flat_map(|gap| &mut gap.fragments) {
            fragment.count_runs();
            fragment.count_by_clocks(source);
        }
        let pieces = || gaps.iter().flat_map(|gap| &gap.fragments).flat_map(|one| &one.records);
        let left = pieces().filter(|piece| piece.position.is_none()).count();
        if left == 0 || std::mem::replace(&mut without_position, left) == left {
            break;
        }
        let whole = survey.positions().filter_map(|at| Some((at, survey.record(at)?)));
        let positioned =
            pieces().filter_map(|one| Some((one.position?, source.record(one.offset)?)));
        let mut known = HashMap::new();
        for (position, record) in whole.chain(positioned) {
            let entity = source.entity_key(&record);
            if !record.is_lost() && record.version > 0 {
                known.insert(
                    (entity.clone(), record.version - 1),
                    position.wrapping_sub(record.back),
                );
            }
            known.insert((entity, record.version), position);
        }
        let fragments = gaps.iter_mut().flat_map(|gap| &mut gap.fragments);
        for piece in fragments.flat_map(|one| &mut one.records).filter(|one| one.position.is_none())
        {
            let Some(record) = source.record(piece.offset) else { continue };
            let entity = source.entity_key(&record);
            let previous = || {
                let version = record.version.checked_sub(1).filter(|_| !record.is_lost())?;
                known.get(&(entity.clone(), version)).copied().or_else(|| {
                    let head = store.with_view(|view| view.cut(base).head_of(&entity)).ok()??;
                    (head.version == version && head.position >= trusted_from)
                        .then_some(head.position)
                })
            };
            let own = known.get(&(entity.clone(), record.version)).copied();
            piece.position = own.or_else(|| previous()?.checked_add(record.back));
            known.extend(piece.position.map(|position| ((entity, record.version), position)));
        }
    }
    survey.gaps = gaps;
}

impl Salvage<'_> {
    /// Finds the entities of lost events, and of records whose entity has lost its definition.
    pub(super) fn follow_chains(&mut self) -> Result<()> {
        let ranges: Vec<_> = self.surveys.iter().map(Survey::positions).collect();
        let is_wanted = move |position: u64| ranges.iter().any(|range| range.contains(&position));
        let start = self.surveys.first().map_or(0, |first| first.positions().start);
        for (position, entity, version) in
            self.store.with_view(|view| previous_events(view, start, &is_wanted))?
        {
            self.name(position, &entity, version);
        }
        self.name_previous_events();
        self.name_next_events();
        self.name_previous_events();
        Ok(())
    }

    /// Notes the entity and the version of the event at a position.
    fn name(&mut self, position: u64, entity: &str, version: u64) {
        let Some(survey) = self.surveys.iter_mut().find(|one| one.slot(position).is_some()) else {
            return;
        };
        if let Some(record) = survey.record(position) {
            if record.version == version {
                survey.source.recover(record.entity, entity);
            }
        } else if survey.is_lost(position) {
            let new = || Stub { entity: entity.to_owned(), version, ..Stub::default() };
            let stub = survey.stubs.entry(position).or_insert_with(new);
            if stub.is_unchecked {
                let agrees = stub.entity == entity && stub.version == version;
                *stub = if agrees {
                    Stub { is_unchecked: false, previous: None, ..stub.clone() }
                } else {
                    new()
                };
            }
        }
    }

    /// Passes names from each record back to the previous event of its entity.
    fn name_previous_events(&mut self) {
        for nth in (0..self.surveys.len()).rev() {
            for position in self.surveys.get(nth).map_or(0..0, Survey::positions).rev() {
                let previous = self.surveys.get(nth).and_then(|survey| {
                    let record = survey.record(position).filter(|record| !record.is_lost())?;
                    let (version, at) =
                        (record.version.checked_sub(1)?, position.checked_sub(record.back)?);
                    Some((at, survey.source.text(record.entity)?.to_owned(), version))
                });
                if let Some((at, entity, version)) = previous {
                    self.name(at, &entity, version);
                }
            }
        }
    }

    /// Passes names on to the records that lack them, from the previous events of their entities.
    fn name_next_events(&mut self) {
        for nth in 0..self.surveys.len() {
            for position in self.surveys.get(nth).map_or(0..0, Survey::positions) {
                let named = self.surveys.get(nth).and_then(|survey| {
                    let record = survey.record(position).filter(|record| record.back > 0)?;
                    survey.source.text(record.entity).is_none().then_some(())?;
                    let previous = position
                        .checked_sub(record.back)
                        .filter(|at| *at >= trusted_from(survey, self.store))?;
                    Some((self.entity_at(previous)?, record.version))
                });
                if let Some((entity, version)) = named {
                    self.name(position, &entity, version);
                }
            }
        }
    }

    fn entity_at(&self, position: u64) -> Option<String> {
        let Some(survey) = self.survey_at(position) else {
            let name = |view: &View| {
                view.with_record_left(position, |segment, record| {
                    Ok(segment.string(record.entity)?.into_owned())
                })
            };
            return self.store.with_view(name).ok()?;
        };
        if let Some(record) = survey.record(position) {
            return survey.source.text(record.entity).map(str::to_owned);
        }

        let stub = survey.stubs.get(&position).filter(|stub| !stub.is_unchecked);
        stub.map(|stub| stub.entity.clone())
    }
}

/// Finds wanted events that directly precede their entity's first event in an index part after `start`. Returns
/// the position, entity and version of each.
fn previous_events(
    view: &View,
    start: u64,
    is_wanted: &dyn Fn(u64) -> bool,
) -> Result<Vec<(u64, String, u64)>> {
    let mut found = Vec::new();
    for part in view.parts().iter().filter(|part| part.base() > start) {
        for name in names_in(part, Coordinate::Entity, usize::MAX)? {
            let Some(entry) = part.entity(&name)? else { continue };
            let Some(position) = entry.previous.filter(|position| is_wanted(*position)) else {
                continue;
            };
            // A stub may point back across several versions.
            let first = part.posting(&entry, 0)?.map(|local| part.base() + u64::from(local));
            if !first.is_some_and(|first| view.tombstones().stubs.contains(first)) {
                found.extend(
                    entry.first_version.checked_sub(1).map(|version| (position, name, version)),
                );
            }
        }
    }
    Ok(found)
}

/// The names of a coordinate in a part, up to about `most`.
pub(super) fn names_in(part: &Part, of: Coordinate, most: usize) -> Result<Vec<String>> {
    let nothing = Positions::default();
    let counted = CountedEvents::new(part, 0..part.count(), &nothing, None);
    let mut names: Vec<String> = Vec::new();
    while names.len() < most {
        let after = names.last().map(String::as_str);
        let page = part.names(&NamePage { of, prefix: "", after, limit: PAGE }, &counted)?;
        if page.is_empty() {
            break;
        }
        names.extend(page.into_iter().map(|one| one.name));
    }
    Ok(names)
}
