//! Reads rows from a Parquet file by field id, whichever engine and schema wrote it.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::serialized_reader::ReadOptionsBuilder;

use super::Value;
use super::column::{BATCH_ROWS, unsupported};
use crate::error::{Error, Result};
use crate::format::{Field, Type};
use crate::storage::{Reader, Storage};

/// The amount that is decoded at once, estimated from the row group's average row.
const BATCH_BYTES: i64 = 128 << 10;
const BATCH_VALUES: usize = 16 << 10;
/// A sparse read fetches only the pages of the wanted rows. It is used if the file has this many bytes for each
/// request, which is one for each wanted row plus [`SPARSE_OVERHEAD`].
const SPARSE_BYTES: u64 = 64 << 10;
/// The number of requests that find the pages.
const SPARSE_OVERHEAD: u64 = 4;

struct ProjectedColumn {
    field: Field,
    /// The column's number in the file, or None if the field was added later.
    number: Option<usize>,
    reader: Option<ColumnReader>,
}

/// Reads chosen fields of chosen rows, in ascending order. Skipped pages are not decompressed.
pub(crate) struct RowReader {
    path: String,
    parquet: SerializedFileReader<Reader>,
    columns: Vec<ProjectedColumn>,
    rows: u32,
    next_group: usize,
    /// The position after the last row of the open row group.
    group_end: usize,
    batch_rows: usize,
    /// Whether only the pages of the requested rows are fetched.
    is_sparse: bool,
    /// The positions of the rows in `values`.
    batch: Range<usize>,
    /// The decoded values, row after row.
    values: Vec<Value>,
}

impl RowReader {
    pub(crate) fn open(storage: &Storage, path: &str, fields: &[Field]) -> Result<Self> {
        Self::open_for(storage, path, fields, u64::MAX)
    }

    /// Opens a file of which about `wanted` rows will be read.
    pub(crate) fn open_for(
        storage: &Storage,
        path: &str,
        fields: &[Field],
        wanted: u64,
    ) -> Result<Self> {
        let file = storage.open(path)?;
        let with_page_index = || {
            let options = ReadOptionsBuilder::new().with_page_index().build();
            // Another engine's file may lack the index.
            catch_damage(|| Ok(SerializedFileReader::new_with_options(file.exact(), options)?)).ok()
        };
        let wants_few_rows = wanted.saturating_add(SPARSE_OVERHEAD) < file.size() / SPARSE_BYTES;
        let indexed = wants_few_rows.then(with_page_index).flatten();
        let is_sparse = indexed.is_some();
        let parquet = match indexed {
            Some(parquet) => parquet,
            None => catch_damage(|| Ok(SerializedFileReader::new(file)?))
                .map_err(|error| with_path(path, error))?,
        };
        let metadata = parquet.metadata().file_metadata();
        let stored = metadata.schema_descr().columns();
        if stored.iter().any(|column| !column.get_basic_info().has_id()) {
            return Err(Error::Invalid(format!("{path} has a column without a field id")));
        }

        let rows = u32::try_from(metadata.num_rows())
            .map_err(|_| Error::Invalid(format!("{path} has too many rows")))?;
        let mut columns = Vec::new();
        for field in fields {
            if matches!(field.kind, Type::Other(_)) {
                return Err(unsupported(field));
            }
            let number = stored.iter().position(|column| column.get_basic_info().id() == field.id);
            columns.push(ProjectedColumn { field: field.clone(), number, reader: None });
        }

        Ok(Self {
            path: path.to_owned(),
            parquet,
            columns,
            rows,
            next_group: 0,
            group_end: 0,
            batch_rows: 0,
            is_sparse,
            batch: 0..0,
            values: Vec::new(),
        })
    }

    pub(crate) fn rows(&self) -> u32 {
        self.rows
    }

    /// Returns the row at a position, which must not be before that of the previous call.
    pub(crate) fn read(&mut self, position: u32) -> Result<&[Value]> {
        let position = position as usize;
        if position >= self.batch.end {
            catch_damage(|| self.read_batch(position))
                .map_err(|error| with_path(&self.path, error))?;
        }
        let width = self.columns.len();
        Ok(&self.values[(position - self.batch.start) * width..][..width])
    }

    fn read_batch(&mut self, position: usize) -> Result<()> {
        if position >= self.group_end {
            self.open_group(position)?;
        }
        let skip = position - self.batch.end;
        self.batch = position..self.group_end.min(position + self.batch_rows);
        let width = self.columns.len();
        self.values.clear();
        self.values.resize(self.batch.len() * width, Value::Null);
        for (index, column) in self.columns.iter_mut().enumerate() {
            if let Some(reader) = &mut column.reader {
                // The values are stored row by row, so one column's cells are `width` apart.
                let cells = self.values[index..].iter_mut().step_by(width);
                ColumnBatch { field: &column.field, skip, cells }.read(reader)?;
            }
        }
        Ok(())
    }

