//! Deletions and retention. Each runs on a thread of the pool.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use napi::Env;
use napi::Result;
use napi::bindgen_prelude::{AsyncTask, Uint8Array};
use napi_derive::napi;
use parking_lot::Mutex;
use serde_json::json;
use tetralog_core::{
    Age, Argument, AtRisk, Deleted, Error, Expiry, Field, Found, NeededEvents, ReadSpec, Removal,
    Retention, StateNeeds, Store, Subject, format_uuid,
};

use crate::convert::to_js;
use crate::lent::Lent;
use crate::read::NativeRead;
use crate::state::{NativeFencingToken, fencing_tokens_of};
use crate::store::{NativeStore, to_u64};
use crate::work::{Work, Writing, writing};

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

/// What a redaction takes out of events. If it names nothing, that is payload and metadata.
#[napi(object)]
pub struct NativeRedaction {
    pub members: Vec<String>,
    pub tags: Vec<String>,
    pub all_tags: bool,
}

fn removal_of(store: &Store, redaction: Option<NativeRedaction>) -> Removal {
    let Some(NativeRedaction { members, tags, all_tags }) = redaction else {
        return Removal::Delete;
    };
    let tags = if all_tags { vec![Field::AllTags] } else { store.tag_fields(&tags) };
    Removal::Redact(members.into_iter().map(Field::Member).chain(tags).collect())
}

/// A state, as far as that decides which hidden events it needs.
#[napi(object)]
pub struct NativeNeeds {
    /// The name of its snapshots.
    pub snapshot: Option<String>,
    /// The facts that it is about.
    pub facts: Option<Vec<String>>,
    /// Rules that are known to have hidden nothing of this.
    pub unrelated: Vec<String>,
}

impl From<NativeNeeds> for StateNeeds {
    fn from(NativeNeeds { snapshot, facts, unrelated }: NativeNeeds) -> Self {
        Self { snapshot, facts, unrelated }
    }
}

/// The events from which a state of an entity would be made again.
#[napi(object)]
pub struct NativeNeededEvents {
    pub entity: String,
    /// The version before the first one.
    pub after: f64,
    /// The version of the last one.
    pub last: f64,
    pub needs: NativeNeeds,
}

impl From<NativeNeededEvents> for NeededEvents {
    fn from(NativeNeededEvents { entity, after, last, needs }: NativeNeededEvents) -> Self {
        Self { entity, versions: to_u64(after + 1.0)..to_u64(last + 1.0), needs: needs.into() }
    }
}

/// An event that a retention rule is about to hide.
#[napi(object)]
pub struct NativeFound {
    pub position: f64,
    pub entity: String,
    pub version: f64,
}

impl From<Found> for NativeFound {
    fn from(Found { position, entity, version }: Found) -> Self {
        Self { position: position as f64, entity, version: version as f64 }
    }
}

/// A retention rule, without what its events match.
#[napi(object)]
pub struct NativeRule {
    pub name: String,
    pub max_age_ms: Option<f64>,
    /// Whether the age is that of the clock, not of the recorded time.
    pub by_clock: bool,
    pub max_count: Option<f64>,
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

/// The application of a retention rule.
#[napi]
pub struct NativeExpiry {
    expiry: Lent<Mutex<Expiry>>,
    is_of_node: bool,
    has_cold: bool,
}

#[napi]
impl NativeExpiry {
    /// Does a step of the search. Returns null while it goes on, then the number of events that wait to be
    /// hidden, and 0 at the end.
    #[napi(catch_unwind)]
    pub fn search(&self) -> AsyncTask<Work<Option<u64>, Option<f64>>> {
        let expiry = self.expiry.get();
        Work::once(
            self.has_cold,
            move || expiry?.lock().search(),
            |found| found.map(|events| events as f64),
        )
    }

    /// The newest waiting event that a packed query matches.
    #[napi(catch_unwind)]
    pub fn newest(&self, query: &[u8]) -> AsyncTask<Work<Option<Found>, Option<NativeFound>>> {
        let (expiry, query) = (self.expiry.get(), ReadSpec::decode(query));
        Work::once(
            self.has_cold,
            move || expiry?.lock().newest(&query?),
            |found| found.map(NativeFound::from),
        )
    }

