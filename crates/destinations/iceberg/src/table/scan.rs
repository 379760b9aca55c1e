//! Streams the live rows of a table.

use super::TableWriter;
use super::files::Files;
use crate::data::{Row, RowReader};
use crate::error::Result;
use crate::format::{Field, TableMetadata};
use crate::storage::Storage;

/// Reads the current snapshot with the current schema. The rows have no particular order.
pub(crate) fn scan(storage: &Storage, metadata: &TableMetadata) -> Result<Scan> {
    Ok(Scan {
        storage: storage.clone(),
        fields: metadata.schema().fields.clone(),
        unread: Files::load(storage, metadata)?,
        current: None,
    })
}

impl TableWriter {
    /// Reads the rows as of the last flush, including uncommitted ones.
    pub(crate) fn scan(&self) -> Scan {
        let mut unread = Files::default();
        for file in self.contents.files.data.values().filter(|file| !file.is_empty()) {
            unread.add(file.clone());
        }
        let storage = self.contents.storage.clone();
        Scan { storage, fields: self.schema().fields.clone(), unread, current: None }
    }
}

/// An iterator over rows that keeps one file open. It ends after an error.
pub(crate) struct Scan {
    storage: Storage,
    fields: Vec<Field>,
    unread: Files,
    current: Option<OpenFile>,
}

struct OpenFile {
    reader: RowReader,
    positions: roaring::bitmap::IntoIter,
}

impl Scan {
    pub(crate) fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// Chooses other fields, before the first row is read.
    pub(crate) fn with_fields(self, fields: Vec<Field>) -> Self {
        Self { fields, ..self }
    }

    fn next_row(&mut self) -> Result<Option<Row>> {
        loop {
            if let Some(file) = &mut self.current
                && let Some(position) = file.positions.next()
            {
                return Ok(Some(file.reader.read(position)?.to_vec()));
            }
            let Some((_, file)) = self.unread.data.pop_first() else { return Ok(None) };
            let reader = file.open(&self.storage, &self.fields)?;
            self.current = Some(OpenFile { reader, positions: file.live_rows().into_iter() });
        }
    }
}

impl Iterator for Scan {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.next_row();
        if row.is_err() {
            self.unread.data.clear();
            self.current = None;
        }
        row.transpose()
    }
}
