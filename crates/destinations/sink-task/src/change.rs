//! A ready-made reader for a trail whose values have the source's text form.

use std::sync::Arc;

use highwater_cdc::apply::{Cell, Images, Members, is_source_envelope, join_keys};
use highwater_cdc::decode::{ChangeEvent, Operation, stated_format};
use highwater_cdc::schema::SchemaAction;
use highwater_connector::{Hw, LogRecord, SinkContext, SinkRecord, TableDescription, schema_topic};
use serde_json::value::RawValue;

use crate::{Decoded, Reader};

/// The default of the sources' `unavailable.value.placeholder`.
const PLACEHOLDER: &str = "__debezium_unavailable_value";

/// One event of one table. Its rows have a cell for each column of the table.
#[derive(Debug)]
pub struct Change {
    /// The kind of event.
    pub operation: Operation,
    /// The table's description.
    pub table: Arc<TableDescription>,
    /// The old row. An update that keeps its key may have none.
    pub before: Option<Vec<Cell<String>>>,
    /// The new row.
    pub after: Option<Vec<Cell<String>>>,
    /// The parts of a schema change.
    pub actions: Vec<SchemaAction>,
}

impl Change {
    fn new(event: &ChangeEvent<'_>, table: Arc<TableDescription>) -> Result<Self, String> {
        let names: Vec<_> = table.columns.iter().map(|column| column.name.clone()).collect();
        let mut before =
            event.envelope.before.map(|image| decode_cells(image, &names)).transpose()?;
        let mut after =
            event.envelope.after.map(|image| decode_cells(image, &names)).transpose()?;

        let images = Images { before: before.as_deref_mut(), after: after.as_deref_mut() };
        images.remove_placeholders(&names, &event.states, PLACEHOLDER);
        if let (Some(before), Some(after)) = (&mut before, &mut after) {
            let key: Vec<_> = (0..names.len()).filter(|at| table.columns[*at].key).collect();
            join_keys(&key, before, after);
        }

        let schema_change = event.schema_change().map_err(|_| "its schema change is invalid")?;
        let actions = schema_change.map(|change| change.actions).unwrap_or_default();
        Ok(Self { operation: event.operation, table, before, after, actions })
    }
}

/// Returns a row image's cells in the order of `names`. A column that the image lacks is `Missing`.
fn decode_cells(image: &RawValue, names: &[String]) -> Result<Vec<Cell<String>>, String> {
    let mut row = vec![Cell::Missing; names.len()];
    for member in Members::of(image) {
        let (name, cell) = member.map_err(|error| error.to_string())?;
        let at = names.iter().position(|known| *known == name);
        row[at.ok_or_else(|| format!("column {name} is not described"))?] = cell.into_owned();
    }
    Ok(row)
}

/// Decodes the records of one trail into [`Change`]s. It copies every value, so a sink that must be
/// fast has its own reader. It reads the original record, so the sink must reject transforms.
pub struct ChangeReader {
    context: Arc<dyn SinkContext>,
    tables: Vec<Arc<TableDescription>>,
}

impl ChangeReader {
    /// Creates a reader that gets table descriptions from the worker.
    pub fn new(context: &Arc<dyn SinkContext>) -> Self {
        Self { context: Arc::clone(context), tables: Vec::new() }
    }

    /// Returns the event's version of its table, or the newest one if the event names none.
    async fn describe(
        &mut self,
        event: &ChangeEvent<'_>,
        trail: &str,
    ) -> crate::Result<Option<Arc<TableDescription>>> {
        let version = event.hw.table_version;
        let is_wanted = |table: &&Arc<TableDescription>| {
            event.qualified_table() == Some(&table.table)
                && version.map_or(!table.identity.is_displaced, |wanted| wanted == table.version)
        };
        if version.is_none() || !self.tables.iter().any(|table| is_wanted(&table)) {
            let all = self.context.table_descriptions(&schema_topic(trail)).await?;
            self.tables = all.into_iter().map(Arc::new).collect();
        }
        Ok(self.tables.iter().filter(is_wanted).max_by_key(|table| table.version).cloned())
    }
}

/// Parses a record, or returns the reason why this reader cannot.
fn decode_event(record: &LogRecord) -> Result<ChangeEvent<'_>, String> {
    let LogRecord { from, offset, key, value, headers, .. } = record;
    let event = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers)
        .map_err(|error| error.detail)?;
    if event.server() != Some(&from.topic) {
        return Err("it is not an event of a trail".to_owned());
    }

    let value = value.as_deref().unwrap_or_default();
    if event.table_key().is_some() && !is_source_envelope(stated_format(headers), value) {
        return Err("its values are not in the source's text form".to_owned());
    }
    Ok(event)
}

impl Reader for ChangeReader {
    /// A change, or the reason why the record is bad. `None` has no effect on any table.
    type Item = Option<Result<Change, String>>;

    fn start_generation(&mut self) {
        self.tables.clear();
    }

    async fn read(
        &mut self,
        record: &SinkRecord,
        _hw: Option<&Hw>,
    ) -> crate::Result<Decoded<Self::Item>> {
        let event = match decode_event(&record.original) {
            Ok(event) => event,
            Err(reason) => return Ok(Decoded::new(Some(Err(reason)))),
        };
        if event.operation == Operation::Ddl && event.envelope.schema_change.is_none() {
            return Ok(Decoded::new(None));
        }

        let change = match self.describe(&event, &record.original.from.topic).await? {
            Some(table) => Change::new(&event, table),
            None => Err("its table has no description".to_owned()),
        };
        Ok(Decoded {
            is_delete: event.operation == Operation::Delete,
            is_key_change: event.other_key.is_some(),
            ..Decoded::new(Some(change))
        })
    }
}
