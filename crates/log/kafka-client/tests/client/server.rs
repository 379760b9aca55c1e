//! A restartable broker behind a proxy: either the embedded broker or Apache Kafka.

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_broker::{BrokerConfig, Endpoint};
use highwater_kafka_client::{Admin, NewTopic, Reader};
use highwater_storage::Log;
use highwater_test_broker::TestBroker;
use highwater_testkit::KafkaNode;
use tempfile::TempDir;

use crate::apache;
use crate::proxy::{Line, Proxy};

pub(crate) struct Server {
    pub(crate) proxy: Proxy,
    engine: Engine,
}

enum Engine {
    Embedded { dir: TempDir, running: Option<TestBroker> },
    Apache(Arc<KafkaNode>),
}

impl Server {
    pub(crate) async fn start() -> Self {
        let engine = Engine::Embedded { dir: tempfile::tempdir().unwrap(), running: None };
        let mut server = Self { proxy: Proxy::start().await, engine };
        server.up().await;
        server
    }

    /// Starts Apache Kafka, which advertises the proxy's address.
    pub(crate) async fn apache() -> Self {
        Self::apache_with(&[]).await
    }

    /// Starts Apache Kafka behind the proxy, passing additional `settings` to the `kafka.sh` start
    /// script.
    pub(crate) async fn apache_with(settings: &[&str]) -> Self {
        let proxy = Proxy::start().await;
        let advertise = format!("advertise={}", proxy.address);
        let node = apache::start(&[settings, &[advertise.as_str()]].concat()).await;
        proxy.lead_to(node.address);
        Self { proxy, engine: Engine::Apache(node) }
    }

    /// Starts a server with a single-partition topic `trail`.
    pub(crate) async fn with_trail() -> Self {
        let server = Self::start().await;
        server.create_trail().await;
        server
    }

    pub(crate) async fn create_trail(&self) {
        self.create("trail", 1, &[]).await;
    }

    pub(crate) async fn create(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        let config = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let configs = configs.iter().map(config).collect();
        let topic = NewTopic { partitions, configs, ..NewTopic::of_one(name) };
        assert!(Admin::new(self.reader()).create_topic(&topic).await.unwrap());
    }

    /// Resets the server between checks: lets the proxy forward traffic again, and deletes all
    /// non-internal topics.
    pub(crate) async fn clear(&self) {
        self.proxy.set(Line::Open);
        let admin = Admin::new(self.reader());
        for topic in admin.topics().await.unwrap().into_iter().filter(|topic| !topic.internal) {
            admin.delete_topic(&topic.name).await.unwrap();
        }
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.proxy.address.to_string()
    }

    pub(crate) fn reader(&self) -> Reader {
        Reader::new(&self.bootstrap())
    }

    pub(crate) fn log(&self) -> &Log {
        match &self.engine {
            Engine::Embedded { running, .. } => &running.as_ref().unwrap().log,
            Engine::Apache(_) => panic!("its log is not ours"),
        }
    }

    /// Kills the broker: connections are cut, and the log is not closed cleanly.
    pub(crate) async fn down(&mut self) {
        self.proxy.set(Line::Closed);
        match &mut self.engine {
            Engine::Embedded { running, .. } => {
                if let Some(running) = running.take() {
                    running.kill().await;
                }
            }
            Engine::Apache(node) => apache::control(node, "kill").await,
        }
    }

    /// Starts the broker on its existing data.
    pub(crate) async fn up(&mut self) {
        let address = self.proxy.address;
        match &mut self.engine {
            Engine::Embedded { dir, running } => {
                let mut config = BrokerConfig::new(SocketAddr::from(([127, 0, 0, 1], 0)));
                config.advertise =
                    Some(Endpoint { host: address.ip().to_string(), port: address.port() });
                let started = TestBroker::start(dir.path(), config.into()).await;
                self.proxy.lead_to(started.broker.local_addr());
                *running = Some(started);
            }
            Engine::Apache(node) => apache::control(node, "resume").await,
        }
        self.proxy.set(Line::Open);
    }

    /// Returns how many times a test should restart this broker. The number is lower for Apache
    /// Kafka, which takes seconds to restart.
    pub(crate) fn restarts(&self) -> usize {
        match self.engine {
            Engine::Embedded { .. } => 4,
            Engine::Apache(_) => 2,
        }
    }

    pub(crate) async fn restart(&mut self) {
        self.down().await;
        self.up().await;
    }
}
