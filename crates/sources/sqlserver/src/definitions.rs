//! Reads the definitions of the selected tables, for copies of the schema and lists of tables.

use std::collections::{BTreeMap, HashMap};

use highwater_cdc::schema::{ColumnSchema, LogicalType};
use highwater_cdc::source::Name as _;
use highwater_connector::Dialect;
use highwater_connector::definitions::{
    Column, Counter, Definitions, Delivery, Detail, ForeignKey, Index, Name, Other, Sequence, Table,
};

use crate::catalog::{Catalog, Database, sql_type, user_tables};
use crate::client::sql::{self, remedy};
use crate::client::{Connection, Fields, definitions_sql as queries};
use crate::error::Result;
use crate::output::delivered_columns;
use crate::schema::{Layout, UserTable};
use crate::settings::Settings;

/// The `sys.indexes.type` of clustered and nonclustered B-trees, and of hash indexes.
const PLAIN_INDEXES: [i64; 3] = [1, 2, 7];

/// A function that adds the rows of a query to the definitions.
type Part = fn(&mut Collector, &[Fields]);

/// The queries beyond tables and columns, each with its subject for a warning.
const PARTS: [(Detail, &str, &str, Part); 8] = [
    (Detail::Tables, "defaults", queries::DEFAULTS, Collector::defaults),
    (Detail::Tables, "identities", queries::IDENTITIES, Collector::identities),
    (Detail::Tables, "indexes", queries::INDEXES, Collector::indexes),
    (Detail::Tables, "foreign keys", queries::FOREIGN_KEYS, Collector::foreign_keys),
    (Detail::Tables, "sequences", queries::SEQUENCES, Collector::sequences),
    (Detail::Everything, "computed columns", queries::COMPUTED, Collector::computed),
    (Detail::Everything, "check constraints", queries::CHECKS, Collector::checks),
    (Detail::Everything, "views, routines and triggers", queries::MODULES, Collector::modules),
];

pub(crate) async fn read(settings: &Settings, detail: Detail) -> Result<Definitions> {
    let mut connection = Connection::open(&settings.login).await?;
    let database = Database::read(&mut connection).await?;
    let mut catalog = Catalog::default();
    if database.has_cdc {
        let refreshed = catalog.refresh(&mut connection, settings).await;
        refreshed.map_err(|failure| database.cdc_failure(failure))?;
    }

    let layouts: BTreeMap<_, _> = catalog
        .preferred()
        .filter_map(|(name, instance)| Some((name, &**catalog.layout(instance, &database).ok()?)))
        .collect();
    let mut all = user_tables(&mut connection).await?;
    for table in &mut all {
        table.is_tracked &= !catalog.unlisted.contains(&table.name);
    }
    let columns = connection.all(queries::COLUMNS).await?;
    let columns: HashMap<_, _> = groups(&columns, 0).collect();
    let mut collector = Collector::new(&database.name);
    for table in &all {
        let rows = columns.get(&table.object.id).copied().unwrap_or_default();
        let layout = layouts.get(&table.name).copied();
        collector.add_names(table, rows, layout);
        if settings.selects(&table.name, &all) {
            collector.add_table(settings, table, rows, layout);
        }
    }

    for (_, subject, query, add) in PARTS.into_iter().filter(|part| part.0 <= detail) {
        match connection.all(query).await {
            Ok(rows) => add(&mut collector, &rows),
            // Other failures may be temporary, and must not look as if the objects had been dropped.
            Err(failure) if failure.is_denied() || failure.is_missing() => {
                collector.result.unread.push(format!(
                    "the source's {subject} are not copied or listed, because their catalog view \
                     cannot be read: {}",
                    failure.message
                ));
                collector.result.has_unread_constraints |=
                    [queries::INDEXES, queries::FOREIGN_KEYS].contains(&query);
            }
            Err(failure) => return Err(failure.into()),
        }
    }

    if detail >= Detail::Tables && !connection.one(sql::SEES_DEFINITIONS).await?.flag(0) {
        let grant = database.script([remedy::grant("VIEW DEFINITION", &database.user)]);
        collector.result.unread.push(format!(
            "user {} lacks VIEW DEFINITION, so defaults, sequences and routines may be missing; run \
             this as a database administrator: {}",
            database.user,
            grant.join("; ")
        ));
    }

    collector.result.tables = collector.tables.into_values().collect();
    collector.result.tables.sort_by(|first, second| first.name.cmp(&second.name));
    Ok(collector.result)
}

