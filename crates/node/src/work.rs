//! Runs work on other threads than that of JavaScript. A panic becomes an error and never reaches
//! Node.

use std::panic::{AssertUnwindSafe, catch_unwind};

use napi::bindgen_prelude::{AsyncTask, Either, Object, ToNapiValue, TypeName};
use napi::{Env, Result, Task};

use crate::convert::{panicked, to_js};

/// A job for a thread of the pool, and a conversion of its result for the JavaScript thread.
pub struct Work<T: Send + 'static, J: ToNapiValue + TypeName> {
    job: Option<Box<dyn FnOnce() -> tetralog_core::Result<T> + Send>>,
    convert: fn(T) -> J,
}

impl<T: Send + 'static, J: ToNapiValue + TypeName> Work<T, J> {
    pub fn start(
        job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
        convert: fn(T) -> J,
    ) -> AsyncTask<Self> {
        AsyncTask::new(Self { job: Some(Box::new(job)), convert })
    }
}

impl<T: Send + 'static, J: ToNapiValue + TypeName> Task for Work<T, J> {
    type Output = T;
    type JsValue = J;

    fn compute(&mut self) -> Result<T> {
        let Some(job) = self.job.take() else {
            return Err(panicked());
        };
        run(job)
    }

    fn resolve(&mut self, _env: Env, output: T) -> Result<J> {
        Ok((self.convert)(output))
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
    thread.map(drop).map_err(|error| to_js(&tetralog_core::Error::io(name.as_ref(), &error)))
}

/// The promise of a job that writes.
pub type Writing<'env, T, J> = Result<Either<AsyncTask<Work<T, J>>, Object<'env>>>;

/// Starts a job that writes. That of a node has a thread of its own, because it waits for the journal: the
/// pool would run out of threads, and a process that exits waits for those of the pool.
pub fn writing<T: Send + 'static, J: ToNapiValue + TypeName + 'static>(
    env: &Env,
    is_node: bool,
    job: impl FnOnce() -> tetralog_core::Result<T> + Send + 'static,
    convert: fn(T) -> J,
) -> Writing<'_, T, J> {
    if !is_node {
        return Ok(Either::A(Work::start(job, convert)));
    }
    let (job, promise) = promised(env, job, convert)?;
    spawn("tetralog-decide", job).map(|()| Either::B(promise))
}
