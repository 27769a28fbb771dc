//! The string table, which makes a batch self-contained: its events can be decoded without the store.

use hashbrown::HashSet;

use crate::error::Result;
use crate::layouts::{packed, string_row, string_table};
use crate::segment::Segment;

/// Collects what the events of a batch refer to.
#[derive(Debug)]
pub(super) struct StringTable {
    part_links: Vec<u8>,
    texts: Vec<u8>,
    rows: Vec<[u32; 4]>,
    known: HashSet<(u32, u32)>,
}

impl StringTable {
    pub(super) fn with_capacity(strings: usize) -> Self {
        Self {
            part_links: Vec::new(),
            texts: Vec::with_capacity(strings * 16),
            rows: Vec::with_capacity(strings),
            known: HashSet::with_capacity(strings),
        }
    }

    pub(super) fn add_string(&mut self, segment: &Segment, reference: u32) -> Result<()> {
        if reference == 0 || self.known.contains(&(segment.serial, reference)) {
            return Ok(());
        }
        let text = segment.string(reference)?;
        self.known.insert((segment.serial, reference));
        self.rows.push([segment.serial, reference, self.texts.len() as u32, text.len() as u32]);
        self.texts.extend_from_slice(text.as_bytes());
        Ok(())
    }

    pub(super) fn add_part_link(&mut self, link: [u8; 8]) {
        self.part_links.extend_from_slice(&link);
    }

    /// The approximate size in bytes so far.
    pub(super) fn length(&self) -> usize {
        self.texts.len() + size_of_val(self.rows.as_slice())
    }

    /// Appends the table to a batch.
    pub(super) fn append_to(mut self, out: &mut Vec<u8>) {
        let start = out.len() as u32;
        out.extend_from_slice(&self.part_links);
        let texts_at = out.len() as u32;
        out.extend_from_slice(&self.texts);
        self.rows
            .sort_unstable_by_key(|[serial, at, ..]| u64::from(*serial) << 32 | u64::from(*at));
        for [serial, reference, offset, length] in &self.rows {
            out.extend_from_slice(&packed::<{ string_row::BYTES }>(&[
                (string_row::SERIAL, &serial.to_le_bytes()),
                (string_row::REFERENCE, &reference.to_le_bytes()),
                (string_row::OFFSET, &(texts_at + offset).to_le_bytes()),
                (string_row::LENGTH, &length.to_le_bytes()),
            ]));
        }
        out.extend_from_slice(&packed::<{ string_table::BYTES }>(&[
            (string_table::STRING_COUNT, &(self.rows.len() as u32).to_le_bytes()),
            (string_table::START, &start.to_le_bytes()),
        ]));
    }
}
