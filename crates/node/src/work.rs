//! Runs engine calls off the JavaScript thread. Most run on Node's thread pool. That pool is small and an
//! exiting process waits for it, so work that may wait for a bucket or a journal runs on other threads. A panic
//! becomes an error, and never reaches Node.js.

use std::panic::{AssertUnwindSafe, catch_unwind};

use napi::bindgen_prelude::{AsyncTask, Either, JsValue, Object, ToNapiValue, TypeName};
use napi::{Env, Result, Task};
use tetralog_core::Error;
use tetralog_core::fs::without_fetching;

use crate::cold_pool;
use crate::convert::{panicked, to_js};
use crate::objects::is_any_open;
#[cfg(feature = "faults")]
use crate::simulation::{self, NativeJob};

/// The promise of a [`Work`]. `scripts/addon-types.mjs` declares it as `Promise<J>`.
#[cfg(not(feature = "faults"))]
pub type AsyncWork<T, J> = AsyncTask<Work<T, J>>;
#[cfg(feature = "faults")]
pub type AsyncWork<T, J> = Either<AsyncTask<Work<T, J>>, NativeJob>;

type BoxedJob<T> = Box<dyn FnOnce() -> tetralog_core::Result<T> + Send>;

/// A job that may wait for the bucket, and the function that gives it a thread.
pub struct BucketJob<T>(BoxedJob<T>, fn(Job) -> Result<()>);

/// A job that produces a `T` on another thread, and its conversion to a `J` on the JavaScript thread.
pub struct Work<T: Send + 'static, J: ToNapiValue + TypeName> {
    job: Option<BoxedJob<T>>,
    /// Runs if there is no `job`, or if `job` turns out to need the bucket.
    bucket_job: Option<BucketJob<T>>,
    convert: fn(T) -> J,
}

impl<T: Send + 'static, J: ToNapiValue + TypeName + 'static> Work<T, J> {
    /// Starts a job on Node's pool. A job that may need cold segments must use another constructor.
    pub fn start(
        job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
        convert: fn(T) -> J,
    ) -> AsyncWork<T, J> {
        Self { job: Some(Box::new(job)), bucket_job: None, convert }.queue()
    }

    /// Starts a read. If it turns out to need the bucket, it is repeated on a thread for cold reads.
    pub fn repeatable(
        job: impl FnOnce() -> tetralog_core::Result<T> + Clone + Send + 'static,
        convert: fn(T) -> J,
    ) -> AsyncWork<T, J> {
        let bucket_job = is_any_open().then(|| BucketJob(Box::new(job.clone()), cold_pool::run));
        Self { job: Some(Box::new(job)), bucket_job, convert }.queue()
    }

    /// Starts a read that is known to need the bucket.
    pub fn cold(
        job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
        convert: fn(T) -> J,
    ) -> AsyncWork<T, J> {
        Self { job: None, bucket_job: Some(BucketJob(Box::new(job), cold_pool::run)), convert }
            .queue()
    }

    /// Starts work that cannot be repeated. If it `may_fetch` from the bucket, it gets its own thread.
    pub fn once(
        may_fetch: bool,
        job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
        convert: fn(T) -> J,
    ) -> AsyncWork<T, J> {
        if !may_fetch {
            return Self::start(job, convert);
        }
        let bucket_job = Some(BucketJob(Box::new(job), |job| spawn("tetralog-work", job)));
        Self { job: None, bucket_job, convert }.queue()
    }

    #[cfg(not(feature = "faults"))]
    fn queue(self) -> AsyncWork<T, J> {
        AsyncTask::new(self)
    }

    #[cfg(feature = "faults")]
    fn queue(mut self) -> AsyncWork<T, J> {
        if let Some(BucketJob(job, _)) = self.bucket_job.take_if(|_| simulation::is_on()) {
            return Either::B(NativeJob::of(true, job, self.convert));
        }
        match self.job.take_if(|_| simulation::is_on()) {
            Some(job) => Either::B(NativeJob::of(false, job, self.convert)),
            None => Either::A(AsyncTask::new(self)),
        }
    }
}

