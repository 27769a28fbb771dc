//! A value that is opened at the first access, once for all threads.

use std::sync::OnceLock;

use super::wait_policy;
use crate::error::{Error, Result};

/// A value that is either open from the start or opened at the first access.
#[derive(Debug)]
pub(crate) struct FirstTouch<T>(OnceLock<T>);

impl<T> FirstTouch<T> {
    /// Creates a value that is opened on first access.
    pub(crate) const fn lazy() -> Self {
        Self(OnceLock::new())
    }

    /// Wraps a value that is already open.
    pub(crate) fn opened(value: T) -> Self {
        Self(OnceLock::from(value))
    }

    /// Returns the value if it is open.
    #[inline]
    pub(crate) fn if_open(&self) -> Option<&T> {
        self.0.get()
    }

    /// Returns the value, opening it on first access. On a thread that must not wait, it fails instead of
    /// opening.
    #[inline]
    pub(crate) fn get(&self, open: impl FnOnce() -> Result<T>) -> Result<&T> {
        match self.0.get() {
            Some(value) => Ok(value),
            None => self.open_now(open),
        }
    }

    #[cold]
    fn open_now(&self, open: impl FnOnce() -> Result<T>) -> Result<&T> {
        if wait_policy::must_not_wait() {
            return Err(Error::WouldWait);
        }
        let value = open()?;
        Ok(self.0.get_or_init(|| value))
    }
}
