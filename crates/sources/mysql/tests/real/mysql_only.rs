//! Features that only MySQL has. `MYSQL_RELEASE` selects the release; the default is 8.4.

use highwater_mysql::code;
use highwater_testkit::mysql::Server;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use crate::pipeline::Pipeline;
use crate::snapshots::each_row_is_read_or_inserted;
use crate::transactions::resumes_inside_a_transaction;
use crate::values::{Case, check, finite, literal, random, text};

pub(crate) fn release() -> String {
    std::env::var("MYSQL_RELEASE")
        .ok()
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| "8.4".to_owned())
}

fn document(random: &mut StdRng, depth: u32) -> String {
    const SQL_VALUES: [&str; 10] = [
        "CAST('null' AS JSON)",
        "TRUE",
        "-1.50",
        "18446744073709551615",
        "DATE'2020-01-02'",
        "TIME'-838:59:58.5'",
        "TIMESTAMP'2020-01-02 03:04:05.06'",
        "X'CAFE'",
        "CAST(REPEAT('z', 120) AS BINARY)",
        "REPEAT('large', 14000)",
    ];
    let count = random.random_range(0..5);
    match random.random_range(0..if depth == 0 { 4 } else { 7 }) {
        0 => (*SQL_VALUES.choose(random).unwrap()).to_owned(),
        1 => (random.random::<i64>() >> random.random_range(0..64)).to_string(),
        2 => format!("{:e}", finite(random)),
        3 => literal(&text(random, 9)),
        4 => format!(
            "JSON_ARRAY({})",
            (0..count).map(|_| document(random, depth - 1)).collect::<Vec<_>>().join(", ")
        ),
        _ => {
            let members = (0..count)
                .map(|_| format!("{}, {}", literal(&text(random, 3)), document(random, depth - 1)));
            format!("JSON_OBJECT({})", members.collect::<Vec<_>>().join(", "))
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MySQL"]
async fn json_and_vectors_have_one_spelling() {
    let (random, count) = (&mut random(), highwater_testkit::cases(300));
    let edges = "1e15, 1e14, 123456789012345678e0, 1234567890123456.5e0, 1e-15, 1.2345678901234567e-15, 1e-16, -0e0, 100e0, \
                 765294306500695.25e0, 765294306500695.75e0, POW(2, -24), POW(2, -25), POW(2, -44)";
    let documents =
        (0..count).map(|_| format!("JSON_EXTRACT(JSON_ARRAY({}), '$[0]')", document(random, 3)));
    let mut cases = vec![Case(
        "JSON".to_owned(),
        "@",
        documents.chain([format!("JSON_ARRAY({edges})")]).collect(),
    )];
    if !release().starts_with('8') {
        let printed = "IF(@ IS NULL, NULL, '[1.5,-2.0]')";
        cases.push(Case(
            "VECTOR(3)".to_owned(),
            printed,
            vec!["STRING_TO_VECTOR('[1.5,-2]')".to_owned()],
        ));
        cases.push(Case("VARCHAR(9) CHARACTER SET latin1".to_owned(), "@", vec!["'é'".to_owned()]));
    }
    check(&Server::of(&release(), &[]), &cases).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MySQL"]
async fn a_partial_json_update_gives_the_whole_document() {
    let server = Server::of(&release(), &[]);
    let start = r#"JSON_OBJECT('pad', REPEAT('p', 900), 'a', JSON_ARRAY(1, 2, JSON_OBJECT('b "c', 'long enough text')), 'k', 'long enough text')"#;
    let setup = format!(
        "CREATE TABLE t (id INT PRIMARY KEY, e JSON, j JSON); INSERT INTO t VALUES (1, '[]', {start})"
    );
    let mut pipeline = Pipeline::started(&server, &setup, &[]).await;
    pipeline.db.run("SET binlog_row_value_options = PARTIAL_JSON");
    for edit in [
        r#"JSON_SET(j, '$.a[2]."b \\"c"', 'x', '$.a[last-1]', TRUE)"#,
        "JSON_REMOVE(j, '$.a[0]', '$.none')",
        "JSON_SET(j, '$.bb', JSON_ARRAY(1.5), '$.a[9]', 'end', '$.bb[1]', NULL)",
        "JSON_REPLACE(JSON_REMOVE(j, '$.bb'), '$.k[0]', 'y')",
        "JSON_SET(j, '$.none.deeper', 1)",
    ] {
        pipeline.db.run(&format!("UPDATE t SET j = {edit}, id = id + 1"));
        pipeline.sync().await.unwrap();
        pipeline.assert_copied("t", &["id", "e", "j"]);
    }
    pipeline.db.run("SET binlog_row_image = MINIMAL; UPDATE t SET j = JSON_SET(j, '$.k', 1)");
    assert_eq!(pipeline.failure().await.code, code::VALUE);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MySQL"]
async fn a_compressed_transaction_is_resumed_inside() {
    resumes_inside_a_transaction(
        &Server::of(&release(), &[]),
        "SET binlog_transaction_compression = ON",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MySQL"]
async fn tags_empty_transactions_and_generated_keys_survive_a_purge() {
    let server = Server::of(
        &release(),
        &[
            "--binlog-row-metadata=MINIMAL",
            "--show-gipk-in-create-table-and-information-schema=OFF",
        ],
    );
    let setup = "SET sql_generate_invisible_primary_key = ON; CREATE TABLE t (a INT, KEY ((a + 1))); INSERT INTO t VALUES (1)";
    let mut pipeline = Pipeline::started(&server, setup, &[]).await;
    let tag = if release().starts_with("8.0") { "" } else { ":etl" };
    pipeline.db.run(&format!(
        "SET gtid_next = 'aaaaaaaa-0000-0000-0000-0000000000ff{tag}:300'; BEGIN; COMMIT; SET gtid_next = 'AUTOMATIC{tag}'; \
         INSERT INTO t VALUES (2); SET gtid_next = AUTOMATIC"
    ));
    pipeline.sync().await.unwrap();
    assert_eq!(
        pipeline.offset().text("gtids").unwrap(),
        pipeline.db.run("SELECT @@GLOBAL.gtid_executed").concat()
    );
    pipeline.stop();
    pipeline.db.purge();
    pipeline.db.run("INSERT INTO t VALUES (3)");
    pipeline.sync().await.unwrap();
    assert_eq!(
        pipeline.changes(),
        ["r t {my_row_id:1,a:1}", "c t {my_row_id:2,a:2}", "c t {my_row_id:3,a:3}"]
    );
}

/// Checks that a snapshot waits for a commit that is in the log but invisible to queries, as it is
/// while it waits for a replica.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MySQL"]
async fn a_snapshot_waits_for_a_commit_that_is_logged_and_not_visible() {
    for gtids in ["--gtid-mode=ON", "--gtid-mode=OFF"] {
        let server = Server::of(&release(), &[gtids, "--plugin-load-add=semisync_source.so"]);
        let mut pipeline = Pipeline::new(&server, "CREATE TABLE t (id INT PRIMARY KEY)", &[]);
        let (before, mut writer) = (pipeline.db.log_end(), server.session(&pipeline.db.database));
        pipeline.db.run("SET GLOBAL rpl_semi_sync_source_timeout = 3000, GLOBAL rpl_semi_sync_source_enabled = ON");
        let waiting = std::thread::spawn(move || writer.run("INSERT INTO t VALUES (1)"));
        while pipeline.db.log_end() == before {}
        pipeline.sync().await.unwrap();
        waiting.join().unwrap();
        assert_eq!(pipeline.changes(), ["r t {id:1}"], "{gtids}");
        each_row_is_read_or_inserted(&server, "PRIMARY KEY").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MySQL"]
async fn a_generated_column_is_part_of_the_key() {
    let server = Server::of(&release(), &[]);
    let setup = "CREATE TABLE t (id INT, twice INT AS (2 * id) STORED, PRIMARY KEY (twice)); \
                 INSERT INTO t (id) VALUES (1)";
    let mut pipeline = Pipeline::started(&server, setup, &[]).await;
    pipeline.db.run(
        "SET binlog_row_image = MINIMAL; INSERT INTO t (id) VALUES (2); \
         UPDATE t SET id = 3 WHERE id = 2; DELETE FROM t WHERE id = 1",
    );
    pipeline.sync().await.unwrap();
    let events = pipeline.events();
    let keys: Vec<_> = events.iter().filter_map(|event| event["key"]["twice"].as_i64()).collect();
    assert_eq!(keys, [2, 4, 6, 2]);
}
