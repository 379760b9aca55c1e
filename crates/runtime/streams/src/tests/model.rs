//! Model-based tests of stream connections. Random steps append and delete records, connect and
//! disconnect clients, and restart the server.
//!
//! After any steps, a client must receive either its next row or the close code that the model
//! predicts. Each row must be preceded by the matching table description.

use std::sync::Arc;

use highwater_connector::Hw;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::client::{Client, Server, config, log};
use super::memory::MemoryLog;
use super::sessions::pos;
use super::trails::{TRAIL, describe, hw, insert, orders, record};

const CLIENTS: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Step {
    Append(u64),
    Repeat,
    Purge,
    Reconfigure,
    Restart,
    /// Connects the client with this index. If the client is already connected, the server closes
    /// its older connection.
    Connect(usize),
    Read(usize, u8),
    Speak(usize),
    Leave(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (1..5_u64).prop_map(Step::Append),
        2 => Just(Step::Repeat),
        2 => prop_oneof![Just(Step::Purge), Just(Step::Reconfigure), Just(Step::Restart)],
        6 => (0..CLIENTS).prop_map(Step::Connect),
        10 => (0..CLIENTS, 1..9_u8).prop_map(|(who, count)| Step::Read(who, count)),
        1 => (0..CLIENTS).prop_map(Step::Speak),
        1 => (0..CLIENTS).prop_map(Step::Leave),
    ]
}

fn version(id: usize) -> u32 {
    1 + u32::from(id % 6 >= 3)
}

#[derive(Default)]
struct Reader {
    connection: Option<Client>,
    /// The ID of the last row that the client received. The field `pos` has that row's resume
    /// token.
    id: usize,
    pos: String,
    described: Value,
    /// True if records after the reader's position were purged.
    is_passed: bool,
}

impl Reader {
    /// Reads one record, or returns the close code.
    async fn take(&mut self) -> Result<(), u16> {
        let next = self.connection.as_mut().unwrap().next().await;
        let record = next.inspect_err(|_| self.connection = None).map_err(|closed| closed.code)?;
        if record["op_type"] == "OBJECT_METADATA" {
            self.described = record["version"].clone();
        } else if record["op_type"] == "INSERT" {
            (self.id, self.pos) = (self.id + 1, pos(&record).to_owned());
            assert_eq!(
                (&record["after"]["id"], &self.described),
                (&json!(self.id), &json!(version(self.id)))
            );
        }
        Ok(())
    }

    async fn read_to(&mut self, id: usize) {
        while self.connection.is_some() && self.id < id {
            let taken = self.take().await;
            assert!(taken.is_ok() || (self.is_passed && taken == Err(4014)), "{taken:?}");
        }
    }

    async fn ends_with(&mut self, code: u16) {
        while self.connection.is_some() {
            let closed = self.take().await.err().unwrap_or(code);
            assert!(closed == code || (self.is_passed && closed == 4014), "{closed}, not {code}");
        }
    }
}

struct World {
    log: Arc<MemoryLog>,
    server: Server,
    readers: [Reader; CLIENTS],
    /// The offset at which each row was first appended, indexed by row ID. Duplicates of a row have
    /// later offsets.
    offsets: Vec<i64>,
    log_start: i64,
    changes: u64,
}

impl World {
    async fn new() -> Self {
        let log = log();
        describe(&log, &orders(2));
        let server = Server::with_stream(&log, json!({})).await;
        let mut world = Self {
            log,
            server,
            readers: Default::default(),
            offsets: vec![0],
            log_start: 0,
            changes: 0,
        };
        world.append(0);
        let first = world.server.connect("orders").await.data().await;
        world.readers.iter_mut().for_each(|reader| reader.pos = pos(&first).to_owned());
        world
    }

    fn append(&self, id: usize) -> i64 {
        let hw = Hw { table_version: Some(version(id)), count: Some(1), ..hw(id as u64, 0) };
        self.log.append(TRAIL, record(&hw, &insert(id as u64)))
    }

    async fn take(&mut self, step: Step) {
        let newest = self.offsets.len() - 1;
        match step {
            Step::Append(count) => {
                (0..count).for_each(|_| self.offsets.push(self.append(self.offsets.len())))
            }
            Step::Repeat => drop(self.append(newest)),
            Step::Purge => self.purge(self.offsets[newest / 2]),
            Step::Reconfigure => {
                self.changes += 1;
                let patch = json!({"description": self.changes.to_string()});
                self.server.send("PATCH", "/services/v2/stream/orders", &patch).await;
                all_end_with(&mut self.readers, 4012).await;
            }
            Step::Restart => {
                tokio::join!(self.server.streams.shutdown(), all_end_with(&mut self.readers, 1001));
                let mut config = config();
                config.limits.fetch_bytes = 400;
                self.server = Server::start(&self.log, config).await;
            }
            Step::Connect(who) => self.connect(who).await,
            Step::Read(who, count) => {
                self.readers[who]
                    .read_to(newest.min(self.readers[who].id + usize::from(count)))
                    .await
            }
            Step::Speak(who) => {
                let Some(connection) = &mut self.readers[who].connection else { return };
                connection.say("hello").await;
                self.readers[who].ends_with(4002).await;
            }
            Step::Leave(who) => self.readers[who].connection = None,
        }
    }

    fn purge(&mut self, log_start: i64) {
        self.log.purge(TRAIL, log_start);
        self.log_start = log_start;
        self.readers.iter_mut().for_each(|it| it.is_passed = self.offsets[it.id] + 1 < log_start);
    }

    async fn connect(&mut self, who: usize) {
        let reader = &mut self.readers[who];
        let query = format!("orders?consumer={who}&begin={}", reader.pos);
        if self.offsets[reader.id] + 1 < self.log_start {
            return assert_eq!(self.server.refused(&query).await.0, 410);
        }
        let connection = Some(self.server.connect(&query).await);
        let newer =
            Reader { connection, id: reader.id, pos: reader.pos.clone(), ..Reader::default() };
        std::mem::replace(reader, newer).ends_with(4003).await;
    }
}

async fn all_end_with(readers: &mut [Reader], code: u16) {
    for reader in readers {
        reader.ends_with(code).await;
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(highwater_testkit::sample(60)))]

    #[test]
    fn each_session_does_what_the_model_says(steps in vec(step(), 20..80)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let mut world = World::new().await;
            for step in steps.into_iter().chain((0..CLIENTS).map(|who| Step::Read(who, u8::MAX))) {
                world.take(step).await;
            }
        });
    }
}
