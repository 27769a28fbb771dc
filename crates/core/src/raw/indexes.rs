//! The declared indexes of a log.

use std::sync::Arc;

use super::RawStore;
use crate::error::{Error, Result};
use crate::index::{
    DeclaredIndexes, IndexBuilder, IndexDefinition, IndexStatus, VALUE_FILE_ENDING,
};

impl RawStore {
    /// Whether any file of a declared index is there.
    pub(crate) fn has_value_files(&self) -> bool {
        let names = self.fs().list(&self.shared.runs_directory()).unwrap_or_default();
        names.iter().any(|name| name.ends_with(VALUE_FILE_ENDING))
    }

    /// Replaces the definitions. A writer then builds and removes files in the background.
    pub(crate) fn declare_indexes(&self, definitions: Vec<IndexDefinition>) -> Result<()> {
        let is_unchanged = match &self.shared.layout().declared {
            Some(current) => current.definitions == definitions,
            None => definitions.is_empty() && !(self.writer.is_some() && self.has_value_files()),
        };
        if is_unchanged {
            return Ok(());
        }
        let builder = self.working_writer()?.map(|writer| writer.maintenance());
        let indexes = DeclaredIndexes {
            definitions,
            fs: Arc::clone(&self.shared.fs),
            directory: self.shared.runs_directory(),
            builder: builder.map(|builder| Arc::downgrade(builder) as _),
        };
        for part in &self.shared.layout().parts {
            indexes.release_deleted(part);
        }
        self.shared.change_layout(|layout| layout.declared = Some(Arc::new(indexes)));
        if let Some(builder) = builder {
            builder.wake();
        }
        Ok(())
    }

    pub(crate) fn index_status(&self) -> Result<Vec<IndexStatus>> {
        self.with_view(|view| {
            let status = view.declared().map(|indexes| indexes.status(view.parts(), view.end()));
            Ok(status.unwrap_or_default())
        })
    }

    pub(crate) fn resume_index_build(&self) -> Result<()> {
        self.check_writable()?;
        self.working_writer()?.ok_or(Error::Closed)?.maintenance().resume_index_build()
    }
}
