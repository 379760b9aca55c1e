//! Builds the settings, tables and records for the writer's unit tests.

use std::sync::Arc;

use highwater_connector::{Generation, Hw, TopicPartition};

use super::Entry;
use crate::shared::evolve::{MappedPartition, TableMapping};
use crate::shared::record::{
    Action, Cell, Change, Membership, MergedPartition, Row, Shape, SourceIdentity, TableName,
};
use crate::shared::settings::Settings;
use crate::shared::sql::{Binding, Column, Marker, Table};
use crate::shared::types::{Engine, SqlType};

/// Returns the settings of a PostgreSQL sink that follows schema changes, with `changes` applied.
pub(super) fn settings(changes: &[(&str, &str)]) -> Settings {
    let base = [("connection.url", "postgres://u@h/d"), ("schema.evolution", "follow")];
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let values = base.iter().chain(changes).map(owned).collect();

    let config = crate::shared::settings::keys::highwater().parse(&values, &[]).unwrap();
    Settings::new(&config, false).unwrap()
}

pub(super) fn table_name(table: &str) -> TableName {
    TableName { schema: None, table: table.to_owned() }
}

/// Returns the ids of a source table whose records come from a trail.
pub(super) fn identity(table_id: &str) -> SourceIdentity {
    SourceIdentity {
        table_id: table_id.to_owned(),
        generation: "first".to_owned(),
        is_trail: true,
        ..SourceIdentity::default()
    }
}

/// Returns the shape of a table with two integer columns: the key `id`, and `n`. Their ids are 1
/// and 2.
pub(super) fn shape(table: &str, identity: SourceIdentity) -> Arc<Shape> {
    Shape::described(&settings(&[]), "*1 id integer, 2 n integer", identity).modified(|shape| {
        shape.table = table_name(table);
        shape.source = Some(("shop".to_owned(), format!("public.{table}")));
    })
}

/// Returns the target table for [`shape`].
pub(super) fn table(name: &str) -> Table {
    let column = |name: &str, number| Column {
        name: name.to_owned(),
        kind: SqlType::Integer(32),
        declared: "integer".to_owned(),
        detail: "integer".to_owned(),
        is_nullable: true,
        is_generated: false,
        is_identity: false,
        can_widen: true,
        has_default: false,
        number,
    };

    Table {
        name: table_name(name),
        columns: vec![column("id", 1), column("n", 2)],
        keys: vec![vec!["id".to_owned()]],
        unique_count: 1,
        is_linked: false,
        primary_key: None,
        is_inherited: false,
        marker: Marker { scope: String::new(), table: name.to_owned() },
        reordering: Default::default(),
    }
}

pub(super) fn bind(shape: &Arc<Shape>, table: Table) -> Arc<Binding> {
    Arc::new(Binding::new(Engine::Postgres, shape, &Arc::new(table)).unwrap())
}

/// Binds [`shape`] to [`table`]. The source table's id is its name.
pub(super) fn binding(name: &str) -> Arc<Binding> {
    bind(&shape(name, identity(name)), table(name))
}

pub(super) fn keyless_binding(name: &str) -> Arc<Binding> {
    let shape = shape(name, identity(name)).modified(|shape| shape.key.clear());
    bind(&shape, Table { keys: Vec::new(), unique_count: 0, ..table(name) })
}

/// Returns the mapping of the source table `id`, after the sink has written its copy `name`.
pub(super) fn mapping(id: &str, name: &str) -> TableMapping {
    let shape = shape(name, identity(id));
    let mut mapping =
        TableMapping { generation: "first".to_owned(), ..TableMapping::new(id, &shape) };
    mapping.locate(Engine::Postgres, &shape, &table(name));
    mapping
}

/// Returns the mapping of a partition whose rows are in the copy of the source table `root`.
pub(super) fn partition_mapping(id: &str, root: &str) -> TableMapping {
    let partition = MergedPartition {
        id: id.to_owned(),
        root: root.to_owned(),
        name: table_name(id),
        source: None,
        levels: Vec::new(),
        membership: Membership::Column,
    };
    let member = Some(MappedPartition { partition, sequence: 1 });
    TableMapping { member, ..TableMapping::new(id, &shape(id, identity(id))) }
}

/// Returns a row with these values. `?` is a missing value.
pub(super) fn row(values: [&str; 2]) -> Row {
    let cell = |text: &str| if text == "?" { Cell::Missing } else { Cell::Text(text.into()) };
    values.map(cell).into()
}

pub(super) fn partition() -> TopicPartition {
    TopicPartition::new("shop", 0)
}

/// Returns a record from the source's log, in the middle of its transaction.
pub(super) fn streamed(binding: &Arc<Binding>, action: Action) -> Entry {
    let mut entry = Entry::boundary(partition(), 1);
    entry.is_boundary = false;
    entry.hw = Some(Hw {
        generation: Generation::mint(),
        lane: Some("log".to_owned()),
        position: String::new(),
        index: 0,
        part: 0,
        commit_time_us: None,
        table_version: None,
        xid: None,
        count: None,
        repeats_from_us: None,
    });

    entry.change = Some(Change { shape: Arc::clone(&binding.shape), action, is_partial: false });
    entry.binding = Some(Arc::clone(binding));
    entry
}

pub(super) fn upsert(binding: &Arc<Binding>, values: [&str; 2]) -> Entry {
    streamed(binding, Action::Upsert(row(values)))
}

pub(super) fn delete(binding: &Arc<Binding>, values: [&str; 2]) -> Entry {
    streamed(binding, Action::Delete(row(values)))
}

pub(super) fn snapshot_row(binding: &Arc<Binding>, values: [&str; 2]) -> Entry {
    let mut entry = upsert(binding, values);
    entry.hw.as_mut().unwrap().lane = None;
    entry
}
