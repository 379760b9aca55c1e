//! Power-loss and full-disk tests of the real binary (rules L1, L2, L4). Every record that was
//! acknowledged or read must survive.
//!
//! `HW_CASES` is the number of power losses, at most 500.

// suite: part=kills

mod limits;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_kafka_client::{
    Admin, NewTopic, OutgoingRecord, Reader, Writer, WriterSettings, at_least_once,
};
use highwater_testkit::power_loss::Disk;
use highwater_testkit::{Deadline, HighwaterServer, WAIT_TIMEOUT};

use crate::process::{highwater, text};

const TOPICS: [&str; 3] = ["one", "two", "three"];

/// Record values by topic and offset.
type Records = BTreeMap<(&'static str, i64), Bytes>;

/// Starts a server on a simulated disk. The disk ignores the system calls named in `ignored`.
fn start(disk: &Disk, ignored: &str) -> Result<HighwaterServer, String> {
    let mut command =
        highwater(&["server", "--kafka-listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0"]);
    let errors = fs::File::options().create(true).append(true).open(errors(disk)).unwrap();
    command.arg("--data-dir").arg(data_dir(disk)).stderr(errors);
    command.env("HIGHWATER_LOG", "info").env("HW_POWER_IGNORE", ignored);
    disk.attach(&mut command);
    HighwaterServer::try_start(command)
}

fn data_dir(disk: &Disk) -> PathBuf {
    disk.root().join("data")
}

fn errors(disk: &Disk) -> PathBuf {
    disk.root().with_file_name("errors")
}

async fn make_topics(kafka: &str) {
    let admin = Admin::new(Reader::new(kafka));
    for name in TOPICS {
        let configs = [("segment.bytes", "65536"), ("index.interval.bytes", "500")];
        let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        admin.create_topic(&NewTopic { configs, ..NewTopic::of_one(name) }).await.unwrap();
    }
}

/// A producer of unique values that tracks which ones were acknowledged.
struct Producer {
    writer: Box<dyn Writer>,
    topic: &'static str,
    sent: Vec<Bytes>,
    acknowledged: Records,
}

impl Producer {
    fn new(kafka: &str, topic: &'static str) -> Self {
        let writer = at_least_once(&WriterSettings::new(kafka)).unwrap();
        Self { writer, topic, sent: Vec::new(), acknowledged: Records::new() }
    }

    async fn send(&mut self, life: u64) {
        let number = self.sent.len();
        let padding = "x".repeat(number * 37 % 900);
        let value = Bytes::from(format!("{}/{life}/{number}/{padding}", self.topic));
        self.sent.push(value.clone());
        let topic = Arc::from(self.topic);
        let record = OutgoingRecord {
            topic,
            partition: Some(0),
            key: None,
            value: Some(value),
            headers: Vec::new(),
        };
        self.writer.send(record).await.unwrap();
    }

    fn look(&mut self) {
        for one in self.writer.acknowledged().unwrap() {
            let value = self.sent[usize::try_from(one.sequence).unwrap() - 1].clone();
            self.acknowledged.insert((self.topic, one.offset), value);
        }
    }

    /// Writes for the given time, then stops without flushing. Returns the acknowledged records.
    async fn work(mut self, life: u64, time: Duration) -> Records {
        let end = Instant::now() + time;
        while Instant::now() < end || self.acknowledged.is_empty() {
            self.send(life).await;
            self.look();
        }
        self.acknowledged
    }
}

/// Reads a topic for the given time, and returns the records that were visible.
async fn follow(reader: Reader, topic: &'static str, time: Duration) -> Records {
    let mut seen = Records::new();
    let (end, mut offset) = (Instant::now() + time, 0);
    while Instant::now() < end {
        let Ok(fetched) = reader.fetch(topic, 0, offset, 1 << 20).await else { break };
        offset = fetched.next_offset;
        let records = fetched.records.into_iter();
        seen.extend(records.map(|record| ((topic, record.offset), record.value.unwrap())));
    }
    seen
}

/// Returns all records in the log, and the errors of topics that cannot be read.
async fn read(kafka: &str) -> (Records, Vec<String>) {
    let (mut found, mut unread) = (Records::new(), Vec::new());
    for topic in TOPICS {
        let mut each = |record: highwater_kafka_client::ReadRecord| {
            found.insert((topic, record.offset), record.value.unwrap_or_default());
        };
        if let Err(error) = Reader::new(kafka).read_all(topic, 0, &mut each).await {
            unread.push(error.to_string());
        }
    }
    (found, unread)
}

/// Runs a server under load until a simulated power loss. Returns the records that were
/// acknowledged or read.
async fn life(disk: &Disk, number: u64, ignored: &str) -> Records {
    let server = start(disk, ignored).expect("a server that starts");
    make_topics(&server.kafka).await;
    let time = Duration::from_millis(60 + number * 73 % 300);
    let mut tasks = Vec::new();
    for topic in TOPICS {
        tasks.push(tokio::spawn(Producer::new(&server.kafka, topic).work(number, time)));
        tasks.push(tokio::spawn(follow(Reader::new(&server.kafka), topic, time)));
    }
    let mut known = Records::new();
    for task in tasks {
        known.extend(task.await.unwrap());
    }
    server.kill();
    disk.lose_power();
    known
}

/// Restarts the server, and returns the known records that are missing.
async fn lost(disk: &Disk, known: &Records, ignored: &str) -> Vec<String> {
    let Ok(server) = start(disk, ignored) else { return vec!["no start".to_owned()] };
    let (found, mut lost) = read(&server.kafka).await;
    let missing = known.iter().filter(|(place, value)| found.get(*place) != Some(value));
    lost.extend(missing.map(|(place, value)| format!("{place:?} {value:?}")));
    lost
}

fn power_losses() -> u64 {
    highwater_testkit::rounds(highwater_testkit::sample(12)).min(500).into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_or_read_records_survive_power_losses() {
    let disk = Disk::new();
    let mut known = Records::new();
    for number in 0..power_losses() {
        let before = known.len();
        known.extend(life(&disk, number, "").await);
        assert!(known.len() > before, "nothing was written in life {number}");
        if number % 5 == 4 {
            let lost = lost(&disk, &known, "").await;
            assert!(
                lost.is_empty(),
                "{} of {} records: {:?}",
                lost.len(),
                known.len(),
                lost.first()
            );
        }
    }
    assert!(lost(&disk, &known, "").await.is_empty());

    // Check that the simulation saw every fsync: after a clean stop, the synced files must equal
    // the live ones. The lock file has no data, and a recovery point is only a lower bound that is
    // never synced itself.
    assert_eq!(start(&disk, "").unwrap().stop(), Some(0));
    let contents = |mut files: BTreeMap<PathBuf, Option<Vec<u8>>>| {
        assert!(files.remove(Path::new("data/.lock")).is_some());
        files.retain(|path, _| !path.ends_with("recovery-point"));
        files
    };
    let (synced, live) = (contents(disk.synced()), contents(disk.live()));
    assert_eq!(synced.keys().collect::<Vec<_>>(), live.keys().collect::<Vec<_>>());
    for (path, content) in &live {
        assert!(synced[path] == *content, "{} is not on disk as it stands", path.display());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn test_detects_a_disk_that_ignores_fsync() {
    for ignored in ["files", "folders"] {
        let disk = Disk::new();
        let known = life(&disk, 1, ignored).await;
        assert!(!lost(&disk, &known, ignored).await.is_empty(), "{ignored}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_rejects_writes_serves_reads_and_recovers() {
    // Fail preallocation, a partly written batch or index, and the creation of a segment.
    for call in ["allocate", "allocate write", "create"] {
        let disk = Disk::new();
        let server = start(&disk, "").unwrap();
        make_topics(&server.kafka).await;
        let mut producer = Producer::new(&server.kafka, "one");
        for _ in 0..50 {
            producer.send(0).await;
        }
        producer.writer.commit().await.unwrap();
        fs::write(disk.full(), call).unwrap();
        for _ in 0..400 {
            producer.send(0).await;
        }
        let deadline = Deadline::start();
        while !fs::read_to_string(errors(&disk)).unwrap().contains("LOG_NO_SPACE") {
            deadline.sleep(format!("{call}: nobody says that the disk is full")).await;
        }
        let (read_on, unread) = read(&server.kafka).await;
        assert!(unread.is_empty() && read_on.len() >= 50, "{call}: {unread:?}");
        producer.look();
        assert!(producer.acknowledged.len() < 450, "{call}");
        fs::remove_file(disk.full()).unwrap();
        tokio::time::timeout(WAIT_TIMEOUT, producer.writer.commit()).await.unwrap().unwrap();
        let (found, _) = read(&server.kafka).await;
        let values: Vec<Bytes> = found.into_values().collect();
        assert!(values == producer.sent, "{call}: {} for {}", values.len(), producer.sent.len());
        // The records must also survive a power loss.
        server.kill();
        disk.lose_power();
        let known = producer.sent.iter().enumerate();
        let known = known.map(|(at, value)| (("one", at as i64), value.clone())).collect();
        assert_eq!(lost(&disk, &known, "").await, Vec::<String>::new(), "{call}");
    }
}

#[test]
fn a_topic_that_does_not_fit_on_the_disk_is_reported_as_not_created() {
    let disk = Disk::new();
    let server = start(&disk, "").unwrap();
    fs::write(disk.full(), "create").unwrap();
    let mut command = highwater(&["topic", "create", "new", "--kafka", &server.kafka]);
    let output = command.output().unwrap();
    let said = text(&output);
    assert_eq!(output.status.code(), Some(3), "{said}");
    assert!(said.contains("error LOG_NO_SPACE") && said.contains("nothing was changed"), "{said}");
}
