//! Converts the batches of a direct copy in the same way as a snapshot's rows from the trail, and formats
//! them for `COPY` or a multi-row `INSERT`. No I/O.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::CellReader;

use crate::error::{Cause, SinkError};
use crate::shared::record::{Cell, Membership, Row};
use crate::shared::settings::Settings;
use crate::shared::sql::{Binding, BulkInsert, CopyIn, Statement};
use crate::shared::types::{Engine, Text};
use crate::write::status::Counts;

/// Rows in the form in which one session sends them.
pub(super) enum Chunk {
    Copy { copy: Arc<CopyIn>, data: Bytes, is_binary: bool },
    Inserts(Vec<Statement<'static>>),
}

enum BulkPath {
    Copy(Arc<CopyIn>),
    Insert(BulkInsert),
}

/// The conversion of one table's cells.
pub(super) struct CellConverter {
    settings: Arc<Settings>,
    binding: Arc<Binding>,
    /// For each cell, the index of its column in the shape. `None` if the sink's field lists leave it out.
    column_indexes: Vec<Option<usize>>,
    /// A row with only the values that the sink adds.
    template: Row,
    path: BulkPath,
}

impl CellConverter {
    /// Returns the converter for cells with these names, or the reason to decline.
    pub(super) fn new(
        settings: &Arc<Settings>,
        binding: &Arc<Binding>,
        topic: &str,
        names: &[String],
    ) -> Result<Self, String> {
        let shape = &binding.shape;
        let mut column_indexes = Vec::new();
        for name in names {
            let column_index =
                (0..shape.columns.len()).find(|at| shape.field(*at) == Some(name.as_str()));
            if column_index.is_none() && settings.writes(topic, name) {
                return Err(format!(
                    "the sink transforms its rows, or does not know column {name}"
                ));
            }
            column_indexes.push(column_index);
        }

        let mut template = vec![Cell::Missing; shape.columns.len()];
        // The last column is then `__source_partition`.
        if let Some(partition) = shape.partition()
            && partition.membership == Membership::Column
            && let Some(last) = template.last_mut()
        {
            *last = Cell::Text(partition.id.as_str().into());
        }

        let has_value =
            |at: &usize| column_indexes.contains(&Some(*at)) || !template[*at].is_missing();
        let is_stored = |at: &usize| binding.column(*at).is_some_and(|it| !it.is_generated);
        let listed: Vec<_> = binding.written().filter(has_value).filter(is_stored).collect();
        if listed.is_empty() {
            return Err("the sink writes none of its columns".to_owned());
        }

        let path = match settings.engine() {
            Engine::Postgres => {
                let copy = CopyIn::of_columns(binding, listed);
                BulkPath::Copy(Arc::new(copy.ok_or("COPY reads one of its types differently")?))
            }
            Engine::MySql => BulkPath::Insert(BulkInsert::new(binding, &listed)),
        };

        let settings = Arc::clone(settings);
        let binding = Arc::clone(binding);
        Ok(Self { settings, binding, column_indexes, template, path })
    }

    /// Converts a batch, or returns the reason that the table must take the trail.
    pub(super) fn convert(&self, batch: &[u8]) -> Result<(Chunk, Counts), String> {
        match &self.path {
            BulkPath::Copy(copy) => {
                let mut data = Vec::with_capacity(batch.len());
                let counts = self.convert_rows(batch, |row| copy.push_row(&mut data, row))?;
                let copy = Arc::clone(copy);
                Ok((Chunk::Copy { copy, data: data.into(), is_binary: false }, counts))
            }
            BulkPath::Insert(insert) => {
                let mut statements = Vec::new();
                let counts =
                    self.convert_rows(batch, |row| insert.push_row(&mut statements, row))?;
                Ok((Chunk::Inserts(statements), counts))
            }
        }
    }

    /// Converts each row of a batch to the target's types, and passes it to `write`.
    fn convert_rows(&self, batch: &[u8], mut write: impl FnMut(&Row)) -> Result<Counts, String> {
        let mut reader = CellReader::new(batch, self.column_indexes.len())
            .map_err(|invalid| invalid.to_string())?;
        let mut counts = Counts::default();
        let mut row = self.template.clone();

        loop {
            let store_cell = |index: usize, cell: Cell| {
                if let Some(at) = self.column_indexes[index] {
                    row[at] = cell;
                }
            };
            if !reader.next_row::<Text, Text>(store_cell).map_err(|invalid| invalid.to_string())? {
                return Ok(counts);
            }

            let fitted = self.binding.fit(&self.settings, &mut row, false);
            counts.conversions += fitted.map_err(|error| unfit_reason(&error))?;
            counts.rows += 1;
            write(&row);
        }
    }
}

/// Describes a bad value without quoting it, because the reason goes to the server's log.
fn unfit_reason(error: &SinkError) -> String {
    match &error.cause {
        Cause::Unfit { column } | Cause::PostponedType { column } => {
            format!("a value does not fit column {column}")
        }
        Cause::NotNull => "a NOT NULL column would be NULL".to_owned(),
        _ => "a value does not fit its column".to_owned(),
    }
}
