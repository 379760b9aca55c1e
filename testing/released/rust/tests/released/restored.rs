//! Calls the functions of 0.2.0 that 0.3.0 lacked.
#![allow(deprecated, reason = "most of these functions have replacements")]

use std::ops::ControlFlow;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::task::vanished;
use highwater_connector::{
    ConnectorError, Generation, Hw, LoggedRecord, OwnRecord, SourceOffset, TaskStore,
};
use highwater_database::postgres::{SslMode, Tls};
use highwater_database::{DatabaseUrl, mysql, postgres};

/// The records of one topic, oldest first.
struct Topic(Vec<LoggedRecord>);

#[async_trait]
impl TaskStore for Topic {
    async fn store(&self, _: &SourceOffset) -> Result<(), ConnectorError> {
        unreachable!("a search stores nothing")
    }

    async fn read_back(
        &self,
        _: &str,
        _: i64,
        _: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        unreachable!("a search reads no side topic")
    }

    async fn read_newest_first(
        &self,
        _: &str,
        take: &mut (dyn FnMut(LoggedRecord) -> ControlFlow<()> + Send),
    ) -> Result<(), ConnectorError> {
        let _ = self.0.iter().rev().cloned().try_for_each(take);
        Ok(())
    }
}

#[tokio::test]
async fn find_reports_the_keys_that_a_snapshot_did_not_repeat() {
    let generation = Generation::mint();
    let record = |key: &'static str, position: &str| {
        let header = format!(r#"{{"v":1,"g":"{generation}","pos":"{position}","i":0}}"#);
        LoggedRecord {
            partition: 3,
            key: Some(key.into()),
            // `Search` would ignore this value, because it names no table.
            value: Some(r#"{"id":1}"#.into()),
            hw: Some(Hw::decode(header.as_bytes()).unwrap()),
        }
    };
    let topic = Topic(vec![record("kept", "1"), record("deleted", "2"), record("kept", "5")]);
    let (sender, mut found) = tokio::sync::mpsc::channel(2);

    vanished::find(Arc::new(topic), "orders".into(), ("5".into(), generation), sender).await;

    assert_eq!(found.recv().await.unwrap().unwrap(), Some(vec![(3, "deleted".into())]));
    assert_eq!(found.recv().await.unwrap().unwrap(), None);
}

fn environment(name: &str) -> Option<String> {
    let value = match name {
        "PGPASSWORD" | "MYSQL_PWD" => "secret",
        "PGUSER" => "other",
        "PGSSLMODE" => "disable",
        _ => return None,
    };
    Some(value.to_owned())
}

fn url(text: &str) -> DatabaseUrl {
    DatabaseUrl::parse(text).unwrap()
}

#[test]
fn url_keys_completes_a_url_from_the_environment() {
    for (keys, port) in [
        (postgres::url_keys(&url("postgresql://app@db/shop"), &environment).unwrap(), "5432"),
        (mysql::url_keys(&url("mysql://app@db/shop"), &environment).unwrap(), "3306"),
    ] {
        let parts = ["hostname", "port", "user", "password"];
        assert_eq!(
            parts.map(|part| keys[&format!("database.{part}")].as_str()),
            ["db", port, "app", "secret"]
        );
    }
}

#[test]
fn url_keys_prefers_the_tls_mode_of_the_url() {
    for (query, mode) in
        [("", "disable"), ("?sslmode=require", "require"), ("?ssl=true", "require")]
    {
        let url = url(&format!("postgres://app@db/shop{query}"));
        assert_eq!(postgres::url_keys(&url, &environment).unwrap()["database.sslmode"], mode);
    }
}

#[test]
fn url_keys_reads_no_file() {
    let error = postgres::url_keys(&url("postgres://app@db/shop?passfile=passwords"), &environment);
    assert!(error.unwrap_err().contains("it has passfile"));
}

#[test]
fn tls_settings_report_their_problem() {
    let tls = Tls { mode: SslMode::VerifyCa, ..Tls::default() };
    assert!(tls.problem().unwrap().contains("database.sslrootcert is not set"));
    assert_eq!(Tls { root: "ca.pem".into(), ..tls }.problem(), None);
}
