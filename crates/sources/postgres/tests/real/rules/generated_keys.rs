//! Tests record keys that include a generated column.

use highwater_postgres::code;
use highwater_testkit::PostgresServer;
use serde_json::{Value, json};

use super::{PER_TABLE, run, streaming};
use crate::rig::Rig;

const COLUMNS: &str =
    "id int, mail text, plain text generated always as (lower(mail)) stored not null";
const ROWS: &str = "insert into t values (1, 'A'), (1, 'B')";

fn keys(rig: &Rig) -> Vec<Value> {
    let rows = rig.events().filter(|it| it.table() == "t" && ["r", "c"].contains(&it.op()));
    rows.map(|it| json!(it.key)).collect()
}

fn whole_keys(mails: &[&str]) -> Vec<Value> {
    mails.iter().map(|mail| json!({ "id": 1, "plain": mail })).collect()
}

#[tokio::test]
async fn a_generated_key_is_published_or_rejected_with_a_remedy() {
    let primary = format!("create table t({COLUMNS}, primary key (id, plain)); {ROWS}");
    let index = format!(
        "create table t({COLUMNS}, constraint k unique (id, plain)); alter table t alter id set not null;
         alter table t replica identity using index k; {ROWS}"
    );
    for (schema, settings) in [(primary, &[PER_TABLE][..]), (index, &[])] {
        let mut rig = Rig::watchful(&schema, settings).await;
        let can_publish = rig.version().await >= 18;
        if !can_publish {
            let refusal = rig.refused().await;
            assert!(refusal.code == code::KEY && refusal.what.contains("plain"), "{refusal}");
            rig.sql(&refusal.remedy).await;
        }
        rig.quiesce().await;
        run(&mut rig, "insert into t values (1, 'C');; delete from t where mail = 'A'").await;
        let expected =
            if can_publish { whole_keys(&["a", "b", "c"]) } else { vec![Value::Null; 3] };
        assert_eq!(keys(&rig), expected);
        assert_eq!(rig.copies()["t"].len(), 2);
    }
}

#[tokio::test]
async fn a_later_table_never_gets_part_of_its_key() {
    let mut rig = streaming("", &[PER_TABLE, super::ALL_TABLES]).await;
    run(&mut rig, &format!("create table t({COLUMNS}, primary key (id, plain));; {ROWS}")).await;
    assert_eq!(keys(&rig), [Value::Null, Value::Null]);
    assert!(rig.warnings().contains("key column plain of public.t"), "{}", rig.warnings());
}

#[tokio::test]
async fn a_chosen_key_is_never_delivered_in_part() {
    let chosen = ("message.key.columns", "public.t:id,plain");
    let mut rig = streaming("", &[chosen, PER_TABLE, super::ALL_TABLES]).await;
    run(&mut rig, &format!("create table t({COLUMNS}, primary key (mail));; {ROWS}")).await;
    assert_eq!(keys(&rig), [json!({ "mail": "A" }), json!({ "mail": "B" })]);
    assert!(rig.warnings().contains("names the generated column plain"), "{}", rig.warnings());
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18"]
async fn a_new_publication_includes_a_chosen_generated_column() {
    let Some(server) = PostgresServer::shared_18() else { return };
    let schema = format!("create table t({COLUMNS}, primary key (mail)); {ROWS}");
    let mut rig = Rig::on(server, &schema).await;
    rig.tune(&[PER_TABLE, ("message.key.columns", "public.t:id,plain")]).quiesce().await;
    run(&mut rig, "insert into t values (1, 'C')").await;
    assert_eq!(keys(&rig), whole_keys(&["a", "b", "c"]));
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18"]
async fn a_published_column_that_is_computed_from_a_hidden_one_is_hidden_too() {
    let Some(server) = PostgresServer::shared_18() else { return };
    let schema = format!(
        "create table t({COLUMNS}, primary key (plain)); create table u({COLUMNS}, primary key (id))"
    );
    let mut rig = Rig::on(server, &schema).await;
    rig.tune(&[("column.exclude.list", "public.u.mail")]).quiesce().await;
    run(&mut rig, "insert into u values (1, 'hidden')").await;
    assert!(rig.warnings().contains("public.u.plain"), "{}", rig.warnings());
    // The column keeps its values when it becomes an ordinary one.
    run(&mut rig, "alter table u alter plain drop expression;; update u set id = 2").await;
    super::assert_no_leak(&rig, "");
    assert_eq!(super::ids(&rig, "cu"), [1, 2]);
}
