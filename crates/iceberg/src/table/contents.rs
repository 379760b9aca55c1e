//! The rows of a table: appends them to files, finds them by hash, and rewrites files.

use super::TableOptions;
use super::files::{Files, Location, TrackedFile};
use super::partial::PartialIndex;
use crate::data::{DataWriter, Row, Value};
use crate::error::Result;
use crate::format::{Field, Schema};
use crate::index::{Entry, Identity, Merge, Runs};
use crate::maintenance::{FileNames, max_file_rows};
use crate::storage::Storage;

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
    max_rows: u32,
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
    /// Built by the first change whose old row lacks a value, in a table without a key.
    pub(super) partial_index: Option<PartialIndex>,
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
        let indexes = self.index.iter().chain(self.partial_index.iter().map(|index| &index.runs));
        unsent + writer.buffered_bytes() + indexes.map(Runs::buffered_bytes).sum::<usize>()
    }

    pub(super) fn append(&mut self, row: &[Value]) -> Result<()> {
        let output = match &mut self.output {
            Some(output) => output,
            None => {
                let path = self.names.data("parquet");
                let writer = DataWriter::create(&self.storage, path.clone(), &self.schema.fields)?;
                let file = self.files.add(TrackedFile { path, ..TrackedFile::default() });
                self.output.insert(Box::new(Output {
                    next: Location { file, row: 0 },
                    max_rows: max_file_rows(row.len()),
                    writer,
                }))
            }
        };
        output.writer.write(row)?;
        let merge = Merge::Retain(&|packed| self.files.is_live(packed));
        let value = output.next.pack();
        if let Some(index) = &mut self.index {
            index.push(Entry { hash: self.identity.hash_row(row), value }, merge)?;
        }
        if let Some(PartialIndex { identity, runs }) = &mut self.partial_index {
            runs.push(Entry { hash: identity.hash_row(row), value }, merge)?;
        }
        output.next.row += 1;
        if output.writer.written_bytes() >= self.options.target_file_bytes
            || output.next.row == output.max_rows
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
        self.flush_indexes()
    }

    pub(super) fn flush_indexes(&mut self) -> Result<()> {
        let merge = Merge::Retain(&|packed| self.files.is_live(packed));
        let partial = self.partial_index.iter_mut().map(|index| &mut index.runs);
        self.index.iter_mut().chain(partial).try_for_each(|index| index.flush(merge))
    }

    /// Calls `action` with the complete index, which is built if necessary.
    pub(super) fn with_index<T>(
        &mut self,
        action: impl FnOnce(&Runs, &mut Files) -> Result<T>,
    ) -> Result<T> {
        self.flush_indexes()?;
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
}
