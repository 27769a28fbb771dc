//! Runs work on other threads than that of JavaScript. A panic becomes an error and never reaches
//! Node.

use std::panic::{AssertUnwindSafe, catch_unwind};

use napi::bindgen_prelude::{AsyncTask, Either, JsValue, Object, ToNapiValue, TypeName};
use napi::{Env, Result, Task};
use tetralog_core::Error;
use tetralog_core::fs::without_fetching;

use crate::cold_pool;
use crate::convert::{panicked, to_js};
use crate::objects::is_any_open;

type Boxed<T> = Box<dyn FnOnce() -> tetralog_core::Result<T> + Send>;

/// A job that may wait for the bucket, and the function that gives it a thread.
pub struct Moved<T>(Boxed<T>, fn(Job) -> Result<()>);

/// A job for a thread of the pool, and a conversion of its result for the JavaScript thread. No thread of the pool
/// waits for the bucket, so a job that may need cold segments has one of the other constructors.
pub struct Work<T: Send + 'static, J: ToNapiValue + TypeName> {
    job: Option<Boxed<T>>,
    /// Runs if there is no `job`, or that needs the bucket.
    moved: Option<Moved<T>>,
    convert: fn(T) -> J,
}

impl<T: Send + 'static, J: ToNapiValue + TypeName + 'static> Work<T, J> {
    pub fn start(
        job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
        convert: fn(T) -> J,
    ) -> AsyncTask<Self> {
        AsyncTask::new(Self { job: Some(Box::new(job)), moved: None, convert })
    }

    /// Starts a read. If it turns out to need the bucket, it is repeated on a thread for cold reads.
    pub fn repeatable(
        job: impl FnOnce() -> tetralog_core::Result<T> + Clone + Send + 'static,
        convert: fn(T) -> J,
    ) -> AsyncTask<Self> {
        let moved = is_any_open().then(|| Moved(Box::new(job.clone()), cold_pool::run));
        AsyncTask::new(Self { job: Some(Box::new(job)), moved, convert })
    }

    /// Starts a read that is known to need the bucket.
    pub fn cold(
        job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
        convert: fn(T) -> J,
    ) -> AsyncTask<Self> {
        AsyncTask::new(Self {
            job: None,
            moved: Some(Moved(Box::new(job), cold_pool::run)),
            convert,
        })
    }

    /// Starts work that cannot be repeated. If it `may_fetch`, it gets a thread of its own.
    pub fn once(
        may_fetch: bool,
        job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
        convert: fn(T) -> J,
    ) -> AsyncTask<Self> {
        if !may_fetch {
            return Self::start(job, convert);
        }
        let moved = Some(Moved(Box::new(job), |job| spawn("tetralog-work", job)));
        AsyncTask::new(Self { job: None, moved, convert })
    }
}

impl<T: Send + 'static, J: ToNapiValue + TypeName + 'static> Task for Work<T, J> {
    /// `None` if the job has to move.
    type Output = Option<T>;
    type JsValue = Either<J, Object<'static>>;

    fn compute(&mut self) -> Result<Option<T>> {
        let Some(job) = self.job.take() else { return Ok(None) };
        if self.moved.is_none() {
            return run(job).map(Some);
        }
        let result = run(|| unless_cold(job));
        // It has copies of what the job holds, which must not be freed on the JavaScript thread.
        self.moved.take_if(|_| !matches!(result, Ok(None)));
        result
    }

    fn resolve(&mut self, env: Env, output: Option<T>) -> Result<Self::JsValue> {
        if let Some(output) = output {
            return Ok(Either::A((self.convert)(output)));
        }
        let Moved(job, start) = self.moved.take().ok_or_else(panicked)?;
        let (job, promise) = promised(&env, job, self.convert)?;
        start(job).map(|()| Either::B(Object::from_raw(env.raw(), promise.raw())))
    }
}

/// Runs a job as far as it needs no bucket. Returns `None` if it does.
pub fn unless_cold<T>(
    job: impl FnOnce() -> tetralog_core::Result<T>,
) -> tetralog_core::Result<Option<T>> {
    match without_fetching(job) {
        Err(Error::WouldFetch) => Ok(None),
        result => result.map(Some),
    }
}

fn run<T>(job: impl FnOnce() -> tetralog_core::Result<T>) -> Result<T> {
    match catch_unwind(AssertUnwindSafe(job)) {
        Ok(result) => result.map_err(|error| to_js(&error)),
        Err(_) => Err(panicked()),
    }
}

/// A job for a thread that is not of the pool.
pub type Job = Box<dyn FnOnce() + Send>;

/// Makes a job, and the promise that it settles.
pub fn promised<T: Send + 'static, J: ToNapiValue + 'static>(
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

/// Starts a thread that nobody waits for.
pub fn spawn(name: &str, job: Job) -> Result<()> {
    let thread = std::thread::Builder::new().name(name.into()).spawn(job);
    thread.map(drop).map_err(|error| to_js(&Error::io(name.as_ref(), &error)))
}

/// The promise of a job that writes.
pub type Writing<'env, T, J> = Result<Either<AsyncTask<Work<T, J>>, Object<'env>>>;

/// Starts a job that writes. If it `may_wait` for a journal or a bucket, it has a thread of its own: the
/// pool would run out of threads, and a process that exits waits for those of the pool.
pub fn writing<T: Send + 'static, J: ToNapiValue + TypeName + 'static>(
    env: &Env,
    may_wait: bool,
    job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
    convert: fn(T) -> J,
) -> Writing<'_, T, J> {
    if !may_wait {
        return Ok(Either::A(Work::start(job, convert)));
    }
    let (job, promise) = promised(env, job, convert)?;
    spawn("tetralog-decide", job).map(|()| Either::B(promise))
}
