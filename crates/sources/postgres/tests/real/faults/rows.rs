//! Tests rows that cannot be delivered, and operations that the configuration skips.
//!
//! See rules R5 and R2 in `internals/invariants.md`.

use highwater_connector::Retry;
use highwater_postgres::code;
use highwater_testkit::PostgresServer;
use serde_json::json;

use crate::rig::Rig;

async fn in_encoding(encoding: &str) -> Rig {
    let mut rig = Rig::new("select").await;
    rig.database = format!("{}_encoded", rig.database);
    rig.sql(&format!(
        "create database {} encoding '{encoding}' locale 'C' template template0",
        rig.database
    ))
    .await;
    rig.db = PostgresServer::shared().client(&rig.database).await;
    rig.sql("create table hw_mark(n int primary key); create table t(id int primary key, v text)")
        .await;
    let database = rig.database.clone();
    rig.tune(&[("database.dbname", &database), ("producer.override.max.request.size", "2000")]);
    rig
}

#[tokio::test]
async fn tolerated_rows_leave_a_gap_with_table_key_and_position() {
    for routing in ["trail", "table"] {
        let mut rig = in_encoding("SQL_ASCII").await;
        rig.sql(r"insert into t values (1, E'\377'), (2, 'fine')").await;
        rig.set("topic.routing", routing).started().await;
        let error = rig.fails().await;
        assert!(
            error.code == code::VALUE && error.remedy.contains("errors.tolerance=all"),
            "{error}"
        );
        rig.crash();
        rig.stored.2.lock().unwrap().skipped = Some(Vec::new());
        rig.started().await;
        rig.stream(r"insert into t values (3, 'fine'), (4, repeat('x', 3000)), (5, repeat('x', 99000)), (6, E'\377')").await;
        assert_eq!(rig.copies()["t"], [r#"id=2 v="fine""#, r#"id=3 v="fine""#]);
        let skipped = rig.stored.2.lock().unwrap().skipped.clone().unwrap();
        let found: Vec<_> = skipped
            .iter()
            .map(|it| (it.key.clone().unwrap(), it.error.code, it.value.is_some()))
            .collect();
        let row = |id, code| (format!(r#"{{"id":{id}}}"#).into(), code, code == code::VALUE);
        assert_eq!(
            found,
            [
                row(1, code::VALUE),
                row(4, code::TOO_LARGE),
                row(5, code::TOO_LARGE),
                row(6, code::VALUE)
            ]
        );
        let gaps: Vec<_> = rig
            .events()
            .filter(|it| it.op() == "gap")
            .map(|it| (it.table(), json!(it.key)["id"].clone(), it.hw.count))
            .collect();
        let expected = [
            ("t", json!(1), None),
            ("t", json!(4), None),
            ("t", json!(5), None),
            ("t", json!(6), Some(4)),
        ];
        assert_eq!(gaps, if routing == "trail" { &expected[..] } else { &[] });
    }
}

#[tokio::test]
async fn table_with_invalid_utf8_can_be_excluded() {
    let mut rig = in_encoding("SQL_ASCII").await;
    rig.stream("select").await;
    rig.sql(r"insert into t values (1, E'\377')").await;
    assert_eq!(rig.fails().await.retry, Retry::Never);
    rig.crash();
    assert!(rig.set("table.exclude.list", "public.t").stream("select").await.is_empty());
}

#[tokio::test]
async fn an_untranslatable_byte_stops_and_the_remedy_gets_past_it() {
    let mut rig = in_encoding("WIN1252").await;
    assert_eq!(rig.stream("insert into t values (1, '€')").await, [r#"c +{"id":1,"v":"€"}"#]);
    rig.sql(r"insert into t values (2, convert_from('\x81', 'WIN1252'))").await;
    let error = rig.fails().await;
    assert_eq!((error.code, error.retry), (code::VALUE, Retry::Never), "{error}");
    assert!(error.what.contains("public.t"), "{error}");
    rig.crash();
    let lsn = error.remedy.split("lsn=").nth(1).unwrap().split(' ').next().unwrap();
    let mut offset = rig.stored.last().unwrap();
    offset.set("lsn", lsn);
    let highwater_connector::OffsetDecision::Accepted(Some(offset)) =
        rig.edit(&offset.to_string(), true).await
    else {
        panic!()
    };
    rig.stored.put(offset);
    assert_eq!(
        rig.stream("update t set v = 'fixed' where id = 2").await,
        [r#"u +{"id":2,"v":"fixed"}"#]
    );
}

#[tokio::test]
async fn skipped_operations_are_left_out_and_need_not_be_published() {
    let mut rig = Rig::new("create table t(id int primary key); create publication dbz_publication for all tables with (publish = 'insert, update, delete')").await;
    rig.set("skipped.operations", "u, t");
    let lines = rig.stream("begin; insert into t values (1); update t set id = 2; commit;; delete from t;; truncate t").await;
    assert_eq!(lines, [r#"c +{"id":1}"#, r#"d -{"id":2}"#]);
    assert!(rig.events().all(|it| it.hw.count == Some(1)));
}
