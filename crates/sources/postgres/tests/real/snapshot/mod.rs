//! Tests that tables are read in an exported snapshot, and that the stream continues exactly after
//! it.

mod requested;
mod resumed;

use highwater_connector::SourceItem;
use highwater_postgres::{Lsn, code};
use highwater_testkit::PostgresServer;
use serde_json::json;

use crate::rig::{Event, Rig, replayed};

/// Returns the rows of a table by key, as a consumer would hold them.
async fn rows(rig: &Rig, table: &str) -> std::collections::BTreeMap<String, serde_json::Value> {
    let sql = format!("select coalesce(json_agg(t), '[]')::text from {table} t");
    let rows: Vec<serde_json::Value> = serde_json::from_str(&rig.ask(&sql).await.unwrap()).unwrap();
    rows.into_iter().map(|row| (json!({"id": row["id"]}).to_string(), row)).collect()
}

fn of<'a>(rig: &'a Rig, table: &'a str) -> impl Iterator<Item = &'a Event> {
    rig.trail.iter().filter(move |event| event.table() == table)
}

#[tokio::test]
async fn snapshot_tables_arrive_in_order_between_marks() {
    let mut rig =
        Rig::new("create table a(id int primary key, v text); create table b(id int primary key)")
            .await;
    rig.sql("insert into a values(1,E'x\\ty\\nz\\\\'),(2,null); insert into b values(7)").await;
    rig.started().await;
    rig.settle().await;
    assert_eq!(
        rig.lines(),
        [
            "snapshot_begin",
            r#"r +{"id":1,"v":"x\ty\nz\\"}"#,
            r#"r +{"id":2,"v":null}"#,
            "snapshot_end",
            "snapshot_begin",
            r#"r +{"id":7}"#,
            "snapshot_end",
        ]
    );
    let snapshot: Vec<_> = rig.trail.iter().filter(|event| event.hw.lane.is_none()).collect();
    let indexes: Vec<_> = snapshot.iter().map(|event| event.hw.index).collect();
    assert_eq!(indexes, (0..indexes.len() as u64).collect::<Vec<_>>());
    let begin = snapshot[0];
    assert_eq!(begin.value["point"], json!(begin.hw.position));
    assert_eq!(begin.value["source"]["snapshot"], json!("true"));
    assert!(snapshot.iter().all(|event| event.boundary));
    assert!(rig.descriptions.iter().all(|known| known.from_position == begin.hw.position));
    // The snapshot uses the slot's consistent point, so there is no gap before the stream.
    let offset = rig.stored.0.lock().unwrap()[1].clone();
    assert_eq!(offset.text("lsn").unwrap().parse::<Lsn>(), begin.hw.position.parse());
}

#[tokio::test]
async fn offset_state_goes_from_intent_to_snapshot_to_streaming() {
    let mut rig = Rig::new("create table a(id int primary key)").await;
    rig.started().await;
    rig.settle().await;
    let states: Vec<String> = {
        let stored = rig.stored.0.lock().unwrap();
        stored.iter().map(|offset| offset.text("state").unwrap().to_owned()).collect()
    };
    let mut distinct = states;
    distinct.dedup();
    assert_eq!(distinct, ["intent", "snapshot", "streaming"]);
}

