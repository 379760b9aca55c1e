//! Shapes the records of a trail for a reader that keeps no state of its own about tables.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use highwater_connector::{Generation, LogRecord, TableDescription, TableKey};

use super::error::{ShapeError, ShapeRule};
use super::record::{is_cascade_only, without_statements};
use super::spec::DestinationShape;
use super::table::TableShape;
use crate::decode::{ChangeEvent, JournalField, Operation};
use crate::rules::{Aliases, Lineage};

/// The result of shaping one record for a destination.
#[derive(Debug)]
pub struct ShapedRecord {
    /// The shape of the record's table, if a rule concerns it.
    pub table: Option<Arc<TableShape>>,
    /// The record under the source's table name, or `None` if it is left out.
    pub record: Option<LogRecord>,
}

/// The cached shape of each table version. Version numbers can restart in a new generation.
type BoundVersions = HashMap<(Generation, TableKey), Option<Arc<TableShape>>>;

/// A shape, with the table versions of one trail that it was bound to.
#[derive(Debug)]
pub struct TrailShaper {
    shape: DestinationShape,
    bound: Mutex<BoundVersions>,
}

impl TrailShaper {
    /// Creates a shaper that has seen no table.
    pub fn new(shape: DestinationShape) -> Self {
        Self { shape: shape.showing_deleted_keys(), bound: Mutex::default() }
    }

    /// Returns the rules.
    pub const fn shape(&self) -> &DestinationShape {
        &self.shape
    }

    /// Shapes a record. `lineage` must have the description of its rows.
    ///
    /// # Errors
    /// If the rules cannot be applied. The record must then be neither sent nor kept as a dead letter.
    pub fn apply(
        &self,
        lineage: &Lineage,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
    ) -> Result<ShapedRecord, ShapeError> {
        if let Some(field) = JournalField::of(event)
            && (self.shape.withholds(&field) || self.shape.waits_with_table(lineage, &field))
        {
            return Ok(ShapedRecord { table: None, record: None });
        }

        let mut table = self.table(lineage, event)?;
        if let Some(target) = table.as_deref().and_then(TableShape::target_name)
            && let Some(name) = vacated_name(lineage, event)
        {
            // `target` belongs to the table's new name, whose snapshot may have been sent already. The
            // empty snapshot may only clear the name under which the earlier rows were sent.
            let bare = TableDescription { table: name, ..TableDescription::default() };
            let former = self.shape.bind_alone(&Lineage::default(), &bare, &[], &[])?;
            if former.target_name() == Some(target) {
                return Ok(ShapedRecord { table: None, record: None });
            }
            table = Some(Arc::new(former));
        }

        let record = match &table {
            // These readers repeat no foreign key actions. They report them from the source's record.
            Some(table) => table.apply(record, event)?.filter(|shaped| !is_cascade_only(shaped)),
            None => Some(without_statements(record).unwrap_or_else(|| record.clone())),
        };
        Ok(ShapedRecord { table, record })
    }

    /// Returns the shape of an event's table version, if a rule concerns it.
    ///
    /// # Errors
    /// If the rules do not fit the version, or nothing describes the event's values.
    pub fn table(
        &self,
        lineage: &Lineage,
        event: &ChangeEvent<'_>,
    ) -> Result<Option<Arc<TableShape>>, ShapeError> {
        let bind = |table: &TableDescription| {
            self.shape.bind(lineage, table, &[]).map(|shape| shape.map(Arc::new))
        };

        // A schema change and a snapshot's mark can precede their description.
        if let Ok(Some(change)) = event.schema_change() {
            let announced = change.description();
            return bind(lineage.description(&announced.key()).as_deref().unwrap_or(&announced));
        }

        let table = event.qualified_table().unwrap_or_default().to_owned();
        let key = TableKey { table, version: event.hw.table_version.unwrap_or_default() };
        let Some(description) = lineage.description(&key) else {
            if event.key.is_some() || event.envelope.before.or(event.envelope.after).is_some() {
                let remedy =
                    "check that the topic is a trail, and that its schema topic is complete";
                return Err(ShapeRule::Columns.error(
                    &key.table,
                    "a row has no description",
                    remedy,
                ));
            }

            // A record without rows needs only the rules about the table's name.
            let mut bare = TableDescription::default();
            bare.identity.id = lineage.holder(&key.table).map(str::to_owned);
            return bind(&TableDescription { table: key.table, ..bare });
        };

        let version = (event.hw.generation, key);
        let mut bound = self.bound.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = bound.get(&version) {
            return Ok(known.clone());
        }
        Ok(bound.entry(version).or_insert(bind(&description)?).clone())
    }
}

/// Returns the table name of a mark of the empty snapshot that a renamed table gets under its old name.
fn vacated_name(lineage: &Lineage, event: &ChangeEvent<'_>) -> Option<String> {
    if !matches!(event.operation, Operation::SnapshotBegin | Operation::SnapshotEnd) {
        return None;
    }

    let table = event.qualified_table()?.to_owned();
    let key = TableKey { table, version: event.hw.table_version.unwrap_or_default() };
    lineage.has_left_name(&key, &event.hw.position).then_some(key.table)
}

impl TableShape {
    /// Returns the aliases with which [`Masks`](crate::rules::Masks) still find the columns of a
    /// shaped record by their names in the source.
    pub fn aliases(&self, source: &Aliases) -> Arc<Aliases> {
        let mut shaped = source.clone();
        shaped.description = Some(Arc::new(self.description.clone()));
        shaped.tables.insert(self.source.table.clone());

        for column in &self.columns {
            let Some(target) = column.target.as_ref().filter(|it| **it != column.source) else {
                continue;
            };
            let mut names = source.columns.get(&column.source).cloned().unwrap_or_default();
            names.insert(column.source.clone());
            if source.is_generated(&column.source) {
                names.insert(target.clone());
            }
            shaped.columns.insert(target.clone(), names);
        }
        Arc::new(shaped)
    }
}
