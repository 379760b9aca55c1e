//! Tests that the replayed tables equal the database after any DML, DDL and crashes, including
//! during snapshots.

use highwater_testkit::mysql::Server;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::pipeline::{Pipeline, numbers};

const TABLES: [&str; 2] = ["numbered", "named"];

fn change(random: &mut StdRng) -> String {
    let (table, [id, other, value]) =
        (TABLES.choose(random).unwrap(), [(); 3].map(|()| random.random_range(1..60)));
    match random.random_range(0..5) {
        0 | 1 => format!("REPLACE INTO {table} (id, a, b) VALUES ('{id}', {value}, -{value})"),
        2 => format!("UPDATE IGNORE {table} SET id = '{other}' WHERE id = '{id}'"),
        3 => format!("UPDATE {table} SET a = a + 1 WHERE b % 7 = -{}", value % 7),
        _ => format!("DELETE FROM {table} WHERE id = '{id}'"),
    }
}

fn statements(random: &mut StdRng, step: usize) -> String {
    let (table, [one, two, three]) =
        (TABLES.choose(random).unwrap(), [(); 3].map(|()| change(random)));
    match random.random_range(0..30) {
        0 => format!("ALTER TABLE {table} ADD c{step} INT FIRST"),
        // The two columns have one type, so only their names tell them apart.
        1 => format!("ALTER TABLE {table} MODIFY {} INT FIRST", ["a", "b"].choose(random).unwrap()),
        2 => format!(
            "CREATE TABLE _t_new LIKE {table}; INSERT INTO _t_new SELECT * FROM {table} WHERE a % 9 > 0; \
             RENAME TABLE {table} TO _t_old, _t_new TO {table}; DROP TABLE _t_old"
        ),
        3 if step.is_multiple_of(4) => format!("TRUNCATE {table}"),
        3 => format!("ALTER TABLE {table} ADD d{step} INT DEFAULT 7"),
        4 => "FLUSH BINARY LOGS".to_owned(),
        5 => format!("BEGIN; {one}; ROLLBACK"),
        6 => format!("BEGIN; {one}; SAVEPOINT s; {two}; ROLLBACK TO s; {three}; COMMIT"),
        7 => format!("XA START 'x'; {one}; {two}; XA END 'x'; XA PREPARE 'x'; XA COMMIT 'x'"),
        _ => format!("BEGIN; {one}; {two}; {three}; COMMIT"),
    }
}

async fn converges(options: &[&str], routing: &str) {
    let server = Server::start(options);
    for round in 0..highwater_testkit::cases(highwater_testkit::sample(6)) {
        let random = &mut StdRng::seed_from_u64(highwater_testkit::seed() << 32 | u64::from(round));
        let setup = format!(
            "CREATE TABLE numbered (id INT PRIMARY KEY, a INT, b INT); CREATE TABLE named (id VARCHAR(9) PRIMARY KEY, a INT, b INT); \
             INSERT INTO numbered SELECT n, n, -n FROM {}; INSERT INTO named SELECT * FROM numbered",
            numbers(40)
        );
        let mut pipeline = Pipeline::new(
            &server,
            &setup,
            &[("topic.routing", routing), ("incremental.snapshot.chunk.size", "4")],
        );
        for step in 0..50 {
            pipeline.db.run(&statements(random, step));
            for _ in 0..random.random_range(0..4_u32).saturating_sub(1) {
                pipeline.poll().await.unwrap();
            }
            if random.random_range(0..6) == 0 {
                pipeline.crash(|most| random.random_range(0..=most));
            }
        }
        pipeline.sync().await.unwrap();
        for event in pipeline.events() {
            let [a, b] = ["a", "b"].map(|it| event["after"][it].as_i64());
            assert!(
                a.is_none_or(|it| it > 0) && b.is_none_or(|it| it < 0),
                "a value is in the wrong column: {event}"
            );
        }
        TABLES.into_iter().for_each(|table| pipeline.assert_copied(table, &["id", "a", "b"]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_trail() {
    converges(&[], "trail").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: CI runs the main path"]
async fn on_a_trail_with_minimal_metadata() {
    converges(&["--binlog-row-metadata=MINIMAL"], "trail").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_table_topics_with_minimal_metadata() {
    converges(&["--binlog-row-metadata=MINIMAL"], "table").await;
}
