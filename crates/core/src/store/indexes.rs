//! Declared indexes. Setting a value of the state log declares one: see `state/indexes.rs`.

use super::Store;
use crate::error::Result;
use crate::index::IndexStatus;

impl Store {
    /// The declared indexes, by name.
    pub fn indexes(&self) -> Result<Vec<IndexStatus>> {
        self.state().load_indexes()?;
        self.raw.index_status()
    }

    /// Lets the files that indexes lack be built in the background. Fails once with the error of the last attempt.
    pub fn resume_index_build(&self) -> Result<()> {
        self.raw.resume_index_build()
    }
}
