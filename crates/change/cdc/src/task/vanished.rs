//! Finds deleted rows after a repeated snapshot: the keys that are in a table's topic but were not
//! in the snapshot (rule R7).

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

use crate::decode::SOURCE_HEADER;
use crate::route::TopicRegistry;
use crate::schema::TableSchema;

/// The memory limit for the keys collected while reading a topic once. If the keys exceed it, they
/// are split by hash, and the topic is read once for each subset.
const PASS_BYTES: usize = 64 << 20;

/// Maximum number of keys in one batch.
const BATCH_KEYS: usize = 1_000;

/// One message from the search for deleted rows: a batch of `(partition, key)` pairs, or `Ok(None)`
/// when the search is finished.
pub type Vanished = Result<Option<Vec<(i32, Bytes)>>, ConnectorError>;

/// A search of a table's topic for the keys of rows that the latest snapshot did not contain, and
/// that were therefore deleted.
#[derive(Debug)]
pub struct Search {
    topic: Arc<str>,
    /// The names of the database, the schema and the table. `None` if every record of the topic
    /// counts as the table's.
    names: Option<[String; 3]>,
    /// The `source.name` of the table's records, if it is known.
    server: Option<String>,
    pdb: Option<String>,
    is_shared: bool,
    position: String,
    generation: Generation,
}

#[derive(Deserialize)]
struct SourceEnvelope {
    source: SourceNames,
}

#[derive(Deserialize)]
struct SourceNames {
    connector: String,
    name: Option<String>,
    db: String,
    schema: Option<String>,
    table: String,
    pdb: Option<String>,
}

impl Search {
    /// Prepares a search for the deleted rows of `table`. `position` and `generation` identify the
    /// first record of the snapshot that has just completed.
    pub fn new(
        table: &TableSchema,
        topics: &TopicRegistry,
        position: String,
        generation: Generation,
    ) -> Self {
        let topic = Arc::clone(table.topic());
        let names = Some(table.names.clone());
        let server = topics.server.clone();
        Self {
            is_shared: topics.is_shared(&topic),
            topic,
            server,
            pdb: None,
            names,
            position,
            generation,
        }
    }

    /// Limits the search to one of Oracle's pluggable databases.
    #[must_use]
    pub fn in_pdb(self, pdb: Option<String>) -> Self {
        Self { pdb, ..self }
    }

    /// Reads the table's topic, and sends to `found` the key of each row whose latest record is
    /// older than the snapshot.
    ///
    /// The connector must not write to the topic during the search.
    pub async fn run(self, store: Arc<dyn TaskStore>, found: mpsc::Sender<Vanished>) {
        let hasher = RandomState::new();

        // A share is the keys whose hash modulo `modulus` is `share`. One that is too large is halved.
        let mut shares = vec![(0_u64, 1_u64)];
        while let Some((share, modulus)) = shares.pop() {
            let is_in_share = |key: &Bytes| hasher.hash_one(payload(key)) % modulus == share;
            match self.search_share(store.as_ref(), is_in_share).await {
                Ok(Some(keys)) => {
                    for batch in keys.chunks(BATCH_KEYS) {
                        let _ = found.send(Ok(Some(batch.to_vec()))).await;
                    }
                }
                Ok(None) => shares.extend([(share, 2 * modulus), (share + modulus, 2 * modulus)]),
                Err(error) => return drop(found.send(Err(error)).await),
            }
        }
        let _ = found.send(Ok(None)).await;
    }

