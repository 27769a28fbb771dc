//! Validates an append and adds it to the group. The checks come in this order: ids, a refusal, the
//! revision of the declaration, expected versions, the guard, conditions, the highest position. `Append::decode` has
//! checked the arguments and their limits.
//! Any verdict takes effect only when everything that it depends on is released.

use smallvec::SmallVec;

use super::deduplication::{WAS_STORED, find_by_token, versions_of_repeated};
use super::heads::WriterHead;
use super::sequencer::{Sequencer, Verdict};
use crate::chain::MetadataKind;
use crate::error::{Argument, Error, Expected, JournalFault, Result};
use crate::filter::{Coordinates, Filter, Pattern};
use crate::format::tombstone::Tombstone;
use crate::index::{ANY_ENTITY, EntityHead};
use crate::json::is_json;
use crate::limits::{FRAME_MAX_BYTES, POSITION_MAX};
use crate::log::{StoredAppend, View, made_at_ms};
use crate::outcome::Receipt;
use crate::query::first_match;
use crate::submission::Append;

/// A group accepts no further append beyond this size, which bounds the latency of its first
/// callers.
const GROUP_BYTES: u64 = 4 << 20;

/// Conditions that name at most this many entities are checked against the cached heads.
const FEW_ENTITIES: usize = 16;

impl Sequencer {
    /// Validates one append and its optional tombstone. The group is unchanged unless the verdict
    /// is `Accepted`.
    ///
    /// The verdict depends only on the log and the append, so every node would reach the same one.
    /// An append that follows another also fails if this writer has not just accepted that one.
    pub(super) fn validate(
        &mut self,
        append: &Append<'_>,
        tombstone: Option<&Tombstone>,
    ) -> Result<Verdict> {
        if let Some(error) = self.shared.refuses_writes() {
            return Err(error);
        }
        self.shared.check_fence()?;
        if tombstone.is_some() && !self.group.is_empty() {
            return Ok(Verdict::CommitFirst);
        }
        let given_ids = append.events.first().is_some_and(|event| event.id.is_some());
        let needs_search = !append.unless.is_empty()
            && !append.is_refused
            && !self.conditions_hold_by_heads(append)?;
        if given_ids || needs_search {
            self.index_group();
        }
        let view = self.sequenced_view();
        let found = match (given_ids, append.once) {
            (false, _) => self.find_sent_before(append, &view)?,
            (true, true) => self.find_first(append, &view)?,
            (true, false) => self.find_duplicate(append, &view)?,
        };
        match found {
            IdSearch::New => {}
            IdSearch::Duplicate(receipt) => return Ok(Verdict::NothingToWrite(receipt)),
            IdSearch::InGroup => return Ok(Verdict::CommitFirst),
        }
        if append.is_refused {
            return Err(Error::Refused);
        }
        if append.outdated_by.is_some_and(|first| self.shared.declaration_revision() >= first.get())
        {
            return Err(Error::DeclarationChanged);
        }
        let slots = self.check_expected(append, &view)?;
        self.check_guard(append, &view)?;
        if needs_search {
            self.index_values(append, &view);
            self.check_conditions(append, &view)?;
        }
        if append.events.is_empty() && tombstone.is_none() {
            return Ok(Verdict::NothingToWrite(receipt(append, 0, Vec::new(), false)));
        }
        let next = view.end() + append.events.len() as u64;
        if next > POSITION_MAX {
            return Err(Error::LimitExceeded {
                argument: Argument::Position,
                unit: "events",
                limit: POSITION_MAX,
                actual: next,
            });
        }
        if let Some(tombstone) = tombstone {
            self.group.set_tombstone(tombstone.encode());
        }
        self.add_to_group(append, &slots)
    }