    /// Moves to the start of the row group that holds a position.
    fn open_group(&mut self, position: usize) -> Result<()> {
        while position >= self.group_end {
            let groups = self.parquet.metadata().row_groups();
            let group = groups.get(self.next_group).ok_or_else(missing_rows)?;
            let rows = u32::try_from(group.num_rows()).map_err(|_| missing_rows())?;
            let rows_per_batch = BATCH_BYTES * i64::from(rows) / group.total_byte_size().max(1);
            self.batch_rows = (rows_per_batch as usize)
                .min(BATCH_VALUES / self.columns.len().max(1))
                .clamp(1, if self.is_sparse { 1 } else { BATCH_ROWS });
            self.batch = self.group_end..self.group_end;
            self.group_end += rows as usize;
            self.next_group += 1;
        }

        let group = self.parquet.get_row_group(self.next_group - 1)?;
        for column in &mut self.columns {
            column.reader =
                column.number.map(|number| group.get_column_reader(number)).transpose()?;
        }
        Ok(())
    }
}

/// The cells that one column fills in a batch.
struct ColumnBatch<'a, Cells> {
    field: &'a Field,
    /// The number of rows between the previous batch and this one.
    skip: usize,
    cells: Cells,
}

impl<'a, Cells: ExactSizeIterator<Item = &'a mut Value>> ColumnBatch<'a, Cells> {
    fn read(self, reader: &mut ColumnReader) -> Result<()> {
        let is_decimal = matches!(self.field.kind, Type::Decimal { .. });
        let integer = |number: i64| {
            Some(if is_decimal { Value::Decimal(number.into()) } else { Value::Integer(number) })
        };
        // The value shares its page, so a large dictionary entry is not copied for each row.
        let array = |array: ByteArray| {
            if is_decimal {
                decimal(array.data())
            } else {
                Some(Value::Bytes(Bytes::from_owner(array)))
            }
        };
        match reader {
            ColumnReader::BoolColumnReader(reader) => {
                self.fill(reader, |flag| Some(Value::Boolean(flag)))
            }
            ColumnReader::Int32ColumnReader(reader) => {
                self.fill(reader, |number| integer(number.into()))
            }
            ColumnReader::Int64ColumnReader(reader) => self.fill(reader, integer),
            ColumnReader::FloatColumnReader(reader) => {
                self.fill(reader, |number| Some(Value::Float(number.into())))
            }
            ColumnReader::DoubleColumnReader(reader) => {
                self.fill(reader, |number| Some(Value::Float(number)))
            }
            ColumnReader::ByteArrayColumnReader(reader) => self.fill(reader, array),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => {
                self.fill(reader, |fixed| array(fixed.into()))
            }
            ColumnReader::Int96ColumnReader(reader) => {
                self.fill(reader, |time| integer(time.to_micros()))
            }
        }
    }

    fn fill<T: DataType>(
        self,
        reader: &mut ColumnReaderImpl<T>,
        convert: impl Fn(T::T) -> Option<Value>,
    ) -> Result<()> {
        let count = self.cells.len();
        let mut levels = Vec::with_capacity(count);
        let mut values = Vec::with_capacity(count);
        let skipped = reader.skip_records(self.skip)?;
        let (read, ..) = reader.read_records(count, Some(&mut levels), None, &mut values)?;
        if skipped != self.skip || read != count {
            return Err(missing_rows());
        }

        let invalid = || Error::Invalid(format!("column {} has an invalid value", self.field.name));
        let mut values = values.into_iter();
        for (row, cell) in self.cells.enumerate() {
            // Definition level 0 means NULL. A required column has no levels.
            if levels.get(row) != Some(&0) {
                *cell = values.next().and_then(&convert).ok_or_else(invalid)?;
            }
        }
        Ok(())
    }
}

/// Decodes a big-endian number in two's complement.
fn decimal(bytes: &[u8]) -> Option<Value> {
    let mut extended = [if *bytes.first()? >= 0x80 { 0xff } else { 0 }; size_of::<i128>()];
    let start = extended.len().checked_sub(bytes.len())?;
    extended[start..].copy_from_slice(bytes);
    Some(Value::Decimal(i128::from_be_bytes(extended)))
}

/// Turns a panic into an error, because the Parquet library panics on some damaged files. A reader is not used again
/// after an error.
fn catch_damage<T>(read: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(read))
        .unwrap_or_else(|_| Err(Error::Invalid("it is damaged".into())))
}

fn missing_rows() -> Error {
    Error::Invalid("it has fewer rows than its metadata states".into())
}

fn with_path(path: &str, error: Error) -> Error {
    match error {
        Error::Invalid(cause) => Error::Invalid(format!("cannot read {path}: {cause}")),
        other => other,
    }
}