#[tokio::test]
async fn snapshot_and_stream_replay_to_the_table() {
    let mut rig = Rig::new("create table t(id int primary key, v int)").await;
    rig.sql("insert into t select g, 0 from generate_series(1,3000) g").await;
    rig.set("snapshot.fetch.size", "100");
    let mut writers = Vec::new();
    for writer in 0..4 {
        let client = PostgresServer::shared().client(&rig.database).await;
        writers.push(tokio::spawn(async move {
            for step in 0..15 {
                let id = writer * 700 + step * 40 + 1;
                let fresh = 10_000 + writer * 100 + step;
                let sql = format!(
                    "begin; update t set v=v+1 where id={id}; delete from t where id={id}+1;
                     insert into t values({fresh},{writer}); commit;
                     update t set id=id+100000 where id={id}+2"
                );
                client.batch_execute(&sql).await.unwrap();
            }
        }));
    }
    rig.started().await;
    for _ in 0..5 {
        rig.poll().await.unwrap();
    }
    for writer in writers {
        writer.await.unwrap();
    }
    rig.settle().await;
    assert_eq!(replayed(of(&rig, "t")), rows(&rig, "t").await);
    // No row arrived in both the snapshot and the stream: its insert would be a duplicate.
    let mut present = std::collections::BTreeSet::new();
    for event in of(&rig, "t") {
        let key = event.key.as_ref().map(ToString::to_string);
        match event.op() {
            "r" | "c" => assert!(present.insert(key), "{}", event.line()),
            "d" => assert!(present.remove(&key), "{}", event.line()),
            "u" if !event.value["before"].is_null() => {
                assert!(present.remove(&Some(event.value["before"].to_string())));
                assert!(present.insert(key));
            }
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_snapshot_killed_in_the_middle_of_a_table_is_resumed() {
    let mut rig = Rig::new(
        "create table a(id int primary key, v int); create table b(id int primary key, v int)",
    )
    .await;
    rig.sql("insert into a select g,0 from generate_series(1,500) g").await;
    rig.sql("insert into b select g,0 from generate_series(1,500) g").await;
    rig.set("snapshot.fetch.size", "50");
    rig.started().await;
    rig.until("the middle of the second table", |rig| of(rig, "b").count() > 100).await;
    assert!(rig.task.as_ref().unwrap().activity().contains("snapshot of public.b"));
    rig.crash();
    rig.sql(
        "update a set v=1 where id<=10; delete from a where id=11; update b set v=1 where id<=10;
             delete from b where id=11; insert into b values(1000,5)",
    )
    .await;
    rig.started().await;
    rig.settle().await;

    // The second snapshot had a slot of its own, which would hold WAL beside the stream's.
    let temporary = "select count(*)::text from pg_replication_slots
                     where temporary and database = current_database()";
    assert_eq!(rig.ask(temporary).await.as_deref(), Some("0"));
    assert_eq!(of(&rig, "a").filter(|event| event.op() == "snapshot_begin").count(), 1);
    assert_eq!(of(&rig, "b").filter(|event| event.op() == "snapshot_begin").count(), 1);
    assert_eq!(replayed(of(&rig, "a")), rows(&rig, "a").await);
    assert_eq!(replayed(of(&rig, "b")), rows(&rig, "b").await);
    // Only the insert into b is in the range that the second snapshot read.
    assert_eq!(of(&rig, "a").filter(|event| event.hw.lane.is_some()).count(), 11);
    assert_eq!(of(&rig, "b").filter(|event| event.hw.lane.is_some()).count(), 11);
    // Record identities are unique across both snapshots.
    let ids: std::collections::BTreeSet<_> =
        rig.trail.iter().map(|event| event.hw.record_id().to_string()).collect();
    assert_eq!(ids.len(), rig.trail.len());
}

#[tokio::test]
async fn snapshot_points_are_kept_until_the_stream_passes_them() {
    let mut rig = Rig::new("create table a(id int primary key, v int)").await;
    rig.sql("insert into a values(1,0)").await;
    rig.set("snapshot.fetch.size", "1");
    rig.started().await;
    rig.poll().await.unwrap();
    rig.crash();
    rig.sql("update a set v=1").await;
    rig.sql("update a set v=2").await;
    rig.started().await;
    rig.until("the end of the snapshot", |rig| {
        rig.stored.last().is_some_and(|offset| offset.text("state") == Some("streaming"))
    })
    .await;
    // Streaming has not begun, and a crash here must not redeliver the two updates.
    rig.crash();
    rig.started().await;
    rig.settle().await;
    assert_eq!(of(&rig, "a").filter(|event| event.op() == "u").count(), 0);
    assert_eq!(replayed(of(&rig, "a")), rows(&rig, "a").await);
}

#[tokio::test]
async fn table_truncated_during_a_snapshot_is_not_read_as_empty() {
    let mut rig =
        Rig::new("create table a(id int primary key); create table b(id int primary key)").await;
    rig.sql("insert into a select generate_series(1,200); insert into b values(1)").await;
    rig.set("snapshot.fetch.size", "10");
    rig.started().await;
    rig.poll().await.unwrap();
    rig.sql("truncate b; insert into b values(2)").await;
    assert_eq!(rig.fails().await.code, code::REWRITTEN);
    rig.crash();
    rig.started().await;
    rig.settle().await;
    assert_eq!(replayed(of(&rig, "b")), rows(&rig, "b").await);
    assert_eq!(replayed(of(&rig, "a")), rows(&rig, "a").await);
}

#[tokio::test]
async fn snapshot_reads_only_published_columns() {
    if crate::rig::is_before(15).await {
        return;
    }
    let mut rig = Rig::new(
        "create table f(id int primary key, n int, hidden text);
         insert into f values(1,5,'x'),(2,50,'y');
         create publication dbz_publication for table f (id, n), hw_mark",
    )
    .await;
    rig.set("publication.autocreate.mode", "disabled");
    rig.started().await;
    rig.settle().await;
    rig.stream("insert into f values(3,60,'z')").await;
    assert_eq!(
        rig.lines(),
        [
            "snapshot_begin",
            r#"r +{"id":1,"n":5}"#,
            r#"r +{"id":2,"n":50}"#,
            "snapshot_end",
            r#"c +{"id":3,"n":60}"#
        ]
    );
}

#[tokio::test]
async fn snapshot_names_partitions_as_the_stream_does() {
    for (via_root, expected) in [("false", vec!["ta", "tb"]), ("true", vec!["t"])] {
        let mut rig = Rig::new(
            "create table t(id int, k text, primary key(id,k)) partition by list(k);
             create table ta partition of t for values in ('a');
             create table tb partition of t for values in ('b');
             insert into t values(1,'a'),(2,'b')",
        )
        .await;
        rig.set("table.include.list", "public.t,public.hw_mark");
        rig.set("publish.via.partition.root", via_root);
        rig.started().await;
        rig.settle().await;
        let begun: Vec<_> = rig
            .events()
            .filter(|event| event.op() == "snapshot_begin")
            .map(|event| event.table())
            .collect();
        assert_eq!(begun, expected);
        assert_eq!(rig.events().filter(|event| event.op() == "r").count(), 2);
    }
}

#[tokio::test]
async fn snapshot_reads_rows_without_columns() {
    let mut rig = Rig::new("create table none(); alter table none replica identity full").await;
    rig.sql("insert into none default values; insert into none default values").await;
    rig.started().await;
    rig.settle().await;
    assert_eq!(rig.lines(), ["snapshot_begin", "r +{}", "r +{}", "snapshot_end"]);
}

#[tokio::test]
async fn no_idle_position_while_records_are_unstored() {
    let mut rig = Rig::new("create table a(id int primary key)").await;
    rig.set("snapshot.mode", "no_data").set("publication.autocreate.mode", "filtered");
    rig.set("table.include.list", "public.a,public.hw_mark").quiesce().await;
    // From here on no offset is stored, as if the log were unavailable.
    rig.acknowledge = false;
    rig.sql("insert into a values(1)").await;
    rig.until("the row", |rig| of(rig, "a").count() == 1).await;
    rig.sql(
        "create table uncaptured(id int); insert into uncaptured select generate_series(1,1000)",
    )
    .await;
    let begun = std::time::Instant::now();
    while begun.elapsed().as_millis() < 2_500 {
        let items = rig.task.as_mut().unwrap().poll().await.unwrap();
        assert!(!items.iter().any(|item| matches!(item, SourceItem::Idle(_))), "{items:?}");
    }
    let stored: Lsn = rig.stored.last().unwrap().text("lsn").unwrap().parse().unwrap();
    assert!(rig.confirmed().await <= stored);
}

#[tokio::test]
async fn no_idle_position_before_the_snapshot_is_stored() {
    let mut rig = Rig::new("create table a(id int primary key); insert into a values(1)").await;
    rig.acknowledge = false;
    rig.started().await;
    rig.sql("create table uncaptured(id int); insert into uncaptured values(1)").await;
    let begun = std::time::Instant::now();
    let mut records = Vec::new();
    while begun.elapsed().as_millis() < 2_500 {
        for item in rig.task.as_mut().unwrap().poll().await.unwrap() {
            match item {
                SourceItem::Record(record) => records.push(record),
                other => panic!("{other:?}"),
            }
        }
    }
    let last = records.last().unwrap();
    rig.task.as_mut().unwrap().committed(last.position.as_ref()).await.unwrap();
    while begun.elapsed().as_secs() < 20 {
        let items = rig.task.as_mut().unwrap().poll().await.unwrap();
        if items.iter().any(|item| matches!(item, SourceItem::Idle(_))) {
            return;
        }
    }
    panic!("never idle");
}

#[tokio::test]
async fn snapshot_completes_after_its_tables_are_dropped() {
    let mut rig = Rig::new("create table a(id int primary key); insert into a values(1)").await;
    rig.set("table.include.list", "public.a");
    rig.started().await;
    rig.crash();
    rig.sql("drop table a").await;
    rig.started().await;
    rig.until("the end of the snapshot", |rig| {
        rig.stored.last().is_some_and(|offset| offset.text("state") == Some("streaming"))
    })
    .await;
    assert!(rig.trail.is_empty());
}

#[tokio::test]
async fn idle_poll_returns_promptly() {
    let mut rig = Rig::new("create table a(id int primary key)").await;
    rig.set("snapshot.mode", "no_data");
    rig.started().await;
    rig.settle().await;
    // Other tests move the server's WAL, so only an empty poll shows that a poll ends by itself.
    let empty_poll = async { while rig.poll().await.unwrap() > 0 {} };
    let ended = tokio::time::timeout(crate::rig::WAIT_TIMEOUT, empty_poll).await;
    ended.expect("a poll returns although nothing has changed");
}

#[tokio::test]
async fn no_change_is_written_before_the_snapshot_is_stored() {
    let mut rig = Rig::new("create table a(id int primary key)").await;
    rig.acknowledge = false;
    rig.started().await;
    rig.sql("insert into a values(1)").await;
    rig.until("the wait", |rig| rig.task.as_ref().unwrap().awaits_commit()).await;
    for _ in 0..10 {
        assert_eq!(rig.poll().await.unwrap(), 0);
    }
    let end = rig.unstored.take().unwrap();
    rig.acknowledge = true;
    rig.task.as_mut().unwrap().committed(end.as_ref()).await.unwrap();
    rig.settle().await;
    assert_eq!(rig.lines(), ["snapshot_begin", "snapshot_end", r#"c +{"id":1}"#]);
}
