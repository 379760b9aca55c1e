//! Finds the keys in a table's topic that a completed snapshot did not deliver again (rule R7).

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::{ConnectorError, Generation, LoggedRecord, TaskStore};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use tokio::sync::mpsc;

/// The memory for the keys of one pass. A larger topic is read in several, each for a share of keys.
const PASS_BYTES: usize = 64 << 20;

/// The keys that are passed on at a time.
const BATCH: usize = 1_000;

/// Keys with their partitions, or `None` after the last.
pub type Vanished = Result<Option<Vec<(i32, Bytes)>>, ConnectorError>;

/// Sends every key whose newest record has a value and is older than the snapshot that `began`
/// at this position. Nothing else may be written to the topic meanwhile.
pub async fn find(
    store: Arc<dyn TaskStore>,
    topic: Arc<str>,
    began: (String, Generation),
    found: mpsc::Sender<Vanished>,
) {
    let (hasher, mut shares) = (RandomState::new(), vec![(0_u64, 1_u64)]);
    while let Some((share, of)) = shares.pop() {
        let is_in_share = |key: &Bytes| hasher.hash_one(identity(key)) % of == share;
        match pass(store.as_ref(), &topic, &began, is_in_share).await {
            Ok(Some(keys)) => {
                for batch in keys.chunks(BATCH) {
                    let _ = found.send(Ok(Some(batch.to_vec()))).await;
                }
            }
            Ok(None) => shares.extend([(share, 2 * of), (share + of, 2 * of)]),
            Err(error) => return drop(found.send(Err(error)).await),
        }
    }
    let _ = found.send(Ok(None)).await;
}

/// Returns `None` if the share's keys do not fit into memory.
async fn pass(
    store: &dyn TaskStore,
    topic: &str,
    (position, generation): &(String, Generation),
    is_in_share: impl Fn(&Bytes) -> bool + Send + Sync,
) -> Result<Option<Vec<(i32, Bytes)>>, ConnectorError> {
    let (mut seen, mut bytes, mut vanished) = (HashSet::new(), 0, Vec::new());
    let mut delivered = HashSet::new();
    let mut take = |record: LoggedRecord| {
        let Some(key) = record.key.filter(&is_in_share) else { return ControlFlow::Continue(()) };
        let key = (record.partition, Bytes::copy_from_slice(&key));
        if seen.insert(key.clone()) {
            bytes += key.1.len() + 3 * size_of_val(&key);
            let is_new = record
                .hw
                .is_some_and(|hw| hw.generation == *generation && hw.position >= *position);
            match (&record.value, is_new) {
                (None, _) => {}
                (Some(_), true) => drop(delivered.insert(key.1.slice_ref(identity(&key.1)))),
                (Some(_), false) => vanished.push(key),
            }
        }
        if bytes > PASS_BYTES && seen.len() > 1 {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    store.read_newest_first(topic, &mut take).await?;
    vanished.retain(|(_, key): &(i32, Bytes)| !delivered.contains(identity(key)));
    Ok((bytes <= PASS_BYTES || seen.len() == 1).then_some(vanished))
}

/// Returns a key without its schema. After the key's type changed, a consumer reads the old and the new
/// bytes as one key, so a tombstone for the old would delete the row.
fn identity(key: &[u8]) -> &[u8] {
    #[derive(Deserialize)]
    struct Wrapped<'a> {
        #[serde(rename = "schema")]
        _schema: IgnoredAny,
        #[serde(borrow)]
        payload: &'a RawValue,
    }
    match key {
        // A schema registry's header.
        [0, _, _, _, _, avro @ ..] => avro,
        _ if key.starts_with(br#"{"schema":{"#) => {
            serde_json::from_slice::<Wrapped<'_>>(key).map_or(key, |it| it.payload.get().as_bytes())
        }
        _ => key,
    }
}
