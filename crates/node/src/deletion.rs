//! Deletion, redaction and retention.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use napi::Env;
use napi::Result;
use napi::bindgen_prelude::Uint8Array;
use napi_derive::napi;
use parking_lot::Mutex;
use serde_json::json;
use tetralog_core::{
    Age, Argument, AtRisk, Deleted, Error, EventRef, Expiry, Field, NeededEvents, ReadSpec,
    Removal, Retention, StateNeeds, Store, Subject, format_uuid,
};

use crate::convert::to_js;
use crate::read::NativeRead;
use crate::revocable::Revocable;
use crate::state::{NativeFencingToken, fencing_tokens_of};
use crate::store::{NativeStore, to_u64};
use crate::work::{AsyncWork, Work, WriteTask, start_write};

fn deleted_json(deleted: &Deleted) -> String {
    let Deleted { id, events, entities, at_risk } = deleted;
    let at_risk: Vec<_> = at_risk
        .iter()
        .map(|AtRisk { entity, changed }| json!({ "entity": entity, "changed": Vec::from_iter(changed) }))
        .collect();
    json!({ "id": format_uuid(id), "events": events, "entities": entities, "atRisk": at_risk })
        .to_string()
}

fn newest_expired(
    store: &Store,
    entity: &str,
    (after, as_of): (f64, Option<f64>),
    needs: Option<&StateNeeds>,
) -> tetralog_core::Result<f64> {
    let after = (after >= 0.0).then(|| to_u64(after));
    let end = as_of.map_or(u64::MAX, |position| to_u64(position + 1.0));
    let version = match needs {
        Some(needs) => store.newest_needed(entity, after, end, needs)?,
        None => store.newest_expired(entity, after, end)?,
    };
    Ok(version.map_or(-1.0, |version| version as f64))
}

/// The members and tags that a redaction removes. If it names none, it removes the whole payload and metadata.
#[napi(object)]
pub struct NativeRedaction {
    pub members: Vec<String>,
    pub tags: Vec<String>,
    pub all_tags: bool,
    /// Whether the whole payload and metadata are removed beside the tags.
    pub content: bool,
}

fn removal_of(store: &Store, redaction: Option<NativeRedaction>) -> Removal {
    let Some(NativeRedaction { members, tags, all_tags, content }) = redaction else {
        return Removal::Delete;
    };
    let tags = if all_tags { vec![Field::AllTags] } else { store.tag_fields(&tags) };
    let content = (content && !tags.is_empty()).then_some(Field::Content);
    Removal::Redact(members.into_iter().map(Field::at).chain(content).chain(tags).collect())
}

/// Describes a fold's state, so that the engine can decide which expired events it depends on.
#[napi(object)]
pub struct NativeNeeds {
    /// The facts that the fold handles. Absent means all.
    #[napi(ts_type = "readonly string[] | undefined")]
    pub facts: Option<Vec<String>>,
    /// Rules that an older release applied, and that are known to have hidden nothing that this state needs.
    pub unrelated: Vec<String>,
}

impl From<NativeNeeds> for StateNeeds {
    fn from(NativeNeeds { facts, unrelated }: NativeNeeds) -> Self {
        Self { facts, unrelated }
    }
}

/// The events from which an entity's state would be rebuilt.
#[napi(object)]
pub struct NativeNeededEvents {
    pub entity: String,
    /// The version before the first event.
    pub after: f64,
    /// The version of the last event.
    pub last: f64,
    pub needs: NativeNeeds,
}

impl From<NativeNeededEvents> for NeededEvents {
    fn from(NativeNeededEvents { entity, after, last, needs }: NativeNeededEvents) -> Self {
        Self { entity, versions: to_u64(after + 1.0)..to_u64(last + 1.0), needs: needs.into() }
    }
}

/// Locates an event that is about to expire, or that was lost to damage.
#[napi(object)]
pub struct NativeFound {
    pub position: f64,
    pub entity: String,
    pub version: f64,
}

