//! Delivers the constant default of a new column with its schema change, instead of a snapshot.
//!
//! The `ddl` record carries the value in [`HEADER`]. If every known reader applies that header, a
//! gap record with [`CODE`] takes the place of the snapshot. A reader that has applied it skips
//! that record. Any other reader, such as one that replays the trail later, learns from it that its
//! copy is incomplete, and no new consumer starts from an earlier snapshot.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::schema::TableSchema;
use crate::source::{Output, SourceSettings};
use crate::{Cell, Op};

/// The name of the source setting that turns the feature on.
pub const KEY: &str = "consumers.apply.defaults";

/// The name of the `ddl` record's header that has the values of the new columns in the existing
/// rows, as the `after` member of a JSON object.
pub const HEADER: &str = crate::header_names::DEFAULTS;

/// The code of the gap record that replaces the snapshot.
pub const CODE: &str = "DEFAULT_NOT_DELIVERED";

/// The longest default, in bytes, that a header carries.
const MAX_VALUE_BYTES: usize = 2_048;

/// Encodes the value of [`HEADER`], with the table's masks and exclusions applied. `values` has
/// column names, each with the text of its value.
///
/// Returns `None` if a value cannot be delivered this way, so that the table needs a snapshot.
pub fn encode(
    output: &mut Output,
    settings: &SourceSettings,
    table: &TableSchema,
    values: &[(&str, &str)],
) -> Option<Bytes> {
    if !is_supported(settings) {
        return None;
    }

    let mut row = vec![Cell::Absent; table.columns().len()];
    for &(name, text) in values {
        let at = table.columns().iter().position(|column| column.name == name)?;
        if text.len() > MAX_VALUE_BYTES {
            return None;
        }
        row[at] = Cell::Text(text);
    }
    output.factory.encoder.rows(table, &Op::Read(&row[..])).ok()
}

/// Returns true if the source writes a trail with the database's own text for each value.
pub fn is_supported(settings: &SourceSettings) -> bool {
    !settings.is_per_table
        && settings.modes.is_none()
        && settings.options.path == highwater_connector::RecordPath::Direct
}

/// The value of [`HEADER`] on the gap record.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GapHeader {
    /// The ids of the columns whose defaults a reader must have applied.
    pub columns: Vec<String>,
}

impl GapHeader {
    /// Encodes the header for the columns with these ids.
    pub fn encode(columns: Vec<String>) -> Bytes {
        serde_json::to_vec(&Self { columns }).unwrap_or_default().into()
    }
}

/// Returns the text of the gap record. It quotes no value, because streams have masks of their own.
pub fn gap_text(table: &str, columns: &[&str]) -> String {
    format!(
        "the existing rows of {table} were not delivered again after column {} was added with a \
         default; a copy that did not apply the default needs a snapshot",
        columns.join(", ")
    )
}
