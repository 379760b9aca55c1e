//! Runs the broker, the log and a worker in one process. The worker can be killed at any moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, BrokerConfig, Endpoint};
use highwater_kafka_client::{
    Admin, OutgoingRecord, Reader, TransactionSettings, Writer, WriterSettings, at_least_once,
};
use highwater_storage::{FileSystem, Log};
use highwater_test_broker::{BrokerSettings, TestBroker};
use highwater_testkit::Deadline;
use highwater_worker::{Plugin, Worker, WorkerConfig};
use reqwest::{Method, Response, StatusCode};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::support::group::Group;
use crate::support::source::{CLASS, Fake, Server};

/// Timeout for anything that a test expects to happen.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(45);

/// An embedded log with its broker, and the fake source.
pub(crate) struct Bench {
    pub(crate) log: Log,
    pub(crate) server: Server,
    pub(crate) reader: Reader,
    pub(crate) admin: Admin,
    pub(crate) bootstrap: String,
    broker: Broker,
    _dir: tempfile::TempDir,
}

impl Bench {
    pub(crate) async fn start(server: Server) -> Self {
        Self::start_as(BrokerSettings::default(), server).await
    }

    /// Starts the test broker and log, with group requests answered by the scripted coordinator
    /// `group`.
    pub(crate) async fn start_behind(group: &Group, server: Server) -> Self {
        let (host, port) = (group.address.ip().to_string(), group.address.port());
        let mut config = BrokerConfig::local();
        config.advertise = Some(Endpoint { host, port });
        let bench = Self::start_as(config.into(), server).await;
        group.stand_before(bench.broker.local_addr());
        bench
    }

    pub(crate) async fn start_on(fs: Arc<dyn FileSystem>, server: Server) -> Self {
        Self::start_as(BrokerSettings { fs, ..BrokerSettings::default() }, server).await
    }

    async fn start_as(settings: BrokerSettings, server: Server) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let started = TestBroker::start(dir.path(), settings).await;
        let bootstrap = started.bootstrap();
        let TestBroker { broker, log, .. } = started;
        let reader = Reader::new(&bootstrap);
        let admin = Admin::new(reader.clone());
        drop(server.reader.set(reader.clone()));
        Self { log, server, reader, admin, bootstrap, broker, _dir: dir }
    }

    pub(crate) fn config(&self) -> WorkerConfig {
        let mut config = WorkerConfig::new(&self.bootstrap, "worker-1:8083");
        config.offset_flush_interval = Duration::from_millis(20);
        config
    }

    /// Starts a worker in the test's runtime, to be shut down cleanly.
    pub(crate) async fn life(&self) -> TestWorker {
        self.life_of(self.config()).await
    }

    /// Starts a worker with the given configuration in the test's runtime.
    pub(crate) async fn life_of(&self, config: WorkerConfig) -> TestWorker {
        TestWorker::start(config, &self.server).await
    }

    /// Returns the newest value of a key in a state topic, or `None` if it is absent or deleted.
    pub(crate) async fn newest(&self, topic: &str, key: &str) -> Option<Value> {
        let mut newest = None;
        let mut each = |record: highwater_kafka_client::ReadRecord| {
            if record.key.as_deref() == Some(key.as_bytes()) {
                newest = record.value.map(|value| serde_json::from_slice(&value).unwrap());
            }
        };
        self.reader.read_all(topic, 0, &mut each).await.unwrap();
        newest
    }

    /// Writes configuration records, as another worker would.
    pub(crate) async fn write_configs(&self, records: &[(impl AsRef<str>, Value)]) {
        let mut writer = at_least_once(&WriterSettings::new(self.bootstrap.as_str())).unwrap();
        send_configs(&mut *writer, records).await;
        writer.commit().await.unwrap();
    }

    /// Writes configuration records in a transaction, which stays open until the returned writer
    /// commits.
    pub(crate) async fn begin_configs(
        &self,
        records: &[(impl AsRef<str>, Value)],
    ) -> Box<dyn Writer> {
        let (id, timeout) = ("other".to_owned(), Duration::from_secs(600));
        let transactions = Some(TransactionSettings { id, timeout });
        let settings = WriterSettings { transactions, ..WriterSettings::new(&self.bootstrap) };
        let mut writer = highwater_kafka_client::writer(&settings).unwrap();
        writer.begin().await.unwrap();
        send_configs(&mut *writer, records).await;
        writer.ready().await.unwrap();
        writer
    }

    /// Starts a worker in its own runtime, so that it can be killed at any moment.
    pub(crate) async fn doomed(&self, config: WorkerConfig) -> KillableWorker {
        KillableWorker::start(config, &self.server).await
    }
}

async fn send_configs(writer: &mut dyn Writer, records: &[(impl AsRef<str>, Value)]) {
    for (key, value) in records {
        let record = OutgoingRecord {
            topic: "highwater.configs".into(),
            partition: None,
            key: Some(key.as_ref().to_owned().into()),
            value: Some(value.to_string().into()),
            headers: Vec::new(),
        };
        writer.send(record).await.unwrap();
    }
}

impl KillableWorker {
    pub(crate) async fn start(config: WorkerConfig, server: &Server) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self::start_on(config, server, listener).await
    }

    pub(crate) async fn start_on(
        config: WorkerConfig,
        server: &Server,
        listener: tokio::net::TcpListener,
    ) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let server = server.clone();
        let listener = listener.into_std().unwrap();
        let life = runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            TestWorker::start_on(config, &server, listener).await
        });
        Self { life: Some(life.await.unwrap()), runtime: Some(runtime) }
    }
}