impl From<EventRef> for NativeFound {
    fn from(EventRef { position, entity, version }: EventRef) -> Self {
        Self { position: position as f64, entity, version: version as f64 }
    }
}

/// A retention rule, without its filter.
#[napi(object)]
pub struct NativeRule {
    pub name: String,
    #[napi(ts_type = "number | undefined")]
    pub max_age_ms: Option<f64>,
    /// Whether age is measured by the event's clock instead of its recorded time.
    pub by_clock: bool,
    #[napi(ts_type = "number | undefined")]
    pub max_count: Option<f64>,
    #[napi(ts_type = "string | undefined")]
    pub behind_snapshot: Option<String>,
}

impl From<NativeRule> for Retention {
    fn from(rule: NativeRule) -> Self {
        let age = if rule.by_clock { Age::Clock } else { Age::Recorded };
        Self {
            name: rule.name,
            max_age: rule.max_age_ms.map(|ms| age(to_u64(ms).saturating_mul(1000))),
            max_count: rule.max_count.map(to_u64),
            behind_snapshot: rule.behind_snapshot,
        }
    }
}

/// One run of a retention rule. It searches for candidates, lets the caller spare some, and hides the rest.
#[napi]
pub struct NativeExpiry {
    expiry: Revocable<Mutex<Expiry>>,
    is_node: bool,
    has_cold: bool,
}

#[napi]
impl NativeExpiry {
    /// Runs one step of the search. Returns null if another step is needed, and otherwise the number of
    /// candidates to hide. Zero means that the run is finished.
    #[napi(catch_unwind)]
    pub fn search(&self) -> AsyncWork<Option<u64>, Option<f64>> {
        let expiry = self.expiry.get();
        Work::once(
            self.has_cold,
            move || expiry?.lock().search(),
            |found| found.map(|events| events as f64),
        )
    }

    /// Returns the newest candidate that matches a packed query.
    #[napi(catch_unwind)]
    pub fn newest(&self, query: &[u8]) -> AsyncWork<Option<EventRef>, Option<NativeFound>> {
        let (expiry, query) = (self.expiry.get(), ReadSpec::decode(query));
        Work::once(
            self.has_cold,
            move || expiry?.lock().newest(&query?),
            |found| found.map(NativeFound::from),
        )
    }

    /// Spares the candidates that match a packed query, until the rule's next run.
    #[napi(catch_unwind)]
    pub fn spare(&self, query: &[u8]) -> AsyncWork<(), ()> {
        let (expiry, query) = (self.expiry.get(), ReadSpec::decode(query));
        Work::once(self.has_cold, move || expiry?.lock().spare(&query?), |()| ())
    }

    /// Like `newest()`, but leaves out the entities that are about to expire whole.
    #[napi(catch_unwind)]
    pub fn newest_of_lasting(
        &self,
        query: &[u8],
    ) -> AsyncWork<Option<EventRef>, Option<NativeFound>> {
        let (expiry, query) = (self.expiry.get(), ReadSpec::decode(query));
        Work::once(
            self.has_cold,
            move || expiry?.lock().newest_of_lasting(&query?),
            |found| found.map(NativeFound::from),
        )
    }

    /// Like `spare()`, but lets an entity expire if all of its events are candidates.
    #[napi(catch_unwind)]
    pub fn spare_lasting(&self, query: &[u8]) -> AsyncWork<(), ()> {
        let (expiry, query) = (self.expiry.get(), ReadSpec::decode(query));
        Work::once(self.has_cold, move || expiry?.lock().spare_lasting(&query?), |()| ())
    }

    /// Returns the entities of the candidates.
    #[napi(catch_unwind)]
    pub fn entities(&self) -> AsyncWork<Vec<String>, Vec<String>> {
        let expiry = self.expiry.get();
        Work::once(self.has_cold, move || expiry?.lock().entities(), |entities| entities)
    }

    /// Returns the names of the encrypted snapshots that the candidates' entities may have.
    #[napi(catch_unwind)]
    pub fn encrypted_snapshots(&self) -> AsyncWork<Vec<String>, Vec<String>> {
        let expiry = self.expiry.get();
        Work::once(self.has_cold, move || expiry?.lock().encrypted_snapshots(), |names| names)
    }

