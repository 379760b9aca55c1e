//! The rows of a table: appends them to files, and finds them by hash.

use super::TableOptions;
use super::files::{Files, Location, TrackedFile};
use super::partial::PartialIndex;
use super::unarranged::Unarranged;
use crate::data::{Arrangement, DataWriter, Finisher, Value};
use crate::error::Result;
use crate::format::{DataFile, NewSpec, Partition, PartitionSpec, Schema, TableMetadata};
use crate::index::{Identity, IndexEntry, Merge, Runs};
use crate::maintenance::{FileNames, max_file_rows};
use crate::storage::Storage;

/// The data file that receives new rows.
pub(super) struct Output {
    next: Location,
    max_rows: u32,
    partition: Partition,
    writer: DataWriter,
}

/// The table as the next commit will show it.
pub(super) struct Contents {
    pub(super) storage: Storage,
    pub(super) options: TableOptions,
    pub(super) names: FileNames,
    pub(super) schema: Schema,
    /// The spec that is committed together with `schema`, if it needs a new one.
    pub(super) new_spec: Option<NewSpec>,
    pub(super) identity: Identity,
    pub(super) files: Files,
    /// Has an entry for every live row of a file, and for some deleted ones. Built by the first lookup.
    pub(super) index: Option<Runs>,
    /// Built by the first change whose old row lacks a value, in a table without a key.
    pub(super) partial_index: Option<PartialIndex>,
    /// One index for each foreign key whose action has been applied.
    pub(super) reference_indexes: Vec<PartialIndex>,
    pub(super) arrangement: Arrangement,
    /// Whether new files are encoded on another thread, which needs the memory of a second row group.
    pub(super) overlaps_row_groups: bool,
    /// The rows that wait to be sorted. Only one file receives rows, however many partitions they have.
    pub(super) unarranged: Unarranged,
    /// The size of the spills that have ended, until the writer reports it.
    pub(super) spilled_bytes: u64,
    output: Option<Box<Output>>,
    /// The full files that [`Self::finish_file`] has yet to record.
    finisher: Finisher,
}

impl Contents {
    /// Describes a table without loading its files.
    pub(super) fn new(
        storage: &Storage,
        options: &TableOptions,
        names: &FileNames,
        metadata: &TableMetadata,
        schema: Schema,
        new_spec: Option<NewSpec>,
        key: &[i32],
    ) -> Result<Self> {
        let spec = match &new_spec {
            Some(new) => metadata.bind_spec(new.id, new.fields.clone(), &schema)?,
            None => metadata.spec(metadata.default_spec_id, &schema)?,
        };
        Ok(Self {
            storage: storage.clone(),
            options: options.clone(),
            names: names.clone(),
            identity: Identity::new(&schema, key)?,
            arrangement: Arrangement::new(metadata, &schema, &spec)?,
            schema,
            new_spec,
            files: Files::default(),
            index: None,
            partial_index: None,
            reference_indexes: Vec::new(),
            overlaps_row_groups: false,
            unarranged: Unarranged::new(&options.scratch),
            spilled_bytes: 0,
            output: None,
            finisher: Finisher::default(),
        })
    }

    /// Returns a committed spec, or the new one.
    pub(super) fn spec(&self, metadata: &TableMetadata, id: i32) -> Result<PartitionSpec> {
        match &self.new_spec {
            Some(new) if new.id == id => metadata.bind_spec(id, new.fields.clone(), &self.schema),
            _ => metadata.spec(id, &self.schema),
        }
    }

    /// Returns the spec of new files.
    pub(super) fn default_spec(&self, metadata: &TableMetadata) -> Result<PartitionSpec> {
        self.spec(metadata, self.new_spec.as_ref().map_or(metadata.default_spec_id, |new| new.id))
    }

    /// Adopts the partition spec, the sort order and the folders of a table's new version.
    pub(super) fn follow_settings(&mut self, metadata: &TableMetadata) -> Result<()> {
        self.names = FileNames::new(metadata, self.names.epoch);
        let arrangement = Arrangement::new(metadata, &self.schema, &self.default_spec(metadata)?)?;
        if arrangement != self.arrangement {
            self.close_output()?;
            self.arrangement = arrangement;
        }
        Ok(())
    }

    pub(super) fn drop_secondary_indexes(&mut self) {
        self.partial_index = None;
        self.reference_indexes.clear();
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.unarranged.buffered_bytes() + self.output_bytes()
    }

    fn output_bytes(&self) -> usize {
        /// An allowance for the buffers of an open file. It also limits the number of open files.
        const OPEN_FILE_BYTES: usize = 1 << 20;
        /// The maximum number of bytes that an upload to S3 buffers.
        const UPLOAD_BYTES: usize = 8 << 20;
        let Some(Output { writer, .. }) = self.output.as_deref() else { return 0 };
        let unsent = (writer.written_bytes() as usize).clamp(OPEN_FILE_BYTES, UPLOAD_BYTES);
        let secondary = self.partial_index.iter().chain(&self.reference_indexes);
        let indexes = self.index.iter().chain(secondary.map(|index| &index.runs));
        unsent + writer.buffered_bytes() + indexes.map(Runs::buffered_bytes).sum::<usize>()
    }

