//! The records of the journal topic: keys, chunks and tombstones, as JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::transaction::entry::Start;
use crate::{
    ClientSession, Code, OracleError, RedoAddress, RedoPoint, RedoThread, Scn, TransactionKey,
};

/// The chunk format version. Version 1 had a different payload and is not supported.
const VERSION: u64 = 2;

/// A record of the journal topic, which is compacted and has one partition.
///
/// The record must be emitted with the source position that was current before the record was
/// created.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JournalRecord {
    /// The chunk's key, as JSON.
    pub key: Vec<u8>,
    /// The chunk, or `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}

/// The key of a journal chunk. A chunk is one record of the journal topic and contains part of an
/// open transaction.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct ChunkKey {
    /// `cdc.topic.prefix` of the connector that wrote the chunk.
    pub(crate) server: String,
    /// The chunk's transaction.
    pub(crate) transaction: TransactionKey,
    /// The chunk's number within the transaction, from 0.
    pub(crate) number: u32,
    /// The number (generation) of the task run that wrote the chunk.
    pub(crate) generation: u64,
}

#[derive(Serialize, Deserialize)]
struct KeyForm {
    server: String,
    con_id: u32,
    xid: String,
    chunk: u32,
    generation: u64,
}

impl ChunkKey {
    /// Serializes the key. The bytes must be stable, because compaction compares them.
    #[expect(clippy::expect_used, reason = "numbers and texts are always JSON")]
    pub(crate) fn encode(&self) -> Vec<u8> {
        let TransactionKey { container, xid } = self.transaction;
        let form = KeyForm {
            server: self.server.clone(),
            con_id: container,
            xid: xid.to_string(),
            chunk: self.number,
            generation: self.generation,
        };
        serde_json::to_vec(&form).expect("a key is JSON")
    }

    /// Reads a key.
    pub(crate) fn decode(key: &[u8]) -> Result<Self, OracleError> {
        let form: KeyForm = serde_json::from_slice(key).map_err(|error| unreadable_key(&error))?;
        let parsed: TransactionKey = form.xid.parse().map_err(|error| unreadable_key(&error))?;
        Ok(Self {
            server: form.server,
            transaction: TransactionKey { container: form.con_id, xid: parsed.xid },
            number: form.chunk,
            generation: form.generation,
        })
    }

    /// Returns the tombstone that deletes the chunk.
    pub(crate) fn tombstone(&self) -> JournalRecord {
        JournalRecord { key: self.encode(), value: None }
    }
}

/// A journal chunk's metadata about its contents and its transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ChunkHead {
    /// Redo position at which the chunk's first change or undo row starts.
    pub(crate) first: RedoPoint,
    /// Redo position at which the chunk's last change or undo row ends.
    pub(crate) last: RedoPoint,
    /// End of the previous chunk. `None` for the first chunk.
    pub(crate) after: Option<RedoPoint>,
    /// Number of changes in the chunk.
    pub(crate) events: u64,
    /// Number of undos in the chunk.
    pub(crate) undos: u64,
    /// First captured row of the transaction.
    pub(crate) first_captured: RedoPoint,
    /// The transaction's START row, if it was read.
    pub(crate) start: Option<Start>,
}

impl ChunkHead {
    /// Returns the redo thread that all rows of the chunk belong to.
    pub(crate) const fn thread(&self) -> RedoThread {
        self.first.thread
    }

    /// Serializes the chunk, with its payload, as JSON.
    pub(crate) fn encode(&self, payload: &[u8]) -> Vec<u8> {
        let mut fields = Map::new();
        fields.insert("v".to_owned(), VERSION.into());
        put_point("first", &self.first, &mut fields);
        put_point("last", &self.last, &mut fields);
        self.after.iter().for_each(|after| put_point("after", after, &mut fields));
        fields.insert("events".to_owned(), self.events.into());
        fields.insert("undos".to_owned(), self.undos.into());
        put_point("first_captured", &self.first_captured, &mut fields);
        self.start.iter().for_each(|start| put_start(start, &mut fields));
        fields.insert("thread".to_owned(), self.thread().0.into());
        fields.insert("payload".to_owned(), STANDARD.encode(payload).into());
        Value::Object(fields).to_string().into_bytes()
    }

