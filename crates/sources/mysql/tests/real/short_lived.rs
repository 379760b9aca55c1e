//! Tests tables that are gone, or hidden from the user, by the time that their rows are read.

use highwater_mysql::code;
use highwater_testkit::mysql::Server;

use crate::pipeline::Pipeline;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, note VARCHAR(9)) CHARACTER SET latin1";
const NO_DATA: [(&str, &str); 1] = [("snapshot.mode", "no_data")];

fn inserts(pipeline: &Pipeline) -> Vec<String> {
    pipeline.changes().into_iter().filter(|change| change.starts_with("c ")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_came_and_went_is_decoded_from_its_statements() {
    let setup = format!("ALTER DATABASE CHARACTER SET cp1250; {TABLE}");
    let mut pipeline = Pipeline::started(Server::shared(false), &setup, &NO_DATA).await;
    pipeline.stop();
    pipeline.db.run(
        "CREATE TABLE IF NOT EXISTS a (id INT PRIMARY KEY, d TEXT, u CHAR(2) COLLATE utf8mb4_bin, e ENUM('x', 'y'), \
         j JSON, at TIMESTAMP(3)); INSERT INTO a (id, d, u, e, j, at) VALUES (1, 'ř', '😀', 'y', '[1]', '2020-01-02'); \
         CREATE TABLE b LIKE t; ALTER TABLE b ADD more TEXT; INSERT INTO b VALUES (2, 'é', 'ñ'); \
         CREATE TABLE c (id INT, note TEXT) DEFAULT CHARSET = utf8mb4; INSERT INTO c VALUES (3, 'é'); DROP TABLE a, b, c",
    );
    pipeline.sync().await.unwrap();
    let rows = inserts(&pipeline);
    assert!(rows[0].starts_with("c a {id:1,d:ř,u:😀,e:y,j:[1],at:2020-01-0"), "{rows:?}");
    assert_eq!(rows[1..], ["c b {id:2,note:é,more:ñ}", "c c {id:3,note:é}"]);
    assert!(!pipeline.fact("warnings").contains(code::LAYOUT));
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_a_dropped_table_that_cannot_be_decoded_are_reported() {
    let mut pipeline = Pipeline::started(Server::shared(false), TABLE, &NO_DATA).await;
    pipeline.stop();
    pipeline.db.run(
        "CREATE TABLE a (e ENUM(0x41)); INSERT INTO a VALUES ('A'); DROP TABLE a; INSERT INTO t VALUES (1, 'x')",
    );
    pipeline.sync().await.unwrap();
    assert_eq!(inserts(&pipeline), ["c t {id:1,note:x}"]);
    assert!(pipeline.fact("warnings").contains(code::LAYOUT));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_on_one_table_is_enough_for_an_online_schema_change() {
    let setup = format!(
        "{TABLE}; CREATE USER narrow@'127.0.0.1'; GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO narrow@'127.0.0.1'; \
         GRANT SELECT ON t TO narrow@'127.0.0.1'"
    );
    let mut pipeline =
        Pipeline::started(Server::shared(false), &setup, &[("database.user", "narrow")]).await;
    pipeline.stop();
    pipeline.db.run(
        "ALTER TABLE t ADD a TEXT; INSERT INTO t VALUES (1, 'x', 'é'); ALTER TABLE t ADD b LONG VARCHAR; \
         INSERT INTO t VALUES (2, 'y', 'z', 'b'); CREATE TABLE _t_gho LIKE t; INSERT INTO _t_gho SELECT * FROM t; \
         RENAME TABLE t TO _t_del, _t_gho TO t",
    );
    pipeline.sync().await.unwrap();
    assert_eq!(inserts(&pipeline), ["c t {id:1,note:x,a:é}"]);
    pipeline.assert_copied("t", &["id", "a", "b"]);
}