/// Groups adjacent rows by the id in one of their columns.
fn groups(rows: &[Fields], column: usize) -> impl Iterator<Item = (i32, &[Fields])> {
    let groups = rows.chunk_by(move |first, second| first.int(column) == second.int(column));
    groups.filter_map(move |group| Some((group.first()?.int(column)?, group)))
}

fn big_number(row: &Fields, column: usize) -> Option<i128> {
    row.text(column)?.parse().ok()
}

fn quoted_list(names: &[String]) -> String {
    names.iter().map(|name| sql::quoted(name)).collect::<Vec<_>>().join(", ")
}

/// Returns the column lists of an index's definition.
fn index_columns(key: &[String], descending: &[String], included: &[String]) -> String {
    let part = |name: &String| {
        format!("{}{}", sql::quoted(name), if descending.contains(name) { " DESC" } else { "" })
    };
    let key = key.iter().map(part).collect::<Vec<_>>().join(", ");
    match included {
        [] => format!("({key})"),
        _ => format!("({key}) INCLUDE ({})", quoted_list(included)),
    }
}

/// Returns true if an index's filter only leaves out NULLs of its columns. Other databases let a
/// unique index have any number of NULLs without such a filter.
fn only_skips_nulls(filter: &str, columns: &[String]) -> bool {
    filter.split(" AND ").all(|condition| {
        let tested = condition.trim_matches(['(', ')']).strip_suffix(" IS NOT NULL");
        columns.iter().any(|name| tested == Some(sql::quoted(name).as_str()))
    })
}

/// Returns the clause for a foreign key's referential action. Code 0 is NO ACTION.
fn action(event: &str, code: Option<i64>) -> String {
    match code {
        Some(1) => format!(" ON {event} CASCADE"),
        Some(2) => format!(" ON {event} SET NULL"),
        Some(3) => format!(" ON {event} SET DEFAULT"),
        _ => String::new(),
    }
}

/// The definitions collected so far, and the names that the catalog's ids refer to.
struct Collector {
    result: Definitions,
    /// The selected tables.
    tables: BTreeMap<i32, Table>,
    /// The names of all visible tables.
    table_names: HashMap<i32, Name>,
    /// The names of their columns, by table and column id.
    column_names: HashMap<(i32, i32), String>,
}

impl Collector {
    fn new(database: &str) -> Self {
        Self {
            result: Definitions::new(Dialect::SqlServer, database),
            tables: BTreeMap::new(),
            table_names: HashMap::new(),
            column_names: HashMap::new(),
        }
    }

    fn add_names(&mut self, table: &UserTable, rows: &[Fields], layout: Option<&Layout>) {
        let id = table.object.id;
        self.table_names.insert(id, Name::new(None, &*table.name.schema, &*table.name.table));
        let own = rows.iter().filter_map(|row| Some(((id, row.int(1)?), row.text(2)?)));
        self.column_names.extend(own);
        // Records keep the capture instance's name of a renamed column.
        let captured = layout.iter().flat_map(|layout| &layout.columns);
        self.column_names.extend(captured.map(|column| ((id, column.id), column.name.clone())));
    }

    fn add_table(
        &mut self,
        settings: &Settings,
        source: &UserTable,
        rows: &[Fields],
        layout: Option<&Layout>,
    ) {
        let id = source.object.id;
        let rules = &settings.source.options.columns;
        let mut table = Table::default();
        table.name = Name::new(None, &*source.name.schema, &*source.name.table);
        table.is_captured = source.is_tracked;
        for row in rows {
            let (Some(number), declared) = (row.int(1), sql_type(row)) else { continue };
            let mut column = Column {
                name: self.column_names.get(&(id, number)).cloned().unwrap_or_default(),
                // Descriptions call it binary(8), which hides that the server supplies the values.
                declared: if declared.name == "timestamp" {
                    "rowversion".to_owned()
                } else {
                    declared.to_string()
                },
                is_nullable: row.flag(8),
                ..Default::default()
            };
            let mut with_rules = ColumnSchema::new(&column.name, LogicalType::Text, true);
            rules.apply(&source.name.plain(), &mut with_rules, declared.length());
            let is_missing = layout.is_some_and(|it| it.missing.iter().any(|own| own.id == number));
            column.delivery = match with_rules.mask {
                _ if with_rules.is_excluded => Delivery::Excluded,
                _ if is_missing || row.flag(9) || !source.is_tracked => Delivery::Uncaptured,
                Some(_) => Delivery::Masked,
                None => Delivery::Values,
            };
            table.columns.push(column);
        }

        if let Some(layout) = layout {
            let key = delivered_columns(settings, rules, &source.name, layout).map(|(_, key)| key);
            let key = key.unwrap_or_else(|_| layout.key.clone());
            let columns = key.into_iter().filter_map(|at| layout.columns.get(at));
            table.key = columns.map(|column| column.name.clone()).collect();
        }
        self.tables.insert(id, table);
    }

