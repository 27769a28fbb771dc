//! Recognises appends that an RPC client has retried, so that none is stored twice.
//!
//! The sender's deduplication token becomes a part of the id that the store makes for the first event. So the
//! log alone says whether an append is stored, also to the next writer, and that takes no row in an index.

use hashbrown::HashSet;

use crate::error::Result;
use crate::format::record::Kept;
use crate::log::View;
use crate::submission::Append;
use crate::submission::{RetryHeader, TOKEN_MASK};

/// Tokens of retries that are remembered, at least.
const REMEMBERED: usize = 1 << 16;

/// The deduplication tokens that the writer knows without reading.
#[derive(Debug, Default)]
pub(super) struct RecentTokens {
    /// Tokens of the open group, whose records cannot be read back.
    in_group: Vec<u64>,
    /// Tokens of appends that were stored by a retry. The original may still come, over a connection that
    /// its sender has given up.
    repeated: Recent,
    /// The same for retries that any node has refused.
    pub(super) refused: Recent,
}

/// The tokens that were added last.
#[derive(Debug, Default)]
pub(super) struct Recent {
    newer: HashSet<u64>,
    older: HashSet<u64>,
}

impl Recent {
    pub(super) fn add(&mut self, token: u64) {
        if self.newer.len() == REMEMBERED {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(token);
    }

    pub(super) fn has(&self, token: u64) -> bool {
        self.newer.contains(&token) || self.older.contains(&token)
    }
}

impl RecentTokens {
    pub(super) fn start_group(&mut self) {
        self.in_group.clear();
    }

    /// Notes an append that was added to the group.
    pub(super) fn add(&mut self, retry_header: RetryHeader) {
        self.in_group.push(retry_header.token);
        if retry_header.is_repeated {
            self.repeated.add(retry_header.token);
        }
    }

    /// Whether an append may be stored already.
    pub(super) fn may_be_stored(&self, retry_header: RetryHeader) -> bool {
        retry_header.is_repeated || self.repeated.has(retry_header.token)
    }

    pub(super) fn is_in_group(&self, retry_header: RetryHeader) -> bool {
        self.in_group.contains(&retry_header.token)
    }
}

/// Finds the first event of an append, hidden or not. It is of this entity.
pub(super) fn find_by_token(
    written: &View,
    entity: &str,
    retry_header: RetryHeader,
) -> Result<Option<u64>> {
    let Some(head) = written.head_of(entity)? else { return Ok(None) };
    let has_token = |position| {
        let id =
            written.with_record_left(position, |_, record| Ok(u128::from_be_bytes(*record.id)))?;
        Ok(id.is_some_and(|id| id as u64 & TOKEN_MASK == retry_header.token))
    };
    // The search ends at an error too, which the last step meets again.
    let ends = |position| position < retry_header.from || has_token(position).unwrap_or(true);
    match written.newest_wanted(entity, head, 0, ends)? {
        Some(found) if found.position >= retry_header.from => {
            has_token(found.position).map(|has: bool| has.then_some(found.position))
        }
        _ => Ok(None),
    }
}

/// The versions of the events of a repeated append, which is stored from `first` on. An event that the stored append
/// does not have gets 0, so that a client cannot learn the versions of other entities by changing its repetition.
pub(super) fn versions_of_repeated(
    written: &View,
    first: u64,
    append: &Append<'_>,
) -> Result<Vec<u64>> {
    let mut versions = vec![0; append.events.len()];
    for ((position, event), version) in
        (first..written.end()).zip(&append.events).zip(&mut versions)
    {
        let is_other = written.with_record_left(position, |segment, record| {
            Ok(record.kept != Kept::Place && *segment.string(record.entity)? != *event.entity)
        })?;
        if is_other != Some(true) {
            *version = written.version_with_id(position)?;
        }
        if written.ends_append(position)? {
            break;
        }
    }
    Ok(versions)
}