    /// Adds the open group to the declared indexes that serve an append's conditions. Otherwise each
    /// condition would have to check every event of the group.
    fn index_values(&self, append: &Append<'_>, view: &View) {
        let Some(indexes) = view.declared() else { return };
        let filters = append.unless.iter().flat_map(|condition| &condition.filters);
        for definition in filters.flat_map(|filter| indexes.serving(filter)) {
            self.group_tail().index_unwritten(definition, self.group.base, |skipped| {
                let events = self.group.events(skipped);
                events.map(|(planned, record)| (self.dictionary.text(planned.fact), record))
            });
        }
    }

    /// The log with every event that was sequenced so far, also those that no reader sees yet.
    pub(super) fn sequenced_view(&mut self) -> View {
        let layout = self.shared.layout();
        let layout = match &mut self.trial {
            Some(trial) => trial.layout(layout),
            None => layout,
        };
        View::new(layout, self.group.base + self.group.count(), false)
    }

    /// Whether the open group may have an event with this id. Its records cannot be read back, so a
    /// possible hit is validated after the group is written.
    fn may_be_in_group(&self, entity: &str, id: &[u8; 16]) -> bool {
        let (group, tail) = (&self.group, self.group_tail());
        let locals = if group.is_empty() { Vec::new() } else { tail.with_id(entity, id) };
        locals.iter().any(|local| tail.base() + u64::from(*local) >= group.base)
    }

    /// Searches for the append with the same idempotency key as this one, by its first id.
    fn find_first(&self, append: &Append<'_>, view: &View) -> Result<IdSearch> {
        let own = append.events.first().and_then(|event| event.id).unwrap_or_default();
        let written = view.cut(self.group.base);
        for id in std::iter::once(&own).chain(&append.other_first_ids) {
            if self.may_be_in_group(ANY_ENTITY, id) {
                return Ok(IdSearch::InGroup);
            }
            if let Some(stored) = written.appended(id)? {
                return Ok(IdSearch::Duplicate(stored.receipt()));
            }
        }
        Ok(IdSearch::New)
    }

    /// Searches for an earlier delivery of an append without ids that an RPC client has retried.
    /// The application appended only once, so the receipt is not marked as a duplicate.
    fn find_sent_before(&self, append: &Append<'_>, view: &View) -> Result<IdSearch> {
        // On a node, always search: another node may have stored the retry.
        let is_node = self.shared.options.is_node;
        let retry_header = append
            .retry_header
            .filter(|retry_header| is_node || self.tokens.may_be_stored(*retry_header));
        let Some((retry_header, event)) = retry_header.zip(append.events.first()) else {
            return Ok(IdSearch::New);
        };
        if self.tokens.is_in_group(retry_header) {
            return Ok(IdSearch::InGroup);
        }
        let written = view.cut(self.group.base);
        let Some(first) = find_by_token(&written, event.entity, retry_header)? else {
            if self.tokens.refused.has(retry_header.token | WAS_STORED) {
                let reason = "this append was already stored, and has since been purged".to_owned();
                return Err(Error::Journal { fault: JournalFault::Away, reason });
            }
            return Ok(IdSearch::New);
        };
        let versions = versions_of_repeated(&written, first, append)?;
        Ok(IdSearch::Duplicate(receipt(append, first, versions, false)))
    }