    /// Spares the candidates that these states need, until the rule's next run. Returns, for each state,
    /// whether any were spared.
    #[napi(catch_unwind)]
    pub fn spare_needed(&self, states: Vec<NativeNeededEvents>) -> AsyncWork<Vec<bool>, Vec<bool>> {
        let expiry = self.expiry.get();
        let states: Vec<NeededEvents> = states.into_iter().map(Into::into).collect();
        Work::once(self.has_cold, move || expiry?.lock().spare_needed(&states), |spared| spared)
    }

    /// Hides the remaining candidates, and returns their number. `is_unannounced` says that consumers may lose
    /// some without a note.
    #[napi(catch_unwind)]
    pub fn hide<'env>(&self, env: &'env Env, is_unannounced: bool) -> WriteTask<'env, u64, f64> {
        let expiry = self.expiry.get();
        start_write(
            env,
            self.is_node || self.has_cold,
            move || {
                let expiry = expiry?;
                let mut expiry = expiry.lock();
                expiry.set_unannounced(is_unannounced);
                expiry.hide()
            },
            |hidden| hidden as f64,
        )
    }
}

#[napi]
impl NativeStore {
    /// Starts a run of a retention rule over the events that match a packed query.
    #[napi(catch_unwind)]
    pub fn expire(&self, query: &[u8], rule: NativeRule) -> AsyncWork<NativeExpiry, NativeExpiry> {
        let (store, query) = (self.engine(), ReadSpec::decode(query));
        let revoker = self.revoker.clone();
        let begin = move || {
            let Subject::Query(filters) = query?.subject else {
                let reason = "is not a query".to_owned();
                return Err(Error::InvalidArgument { argument: Argument::Hidden, reason });
            };
            let store = store?;
            let expiry = revoker.register(Mutex::new(store.expiry(filters, rule.into())?));
            Ok(NativeExpiry { expiry, is_node: store.is_node(), has_cold: store.has_cold() })
        };
        Work::once(self.has_cold(), begin, |expiry| expiry)
    }

    /// Whether any event was hidden by a retention rule, or lost to damage.
    #[napi(catch_unwind, getter)]
    pub fn has_expired(&self) -> bool {
        self.engine().is_ok_and(|store| store.has_expired())
    }

    /// The number of commits in which retention rules have hidden events.
    #[napi(catch_unwind, getter)]
    pub fn expiries(&self) -> f64 {
        self.engine().map_or(0.0, |store| store.expiries() as f64)
    }

    /// How many of those commits may have taken events from consumers without a note.
    #[napi(catch_unwind, getter)]
    pub fn unannounced_expiries(&self) -> f64 {
        self.engine().map_or(0.0, |store| store.unannounced_expiries() as f64)
    }

    /// Returns the newest version of an entity that is hidden only by a retention rule, or -1. It considers
    /// versions after `after`, up to the position `as_of`. With `needs`, only events that this state needs
    /// count.
    #[napi(catch_unwind)]
    pub fn newest_expired(
        &self,
        entity: String,
        after: f64,
        as_of: Option<f64>,
        needs: Option<NativeNeeds>,
    ) -> AsyncWork<f64, f64> {
        let (store, needs) = (self.engine(), needs.map(StateNeeds::from));
        let find = move || newest_expired(&*store?, &entity, (after, as_of), needs.as_ref());
        Work::repeatable(find, |version| version)
    }

    /// The synchronous form of `newest_expired()`. Returns null if it would block.
    #[napi(catch_unwind)]
    pub fn newest_expired_now(
        &self,
        entity: String,
        after: f64,
        as_of: Option<f64>,
        needs: Option<NativeNeeds>,
    ) -> Result<Option<f64>> {
        let needs = needs.map(StateNeeds::from);
        let find = |store: &Store| newest_expired(store, &entity, (after, as_of), needs.as_ref());
        self.engine().and_then(|store| store.without_waiting(find)).map_err(|error| to_js(&error))
    }

