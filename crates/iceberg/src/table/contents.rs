//! The rows of a table: appends them to files, finds them by hash, and rewrites files.

use super::TableOptions;
use super::files::{Files, Location, TrackedFile};
use crate::data::{DataWriter, Row, Value};
use crate::error::Result;
use crate::format::{Field, Schema};
use crate::index::{Entry, Identity, Merge, Runs};
use crate::maintenance::FileNames;
use crate::storage::Storage;

/// Limits files whose rows compress to almost nothing.
const MAX_FILE_ROWS: u32 = 1 << 24;

/// Fills a new field from the field that it replaces, for a type change that Iceberg does not allow.
pub(crate) struct Conversion {
    pub(crate) from: Field,
    /// The id of the new field.
    pub(crate) to: i32,
    pub(crate) convert: Box<dyn Fn(Value) -> Value>,
}

/// The data file that receives new rows.
pub(super) struct Output {
    next: Location,
    writer: DataWriter,
}

/// The table as the next commit will show it.
pub(super) struct Contents {
    pub(super) storage: Storage,
    pub(super) options: TableOptions,
    pub(super) names: FileNames,
    pub(super) schema: Schema,
    pub(super) identity: Identity,
    pub(super) files: Files,
    /// Has an entry for every live row, and for some deleted ones. Built by the first lookup.
    pub(super) index: Option<Runs>,
    pub(super) output: Option<Box<Output>>,
}

impl Contents {
    pub(super) fn buffered_bytes(&self) -> usize {
        /// An allowance for the buffers of an open file. It also limits the number of open files.
        const OPEN_FILE_BYTES: usize = 1 << 20;
        /// The limit of what an upload to S3 holds back.
        const UPLOAD_BYTES: usize = 8 << 20;
        let Some(Output { writer, .. }) = self.output.as_deref() else { return 0 };
        let unsent = (writer.written_bytes() as usize).clamp(OPEN_FILE_BYTES, UPLOAD_BYTES);
        unsent + writer.buffered_bytes() + self.index.as_ref().map_or(0, Runs::buffered_bytes)
    }

    pub(super) fn append(&mut self, row: &[Value]) -> Result<()> {
        let output = match &mut self.output {
            Some(output) => output,
            None => {
                let path = self.names.data("parquet");
                let writer = DataWriter::create(&self.storage, path.clone(), &self.schema.fields)?;
                let file = self.files.add(TrackedFile { path, ..TrackedFile::default() });
                self.output.insert(Box::new(Output { next: Location { file, row: 0 }, writer }))
            }
        };
        output.writer.write(row)?;
        if let Some(index) = &mut self.index {
            let entry = Entry { hash: self.identity.hash_row(row), value: output.next.pack() };
            index.push(entry, Merge::Retain(&|packed| self.files.is_live(packed)))?;
        }
        output.next.row += 1;
        if output.writer.written_bytes() >= self.options.target_file_bytes
            || output.next.row == MAX_FILE_ROWS
        {
            self.close_output()?;
        }
        Ok(())
    }

    pub(super) fn is_output(&self, file: u32) -> bool {
        self.output.as_ref().is_some_and(|output| output.next.file == file)
    }

    /// Finishes the open data file, so that its rows can be counted and read.
    pub(super) fn close_output(&mut self) -> Result<()> {
        if let Some(output) = self.output.take()
            && let Some(file) = self.files.data.get_mut(&output.next.file)
        {
            let description = output.writer.finish()?;
            file.rows = output.next.row;
            file.bytes = description.file_size_in_bytes.cast_unsigned();
            file.added = Some(description);
        }
        self.flush_index()
    }

    fn flush_index(&mut self) -> Result<()> {
        let Some(index) = &mut self.index else { return Ok(()) };
        index.flush(Merge::Retain(&|packed| self.files.is_live(packed)))
    }

    /// Calls `action` with the complete index, which is built if necessary.
    pub(super) fn with_index<T>(
        &mut self,
        action: impl FnOnce(&Runs, &mut Files) -> Result<T>,
    ) -> Result<T> {
        self.flush_index()?;
        let index = match self.index.take() {
            Some(index) => index,
            None => {
                self.close_output()?;
                let mut index = Runs::new(&self.options.scratch);
                self.index_files(&mut index, self.identity.clone(), &self.files.ids())?;
                index
            }
        };
        action(self.index.insert(index), &mut self.files)
    }

    /// Adds the live rows of some files to an index. Reads only the identifying columns.
    pub(super) fn index_files(
        &self,
        index: &mut Runs,
        mut identity: Identity,
        ids: &[u32],
    ) -> Result<()> {
        let merge = Merge::Retain(&|packed| self.files.is_live(packed));
        for &id in ids {
            let file = &self.files.data[&id];
            if file.is_empty() {
                continue;
            }
            let mut reader = file.open(&self.storage, &identity.fields)?;
            for row in file.live_rows() {
                let hash = identity.hash_values(reader.read(row)?);
                index.push(Entry { hash, value: Location { file: id, row }.pack() }, merge)?;
            }
        }
        index.flush(merge)
    }

    /// Moves the live rows of some files to new ones.
    pub(super) fn rewrite(&mut self, ids: &[u32], conversions: &[Conversion]) -> Result<()> {
        self.close_output()?;
        let mut sources = Vec::new();
        let mut converters = Vec::new();
        for field in &self.schema.fields {
            let conversion = conversions.iter().find(|conversion| conversion.to == field.id);
            sources.push(conversion.map_or(field, |conversion| &conversion.from).clone());
            converters.push(conversion.map(|conversion| &conversion.convert));
        }
        for id in ids {
            let Some(file) = self.files.data.get_mut(id).filter(|file| !file.is_empty()) else {
                continue;
            };
            let mut reader = file.open(&self.storage, &sources)?;
            let live = file.live_rows();
            file.delete_all();
            for position in live {
                let row = reader.read(position)?;
                if conversions.is_empty() {
                    self.append(row)?;
                    continue;
                }
                let converted =
                    row.iter().zip(&converters).map(|(value, converter)| match converter {
                        Some(convert) => convert(value.clone()),
                        None => value.clone(),
                    });
                self.append(&converted.collect::<Row>())?;
            }
        }
        self.close_output()
    }

    /// Scans for rows that have the known values of `partial`. Returns one only if all are equal.
    pub(super) fn complete(&mut self, partial: &[Value]) -> Result<Option<Row>> {
        self.close_output()?;
        let wanted = self.identity.hash_row(partial);
        let mut found: Option<Row> = None;
        let mut masked = Row::new();
        for file in self.files.data.values().filter(|file| !file.is_empty()) {
            let mut reader = file.open(&self.storage, &self.schema.fields)?;
            for position in file.live_rows() {
                let row = reader.read(position)?;
                masked.clear();
                masked.extend(partial.iter().zip(row).map(|(known, value)| match known {
                    Value::Unchanged => Value::Unchanged,
                    _ => value.clone(),
                }));
                if self.identity.hash_row(&masked) == wanted {
                    let first = found.get_or_insert_with(|| row.to_vec());
                    if self.identity.hash_row(first) != self.identity.hash_row(row) {
                        return Ok(None);
                    }
                }
            }
        }
        Ok(found)
    }
}
