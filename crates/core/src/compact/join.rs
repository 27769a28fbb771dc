//! Makes one file of small neighbouring segments, so that compactions do not leave more and more of them.

use std::ops::Range;
use std::sync::Arc;

use super::Compacted;
use super::exchange;
use super::rewrite::rewrite;
use super::segments::{After, excess_before, index_of, positions_of};
use crate::error::Result;
use crate::log::{Layout, View};
use crate::options::StoreOptions;
use crate::positions::Positions;
use crate::progress::WorkCounter;
use crate::segment::Segment;
use crate::store::core::Core;
use crate::upkeep;

/// Finds the newest sealed neighbours that together have less than half of the largest size. At least one of
/// them was compacted: a log that never was stays readable for older versions.
pub(super) fn next(layout: &Layout, options: &StoreOptions) -> Option<Range<usize>> {
    let is_ready = |segment: &Arc<Segment>| segment.is_sealed();
    let sealed = layout.segments.iter().take_while(|segment| is_ready(segment)).count();
    let mut end = sealed;
    while end > 0 {
        let (mut start, mut bytes) = (end, 0);
        while let Some(segment) = start.checked_sub(1).and_then(|nth| layout.segments.get(nth)) {
            bytes += segment.end();
            if bytes >= options.segment_max_bytes / 2 {
                break;
            }
            start -= 1;
        }
        let small = layout.segments.get(start..end).unwrap_or_default();
        if small.len() > 1 && small.iter().any(|segment| segment.header.is_compacted) {
            return Some(start..end);
        }
        end = start.min(end - 1);
    }
    None
}

/// Joins all of them. Adds the events whose segments were written again to `renewed`.
pub(super) fn join_all(
    store: &Core,
    renewed: &mut Positions,
    watch: &WorkCounter<'_>,
) -> Result<Compacted> {
    let (shared, mut sum) = (store.shared(), Compacted::default());
    while let Some(range) = next(&shared.layout(), store.options()) {
        let found = upkeep::with_view(shared, |view| {
            let mut after = After::default();
            let mut sources = Vec::new();
            for nth in range.clone().rev() {
                // Its index is not ready yet. The next compaction joins it.
                let Some(index) = index_of(view, nth) else { return Ok(None) };
                sources.push(excess_before(view, index, &after)?);
                after.add(view, index)?;
            }
            sources.reverse();
            Ok(Some((View::clone(view), sources, after)))
        })?;
        let Some((view, sources, after)) = found else { break };
        let before: u64 = sources.iter().map(|source| source.index.segment().end()).sum();
        watch.add_total(2 * before);
        let new = rewrite(shared, &view, &sources, after.unlinked(), watch)?;
        if exchange::use_rewritten(store, &sources, &view, &new, watch)? {
            sum.segments += sources.len() as u64;
            sum.bytes += before.saturating_sub(new.end());
            for source in sources {
                renewed.add(&positions_of(&source.index));
            }
        }
        watch.report()?;
    }
    Ok(sum)
}
