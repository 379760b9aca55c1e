//! Tests of transactional offset commits.

use highwater_coordinator::{StillOpen, Transaction, TransactionalCommit};
use highwater_protocol::ErrorCode;
use highwater_storage::{EndMarker, MarkerKind};

use crate::rig::{Rig, of_partition};

const PRODUCER: i64 = 7;

fn pending(partition: i32, offset: i64) -> TransactionalCommit {
    TransactionalCommit {
        group_id: "g".to_owned(),
        generation: -1,
        member_id: String::new(),
        group_instance_id: None,
        transaction: Transaction { producer_id: PRODUCER, producer_epoch: 0 },
        topics: vec![of_partition(partition, offset)],
    }
}

fn marker(kind: MarkerKind) -> EndMarker {
    EndMarker { producer_id: PRODUCER, producer_epoch: 0, kind, coordinator_epoch: 0 }
}

async fn send(rig: &Rig, commit: TransactionalCommit, still_open: StillOpen) -> ErrorCode {
    let answer = rig.groups().commit_in_transaction(commit, still_open).answer().await.unwrap();
    answer[0].partitions[0].error_code
}

async fn put(rig: &Rig, partition: i32, offset: i64) {
    let sent = send(rig, pending(partition, offset), Box::new(|| Ok(()))).await;
    assert_eq!(sent, ErrorCode::NONE);
}

/// Returns a partition's committed offset, and whether a fetch with `require_stable` gets
/// `UNSTABLE_OFFSET_COMMIT` for it.
fn seen(rig: &Rig, partition: i32) -> (i64, bool) {
    let offset = rig.offset("g", partition).committed_offset;
    let stable = rig.fetch("g", partition, true).error_code;
    (offset, stable == ErrorCode::UNSTABLE_OFFSET_COMMIT)
}

#[tokio::test]
async fn transactional_offsets_take_effect_on_commit() {
    let rig = Rig::start().await;
    rig.put("g", 0, 1).await;
    put(&rig, 0, 2).await;
    assert_eq!(seen(&rig, 0), (1, true));
    let rig = rig.kill().await;
    assert_eq!(seen(&rig, 0), (1, true), "what is open is open still");
    rig.groups().end_transaction(marker(MarkerKind::Commit)).await.unwrap();
    assert_eq!(seen(&rig, 0), (2, false));
    rig.groups().end_transaction(marker(MarkerKind::Commit)).await.unwrap();
    let rig = rig.kill().await;
    assert_eq!(seen(&rig, 0), (2, false));
}

#[tokio::test]
async fn transactional_offsets_are_discarded_on_abort() {
    let rig = Rig::start().await;
    put(&rig, 0, 2).await;
    rig.groups().end_transaction(marker(MarkerKind::Abort)).await.unwrap();
    assert_eq!(seen(&rig, 0), (-1, false));
    put(&rig, 1, 3).await;
    let rig = rig.kill().await;
    assert_eq!((seen(&rig, 0), seen(&rig, 1)), ((-1, false), (-1, true)));
}

#[tokio::test]
async fn later_plain_commit_wins_over_an_earlier_transactional_one() {
    let rig = Rig::start().await;
    put(&rig, 0, 2).await;
    rig.put("g", 0, 3).await;
    rig.groups().end_transaction(marker(MarkerKind::Commit)).await.unwrap();
    assert_eq!(seen(&rig, 0), (3, false));
    let rig = rig.kill().await;
    assert_eq!(seen(&rig, 0), (3, false));
}

#[tokio::test]
async fn commit_is_rejected_for_an_ended_transaction_or_wrong_generation() {
    let rig = Rig::start().await;
    let ended: StillOpen = Box::new(|| Err(ErrorCode::INVALID_TXN_STATE));
    assert_eq!(send(&rig, pending(0, 2), ended).await, ErrorCode::INVALID_TXN_STATE);
    assert_eq!(seen(&rig, 0), (-1, false));
    let mut member = pending(0, 2);
    member.generation = 3;
    let sent = send(&rig, member, Box::new(|| Ok(()))).await;
    assert_eq!(sent, ErrorCode::ILLEGAL_GENERATION);
}
