//! The store's calls for deletion, redaction and retention. Their tombstones hide events from every
//! reader, in this and other processes.

use super::Store;
use crate::change::{FencingToken, Precondition};
use crate::deletion::{self, AtRisk, CancelCheck, EventRef, Expiry, Retention, StateNeeds};
use crate::error::{Argument, Error, Result};
use crate::filter::Filter;
use crate::format::state::StateKind;
use crate::format::tombstone::{Field, Removal, Tombstone};
use crate::host::random_uuid;
use crate::query::{Read, ReadSpec, Subject, may_match};
use crate::raw::nothing;
use crate::replication::Node;
use crate::state::snapshots_of;

/// The result of a deletion or an undelete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deleted {
    /// The deletion's id.
    pub id: [u8; 16],
    /// Number of events that were newly hidden or restored.
    pub events: u64,
    /// Number of entities that these events belong to.
    pub entities: u64,
    /// Entities whose snapshots may have been all that remained of their expired events.
    pub at_risk: Vec<AtRisk>,
}

impl Store {
    /// Deletes or redacts the events of `read`, which must not have started. The packed `append`,
    /// which may be empty, is part of the same commit. The commit is synced before this returns.
    ///
    /// Events that are already hidden are included, so that they stay hidden if the earlier
    /// deletion is undone.
    pub fn delete(&self, read: &Read, removal: &Removal, append: Vec<u8>) -> Result<Deleted> {
        self.delete_as(random_uuid(&*self.raw.shared.host), read, removal, append, &[])
    }

    /// Like [`Store::delete`], with an id that the caller has made, so that it can ask with
    /// [`Store::decision`] whether the removal was stored. A node fails with [`Error::Outdated`] if a fencing
    /// token is outdated when the command is proposed.
    pub fn delete_as(
        &self,
        id: [u8; 16],
        read: &Read,
        removal: &Removal,
        append: Vec<u8>,
        fencing_tokens: &[FencingToken],
    ) -> Result<Deleted> {
        let _one_at_a_time = self.raw.lock_deletions();
        let subject = Some(read.subject());
        let cancel_check = || read.check_cancelled();
        let (receipt, deleted) = loop {
            let precondition = Precondition { changes: None, ..self.raw.precondition() };
            let tombstone = Tombstone { id, ..self.removal_of(read, removal)? };
            let deleted = self.deleted(&tombstone, false, subject, &cancel_check)?;
            if tombstone.positions.is_empty() {
                return self.append_packed(append).map(|_| deleted);
            }
            match self.raw.commit(&append, &tombstone, precondition, fencing_tokens) {
                Err(Error::Outdated) => self.check_fencing_tokens(fencing_tokens)?,
                receipt => break (receipt?, deleted),
            }
        };
        let repeated = receipt.positions.filter(|_| receipt.duplicate);
        let Some((first, _)) = repeated else { return Ok(deleted) };
        let earlier = self.raw.with_view(|view| deletion::deletion_with(view, first))?;
        let Some(earlier) = earlier else {
            return Err(Error::invalid(
                Argument::DeletionAppend,
                "has the ids of events that are stored already, but not as part of a deletion: use new ids",
            ));
        };
        self.deleted(&earlier, true, subject, &cancel_check)
    }

    /// Returns the result of the removal `id`, or of its undo, if that was committed. Waits for a
    /// deletion in progress.
    pub fn decision(&self, id: [u8; 16], is_undone: bool) -> Result<Option<Deleted>> {
        let _one_at_a_time = self.raw.lock_deletions();
        let found = self.raw.with_view(|view| {
            let addresses: Vec<_> = view.tombstones().decisions().collect();
            for address in addresses.into_iter().rev() {
                let (_, block) = view.tombstone_at(address)?;
                if block.id == id && block.is_undone == is_undone {
                    return Ok(Some(block));
                }
            }
            Ok(None)
        })?;
        found.map(|block| self.deleted(&block, true, None, &|| Ok(()))).transpose()
    }

    /// The fields by which a redaction names these tags.
    pub fn tag_fields(&self, tags: &[String]) -> Vec<Field> {
        let view = self.raw.shared.view();
        tags.iter().map(|tag| Field::Tag(view.name_hash(tag))).collect()
    }

    /// Reports what [`Store::delete`] would remove.
    pub fn would_delete(&self, read: &Read, removal: &Removal) -> Result<Deleted> {
        let tombstone = self.removal_of(read, removal)?;
        self.deleted(&tombstone, false, Some(read.subject()), &|| read.check_cancelled())
    }

    /// Reports for each query whether [`Store::delete`] would change events that it may match.
    pub fn would_change(
        &self,
        read: &Read,
        removal: &Removal,
        queries: &[ReadSpec],
    ) -> Result<Vec<bool>> {
        self.changes(&self.removal_of(read, removal)?, queries)
    }

