//! The source conformance suite over the simulated database.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_conformance::{
    Change, Database, Options, Outcome, Routing, Row, Source, TableFilter,
};
use highwater_oracle::settings::{DatabaseSettings, QuerySettings};
use highwater_oracle::{OracleConnector, Session, SessionError, Sessions};
use highwater_oracle_sim::{CAPTURED_OWNER, Dml, Script, Simulation};
use tempfile::TempDir;

highwater_conformance::suite!(Oracle, column_filter);

struct Oracle {
    script: Script,
    /// The spill directories, one per task start. A directory cannot be reused, because the thread
    /// of a crashed task keeps running until its next record.
    spill_dirs: Vec<TempDir>,
}

struct SimulatedSessions(Simulation);

impl Sessions for SimulatedSessions {
    fn open(
        &self,
        _: &DatabaseSettings,
        _: &QuerySettings,
    ) -> Result<Box<dyn Session>, SessionError> {
        Ok(Box::new(self.0.session()))
    }
}

#[async_trait]
impl Database for Oracle {
    const READS_LAYOUTS_FROM_CATALOG: bool = true;

    async fn create() -> Self {
        Self { script: Script::new(highwater_testkit::seed()), spill_dirs: Vec::new() }
    }

    async fn create_table(&mut self, table: &str, columns: &[&str]) {
        let columns: Vec<_> = columns.iter().map(|column| column.to_uppercase()).collect();
        self.script.create_table(&table.to_uppercase(), &columns);
    }

    async fn transact(&mut self, changes: &[Change], outcome: Outcome) {
        let statements: Vec<_> = changes.iter().map(statement).collect();
        match outcome {
            Outcome::Commit => self.script.commit(&statements),
            Outcome::Rollback => self.script.roll_back(&statements),
        }
    }

    async fn truncate(&mut self, table: &str) {
        self.script.truncate(&table.to_uppercase());
    }

    async fn add_column(&mut self, table: &str, column: &str) {
        self.script.add_column(&table.to_uppercase(), &column.to_uppercase());
    }

    async fn read(&mut self, table: &str) -> Vec<Row> {
        let mut tables = self.script.simulation().tables_now().into_iter();
        let (_, rows) = tables.find(|(name, _)| name.table == table.to_uppercase()).unwrap();
        rows.iter().map(|row| renamed(row, str::to_lowercase)).collect()
    }

    fn source(&mut self, options: &Options) -> Source {
        let spill_dir = tempfile::tempdir().unwrap();
        let (included, excluded) = match options.tables {
            TableFilter::All => (patterns(&[".*"]), String::new()),
            TableFilter::Include(tables) => (patterns(tables), String::new()),
            TableFilter::Exclude(tables) => (patterns(&[".*"]), patterns(tables)),
        };
        let column = options.excluded_column.map(|column| patterns(&[&format!(r".*\.{column}")]));
        let properties = [
            ("cdc.database.url", "simulated"),
            ("cdc.database.user", "capture"),
            ("cdc.database.password", "secret"),
            ("cdc.topic.prefix", "shop"),
            ("topic.routing", if options.routing == Routing::Trail { "trail" } else { "table" }),
            ("cdc.tables.include", &included),
            ("cdc.tables.exclude", &excluded),
            ("cdc.columns.exclude", &column.unwrap_or_default()),
            ("cdc.snapshot.mode", if options.snapshot { "initial" } else { "none" }),
            ("cdc.snapshot.chunk.rows", "3"),
            ("cdc.buffer.spill.dir", spill_dir.path().to_str().unwrap()),
        ];
        let properties = BTreeMap::from(properties.map(|(key, value)| (key.into(), value.into())));
        self.spill_dirs.push(spill_dir);
        let sessions = Arc::new(SimulatedSessions(self.script.simulation().clone()));
        Source { connector: Box::new(OracleConnector::new(sessions)), properties }
    }
}

/// Returns a comma-separated pattern list in which each of `names` is prefixed with the captured
/// schema. Patterns ignore case by default.
fn patterns(names: &[&str]) -> String {
    let patterns: Vec<_> = names.iter().map(|name| format!(r"{CAPTURED_OWNER}\.{name}")).collect();
    patterns.join(",")
}

fn renamed(row: &Row, rename: fn(&str) -> String) -> Row {
    row.iter().map(|(column, value)| (rename(column), value.clone())).collect()
}

fn statement(change: &Change) -> Dml {
    let upper = |row| renamed(row, str::to_uppercase);
    match change {
        Change::Insert { table, row } => {
            Dml::Insert { table: table.to_uppercase(), row: upper(row) }
        }
        Change::Update { table, id, set } => {
            Dml::Update { table: table.to_uppercase(), id: (*id).into(), set: upper(set) }
        }
        Change::Delete { table, id } => {
            Dml::Delete { table: table.to_uppercase(), id: (*id).into() }
        }
    }
}
