//! Declared indexes. Setting a value of the state log declares one: see `state/indexes.rs`.

use super::Store;
use crate::error::Result;
use crate::index::IndexStatus;
use crate::submission::{CostlyCondition, costly_conditions};

impl Store {
    /// The declared indexes, by name.
    pub fn indexes(&self) -> Result<Vec<IndexStatus>> {
        self.state().load_indexes()?;
        self.raw.index_status()
    }

    /// The conditions of a submission that could keep the writer busy for long. It never waits, so a
    /// read-only store answers from the events and indexes that it has seen.
    pub fn costly_conditions(&self, submission: &[u8]) -> Vec<CostlyCondition> {
        let shared = &self.raw.shared;
        costly_conditions(submission, shared.watermark(), |filter| {
            shared
                .layout()
                .declared
                .as_ref()
                .is_some_and(|all| all.serving(filter).next().is_some())
        })
    }

    /// Resumes building missing index files in the background. If the last attempt failed, returns
    /// its error once.
    pub fn resume_index_build(&self) -> Result<()> {
        self.raw.resume_index_build()
    }
}
