//! The calls of a store that is a cluster node. Those that wait for the disk run on a dedicated thread. Every
//! append in the cluster waits for them, so they must not queue behind reads in Node's thread pool.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]
#![expect(clippy::redundant_closure_for_method_calls, reason = "a method path fixes one lifetime")]

use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use napi::bindgen_prelude::{Function, Object, ToNapiValue, Uint8Array};
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi::{Env, Result};
use napi_derive::napi;
use parking_lot::Mutex;
use serde_json::json;
use tetralog_core::{ChangedValue, Error, Extent, Lanes, Node, Proposal, Store};

use crate::convert::to_js;
use crate::outcomes::unpack_outcomes;
use crate::store::{NativeStore, to_u64};
use crate::work::{Job, job_with_promise, spawn};

/// A change that the node proposes to append to the journal.
#[napi(object)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct NativeProposal {
    pub change: Uint8Array,
    /// The number of waiting appends whose outcomes this change decides.
    pub appends: u32,
    /// The same for commands, which write values or tombstones.
    pub decisions: u32,
    /// Whether the change would write nothing.
    pub is_empty: bool,
    /// Whether the change contains appended events.
    pub has_appends: bool,
    /// Whether a retention rule hides events with this change.
    pub expires: bool,
    /// Whether any outcome reports stored events, from this change or an earlier one.
    pub has_receipts: bool,
    /// If the events are those of an append that must be alone, that append's sequence number.
    pub alone: Option<u32>,
}

fn proposal(one: Proposal) -> NativeProposal {
    let Proposal { change, taken, is_empty, has_appends, expires, has_receipts, alone } = one;
    let (appends, decisions) = (taken.appends as u32, taken.commands as u32);
    let change = change.into();
    NativeProposal {
        change,
        appends,
        decisions,
        is_empty,
        has_appends,
        expires,
        has_receipts,
        alone,
    }
}

fn changed_json(values: Vec<ChangedValue>) -> String {
    let pairs = values.into_iter().map(|one| json!([one.kind.name(), one.name]));
    pairs.collect::<serde_json::Value>().to_string()
}

/// The replication interface of a store, which `crates/core/src/replication` explains. Calls that return a
/// promise run in call order. An applied index is text that the engine stores without interpreting it.
#[napi]
pub struct NativeNode {
    resources: Mutex<Option<(Arc<Store>, Sender<Job>)>>,
}

#[napi]
impl NativeStore {
    /// Returns the store's replication interface. `on_work` is called when an append or command starts to wait
    /// for the journal.
    #[napi(catch_unwind)]
    pub fn node(&self, on_work: Function<'_, (), ()>) -> Result<NativeNode> {
        let store = self.resources()?.store;
        let wake = on_work.build_threadsafe_function::<()>().weak::<true>().build()?;
        let wake = move || _ = wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
        store.node().map_err(|error| to_js(&error))?.listen(Some(Box::new(wake)));
        let (jobs, queued) = channel::<Job>();
        spawn("tetralog-node", Box::new(move || queued.into_iter().for_each(|job| job())))?;
        Ok(NativeNode { resources: Mutex::new(Some((store, jobs))) })
    }
}

impl NativeNode {
    /// Runs a call on the JavaScript thread.
    fn now<T>(&self, call: impl FnOnce(Node<'_>) -> T) -> Result<T> {
        let resources = self.resources.lock();
        let store = resources.as_ref().map(|(store, _)| store).ok_or(Error::Closed);
        store.and_then(|store| store.node().map(call)).map_err(|error| to_js(&error))
    }

    /// Queues a call for the node's thread, and returns its promise.
    fn later<'env, T: Send + 'static, J: ToNapiValue + 'static>(
        &self,
        env: &'env Env,
        call: impl FnOnce(Node<'_>) -> tetralog_core::Result<T> + Send + 'static,
        convert: fn(T) -> J,
    ) -> Result<Object<'env>> {
        let (store, jobs) = self.resources.lock().clone().ok_or_else(|| to_js(&Error::Closed))?;
        let job = move || call(store.node()?);
        #[cfg(feature = "faults")]
        if crate::simulation::is_on() {
            return crate::simulation::NativeJob::of(false, job, convert).into_object(env);
        }
        let (job, promise) = job_with_promise(env, job, convert)?;
        jobs.send(job).map_err(|_| to_js(&Error::Closed))?;
        Ok(promise)
    }
}