/// A worker with its REST API.
#[derive(Clone)]
pub(crate) struct TestWorker {
    pub(crate) worker: Worker,
    pub(crate) api: Api,
}

impl TestWorker {
    pub(crate) async fn start(config: WorkerConfig, server: &Server) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self::start_on(config, server, listener).await
    }

    /// Starts a worker on a listener whose address is already known.
    pub(crate) async fn start_on(
        config: WorkerConfig,
        server: &Server,
        listener: tokio::net::TcpListener,
    ) -> Self {
        let worker =
            Worker::start(config, vec![Plugin::Source(Arc::new(Fake::new(server.clone())))]).await;
        let worker = worker.unwrap();
        let address = listener.local_addr().unwrap();
        let router = worker.router();
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { worker, api: Api { url: format!("http://{address}"), client: client() } }
    }
}

fn client() -> reqwest::Client {
    // reqwest needs a TLS provider even for plain HTTP. Installing fails only if one is already
    // installed.
    let _ = highwater_testkit::crypto_provider().install_default();
    reqwest::Client::builder().tls_certs_only([]).timeout(WAIT_TIMEOUT).build().unwrap()
}

/// A worker that can be killed without a shutdown.
pub(crate) struct KillableWorker {
    life: Option<TestWorker>,
    runtime: Option<Runtime>,
}

impl KillableWorker {
    pub(crate) fn api(&self) -> &Api {
        &self.life.as_ref().unwrap().api
    }

    /// Kills the worker without flushing anything or notifying anyone.
    pub(crate) fn crash(self) {}
}

impl Drop for KillableWorker {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        self.life = None;
    }
}

/// A client of a worker's REST API.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) url: String,
    pub(crate) client: reqwest::Client,
}

impl Api {
    pub(crate) async fn call(&self, method: Method, path: &str, body: Option<Value>) -> Answer {
        let mut request = self.client.request(method, format!("{}{path}", self.url));
        if let Some(body) = body {
            request = request.json(&body);
        }
        Answer::of(request.send().await.unwrap()).await
    }

    pub(crate) async fn get(&self, path: &str) -> Answer {
        self.call(Method::GET, path, None).await
    }

    pub(crate) async fn put(&self, path: &str) -> Answer {
        self.call(Method::PUT, path, None).await
    }

    /// Polls a connector's REST barrier endpoint. Returns the first response that has neither the
    /// state `waiting` nor HTTP status 409 (rebalance in progress).
    pub(crate) async fn barrier(&self, name: &str) -> Answer {
        let (path, mut ticket) = (format!("/highwater/v1/connectors/{name}/barrier"), Value::Null);
        let ended = async {
            loop {
                let answer =
                    self.call(Method::POST, &path, Some(json!({ "barrier": ticket }))).await;
                if answer.body["state"] != "waiting" && answer.status != 409 {
                    return answer;
                }
                ticket = answer.body["barrier"].clone();
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, ended).await.unwrap()
    }

    pub(crate) async fn create(&self, name: &str, config: Value) -> Answer {
        let body = json!({ "name": name, "config": config });
        self.call(Method::POST, "/connectors", Some(body)).await
    }

    /// Waits until the status of connector `name` satisfies the predicate `is`, and returns that
    /// status.
    pub(crate) async fn until(&self, name: &str, is: impl Fn(&Value) -> bool) -> Value {
        let deadline = Deadline::start();
        loop {
            let status = self.get(&format!("/connectors/{name}/status")).await.body;
            if is(&status) {
                return status;
            }
            deadline.sleep(format!("it stays {status}")).await;
        }
    }

    pub(crate) async fn until_task(&self, name: &str, state: &str) -> Value {
        self.until(name, |status| status["tasks"][0]["state"] == state).await
    }

    pub(crate) async fn until_task_says(&self, name: &str, words: &str) -> Value {
        let says = |status: &Value| status["tasks"][0]["highwater"]["activity"].to_string();
        self.until(name, |status| says(status).contains(words)).await
    }
}

/// A response of the REST API.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Value,
}

impl Answer {
    async fn of(response: Response) -> Self {
        let status = response.status();
        let headers = response
            .headers()
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()))
            .collect();
        let text = response.text().await.unwrap();
        let body = if text.is_empty() { Value::Null } else { serde_json::from_str(&text).unwrap() };
        Self { status, headers, body }
    }

    /// Asserts an error response with this status in Kafka Connect's format, and returns its
    /// message.
    pub(crate) fn refusal(&self, status: u16) -> &str {
        assert_eq!(self.status.as_u16(), status, "{self:?}");
        assert_eq!(self.body["error_code"], status, "{self:?}");
        self.body["message"].as_str().unwrap()
    }

    /// Asserts this status, and returns the body.
    pub(crate) fn expect(self, status: u16) -> Value {
        assert_eq!(self.status.as_u16(), status, "{self:?}");
        self.body
    }
}

/// Returns the records that another worker would write for a connector with one task.
pub(crate) fn written(name: &str, config: &Value) -> Vec<(String, Value)> {
    let given = json!({ "properties": config });
    vec![
        (format!("target-state-{name}"), json!({ "state": "STARTED", "state.v2": "STARTED" })),
        (format!("connector-{name}"), given.clone()),
        (format!("task-{name}-0"), given),
        (format!("commit-{name}"), json!({ "tasks": 1 })),
    ]
}

/// Returns a configuration of the fake source connector that writes its changes to the topic named
/// by `trail`.
pub(crate) fn config(trail: &str) -> Value {
    json!({ "connector.class": CLASS, "topic.prefix": trail })
}
