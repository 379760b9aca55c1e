//! Tests that table and column ids survive logged DDL, and that excluded or masked values are never
//! delivered.

use std::collections::BTreeMap;

use highwater_cdc::schema::{CHANGES_REPLACED, FOLLOW_IDS_KEY};
use highwater_connector::{RecordKind, TableDescription};
use highwater_mysql::code;
use highwater_testkit::mysql::Server;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::pipeline::Pipeline;

const TABLE: &str =
    "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT); INSERT INTO t VALUES (1, 2, 3)";
const FOLLOW: (&str, &str) = (FOLLOW_IDS_KEY, "true");

/// Stops the task and runs `statements`. When the task resumes, the data dictionary shows only
/// their final result.
async fn during_a_stop(pipeline: &mut Pipeline, statements: &str) {
    pipeline.stop();
    pipeline.db.run(statements);
    pipeline.sync().await.unwrap();
}

/// Returns each structured schema change as `table: action name, ...`.
fn actions(pipeline: &Pipeline) -> Vec<String> {
    let show = |action: &Value| {
        let words = ["action", "name", "from", "to"].map(|field| action[field].as_str());
        let words = words.into_iter().flatten().filter_map(|word| word.rsplit('.').next());
        words.collect::<Vec<_>>().join(" ")
    };
    let change = |event: &Value| {
        let actions = event["schema_change"]["actions"].as_array()?.iter().map(show);
        Some(format!("{}: {}", event["table"].as_str()?, actions.collect::<Vec<_>>().join(", ")))
    };
    pipeline.events().iter().filter_map(change).collect()
}

fn snapshots(pipeline: &Pipeline) -> usize {
    pipeline.events().iter().filter(|event| event["op"] == "snapshot_end").count()
}

fn descriptions(pipeline: &Pipeline) -> Vec<TableDescription> {
    let log = pipeline.store.0.lock().unwrap();
    let stored = log.records.iter().filter(|record| record.kind == RecordKind::TableDescription);
    stored.map(|record| serde_json::from_slice(record.value.as_ref().unwrap()).unwrap()).collect()
}

