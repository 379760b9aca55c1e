//! A task must not write after another one's claim, or after the server has lost its writes.

use highwater_connector::ConnectorError;
use highwater_keyed_sink::keyed::{Field, FieldType, KeyedStore, Opened, Space, Table};
use highwater_keyed_sink::kind::StoreKind;
use highwater_redis_sink::{RedisKind, RedisStore};
use highwater_testkit::RedisServer;

use crate::{call, store_in, store_of};

async fn claimed(server: &RedisServer) -> RedisStore {
    let mut store = store_in(server);
    store.claim().await.unwrap();
    store
}

fn table_of(store: &RedisStore) -> Table {
    let mut id = Field::new("id", FieldType::Integer);
    id.is_key = true;
    let fields = vec![id];
    let address = store.locate("public.t", &fields).unwrap();
    Table::new("public.t".to_owned(), fields, address)
}

/// Commits `text` as the row `t:1` and as the state.
async fn commit(store: &mut RedisStore, text: &str) -> Result<(), ConnectorError> {
    let table = table_of(store);
    store.write(&table, Space::Rows, &[("t:1".to_owned(), Some(text.to_owned()))]).await?;
    store.commit(text).await
}

async fn assert_fenced(server: &RedisServer, mut store: RedisStore, stored: Option<&str>) {
    assert_eq!(commit(&mut store, "stale").await.unwrap_err().code, "REDIS_INTERRUPTED");

    let row: Option<String> = call(server, redis::cmd("GET").arg("t:1"));
    assert_eq!(row.as_deref(), stored);
    assert_eq!(store_in(server).state().await.unwrap().as_deref(), stored);
}

#[tokio::test]
async fn a_claim_fences_the_earlier_task() {
    let server = RedisServer::start(&[]);
    let mut earlier = claimed(&server).await;
    commit(&mut earlier, "first").await.unwrap();

    claimed(&server).await;
    assert_fenced(&server, earlier, Some("first")).await;
}

#[tokio::test]
async fn lost_data_fences_the_task() {
    let server = RedisServer::start(&[]);
    let mut store = claimed(&server).await;
    commit(&mut store, "first").await.unwrap();

    call::<()>(&server, &redis::cmd("FLUSHALL"));
    assert_fenced(&server, store, None).await;
}

#[tokio::test]
async fn a_rollback_under_an_open_connection_fences_the_task() {
    let server = RedisServer::start(&["--enable-debug-command", "local"]);
    let mut store = claimed(&server).await;
    commit(&mut store, "first").await.unwrap();
    call::<()>(&server, &redis::cmd("SAVE"));
    commit(&mut store, "second").await.unwrap();

    call::<()>(&server, redis::cmd("DEBUG").arg("RELOAD").arg("NOSAVE"));
    assert_fenced(&server, store, Some("first")).await;
}

#[tokio::test]
async fn a_task_does_not_reconnect_to_a_restarted_server() {
    let mut server = RedisServer::start(&[]);
    let mut store = claimed(&server).await;
    commit(&mut store, "first").await.unwrap();
    call::<()>(&server, &redis::cmd("SAVE"));

    server.crash();
    assert_fenced(&server, store, Some("first")).await;
}

#[tokio::test]
async fn only_one_of_two_sinks_reserves_the_same_keys() {
    let server = RedisServer::start(&[]);
    let mut first = claimed(&server).await;
    let mut second = store_of("second", &server);
    second.claim().await.unwrap();

    let table = table_of(&first);
    let opened = tokio::join!(first.open(&table), second.open(&table));
    assert_ne!(opened.0.unwrap() == Opened::Ready, opened.1.unwrap() == Opened::Ready);
}

#[tokio::test]
async fn a_sink_that_overwrites_keys_fences_their_earlier_owner() {
    let server = RedisServer::start(&[]);
    let mut earlier = claimed(&server).await;
    let table = table_of(&earlier);
    assert_eq!(earlier.open(&table).await.unwrap(), Opened::Ready);
    commit(&mut earlier, "first").await.unwrap();

    let mut later = store_of("later", &server);
    RedisKind::adopt(&mut later, &table).await.unwrap();
    later.claim().await.unwrap();
    assert_eq!(later.open(&table).await.unwrap(), Opened::Ready);
    assert_fenced(&server, earlier, Some("first")).await;
}
