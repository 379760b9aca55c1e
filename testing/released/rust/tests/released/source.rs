//! Runs the frozen source through the basic conformance scenarios.
//!
//! This adapter is not frozen, because the suite may change. It is separate from the current example's,
//! whose database may gain features that the frozen one lacks.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::source::DatabaseConnector;
use highwater_conformance::{
    Change, Database, KEY, Options, Outcome, Routing, Row, Source, TableFilter, scenarios,
};

use crate::v0_3_0::database::{self, Action, Client, Definition, Event, Page, Values, key};
use crate::v0_3_0::source::Example;

#[test]
fn the_frozen_source_resumes_after_its_snapshot() {
    scenarios::snapshot::<InMemory>();
}

#[test]
fn the_frozen_source_delivers_each_operation() {
    scenarios::each_operation::<InMemory>();
}

#[test]
fn the_frozen_source_follows_a_schema_change() {
    scenarios::schema_change::<InMemory>();
}

struct InMemory {
    name: String,
    client: Client,
}

fn contents(database: &database::Database, table: &str) -> Page {
    database.select(table, None, None, usize::MAX).unwrap()
}

fn event(database: &database::Database, change: &Change) -> Event {
    let (Change::Insert { table, .. }
    | Change::Update { table, .. }
    | Change::Delete { table, .. }) = change;
    let Page { table, rows, .. } = contents(database, table);
    let find = |id: &u32| rows.iter().find(|row| key(row) == Some(*id)).unwrap().clone();
    let assign = |old: Values, set: &Row| {
        let cells = table.columns.iter().zip(old);
        cells.map(|(column, old)| set.get(column).cloned().unwrap_or(old)).collect()
    };
    let (action, before, after) = match change {
        Change::Insert { row, .. } => {
            (Action::Insert, Vec::new(), assign(vec![None; table.columns.len()], row))
        }
        Change::Update { id, set, .. } => (Action::Update, find(id), assign(find(id), set)),
        Change::Delete { id, .. } => (Action::Delete, find(id), Vec::new()),
    };
    Event { table, action, before, after }
}

impl InMemory {
    fn commit_one(&self, table: Arc<Definition>, action: Action) {
        let event = Event { table, action, before: Vec::new(), after: Vec::new() };
        let mut database = self.client.lock();
        database.apply(&event);
        database.commit(vec![event]);
    }

    fn define(&self, name: &str, columns: &[&str], has_key: bool) {
        let (since, name) = (self.client.lock().commits(), name.to_owned());
        let columns = [KEY].iter().chain(columns).map(ToString::to_string).collect();
        let table = Definition { id: since, name, since, columns, has_key };
        self.commit_one(Arc::new(table), Action::Define(None));
    }

    fn alter(&self, name: &str, change: impl FnOnce(&mut Vec<String>)) {
        let Page { table: before, commits, .. } = contents(&self.client.lock(), name);
        let mut table = Definition { since: commits, ..Definition::clone(&before) };
        change(&mut table.columns);
        self.commit_one(Arc::new(table), Action::Define(Some(before)));
    }
}

#[async_trait]
impl Database for InMemory {
    async fn create() -> Self {
        let name = database::create();
        Self { client: database::connect(&name).unwrap(), name }
    }

    async fn create_table(&mut self, table: &str, columns: &[&str]) {
        self.define(table, columns, true);
    }

    async fn transact(&mut self, changes: &[Change], outcome: Outcome) {
        if outcome == Outcome::Commit {
            let (mut database, mut events) = (self.client.lock(), Vec::new());
            for change in changes {
                let event = event(&database, change);
                database.apply(&event);
                events.push(event);
            }
            database.commit(events);
        }
    }

    async fn truncate(&mut self, table: &str) {
        let table = contents(&self.client.lock(), table).table;
        self.commit_one(table, Action::Truncate);
    }

    async fn add_column(&mut self, table: &str, column: &str) {
        self.alter(table, |columns| columns.push(column.to_owned()));
    }

    async fn read(&mut self, table: &str) -> Vec<Row> {
        let Page { table, rows, .. } = contents(&self.client.lock(), table);
        rows.into_iter().map(|row| table.columns.iter().cloned().zip(row).collect()).collect()
    }

    fn source(&mut self, options: &Options) -> Source {
        let patterns = |names: &[&str]| format!(r"main\.({})", names.join("|"));
        let (list, tables) = match options.tables {
            TableFilter::All => ("table.include.list", String::new()),
            TableFilter::Include(tables) => ("table.include.list", patterns(tables)),
            TableFilter::Exclude(tables) => ("table.exclude.list", patterns(tables)),
        };
        let column = options.excluded_column.map(|column| format!(r".*\.{column}"));
        let properties = [
            ("database.dbname", self.name.as_str()),
            ("topic.prefix", "shop"),
            ("topic.routing", if options.routing == Routing::Trail { "trail" } else { "table" }),
            (list, &tables),
            ("column.exclude.list", &column.unwrap_or_default()),
            ("snapshot.mode", if options.snapshot { "initial" } else { "no_data" }),
            ("incremental.snapshot.chunk.size", "3"),
        ];
        let properties = properties.map(|(key, value)| (key.into(), value.into())).into();
        Source { connector: Box::new(DatabaseConnector::<Example>::default()), properties }
    }
}
