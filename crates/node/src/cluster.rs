//! A store as a node. What waits for the disk runs on a thread of its own, because the pool may be busy with
//! reads while all appends of a cluster wait for this.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]
#![expect(clippy::redundant_closure_for_method_calls, reason = "a method is for one lifetime only")]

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
use crate::work::{Job, promised, spawn};

/// A change that the node wants to put.
#[napi(object)]
#[expect(clippy::struct_excessive_bools, reason = "each says something else of the change")]
pub struct NativeProposal {
    pub change: Uint8Array,
    pub appends: u32,
    pub decisions: u32,
    pub is_empty: bool,
    pub has_appends: bool,
    pub expires: bool,
    pub has_receipts: bool,
}

fn proposal(one: Proposal) -> NativeProposal {
    let Proposal { change, taken, is_empty, has_appends, expires, has_receipts } = one;
    let (appends, decisions) = (taken.appends as u32, taken.commands as u32);
    let change = change.into();
    NativeProposal { change, appends, decisions, is_empty, has_appends, expires, has_receipts }
}

fn changed_json(values: Vec<ChangedValue>) -> String {
    let pairs = values.into_iter().map(|one| json!([one.kind.name(), one.name]));
    pairs.collect::<serde_json::Value>().to_string()
}

/// The calls of a node, which `tetralog_core::Node` describes. Those that return a promise run in their order.
#[napi]
pub struct NativeNode {
    live: Mutex<Option<(Arc<Store>, Sender<Job>)>>,
}

#[napi]
impl NativeStore {
    /// Returns the store as a node. `on_work` is called when work comes.
    #[napi(catch_unwind)]
    pub fn node(&self, on_work: Function<'_, (), ()>) -> Result<NativeNode> {
        let store = self.live()?.store;
        let wake = on_work.build_threadsafe_function::<()>().weak::<true>().build()?;
        let wake = move || _ = wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
        store.node().map_err(|error| to_js(&error))?.listen(Some(Box::new(wake)));
        let (jobs, queued) = channel::<Job>();
        spawn("tetralog-node", Box::new(move || queued.into_iter().for_each(|job| job())))?;
        Ok(NativeNode { live: Mutex::new(Some((store, jobs))) })
    }
}

impl NativeNode {
    fn now<T>(&self, call: impl FnOnce(Node<'_>) -> T) -> Result<T> {
        let live = self.live.lock();
        let store = live.as_ref().map(|(store, _)| store).ok_or(Error::Closed);
        store.and_then(|store| store.node().map(call)).map_err(|error| to_js(&error))
    }

    fn later<'env, T: Send + 'static, J: ToNapiValue + 'static>(
        &self,
        env: &'env Env,
        call: impl FnOnce(Node<'_>) -> tetralog_core::Result<T> + Send + 'static,
        convert: fn(T) -> J,
    ) -> Result<Object<'env>> {
        let (store, jobs) = self.live.lock().clone().ok_or_else(|| to_js(&Error::Closed))?;
        let (job, promise) = promised(env, move || call(store.node()?), convert)?;
        jobs.send(job).map_err(|_| to_js(&Error::Closed))?;
        Ok(promise)
    }
}

#[napi]
impl NativeNode {
    /// As JSON: the extent of the log, its last recorded time, and whether it is marked as a node.
    #[napi(catch_unwind)]
    pub fn describe<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let describe = |node: Node<'_>| {
            let ((Extent { events, tombstone_count }, recorded), marked) =
                (node.extent(), node.is_marked());
            Ok(
                json!({ "events": events, "forgettings": tombstone_count, "recordedUs": recorded, "isMarked": marked, "stubs": node.stubs() }),
            )
        };
        self.later(env, describe, |value| value.to_string())
    }

    #[napi(catch_unwind)]
    pub fn resume<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        self.later(env, |node| node.resume(), |applied_index| applied_index.map(Uint8Array::from))
    }

    #[napi(catch_unwind)]
    pub fn mark<'env>(&self, env: &'env Env, is_node: bool) -> Result<Object<'env>> {
        self.later(env, move |node| node.mark(is_node), |()| ())
    }

    #[napi(catch_unwind)]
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

    #[napi(catch_unwind)]
    pub fn leave<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        self.later(env, |node| node.leave(), |()| ())
    }

    #[napi(catch_unwind)]
    pub fn propose<'env>(
        &self,
        env: &'env Env,
        appends: u32,
        commands: u32,
    ) -> Result<Object<'env>> {
        let most = Lanes { appends: appends as usize, commands: commands as usize };
        self.later(env, move |node| node.propose(most), proposal)
    }

    /// Returns the kinds and names of changed values as JSON. `is_confirmed` is given for the node's own
    /// proposal, which is then kept.
    #[napi(catch_unwind)]
    pub fn apply<'env>(
        &self,
        env: &'env Env,
        changes: Vec<Uint8Array>,
        applied_index: String,
        is_due: bool,
        is_confirmed: Option<bool>,
    ) -> Result<Object<'env>> {
        // JavaScript may change its memory while another thread reads.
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

    /// The appends and the commands that wait to be validated, and all that have no outcome yet.
    #[napi(catch_unwind)]
    pub fn waiting(&self) -> Result<Vec<u32>> {
        let (Lanes { appends, commands }, all) = self.now(|node| node.waiting())?;
        Ok(vec![appends as u32, commands as u32, all as u32])
    }

    #[napi(catch_unwind)]
    pub fn keep(&self, is_confirmed: bool) -> Result<()> {
        self.now(|node| node.keep(is_confirmed))
    }

    #[napi(catch_unwind)]
    pub fn lose(&self) -> Result<()> {
        self.now(|node| node.lose())
    }

    #[napi(catch_unwind)]
    pub fn lend(&self) -> Result<Uint8Array> {
        self.now(|node| node.lend().into())
    }

    #[napi(catch_unwind)]
    pub fn take_back(&self, outcomes: &[u8]) -> Result<()> {
        self.now(|node| node.take_back(unpack_outcomes(outcomes)))
    }

    /// The errors are JSON.
    #[napi(catch_unwind)]
    pub fn give_up(&self, after_ms: f64, not_written: String, unknown: String) -> Result<()> {
        let after = Duration::from_millis(to_u64(after_ms));
        self.now(|node| node.give_up(after, &Error::Relayed(not_written), &Error::Relayed(unknown)))
    }

    /// Lets go of the store, and ends the thread.
    #[napi(catch_unwind)]
    pub fn stop(&self) {
        let _ = self.now(|node| node.listen(None));
        *self.live.lock() = None;
    }
}