    /// Searches for an earlier append with the same ids. Fails if its facts or payloads differ.
    fn find_duplicate(&mut self, append: &Append<'_>, view: &View) -> Result<IdSearch> {
        let written = view.cut(self.group.base);
        let mut found = Vec::with_capacity(append.events.len());
        for event in &append.events {
            let id = event.id.unwrap_or_default();
            if self.may_be_in_group(event.entity, &id) {
                return Ok(IdSearch::InGroup);
            }
            found.push(written.find_id(event.entity, &id)?);
        }
        self.find_made_ids(append, &written, &mut found)?;
        let Some(known) = found.iter().position(Option::is_some) else {
            return Ok(IdSearch::New);
        };
        let is_deleted = |position| written.hides(position);
        let first = found.first().copied().flatten();
        let in_order = |first: u64| {
            found.iter().enumerate().all(|(i, position)| *position == Some(first + i as u64))
        };
        let Some(first) = first.filter(|first| in_order(*first)) else {
            let event = append.events.get(known);
            return Err(Error::IdConflict {
                entity: event.map_or_default(|event| event.entity.to_owned()),
                id: event.and_then(|event| event.id).unwrap_or_default(),
                index: known as u32,
                stored: found.iter().map(Option::is_some).collect(),
                deleted: found.iter().map(|found| found.is_some_and(is_deleted)).collect(),
            });
        };
        let versions = (first..first + found.len() as u64)
            .map(|position| written.version_with_id(position))
            .collect::<Result<Vec<u64>>>()?;
        for ((index, event), position) in (0..).zip(&append.events).zip(first..) {
            let Some(field) = written.difference(position, event)? else { continue };
            let entities = append.events.iter().map(|event| event.entity.to_owned());
            return Err(Error::IdReused {
                id: event.id.unwrap_or_default(),
                index,
                field,
                position: first,
                events: entities.zip(versions).collect(),
                deleted: found.iter().map(|found| found.is_some_and(is_deleted)).collect(),
            });
        }
        let deleted = found.iter().flatten().any(|position| is_deleted(*position));
        Ok(IdSearch::Duplicate(Receipt { deleted, ..receipt(append, first, versions, true) }))
    }

    /// Looks for the remaining ids among those that the store generated. The open group need not be
    /// searched, because no caller can know its generated ids yet.
    fn find_made_ids(
        &mut self,
        append: &Append<'_>,
        written: &View,
        found: &mut [Option<u64>],
    ) -> Result<()> {
        let time_of = |id: Option<[u8; 16]>| id.as_ref().and_then(made_at_ms);
        if append.events.iter().all(|event| time_of(event.id).is_none()) {
            return Ok(());
        }
        let entities = append.events.iter().map(|event| event.entity);
        let slots = self.heads.slots(entities, written)?;
        for ((event, slot), found) in append.events.iter().zip(slots).zip(found) {
            if let (None, Some(id), Some(ms)) = (&found, event.id, time_of(event.id))
                && self.heads.get(slot).made_ids_end > self.times.first_recorded_in(ms)
            {
                *found = written.find_made_id(event.entity, &id)?;
            }
        }
        Ok(())
    }

    /// Checks all expected versions, and returns the slot of each event's entity.
    fn check_expected(&mut self, append: &Append<'_>, view: &View) -> Result<Vec<u32>> {
        // The heads have the group's own events already, so the index is only asked for earlier
        // ones.
        let written = view.cut(self.appender.end.next_position());
        let named = append.expected_by_entity.iter();
        let named_slots = self.heads.slots(named.clone().map(|(entity, _)| *entity), &written)?;
        for ((entity, expected), slot) in named.zip(named_slots) {
            self.check_version(&written, entity, slot, *expected, 0, None)?;
        }
        let entities = append.events.iter().map(|event| event.entity);
        let slots = self.heads.slots(entities, &written)?;
        if let (Some(event), Some(expected)) = (append.events.first(), append.expected) {
            self.check_version(
                &written,
                event.entity,
                slots.first().copied().unwrap_or(0),
                expected,
                0,
                None,
            )?;
        }
        if append.events.iter().any(|event| event.expected.is_some()) {
            self.heads.start_counting();
            for (index, (event, slot)) in append.events.iter().zip(&slots).enumerate() {
                let added = self.heads.count(*slot);
                if let Some(expected) = event.expected {
                    let index = Some(index as u32);
                    self.check_version(&written, event.entity, *slot, expected, added, index)?;
                }
            }
        }
        Ok(slots)
    }