    /// Adds a row. The indexes may lack it until [`Self::write_arranged`] has run.
    pub(super) fn append(&mut self, row: &[Value]) -> Result<()> {
        if self.arrangement.is_plain() {
            return self.write(row, &self.arrangement.partition_of(row));
        }

        // Without an index, no hash is needed: the first lookup writes all rows, and then builds one.
        let hash = self.index.is_some().then(|| self.identity.hash_row(row));
        self.unarranged.push(row, hash, &self.arrangement)?;
        if self.unarranged.buffered_bytes() >= self.options.buffer_bytes {
            self.spill_unarranged()?;
        }
        Ok(())
    }

    /// Frees the memory of the waiting rows. They go to data files only if their spill is at its limit.
    pub(super) fn spill_unarranged(&mut self) -> Result<()> {
        if self.unarranged.buffered_bytes() == 0 {
            return Ok(());
        }
        if self.unarranged.may_spill() { self.unarranged.spill() } else { self.write_arranged() }
    }

    /// Writes the waiting rows to one sorted file for each of their partitions.
    pub(super) fn write_arranged(&mut self) -> Result<()> {
        if self.unarranged.is_unused() {
            return Ok(());
        }

        let rows = self.unarranged.take();
        self.spilled_bytes += rows.spilled_bytes();
        self.finish_file()?;
        // The rest of the memory is for the row groups of the open file.
        rows.drain(self.options.buffer_bytes / 2, |row| {
            self.write(row, &self.arrangement.partition_of(row))
        })?;
        self.finish_file()?;
        self.flush_indexes()
    }

    /// Writes a row, which must not sort before the previous row of the open file. If the rows have
    /// several partitions, [`Self::finish_file`] must follow before any of them is counted or read.
    pub(super) fn write(&mut self, row: &[Value], partition: &Partition) -> Result<()> {
        if let Some(full) = self.output.take_if(|output| output.partition != *partition) {
            self.finisher.finish_soon(full.next.file, full.writer)?;
        }

        let output = match &mut self.output {
            Some(output) => output,
            None => {
                let path = self.names.data("parquet");
                let mut writer =
                    DataWriter::create(&self.storage, path.clone(), &self.schema.fields)?;
                if self.overlaps_row_groups {
                    writer.overlap_row_groups();
                }

                let file = self.files.add(TrackedFile {
                    path,
                    partition: partition.clone(),
                    sort_order_id: self.arrangement.sort_order_id,
                    ..TrackedFile::default()
                });
                self.output.insert(Box::new(Output {
                    next: Location { file, row: 0 },
                    max_rows: max_file_rows(row.len()),
                    partition: partition.clone(),
                    writer,
                }))
            }
        };
        output.writer.write(row)?;
        let merge = Merge::Retain(&|packed| self.files.is_live(packed));
        let value = output.next.pack();
        if let Some(index) = &mut self.index {
            index.push(IndexEntry { hash: self.identity.hash_row(row), value }, merge)?;
        }

        for PartialIndex { identity, runs } in
            self.partial_index.iter_mut().chain(&mut self.reference_indexes)
        {
            runs.push(IndexEntry { hash: identity.hash_row(row), value }, merge)?;
        }

        self.options.progress.note_row(output.next.row);
        output.next.row += 1;
        if output.writer.has_reached(self.options.target_file_bytes)?
            || output.next.row == output.max_rows
        {
            self.finish_file()?;
            self.flush_indexes()?;
        }
        Ok(())
    }

    pub(super) fn is_output(&self, file: u32) -> bool {
        self.output.as_ref().is_some_and(|output| output.next.file == file)
    }

    /// Finishes the open data file, so that its rows can be counted and read.
    pub(super) fn close_output(&mut self) -> Result<()> {
        self.write_arranged()?;
        self.finish_file()?;
        self.flush_indexes()
    }

    /// Makes the open file and those before it durable, and records their descriptions.
    pub(super) fn finish_file(&mut self) -> Result<()> {
        if let Some(output) = self.output.take() {
            self.finisher.finish(output.next.file, output.writer)?;
        }

        for (id, description) in self.finisher.take_all()? {
            let Some(file) = self.files.data.get_mut(&id) else { continue };
            file.rows = description.record_count as u32;
            file.bytes = description.file_size_in_bytes.cast_unsigned();
            file.added = Some(DataFile {
                partition: file.partition.clone(),
                sort_order_id: file.sort_order_id,
                ..description
            });
        }
        Ok(())
    }

    pub(super) fn flush_indexes(&mut self) -> Result<()> {
        let merge = Merge::Retain(&|packed| self.files.is_live(packed));
        let partial = self
            .partial_index
            .iter_mut()
            .chain(&mut self.reference_indexes)
            .map(|index| &mut index.runs);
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
                let (mut index, uncovered) = self.load_index();
                self.index_files(&mut index, self.identity.clone(), &uncovered)?;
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
            for (count, row) in (0..).zip(file.live_rows()) {
                self.options.progress.note_row(count);
                let hash = identity.hash_values(reader.read(row)?);
                index.push(IndexEntry { hash, value: Location { file: id, row }.pack() }, merge)?;
            }
        }
        index.flush(merge)
    }
}
