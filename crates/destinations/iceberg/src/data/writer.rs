//! Writes rows to a data file.

use std::sync::Arc;

use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};
use parquet::file::writer::{
    SerializedColumnWriter, SerializedFileWriter, SerializedRowGroupWriter,
};
use parquet::schema::types::Type as ParquetType;

use super::Value;
use super::bounds::Bounds;
use super::column::{ColumnBuffer, parquet_type};
use super::encoder::{RowGroup, RowGroupEncoder};
use crate::error::{Error, Result};
use crate::format::{DataFile, Field, Type};
use crate::storage::{Storage, Writer};

/// The uncompressed size at which a row group is written.
pub(crate) const ROW_GROUP_BYTES: usize = 16 << 20;
/// Small pages make it cheap to read one old row.
const PAGE_BYTES: usize = 128 << 10;
/// The page size for strings and bytes, which a source can omit from an update.
pub(super) const TEXT_PAGE_BYTES: usize = 32 << 10;

struct ColumnState {
    field: Field,
    buffer: ColumnBuffer,
    bounds: Bounds,
}

/// A data file that is being written.
pub(crate) struct DataWriter {
    path: String,
    encoder: RowGroupEncoder,
    columns: Vec<ColumnState>,
    buffered_bytes: usize,
    /// Whether full row groups are written on another thread.
    is_overlapped: bool,
}

impl DataWriter {
    pub(crate) fn create(storage: &Storage, path: String, fields: &[Field]) -> Result<Self> {
        let mut properties =
            WriterProperties::builder().set_statistics_enabled(EnabledStatistics::Chunk);
        let mut columns = Vec::new();
        for field in fields {
            // Parquet's bounds omit NaN, which some engines order above every number.
            if matches!(field.kind, Type::Float | Type::Double) {
                let name = field.name.as_str().into();
                properties =
                    properties.set_column_statistics_enabled(name, EnabledStatistics::None);
            }
            if matches!(field.kind, Type::String | Type::Binary) {
                properties = properties
                    .set_column_data_page_size_limit(field.name.as_str().into(), TEXT_PAGE_BYTES);
            }
            columns.push(ColumnState {
                field: field.clone(),
                buffer: ColumnBuffer::default(),
                bounds: Bounds::default(),
            });
        }
        let encoder = RowGroupEncoder::new(start_file(storage, &path, fields, properties)?);
        Ok(Self { path, encoder, columns, buffered_bytes: 0, is_overlapped: false })
    }

    /// Lets another thread write each full row group, while the caller fills the next one.
    pub(crate) fn overlap_row_groups(&mut self) {
        self.is_overlapped = true;
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffered_bytes + self.encoder.pending_bytes()
    }

    pub(crate) fn written_bytes(&self) -> u64 {
        self.encoder.written_bytes()
    }

    /// Returns true if the full row groups amount to this size.
    pub(crate) fn has_reached(&mut self, bytes: u64) -> Result<bool> {
        self.encoder.has_reached(bytes)
    }

    pub(crate) fn write(&mut self, row: &[Value]) -> Result<()> {
        self.buffered_bytes = 0;
        // The size is summed again over all buffers.
        for (column, value) in self.columns.iter_mut().zip(row) {
            column.buffer.push(&column.field, value)?;
            column.bounds.add(value);
            self.buffered_bytes += column.buffer.size();
        }
        if self.buffered_bytes < ROW_GROUP_BYTES {
            return Ok(());
        }

        let group = self.take_row_group();
        if self.is_overlapped {
            self.encoder.write_in_background(group)
        } else {
            self.encoder.write(group)
        }
    }

    fn take_row_group(&mut self) -> RowGroup {
        self.buffered_bytes = 0;
        let take =
            |column: &mut ColumnState| (column.field.clone(), std::mem::take(&mut column.buffer));
        self.columns.iter_mut().map(take).collect()
    }

    /// Makes the file durable, and describes it for a manifest.
    pub(crate) fn finish(mut self) -> Result<DataFile> {
        if self.buffered_bytes > 0 {
            let group = self.take_row_group();
            self.encoder.write(group)?;
        }

        let mut file = finish_file(self.encoder.finish()?, self.path)?;
        for column in &self.columns {
            column.bounds.describe(&column.field, &mut file);
        }
        Ok(file)
    }
}

pub(super) fn start_file(
    storage: &Storage,
    path: &str,
    fields: &[Field],
    properties: WriterPropertiesBuilder,
) -> Result<SerializedFileWriter<Writer>> {
    let types =
        fields.iter().map(|field| parquet_type(field).map(Arc::new)).collect::<Result<_>>()?;
    let schema = ParquetType::group_type_builder("table").with_fields(types).build()?;
    let properties = properties
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_data_page_size_limit(PAGE_BYTES)
        .set_dictionary_page_size_limit(PAGE_BYTES)
        .build();
    Ok(SerializedFileWriter::new(storage.create(path)?, Arc::new(schema), Arc::new(properties))?)
}

pub(super) fn next_column<'a>(
    group: &'a mut SerializedRowGroupWriter<'_, Writer>,
) -> Result<SerializedColumnWriter<'a>> {
    group.next_column()?.ok_or_else(|| Error::Invalid("a row group has too few columns".into()))
}

pub(super) fn finish_file(parquet: SerializedFileWriter<Writer>, path: String) -> Result<DataFile> {
    let mut file =
        DataFile { file_path: path, file_format: "PARQUET".into(), ..DataFile::default() };
    for group in parquet.flushed_row_groups() {
        file.record_count += group.num_rows();
        file.split_offsets.extend(group.file_offset());
        for chunk in group.columns() {
            let id = chunk.column_descr().get_basic_info().id();
            *file.column_sizes.entry(id).or_default() += chunk.compressed_size();
        }
    }

    // Parquet reports a failure of its last flush only as text, which would hide that it can be retried.
    let writer = parquet.into_inner().map_err(|error| match Error::from(error) {
        Error::Invalid(cause) => Error::Unavailable(cause),
        other => other,
    })?;
    file.file_size_in_bytes = writer.finish()?.cast_signed();
    Ok(file)
}