impl<T: Send + 'static, J: ToNapiValue + TypeName + 'static> Task for Work<T, J> {
    /// `None` if the job must run outside Node's pool.
    type Output = Option<T>;
    type JsValue = Either<J, Object<'static>>;

    fn compute(&mut self) -> Result<Option<T>> {
        let Some(job) = self.job.take() else { return Ok(None) };
        if self.bucket_job.is_none() {
            return run(job).map(Some);
        }
        let result = run(|| unless_cold(job));
        // The fallback holds clones of the job's data. Drop them here, so that the JavaScript thread never
        // frees them.
        self.bucket_job.take_if(|_| !matches!(result, Ok(None)));
        result
    }

    fn resolve(&mut self, env: Env, output: Option<T>) -> Result<Self::JsValue> {
        if let Some(output) = output {
            return Ok(Either::A((self.convert)(output)));
        }
        let BucketJob(job, start) = self.bucket_job.take().ok_or_else(panicked)?;
        let (job, promise) = job_with_promise(&env, job, self.convert)?;
        start(job).map(|()| Either::B(Object::from_raw(env.raw(), promise.raw())))
    }
}

/// Runs a job without access to the bucket. Returns `None` if it needs the bucket.
pub fn unless_cold<T>(
    job: impl FnOnce() -> tetralog_core::Result<T>,
) -> tetralog_core::Result<Option<T>> {
    match without_fetching(job) {
        Err(Error::WouldFetch) => Ok(None),
        result => result.map(Some),
    }
}

/// Runs a job on this thread.
pub fn run<T>(job: impl FnOnce() -> tetralog_core::Result<T>) -> Result<T> {
    match catch_unwind(AssertUnwindSafe(job)) {
        Ok(result) => result.map_err(|error| to_js(&error)),
        Err(_) => Err(panicked()),
    }
}

/// A job for a thread outside Node's pool.
pub type Job = Box<dyn FnOnce() + Send>;

/// Creates a job, and the promise that it settles.
pub fn job_with_promise<T: Send + 'static, J: ToNapiValue + 'static>(
    env: &Env,
    job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
    convert: fn(T) -> J,
) -> Result<(Job, Object<'_>)> {
    let (deferred, promise) = env.create_deferred()?;
    let settle = move || {
        let result = run(job);
        deferred.resolve(move |_| result.map(convert));
    };
    Ok((Box::new(settle), promise))
}

/// Starts a detached thread.
pub fn spawn(name: &str, job: Job) -> Result<()> {
    let thread = std::thread::Builder::new().name(name.into()).spawn(job);
    thread.map(drop).map_err(|error| to_js(&Error::io(name.as_ref(), &error)))
}

/// Starts a job on a new thread, and returns its promise.
pub fn on_own_thread<'env, T: Send + 'static, J: ToNapiValue + 'static>(
    env: &'env Env,
    name: &str,
    job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
    convert: fn(T) -> J,
) -> Result<Object<'env>> {
    #[cfg(feature = "faults")]
    if simulation::is_on() {
        return NativeJob::of(true, job, convert).into_object(env);
    }
    let (job, promise) = job_with_promise(env, job, convert)?;
    spawn(name, job).map(|()| promise)
}

/// The promise of a job that writes. `scripts/addon-types.mjs` declares it as `Promise<J>`.
pub type WriteTask<'env, T, J> = Result<Either<AsyncWork<T, J>, Object<'env>>>;

/// Starts a job that writes. If it `may_wait` for a journal or a bucket, it gets its own thread.
pub fn start_write<T: Send + 'static, J: ToNapiValue + TypeName + 'static>(
    env: &Env,
    may_wait: bool,
    job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
    convert: fn(T) -> J,
) -> WriteTask<'_, T, J> {
    if !may_wait {
        return Ok(Either::A(Work::start(job, convert)));
    }
    on_own_thread(env, "tetralog-decide", job, convert).map(Either::B)
}
