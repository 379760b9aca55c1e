//! Tests that record keys identify rows, and that records carry the values that were written.

use highwater_postgres::code;
use highwater_testkit::PostgresServer;
use serde_json::json;

use crate::rig::Rig;

const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
const FORMS: [(&str, &str); 7] = [
    ("topic.routing", "table"),
    ("key.converter", JSON),
    ("value.converter", JSON),
    ("key.converter.schemas.enable", "false"),
    ("decimal.handling.mode", "string"),
    ("time.precision.mode", "adaptive"),
    ("binary.handling.mode", "bytes"),
];

fn keys(rig: &Rig) -> Vec<String> {
    rig.events().filter(|it| it.op() == "c").map(|it| json!(it.key).to_string()).collect()
}

#[tokio::test]
async fn a_deferrable_key_or_a_nullable_index_is_no_record_key() {
    let schema =
        "create table t(id int primary key deferrable); alter table t replica identity full;
                  create table u(id int unique); alter table u replica identity full";
    let mut rig = Rig::watchful(schema, &FORMS).await;
    rig.stream("insert into t values (1), (2);; insert into u values (null), (null);; update t set id = id + 1").await;
    assert_eq!(keys(&rig), ["null"; 4]);
    assert_eq!(rig.copies()["t"], ["id=2", "id=3"]);
    assert!(rig.warnings().contains("deferrable"), "{}", rig.warnings());
}

#[tokio::test]
async fn under_full_identity_a_new_primary_key_applies_from_its_transaction_on() {
    for settings in [&FORMS[..0], &FORMS[..]] {
        let mut rig = Rig::watchful("create table t(id int primary key, n int not null); alter table t replica identity full", settings).await;
        rig.stream("insert into t values (0, 0)").await;
        rig.stopped().await;
        rig.run("insert into t values (1, 1);; alter table t drop constraint t_pkey, add primary key (id, n);; insert into t values (1, 2)").await;
        rig.stream("insert into t values (1, 3)").await;
        assert_eq!(keys(&rig)[1..], [r#"{"id":1}"#, r#"{"id":1,"n":2}"#, r#"{"id":1,"n":3}"#]);
    }
}

#[tokio::test]
async fn an_identity_that_lacks_the_record_key_is_rejected_and_the_remedy_works() {
    let other_index = "create table t(id int primary key, n int not null unique); alter table t replica identity using index t_n_key";
    let keyless_root = "create table t(id int, n int) partition by list (n); create table leaf partition of t (primary key (id)) default";
    for (schema, settings) in
        [(other_index, &FORMS[..]), (keyless_root, &[("publish.via.partition.root", "true")])]
    {
        let mut rig = Rig::watchful(schema, settings).await;
        let refusal = rig.refused().await;
        assert_eq!(refusal.code, code::KEY, "{refusal}");
        rig.sql(&refusal.remedy).await;
        rig.stream("insert into t values (1, 1), (2, 2);; update t set id = 3 where id = 1;; delete from t where id = 2").await;
        rig.assert_converges(&["t"], schema).await;
    }
}

#[tokio::test]
async fn a_value_that_a_partition_does_not_send_is_not_null() {
    let schema = "create table t(id int primary key, big text) partition by range (id); create table leaf partition of t default;
                  alter table t alter big set storage external; alter table t replica identity full";
    let mut rig = Rig::watchful(schema, &[("publish.via.partition.root", "true")]).await;
    rig.stream("insert into t values (1, repeat('x', 9000));; update t set id = 2").await;
    let update = rig.events().next_back().unwrap();
    assert_eq!(
        (&update.value["before"], &update.unchanged[..]),
        (&json!({ "id": 1 }), &["big".to_owned()][..])
    );
}

#[tokio::test]
async fn inferred_ddl_distinguishes_renames_from_drop_and_add() {
    let mut rig = Rig::watchful("create table t(id int primary key, a int, b int)", &[]).await;
    rig.stream("insert into t values (1)").await;
    for (statements, expected) in [
        ("alter table t drop b, add c int", r#"DROP COLUMN "b"; ADD COLUMN "c" integer"#),
        (
            "alter table t rename a to x; alter table t rename c to y",
            r#"RENAME COLUMN "a" TO "x"; RENAME COLUMN "c" TO "y""#,
        ),
    ] {
        rig.sql(statements).await;
        rig.quiesce().await;
        rig.stream("update t set id = id").await;
        let ddl = rig.events().rfind(|it| it.op() == "ddl").unwrap().value["ddl"].as_str().unwrap();
        assert_eq!(ddl.replace(r#"ALTER TABLE "public"."t" "#, ""), expected);
    }
}

#[tokio::test]
async fn record_fits_its_schema_and_infinite_date_matches_debezium() {
    let mut rig =
        Rig::watchful("create table t(id int primary key, v text, day date)", &FORMS).await;
    rig.stream("select").await;
    rig.stopped().await;
    rig.run("insert into t values (1, null, 'infinity');; update t set v = 'x';; alter table t alter v set not null").await;
    rig.stream("select").await;
    let is_optional = |at: usize| {
        rig.events().nth(at).unwrap().value["schema"]["fields"][1]["fields"][1]["optional"].clone()
    };
    assert_eq!([is_optional(0), is_optional(1)], [true, false]);
    assert_eq!(rig.events().next().unwrap().payload()["after"]["day"], -2_147_472_692);
}

#[tokio::test]
async fn no_setting_of_the_role_changes_a_value_or_ends_a_snapshot() {
    let mut rig = Rig::new("create table t(id int primary key, r regclass, f float8); insert into t values (1, 'pg_class', 0.1::float8 + 0.2)").await;
    let role = format!("hostile_{}", rig.database);
    rig.sql(&format!("create role {role} superuser login password 'secret'")).await;
    let settings = [
        "quote_all_identifiers = on",
        "extra_float_digits = -3",
        "default_transaction_read_only = on",
        "default_transaction_isolation = serializable",
        "statement_timeout = 1",
    ];
    for setting in settings {
        rig.sql(&format!("alter role {role} set {setting}")).await;
    }
    rig.set("database.user", &role).started().await;
    rig.stream("insert into t select 2, r, f from t").await;
    assert_eq!(
        rig.copies()["t"],
        [1, 2].map(|id| format!(r#"f=0.30000000000000004 id={id} r="pg_class""#))
    );
}

#[tokio::test]
#[ignore = "slow: starts its own server"]
async fn money_keeps_its_amount_in_a_locale_without_cents() {
    let Some(server) = PostgresServer::with_locale("ja_JP") else { return };
    for (settings, expected) in [(&FORMS[..0], "￥1,500"), (&FORMS[..], "1500")] {
        let mut rig = Rig::on(
            &server,
            "create table t(id int primary key, m money); insert into t values (1, 1500::numeric)",
        )
        .await;
        rig.tune(settings).started().await;
        rig.stream("insert into t select 2, m from t").await;
        assert_eq!(rig.copies()["t"], [1, 2].map(|id| format!(r#"id={id} m="{expected}""#)));
    }
}