    /// Leaves the waiting events that a packed query matches to the next application of the rule.
    #[napi(catch_unwind)]
    pub fn spare(&self, query: &[u8]) -> AsyncTask<Work<(), ()>> {
        let (expiry, query) = (self.expiry.get(), ReadSpec::decode(query));
        Work::once(self.has_cold, move || expiry?.lock().spare(&query?), |()| ())
    }

    /// The names of the encrypted snapshots that the entities of the waiting events may have.
    #[napi(catch_unwind)]
    pub fn encrypted_snapshots(&self) -> AsyncTask<Work<Vec<String>, Vec<String>>> {
        let expiry = self.expiry.get();
        Work::once(self.has_cold, move || expiry?.lock().encrypted_snapshots(), |names| names)
    }

    /// Leaves the waiting events that some states need to the next application of the rule. Reports for each state
    /// whether there were any.
    #[napi(catch_unwind)]
    pub fn spare_needed(
        &self,
        states: Vec<NativeNeededEvents>,
    ) -> AsyncTask<Work<Vec<bool>, Vec<bool>>> {
        let expiry = self.expiry.get();
        let states: Vec<NeededEvents> = states.into_iter().map(Into::into).collect();
        Work::once(self.has_cold, move || expiry?.lock().spare_needed(&states), |spared| spared)
    }

    /// Hides the waiting events. Returns their number.
    #[napi(catch_unwind)]
    pub fn hide<'env>(&self, env: &'env Env) -> Writing<'env, u64, f64> {
        let expiry = self.expiry.get();
        writing(
            env,
            self.is_of_node || self.has_cold,
            move || expiry?.lock().hide(),
            |hidden| hidden as f64,
        )
    }
}

#[napi]
impl NativeStore {
    /// Begins to hide for good what a retention rule does not keep of the events of a packed query.
    #[napi(catch_unwind)]
    pub fn expire(
        &self,
        query: &[u8],
        rule: NativeRule,
    ) -> AsyncTask<Work<NativeExpiry, NativeExpiry>> {
        let (store, query) = (self.engine(), ReadSpec::decode(query));
        let lender = self.lender.clone();
        let begin = move || {
            let Subject::Query(filters) = query?.subject else {
                let reason = "is not a query".to_owned();
                return Err(Error::InvalidArgument { argument: Argument::Hidden, reason });
            };
            let store = store?;
            let expiry = lender.lend(Mutex::new(store.expiry(filters, rule.into())?));
            Ok(NativeExpiry { expiry, is_of_node: store.is_node(), has_cold: store.has_cold() })
        };
        Work::once(self.has_cold(), begin, |expiry| expiry)
    }

    /// Whether retention rules have hidden any event.
    #[napi(catch_unwind, getter)]
    pub fn has_expired(&self) -> bool {
        self.engine().is_ok_and(|store| store.has_expired())
    }

    /// Number of commits in which retention rules have hidden events.
    #[napi(catch_unwind, getter)]
    pub fn expiries(&self) -> f64 {
        self.engine().map_or(0.0, |store| store.expiries() as f64)
    }

    /// The newest version of an entity, later than the version `after` and up to the position `as_of`, that
    /// only a retention rule hides; -1 if there is none. With `needs` one that such a state needs.
    #[napi(catch_unwind)]
    pub fn newest_expired(
        &self,
        entity: String,
        after: f64,
        as_of: Option<f64>,
        needs: Option<NativeNeeds>,
    ) -> AsyncTask<Work<f64, f64>> {
        let (store, needs) = (self.engine(), needs.map(StateNeeds::from));
        let find = move || newest_expired(&*store?, &entity, (after, as_of), needs.as_ref());
        Work::repeatable(find, |version| version)
    }

    /// Like `newest_expired`; null if that would have to wait.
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

    /// Whether a repair has replaced any event by a stub.
    #[napi(catch_unwind, getter)]
    pub fn has_lost(&self) -> bool {
        self.engine().is_ok_and(|store| store.stubs() > 0)
    }

    /// The newest event that was lost with damage and that a packed query matches.
    #[napi(catch_unwind)]
    pub fn newest_lost(&self, query: &[u8]) -> AsyncTask<Work<Option<Found>, Option<NativeFound>>> {
        let (store, query) = (self.engine(), ReadSpec::decode(query));
        Work::repeatable(move || store?.newest_lost(&query?), |found| found.map(NativeFound::from))
    }

    /// Whether an older version has hidden events by rules of a name.
    #[napi(catch_unwind)]
    pub fn has_expired_by(&self, rule: String) -> Result<bool> {
        self.engine().map(|store| store.has_expired_by(&rule)).map_err(|error| to_js(&error))
    }