fn log_contains(pipeline: &Pipeline, text: &str) -> bool {
    let log = pipeline.store.0.lock().unwrap();
    let mut values = log.records.iter().filter_map(|record| record.value.as_deref());
    values.any(|value| String::from_utf8_lossy(value).contains(text))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sequence_of_migrations_is_followed_without_a_second_read() {
    for has_names in [true, false] {
        let mut pipeline = Pipeline::started(Server::shared(has_names), TABLE, &[FOLLOW]).await;
        let statements = "ALTER TABLE t ADD c VARCHAR(9) AFTER id; UPDATE t SET c = a * 100; ALTER TABLE t DROP a; \
             ALTER TABLE t RENAME COLUMN c TO a; ALTER TABLE t RENAME COLUMN a TO b, CHANGE b a BIGINT FIRST; \
             CREATE TABLE u (k INT, PRIMARY KEY (k)); RENAME TABLE t TO x, u TO t, x TO u; \
             INSERT INTO u VALUES (7, 2, 'x'); DROP TABLE t";
        during_a_stop(&mut pipeline, statements).await;
        let mut found = actions(&pipeline);
        // MariaDB shows display widths.
        found[3] = found[3].replace("(11)", "").replace("(20)", "");
        let expected = [
            "t: column_added c",
            "t: column_dropped a",
            "t: column_renamed c a",
            "t: column_renamed b a, column_renamed a b, column_retyped a int bigint, columns_reordered",
            "u: table_created",
            "t: table_renamed u, table_replaced",
            "u: table_renamed t",
            "t: table_dropped",
        ];
        assert_eq!(found, expected);
        let rows = pipeline.changes().into_iter().filter(|change| !change.starts_with("ddl"));
        let expected = ["r t {id:1,a:2,b:3}", "u t {id:1,c:200,a:2,b:3}", "c u {a:7,id:2,b:x}"];
        assert_eq!(rows.collect::<Vec<_>>(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_that_know_only_names_get_a_renamed_table_again() {
    let mut pipeline = Pipeline::started(Server::shared(false), TABLE, &[]).await;
    during_a_stop(&mut pipeline, "RENAME TABLE t TO u").await;
    assert_eq!(actions(&pipeline), ["u: table_renamed t"]);
    assert!(pipeline.copy_of("t").is_empty());
    during_a_stop(&mut pipeline, "ALTER TABLE u CHANGE a b INT, CHANGE b a INT").await;
    pipeline.assert_copied("u", &["id", "a", "b"]);
    let steps = "ALTER TABLE u ADD c INT; UPDATE u SET c = 500; ALTER TABLE u DROP a; ALTER TABLE u RENAME COLUMN c TO a";
    during_a_stop(&mut pipeline, steps).await;
    pipeline.assert_copied("u", &["id", "a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_is_used_again_gets_a_new_id() {
    let mut pipeline = Pipeline::started(Server::shared(false), TABLE, &[FOLLOW]).await;
    for statements in [
        "ALTER TABLE t DROP a, ADD a INT AFTER id",
        &format!("DROP TABLE t; {TABLE}"),
        "CREATE TABLE _t_gho LIKE t; RENAME TABLE t TO _t_del, _t_gho TO t",
    ] {
        during_a_stop(&mut pipeline, statements).await;
    }
    let expected = [
        "t: column_dropped a, column_added a",
        "t: table_dropped",
        "t: table_created",
        "t: table_dropped",
        "t: table_created",
    ];
    assert_eq!(actions(&pipeline), expected);
    assert!(pipeline.copy_of("t").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn values_that_a_statement_fills_in_are_read() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, at TIMESTAMP NULL, f DOUBLE, v VARBINARY(9)) \
                 PARTITION BY LIST (id) (PARTITION p VALUES IN (1, 2)); \
                 INSERT INTO t VALUES (1, NULL, 1.26, 'abc'), (2, NULL, 2, '')";
    let server = Server::shared(false);
    let mut pipeline = Pipeline::started(server, setup, &[]).await;
    for (number, statement) in [
        "SET sql_mode = ''; ALTER TABLE t MODIFY at TIMESTAMP NOT NULL DEFAULT NOW(); SET sql_mode = DEFAULT",
        "SET explicit_defaults_for_timestamp = OFF, sql_mode = ''; ALTER TABLE t ADD added TIMESTAMP",
        "ALTER TABLE t MODIFY v VARBINARY(1)",
        "ALTER TABLE t MODIFY f DOUBLE(5,1)",
        "ALTER TABLE t REORGANIZE PARTITION p INTO (PARTITION q VALUES IN (1))",
    ]
    .into_iter()
    .enumerate()
    {
        during_a_stop(&mut pipeline, statement).await;
        assert_eq!(snapshots(&pipeline), number + 2, "{statement}");
    }
    pipeline.assert_copied("t", &["id"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unlogged_alter_is_noticed_by_a_row_a_start_a_snapshot_and_a_barrier() {
    const MOVE: &str =
        "SET sql_log_bin = 0; ALTER TABLE t MODIFY b INT AFTER id; SET sql_log_bin = 1";
    const INSERT: &str = "INSERT INTO t (id, a, b) VALUES (3, 20, 30)";
    for occasion in ["row", "start", "snapshot", "barrier"] {
        let mut pipeline = Pipeline::started(Server::shared(false), TABLE, &[]).await;
        pipeline.db.run("INSERT INTO t VALUES (2, 2, 3)");
        pipeline.sync().await.unwrap();
        pipeline.db.run(MOVE);
        match occasion {
            "row" => drop(pipeline.db.run(INSERT)),
            "start" => pipeline.stop(),
            "snapshot" => {
                pipeline.request(json!({ "tables": ["t"] })).await.unwrap();
                // The request is stored before the status shows it, so `sync` may not wait for it.
                pipeline.until(|pipeline| snapshots(pipeline) == 2).await.unwrap();
            }
            _ => pipeline.barrier().await,
        }
        pipeline.sync().await.unwrap();
        assert_eq!(snapshots(&pipeline), 2, "{occasion}");
        during_a_stop(&mut pipeline, "INSERT INTO t (id, a, b) VALUES (4, 20, 30)").await;
        pipeline.assert_copied("t", &["id", "a", "b"]);
        assert!(pipeline.events().iter().all(|event| event["after"]["a"] != 30), "{occasion}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_barrier_covers_changes_migrations_and_unlogged_tables() {
    let mut pipeline = Pipeline::started(Server::shared(true), TABLE, &[]).await;
    pipeline.db.run(
        "ALTER TABLE t ADD n INT DEFAULT 5; INSERT INTO t VALUES (2, 2, 2, 2); \
         SET sql_log_bin = 0; CREATE TABLE u (id INT PRIMARY KEY) SELECT 1 id; SET sql_log_bin = 1",
    );
    pipeline.barrier().await;
    pipeline.assert_copied("t", &["id", "n"]);
    pipeline.assert_copied("u", &["id"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_that_a_second_read_replaces_are_reported() {
    for routing in ["trail", "table"] {
        let settings = [("topic.routing", routing)];
        let mut pipeline = Pipeline::started(Server::shared(false), TABLE, &settings).await;
        let between = |sql_type: &str, id: u32| {
            format!(
                "ALTER TABLE t MODIFY a {sql_type} COMMENT 'one'; INSERT INTO t VALUES ({id}, 5, 6); \
                 ALTER TABLE t MODIFY a {sql_type} COMMENT 'two'"
            )
        };
        during_a_stop(&mut pipeline, &between("INT", 2)).await;
        assert!(pipeline.changes().contains(&"c t {id:2,a:5,b:6}".to_owned()));
        assert!(!pipeline.fact("warnings").contains(code::LAYOUT));
        during_a_stop(&mut pipeline, &between("LONG VARCHAR", 3)).await;
        assert!(pipeline.fact("warnings").contains(code::LAYOUT));
        let gaps =
            pipeline.events().iter().filter(|event| event["code"] == CHANGES_REPLACED).count();
        assert_eq!(gaps, usize::from(routing == "trail"));
        pipeline.assert_copied("t", &["id", "a", "b"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn starting_over_empties_the_tables_that_were_dropped_meanwhile() {
    let setup = format!("{TABLE}; CREATE TABLE u LIKE t");
    let mut pipeline = Pipeline::started(Server::shared(true), &setup, &[]).await;
    pipeline.stop();
    pipeline.db.run("DROP TABLE t");
    pipeline.store.0.lock().unwrap().offset = None;
    pipeline.sync().await.unwrap();
    assert!(pipeline.copy_of("t").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_values_stay_hidden_until_their_rule_is_removed() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, note VARCHAR(9), card VARCHAR(9) DEFAULT 'secret'); \
                 INSERT INTO t VALUES (1, 'open', 'secret')";
    for (has_names, routing) in [(true, "table"), (false, "trail")] {
        let settings = [
            ("topic.routing", routing),
            ("include.schema.changes", "true"),
            ("column.exclude.list", "$DB.t.card"),
        ];
        let mut pipeline = Pipeline::started(Server::shared(has_names), setup, &settings).await;
        for (id, migration) in (2..).zip([
            "ALTER TABLE t CHANGE card pan VARCHAR(20) DEFAULT 'secret'",
            "ALTER TABLE t ALTER pan SET DEFAULT 'secret2'",
            "RENAME TABLE t TO _t_old; ALTER TABLE _t_old RENAME COLUMN pan TO number; RENAME TABLE _t_old TO u",
            "CREATE TABLE _u_new LIKE u; INSERT INTO _u_new SELECT * FROM u; RENAME TABLE u TO _u_old, _u_new TO u",
        ]) {
            let table = if id < 4 { "t" } else { "u" };
            let statements = format!("{migration}; INSERT INTO {table} VALUES ({id}, 'open', 'secret')");
            during_a_stop(&mut pipeline, &statements).await;
            assert!(!log_contains(&pipeline, "secret"), "{migration}");
            pipeline.assert_copied(table, &["id", "note"]);
        }
        assert!(pipeline.fact("warnings").contains("number stays hidden"));
        pipeline.set("column.exclude.list", "");
        pipeline.sync().await.unwrap();
        pipeline.assert_copied("u", &["id", "note", "number"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_generated_column_does_not_reveal_its_input() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, card TEXT, twice INT AS (id * 2), \
                 copy TEXT AS (CONCAT('x', card))); INSERT INTO t (id, card) VALUES (1, 'secret')";
    let settings = [("column.exclude.list", "$DB.t.card")];
    let mut pipeline = Pipeline::started(Server::shared(true), setup, &settings).await;
    let statements = "ALTER TABLE t ADD brief TEXT AS (LOWER(card)); \
                      INSERT INTO t (id, card) VALUES (2, 'secret'); ALTER TABLE t DROP brief";
    during_a_stop(&mut pipeline, statements).await;
    pipeline.assert_copied("t", &["id", "twice"]);
    assert!(!log_contains(&pipeline, "secret"));
}

#[tokio::test(flavor = "multi_thread")]
async fn warnings_appear_and_clear_while_the_task_runs() {
    let settings = [("table.include.list", "$DB.t,$DB.child")];
    let mut pipeline = Pipeline::started(Server::shared(true), TABLE, &settings).await;
    assert!(pipeline.fact("warnings").contains(code::TABLE));
    pipeline.db.run("CREATE TABLE child (id INT PRIMARY KEY)");
    pipeline.until(|pipeline| !pipeline.fact("warnings").contains(code::TABLE)).await.unwrap();
    pipeline.db.run("ALTER TABLE child ADD FOREIGN KEY (id) REFERENCES t (id) ON DELETE CASCADE");
    // MySQL 9.6 logs the rows of a cascade.
    let logs_cascades =
        pipeline.db.run("SHOW VARIABLES LIKE 'innodb_native_foreign_keys'").len() == 1;
    let warns = |pipeline: &Pipeline| pipeline.fact("warnings").contains(code::CASCADE);
    pipeline.until(|pipeline| warns(pipeline) != logs_cascades).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_values_stay_hidden_in_other_tables_and_under_a_rewritten_rule() {
    let setup =
        "CREATE TABLE t (id INT PRIMARY KEY, card TEXT); INSERT INTO t VALUES (1, 'secret')";
    let settings = [
        FOLLOW,
        ("table.include.list", r"$DB\..*,$DB._t_gho"),
        ("column.exclude.list", "$DB.t.card"),
    ];
    let mut pipeline = Pipeline::started(Server::shared(true), setup, &settings).await;
    let rebuild = "CREATE TABLE _t_gho LIKE t; INSERT INTO _t_gho SELECT * FROM t; \
                   RENAME TABLE t TO _t_del, _t_gho TO t; RENAME TABLE _t_del TO archive";
    during_a_stop(&mut pipeline, rebuild).await;
    pipeline.assert_copied("archive", &["id"]);
    pipeline.db.run("DROP TABLE archive");
    pipeline.sync().await.unwrap();
    pipeline.set("column.exclude.list", "$DB.t.pan");
    let rename = "INSERT INTO t VALUES (2, 'secret'); ALTER TABLE t RENAME COLUMN card TO pan";
    during_a_stop(&mut pipeline, rename).await;
    pipeline.assert_copied("t", &["id"]);
    assert!(!log_contains(&pipeline, "secret"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hidden_column_stays_hidden_under_the_name_of_a_column_that_was_dropped_unlogged() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, note TEXT, card TEXT); \
                 INSERT INTO t VALUES (1, 'open', 'secret')";
    let settings = [("column.exclude.list", "$DB.t.card")];
    let mut pipeline = Pipeline::started(Server::shared(true), setup, &settings).await;
    let statements = "SET sql_log_bin = 0; ALTER TABLE t DROP note; \
                      ALTER TABLE t RENAME COLUMN card TO note; SET sql_log_bin = 1; \
                      INSERT INTO t VALUES (2, 'secret')";
    during_a_stop(&mut pipeline, statements).await;
    pipeline.assert_copied("t", &["id"]);
    assert!(!log_contains(&pipeline, "secret"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hidden_column_stays_hidden_through_unlogged_drops_renames_and_additions() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, n INT, card TEXT); INSERT INTO t VALUES (1, 1, 'secret')";
    let settings = [("column.exclude.list", "$DB.t.card")];
    for (renamed, added) in [("n", "x"), ("x", "card"), ("n", "card")] {
        let mut pipeline = Pipeline::started(Server::shared(true), setup, &settings).await;
        let statements = format!(
            "SET sql_log_bin = 0; ALTER TABLE t DROP n; ALTER TABLE t RENAME COLUMN card TO {renamed}; \
             ALTER TABLE t ADD {added} TEXT; SET sql_log_bin = 1; INSERT INTO t VALUES (2, 'secret', NULL)"
        );
        during_a_stop(&mut pipeline, &statements).await;
        assert_eq!(pipeline.copy_of("t").len(), 2);
        assert!(!log_contains(&pipeline, "secret"), "{statements}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_for_the_new_name_hides_the_backlog_although_another_table_has_the_old_name() {
    let setup =
        "CREATE TABLE t (id INT PRIMARY KEY, card TEXT); INSERT INTO t VALUES (1, 'secret')";
    let settings = [("column.exclude.list", "$DB.t.card")];
    let mut pipeline = Pipeline::started(Server::shared(true), setup, &settings).await;
    pipeline.stop();
    pipeline.set("column.exclude.list", "$DB.archive.card");
    let statements = "INSERT INTO t VALUES (2, 'secret'); RENAME TABLE t TO archive; CREATE TABLE t LIKE archive";
    during_a_stop(&mut pipeline, statements).await;
    pipeline.assert_copied("archive", &["id"]);
    assert!(!log_contains(&pipeline, "secret"));
}

/// Removes the fields that release 0.2.0 does not write.
fn without_ids(value: &mut Value) {
    if let Some(object) = value.as_object_mut() {
        object.retain(|field, _| !["id", "identity"].contains(&field.as_str()));
        object.values_mut().for_each(without_ids);
    }
    value.as_array_mut().into_iter().flatten().for_each(without_ids);
}

#[tokio::test(flavor = "multi_thread")]
async fn state_without_ids_gets_them_without_a_snapshot() {
    let mut pipeline = Pipeline::started(Server::shared(false), TABLE, &[FOLLOW]).await;
    pipeline.stop();
    for record in &mut pipeline.store.0.lock().unwrap().records {
        if let Some(value) = record.value.as_mut().filter(|_| &*record.topic != "shop") {
            let mut json = serde_json::from_slice(value).unwrap();
            without_ids(&mut json);
            *value = json.to_string().into();
        }
    }
    during_a_stop(&mut pipeline, "ALTER TABLE t RENAME COLUMN a TO c").await;
    assert_eq!(actions(&pipeline), ["t: column_renamed a c"]);
    let has_ids = |table: &TableDescription| table.identity.id.is_some();
    assert_eq!(
        descriptions(&pipeline).iter().map(has_ids).collect::<Vec<_>>(),
        [false, true, true]
    );
    assert_eq!(snapshots(&pipeline), 1);
}

/// A table as rebuilt by a test consumer that identifies tables and columns only by id.
#[derive(Default)]
struct Copy {
    description: TableDescription,
    /// The values by column id, for each key.
    rows: BTreeMap<String, BTreeMap<String, Value>>,
}

/// Rebuilds each table from the trail's records, using only table and column ids. Returns the rows
/// formatted as the `mysql` client prints them.
fn copies(pipeline: &Pipeline) -> BTreeMap<String, Vec<String>> {
    let (described, mut tables) = (descriptions(pipeline), BTreeMap::<String, Copy>::new());
    for event in pipeline.events() {
        let name = format!("{}.{}", pipeline.db.database, event["table"].as_str().unwrap());
        let is_named =
            |known: &&TableDescription| known.table == name && event["version"] == known.version;
        let Some(description) = described.iter().rfind(is_named) else { continue };
        let table = tables.entry(description.identity.id.clone().unwrap()).or_default();
        table.description = description.clone();
        if event["op"] == "snapshot_begin" {
            table.rows.clear();
        }
        table.rows.remove(&event["before"]["id"].to_string());
        if let Some(row) = event["after"].as_object() {
            let columns = description.columns.iter();
            let values =
                columns.map(|column| (column.id.clone().unwrap(), row[&column.name].clone()));
            table.rows.insert(row["id"].to_string(), values.collect());
        }
    }
    let lines = |Copy { description, rows }: Copy| {
        let names: Vec<&str> = description.columns.iter().map(|column| &*column.name).collect();
        let line = |row: &BTreeMap<String, Value>| {
            let values = description.columns.iter().map(|column| row.get(column.id.as_ref()?));
            let texts = values.map(|value| value.unwrap_or(&Value::Null).to_string());
            texts.collect::<Vec<_>>().join("\t").replace('"', "").replace("null", "NULL")
        };
        let lines = [names.join(",")].into_iter().chain(rows.values().map(line)).collect();
        (description.table.rsplit('.').next().unwrap().to_owned(), lines)
    };
    tables.into_values().filter(|table| !table.description.identity.is_dropped).map(lines).collect()
}

/// Returns a random SQL statement that uses a small pool of table and column names. The server
/// rejects many of these statements.
fn random_statement(random: &mut StdRng) -> String {
    let [table, other] = [(); 2].map(|()| *["s", "t", "u"].choose(random).unwrap());
    let [a, b, c] = [(); 3].map(|()| *["a", "b", "c", "d"].choose(random).unwrap());
    let sql_type = ["INT", "BIGINT", "VARCHAR(20)", "INT DEFAULT 7"].choose(random).unwrap();
    let place =
        [String::new(), "FIRST".to_owned(), format!("AFTER {c}")].choose(random).cloned().unwrap();
    let (id, value) = (random.random_range(1..9), random.random_range(10..999));
    match random.random_range(0..14) {
        0 | 1 => format!("ALTER TABLE {table} ADD {a} {sql_type} {place}"),
        2 => format!("ALTER TABLE {table} DROP {a}"),
        3 => format!("ALTER TABLE {table} CHANGE {a} {b} {sql_type} {place}"),
        4 => format!("ALTER TABLE {table} RENAME COLUMN {a} TO {b}, RENAME COLUMN {b} TO {a}"),
        5 => format!("ALTER TABLE {table} RENAME COLUMN {a} TO {b}, ADD {a} {sql_type} {place}"),
        6 => format!("RENAME TABLE {table} TO swapped, {other} TO {table}, swapped TO {other}"),
        7 => format!("ALTER TABLE {table} RENAME TO {other}"),
        8 if id < 4 => format!("DROP TABLE {table}"),
        8 | 9 => format!("CREATE TABLE {table} (id INT PRIMARY KEY, {a} {sql_type}, {b} INT)"),
        _ => format!("REPLACE INTO {table} (id, {a}) VALUES ({id}, {value})"),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: CI runs the main path"]
async fn a_consumer_that_follows_ids_equals_the_database_after_any_migrations() {
    for round in 0..highwater_testkit::cases(4) {
        let random = &mut StdRng::seed_from_u64(highwater_testkit::seed() << 32 | u64::from(round));
        let setup = format!("{TABLE}; CREATE TABLE u LIKE t");
        let mut pipeline =
            Pipeline::started(Server::shared(round % 2 == 0), &setup, &[FOLLOW]).await;
        let mut history = Vec::new();
        for _ in 0..100 {
            let statement = random_statement(random);
            history.extend(pipeline.db.attempt(&statement).is_empty().then_some(statement));
            match random.random_range(0..12) {
                0 => pipeline.crash(|most| random.random_range(0..=most)),
                1 | 2 => pipeline.poll().await.unwrap(),
                _ => {}
            }
        }
        pipeline.barrier().await;
        let mut copies = copies(&pipeline);
        for table in pipeline.db.run("SHOW TABLES") {
            let expected = pipeline.db.run(&format!(
                "SELECT GROUP_CONCAT(COLUMN_NAME ORDER BY ORDINAL_POSITION) FROM information_schema.COLUMNS \
                 WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = '{table}'; SELECT * FROM {table} ORDER BY id"
            ));
            assert_eq!(
                copies.remove(&table),
                Some(expected),
                "round {round}, {table}: {history:#?}"
            );
        }
        assert!(copies.is_empty(), "round {round}, {copies:?}: {history:#?}");
    }
}
