//! Tests that an excluded or masked column stays excluded or masked after it is renamed.
//!
//! See rule R10 in `internals/invariants.md`.

use super::{ALL_TABLES, Setting, streaming};

const TABLE: &str = "create table t(id int primary key, a text, ssn text); insert into t values (1, 'a', 'secret-1')";
const EXCLUDED: Setting = ("column.exclude.list", "public.t.ssn");

#[tokio::test]
async fn no_sequence_of_names_reveals_an_excluded_column() {
    let migrations = [
        "alter table t rename ssn to x;; update t set x = 'secret-2';; alter table t add n int default 1",
        "alter table t rename to u;; update u set ssn = 'secret-2'",
        "alter table t drop a;; alter table t rename ssn to a;; alter table t add ssn text;; update t set a = 'secret-2'",
        "alter table t rename ssn to x;; insert into t values (2, 'a', 'secret-2');; drop table t",
        "alter table t rename ssn to x;; update t set x = 'secret-2';; alter table t drop x;; alter table t add x text",
        "alter table t drop a;; alter table t rename ssn to a;; insert into t values (2, 'secret-2');; drop table t",
    ];
    let settings = [("snapshot.mode", "no_data"), ("topic.routing", "table"), ALL_TABLES];
    for (statements, setting) in migrations.into_iter().zip(settings.into_iter().cycle()) {
        let mut rig = streaming(TABLE, &[EXCLUDED, setting]).await;
        rig.migrate_while_stopped(statements).await;
        rig.assert_no_leak(statements);
    }
}

#[tokio::test]
async fn a_column_that_follows_a_dropped_hidden_one_is_delivered_once_that_is_proved() {
    let mut rig = streaming(TABLE, &[EXCLUDED]).await;
    rig.migrate_while_stopped(
        "alter table t drop ssn;; alter table t add x text;; update t set x = 'open'",
    )
    .await;
    rig.assert_copied("").await;
}

#[tokio::test]
async fn removing_an_exclusion_reads_the_table_again() {
    let mut rig = streaming(TABLE, &[EXCLUDED]).await;
    rig.migrate("alter table t rename ssn to x").await;
    assert!(rig.warnings().contains("public.t.x stays hidden"), "{}", rig.warnings());
    rig.stopped().await;
    rig.set("column.exclude.list", "").barrier().await;
    rig.assert_copied("").await;
}

#[tokio::test]
async fn a_partition_that_moves_between_two_checks_keeps_its_first_parents_rules() {
    let schema = "create table p(id int primary key, ssn text) partition by list (id);
                  create table q(like p including all) partition by list (id)";
    // A table's exclusion ends with the move, but not for the changes that precede it.
    let deleted = "delete from p";
    for (rule, before_move) in [
        (("column.exclude.list", "public.p.ssn"), ""),
        (("table.exclude.list", "public.p"), deleted),
    ] {
        let statements = format!(
            "create table moved partition of p default;; insert into p values (1, 'secret-1');; {before_move};;
             alter table p detach partition moved;; alter table q attach partition moved default"
        );
        let mut rig = streaming(schema, &[ALL_TABLES, rule]).await;
        rig.migrate_while_stopped(&statements).await;
        rig.assert_no_leak(rule.0);
    }
}

#[tokio::test]
async fn a_table_that_is_excluded_by_its_exact_name_stays_excluded_after_a_rename() {
    let schema = format!(
        "{TABLE}; create table n_staging(id int primary key); insert into n_staging values (1)"
    );
    let mut rig =
        streaming(&schema, &[ALL_TABLES, ("table.exclude.list", "public.t,.*_staging")]).await;
    let statements =
        "alter table t rename to u;; update u set a = 'b';; alter table n_staging rename to n";
    rig.migrate_while_stopped(statements).await;
    rig.assert_no_leak(statements);
    assert!(rig.warnings().contains("public.u is not captured"), "{}", rig.warnings());
    assert_eq!(rig.count("n", "r"), 1);
}

#[tokio::test]
async fn a_rule_that_is_updated_after_a_rename_covers_the_earlier_changes() {
    for (rename, rule) in [
        ("ssn to x", "public.t.x"),
        ("to u", "public.u.ssn"),
        ("ssn to x;; alter table t rename to u", "public.u.x"),
    ] {
        let mut rig = streaming(TABLE, &[EXCLUDED]).await;
        rig.stopped().await;
        let statements = format!("update t set ssn = 'secret-2';; alter table t rename {rename}");
        rig.set("column.exclude.list", rule).migrate(&statements).await;
        rig.assert_no_leak(rule);
    }
}