    /// Returns the column whose table and column ids begin `row`, if its table is selected.
    fn column(&mut self, row: &Fields) -> Option<&mut Column> {
        let table = row.int(0)?;
        let number = row.int(1)?;
        let name = self.column_names.get(&(table, number))?;
        self.tables.get_mut(&table)?.columns.iter_mut().find(|column| column.name == *name)
    }

    /// Returns the names for the column ids that `rows` have at `at`.
    fn names<'a>(
        &self,
        table: i32,
        rows: impl Iterator<Item = &'a Fields>,
        at: usize,
    ) -> Vec<String> {
        rows.filter_map(|row| self.column_names.get(&(table, row.int(at)?)).cloned()).collect()
    }

    /// Lists an object of a table, if that table is selected.
    fn list(&mut self, table: Option<i32>, kind: &str, name: &str, definition: String) {
        let Some(table) = table.and_then(|id| self.tables.get(&id)) else { return };
        let name = format!("{name} of {}", table.name.dotted());
        self.result.others.push(Other::new(kind, name, definition).of(&table.name));
    }

    fn defaults(&mut self, rows: &[Fields]) {
        for row in rows {
            match (self.column(row), row.text(2)) {
                (Some(column), Some(default)) => column.default = default,
                (Some(column), None) => {
                    let name = column.name.clone();
                    self.list(row.int(0), "unreadable default", &name, String::new());
                }
                (None, _) => {}
            }
        }
    }

    fn computed(&mut self, rows: &[Fields]) {
        for row in rows {
            if let Some(column) = self.column(row) {
                column.computed = row.text(2).unwrap_or_default();
            }
        }
    }

    fn identities(&mut self, rows: &[Fields]) {
        for row in rows {
            let increment = big_number(row, 2).unwrap_or(1);
            // The last value is NULL until the table gets its first row.
            let next = big_number(row, 3).map(|last| last.saturating_add(increment));
            if let Some(column) = self.column(row) {
                column.identity = Some(Counter::new(increment, next.or(big_number(row, 4))));
            }
        }
    }

    fn indexes(&mut self, rows: &[Fields]) {
        for (table, rows) in groups(rows, 0) {
            groups(rows, 1).for_each(|(_, rows)| self.index(table, rows));
        }
    }

    /// Adds one index from its rows of [`queries::INDEXES`]. An index or a feature of one that cannot
    /// be copied is listed instead.
    fn index(&mut self, id: i32, rows: &[Fields]) {
        let Some(first) = rows.first() else { return };
        // Result columns: 2 name, 3 type, 4 type name, 5 is unique, 6 is disabled, 7 has filter,
        // 8 filter, 9 column id, 10 key ordinal (0 outside the key), 11 is descending.
        let is_plain = first.number(3).is_some_and(|kind| PLAIN_INDEXES.contains(&kind));
        let keys = rows.iter().filter(|row| !is_plain || row.number(10) != Some(0));
        let mut index = Index {
            name: first.text(2).unwrap_or_default(),
            is_unique: first.flag(5),
            columns: self.names(id, keys.clone(), 9),
            ..Default::default()
        };
        let descending = self.names(id, keys.filter(|row| row.flag(11)), 9);
        let included = rows.iter().filter(|row| is_plain && row.number(10) == Some(0));
        let included = self.names(id, included, 9);
        let filter = first.text(8).unwrap_or_default();
        index.definition = format!(
            "{}{} {}{}{filter}",
            if index.is_unique { "UNIQUE " } else { "" },
            first.text(4).unwrap_or_default(),
            index_columns(&index.columns, &descending, &included),
            if first.flag(7) { " WHERE " } else { "" },
        );
        let covers_all = !first.flag(7) || only_skips_nulls(&filter, &index.columns);
        if first.flag(6) || !is_plain || !covers_all {
            let kind = if first.flag(6) { "disabled index" } else { "index" };
            self.list(Some(id), kind, &index.name, index.definition);
            return;
        }

        for (kind, columns) in
            [("descending order of index", descending), ("included columns of index", included)]
        {
            if !columns.is_empty() {
                self.list(Some(id), kind, &index.name, index.definition.clone());
            }
        }

        if let Some(table) = self.tables.get_mut(&id)
            && !(index.is_unique && index.columns == table.key)
        {
            table.indexes.push(index);
        }
    }

    fn foreign_keys(&mut self, rows: &[Fields]) {
        // Result columns: 0 table, 1 key id, 2 name, 3 referenced table, 4 delete action, 5 update
        // action, 6 is disabled, 7 column id, 8 referenced column id, 9 is not trusted.
        for (_, rows) in groups(rows, 1) {
            let Some((first, id)) = rows.first().and_then(|row| Some((row, row.int(0)?))) else {
                continue;
            };

            let parent_id = first.int(3).unwrap_or_default();
            let mut key = ForeignKey {
                name: first.text(2).unwrap_or_default(),
                columns: self.names(id, rows.iter(), 7),
                parent_columns: self.names(parent_id, rows.iter(), 8),
                actions: action("DELETE", first.number(4)) + &action("UPDATE", first.number(5)),
                is_unvalidated: first.flag(9),
                ..Default::default()
            };
            let start = format!("FOREIGN KEY ({}) REFERENCES", quoted_list(&key.columns));
            match self.table_names.get(&parent_id).cloned() {
                None => {
                    let definition = format!("{start} a table that the user cannot see");
                    self.list(Some(id), "foreign key", &key.name, definition);
                }
                Some(parent) if first.flag(6) => {
                    let parent = parent.dotted();
                    let columns = quoted_list(&key.parent_columns);
                    let definition = format!("{start} {parent} ({columns}){}", key.actions);
                    self.list(Some(id), "disabled foreign key", &key.name, definition);
                }
                Some(parent) => {
                    key.parent = parent;
                    if let Some(table) = self.tables.get_mut(&id) {
                        table.foreign_keys.push(key);
                    }
                }
            }
        }
    }

    fn checks(&mut self, rows: &[Fields]) {
        for row in rows {
            let name = row.text(1).unwrap_or_default();
            self.list(row.int(0), "check constraint", &name, row.text(2).unwrap_or_default());
        }
    }

    fn sequences(&mut self, rows: &[Fields]) {
        let sequence = |row: &Fields| {
            let mut sequence = Sequence::default();
            let increment = big_number(row, 2)?;
            sequence.name = Name::new(None, row.text(0)?, row.text(1)?);
            // An unused sequence shows its first value, which is then skipped.
            let next = big_number(row, 3).map(|current| current.saturating_add(increment));
            sequence.counter = Counter::new(increment, next);
            sequence.minimum = big_number(row, 4).unwrap_or(i128::MIN);
            sequence.maximum = big_number(row, 5).unwrap_or(i128::MAX);
            sequence.cycles = row.flag(6);
            sequence.start = big_number(row, 7);
            Some(sequence)
        };
        self.result.sequences = rows.iter().filter_map(sequence).collect();
    }

    fn modules(&mut self, rows: &[Fields]) {
        for row in rows {
            let [schema, name, kind, definition] =
                [1, 2, 3, 4].map(|at| row.text(at).unwrap_or_default());
            let kind = kind.trim_start_matches("SQL_").replace('_', " ").to_lowercase();
            match row.int(0).filter(|parent| self.table_names.contains_key(parent)) {
                table @ Some(_) => self.list(table, &kind, &name, definition),
                None => {
                    let other = Other::new(&kind, format!("{schema}.{name}"), definition);
                    self.result.others.push(other);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_is_described_with_its_order_and_included_columns() {
        let names = ["a", "b", "c"].map(str::to_owned);
        assert_eq!(index_columns(&names[..1], &[], &[]), "([a])");
        let described = index_columns(&names[..2], &names[1..2], &names[2..]);
        assert_eq!(described, "([a], [b] DESC) INCLUDE ([c])");
    }

    #[test]
    fn only_a_filter_of_nulls_leaves_a_plain_index() {
        let columns = ["a".to_owned(), "b".to_owned()];
        for (filter, expected) in [
            ("([a] IS NOT NULL)", true),
            ("([a] IS NOT NULL AND [b] IS NOT NULL)", true),
            ("([c] IS NOT NULL)", false),
            ("([a] IS NOT NULL AND [b]=(1))", false),
            ("", false),
        ] {
            assert_eq!(only_skips_nulls(filter, &columns), expected, "{filter}");
        }
    }
}
