//! Locks a directory that holds no store yet, while a clone or restore fills it.

use napi_derive::napi;
use tetralog_core::DirectoryLock;

use crate::work::{AsyncWork, Work};

/// The writer's lock on a directory.
#[napi]
#[derive(Debug)]
pub struct NativeLock {
    lock: Option<DirectoryLock>,
}

#[napi]
impl NativeLock {
    /// Unlocks the directory.
    #[napi(catch_unwind)]
    pub fn release(&mut self) {
        drop(self.lock.take());
    }
}

/// Takes the writer's lock on a directory, without opening a store.
#[napi(catch_unwind)]
pub fn lock_directory(path: String) -> AsyncWork<DirectoryLock, NativeLock> {
    Work::start(move || DirectoryLock::take(path.as_ref()), |lock| NativeLock { lock: Some(lock) })
}
