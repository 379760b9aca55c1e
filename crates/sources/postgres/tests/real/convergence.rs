//! Tests that a consumer who applies all records ends up with exactly the source tables.
//!
//! The tests run random sequences of DML, DDL, partition maintenance, configuration changes and
//! crashes.

use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use serde_json::json;

use crate::rig::Rig;

/// The test schema. Tables whose names start with `x` are never captured.
const SCHEMA: &str = "
    create type mood as enum ('a', 'b');
    create table a(id int primary key, v int, big text, mood mood default 'a');
    create table b(id int primary key, v int);
    create table k(id int, v int); alter table k replica identity full;
    create table xa(like a including all);
    create table m(id int primary key, v int) partition by range (id);
    create table p0 partition of m for values from (0) to (10);
    create table p1 partition of m for values from (10) to (20);
    alter table a alter big set storage external;
    insert into a select g, g, repeat('a', 3000) from generate_series(0, 14) g;
    insert into b select g, g from generate_series(0, 9) g; insert into k table b;
    insert into m select g, g from generate_series(0, 19, 2) g; insert into xa values (1, 1)";

#[derive(Clone, Debug)]
enum Step {
    /// A statement. The database may reject it, for example if its table is gone.
    Sql(String),
    Poll(u8),
    /// Polls without storing an offset, then drops the task.
    Crash(u8),
    Quiesce,
    Request(&'static str),
    /// Restarts the connector with a configuration that either excludes or captures table `b`.
    Exclude(bool),
}

fn dml(is_trail: bool) -> impl Strategy<Value = String> {
    let table = prop::sample::select(&["a", "a", "b", "k", "m", "m", "xa", "p2"][..]);
    (table, 0..30, 0..30, 0..6_u8).prop_map(move |(table, id, v, kind)| match kind {
        0 | 1 => format!("insert into {table}(id, v) values ({id}, {v})"),
        2 => format!("update {table} set v = {v} where id % 3 = {id} % 3"),
        3 => format!("delete from {table} where id = {id}"),
        // On a table's topic, a create has the placeholder for a TOASTed value.
        4 if is_trail || !table.ends_with('a') => format!("update {table} set id = {v} where id = {id}"),
        _ => format!("begin; insert into {table}(id, v) values ({id}, 0); savepoint s; delete from {table}; rollback to s; commit"),
    })
}

fn ddl(is_trail: bool) -> impl Strategy<Value = String> {
    let table = prop::sample::select(&["a", "b", "m", "p1"][..]);
    (table, 0..3, 0..19_u8).prop_map(move |(table, part, kind)| {
        let bounds = format!("for values from ({}) to ({})", part * 10, part * 10 + 10);
        match kind {
            0 => format!("truncate {table}"),
            1 => format!("alter table {table} alter v type int using v + 100"),
            2 => format!("vacuum full {table}"),
            3 => format!("alter table {table} add c{part} int default 7"),
            4 => format!("alter table {table} drop c{part}, add c{part} int"),
            5 => "alter table a rename to swap; alter table xa rename to a; alter table swap rename to xa".to_owned(),
            6 => "drop table b; create table b(id int primary key, v int); insert into b values (3, 3)".to_owned(),
            7 => format!("alter table {table} set unlogged;; delete from {table} where id < 12;; alter table {table} set logged"),
            8 => format!("alter table m detach partition p{part}"),
            9 => format!("alter table m attach partition p{part} {bounds}"),
            10 => format!("create table p{part} partition of m {bounds}"),
            11 => format!("drop table p{part}"),
            12 => format!("create table p{part}(like m including all);; insert into p{part}(id, v) values ({part}5, 5)"),
            13 => format!(
                "alter publication dbz_publication drop table {table};; update {table} set v = -1;; \
                 alter publication dbz_publication add table {table}"
            ),
            14 => format!("alter type mood rename value 'a' to 'a{part}'"),
            15 => "alter table b drop constraint b_pkey, add primary key (id, v)".to_owned(),
            16 if is_trail => format!("alter table {table} rename c{part} to d{part}"),
            17 if is_trail => format!("alter table {table} drop c{part}"),
            _ => format!("truncate p{part}"),
        }
    })
}

fn step(is_trail: bool) -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => dml(is_trail).prop_map(Step::Sql),
        5 => ddl(is_trail).prop_map(Step::Sql),
        4 => (1..8_u8).prop_map(Step::Poll),
        2 => (0..8_u8).prop_map(Step::Crash),
        1 => Just(Step::Quiesce),
        1 => prop::sample::select(&["a", "m", "k"][..]).prop_map(Step::Request),
        1 => any::<bool>().prop_map(Step::Exclude),
    ]
}