    /// Whether a repair has replaced any event with a stub.
    #[napi(catch_unwind, getter)]
    pub fn has_lost(&self) -> bool {
        self.engine().is_ok_and(|store| store.stubs() > 0)
    }

    /// Returns the newest event that was lost to damage and matches a packed query. Its entity is empty if
    /// unknown.
    #[napi(catch_unwind)]
    pub fn newest_lost(&self, query: &[u8]) -> AsyncWork<Option<EventRef>, Option<NativeFound>> {
        let (store, query) = (self.engine(), ReadSpec::decode(query));
        Work::repeatable(move || store?.newest_lost(&query?), |found| found.map(NativeFound::from))
    }

    /// Whether an older release hid events under this rule name. Those releases did not record which facts a
    /// rule hid.
    #[napi(catch_unwind)]
    pub fn has_expired_by(&self, rule: String) -> Result<bool> {
        self.engine().map(|store| store.has_expired_by(&rule)).map_err(|error| to_js(&error))
    }

    /// Whether retention rules may have hidden events that match a packed query. Once a compaction has purged
    /// an event, only its entity can rule out a match.
    #[napi(catch_unwind)]
    pub fn may_have_expired(&self, query: &[u8]) -> AsyncWork<bool, bool> {
        let (store, query) = (self.engine(), ReadSpec::decode(query));
        Work::repeatable(move || store?.may_have_expired(&query?), |may| may)
    }

