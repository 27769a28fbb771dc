//! Recognises appends that an RPC client has retried, so that none is stored twice.
//!
//! The sender's deduplication token is embedded in the id that the store generates for the first
//! event. The log alone therefore shows whether an append is stored, even to a later writer, and no
//! index entry is needed.

use hashbrown::HashSet;

use crate::error::Result;
use crate::format::record::KeptContent;
use crate::log::View;
use crate::submission::Append;
use crate::submission::{RetryHeader, TOKEN_MASK};

/// The minimum number of recent retry tokens to remember.
const REMEMBERED: usize = 1 << 16;
/// Marks a refused token whose retry was stored. The log cannot stop its late original once those
/// events are purged.
pub(super) const WAS_STORED: u64 = TOKEN_MASK + 1;

/// The deduplication tokens that the writer keeps in memory.
#[derive(Debug, Default)]
pub(super) struct RecentTokens {
    /// Tokens of the open group, whose records cannot be read back.
    in_group: Vec<u64>,
    /// Tokens of appends that were stored by a retry. The original request may still arrive over a
    /// connection that its sender has abandoned.
    repeated: TokenWindow,
    /// Tokens of retries that a node rejected, or marked `WAS_STORED`. Their originals may still arrive too.
    pub(super) refused: TokenWindow,
    /// The guard tokens of accepted appends, on which later ones may depend.
    pub(super) followed: TokenWindow,
}

/// A bounded set of the most recent tokens.
#[derive(Debug, Default)]
pub(super) struct TokenWindow {
    newer: HashSet<u64>,
    older: HashSet<u64>,
}

impl TokenWindow {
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

    /// Records the token of an append that was added to the group.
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

/// Returns the position of the entity's event whose id contains the token, even if it is hidden.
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
    // An error also ends the search. The final check below hits it again and returns it.
    let ends = |position| position < retry_header.from || has_token(position).unwrap_or(true);
    match written.newest_wanted(entity, head, 0, ends)? {
        Some(found) if found.position >= retry_header.from => {
            has_token(found.position).map(|has: bool| has.then_some(found.position))
        }
        _ => Ok(None),
    }
}

/// Returns the event versions for a retried append that is stored at position `first`. An event
/// that the stored append does not contain gets 0, so that a client cannot discover the versions of
/// other entities by altering its retry.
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
            Ok(record.kept != KeptContent::RetainedRecord
                && *segment.string(record.entity)? != *event.entity)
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
