//! Passes the engine's requests for cold segments to the thread that talks to the bucket. If that is not running,
//! the first request asks for it, so a store that never has cold segments needs none.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use napi::bindgen_prelude::{FnArgs, Function};
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode::NonBlocking};
use napi::{Result, Status};
use napi_derive::napi;
use parking_lot::Mutex;
use tetralog_core::fs::{ObjectStore, Reply};
use tetralog_core::{BucketFault, Error};

/// The number of a request, the key of its object, and the offset and length of its range.
type Request = FnArgs<(u32, String, f64, f64)>;
/// A callback that does not keep its thread alive.
type Callback<T> = ThreadsafeFunction<T, (), T, Status, false, true>;

static ALL: Mutex<BTreeMap<u32, Weak<Objects>>> = Mutex::new(BTreeMap::new());
static NEXT_ID: AtomicU32 = AtomicU32::new(0);
static OPEN: AtomicU32 = AtomicU32::new(0);

/// Whether any store of this process has a bucket.
pub fn is_any_open() -> bool {
    OPEN.load(Ordering::Relaxed) > 0
}

#[derive(Default)]
struct State {
    /// Is called with true when the thread is needed, and with false at the end. `None` after the end.
    on_demand: Option<Callback<bool>>,
    on_request: Option<Callback<Request>>,
    /// The requests that have no answer yet.
    pending: BTreeMap<u32, (String, Range<u64>, Reply)>,
    requests: u32,
}

impl State {
    fn send(&self, number: u32) -> bool {
        let Some((key, range, _)) = self.pending.get(&number) else { return false };
        let request = (number, key.clone(), range.start as f64, (range.end - range.start) as f64);
        match (&self.on_request, &self.on_demand) {
            (Some(on_request), _) => on_request.call(request.into(), NonBlocking) == Status::Ok,
            (None, Some(on_demand)) => on_demand.call(true, NonBlocking) == Status::Ok,
            (None, None) => false,
        }
    }
}

struct Objects {
    id: u32,
    state: Mutex<State>,
}

impl std::fmt::Debug for Objects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Objects")
    }
}

impl ObjectStore for Objects {
    fn get(&self, key: &str, range: Range<u64>, reply: Reply) {
        let mut state = self.state.lock();
        if state.on_demand.is_none() {
            return reply.send(Err(Error::Closed));
        }
        let number = state.requests;
        state.requests = number.wrapping_add(1);
        state.pending.insert(number, (key.to_owned(), range, reply));
        if !state.send(number) {
            state.pending.remove(&number);
        }
    }

    fn is_closed(&self) -> bool {
        self.state.lock().on_demand.is_none()
    }

    fn close(&self) {
        let State { on_demand, pending, .. } = std::mem::take(&mut *self.state.lock());
        for (.., reply) in pending.into_values() {
            reply.send(Err(Error::Closed));
        }
        if let Some(on_demand) = on_demand {
            on_demand.call(false, NonBlocking);
            ALL.lock().remove(&self.id);
            OPEN.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Objects {
    fn drop(&mut self) {
        self.close();
    }
}

/// The bucket of one engine. It closes with the engine.
#[napi]
pub struct NativeObjects(Weak<Objects>, Option<Arc<Objects>>);

#[napi]
impl NativeObjects {
    /// `on_demand` is called with true when a thread has to call [`serve_objects`], and with false when it may end.
    #[napi(catch_unwind, constructor)]
    pub fn new(on_demand: Function<'_, bool, ()>) -> Result<Self> {
        let on_demand = Some(on_demand.build_threadsafe_function().weak::<true>().build()?);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let objects =
            Arc::new(Objects { id, state: Mutex::new(State { on_demand, ..State::default() }) });
        ALL.lock().insert(id, Arc::downgrade(&objects));
        OPEN.fetch_add(1, Ordering::Relaxed);
        Ok(Self(Arc::downgrade(&objects), Some(objects)))
    }

    /// The number by which other threads refer to it.
    #[napi(catch_unwind, getter)]
    pub fn id(&self) -> Option<u32> {
        self.0.upgrade().map(|objects| objects.id)
    }

    /// Leaves it to the engine that has got it, so that it closes if that is collected without being closed.
    #[napi(catch_unwind)]
    pub fn release(&mut self) {
        self.1 = None;
    }

    /// Fails the pending requests, because their thread has stopped. The next request asks for another one.
    #[napi(catch_unwind)]
    pub fn reset(&self) {
        if let Some(objects) = self.0.upgrade() {
            let mut state = objects.state.lock();
            state.on_request = None;
            state.pending.clear();
        }
    }

    /// Fails the pending requests and all later ones.
    #[napi(catch_unwind)]
    pub fn close(&self) {
        self.0.upgrade().inspect(|objects| objects.close());
    }
}

/// The callback keeps it alive, so this happens when its thread ends. The bucket's thread ends with that, and work
/// that still waited for it would keep the store locked.
impl Drop for NativeObjects {
    fn drop(&mut self) {
        self.close();
    }
}

/// The bucket as the engine takes it.
pub fn object_store(objects: Option<&NativeObjects>) -> Option<Arc<dyn ObjectStore>> {
    objects?.0.upgrade().map(|objects| objects as _)
}

fn find(id: u32) -> Option<Arc<Objects>> {
    let found = ALL.lock().get(&id).cloned();
    found?.upgrade()
}

/// Makes the calling thread get the requests, beginning with those that are waiting.
#[napi(catch_unwind)]
pub fn serve_objects(id: u32, on_request: Function<'_, Request, ()>) -> Result<()> {
    let Some(objects) = find(id) else { return Ok(()) };
    let mut state = objects.state.lock();
    if state.on_demand.is_some() {
        state.on_request = Some(on_request.build_threadsafe_function().weak::<true>().build()?);
        state.pending.keys().for_each(|number| _ = state.send(*number));
    }
    Ok(())
}

fn reply(id: u32, request: u32, answer: tetralog_core::Result<&[u8]>) {
    let pending = find(id).and_then(|objects| objects.state.lock().pending.remove(&request));
    if let Some((.., reply)) = pending {
        reply.send(answer);
    }
}

/// Answers a request.
#[napi(catch_unwind)]
pub fn answer_request(id: u32, request: u32, bytes: &[u8]) {
    reply(id, request, Ok(bytes));
}

/// Fails a request.
#[napi(catch_unwind)]
pub fn fail_request(id: u32, request: u32, problem: NativeProblem) {
    reply(id, request, Err(problem.into()));
}

/// An error with the code `ERR_BUCKET`.
#[napi(object)]
pub struct NativeProblem {
    /// Its reason.
    pub reason: String,
    /// Its message.
    pub message: String,
}

impl From<NativeProblem> for Error {
    fn from(NativeProblem { reason, message }: NativeProblem) -> Self {
        let fault = match &*reason {
            "locked" => BucketFault::Locked,
            "diverged" => BucketFault::Diverged,
            "refused" => BucketFault::Refused,
            "missing" => BucketFault::Missing,
            _ => BucketFault::Unreachable,
        };
        Self::bucket(fault, message)
    }
}