    /// Parses a chunk into its metadata and its payload.
    pub(crate) fn decode(key: &ChunkKey, value: &[u8]) -> Result<(Self, Vec<u8>), OracleError> {
        let fields: Map<String, Value> =
            serde_json::from_slice(value).map_err(|error| damaged(key, &error))?;
        let fields = Fields { key, fields: &fields };
        let version = fields.number("v")?;
        if version != VERSION {
            return Err(damaged(
                key,
                &format!(
                    "the format version is {version}, but this release reads version \
                 {VERSION}"
                ),
            ));
        }
        let payload = STANDARD.decode(fields.text("payload")?);
        Ok((fields.head()?, payload.map_err(|error| damaged(key, &error))?))
    }
}

fn put_point(name: &str, point: &RedoPoint, fields: &mut Map<String, Value>) {
    fields.insert(format!("{name}_scn"), point.scn.0.into());
    if let Some(address) = &point.address {
        fields.insert(format!("{name}_rs_id"), address.rs_id().into());
        fields.insert(format!("{name}_ssn"), address.ssn.into());
    }
}

fn put_start(start: &Start, fields: &mut Map<String, Value>) {
    put_point("start", &start.at, fields);
    let ClientSession { number, serial, client_id } = &start.session;
    fields.extend(start.user.iter().map(|user| ("username".to_owned(), user.clone().into())));
    fields.extend(client_id.iter().map(|id| ("client_id".to_owned(), id.clone().into())));
    fields.insert("session".to_owned(), (*number).into());
    fields.insert("serial".to_owned(), (*serial).into());
}

/// Typed access to the JSON fields of a chunk.
#[derive(Clone, Copy)]
struct Fields<'a> {
    key: &'a ChunkKey,
    fields: &'a Map<String, Value>,
}

impl<'a> Fields<'a> {
    fn head(self) -> Result<ChunkHead, OracleError> {
        let thread = RedoThread(self.small_number("thread")?);
        Ok(ChunkHead {
            first: self.point("first", thread)?,
            last: self.point("last", thread)?,
            after: self.has_point("after").then(|| self.point("after", thread)).transpose()?,
            events: self.number("events")?,
            undos: self.number("undos")?,
            first_captured: self.point("first_captured", thread)?,
            start: self.has_point("start").then(|| self.start(thread)).transpose()?,
        })
    }

    fn start(self, thread: RedoThread) -> Result<Start, OracleError> {
        let text = |name: &str| self.fields.contains_key(name).then(|| self.text(name)).transpose();
        let session = ClientSession {
            number: self.small_number("session")?,
            serial: self.small_number("serial")?,
            client_id: text("client_id")?.map(str::to_owned),
        };
        let user = text("username")?.map(str::to_owned);
        Ok(Start { at: self.point("start", thread)?, user, session })
    }

    fn has_point(self, name: &str) -> bool {
        self.fields.contains_key(&format!("{name}_scn"))
    }

    fn point(self, name: &str, thread: RedoThread) -> Result<RedoPoint, OracleError> {
        let scn = Scn(self.number(&format!("{name}_scn"))?);
        let rs_id = format!("{name}_rs_id");
        if !self.fields.contains_key(&rs_id) {
            return Ok(RedoPoint { thread, scn, address: None });
        }
        let ssn = self.number(&format!("{name}_ssn"))?;
        let address = RedoAddress::parse(self.text(&rs_id)?, ssn);
        Ok(RedoPoint { thread, scn, address: address.map_err(|error| damaged(self.key, &error))? })
    }

    fn number(self, name: &str) -> Result<u64, OracleError> {
        self.fields.get(name).and_then(Value::as_u64).ok_or_else(|| self.no_field(name))
    }

    fn small_number(self, name: &str) -> Result<u32, OracleError> {
        u32::try_from(self.number(name)?).map_err(|_| self.no_field(name))
    }

    fn text(self, name: &str) -> Result<&'a str, OracleError> {
        self.fields.get(name).and_then(Value::as_str).ok_or_else(|| self.no_field(name))
    }

    fn no_field(self, name: &str) -> OracleError {
        damaged(self.key, &format!("field {name} cannot be read"))
    }
}

const REMEDY: &str = "configure the journal topic to keep its records (compacted, with no retention by time \
     or size), then use highwater offsets set to move the offset to before the transaction's first change";

/// Returns the error for an unusable chunk.
pub(crate) fn damaged(key: &ChunkKey, why: &dyn std::fmt::Display) -> OracleError {
    let ChunkKey { transaction, number, generation, .. } = key;
    OracleError::new(
        Code::JournalCorruption,
        format!(
            "journal chunk {number} of transaction {transaction} (generation {generation}) is unusable: {why}"
        ),
        REMEDY,
    )
}