    /// Reads the topic once, and returns the keys of deleted rows. Only keys for which
    /// `is_in_share` is true are considered. Returns `None` if those keys exceed the memory limit.
    async fn search_share(
        &self,
        store: &dyn TaskStore,
        is_in_share: impl Fn(&Bytes) -> bool + Send + Sync,
    ) -> Result<Option<Vec<(i32, Bytes)>>, ConnectorError> {
        let mut seen = HashSet::new();
        let mut bytes = 0;
        let mut vanished = Vec::new();
        // The keys, without their schemas, whose rows must stay.
        let mut delivered = HashSet::new();

        // The topic is read newest first, so the first record of a key decides its state.
        let mut visit = |record: LoggedRecord, header: Option<Bytes>| {
            let Some(key) = record.key.filter(&is_in_share) else {
                return ControlFlow::Continue(());
            };

            let key = (record.partition, Bytes::copy_from_slice(&key));
            // Another table's record with an equal key does not replace this table's row.
            if !seen.contains(&key) && !self.is_foreign(record.value.as_deref(), header.as_deref())
            {
                seen.insert(key.clone());
                // An estimate of the memory that the key takes in the three collections.
                bytes += key.1.len() + 3 * size_of_val(&key);
                let is_since_snapshot = record.hw.is_some_and(|hw| {
                    hw.generation == self.generation && hw.position >= self.position
                });
                match &record.value {
                    None => {}
                    Some(value) if !is_since_snapshot && self.is_own(value) => vanished.push(key),
                    Some(_) => drop(delivered.insert(key.1.slice_ref(payload(&key.1)))),
                }
            }

            if bytes > PASS_BYTES && seen.len() > 1 {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        store.read_newest_with_header(&self.topic, SOURCE_HEADER, &mut visit).await?;

        // A key that the snapshot delivered with another schema is the same row.
        vanished.retain(|(_, key): &(i32, Bytes)| !delivered.contains(payload(key)));
        // A share of one key cannot be split, so it may exceed the limit.
        Ok((bytes <= PASS_BYTES || seen.len() == 1).then_some(vanished))
    }

    /// Returns true if a record's envelope, or a tombstone's `header`, names another table.
    fn is_foreign(&self, value: Option<&[u8]>, header: Option<&[u8]>) -> bool {
        let source = match value {
            Some(value) => {
                serde_json::from_slice(payload(value)).map(|SourceEnvelope { source }| source)
            }
            None => serde_json::from_slice(header.unwrap_or_default()),
        };
        source.is_ok_and(|source| !self.is_named_by(&source))
    }

    fn is_named_by(&self, source: &SourceNames) -> bool {
        let Some([database, schema, table]) = &self.names else { return true };
        // A PostgreSQL database can be renamed, and is not part of the topic's name.
        (source.db == *database || source.connector == "postgresql")
            && source.schema.as_deref().unwrap_or_default() == schema
            && source.table == *table
            && source.name.as_ref().zip(self.server.as_ref()).is_none_or(|(name, own)| name == own)
            && source.pdb.as_ref().zip(self.pdb.as_ref()).is_none_or(|(name, own)| name == own)
    }

    /// Returns true if the record with this value belongs to the searched table. The topic may also
    /// contain other tables' records, because of a name collision, an earlier transform or another
    /// connector.
    fn is_own(&self, value: &[u8]) -> bool {
        let value = payload(value);
        match serde_json::from_slice(value) {
            _ if self.names.is_none() => true,
            Ok(SourceEnvelope { source }) => self.is_named_by(&source),
            // A transform removed the envelope, and may have merged tables.
            Err(_) if value.starts_with(br#"{""#) => false,
            // Formats such as Avro cannot be read here.
            Err(_) => !self.is_shared,
        }
    }
}

/// Strips the embedded schema or schema registry header from an encoded key or value.
///
/// Keys are compared in this form, because a consumer treats keys that differ only in schema as
/// equal. After a key's type changes, a tombstone for the old bytes would delete the current row.
fn payload(key: &[u8]) -> &[u8] {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::TopicRule;
    use crate::schema::Key;

    fn search(names: [&str; 3], others: &[&str]) -> Search {
        let mut topics = TopicRegistry::new(TopicRule::Debezium, Vec::new());
        topics.server = Some("shop".to_owned());
        others.iter().for_each(|other| topics.remember(other, "t"));
        let table =
            TableSchema::new(names, topics.claim("own", "t").unwrap(), 1, vec![], Key::None);
        Search::new(&table, &topics, String::new(), Generation::mint())
    }

    fn envelope(connector: &str, names: &str) -> String {
        format!(r#"{{"after":{{"id":1}},"source":{{"connector":"{connector}",{names}}}}}"#)
    }

    #[test]
    fn a_record_belongs_to_the_table_that_its_envelope_names() {
        let mysql = search(["a.b", "", "c"], &["old"]);
        let other = search(["d", "s", "t"], &[]);
        for (search, connector, names, is_own) in [
            (&mysql, "mysql", r#""db":"a.b","table":"c""#, true),
            (&mysql, "mysql", r#""db":"a","table":"b.c""#, false),
            (&mysql, "mysql", r#""db":"a.b","table":"C""#, false),
            (&mysql, "mysql", r#""name":"shop","db":"a.b","table":"c""#, true),
            (&mysql, "mysql", r#""name":"other","db":"a.b","table":"c""#, false),
            (&other, "sqlserver", r#""db":"d","schema":"s","table":"t""#, true),
            (&other, "sqlserver", r#""db":"e","schema":"s","table":"t""#, false),
            (&other, "postgresql", r#""db":"e","schema":"s","table":"t""#, true),
            (&other, "postgresql", r#""db":"d","schema":"r","table":"t""#, false),
        ] {
            let plain = envelope(connector, names);
            let wrapped = format!(r#"{{"schema":{{"type":"struct"}},"payload":{plain}}}"#);
            for value in [plain, wrapped] {
                assert_eq!(search.is_own(value.as_bytes()), is_own, "{value}");
            }
        }
    }

    #[test]
    fn a_record_that_names_no_table_is_kept_if_it_may_be_another_tables() {
        let names = ["d", "s", "t"];
        let avro = [0, 0, 0, 0, 7, 2, 4];
        assert!(search(names, &["own"]).is_own(&avro));
        assert!(!search(names, &["old"]).is_own(&avro));
        assert!(!search(names, &[]).is_own(br#"{"id":1,"source":"web"}"#));
    }

    #[test]
    fn only_a_record_that_names_another_table_is_passed_over() {
        let search = search(["d", "s", "t"], &[]).in_pdb(Some("A".to_owned()));
        for (pdb, is_foreign) in [("A", false), ("B", true)] {
            let names = format!(r#""db":"d","schema":"s","table":"t","pdb":"{pdb}""#);
            let header = format!(r#"{{"connector":"oracle",{names}}}"#);
            assert_eq!(
                search.is_foreign(Some(envelope("oracle", &names).as_bytes()), None),
                is_foreign
            );
            assert_eq!(search.is_foreign(None, Some(header.as_bytes())), is_foreign);
        }
        assert!(!search.is_foreign(None, None) && !search.is_foreign(Some(br#"{"id":1}"#), None));
    }
}
