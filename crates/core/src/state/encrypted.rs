//! Finds the encrypted snapshots of many entities at once, using only the state log's indexes where
//! possible. The cost depends on the number of entities, not on the total number of snapshots.

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};

use super::name::{entity_of_encrypted, is_cut, may_be_encrypted, name_of, prefix_of};
use super::{StateKind, StateLog, snapshots_of};
use crate::error::Result;
use crate::fs::borrowing;
use crate::index::{Coordinate, CountedEvents, NamePage, Part};
use crate::positions::Positions;

/// Names that are read from a file before the search skips to the next entity.
const PAGE_NAMES: usize = 8;
/// Number of prefix characters to compare. Names are never truncated this early, so no prefix
/// starts with another.
const PREFIX_CHARACTERS: usize = 200;

impl StateLog<'_> {
    /// Whether any entity may have a snapshot.
    pub(crate) fn may_have_snapshots(self) -> Result<bool> {
        self.may_have(StateKind::Snapshot, "entity\0")
    }

    /// The names of the encrypted snapshots of some entities. It may include removed ones, and some of other entities.
    pub(crate) fn encrypted_snapshots(self, entities: &BTreeSet<String>) -> Result<Vec<String>> {
        let prefix = |entity: &String| {
            let whole = prefix_of(StateKind::Snapshot, &snapshots_of(entity));
            whole.chars().take(PREFIX_CHARACTERS).collect()
        };
        let prefixes: BTreeSet<String> = entities.iter().map(prefix).collect();
        self.read((Vec::new(), Vec::new()), |open| {
            let found = open.store.with_view(|view| {
                let mut found = BTreeSet::new();
                for part in view.parts() {
                    borrowing(|| find_in(part, &prefixes, &mut found))?;
                }
                Ok(found)
            })?;
            let mut names = Vec::new();
            for entity in found {
                let name = if is_cut(&entity) {
                    open.whole_name(&entity)?
                } else {
                    Some(name_of(&entity))
                };
                names.extend(name.filter(|name| entity_of_encrypted(name).is_some()));
            }
            Ok(names)
        })
    }
}

/// Adds the entities of a part that have one of the prefixes, and may represent encrypted snapshots.
fn find_in(part: &Part, prefixes: &BTreeSet<String>, found: &mut BTreeSet<String>) -> Result<()> {
    let is_wanted = |name: &str| {
        let before = prefixes.range::<str, _>((Unbounded, Included(name))).next_back();
        before.is_some_and(|prefix| name.starts_with(prefix))
    };
    let (prefix, hidden) = (prefix_of(StateKind::Snapshot, "entity\0"), Positions::default());
    let counted = CountedEvents::new(part, 0..part.count(), &hidden, None);
    // A part in memory is not sorted, so each page would go through all its names.
    let limit = if matches!(part, Part::Tail(_)) { usize::MAX } else { PAGE_NAMES };
    let mut next = prefixes.first().cloned();
    while let Some(after) = next {
        let page = NamePage { of: Coordinate::Entity, prefix: &prefix, after: Some(&after), limit };
        let page = part.names(&page, &counted)?;
        next = match page.get(limit - 1).map(|last| &last.name) {
            Some(last) if is_wanted(last) => Some(last.clone()),
            Some(last) => prefixes.range::<String, _>(last..).next().cloned(),
            None => None,
        };
        let names = page.into_iter().map(|one| one.name);
        found.extend(names.filter(|name| may_be_encrypted(name) && is_wanted(name)));
    }
    Ok(())
}
