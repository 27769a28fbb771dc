//! Passes the engine's requests for cold segments to the JavaScript thread that talks to the bucket. That
//! thread is started on demand, so a store that never has cold segments does not need it.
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

/// The request's number, the object's key, and the offset and length of the range to read.
type Request = FnArgs<(u32, String, f64, f64)>;
/// A callback that does not keep its thread alive.
type Callback<T> = ThreadsafeFunction<T, (), T, Status, false, true>;

static BY_ID: Mutex<BTreeMap<u32, Weak<Objects>>> = Mutex::new(BTreeMap::new());
static NEXT_ID: AtomicU32 = AtomicU32::new(0);
/// The number of `Objects` that are not closed.
static OPEN_COUNT: AtomicU32 = AtomicU32::new(0);

/// Whether any store of this process has a bucket.
pub fn is_any_open() -> bool {
    OPEN_COUNT.load(Ordering::Relaxed) > 0
}

#[derive(Default)]
struct State {
    /// Called with true when the bucket's thread is needed, and with false on closing. `None` once closed.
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
            BY_ID.lock().remove(&self.id);
            OPEN_COUNT.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Objects {
    fn drop(&mut self) {
        self.close();
    }
}

/// Passes one engine's requests for cold segments to the bucket's thread. It closes with the engine.
#[napi]
pub struct NativeObjects(Weak<Objects>, Option<Arc<Objects>>);

#[napi]
impl NativeObjects {
    /// `on_demand` is called with true when a thread must call `serve_objects()`, and with false when that
    /// thread may end.
    #[napi(catch_unwind, constructor)]
    pub fn new(
        #[napi(ts_arg_type = "(isNeeded: boolean) => void")] on_demand: Function<'_, bool, ()>,
    ) -> Result<Self> {
        let on_demand = Some(on_demand.build_threadsafe_function().weak::<true>().build()?);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let objects =
            Arc::new(Objects { id, state: Mutex::new(State { on_demand, ..State::default() }) });
        BY_ID.lock().insert(id, Arc::downgrade(&objects));
        OPEN_COUNT.fetch_add(1, Ordering::Relaxed);
        Ok(Self(Arc::downgrade(&objects), Some(objects)))
    }

    /// The id by which other threads refer to this object, or null once the engine is gone.
    #[napi(catch_unwind, getter)]
    pub fn id(&self) -> Option<u32> {
        self.0.upgrade().map(|objects| objects.id)
    }

    /// Hands ownership to the engine, so that this also closes if an unclosed engine is garbage collected.
    #[napi(catch_unwind)]
    pub fn release(&mut self) {
        self.1 = None;
    }

    /// Fails the pending requests after the bucket's thread has stopped. The next request calls `on_demand`
    /// again.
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

/// The callback keeps this object alive, so it is dropped only when its JavaScript thread ends. The bucket's
/// thread ends too, and any work that still waited for it would keep the store locked.
impl Drop for NativeObjects {
    fn drop(&mut self) {
        self.close();
    }
}

/// Converts the argument to the trait that the engine takes.
pub fn object_store(objects: Option<&NativeObjects>) -> Option<Arc<dyn ObjectStore>> {
    objects?.0.upgrade().map(|objects| objects as _)
}

fn find(id: u32) -> Option<Arc<Objects>> {
    let found = BY_ID.lock().get(&id).cloned();
    found?.upgrade()
}

/// Sends the requests of a `NativeObjects` to the calling thread, starting with those already pending. Each
/// needs exactly one call of `answer_request()` or `fail_request()`.
#[napi(catch_unwind)]
pub fn serve_objects(
    id: u32,
    #[napi(ts_arg_type = "(request: number, key: string, offset: number, length: number) => void")]
    on_request: Function<'_, Request, ()>,
) -> Result<()> {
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

/// Completes a request with the bytes that were read from the bucket.
#[napi(catch_unwind)]
pub fn answer_request(id: u32, request: u32, bytes: &[u8]) {
    reply(id, request, Ok(bytes));
}

/// Fails a request.
#[napi(catch_unwind)]
pub fn fail_request(id: u32, request: u32, problem: NativeProblem) {
    reply(id, request, Err(problem.into()));
}

/// The details of an `ERR_BUCKET` error.
#[napi(object)]
pub struct NativeProblem {
    /// The error's `reason`. An unknown one counts as `unreachable`.
    pub reason: String,
    /// The error's message.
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