#[napi]
impl NativeNode {
    /// Returns JSON with the extent of the log, its last recorded time, its number of repair stubs, and whether
    /// the store is marked as a node.
    #[napi(catch_unwind, ts_return_type = "Promise<string>")]
    pub fn describe<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let describe = |node: Node<'_>| {
            let ((Extent { events, tombstone_count }, recorded), marked) =
                (node.extent(), node.is_marked());
            Ok(
                json!({ "events": events, "tombstones": tombstone_count, "recordedUs": recorded, "isMarked": marked, "stubs": node.stubs() }),
            )
        };
        self.later(env, describe, |value| value.to_string())
    }

    /// Returns the last saved applied index, or null if there is none or it was lost to damage.
    #[napi(catch_unwind, ts_return_type = "Promise<Uint8Array | null>")]
    pub fn resume<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        self.later(env, |node| node.resume(), |applied_index| applied_index.map(Uint8Array::from))
    }

    /// Marks the store as a node, which cannot be written without a journal, or removes the mark.
    #[napi(catch_unwind, ts_return_type = "Promise<void>")]
    pub fn mark<'env>(&self, env: &'env Env, is_node: bool) -> Result<Object<'env>> {
        self.later(env, move |node| node.mark(is_node), |()| ())
    }

    /// Makes the store a node that continues from `applied_index`, where the log had this many events and
    /// tombstones. With `was_empty` its values are cleared, because the journal will supply them again.
    #[napi(catch_unwind, ts_return_type = "Promise<void>")]
    pub fn begin<'env>(
        &self,
        env: &'env Env,
        events: f64,
        tombstone_count: f64,
        applied_index: String,
        was_empty: bool,
    ) -> Result<Object<'env>> {
        let extent = Extent { events: to_u64(events), tombstone_count: to_u64(tombstone_count) };
        self.later(
            env,
            move |node| node.begin(extent, applied_index.as_bytes(), was_empty),
            |()| (),
        )
    }

    /// Makes the store an ordinary one, from the next time it is opened.
    #[napi(catch_unwind, ts_return_type = "Promise<void>")]
    pub fn leave<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        self.later(env, |node| node.leave(), |()| ())
    }

    /// Validates up to this many waiting appends and commands as the next change, without writing anything.
    /// `keep()`, `lose()` or `reject()` must follow.
    #[napi(catch_unwind, ts_return_type = "Promise<NativeProposal>")]
    pub fn propose<'env>(
        &self,
        env: &'env Env,
        appends: u32,
        commands: u32,
    ) -> Result<Object<'env>> {
        let limits = Lanes { appends: appends as usize, commands: commands as usize };
        self.later(env, move |node| node.propose(limits), proposal)
    }

    /// Applies changes from the journal, and returns the kinds and names of changed values as JSON. `is_due`
    /// saves the applied index even if no value changed. Pass `is_confirmed` only for the node's own proposal,
    /// which is then kept as by `keep()`.
    #[napi(catch_unwind, ts_return_type = "Promise<string>")]
    pub fn apply<'env>(
        &self,
        env: &'env Env,
        changes: Vec<Uint8Array>,
        applied_index: String,
        is_due: bool,
        is_confirmed: Option<bool>,
    ) -> Result<Object<'env>> {
        // Copied, because JavaScript may change its memory while the other thread reads.
        let changes: Vec<Vec<u8>> = changes.iter().map(|change| change.to_vec()).collect();
        let apply = move |node: Node<'_>| {
            let changes: Vec<&[u8]> = changes.iter().map(Vec::as_slice).collect();
            let values =
                node.apply(&changes, is_confirmed.is_some(), applied_index.as_bytes(), is_due)?;
            if let Some(is_confirmed) = is_confirmed {
                node.keep(is_confirmed);
            }
            Ok(values)
        };
        self.later(env, apply, changed_json)
    }

    /// Returns three counts: the appends that await validation, the commands that do, and all work without an
    /// outcome.
    #[napi(catch_unwind)]
    pub fn waiting(&self) -> Result<Vec<u32>> {
        let (Lanes { appends, commands }, all) = self.now(|node| node.waiting())?;
        Ok(vec![appends as u32, commands as u32, all as u32])
    }

    /// Records that the proposal was applied, or changes nothing. If the journal has confirmed it, its outcomes
    /// are delivered.
    #[napi(catch_unwind)]
    pub fn keep(&self, is_confirmed: bool) -> Result<()> {
        self.now(|node| node.keep(is_confirmed))
    }

    /// Records that the proposal did not reach the journal, so its work is validated again.
    #[napi(catch_unwind)]
    pub fn lose(&self) -> Result<()> {
        self.now(|node| node.lose())
    }

    /// Fails the proposal's appends with `ERR_REFUSED`. Its other work is validated again.
    #[napi(catch_unwind)]
    pub fn reject(&self) -> Result<()> {
        self.now(|node| node.reject())
    }

    /// Whether the next waiting append must be proposed alone, and so cannot be forwarded.
    #[napi(catch_unwind)]
    pub fn is_next_alone(&self) -> Result<bool> {
        self.now(|node| node.is_next_alone())
    }

    /// Packs the waiting appends, to forward them to another node. `take_back()` must follow.
    #[napi(catch_unwind)]
    pub fn lend(&self) -> Result<Uint8Array> {
        self.now(|node| node.forward().into())
    }

    /// Delivers the outcomes that the other node returned. Appends without an outcome wait again.
    #[napi(catch_unwind)]
    pub fn take_back(&self, outcomes: &[u8]) -> Result<()> {
        self.now(|node| node.take_back(unpack_outcomes(outcomes)))
    }

    /// Fails all work that has waited for `after_ms`: with `unknown` if it may be in the journal, and otherwise
    /// with `not_written`. Both errors are JSON.
    #[napi(catch_unwind)]
    pub fn give_up(&self, after_ms: f64, not_written: String, unknown: String) -> Result<()> {
        let after = Duration::from_millis(to_u64(after_ms));
        self.now(|node| node.give_up(after, &Error::Relayed(not_written), &Error::Relayed(unknown)))
    }

    /// Releases the store, and ends the node's thread.
    #[napi(catch_unwind)]
    pub fn stop(&self) {
        let _ = self.now(|node| node.listen(None));
        *self.resources.lock() = None;
    }
}