    /// Reports what [`Store::undelete`] would restore.
    pub fn would_undelete(&self, id: [u8; 16]) -> Result<Deleted> {
        self.deleted(&self.undoing(id)?, false, None, &|| Ok(()))
    }

    /// Reports for each query whether [`Store::undelete`] would restore events that it may match.
    pub fn would_restore(&self, id: [u8; 16], queries: &[ReadSpec]) -> Result<Vec<bool>> {
        self.changes(&self.undoing(id)?, queries)
    }

    fn undoing(&self, id: [u8; 16]) -> Result<Tombstone> {
        let finals = self.own_node()?.map_or(Ok(0), Node::final_count)?;
        self.raw.with_view(|view| deletion::undo(view, id, finals, &|| Ok(())))
    }

    fn changes(&self, decision: &Tombstone, queries: &[ReadSpec]) -> Result<Vec<bool>> {
        self.raw.with_view(|view| {
            let changed = deletion::changed_by(view, &view.tombstones().with(decision), decision);
            let is_changed = |query: &ReadSpec| {
                let Subject::Query(filters) = &query.subject else { return Ok(true) };
                Ok(!may_match(view, filters, &changed, &query.positions())?.is_empty())
            };
            queries.iter().map(is_changed).collect()
        })
    }

    /// Undoes a removal. Events that another removal covers stay removed.
    pub fn undelete(&self, id: [u8; 16]) -> Result<Deleted> {
        self.undelete_if(id, &[])
    }

    /// Like [`Store::undelete`], with fencing tokens as for [`Store::delete_as`].
    pub fn undelete_if(&self, id: [u8; 16], fencing_tokens: &[FencingToken]) -> Result<Deleted> {
        let _one_at_a_time = self.raw.lock_deletions();
        loop {
            let precondition = self.raw.precondition();
            let tombstone = self.undoing(id)?;
            let undone = self.deleted(&tombstone, false, None, &|| Ok(()))?;
            match self.raw.commit(&nothing(), &tombstone, precondition, fencing_tokens) {
                Err(Error::Outdated) => self.check_fencing_tokens(fencing_tokens)?,
                result => return result.map(|_| undone),
            }
        }
    }

    /// Fails if a fencing token is outdated, because a retry could not succeed.
    fn check_fencing_tokens(&self, fencing_tokens: &[FencingToken]) -> Result<()> {
        self.node()?.check_all(fencing_tokens, &[])
    }

    /// The number of deletes, redactions and undeletes so far. Expiry does not count. Derived state
    /// stores this epoch to detect later deletions. In a read-only store it is as of the last read.
    pub fn deletion_epoch(&self) -> u64 {
        self.raw.deletion_epoch()
    }

    /// Identifies a deletion epoch, whose number is reached again after a restore. `None` if the
    /// store has not reached it.
    pub fn epoch_hash(&self, epoch: u64) -> Option<u32> {
        self.raw.shared.layout().tombstones.epoch_hash(epoch as usize)
    }

    /// Whether deletions or redactions have changed the result of `read` since the deletion epoch
    /// `since`. The read must not have started. Events that its filters might match are included.
    pub fn is_changed_since(&self, read: &Read, since: u64) -> Result<bool> {
        self.is_changed_among(read, None, since, false)
    }

    /// Like [`Store::is_changed_since`]. When reading one entity, `facts` limits the check to
    /// events that may have one of these facts. With `counts_undone`, a deletion that has been undone
    /// counts too, which matters to a caller that may have read the events while they were hidden.
    pub fn is_changed_among(
        &self,
        read: &Read,
        facts: Option<&[String]>,
        since: u64,
        counts_undone: bool,
    ) -> Result<bool> {
        if self.raw.with_view(|view| Ok(view.tombstones().decision_count() as u64))? == since {
            return Ok(false);
        }
        let own = match read.subject() {
            Subject::Stream(_) => Some(read.positions()?),
            _ => None,
        };
        self.raw.with_view(|view| {
            let mut touched = self.touched.lock();
            let Some(touched) = touched.since(view, since as usize)? else { return Ok(true) };
            let events = match (&own, read.subject()) {
                (Some(own), _) if facts.is_some() => {
                    let about = [Filter {
                        fact: facts.map(|facts| facts.iter().map(Into::into).collect()),
                        ..Filter::default()
                    }];
                    may_match(view, &about, &touched.common(own), &(0..u64::MAX))?
                }
                (Some(own), _) => touched.common(own),
                (None, Subject::Query(filters)) => {
                    may_match(view, filters, touched, &read.spec().positions())?
                }
                _ => return Ok(true),
            };
            Ok(!events.is_empty()
                && deletion::is_changed_since(view, since, &events, counts_undone)?)
        })
    }