    /// Whether retention rules may have hidden events that a packed query matches.
    #[napi(catch_unwind)]
    pub fn may_have_expired(&self, query: &[u8]) -> AsyncTask<Work<bool, bool>> {
        let (store, query) = (self.engine(), ReadSpec::decode(query));
        Work::repeatable(move || store?.may_have_expired(&query?), |may| may)
    }

    /// Hides the events of a read that has not begun, in the same commit as one packed append. With
    /// a redaction it hides only a part of them. Without an append it only
    /// reports what that would do. Returns the result as JSON.
    #[napi(catch_unwind)]
    pub fn delete<'env>(
        &self,
        env: &'env Env,
        read: &NativeRead,
        redaction: Option<NativeRedaction>,
        append: Option<&[u8]>,
        id: &[u8],
        fencing_tokens: Vec<NativeFencingToken>,
    ) -> Writing<'env, String, String> {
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
        writing(env, self.is_node() || self.has_cold(), delete, |text| text)
    }

    /// Number of commits so far that hid events or showed them again.
    #[napi(catch_unwind, getter)]
    pub fn deletion_epoch(&self) -> f64 {
        self.engine().map_or(0.0, |store| store.deletion_epoch() as f64)
    }

    /// Reports for each packed query whether `delete` would change events that it may match.
    #[napi(catch_unwind)]
    pub fn would_change(
        &self,
        read: &NativeRead,
        redaction: Option<NativeRedaction>,
        queries: Vec<Uint8Array>,
    ) -> AsyncTask<Work<Vec<bool>, Vec<bool>>> {
        let (store, read) = (self.engine(), read.engine());
        let queries: tetralog_core::Result<Vec<_>> =
            queries.iter().map(|query| ReadSpec::decode(query)).collect();
        let ask = move || {
            let store = store?;
            store.would_change(&*read?, &removal_of(&store, redaction), &queries?)
        };
        Work::once(self.has_cold(), ask, |changed| changed)
    }

    /// The entity of each event of the append with an idempotency key, as far as it is known after a
    /// compaction.
    #[napi(catch_unwind)]
    pub fn entities_for(
        &self,
        idempotency_key: &[u8],
    ) -> AsyncTask<Work<Vec<String>, Vec<String>>> {
        let (store, idempotency_key) = (self.engine(), idempotency_key.to_vec());
        Work::repeatable(move || store?.entities_for(&idempotency_key), |entities| entities)
    }

    /// Whether any commit since that number concerns the events of a packed read. Of an entity
    /// only events of `facts` count, if there are some.
    #[napi(catch_unwind)]
    pub fn is_changed_since(
        &self,
        spec: &[u8],
        since: f64,
        facts: Option<Vec<String>>,
    ) -> AsyncTask<Work<bool, bool>> {
        let (store, spec) = (self.engine(), ReadSpec::decode(spec));
        let ask = move || {
            let store = store?;
            store.is_changed_among(&store.read(spec?)?, facts.as_deref(), to_u64(since))
        };
        Work::repeatable(ask, |changed| changed)
    }

    /// The result of the deletion with an id, or of taking it back, as JSON; null if that is not stored.
    #[napi(catch_unwind)]
    pub fn decision<'env>(
        &self,
        env: &'env Env,
        id: &[u8],
        is_undone: bool,
    ) -> Writing<'env, Option<String>, Option<String>> {
        let (store, id) = (self.engine(), id.first_chunk().copied().unwrap_or_default());
        writing(
            env,
            self.is_node() || self.has_cold(),
            move || Ok(store?.decision(id, is_undone)?.as_ref().map(deleted_json)),
            |text| text,
        )
    }

    /// Takes the deletion or redaction with an id of 16 bytes back.
    #[napi(catch_unwind)]
    pub fn undelete<'env>(
        &self,
        env: &'env Env,
        id: &[u8],
        fencing_tokens: Vec<NativeFencingToken>,
    ) -> Writing<'env, String, String> {
        let (store, fencing_tokens) = (self.engine(), fencing_tokens_of(fencing_tokens));
        let id = id.first_chunk().copied().unwrap_or_default();
        let undelete =
            move || store?.undelete_if(id, &fencing_tokens?).map(|undone| deleted_json(&undone));
        writing(env, self.is_node() || self.has_cold(), undelete, |text| text)
    }
}