    fn check_version(
        &self,
        written: &View,
        entity: &str,
        slot: u32,
        expected: Expected,
        added: u64,
        index: Option<u32>,
    ) -> Result<()> {
        let head = self.heads.get(slot);
        let fail = |expected, actual| {
            Err(Error::WrongExpectedVersion { entity: entity.to_owned(), expected, actual, index })
        };
        let visible = head.next_visible_after(added).checked_sub(1);
        match (expected, head.satisfies(expected, added)) {
            // A name that was claimed stays taken when its events expire.
            (Expected::New, true) => match newest_expired(written, entity, head, 0)? {
                None => Ok(()),
                expired => fail(Expected::New, expired),
            },
            (Expected::New, false) => fail(Expected::None, visible),
            (_, true) => Ok(()),
            // A snapshot may still include the expired event, and a caller who loaded it must be
            // able to append.
            (Expected::Version(version), false)
                if added == 0
                    && newest_expired(written, entity, head, version)? == Some(version) =>
            {
                Ok(())
            }
            (_, false) => fail(expected, visible),
        }
    }

    /// Whether the cached heads prove that all conditions hold: every filter names exact entities,
    /// and none of them has an event after the condition's position. This avoids an index search,
    /// which takes longer than the rest of the append.
    fn conditions_hold_by_heads(&mut self, append: &Append<'_>) -> Result<bool> {
        let end = self.group.base + self.group.count();
        let mut named = SmallVec::<(&str, u64), FEW_ENTITIES>::new();
        for condition in &append.unless {
            let from = condition.after.map_or(0, |after| after + 1);
            if from > end || condition.filters.is_empty() {
                return Ok(false);
            }
            for filter in &condition.filters {
                let Some(patterns) = &filter.entity else { return Ok(false) };
                for pattern in patterns {
                    match pattern {
                        Pattern::Exact(name) if named.len() < FEW_ENTITIES => {
                            named.push((name, from));
                        }
                        _ => return Ok(false),
                    }
                }
            }
        }
        let written = View::new(self.shared.layout(), self.group.base, false);
        let slots = self.heads.slots(named.iter().map(|(name, _)| *name), &written)?;
        let heads = slots.iter().map(|slot| self.heads.get(*slot));
        Ok(heads
            .zip(&named)
            .all(|(head, (_, from))| head.next_version == 0 || head.position < *from))
    }

    /// Fails if an event after a condition's position matches it.
    fn check_conditions(&self, append: &Append<'_>, view: &View) -> Result<()> {
        for (index, condition) in append.unless.iter().enumerate() {
            if let Some(position) = condition.after.filter(|after| *after >= view.end()) {
                // The position comes from another log, or this log has lost its end. The condition
                // would be meaningless.
                let (head, condition) = (view.end().checked_sub(1), Some(index as u32));
                return Err(Error::PositionAhead { position, head, condition });
            }
            let from = condition.after.map_or(0, |after| after + 1);
            let filters = &condition.filters;
            let in_group = |position| self.matches_in_group(position, filters);
            if let Some(position) =
                first_match(view, filters, from, self.shared.watermark(), in_group)?
            {
                return Err(Error::ConditionFailed { position, index: index as u32 });
            }
        }
        Ok(())
    }

    /// Whether an event of the open group matches any of the filters; `None` if the group does not
    /// have the position.
    fn matches_in_group(&self, position: u64, filters: &[Filter]) -> Option<bool> {
        let (group, dictionary) = (&self.group, &self.dictionary);
        let nth = position.checked_sub(group.base)?;
        let (planned, record) = group.events(nth as usize).next()?;
        let tags = group.tags(planned, record.tag_count).iter();
        let tags: Vec<&str> = tags.map(|number| dictionary.text(*number)).collect();
        let is_json = is_json(dictionary.text(planned.content_type));
        let event = Coordinates {
            entity: self.heads.entity(planned.slot),
            fact: dictionary.text(planned.fact),
            scope: dictionary.text(planned.scope),
            clock: record.clock,
            id: record.id,
            tags: &tags,
            payload: is_json.then_some(record.payload),
            metadata: (record.metadata_kind == MetadataKind::Json).then_some(record.metadata),
        };
        Some(filters.iter().any(|filter| filter.matches(&event)))
    }

