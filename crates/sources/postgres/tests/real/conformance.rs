//! Runs the conformance tests that all source connectors share against a real PostgreSQL server.

// suite: part=conformance

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_conformance::{
    Change, Database, KEY, Options, Outcome, Renames, Requests, Routing, Row, Source, TableFilter,
};
use highwater_postgres::PostgresConnector;
use highwater_testkit::PostgresServer;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryMessage};

highwater_conformance::suite!(Postgres, column_filter);
highwater_conformance::request_suite!(Postgres);
highwater_conformance::rename_suite!(Postgres);

/// A pool of emptied databases for reuse. Creating a database costs more than running a scenario.
static UNUSED: Mutex<Vec<Postgres>> = Mutex::new(Vec::new());

struct Postgres {
    name: String,
    client: Client,
}

impl Postgres {
    async fn execute(&self, sql: &str) {
        self.client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }
}

#[async_trait]
impl Database for Postgres {
    const RESUMES_SNAPSHOT_FROM_LOG: bool = true;

    async fn create() -> Self {
        if let Some(unused) = UNUSED.lock().unwrap().pop() {
            return unused;
        }
        let (name, client) = PostgresServer::shared().database().await;
        Self { name, client }
    }

    async fn create_table(&mut self, table: &str, columns: &[&str]) {
        let columns: String = columns.iter().map(|column| format!(", {column} text")).collect();
        self.execute(&format!("CREATE TABLE {table} ({KEY} int PRIMARY KEY{columns})")).await;
    }

    async fn transact(&mut self, changes: &[Change], outcome: Outcome) {
        let end = if outcome == Outcome::Commit { "COMMIT" } else { "ROLLBACK" };
        self.execute(&format!("BEGIN; {}; {end}", join(changes.iter().map(Change::sql), "; ")))
            .await;
    }

    async fn truncate(&mut self, table: &str) {
        self.execute(&format!("TRUNCATE {table}")).await;
    }

    async fn add_column(&mut self, table: &str, column: &str) {
        self.execute(&format!("ALTER TABLE {table} ADD COLUMN {column} text")).await;
    }

    async fn read(&mut self, table: &str) -> Vec<Row> {
        let messages = self.client.simple_query(&format!("SELECT * FROM {table}")).await.unwrap();
        let row = |message| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            let names = row.columns().iter().map(|column| column.name());
            Some(names.map(|name| (name.to_owned(), row.get(name).map(str::to_owned))).collect())
        };
        messages.into_iter().filter_map(row).collect()
    }

    fn source(&mut self, options: &Options) -> Source {
        let list = |tables: &[&str]| join(tables.iter().map(|it| format!("public.{it}")), ",");
        let (included, excluded) = match options.tables {
            TableFilter::All => (String::new(), String::new()),
            TableFilter::Include(tables) => (list(tables), String::new()),
            TableFilter::Exclude(tables) => (String::new(), list(tables)),
        };
        let column = options.excluded_column.map(|column| format!(r"public\..*\.{column}"));
        let properties = [
            ("database.hostname", "127.0.0.1"),
            ("database.port", &PostgresServer::shared().port.to_string()),
            // This role needs no password, which saves a key derivation per connection.
            ("database.user", "open"),
            ("database.dbname", &self.name),
            ("slot.name", &format!("slot_{}", self.name)),
            ("topic.prefix", "shop"),
            ("topic.routing", if options.routing == Routing::Trail { "trail" } else { "table" }),
            ("table.include.list", &included),
            ("table.exclude.list", &excluded),
            ("snapshot.mode", if options.snapshot { "initial" } else { "no_data" }),
            ("column.exclude.list", &column.unwrap_or_default()),
            ("snapshot.fetch.size", "3"),
            ("incremental.snapshot.chunk.size", "3"),
        ];
        let properties = BTreeMap::from(properties.map(|(key, value)| (key.into(), value.into())));
        Source { connector: Box::new(PostgresConnector::new()), properties }
    }

    async fn destroy(self) {
        // The slot is in use until the server notices that the task is gone.
        let drop_slot = format!("SELECT pg_drop_replication_slot('slot_{}')", self.name);
        let began = Instant::now();
        while let Err(error) = self.client.batch_execute(&drop_slot).await {
            let is_in_use = error.code() == Some(&SqlState::OBJECT_IN_USE);
            assert!(is_in_use && began.elapsed() < Duration::from_secs(120), "{error:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        self.execute("DROP PUBLICATION dbz_publication").await;
        self.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public").await;
        UNUSED.lock().unwrap().push(self);
    }
}

#[async_trait]
impl Requests for Postgres {
    const QUOTED_COLUMN: &'static str = r#""Customer's (Name""#;

    async fn create_table_without_key(&mut self, table: &str) {
        self.execute(&format!("CREATE TABLE {table} ({KEY} int)")).await;
        self.execute(&format!("ALTER TABLE {table} REPLICA IDENTITY FULL")).await;
    }
}

#[async_trait]
impl Renames for Postgres {
    async fn rename_column(&mut self, table: &str, old: &str, new: &str) {
        self.execute(&format!("ALTER TABLE {table} RENAME COLUMN {old} TO {new}")).await;
    }
}

fn join(parts: impl Iterator<Item = String>, separator: &str) -> String {
    parts.collect::<Vec<_>>().join(separator)
}
