//! Writes and reads position delete files, which list deleted rows by their data file and row number.

use std::collections::BTreeMap;

use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use roaring::RoaringBitmap;

use super::column::BATCH_ROWS;
use super::writer::{finish_file, next_column, start_file};
use super::{RowReader, Value};
use crate::error::{Error, Result};
use crate::format::{Content, DELETE_FILE_PATH_ID, DELETE_POS_ID, DataFile, Field, Type};
use crate::storage::Storage;

fn fields() -> [Field; 2] {
    [
        Field::new(DELETE_FILE_PATH_ID, "file_path", Type::String, true),
        Field::new(DELETE_POS_ID, "pos", Type::Long, true),
    ]
}

/// Writes the deleted rows of one data file, in ascending order.
pub(crate) fn write_deletes(
    storage: &Storage,
    path: String,
    data_path: &str,
    rows: &RoaringBitmap,
) -> Result<DataFile> {
    let properties = WriterProperties::builder()
        .set_statistics_enabled(EnabledStatistics::None)
        .set_column_dictionary_enabled("pos".into(), false);
    let mut parquet = start_file(storage, &path, &fields(), properties)?;
    let mut group = parquet.next_row_group()?;
    let count = rows.len() as usize;
    let batch_sizes = (0..count).step_by(BATCH_ROWS).map(|start| BATCH_ROWS.min(count - start));

    let mut column = next_column(&mut group)?;
    let paths = vec![ByteArray::from(data_path); BATCH_ROWS.min(count)];
    for size in batch_sizes.clone() {
        column.typed::<ByteArrayType>().write_batch(&paths[..size], None, None)?;
    }

    column.close()?;

    let mut column = next_column(&mut group)?;
    let mut positions = rows.iter().map(i64::from);
    for size in batch_sizes {
        let batch: Vec<_> = positions.by_ref().take(size).collect();
        column.typed::<Int64Type>().write_batch(&batch, None, None)?;
    }

    column.close()?;
    group.close()?;

    // Engines that predate `referenced_data_file` find the data file by these equal bounds.
    let bounds = BTreeMap::from([(DELETE_FILE_PATH_ID, data_path.as_bytes().to_vec())]);
    Ok(DataFile {
        content: Content::PositionDeletes,
        referenced_data_file: Some(data_path.to_owned()),
        lower_bounds: bounds.clone(),
        upper_bounds: bounds,
        ..finish_file(parquet, path)?
    })
}

/// Reads a delete file of any engine. Returns the deleted rows by the path of their data file.
pub(crate) fn read_deletes(
    storage: &Storage,
    path: &str,
) -> Result<BTreeMap<String, RoaringBitmap>> {
    let invalid = || Error::Invalid(format!("delete file {path} has an invalid row"));
    let mut deleted = BTreeMap::<String, RoaringBitmap>::new();
    let mut reader = RowReader::open(storage, path, &fields())?;
    for position in 0..reader.rows() {
        let [Value::Bytes(data_path), Value::Integer(row)] = reader.read(position)? else {
            return Err(invalid());
        };
        let data_path = str::from_utf8(data_path).map_err(|_| invalid())?;
        let row = u32::try_from(*row).map_err(|_| invalid())?;
        match deleted.get_mut(data_path) {
            Some(rows) => rows.insert(row),
            None => deleted.entry(data_path.to_owned()).or_default().insert(row),
        };
    }
    Ok(deleted)
}
