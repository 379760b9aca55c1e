//! Tests random sequences of DDL that reuse a few table and column names. A catalog check, a stop
//! or a crash may occur between any two steps.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{ALL_TABLES, FOLLOW, streaming};
use crate::rig::Rig;

const SCHEMA: &str =
    "create table t(id int primary key, a int, b int); create table u(id int primary key, c int);
                      insert into t values (-1, 1, 2); insert into u values (-1, 3)";

/// Returns an SQL statement that inserts a row with a different value in each column.
fn insert(table: &str, step: u32) -> String {
    format!(
        "insert into {table} select * from json_populate_record(null::{table},
         '{{\"id\": {step}, \"a\": {step}1, \"b\": {step}2, \"c\": {step}3}}')"
    )
}

fn statement(random: &mut StdRng, step: u32) -> String {
    let mut pick = |names: &[&'static str]| names[random.random_range(0..names.len())];
    let (table, other_table) = (pick(&["t", "t", "u", "v"]), pick(&["t", "u", "v"]));
    let (column, other) = (pick(&["a", "b", "c"]), pick(&["a", "b", "c"]));
    match random.random_range(0..24) {
        0..=3 => format!("alter table {table} add {column} int"),
        4 => format!("alter table {table} add {column} int default {step}"),
        5..=8 => format!("alter table {table} drop {column}"),
        9..=12 => format!("alter table {table} rename {column} to {other}"),
        13 | 14 => format!("alter table {table} rename to {other_table}"),
        15 => format!("create table {table}(id int primary key, {column} int)"),
        16 => format!("drop table {other_table}"),
        _ => insert(table, step),
    }
}

async fn run_history(rig: &mut Rig, seed: u64) {
    let (mut random, mut history) = (StdRng::seed_from_u64(seed), vec![format!("seed {seed}")]);
    for step in 1..=80 {
        let statement = statement(&mut random, step);
        // Many statements name a table or a column that does not exist.
        if rig.db.batch_execute(&statement).await.is_ok() {
            history.push(statement);
        }
        match random.random_range(0..20) {
            0 => {
                history.push("check".to_owned());
                rig.barrier().await;
                rig.assert_copied(&history.join("\n")).await;
            }
            1 => {
                history.push("crash".to_owned());
                rig.crash();
            }
            2..=6 if rig.task.is_some() => rig.turn().await,
            _ => {}
        }
    }
    rig.barrier().await;
    rig.assert_copied(&history.join("\n")).await;
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_consumer_that_follows_ids_ends_with_the_sources_tables() {
    let settings = [&[FOLLOW][..], &[FOLLOW, ALL_TABLES], &[ALL_TABLES]];
    let cases = highwater_testkit::rounds(3).into();
    for (seed, settings) in (0..cases).zip(settings.into_iter().cycle()) {
        run_history(&mut streaming(SCHEMA, settings).await, seed).await;
    }
}
