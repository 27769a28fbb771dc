//! Adds information about declared indexes to the output of `explain()`.

use crate::filter::Filter;
use crate::log::View;

/// An index is suggested when a query reads more than this many records to match a member.
const MANY_RECORDS: u64 = 100_000;

/// Extends a plan's description with the indexes that serve its filters, and suggests one if it
/// would help.
pub(super) fn with_indexes(plan: String, view: &View, filters: &[Filter], records: u64) -> String {
    let serving = |filter| view.declared().into_iter().flat_map(move |all| all.serving(filter));
    let mut names: Vec<_> = filters.iter().flat_map(serving).map(|index| &index.name).collect();
    names.sort_unstable();
    names.dedup();
    let used = names.iter().map(|name| format!("narrowed by the index '{name}'"));
    let unserved =
        filters.iter().filter(|filter| serving(filter).next().is_none()).find_map(member_of);
    let advice = unserved
        .filter(|_| records > MANY_RECORDS)
        .map(|on| format!("an index on '{on}' would read fewer records: see indexes.create()"));
    std::iter::once(plan).chain(used).chain(advice).collect::<Vec<_>>().join("; ")
}

/// A member that a filter asks for.
fn member_of(filter: &Filter) -> Option<String> {
    match filter {
        Filter { id: Some(_), .. } => Some("id".to_owned()),
        Filter { payload: Some(members), .. } => Some(format!("payload{}", members.first_path())),
        Filter { metadata: Some(members), .. } => Some(format!("metadata{}", members.first_path())),
        _ => None,
    }
}
