//! Runs the shared source conformance tests, with and without column names in the binary log's
//! table map events.

// suite: part=conformance

use async_trait::async_trait;
use highwater_conformance::{
    Change, Database, Options, Outcome, Renames, Requests, Routing, Row, Source, TableFilter,
};
use highwater_mysql::MySqlConnector;
use highwater_testkit::mysql::{Server, Session};

mod full_metadata {
    highwater_conformance::suite!(super::MySql<true>, column_filter);
    highwater_conformance::request_suite!(super::MySql<true>);
    highwater_conformance::rename_suite!(super::MySql<true>);
}

mod minimal_metadata {
    highwater_conformance::suite!(super::MySql<false>);
    highwater_conformance::rename_suite!(super::MySql<false>);
}

struct MySql<const HAS_NAMES: bool>(Session);

#[async_trait]
impl<const HAS_NAMES: bool> Database for MySql<HAS_NAMES> {
    const RESUMES_SNAPSHOT_FROM_LOG: bool = true;

    async fn create() -> Self {
        Self(Server::shared(HAS_NAMES).database())
    }

    async fn create_table(&mut self, table: &str, columns: &[&str]) {
        let columns: String = columns.iter().map(|column| format!(", {column} TEXT")).collect();
        self.0.run(&format!("CREATE TABLE {table} (id INT PRIMARY KEY{columns})"));
    }

    async fn transact(&mut self, changes: &[Change], outcome: Outcome) {
        let end = if outcome == Outcome::Commit { "COMMIT" } else { "ROLLBACK" };
        self.0.run(&format!(
            "BEGIN; {}{end}",
            changes.iter().map(Change::sql).map(|it| it + "; ").collect::<String>()
        ));
    }

    async fn truncate(&mut self, table: &str) {
        self.0.run(&format!("TRUNCATE {table}"));
    }

    async fn add_column(&mut self, table: &str, column: &str) {
        self.0.run(&format!("ALTER TABLE {table} ADD COLUMN {column} TEXT AFTER id"));
    }

    async fn read(&mut self, table: &str) -> Vec<Row> {
        let columns = self.0.run(&format!("SHOW COLUMNS FROM {table}"));
        let names = || columns.iter().map(|it| it.split('\t').next().unwrap().to_owned());
        let row = |line: &String| {
            names().zip(line.split('\t').map(|it| (it != "NULL").then(|| it.to_owned()))).collect()
        };
        self.0.run(&format!("SELECT * FROM {table}")).iter().map(row).collect()
    }

    fn source(&mut self, options: &Options) -> Source {
        let database = &self.0.database;
        let list = |tables: &[&str]| {
            tables.iter().map(|it| format!("{database}.{it}")).collect::<Vec<_>>().join(",")
        };
        let (included, excluded) = match options.tables {
            TableFilter::All => (String::new(), String::new()),
            TableFilter::Include(tables) => (list(tables), String::new()),
            TableFilter::Exclude(tables) => (String::new(), list(tables)),
        };
        let properties = [
            ("database.hostname", "127.0.0.1"),
            ("database.port", &Server::shared(HAS_NAMES).port),
            ("database.user", "root"),
            ("database.ssl.mode", "disabled"),
            ("database.include.list", database),
            ("topic.prefix", "shop"),
            ("topic.routing", if options.routing == Routing::Trail { "trail" } else { "table" }),
            ("table.include.list", &included),
            ("table.exclude.list", &excluded),
            (
                "column.exclude.list",
                &options.excluded_column.map(|it| format!(".*\\.{it}")).unwrap_or_default(),
            ),
            ("snapshot.mode", if options.snapshot { "initial" } else { "no_data" }),
            ("incremental.snapshot.chunk.size", "3"),
        ];
        let properties = properties.map(|(key, value)| (key.into(), value.into())).into();
        Source { connector: Box::new(MySqlConnector::default()), properties }
    }

    async fn destroy(mut self) {
        self.0.run(&format!("DROP DATABASE {}", self.0.database));
    }
}

#[async_trait]
impl<const HAS_NAMES: bool> Requests for MySql<HAS_NAMES> {
    const QUOTED_COLUMN: &'static str = "`Customer #1`";

    async fn create_table_without_key(&mut self, table: &str) {
        self.0.run(&format!("CREATE TABLE {table} (id INT)"));
    }
}

#[async_trait]
impl<const HAS_NAMES: bool> Renames for MySql<HAS_NAMES> {
    async fn rename_column(&mut self, table: &str, old: &str, new: &str) {
        self.0.run(&format!("ALTER TABLE {table} RENAME COLUMN {old} TO {new}"));
    }
}