fn unreadable_key(why: &dyn std::fmt::Display) -> OracleError {
    OracleError::new(
        Code::JournalCorruption,
        format!("cannot read the key of a journal record: {why}"),
        "give the connector a dedicated journal topic (cdc.txjournal.topic), or remove the records that other \
         producers wrote to this topic",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> ChunkKey {
        let transaction = "3:5.12.614".parse().unwrap();
        ChunkKey { server: "shop".to_owned(), transaction, number: 2, generation: 7 }
    }

    fn point(scn: u64, block: Option<u64>) -> RedoPoint {
        let address = block.map(|block| RedoAddress { sequence: 42, block, byte: 16, ssn: 1 });
        RedoPoint { thread: RedoThread(2), scn: Scn(scn), address }
    }

    fn head() -> ChunkHead {
        let session = ClientSession { number: 77, serial: 5, client_id: Some("batch".to_owned()) };
        ChunkHead {
            first: point(900, Some(8000)),
            last: point(910, Some(8001)),
            after: Some(point(899, Some(7999))),
            events: 3,
            undos: 1,
            first_captured: point(800, Some(7000)),
            start: Some(Start { at: point(799, None), user: Some("ANN".to_owned()), session }),
        }
    }

    #[test]
    fn a_key_is_always_the_same_bytes() {
        let expected = r#"{"server":"shop","con_id":3,"xid":"5.12.614","chunk":2,"generation":7}"#;
        assert_eq!(String::from_utf8(key().encode()).unwrap(), expected);
        assert_eq!(ChunkKey::decode(expected.as_bytes()), Ok(key()));
        assert_eq!(key().tombstone(), JournalRecord { key: expected.into(), value: None });
    }

    #[test]
    fn a_chunk_has_the_fields_that_tools_read() {
        let read: Value = serde_json::from_slice(&head().encode(b"frames")).unwrap();
        let expected = serde_json::json!({
            "v": 2,
            "first_scn": 900, "first_rs_id": "0x00002a.00001f40.0010", "first_ssn": 1,
            "last_scn": 910, "last_rs_id": "0x00002a.00001f41.0010", "last_ssn": 1,
            "after_scn": 899, "after_rs_id": "0x00002a.00001f3f.0010", "after_ssn": 1,
            "events": 3, "undos": 1,
            "first_captured_scn": 800,
            "first_captured_rs_id": "0x00002a.00001b58.0010",
            "first_captured_ssn": 1,
            "start_scn": 799,
            "thread": 2,
            "username": "ANN", "client_id": "batch", "session": 77, "serial": 5,
            "payload": "ZnJhbWVz",
        });
        assert_eq!(read, expected);
    }

    #[test]
    fn a_chunk_is_read_back() {
        let read = ChunkHead::decode(&key(), &head().encode(b"frames"));
        assert_eq!(read, Ok((head(), b"frames".to_vec())));
        let bare = ChunkHead { after: None, start: None, first: point(900, None), ..head() };
        assert_eq!(ChunkHead::decode(&key(), &bare.encode(b"")), Ok((bare, Vec::new())));
    }

    #[test]
    fn unreadable_chunk_is_corruption_and_is_named() {
        let whole: Value = serde_json::from_slice(&head().encode(b"frames")).unwrap();
        let with = |field: &str, value: Value| {
            let mut fields = whole.clone();
            fields[field] = value;
            ChunkHead::decode(&key(), fields.to_string().as_bytes()).unwrap_err()
        };
        for (field, value) in [
            ("v", Value::from(1)),
            ("first_rs_id", Value::from("here")),
            ("last_scn", Value::Null),
            ("thread", Value::from(1_u64 << 40)),
            ("username", Value::from(5)),
            ("payload", Value::from("?")),
        ] {
            let error = with(field, value);
            assert_eq!(error.code, Code::JournalCorruption);
            assert!(error.what.contains("3:5.12.614") && error.what.contains("chunk 2"), "{error}");
        }

        assert!(ChunkHead::decode(&key(), b"[]").is_err());
        for key in
            [&b""[..], b"{}", br#"{"server":"s","con_id":1,"xid":"1.2","chunk":0,"generation":1}"#]
        {
            assert_eq!(ChunkKey::decode(key).unwrap_err().code, Code::JournalCorruption);
        }
    }
}