    /// Hides the events of a read that has not started, in the same commit as a packed append. With `redaction`
    /// it hides only parts of them. Without `append` it is a dry run. Returns the result as JSON.
    #[napi(catch_unwind)]
    pub fn delete<'env>(
        &self,
        env: &'env Env,
        read: &NativeRead,
        #[napi(ts_arg_type = "NativeRedaction | null")] redaction: Option<NativeRedaction>,
        #[napi(ts_arg_type = "Uint8Array | null")] append: Option<&[u8]>,
        id: &[u8],
        #[napi(ts_arg_type = "readonly Required<NativeFencingToken>[]")] fencing_tokens: Vec<
            NativeFencingToken,
        >,
    ) -> WriteTask<'env, String, String> {
        let (store, read, fencing_tokens) =
            (self.engine(), read.engine(), fencing_tokens_of(fencing_tokens));
        let (append, id) =
            (append.map(<[u8]>::to_vec), id.first_chunk().copied().unwrap_or_default());
        let delete = move || {
            let store = store?;
            let removal = removal_of(&store, redaction);
            let deleted = match append {
                Some(append) => store.delete_as(id, &*read?, &removal, append, &fencing_tokens?),
                None => store.would_delete(&*read?, &removal),
            };
            deleted.map(|deleted| deleted_json(&deleted))
        };
        start_write(env, self.is_node() || self.has_cold(), delete, |text| text)
    }

    /// The deletion epoch: the number of commits so far that deleted, redacted or restored events.
    #[napi(catch_unwind, getter)]
    pub fn deletion_epoch(&self) -> f64 {
        self.engine().map_or(0.0, |store| store.deletion_epoch() as f64)
    }

    /// Identifies a deletion epoch across restores. Returns null if the store has not reached it.
    #[napi(catch_unwind)]
    pub fn epoch_hash(&self, epoch: f64) -> Option<u32> {
        self.engine().ok()?.epoch_hash(to_u64(epoch))
    }

    /// Returns, for each packed query, whether `delete()` would change events that the query may match.
    #[napi(catch_unwind)]
    pub fn would_change(
        &self,
        read: &NativeRead,
        #[napi(ts_arg_type = "NativeRedaction | null")] redaction: Option<NativeRedaction>,
        queries: Vec<Uint8Array>,
    ) -> AsyncWork<Vec<bool>, Vec<bool>> {
        let (store, read) = (self.engine(), read.engine());
        let queries: tetralog_core::Result<Vec<_>> =
            queries.iter().map(|query| ReadSpec::decode(query)).collect();
        let ask = move || {
            let store = store?;
            store.would_change(&*read?, &removal_of(&store, redaction), &queries?)
        };
        Work::once(self.has_cold(), ask, |changed| changed)
    }

    /// Returns the result that `undelete()` would have, as JSON.
    #[napi(catch_unwind)]
    pub fn would_undelete(&self, id: &[u8]) -> AsyncWork<String, String> {
        let (store, id) = (self.engine(), id.first_chunk().copied().unwrap_or_default());
        let ask = move || store?.would_undelete(id).map(|undone| deleted_json(&undone));
        Work::once(self.has_cold(), ask, |text| text)
    }

    /// Returns whether `undelete()` would restore events that a packed query may match.
    #[napi(catch_unwind)]
    pub fn would_restore(&self, id: &[u8], query: &[u8]) -> AsyncWork<Vec<bool>, bool> {
        let (store, query) = (self.engine(), ReadSpec::decode(query));
        let id = id.first_chunk().copied().unwrap_or_default();
        let ask = move || store?.would_restore(id, &[query?]);
        Work::once(self.has_cold(), ask, |restores| restores.contains(&true))
    }

    /// Returns the entity of each event that was appended with an idempotency key. After a compaction, this
    /// includes names that `appended()` no longer has.
    #[napi(catch_unwind)]
    pub fn entities_for(&self, idempotency_key: &[u8]) -> AsyncWork<Vec<String>, Vec<String>> {
        let (store, idempotency_key) = (self.engine(), idempotency_key.to_vec());
        Work::repeatable(move || store?.entities_for(&idempotency_key), |entities| entities)
    }

    /// Whether any commit after the deletion epoch `since` affects the events of a packed read. For a read of
    /// an entity, `facts` limits the events that count. With `counts_undone`, an undone deletion counts too.
    #[napi(catch_unwind)]
    pub fn is_changed_since(
        &self,
        spec: &[u8],
        since: f64,
        #[napi(ts_arg_type = "readonly string[]")] facts: Option<Vec<String>>,
        #[napi(ts_arg_type = "boolean")] counts_undone: Option<bool>,
    ) -> AsyncWork<bool, bool> {
        let (store, spec) = (self.engine(), ReadSpec::decode(spec));
        let ask = move || {
            let store = store?;
            let counts_undone = counts_undone.unwrap_or(false);
            store.is_changed_among(
                &store.read(spec?)?,
                facts.as_deref(),
                to_u64(since),
                counts_undone,
            )
        };
        Work::repeatable(ask, |changed| changed)
    }

    /// Returns the stored result of a deletion as JSON, or with `is_undone` the result of undoing it. Returns
    /// null if there is none.
    #[napi(catch_unwind)]
    pub fn decision<'env>(
        &self,
        env: &'env Env,
        id: &[u8],
        is_undone: bool,
    ) -> WriteTask<'env, Option<String>, Option<String>> {
        let (store, id) = (self.engine(), id.first_chunk().copied().unwrap_or_default());
        start_write(
            env,
            self.is_node() || self.has_cold(),
            move || Ok(store?.decision(id, is_undone)?.as_ref().map(deleted_json)),
            |text| text,
        )
    }

    /// Undoes the deletion or redaction with this 16-byte id. Returns the result as JSON.
    #[napi(catch_unwind)]
    pub fn undelete<'env>(
        &self,
        env: &'env Env,
        id: &[u8],
        #[napi(ts_arg_type = "readonly Required<NativeFencingToken>[]")] fencing_tokens: Vec<
            NativeFencingToken,
        >,
    ) -> WriteTask<'env, String, String> {
        let (store, fencing_tokens) = (self.engine(), fencing_tokens_of(fencing_tokens));
        let id = id.first_chunk().copied().unwrap_or_default();
        let undelete =
            move || store?.undelete_if(id, &fencing_tokens?).map(|undone| deleted_json(&undone));
        start_write(env, self.is_node() || self.has_cold(), undelete, |text| text)
    }
}
