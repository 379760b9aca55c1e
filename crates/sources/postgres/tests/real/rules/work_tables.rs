//! Tests the handling of the temporary tables that online table rebuild tools create.

use super::{ALL_TABLES, Setting, assert_no_leak, ids, run, run_while_stopped, streaming};

const TABLE: &str = "create schema repack; create table t(id int primary key, ssn text);
                     insert into t values (1, 'hidden-1')";

const LOG: &str = "create table repack.log_16384(id serial primary key, row t);;
                   insert into repack.log_16384(row) select t from t";

const NO_SSN: Setting = ("column.exclude.list", "public.t.ssn");

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_work_table_is_neither_captured_nor_published_and_the_status_names_it() {
    let wildcard = ("table.include.list", r"public\..*,repack\..*|x");
    for settings in [vec![NO_SSN], vec![NO_SSN, ALL_TABLES], vec![NO_SSN, wildcard]] {
        let schema = format!(
            "{TABLE}; create table repack.table_1 as table t; alter table repack.table_1 add primary key (id)"
        );
        let mut rig = streaming(&schema, &settings).await;
        run(&mut rig, LOG).await;
        assert_no_leak(&rig, &settings);
        assert!(rig.handled().contains("repack.table_1, repack.log_16384"), "{}", rig.handled());
        let listed = "select count(*)::text from pg_publication_rel where prrelid::regclass::text like 'repack.%'";
        assert_eq!(rig.ask(listed).await.unwrap(), "0");
    }
}

#[tokio::test]
async fn an_exact_name_captures_a_work_table() {
    let list = ("table.include.list", r"public.hw_mark,repack\.log_16384");
    let rig = streaming(&format!("{TABLE}; {}", LOG.replace(";;", ";")), &[list]).await;
    assert_eq!((rig.count("log_16384", "r"), rig.warnings()), (1, String::new()));
}

#[tokio::test]
async fn a_swapped_in_table_is_read_under_its_final_name() {
    let mut rig = streaming(TABLE, &[NO_SSN, ALL_TABLES]).await;
    let swap =
        "create table pgosc_st_t_1a(like t including all);; insert into pgosc_st_t_1a table t;;
                insert into pgosc_st_t_1a values (2, 'hidden-2');;
                alter table t rename to pgosc_op_table_t; alter table pgosc_st_t_1a rename to t;;
                insert into t values (3, 'hidden-3');; update pgosc_op_table_t set id = 7";
    run_while_stopped(&mut rig, swap).await;
    assert_no_leak(&rig, "pg-osc");
    assert_eq!(rig.copies()["t"], ["id=1", "id=2", "id=3"]);
}

#[tokio::test]
async fn a_numbered_table_is_a_work_table_only_if_the_number_is_a_tables_oid() {
    let mut rig = streaming(TABLE, &[NO_SSN, ALL_TABLES]).await;
    let oid = rig.ask("select 't'::regclass::oid::text").await.unwrap();
    let statements = format!(
        "create table tmp_{oid} as table t; drop table tmp_{oid};;
         create table tmp_20260101(id int primary key);; insert into tmp_20260101 values (5)"
    );
    run(&mut rig, &statements).await;
    assert_no_leak(&rig, "pg_squeeze");
    assert_eq!(ids(&rig, "c"), [5]);
}
