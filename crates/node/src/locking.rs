//! The lock of a directory that has no store yet.

use napi::bindgen_prelude::AsyncTask;
use napi_derive::napi;
use tetralog_core::DirectoryLock;

use crate::work::Work;

/// A lock that is held.
#[napi]
#[derive(Debug)]
pub struct NativeLock {
    lock: Option<DirectoryLock>,
}

#[napi]
impl NativeLock {
    /// Gives it up.
    #[napi(catch_unwind)]
    pub fn release(&mut self) {
        drop(self.lock.take());
    }
}

/// Takes the writer's lock of a directory.
#[napi(catch_unwind)]
pub fn lock_directory(path: String) -> AsyncTask<Work<DirectoryLock, NativeLock>> {
    Work::start(move || DirectoryLock::take(path.as_ref()), |lock| NativeLock { lock: Some(lock) })
}
