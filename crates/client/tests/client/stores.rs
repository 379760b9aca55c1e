//! Tests of the file and SQLite checkpoint stores. The PostgreSQL store and the stream protocol are
//! tested in `testing/e2e/libraries`.

use highwater_client::{Checkpoint, Consumer, FileStore, Options, Scope, Store};
use rusqlite::Connection;

fn step(stream: &str, consumer: &str) -> Checkpoint {
    let scope = Scope { stream: stream.into(), consumer: consumer.into() };
    Checkpoint { scope, previous: String::new(), pos: format!("{stream} {consumer}") }
}

async fn takes_each_step_once(mut store: impl Store) {
    for step in [step("a", "b"), step("a", "c"), step("a.x", "b"), step("../a", "b")] {
        store.enrol(&step.scope).await.unwrap();
        store.save(&step).await.unwrap();
        assert_eq!(store.save(&step).await.unwrap_err().code(), "checkpoint_taken");
        assert_eq!(store.load(&step.scope).await.unwrap(), step.pos);
    }
}

#[tokio::test]
async fn checkpoint_is_saved_once_and_only_in_its_scope() {
    takes_each_step_once(FileStore::new(tempfile::tempdir().unwrap().path())).await;
    takes_each_step_once(Connection::open_in_memory().unwrap()).await;
}

#[tokio::test]
async fn the_effect_of_a_second_writer_is_rolled_back() {
    let (mut store, step) = (Connection::open_in_memory().unwrap(), step("a", "b"));
    store.enrol(&step.scope).await.unwrap();
    store.save(&step).await.unwrap();
    let transaction = store.transaction().unwrap();
    transaction.execute_batch("CREATE TABLE effect (n)").unwrap();
    assert!(step.commit_sqlite(transaction).is_err());
    assert!(store.prepare("SELECT * FROM effect").is_err());
}

#[tokio::test]
async fn a_consumer_can_be_spawned() {
    let (options, store) = (Options::new("", "a", "b"), Connection::open_in_memory().unwrap());
    let task = tokio::spawn(async { Consumer::open(options, store).await?.next().await });
    assert_eq!(task.await.unwrap().unwrap_err().code(), "options_invalid");
}

#[tokio::test]
async fn rolled_back_transaction_saves_no_checkpoint() {
    let (mut store, step) = (Connection::open_in_memory().unwrap(), step("a", "b"));
    store.enrol(&step.scope).await.unwrap();
    let transaction = store.transaction().unwrap();
    transaction.execute_batch("ROLLBACK").unwrap();
    assert!(step.commit_sqlite(transaction).is_err());
    assert_eq!(store.load(&step.scope).await.unwrap(), "");
}
