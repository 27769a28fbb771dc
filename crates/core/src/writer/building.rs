//! Adds events to the open group, and to the index in memory.

use std::sync::Arc;

use parking_lot::RwLockWriteGuard;

use super::group::{Content, Savepoint};
use super::sequencer::Sequencer;
use crate::chain::{Digestible, GENESIS, MetadataKind, content_hash};
use crate::error::Result;
use crate::event::NewEvent;

use crate::index::{EventKeys, NameNumbers, Tail};
use crate::limits::FRAME_MAX_BYTES;
use crate::log::made_at_ms;

/// The number of events to index before unlocking the tail, so that readers are not starved.
const INDEXED_AT_ONCE: usize = 256;
/// One in so many of those unlocks hands the tail over to sleeping readers, which wake too slowly to
/// take it themselves. Handing it over every time would slow the writer down.
const FAIR_UNLOCK_INTERVAL: usize = 8;

impl Sequencer {
    /// Whether the group fits into one frame and into the rest of the segment.
    pub(super) fn fits(&self) -> bool {
        let room = self.appender.size.saturating_sub(self.appender.seal_len() + self.group.offset);
        self.group.length() <= room.min(FRAME_MAX_BYTES)
    }

    /// Makes sure that the disk has room for the group.
    pub(super) fn reserve(&mut self) -> Result<()> {
        self.appender.reserve(self.group.offset + self.group.length() + self.appender.seal_len())
    }

    /// Rolls the group back to a savepoint and removes its tombstone.
    pub(super) fn roll_back_group(&mut self, savepoint: Savepoint) {
        self.group.roll_back(savepoint, &mut self.dictionary, &mut self.heads);
        self.group.set_tombstone(Vec::new());
    }

    /// The tail in which the group's events are indexed.
    pub(super) fn group_tail(&self) -> &Arc<Tail> {
        self.trial.as_ref().map_or(self.appender.end.tail(), |trial| &trial.tail)
    }

    /// Adds an event to the group, and returns its version.
    pub(super) fn push(&mut self, event: &NewEvent<'_>, slot: u32, token: Option<u64>) -> u64 {
        let made_clock;
        let clock = if let Some(clock) = event.clock {
            clock
        } else {
            made_clock = self.times.clock().to_be_bytes();
            &made_clock[..]
        };
        let id = event.id.unwrap_or_else(|| self.make_id(token));
        // A generated id needs no index entry if it contains the recorded time, by which it can be
        // found.
        let given_id = event.id.is_some() || made_at_ms(&id) != Some(self.group.recorded_us / 1000);
        self.push_decided(event, slot, (clock, event.clock.is_none()), (id, given_id))
    }

    /// Adds an event whose clock and id are already assigned, and returns its version.
    #[inline]
    pub(super) fn push_decided(
        &mut self,
        event: &NewEvent<'_>,
        slot: u32,
        (clock, store_clock): (&[u8], bool),
        (id, given_id): ([u8; 16], bool),
    ) -> u64 {
        let whole = Digestible {
            entity: event.entity,
            version: self.heads.get(slot).next_version,
            fact: event.fact,
            scope: event.scope,
            clock,
            id,
            recorded_us: self.group.recorded_us,
            tags: &event.tags,
            content_type: event.content_type,
            metadata_kind: event.metadata_kind,
            metadata_hash: match event.metadata_kind {
                MetadataKind::None => GENESIS,
                _ => content_hash(event.metadata),
            },
            payload_hash: GENESIS,
        };
        let content =
            Content { given_id, store_clock, metadata: event.metadata, payload: event.payload };
        let (heads, dictionary) = (&mut self.heads, &mut self.dictionary);
        self.group.push(
            &whole,
            &content,
            slot,
            heads,
            dictionary,
            &self.appender.end.segment().checksum,
        );
        whole.version
    }

    /// Adds the group's unindexed events to the tail. Their offsets are set later, when the frame
    /// is finished.
    pub(super) fn index_group(&mut self) {
        let (heads, dictionary, group) = (&mut self.heads, &mut self.dictionary, &self.group);
        let segment = self.appender.end.segment();
        let (index, tail) = match &self.trial {
            Some(trial) => (&trial.tail, trial.key),
            None => (self.appender.end.tail(), self.appender.end.tail().base()),
        };
        let mut events = group.events(group.indexed).zip(group.base + group.indexed as u64..);
        let listeners = self.shared.listeners.all();
        let listeners = if self.trial.is_some() { &[][..] } else { &listeners[..] };
        let (mut more, mut unlocks) = (true, 0);
        while more {
            let mut entries = index.adding();
            more = false;
            for ((planned, record), position) in events.by_ref().take(INDEXED_AT_ONCE) {
                more = true;
                let tags = group.tags(planned, record.tag_count).iter();
                let tags: Vec<&str> = tags.map(|number| dictionary.text(*number)).collect();
                let keys = EventKeys {
                    entity: heads.entity(planned.slot),
                    fact: dictionary.text(planned.fact),
                    scope: dictionary.text(planned.scope),
                    clock: record.clock,
                    tags: &tags,
                    id: record.given_id.then_some(*record.id),
                    version: record.version,
                    previous: (record.back > 0).then(|| position - record.back),
                    store_clock: record.store_clock,
                    is_removed: false,
                };
                let known = NameNumbers {
                    entity: heads.indexed(planned.slot, tail),
                    fact: dictionary.fact_of(planned.fact, tail),
                    scope: dictionary.scope_of(planned.scope, tail),
                };
                let numbers = entries.add(segment, &keys, known, 0);
                for listener in listeners {
                    listener.waiting_followers.compare(position, &keys);
                }
                if known.fact.is_none() || known.scope.is_none() {
                    let fact = (planned.fact, numbers.fact);
                    dictionary.set_tail_numbers(tail, fact, (planned.scope, numbers.scope));
                }
                if known.entity.is_none() {
                    heads.set_indexed(planned.slot, tail, numbers.entity);
                }
            }
            unlocks += 1;
            if unlocks % FAIR_UNLOCK_INTERVAL == 0 {
                RwLockWriteGuard::unlock_fair(entries);
            }
        }
        drop(events);
        self.group.indexed = self.group.count() as usize;
    }

    fn make_id(&mut self, token: Option<u64>) -> [u8; 16] {
        let host = &self.shared.host;
        self.times.id(token, || {
            let mut seed = [0; 16];
            host.random(&mut seed);
            u128::from_le_bytes(seed)
        })
    }
}
