//! Tests tables whose replica identity includes a generated column. PostgreSQL 18 requires such a
//! column to be published.

use highwater_postgres::code;
use highwater_testkit::PostgresServer;

use crate::rig::Rig;

const STORED: &str =
    "create table t(id int primary key, a int, g int generated always as (a * 2) stored);
                      alter table t replica identity full; insert into t values (1, 1)";

/// Sets up a test database and connector on PostgreSQL 18. Returns `None` if that version is not
/// installed, which `make test` reports.
async fn rig(schema: &str) -> Option<Rig> {
    Some(Rig::on(PostgresServer::shared_18()?, schema).await)
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18"]
async fn a_new_publication_includes_the_stored_columns_of_an_identity() {
    let key = "create table t(id int, a int, g int generated always as (a * 2) stored primary key);
               insert into t values (1, 1)";
    let partition = "create table t(id int, a int, g int generated always as (a * 2) stored)
                     partition by range (id); create table leaf partition of t default;
                     alter table leaf replica identity full; insert into t values (1, 1)";
    for (schema, mode) in [(STORED, "filtered"), (key, "all_tables"), (partition, "filtered")] {
        let Some(mut rig) = rig(schema).await else { return };
        rig.set("publication.autocreate.mode", mode).started().await;
        let lines = rig.stream("update t set a = 2;; delete from t").await;
        assert_eq!(lines[1], r#"r +{"id":1,"a":1,"g":2}"#, "{schema}");
        assert!(lines[3].ends_with(r#"+{"id":1,"a":2,"g":4}"#), "{lines:?}");
        assert!(lines[4].starts_with("d "), "{lines:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18"]
async fn a_virtual_column_in_an_identity_is_rejected() {
    let Some(mut rig) = rig(&STORED.replace("stored", "virtual")).await else { return };
    let refusal = rig.refused().await;
    assert_eq!(refusal.code, code::REPLICA_IDENTITY);
    assert!(refusal.what.contains("public.t has") && refusal.what.contains("virtual"), "{refusal}");
    rig.sql("update t set a = 2").await;
    rig.sql(refusal.remedy.split("then ").nth(1).unwrap().split("; or").next().unwrap()).await;
    assert_eq!(rig.stream("update t set a = 3").await, [r#"u +{"id":1,"a":3}"#]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18"]
async fn a_table_is_not_added_to_a_publication_that_would_leave_its_column_out() {
    let Some(mut rig) = rig("").await else { return };
    rig.started().await;
    rig.settle().await;
    rig.crash();
    rig.sql(STORED).await;
    rig.tune(&[]).quiesce().await;
    let findings = rig.examine().await.unwrap();
    let warning = findings.iter().find(|it| it.code == code::NOT_PUBLISHED).unwrap();
    rig.sql("update t set a = 2").await;
    rig.sql(&warning.remedy).await;
    rig.until("its snapshot", |rig| rig.count("t", "snapshot_end") == 1).await;
    let lines = rig.stream("update t set a = 3").await;
    assert!(lines.last().unwrap().ends_with(r#"+{"id":1,"a":3,"g":6}"#), "{lines:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18"]
async fn the_doctor_reports_an_existing_publication_that_blocks_updates() {
    let schema = format!("{STORED}; create publication dbz_publication for table t, hw_mark");
    let Some(mut rig) = rig(&schema).await else { return };
    let blocked = rig.db.batch_execute("update t set a = 2").await.unwrap_err();
    assert!(format!("{blocked:?}").contains("cannot update table"), "{blocked:?}");
    let finding = async |rig: &Rig| {
        let findings = rig.examine().await.unwrap();
        findings.into_iter().find(|finding| finding.code == code::REPLICA_IDENTITY)
    };
    rig.sql(&finding(&rig).await.unwrap().remedy).await;
    assert_eq!(finding(&rig).await, None);
    assert_eq!(rig.stream("update t set a = 2").await.len(), 1);
}
