//! Finds the conditions in a submission that could occupy the writer for a long time. A server
//! evaluates those in advance, so that they do not block other appends.

use std::ops::Range;

use super::{Preconditions, read_condition, split};
use crate::codec::{Reader, u32_at};
use crate::filter::{Filter, Pattern};
use crate::json::JsonMatch;
use crate::layouts::append;

/// Conditions are not costly if together they inspect at most this many events.
const FEW_EVENTS: u64 = 4096;

/// A condition that indexes alone cannot decide.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CostlyCondition {
    /// The index of its append in the submission.
    pub append: usize,
    /// Its index among the conditions of its append.
    pub index: usize,
    /// Its byte range in the submission, which holds its `after` position and its filters.
    pub bytes: Range<usize>,
    /// The number of events after that position.
    pub events: u64,
    /// How many times its filters pass over all those events or their names.
    pub searches: usize,
}

/// Returns the costly conditions for a log of `end` events. Malformed appends are skipped, because
/// the writer rejects them.
pub(crate) fn costly_conditions(
    submission: &[u8],
    end: u64,
    is_indexed: impl Fn(&Filter) -> bool,
) -> Vec<CostlyCondition> {
    let (mut found, mut inspected) = (Vec::new(), 0_u64);
    for (nth, (_, range)) in split(submission).unwrap_or_default().into_iter().enumerate() {
        let bytes = submission.get(range.clone()).unwrap_or_default();
        let Some(mut reader) = at_conditions(bytes) else { continue };
        for index in 0..u32_at(bytes, append::CONDITION_COUNT) as usize {
            let start = range.end - reader.remaining();
            let Ok(Some(condition)) = read_condition(&mut reader) else { break };
            let events = end.saturating_sub(condition.after.map_or(0, |after| after + 1));
            let inspecting =
                condition.filters.iter().filter(|one| inspects(one, &is_indexed)).count();
            if events == 0 || inspecting == 0 {
                continue;
            }
            let searches = condition.filters.iter().map(|one| searches(one, &is_indexed)).sum();
            let passes = inspecting.max(searches) as u64;
            inspected = inspected.saturating_add(events.saturating_mul(passes));
            let bytes = start..range.end - reader.remaining();
            found.push(CostlyCondition { append: nth, index, bytes, events, searches });
        }
    }
    if inspected > FEW_EVENTS { found } else { Vec::new() }
}

/// Returns a reader at the first condition of an append, if it has any.
fn at_conditions(bytes: &[u8]) -> Option<Reader<'_>> {
    let mut reader = Reader::new(bytes);
    let fixed =
        reader.take(append::BYTES).filter(|fixed| u32_at(fixed, append::CONDITION_COUNT) > 0)?;
    Preconditions::read(&mut reader, fixed).ok()??;
    Some(reader)
}

fn patterns(filter: &Filter) -> impl Iterator<Item = &Pattern> {
    [&filter.entity, &filter.fact, &filter.scope].into_iter().flatten().flatten()
}

/// Whether a filter may have to look at each record or each name.
fn inspects(filter: &Filter, is_indexed: impl Fn(&Filter) -> bool) -> bool {
    let reads_records = match content_paths(filter) {
        0 => false,
        1 => !is_indexed(filter),
        _ => true,
    };
    reads_records || filter.clock.is_some() || !patterns(filter).all(Pattern::is_exact)
}

/// Counts the paths in an event's id, payload and metadata that a filter tests.
fn content_paths(filter: &Filter) -> usize {
    let in_json: usize = filter.payload.iter().chain(&filter.metadata).map(JsonMatch::paths).sum();
    in_json + usize::from(filter.id.is_some())
}

fn searches(filter: &Filter, is_indexed: impl Fn(&Filter) -> bool) -> usize {
    let entities = || filter.entity.iter().flatten();
    let has_tags = filter.tags_any.is_some() || filter.tags_all.is_some();
    let has_names = filter.entity.is_some() && entities().all(Pattern::is_exact);
    let reads_all = filter.reads_content() && !has_tags && !has_names && !is_indexed(filter);
    usize::from(reads_all) + entities().filter(|one| matches!(one, Pattern::Glob(_))).count()
}
