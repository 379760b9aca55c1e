//! Tests connections: authentication, connection loss and size limits.

use highwater_connector::Retry;
use highwater_postgres::code;
use highwater_testkit::PostgresServer;

use crate::rig::Rig;

#[tokio::test]
async fn every_authentication_method_works() {
    for (user, password) in
        [("postgres", "secret"), ("legacy", "secret"), ("clear", "secret"), ("open", "")]
    {
        let mut rig = Rig::new("create table t(id int primary key)").await;
        rig.set("database.user", user).set("database.password", password);
        assert_eq!(rig.stream("insert into t values(1)").await, [r#"c +{"id":1}"#], "{user}");
    }
}

#[tokio::test]
async fn a_unix_socket_works() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.set("database.hostname", &PostgresServer::shared().dir);
    assert_eq!(rig.stream("insert into t values(1)").await, [r#"c +{"id":1}"#]);
}

#[tokio::test]
async fn wrong_password_is_not_retried() {
    for user in ["postgres", "legacy", "clear"] {
        let mut rig = Rig::new("create table t(id int primary key)").await;
        rig.set("database.user", user).set("database.password", "wrong");
        let refusal = rig.refused().await;
        assert_eq!((refusal.code, refusal.retry), (code::LOGIN, Retry::Never), "{user}");
        rig.set("database.password", "");
        assert_eq!(rig.refused().await.code, code::LOGIN, "{user}");
    }
}

#[tokio::test]
async fn unreachable_server_is_retried() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.set("database.port", "1");
    let error = rig.refused().await;
    assert_eq!((error.code, error.retry), (code::CONNECTION, Retry::Backoff));
}

#[tokio::test]
async fn silent_peer_times_out() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.set("database.port", &listener.local_addr().unwrap().port().to_string());
    rig.set("database.connect.timeout.ms", "300");
    let error = rig.refused().await;
    assert_eq!((error.code, error.retry), (code::CONNECTION, Retry::Backoff));
}

#[tokio::test]
async fn terminated_connection_reconnects_without_loss() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.stream("insert into t values(1)").await;
    rig.sql(
        "select pg_terminate_backend(pid) from pg_stat_replication
         where application_name='highwater' and pid in (select active_pid from pg_replication_slots
         where database=current_database())",
    )
    .await;
    let error = rig.fails().await;
    assert_eq!(error.retry, Retry::Backoff, "{error}");
    rig.crash();
    rig.started().await;
    let lines = rig.stream("insert into t values(2)").await;
    assert_eq!(lines, [r#"c +{"id":2}"#]);
}

#[tokio::test]
#[ignore = "slow: waits for timeouts"]
async fn keepalives_are_answered_while_the_task_is_not_polled() {
    let mut rig = Rig::new("create table t(id int primary key, v text)").await;
    rig.set("snapshot.mode", "no_data").set("status.update.interval.ms", "500");
    // Every session of this database is dropped by the server after ten seconds of silence. A
    // shorter timeout can pass on a busy machine before the reader gets to run.
    rig.sql(&format!("alter database {} set wal_sender_timeout = '10s'", rig.database)).await;
    rig.started().await;
    rig.settle().await;
    // This is more than the queues hold, so the reader must wait for the task.
    rig.sql("insert into t select g, repeat('v', 1000) from generate_series(1,8000) g").await;
    tokio::time::sleep(std::time::Duration::from_secs(22)).await;
    rig.settle().await;
    assert_eq!(rig.events().count(), 8_000);
}

#[tokio::test]
async fn oversized_row_stops_the_task_after_the_preceding_rows() {
    let mut rig = Rig::new("create table t(id int primary key, v text)").await;
    rig.set("producer.override.max.request.size", "100000").set("snapshot.mode", "no_data");
    rig.started().await;
    rig.settle().await;
    for size in [99_990, 200_000, 1_000_000] {
        rig.sql("begin; truncate t; insert into t values(1,'small'); commit").await;
        rig.sql(&format!("insert into t values(2,'ok'),(7,repeat('x',{size}))")).await;
        let error = rig.fails().await;
        assert_eq!((error.code, error.retry), (code::TOO_LARGE, Retry::Never));
        assert!(error.what.contains("public.t") && error.what.contains('7'), "{error}");
        assert!(
            error.remedy.contains("max.message.bytes")
                && error.remedy.contains("producer.override.max.request.size")
        );
        assert_eq!(rig.lines().last().unwrap(), r#"c +{"id":2,"v":"ok"}"#);
        // Raise the limit to get past the row before the next round.
        rig.crash();
        rig.set("producer.override.max.request.size", "3000000");
        rig.started().await;
        rig.settle().await;
        assert_eq!(rig.events().last().unwrap().value["after"]["id"], 7);
        rig.crash();
        rig.set("producer.override.max.request.size", "100000");
        rig.started().await;
    }
}

#[tokio::test]
async fn oversized_row_of_an_uncaptured_table_is_ignored() {
    let mut rig = Rig::new(
        "create table t(id int primary key); create table big(id int primary key, v text);
         create publication dbz_publication for table t, big, hw_mark",
    )
    .await;
    rig.set("producer.override.max.request.size", "100000").set("table.exclude.list", "public.big");
    let lines = rig
        .stream(
            "begin; insert into t values(1); insert into big values(1,repeat('x',1000000));
             insert into t values(2); commit",
        )
        .await;
    assert_eq!(lines, [r#"c +{"id":1}"#, r#"c +{"id":2}"#]);
}

#[tokio::test]
async fn invalid_utf8_value_is_a_permanent_error() {
    // A SQL_ASCII database accepts any bytes.
    let name = "ascii_only";
    let maintenance = PostgresServer::shared().client("postgres").await;
    let sql = format!("create database {name} template template0 encoding 'SQL_ASCII' locale 'C'");
    maintenance.batch_execute(&sql).await.unwrap();
    let mut rig = Rig::new("select 1").await;
    rig.db = PostgresServer::shared().client(name).await;
    rig.database = name.to_owned();
    rig.sql("create table hw_mark(n int primary key); create table t(id int primary key, v text)")
        .await;
    rig.set("database.dbname", name).set("slot.name", name).set("snapshot.mode", "no_data");
    rig.started().await;
    rig.settle().await;
    rig.sql(r"insert into t values(1, E'\xff')").await;
    let error = rig.fails().await;
    assert_eq!((error.code, error.retry), (code::VALUE, Retry::Never));
    assert!(error.what.contains("public.t"), "{error}");
}
