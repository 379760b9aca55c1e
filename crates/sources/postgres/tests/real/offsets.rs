//! Tests an operator's changes to the stored offset.
//!
//! See rule P8 in `internals/invariants.md`.

use highwater_connector::OffsetDecision;
use highwater_postgres::Lsn;

use crate::rig::Rig;

fn accepted(verdict: OffsetDecision) -> highwater_connector::SourceOffset {
    match verdict {
        OffsetDecision::Accepted(Some(offset)) => offset,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn moving_an_offset_forward_skips_transactions() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.stream("insert into t values(1)").await;
    rig.task.take().unwrap().stop().await;
    rig.sql("insert into t values(2)").await;
    let here: Lsn =
        rig.ask("select pg_current_wal_insert_lsn()::text").await.unwrap().parse().unwrap();
    let wanted = format!(r#"{{"lsn":"{here}"}}"#);
    let refused = rig.edit(&wanted, false).await;
    assert!(matches!(refused, OffsetDecision::Refused { .. }), "{refused:?}");
    let confirmed = rig.confirmed().await;
    let offset = accepted(rig.edit(&wanted, true).await);
    assert_eq!(rig.confirmed().await, confirmed, "asking changes nothing at the server");
    rig.stored.put(offset);
    assert_eq!(rig.stream("insert into t values(3)").await, [r#"c +{"id":3}"#]);
    // The slot advances to the new offset.
    rig.told(here).await;
}

#[tokio::test]
async fn an_offset_is_moved_back_as_far_as_the_slot_allows() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.stream("insert into t values(1)").await;
    rig.acknowledge = false;
    rig.stream("insert into t values(2)").await;
    rig.task.take().unwrap().stop().await;
    let low = rig.stored.last().unwrap();
    let high = rig.trail.last().unwrap().offset.clone();
    rig.stored.put(high);
    let wanted = format!(r#"{{"lsn":"{}"}}"#, low.text("lsn").unwrap());
    rig.stored.put(accepted(rig.edit(&wanted, false).await));
    let again = rig.stream("insert into t values(3)").await;
    assert_eq!(again, [r#"c +{"id":2}"#, r#"c +{"id":3}"#]);
}

#[tokio::test]
async fn invalid_or_unavailable_lsn_is_rejected() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.stream("insert into t values(1)").await;
    for wanted in [r#"{"lsn":"0/1"}"#, r#"{"lsn":"FFFF/0"}"#, r#"{"lsn":"x"}"#] {
        let verdict = rig.edit(wanted, true).await;
        assert!(matches!(verdict, OffsetDecision::Refused { .. }), "{wanted}: {verdict:?}");
    }
}
