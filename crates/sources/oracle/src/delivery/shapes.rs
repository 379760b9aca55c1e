//! Cache of the decoding information (`Shape`) of each table version, so that it is computed only
//! once.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::schema::described_types::DescribedTypes;
use highwater_connector::{TableDescription, TableKey};

use super::output::DebeziumSettings;
use super::shape::Shape;
use super::topic_names::TopicNames;
use crate::schema::Layouts;
use crate::{OracleError, TableName};

/// Cache key: a table and the layout version under which its rows were buffered.
type VersionKey = (Arc<TableName>, u32);

/// Cache of the decoding information (`Shape`) of each table version used so far.
#[derive(Debug)]
pub(crate) struct Shapes {
    known: HashMap<VersionKey, Arc<Shape>>,
    /// The most recently used entry. Consecutive rows usually have the same table version.
    last: Option<(VersionKey, Arc<Shape>)>,
    /// The table versions whose descriptions are already in the schema topic (rule R4).
    described: HashMap<TableKey, DescriptionSummary>,
    /// The qualified names of columns that are now captured, but are missing from the stored
    /// description of their table.
    pub(super) revealed: Vec<String>,
}

/// A summary of a table description in the schema topic: its column names, and whether it has a
/// table id. It is used to decide whether a more complete description must be written.
#[derive(Debug)]
struct DescriptionSummary {
    has_id: bool,
    precedes_reviews: bool,
    precedes_labels: bool,
    columns: Vec<String>,
}

impl DescriptionSummary {
    fn of(description: &TableDescription) -> Self {
        let columns = description.columns.iter().map(|column| column.name.clone()).collect();
        Self {
            has_id: description.identity.id.is_some(),
            precedes_reviews: DescribedTypes::precedes_reviews(description),
            precedes_labels: DescribedTypes::precedes_labels(description),
            columns,
        }
    }
}

/// The inputs for preparing a table version for decoding.
pub(crate) struct ShapeContext<'a> {
    pub(crate) layouts: &'a Layouts,
    pub(crate) topics: &'a mut TopicNames,
    /// Database name, used for tables that are not in a PDB.
    pub(crate) database: &'a str,
    pub(crate) debezium: &'a DebeziumSettings,
    /// The position text and event index of the row that is being decoded with this table version.
    pub(crate) at: (&'a str, u64),
}

impl Shapes {
    /// Creates an empty cache. `stored` holds the descriptions that are already in the schema
    /// topic.
    pub(crate) fn new(stored: &[TableDescription]) -> Self {
        let described =
            stored.iter().map(|table| (table.key(), DescriptionSummary::of(table))).collect();
        Self { known: HashMap::new(), last: None, described, revealed: Vec::new() }
    }

    /// Returns the decoding information of a table version. Also returns the version's description
    /// if the caller must store it before the first row.
    ///
    /// # Errors
    /// Fails if the version is unknown, or the table has no valid topic or key.
    pub(crate) fn shape(
        &mut self,
        table: &Arc<TableName>,
        version: u32,
        context: ShapeContext<'_>,
    ) -> Result<(Arc<Shape>, Option<TableDescription>), OracleError> {
        if let Some(((last, at), shape)) = &self.last
            && *at == version
            && (Arc::ptr_eq(last, table) || last == table)
        {
            return Ok((Arc::clone(shape), None));
        }
        let name = (Arc::clone(table), version);
        let (shape, fresh) = match self.known.get(&name) {
            Some(shape) => (Arc::clone(shape), None),
            None => self.compile(&name, context)?,
        };
        self.last = Some((name, Arc::clone(&shape)));
        Ok((shape, fresh))
    }

    fn compile(
        &mut self,
        name: &VersionKey,
        context: ShapeContext<'_>,
    ) -> Result<(Arc<Shape>, Option<TableDescription>), OracleError> {
        let (table, number) = name;
        let ShapeContext { layouts, topics, database, debezium, at } = context;
        let version = layouts.numbered(table, *number)?;
        let topic = topics.topic(table)?;
        let is_excluded = |column: &str| layouts.withholds(version, column);
        let shape =
            Shape::new((Arc::clone(table), topic), database, version, is_excluded, debezium)?;
        let shape = Arc::new(shape);
        self.known.insert(name.clone(), Arc::clone(&shape));
        let description = self.marked(shape.description(version, at, debezium));
        let current = DescriptionSummary::of(&description);
        // Store the description if it is new, has more columns, or is the first with a table id. The
        // closure also records the added columns.
        let must_store = self.described.get(&description.key()).is_none_or(|stored| {
            let revealed = current.columns.iter().filter(|name| !stored.columns.contains(name));
            self.revealed.extend(revealed.clone().map(|name| format!("{table}.{name}")));
            revealed.count() > 0 || current.has_id && !stored.has_id
        });
        if must_store {
            self.described.insert(description.key(), current);
        }
        Ok((shape, must_store.then_some(description)))
    }

    /// Marks a description as new to the destinations' rules that an earlier release has stored (rule R16). One
    /// that replaces a description of that release stays unmarked, or a table that is being sent would begin to wait.
    pub(super) fn marked(&self, mut description: TableDescription) -> TableDescription {
        let stored = self.described.get(&description.key());
        if stored.is_none_or(|stored| !stored.precedes_reviews) {
            DescribedTypes::of(&description).reviewable().store_in(&mut description);
        }
        if stored.is_none_or(|stored| !stored.precedes_labels) {
            DescribedTypes::of(&description).labelled().store_in(&mut description);
        }
        description
    }

    /// Forgets all versions of a table.
    pub(crate) fn forget(&mut self, table: &TableName) {
        self.known.retain(|(known, _), _| **known != *table);
        self.last = None;
    }
}
