//! The destinations' conformance suite, on PostgreSQL and on MariaDB or MySQL.

// suite: server

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use highwater_connector::{ConfigKey, Importance, KeyType, SinkConnector as _, keys};
use highwater_sink_conformance::{self as conformance, Scenario, Subject};
use highwater_sink_task::CopySink;
use highwater_sql_sink::SqlSinkConnector;
use highwater_testkit::{PostgresServer, mysql};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

const WORKER_KEYS: &[ConfigKey] = &keys! {
    /// The connector's name.
    "name": KeyType::String, None, Importance::High;
};

fn store(url: &str) -> impl CopySink + use<> {
    let values = [("name", "copy"), ("connection.url", url), ("schema.evolution", "follow")];
    let values = values.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let sink = SqlSinkConnector::new();
    sink.store(&sink.config().parse(&values, WORKER_KEYS).unwrap()).unwrap()
}

struct Postgres {
    database: String,
    client: Client,
}

impl Subject for Postgres {
    async fn reset(&mut self) {
        self.client
            .batch_execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
            .await
            .unwrap();
    }

    fn store(&self) -> impl CopySink {
        let port = PostgresServer::shared().port;
        store(&format!("postgres://postgres:secret@127.0.0.1:{port}/{}", self.database))
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        match self.client.query(&format!("SELECT note FROM {table}"), &[]).await {
            Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => Vec::new(),
            rows => rows.unwrap().iter().map(|row| row.get(0)).collect(),
        }
    }
}

struct MySql {
    session: mysql::Session,
    server: mysql::Server,
}

impl Subject for MySql {
    async fn reset(&mut self) {
        self.session = self.server.database();
    }

    fn store(&self) -> impl CopySink {
        store(&format!("mysql://root@127.0.0.1:{}/{}", self.server.port, self.session.database))
    }

    async fn notes(&mut self, table: &str) -> Vec<String> {
        if self.session.run(&format!("SHOW TABLES LIKE '{table}'")).is_empty() {
            return Vec::new();
        }
        self.session.run(&format!("SELECT note FROM {table}"))
    }
}

async fn conforms(mut subject: impl Subject) {
    conformance::run(&mut subject).await;
    conformance::crash_at_every_call(&mut subject, Scenario::Repeats).await;
}

#[tokio::test]
async fn postgres_passes_the_conformance_suite() {
    let (database, client) = PostgresServer::shared().database().await;
    conforms(Postgres { database, client }).await;
}

// The session blocks its thread, so the writer needs another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn mysql_passes_the_conformance_suite() {
    let server = mysql::Server::start(&[]);
    conforms(MySql { session: server.session(""), server }).await;
}