async fn run(routing: &str, (publication, via_root): (&str, &str), steps: &[Step]) {
    let settings = [
        ("topic.routing", routing),
        ("publication.autocreate.mode", publication),
        ("publish.via.partition.root", via_root),
        ("snapshot.fetch.size", "3"),
        ("snapshot.max.threads", "2"),
        ("table.include.list", "public.(a|b|k|m|hw_mark)"),
    ];
    let mut rig = Rig::watchful(SCHEMA, &settings).await;
    rig.started().await;
    for step in steps {
        match step {
            Step::Sql(statements) => {
                for statement in statements.split(";;") {
                    if rig.db.batch_execute(statement).await.is_err() {
                        rig.sql("rollback").await;
                    }
                }
            }
            Step::Poll(count) | Step::Crash(count) => {
                rig.acknowledge = matches!(step, Step::Poll(_));
                for _ in 0..*count {
                    rig.turn().await;
                }
                rig.task.take_if(|_| !rig.acknowledge);
                rig.acknowledge = true;
            }
            Step::Quiesce => rig.quiesce().await,
            Step::Request(table) => drop(rig.order("snapshot", json!({ "tables": [table] })).await),
            Step::Exclude(is_excluded) => rig.reconfigure(if *is_excluded {
                "public.(a|k|m|hw_mark)"
            } else {
                "public.(a|b|k|m|hw_mark)"
            }),
        }
    }
    rig.reconfigure("public.(a|b|k|m|hw_mark)");
    let partitions = "select coalesce(string_agg(inhrelid::regclass::text, ' '), '') from pg_inherits where inhparent = 'm'::regclass";
    let partitions =
        if via_root == "true" { "m".to_owned() } else { rig.ask(partitions).await.unwrap() };
    let mut names: Vec<&str> =
        ["a", "b", "k"].into_iter().chain(partitions.split_whitespace()).collect();
    // A dropped or renamed column is announced before the table's next row.
    for name in &names {
        rig.sql(&format!("update {name} set v = v")).await;
    }
    if routing == "table" {
        // A topic without keys has no way to absorb the repeats of at-least-once delivery.
        names.retain(|name| *name != "k");
        rig.ignored = Some("k");
    }
    rig.assert_converges(&names, &format!("{routing} {publication} {via_root}")).await;
    rig.stopped().await;
    let _ = rig.release(rig.stored.last()).await;
}

impl Rig {
    /// Changes the include list and starts a new generation of records, as the worker does when the
    /// captured tables change after a crash.
    fn reconfigure(&mut self, list: &str) {
        if self.values["table.include.list"] == list {
            return;
        }
        self.crash();
        self.set("table.include.list", list);
        self.stored.2.lock().unwrap().generation = Some(highwater_connector::Generation::mint());
        let mut offset = self.stored.last().unwrap();
        offset.0.retain(|field, _| field != "commit_lsn" && field != "event_index");
        self.stored.put(offset);
    }
}

fn any_history_converges(routing: &'static str) {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    // HW_CASES counts cases without a server, which cost a thousandth.
    let cases = (highwater_testkit::cases(highwater_testkit::sample(3_000)) / 1_000).max(1);
    let config = Config { cases, max_shrink_iters: 0, ..highwater_testkit::config(6) };
    let publication = (
        prop::sample::select(&["filtered", "all_tables"][..]),
        prop::sample::select(&["false", "true"][..]),
    );
    let histories = (publication, prop::collection::vec(step(routing == "trail"), 10..50));
    let result = TestRunner::new(config).run(&histories, |(publication, steps)| {
        runtime.block_on(run(routing, publication, &steps));
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("HW_SEED={}: {error}", highwater_testkit::seed()));
}

#[test]
fn any_history_replays_to_the_tables_on_a_trail() {
    any_history_converges("trail");
}

#[test]
#[ignore = "slow: CI runs the main path"]
fn any_history_replays_to_the_tables_on_table_topics() {
    any_history_converges("table");
}