    /// Starts a run of a retention rule over the events that match any of `filters`.
    pub fn expiry(&self, filters: Vec<Filter>, rule: Retention) -> Result<Expiry> {
        Expiry::new(&self.raw, &self.state, filters, rule)
    }

    /// The newest version of an entity, later than the version `after` and before the position `end`, that
    /// only a retention rule hides.
    pub fn newest_expired(
        &self,
        entity: &str,
        after: Option<u64>,
        end: u64,
    ) -> Result<Option<u64>> {
        self.raw.with_view(|view| {
            let view = view.cut(end);
            let tombstones = view.tombstones();
            let Some(head) = view.head_of(entity)? else { return Ok(None) };
            let first = after.map_or(0, |after| after + 1);
            let found = view.newest_wanted(entity, head, first, |at| tombstones.is_expired(at))?;
            Ok(found.map(|head| head.version))
        })
    }

    /// Like [`Store::newest_expired`], for events that a state of the entity needs.
    pub fn newest_needed(
        &self,
        entity: &str,
        after: Option<u64>,
        end: u64,
        needs: &StateNeeds,
    ) -> Result<Option<u64>> {
        let first = after.map_or(0, |after| after + 1);
        self.raw.with_view(|view| deletion::newest_needed(view, entity, (first, end), needs))
    }

    /// Whether expired events within the query's positions may match it. A purged event can only be
    /// ruled out by its entity.
    pub fn may_have_expired(&self, query: &ReadSpec) -> Result<bool> {
        let Subject::Query(filters) = &query.subject else { return Ok(false) };
        self.raw.with_view(|view| {
            let expired = &view.tombstones().expired;
            Ok(!may_match(view, filters, expired, &query.positions())?.is_empty())
        })
    }

    /// The newest event that was lost with damage and that a query matches, within its positions.
    pub fn newest_lost(&self, query: &ReadSpec) -> Result<Option<EventRef>> {
        let Subject::Query(filters) = &query.subject else { return Ok(None) };
        self.raw.with_view(|view| deletion::newest_lost(view, filters, &query.positions()))
    }

    /// Number of events that repairs have replaced by stubs.
    pub fn stubs(&self) -> u64 {
        self.raw.stubs()
    }

    /// Whether an older release expired events under this rule name. Such tombstones do not record
    /// the rule's facts.
    pub fn has_expired_by(&self, rule: &str) -> bool {
        self.raw.shared.layout().tombstones.expired_by().any(|(known, _)| known == rule)
    }

    /// Number of commits in which retention rules have hidden events.
    pub fn expiries(&self) -> usize {
        self.raw.expiries()
    }

    /// How many of those commits may have taken events from consumers without a note.
    pub fn unannounced_expiries(&self) -> usize {
        self.raw.shared.layout().tombstones.unannounced_expiries
    }

    /// Whether retention rules have hidden any event, or one is lost.
    pub fn has_expired(&self) -> bool {
        !self.raw.shared.layout().tombstones.expired.is_empty()
    }

    /// Builds the result of a decision. `is_stored` says whether it is already committed.
    fn deleted(
        &self,
        decision: &Tombstone,
        is_stored: bool,
        subject: Option<&Subject>,
        cancel_check: CancelCheck<'_>,
    ) -> Result<Deleted> {
        let Tombstone { id, events, entities, .. } = *decision;
        let mut deleted = Deleted { id, events, entities, at_risk: Vec::new() };
        let may_have = |prefix: &str| self.state().may_have(StateKind::Snapshot, prefix);
        if !self.has_expired() || !may_have("")? {
            return Ok(deleted);
        }
        let found = self.raw.with_view(|view| {
            if is_stored {
                let changed = &decision.positions;
                return deletion::at_risk(view, view.tombstones(), changed, subject, cancel_check);
            }
            let after = view.tombstones().with(decision);
            let changed = deletion::changed_by(view, &after, decision);
            deletion::at_risk(view, &after, &changed, subject, cancel_check)
        })?;
        for one in found {
            if may_have(&snapshots_of(&one.entity))? {
                deleted.at_risk.push(one);
            }
        }
        Ok(deleted)
    }

    fn removal_of(&self, read: &Read, removal: &Removal) -> Result<Tombstone> {
        deletion::refuse_everything(read.subject())?;
        let (positions, cancel_check) = (read.positions()?, || read.check_cancelled());
        let id = random_uuid(&*self.raw.shared.host);
        self.raw.with_view(|view| {
            deletion::remove(
                view,
                read.subject(),
                id,
                removal.clone(),
                positions.clone(),
                &cancel_check,
            )
        })
    }
}
