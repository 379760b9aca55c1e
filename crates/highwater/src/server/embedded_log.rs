//! The embedded log: the log itself, and the Kafka listeners in front of it.

use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::sync::Arc;
use std::time::Duration;

use highwater_access::Access;
use highwater_broker::{
    AutoCreate, Broker, BrokerConfig, BrokerError, Coordinator, Endpoint, Reach,
};
use highwater_kafka_client::{Bootstrap, Mechanism, Password, PasswordLogin, Sasl, Security};
use highwater_pipeline_traits::error::{CommandError, Exit, blocking};
use highwater_storage::{Log, LogConfig, LogError, RealFileSystem};

use super::backup_jobs::BackupJobs;
use super::http::{Gate, watched};
use super::readiness::Phase;
use super::shutdown::Stopping;
use crate::host::OpenFiles;
use crate::security::{OpenKafkaSecurity, UserStore};
use crate::settings::Settings;

/// Minimum time allowed for closing the log, even if the other components used up the shutdown
/// timeout.
const LOG_CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Disk space reserved so that topic deletion and retention work on a full disk, in bytes.
const DISK_RESERVE: u64 = 8 << 20;

/// Limits Kafka connections to the process's open-file limit divided by this number.
const KAFKA_OPEN_FILES_DIVISOR: u64 = 2;

pub(crate) struct EmbeddedLog {
    pub(crate) log: Log,
    pub(crate) listener_security: OpenKafkaSecurity,
    pub(crate) coordinator: Coordinator,
    broker: Broker,
    /// A private Kafka listener for the server's own components. They can reach it regardless of
    /// the advertised address (rule L9).
    private: Broker,
    /// Credentials for the private listener, generated at each start.
    private_login: Security,
}

impl EmbeddedLog {
    pub(crate) async fn start(
        settings: &Settings,
        files: OpenFiles,
        gate: &Gate,
        users: &UserStore,
    ) -> Result<Self, CommandError> {
        let log = watched(gate, open_log(settings, gate)).await?;
        highwater_reports::trail_retention::suspend_expiry(&log);
        gate.measure(log.clone(), settings.data_dir.clone());
        tokio::spawn(settings.disk_quota.follow(log.clone(), settings.data_dir.clone()));
        gate.readiness.enter(Phase::Kafka);
        let coordinator = Coordinator::start(&log, settings.coordinators.clone());
        let listening = Self::listen(settings, files, users, &log, &coordinator).await;
        if listening.is_err() {
            // Close the log cleanly. Otherwise the next start would run a full recovery and report
            // a crash.
            coordinator.shutdown().await;
            let _ = blocking(move || log.close()).await;
        }
        listening
    }

    /// Starts the public and private Kafka listeners.
    async fn listen(
        settings: &Settings,
        files: OpenFiles,
        users: &UserStore,
        log: &Log,
        coordinator: &Coordinator,
    ) -> Result<Self, CommandError> {
        let log = log.clone();
        let coordinator = coordinator.clone();
        let listener_security = settings.kafka_security.open(users)?;
        let config = broker_config(settings, &listener_security, files);
        let broker = Broker::start(config, log.clone(), coordinator.clone())
            .await
            .map_err(|error| broker_failure("--kafka-listen", &error))?;
        tokio::spawn(listener_security.clone().follow());
        let (access, private_login) = Access::private();
        let mut config = BrokerConfig::local();
        config.access = Arc::new(access);
        let private = Broker::start(config, log.clone(), coordinator.clone())
            .await
            .map_err(|error| broker_failure("the private listener", &error))?;
        let private_login = Security::sasl(Sasl::Password(PasswordLogin {
            mechanism: Mechanism::ScramSha256,
            username: private_login.name().to_owned(),
            password: Password::from(private_login.secret()),
        }));
        Ok(Self { log, listener_security, coordinator, broker, private, private_login })
    }

    /// Returns the address of the public Kafka listener.
    pub(crate) fn address(&self) -> SocketAddr {
        self.broker.local_addr()
    }

