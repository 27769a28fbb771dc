//! Recovers lost information from a damaged segment's index files: the positions and strings of records, and the
//! entities of lost events. A damaged index is used as far as it can be read.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashMap;
use roaring::RoaringBitmap;

use super::source::references;
use super::survey::{Stub, Survey};
use crate::error::Result;
use crate::index::{Coordinate, IndexFile};

/// Looks up the positions of the intact records in the gaps.
pub(super) fn find_positions(survey: &mut Survey, indexes: &[Arc<IndexFile>]) {
    for gap in &mut survey.gaps {
        let mut positions = HashMap::new();
        for index in indexes {
            let own = index.base()..index.base() + u64::from(index.count());
            for position in gap.positions.start.max(own.start)..gap.positions.end.min(own.end) {
                if let Ok(Some(offset)) = index.offset((position - own.start) as u32) {
                    positions.insert(offset, position);
                }
            }
        }
        for piece in gap.fragments.iter_mut().flat_map(|fragment| &mut fragment.records) {
            piece.position = piece.position.or(positions.get(&piece.offset).copied());
        }
    }
}

/// Describes the lost events, and recovers the strings whose definitions are damaged.
pub(super) fn describe(survey: &mut Survey, indexes: &[Arc<IndexFile>]) {
    // One record per lost string is enough. Tags are told apart by their order in the record.
    let mut lacking = HashMap::new();
    for position in survey.positions() {
        let Some(record) = survey.record(position) else { continue };
        // The index has no fact for a purged event.
        for reference in references(&record).filter(|one| survey.source.text(*one).is_none()) {
            let known = lacking.entry(reference).or_insert(position);
            if !record.is_removed() && survey.record(*known).is_some_and(|one| one.is_removed()) {
                *known = position;
            }
        }
    }
    for index in indexes {
        let own = index.base()..index.base() + u64::from(index.count());
        let lost = own.clone().filter(|position| survey.is_lost(*position));
        let wanted =
            lost.chain(lacking.values().copied().filter(|position| own.contains(position)));
        let wanted = wanted.map(|position| (position - own.start) as u32).collect();
        for (local, stub) in read(index, &wanted).unwrap_or_default() {
            let position = own.start + u64::from(local);
            if survey.is_lost(position) {
                survey.stubs.insert(position, stub);
            } else {
                recover_strings(survey, position, &stub);
            }
        }
    }
}

fn recover_strings(survey: &mut Survey, position: u64, stub: &Stub) {
    let Some(record) = survey.record(position).filter(|record| record.version == stub.version)
    else {
        return;
    };
    let mut strings = vec![(record.entity, &stub.entity)];
    if !stub.fact.is_empty() {
        strings.extend([(record.fact, &stub.fact), (record.scope, &stub.scope)]);
        // Both have the tags in bytewise order.
        strings.extend(record.tags().zip(&stub.tags));
    }
    for (reference, text) in strings {
        survey.source.recover(reference, text);
    }
}

/// Describes some events of an index.
fn read(index: &IndexFile, wanted: &RoaringBitmap) -> Result<BTreeMap<u32, Stub>> {
    let mut stubs = BTreeMap::new();
    if wanted.is_empty() {
        return Ok(stubs);
    }
    index.each_history(|name, mut previous, locals, versions| {
        for (nth, local) in (0..).zip(locals) {
            if wanted.contains(*local) {
                let (entity, version) = (String::from_utf8_lossy(name).into(), versions.at(nth));
                stubs.insert(*local, Stub { entity, version, previous, ..Stub::default() });
            }
            previous = Some(index.base() + u64::from(*local));
        }
        Ok(())
    })?;
    // The fact is read last, because a non-empty fact signals that scope and tags are known.
    for of in [Coordinate::Tag, Coordinate::Scope, Coordinate::Fact] {
        let read = index.each_name(of, |name, events| {
            for local in events & wanted {
                let Some(stub) = stubs.get_mut(&local) else { continue };
                let name = String::from_utf8_lossy(name).into_owned();
                match of {
                    Coordinate::Tag => stub.tags.push(name),
                    Coordinate::Scope => stub.scope = name,
                    _ => stub.fact = name,
                }
            }
            Ok(())
        });
        if read.is_err() {
            break;
        }
    }
    Ok(stubs)
}
