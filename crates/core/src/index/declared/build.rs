//! Builds the value files of a part, either from the log or by merging the value files of smaller parts.

use std::sync::Arc;

use super::file::ValueWriter;
use super::{DeclaredIndexes, IndexDefinition, each_hash_at};
use crate::error::{AtPath, Result};
use crate::fs::{Moment, borrowing};
use crate::index::keys::Pace;
use crate::index::{Criterion, IndexFile};

/// Bytes of log read between two calls of `pace`. Also the unit of read-ahead.
const STEP_BYTES: u64 = 2 << 20;

impl DeclaredIndexes {
    /// Writes a part's missing value files. `sources` are the parts that it was merged from, if any. If a source
    /// lacks the file for an index, that index is left for a later call.
    pub(crate) fn write_files(
        &self,
        part: &IndexFile,
        sources: &[Arc<IndexFile>],
        pace: Pace<'_>,
    ) -> Result<()> {
        for definition in &self.definitions {
            let lacks = |part: &IndexFile| self.lacks(part, definition);
            if !lacks(part) || sources.iter().any(|source| lacks(source)) {
                continue;
            }
            self.fs.create_dir_all(&self.directory).at(&self.directory)?;
            let mut out = ValueWriter::new(&*self.fs, &self.directory, part, definition.key)?;
            borrowing(|| match sources {
                [] => add_records(part, definition, &mut out, pace),
                _ => sources
                    .iter()
                    .try_for_each(|source| self.add_rows(source, definition, &mut out, pace)),
            })?;
            out.finish()?;
        }
        Ok(())
    }

    fn add_rows(
        &self,
        source: &IndexFile,
        definition: &IndexDefinition,
        out: &mut ValueWriter<'_>,
        pace: Pace<'_>,
    ) -> Result<()> {
        let Some(file) = self.file_of(source, definition) else {
            return add_records(source, definition, out, pace);
        };
        pace()?;
        let own = source.base()..source.summary().next_position();
        file.each_row(
            |hash, position| {
                if own.contains(&position) { out.push(hash, position) } else { Ok(()) }
            },
        )
    }
}

fn add_records(
    part: &IndexFile,
    definition: &IndexDefinition,
    out: &mut ValueWriter<'_>,
    pace: Pace<'_>,
) -> Result<()> {
    let (segment, end) = (part.segment(), part.extent().end);
    let (mut hashes, mut next_step) = (Vec::new(), 0);
    let of_facts =
        definition.fact_patterns().map(|facts| part.with(&Criterion::Fact(&facts))).transpose()?;
    let is_indexed = |local: &u32| of_facts.as_ref().is_none_or(|set| set.contains(*local));
    for local in (0..part.count()).filter(is_indexed) {
        let Some(offset) = part.offset(local)?.map(u64::from) else { continue };
        if offset >= next_step {
            pace()?;
            next_step = offset + STEP_BYTES;
            segment.ask_ahead(offset..end.min(next_step + STEP_BYTES), Moment::now());
        }
        each_hash_at(segment, offset, definition, |hash| hashes.push(hash))?;
        hashes.sort_unstable();
        hashes.dedup();
        for hash in hashes.drain(..) {
            out.push(hash, part.base() + u64::from(local))?;
        }
    }
    Ok(())
}
