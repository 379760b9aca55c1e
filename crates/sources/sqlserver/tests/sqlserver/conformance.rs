//! The source conformance suite.

use async_trait::async_trait;
use highwater_conformance::{
    Change, Database, Options, Outcome, Requests, Routing, Row, Source, TableFilter,
};
use highwater_sqlserver::SqlServerConnector;
use tiberius::ColumnData;

use crate::double::TestDatabase;

highwater_conformance::suite!(TestDatabase, column_filter);
highwater_conformance::request_suite!(TestDatabase);

#[async_trait]
impl Database for TestDatabase {
    const RESUMES_SNAPSHOT_FROM_LOG: bool = true;
    const CAN_TRUNCATE: bool = false;

    async fn create() -> Self {
        Self::new().await
    }

    async fn create_table(&mut self, table: &str, columns: &[&str]) {
        // An update leaves an unchanged large column out of its before image.
        let types = ["nvarchar(max)", "varchar(100)"].into_iter().cycle();
        let columns: String =
            columns.iter().zip(types).map(|(it, of)| format!(", {it} {of}")).collect();
        self.run(&format!("CREATE TABLE {table} (id int PRIMARY KEY{columns})")).await;
        self.enable(table, table).await;
    }

    async fn transact(&mut self, changes: &[Change], outcome: Outcome) {
        let statements: String = changes.iter().map(|change| change.sql() + "; ").collect();
        let end = if outcome == Outcome::Commit { "COMMIT" } else { "ROLLBACK" };
        self.run(&format!("BEGIN TRAN; {statements}{end} TRAN")).await;
    }

    async fn truncate(&mut self, _table: &str) {
        unreachable!("SQL Server rejects TRUNCATE of a captured table");
    }

    async fn add_column(&mut self, table: &str, column: &str) {
        self.run(&format!("ALTER TABLE {table} ADD {column} nvarchar(100)")).await;
        self.enable(table, &format!("{table}_v2")).await;
    }

    async fn read(&mut self, table: &str) -> Vec<Row> {
        let cell = |(column, value): (&tiberius::Column, &ColumnData<'_>)| {
            let text = match value {
                ColumnData::I32(id) => id.map(|it| it.to_string()),
                ColumnData::String(text) => text.as_deref().map(str::to_owned),
                other => panic!("unexpected value {other:?}"),
            };
            (column.name().to_owned(), text)
        };
        let rows = self.run(&format!("SELECT * FROM {table}")).await;
        rows.iter().map(|row| row.cells().map(cell).collect()).collect()
    }

    fn source(&mut self, options: &Options) -> Source {
        let patterns = |names: &[&str]| format!(r"dbo\.({})", names.join("|"));
        let (list, tables) = match options.tables {
            TableFilter::All => ("table.include.list", String::new()),
            TableFilter::Include(tables) => ("table.include.list", patterns(tables)),
            TableFilter::Exclude(tables) => ("table.exclude.list", patterns(tables)),
        };
        let column = options.excluded_column.map(|column| format!(r"dbo\..*\.{column}"));
        let properties = self.properties(&[
            (list, &tables),
            ("column.exclude.list", &column.unwrap_or_default()),
            ("topic.routing", if options.routing == Routing::Trail { "trail" } else { "table" }),
            ("snapshot.mode", if options.snapshot { "initial" } else { "no_data" }),
            // A write to a new column can precede the check for old values, and cause a second read.
            ("table.change.handling.mode", "warn"),
            ("incremental.snapshot.chunk.size", "3"),
            ("streaming.fetch.size", "3"),
            ("max.iteration.transactions", "4"),
        ]);
        Source { connector: Box::new(SqlServerConnector::default()), properties }
    }
}

#[async_trait]
impl Requests for TestDatabase {
    const QUOTED_COLUMN: &'static str = "[Customer's Name]";

    async fn create_table_without_key(&mut self, table: &str) {
        self.run(&format!("CREATE TABLE {table} (id int)")).await;
        self.enable(table, table).await;
    }
}
