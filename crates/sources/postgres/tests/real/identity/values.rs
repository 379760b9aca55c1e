//! Tests values that change without row events in tables, columns and enum labels created after the
//! last catalog check.

use super::{ALL_TABLES, FAIL, streaming};

const TABLE: &str = "create type mood as enum ('a'); create table t(id int primary key, mood mood);
                     insert into t values (1, 'a')";

#[tokio::test]
async fn values_that_change_before_the_next_check_are_read_again() {
    let mut rig = streaming(TABLE, &[ALL_TABLES]).await;
    for statements in [
        "create table d(id int primary key); insert into d values (1); alter table d add flag bool default true",
        "create table r(id int primary key, v float8);; insert into r values (1, 1.5);; alter table r alter v type int",
        "alter type mood add value 'b';; insert into t values (2, 'b');; alter type mood rename value 'b' to 'c'",
        "alter type mood rename value 'a' to 'z';; insert into t values (3, 'z');; alter type mood rename value 'z' to 'a'",
        "create type size as enum ('s');; create table e(id int primary key, v size);; insert into e values (1, 's');;
         alter type size rename value 's' to 'm'",
        "alter table d add net cidr;; update d set net = '10.0.0.1/32';; alter table d alter net type inet",
    ] {
        rig.migrate_while_stopped(statements).await;
        rig.assert_copied(statements).await;
    }
}

#[tokio::test]
async fn a_composite_type_that_is_altered_in_a_new_table_is_noticed() {
    let mut rig = streaming(TABLE, &[ALL_TABLES]).await;
    let statements = "create type pair as (a int);; create table c(id int primary key, v pair);;
                      insert into c values (1, '(1)');; alter type pair add attribute b int";
    rig.migrate_while_stopped(statements).await;
    assert_eq!(rig.events().rfind(|event| event.op() == "r").unwrap().value["after"]["v"], "(1,)");
}

#[tokio::test]
async fn new_labels_and_tables_alone_cause_no_second_read() {
    let mut rig = streaming(TABLE, &[ALL_TABLES, FAIL]).await;
    let statements = "alter type mood add value 'b';; insert into t values (2, 'b');;
                      create type pair as (a int); create table n(id int primary key, v mood, p pair);
                      insert into n values (1, 'a')";
    rig.migrate_while_stopped(statements).await;
    assert_eq!(rig.rows_read(), 1);
    rig.assert_copied(statements).await;
}