    /// Returns the private listener's address and credentials, for the server's own components.
    pub(crate) fn bootstrap(&self) -> Bootstrap {
        Bootstrap::new(self.private.local_addr().to_string()).with(self.private_login.clone())
    }

    /// Erases the replaced and deleted records of `topics`, whose values can have passwords.
    /// Returns a function that does so again.
    pub(crate) async fn erase_deleted(
        &self,
        topics: [String; 2],
    ) -> Result<Arc<dyn Fn() + Send + Sync>, CommandError> {
        let log = self.log.clone();
        let erase = move || {
            for topic in &topics {
                if let Some(Err(error)) = log.partition(topic, 0).map(|it| it.compact()) {
                    tracing::warn!(topic, %error, "deleted settings stay on disk until the next start");
                }
            }
        };
        // A crash can have separated a deletion from its erasure.
        blocking(erase.clone()).await?;
        Ok(Arc::new(erase))
    }

    /// Returns a runner of backup and restore jobs for this log.
    pub(crate) fn backups(&self, settings: &Settings) -> Arc<BackupJobs> {
        let archive = settings.archive.as_ref().map(|archive| archive.dir.clone());
        BackupJobs::new(self.log.clone(), settings.backup_dir.clone(), archive)
    }

    pub(crate) async fn stop(self, stopping: &mut Stopping) -> Result<(), CommandError> {
        stopping.part("the private Kafka listener", self.private.shutdown()).await;
        stopping.part("the Kafka connections", self.broker.shutdown()).await;
        stopping.part("the coordinators", self.coordinator.shutdown()).await;
        stopping.extend(LOG_CLOSE_TIMEOUT);
        let log = self.log;
        let mut closed = Ok(());
        stopping
            .part("the log", async {
                closed = blocking(move || log.close())
                    .await
                    .and_then(|closed| closed.map_err(|error| log_failure(&error)));
            })
            .await;
        closed
    }
}

async fn open_log(settings: &Settings, gate: &Gate) -> Result<Log, CommandError> {
    let dir = settings.data_dir.clone();
    // The log contains connector passwords, so only the owner may access a new folder.
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir);
    created.map_err(|error| {
        CommandError::not_started("DATA_DIR", format!("{}: {error}", dir.display()))
            .remedy("create the folder, or choose another one with --data-dir")
    })?;
    let total_max_bytes = settings.disk_quota.bytes(&dir)?;
    let archive = settings.archive.clone();
    let compaction = settings.compaction.clone();
    let fs = Arc::new(RealFileSystem);
    let config = LogConfig {
        total_max_bytes,
        reserve_bytes: DISK_RESERVE,
        archive,
        compaction,
        producer_id_expiration: settings.producer_id_expiration,
        retention_interval: settings.retention_interval,
        ..LogConfig::default()
    };
    let opening = gate.readiness.opening();
    blocking(move || Log::open_observed(fs, &dir, config, opening))
        .await?
        .map_err(|error| log_failure(&error))
}

fn log_failure(error: &LogError) -> CommandError {
    CommandError::new(Exit::Failed, error.code(), error.to_string())
}

fn broker_config(
    settings: &Settings,
    listener_security: &OpenKafkaSecurity,
    files: OpenFiles,
) -> BrokerConfig {
    let mut config = BrokerConfig::new(settings.kafka_listen);
    listener_security.apply_to_broker(&mut config);
    let wanted = settings.kafka_max_connections;
    config.limits.connections =
        files.connections("kafka.max_connections", wanted, KAFKA_OPEN_FILES_DIVISOR);
    if settings.kafka_auto_create_topics {
        config.auto_create = AutoCreate::WhenAsked;
    }
    config.default_partitions = settings.kafka_default_partitions;
    config.advertise = settings.kafka_advertise.clone().map(|(host, port)| Endpoint { host, port });
    // The settings have already rejected a non-loopback address that was not explicitly allowed
    // (rule A2).
    config.reach = Reach::Anywhere;
    config
}

fn broker_failure(listener: &str, error: &BrokerError) -> CommandError {
    CommandError::not_started(error.code(), format!("{listener}: {error}"))
}