    /// Adds the append to the group, if there is room.
    fn add_to_group(&mut self, append: &Append<'_>, slots: &[u32]) -> Result<Verdict> {
        let savepoint = self.group.savepoint(&self.dictionary);
        let times = self.times.clone();
        let mut versions = Vec::with_capacity(append.events.len());
        let mut id_token = append.retry_header.map(|retry_header| retry_header.token);
        for (event, slot) in append.events.iter().zip(slots) {
            versions.push(self.push(event, *slot, id_token.take()));
        }
        self.group.end_append();
        let is_taken = self.fits() && (savepoint.is_first() || self.group.length() <= GROUP_BYTES);
        let reserved = if is_taken { self.reserve() } else { Ok(()) };
        if is_taken && reserved.is_ok() {
            let first = self.group.base + self.group.count() - versions.len() as u64;
            let recorded_ahead_s = self.times.ahead_s();
            if let Some(retry_header) = append.retry_header {
                self.tokens.add(retry_header);
            }
            if let Some(token) = append.guard.as_ref().and_then(|guard| guard.token) {
                self.tokens.followed.add(token);
            }
            let receipt = receipt(append, first, versions, false);
            return Ok(Verdict::Accepted(Receipt { recorded_ahead_s, ..receipt }));
        }
        let (length, bound) = (self.group.length(), self.group.bound(append.events.iter()));
        self.roll_back_group(savepoint);
        self.times = times;
        reserved?;
        Ok(if !savepoint.is_first() {
            Verdict::CommitFirst
        } else if length > FRAME_MAX_BYTES {
            Verdict::TooLong(length)
        } else {
            Verdict::NeedsSegment(bound.min(FRAME_MAX_BYTES))
        })
    }
}

/// The version of an entity's newest event that was not deleted, if that event has expired and its
/// version is at least `first_version`.
fn newest_expired(
    written: &View,
    entity: &str,
    head: WriterHead,
    first_version: u64,
) -> Result<Option<u64>> {
    let tombstones = written.tombstones();
    if tombstones.expired.is_empty() || head.next_visible == head.next_version {
        return Ok(None);
    }
    let newest = EntityHead { version: head.next_version - 1, position: head.position, link: None };
    let is_kept = |position| !written.hides(position) || tombstones.is_expired(position);
    let newest = written.newest_wanted(entity, newest, first_version, is_kept)?;
    Ok(newest.map(|newest| newest.version).filter(|version| *version >= head.next_visible))
}

/// The result of searching for an append's ids.
enum IdSearch {
    /// None of them is stored.
    New,
    /// All of them are stored, in this order.
    Duplicate(Receipt),
    /// The open group may have one, so it has to be committed first.
    InGroup,
}

impl StoredAppend {
    /// The receipt of an append that is stored already.
    fn receipt(&self) -> Receipt {
        let entities = self.events.iter().map(|(entity, _)| entity.as_str());
        let versions = self.events.iter().map(|(_, version)| *version).collect();
        let receipt = receipt_of(entities, self.position, versions, true);
        Receipt { deleted: self.deleted, ..receipt }
    }
}

fn receipt(append: &Append<'_>, first: u64, versions: Vec<u64>, duplicate: bool) -> Receipt {
    let entities = append.events.iter().map(|event| event.entity);
    receipt_of(entities, first, versions, duplicate)
}

fn receipt_of<'a>(
    mut entities: impl Iterator<Item = &'a str>,
    first: u64,
    versions: Vec<u64>,
    duplicate: bool,
) -> Receipt {
    let count = versions.len() as u64;
    let ends = versions.first().copied().zip(versions.last().copied());
    let entity = entities.next();
    // The names of entities that compaction removed are empty, so they cannot be compared.
    let several = entity == Some("") || entities.any(|other| Some(other) != entity);
    Receipt {
        positions: count.checked_sub(1).map(|others| (first, first + others)),
        versions: ends,
        count: count as u32,
        duplicate,
        deleted: false,
        each_version: if several { versions } else { Vec::new() },
        recorded_ahead_s: 0,
    }
}
