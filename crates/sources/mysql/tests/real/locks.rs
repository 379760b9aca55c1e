//! Tests that another session's lock on one table does not delay the others.

use highwater_testkit::mysql::Server;

use crate::pipeline::Pipeline;

const TABLES: &str = "CREATE TABLE z (id INT PRIMARY KEY); INSERT INTO z VALUES (1); \
    CREATE TABLE a (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES z (id) ON DELETE CASCADE)";

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_of_one_table_does_not_stall_the_others() {
    for has_names in [true, false] {
        let server = Server::shared(has_names);
        let mut pipeline = Pipeline::started(server, TABLES, &[]).await;
        let mut restore = server.session(&pipeline.db.database);
        pipeline.stop();
        restore.run(
            "CREATE TABLE t (id INT PRIMARY KEY, note TEXT); LOCK TABLES t WRITE, a WRITE; \
             ALTER TABLE t DISABLE KEYS; ALTER TABLE a DISABLE KEYS; INSERT INTO t VALUES (1, 'loaded')",
        );
        pipeline.db.run("CREATE TABLE other (id INT PRIMARY KEY); INSERT INTO other VALUES (2)");
        pipeline.sync().await.unwrap();
        pipeline.barrier().await;
        let changes = pipeline.changes();
        for expected in ["c t {id:1,note:loaded}", "c other {id:2}"] {
            assert!(changes.contains(&expected.to_owned()), "{changes:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_snapshot_of_a_locked_table_waits_alone() {
    let server = Server::shared(true);
    let setup = "CREATE TABLE a (id INT PRIMARY KEY); CREATE TABLE b (id INT); CREATE TABLE c (id INT PRIMARY KEY); \
                 INSERT INTO a VALUES (1); INSERT INTO b VALUES (2); INSERT INTO c VALUES (3)";
    let mut pipeline = Pipeline::new(server, setup, &[]);
    let mut holder = server.session(&pipeline.db.database);
    holder.run("LOCK TABLES a WRITE, b WRITE");
    pipeline.until(|pipeline| pipeline.copy_of("c").len() == 1).await.unwrap();
    pipeline.db.run("INSERT INTO c VALUES (4)");
    pipeline.until(|pipeline| pipeline.copy_of("c").len() == 2).await.unwrap();
    let notice =
        format!("{0}.a, {0}.b waits for another session's table lock", pipeline.db.database);
    pipeline.until(|pipeline| pipeline.fact("warnings").contains(&notice)).await.unwrap();
    holder.run("UNLOCK TABLES");
    pipeline.sync().await.unwrap();
    pipeline.assert_copied("a", &["id"]);
    pipeline.assert_copied("b", &["id"]);
    assert!(!pipeline.fact("warnings").contains("table lock"));
}
