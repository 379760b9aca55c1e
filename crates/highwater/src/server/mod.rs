//! `highwater server`: starts the log, the broker, the worker and the streams, in that order. At
//! shutdown, each component stops before those that it depends on.
//!
//! Depends on the `settings`, `security` and `host` modules.

mod backup_jobs;
mod banner;
mod doctor;
mod document_files;
mod embedded_log;
mod external_kafka;
pub(crate) mod features;
mod http;
mod operations;
pub(crate) mod plugins;
mod readiness;
mod shutdown;
mod streams_topic;
pub(crate) mod telemetry;

pub(crate) use backup_jobs::{backed_up, exit_of, failed, restored};
pub(crate) use doctor::report;
pub(crate) use operations::{OwnClient, TIME_LIMIT};
pub(crate) use plugins::Registry;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_access::{Principal, Session};
use highwater_api::health::KafkaAddress;
use highwater_api::lifecycle::FileRequest;
use highwater_api::openapi::AllRoutes;
use highwater_kafka_client::{Bootstrap, KafkaError};
use highwater_pipeline_traits::cluster;
use highwater_pipeline_traits::error::{CommandError, Exit, blocking};
use highwater_reports::full_log;
use highwater_streams::{Streams, StreamsConfig};
use highwater_worker::{TaskHolds, Worker, WorkerError, start_held};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;

use crate::host::OpenFiles;
use crate::output;
use crate::settings::{self, ServerFlags, Settings, worker_config};
use backup_jobs::BackupJobs;
use banner::{BannerInfo, LogLocation};
use doctor::{CheckedLog, Doctor, folders};
use embedded_log::EmbeddedLog;
use http::{ConsoleSetup, Gate, listener, watched};
use operations::Operations;
use operations::audit::Audits;
use readiness::Phase;
use shutdown::{StopSignals, Stopping};
use telemetry::log_levels::LogLevels;
use telemetry::{gauges, logging};

/// Time allowed for HTTP connections to finish at shutdown, after their streams have been closed.
const HTTP_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Error code for an HTTP address that cannot be bound.
pub(crate) const HTTP_ADDRESS: &str = "HTTP_ADDRESS";

/// Limits HTTP connections to the process's open-file limit divided by this number.
const HTTP_OPEN_FILES_DIVISOR: u64 = 10;
/// Limits stream connections to the process's open-file limit divided by this number.
const STREAM_OPEN_FILES_DIVISOR: u64 = 4;

pub(crate) async fn run(flags: &ServerFlags, registry: &Registry) -> Result<(), CommandError> {
    let settings = settings::load(flags)?;
    if flags.check {
        let users = settings.users()?;
        settings.http_security.open(&users)?;
        match settings.kafka_cluster {
            Some(_) => settings.sharing.check_files()?,
            None => drop(settings.kafka_security.open(&users)?),
        }
        output::line(&settings.text())?;
        let registry = registry.clone();
        for warning in blocking(move || folders::check(&settings, &registry)).await? {
            output::note(&warning);
        }
        return Ok(());
    }

    serve(&settings, registry, None, async |banner_info, _| {
        // The server continues even if its output is closed.
        let _ = output::line(&banner::text(banner_info));
        std::future::pending().await
    })
    .await
}

/// Runs a server until a signal arrives or `foreground` ends. `foreground` receives the server's URL.
pub(crate) async fn run_with(
    flags: &ServerFlags,
    registry: &Registry,
    foreground: impl AsyncFnOnce(String) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    serve(&settings::load(flags)?, registry, None, async |banner_info, _| {
        foreground(banner_info.url()).await
    })
    .await
}

/// Does what [`run_with`] does, for work that applies `file` from within the server.
pub(crate) async fn run_within(
    flags: &ServerFlags,
    registry: &Registry,
    file: &FileRequest,
    foreground: impl AsyncFnOnce(&OwnClient) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    serve(&settings::load(flags)?, registry, Some(file), async |_, client| foreground(client).await)
        .await
}

async fn serve(
    settings: &Settings,
    registry: &Registry,
    file: Option<&FileRequest>,
    foreground: impl AsyncFnOnce(&BannerInfo, &OwnClient) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let log_levels = logging::start(settings)?;
    let files = OpenFiles::claim();
    let runs_file = file.is_some();
    // Install the handlers before announcing readiness, because a stop signal may follow at once.
    let mut signals = StopSignals::catch()?;
    let server = tokio::select! {
        server = Server::start(settings, registry, log_levels, files, runs_file) => server?,
        () = signals.next() => {
            output::note("stopped during startup; the next start resumes from the same state");
            return Ok(());
        }
    };
    crate::host::systemd::notify(crate::host::systemd::READY);
    let banner_info = server.banner_info(settings);
    let work = async {
        // Releases the tasks that were held at startup.
        let guard = server.client.release(file).await?;
        tokio::select! {
            biased;
            result = foreground(&banner_info, &server.client) => result,
            never = Box::pin(guard.follow()) => match never {},
            never = Box::pin(server.client.supervise()) => match never {},
        }
    };
    let result = tokio::select! {
        biased;
        result = Box::pin(work) => result,
        () = signals.next() => {
            let _ = output::line("stopping: the sources stop at a transaction boundary, then the log closes");
            Ok(())
        }
    };
    crate::host::systemd::notify(crate::host::systemd::STOPPING);
    tokio::select! {
        stopped = server.stop(settings.shutdown_timeout) => result.and(stopped),
        () = signals.next() => Err(shutdown::interrupted_error()),
    }
}

/// Returns the log as the doctor checks it.
fn checked_log(
    settings: &Settings,
    embedded: Option<&EmbeddedLog>,
    bootstrap: &Bootstrap,
) -> CheckedLog {
    match embedded {
        Some(embedded) => CheckedLog::Embedded {
            log: embedded.log.clone(),
            data_dir: settings.data_dir.clone(),
            listener_security: embedded.listener_security.clone(),
            quota: settings.disk_quota,
        },
        None => CheckedLog::Cluster(bootstrap.clone()),
    }
}

/// A running server.
struct Server {
    /// The embedded log. `None` with an external Kafka cluster.
    embedded: Option<EmbeddedLog>,
    worker: Worker,
    streams: Streams,
    /// The backup jobs. `None` with an external Kafka cluster.
    backups: Option<Arc<BackupJobs>>,
    client: OwnClient,
    audits: Audits,
    gate: Arc<Gate>,
    http_address: SocketAddr,
    http: JoinHandle<()>,
    stop_http: watch::Sender<bool>,
}

impl Server {
    async fn start(
        settings: &Settings,
        registry: &Registry,
        log_levels: Arc<LogLevels>,
        files: OpenFiles,
        runs_file: bool,
    ) -> Result<Self, CommandError> {
        let metrics = gauges::record()
            .map_err(|error| CommandError::new(Exit::Failed, "METRICS", error.to_string()))?;
        let users = settings.users()?;
        let http_security = settings.http_security.open(&users)?;
        let listener = listen_http(settings.http_listen).await?;
        let http_address = listener.local_addr()?;
        // Start HTTP first, so that requests during startup receive a progress report.
        let gate = Arc::new(Gate::new());
        let allowed = settings.allowed.clone();
        let console = console(settings, registry);
        let router =
            http::router(Arc::clone(&gate), metrics, allowed, http_security.access(), console);
        let (stop_http, stopping) = watch::channel(false);
        let connections = files.connections(
            "http.max_connections",
            settings.http_max_connections,
            HTTP_OPEN_FILES_DIVISOR,
        );
        let listening =
            listener::serve(listener, http_security.tls(), router.clone(), connections, stopping);
        let http = tokio::spawn(listening);
        tokio::spawn(http_security.clone().follow());

        let (embedded, bootstrap) = match &settings.kafka_cluster {
            Some(cluster) => {
                gate.readiness.wait_for(format!("connecting to {cluster}"));
                watched(&gate, external_kafka::reach(cluster, &gate.readiness)).await?;
                (None, cluster.clone())
            }
            None => {
                let embedded = EmbeddedLog::start(settings, files, &gate, &users).await?;
                let bootstrap = embedded.bootstrap();
                (Some(embedded), bootstrap)
            }
        };
        gate.readiness.enter(Phase::Worker);
        let streams_config = watched(&gate, streams_config(settings, &bootstrap)).await?;
        let connectors = registry.connectors(settings, &bootstrap);
        let registry = &registry.sharing(&connectors);
        let mut config = worker_config(settings, &registry.kinds, &bootstrap, http_address);
        config.loggers = log_levels;
        if let Some(embedded) = &embedded {
            let topics = [config.configs_topic.clone(), streams_config.state_topic.clone()];
            config.erase_deleted = Some(embedded.erase_deleted(topics).await?);
        }
        let worker = start_worker(settings, config, connectors, runs_file);
        let worker = watched(&gate, worker).await?;
        gate.measure_tasks(worker.clone());
        document_files::spawn_removal(&plugins::host(settings, &bootstrap), worker.clone());
        gate.readiness.enter(Phase::Streams);
        let streams =
            watched(&gate, start_streams(settings, streams_config, worker.clone())).await?;
        let log = embedded.as_ref().map(|embedded| embedded.log.clone());
        if let Some(log) = &log {
            tokio::spawn(full_log::follow(log.clone(), worker.clone()));
        }

        let reported_log = embedded.as_ref().map(|own| {
            highwater_reports::EmbeddedLog::new(own.log.clone(), own.coordinator.clone())
        });
        let (reports, conditions) = highwater_reports::router(
            &worker,
            &streams,
            reported_log.as_ref(),
            &bootstrap,
            &registry.kinds,
        );
        gate.measure_pipelines(conditions.clone());

        let operations_on =
            |api| Operations::new(settings, http_address, api, registry, &worker, &bootstrap);
        let operations = Arc::new(operations_on(router));
        let kafka = embedded.as_ref().map(|embedded| ("--kafka-listen", embedded.address()));
        let listeners = kafka.into_iter().chain([("--http-listen", http_address)]).collect();
        let doctor = Doctor {
            run_lock: Mutex::default(),
            http: http_security,
            log: checked_log(settings, embedded.as_ref(), &bootstrap),
            worker: worker.clone(),
            streams: streams.clone(),
            kinds: registry.kinds.clone(),
            conditions,
            listeners,
        };

        let backups = embedded.as_ref().map(|embedded| embedded.backups(settings));
        let server_routes = backups.as_ref().map_or_else(axum::Router::new, BackupJobs::router);
        let server_routes =
            server_routes.merge(doctor.router()).merge(kafka_route(settings, embedded.as_ref()));
        let server_routes = server_routes.merge(operations.router());
        let connect = worker.router().layer(axum::middleware::map_request(with_requester));
        let connect = connect.layer(axum::Extension(AllRoutes));
        // The audits call these routes directly, without the access check of the HTTP listener.
        let unguarded = reports.merge(connect);
        let audits = Audits::start(operations_on(unguarded.clone()), &bootstrap)?;
        operations::resolve_pipeline_grants(&users.access(), &operations, streams.clone());
        gate.open(server_routes.merge(operations.guard_streams(streams.router())).merge(unguarded));
        let client = OwnClient::new(operations, &users.access());
        Ok(Self {
            embedded,
            worker,
            streams,
            backups,
            client,
            audits,
            gate,
            http_address,
            http,
            stop_http,
        })
    }

    fn banner_info(&self, settings: &Settings) -> BannerInfo {
        let log = match &self.embedded {
            Some(embedded) => LogLocation::Embedded {
                data_dir: settings.data_dir.clone(),
                kafka: embedded.address(),
                found: banner::describe_opening(embedded.log.opening()),
            },
            None => LogLocation::Cluster(
                settings.kafka_cluster.as_ref().map_or_else(String::new, cluster::described),
            ),
        };
        BannerInfo {
            log,
            http: settings.reached_at(self.http_address),
            secure: settings.http_security.is_secure(),
            login: settings.http_security.requires_login(),
            console: settings.http_security.has_console,
        }
    }

    async fn stop(self, within: Duration) -> Result<(), CommandError> {
        self.gate.readiness.enter(Phase::Stopping);
        let mut stopping = Stopping::within(within);
        if let Some(backups) = &self.backups {
            backups.stop().await;
        }
        stopping.part("the audits", self.audits.stop()).await;
        stopping.part("the stream connections", self.streams.shutdown()).await;
        stopping.part("the connectors", self.worker.shutdown()).await;
        let _ = self.stop_http.send(true);
        stopping.part("the HTTP connections", end_http(self.http)).await;
        let closed = match self.embedded {
            Some(embedded) => embedded.stop(&mut stopping).await,
            None => Ok(()),
        };
        closed.and(stopping.done())
    }
}

fn console(settings: &Settings, registry: &Registry) -> Option<ConsoleSetup> {
    let security = &settings.http_security;
    security
        .has_console
        .then(|| ConsoleSetup { kinds: registry.kinds.clone(), is_secure: security.is_secure() })
}

/// Returns the route that tells commands the Kafka bootstrap address.
fn kafka_route(settings: &Settings, embedded: Option<&EmbeddedLog>) -> axum::Router {
    let advertised =
        settings.kafka_advertise.as_ref().map(|(host, port)| match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        });
    let cluster = settings.kafka_cluster.as_ref().map(ToString::to_string);
    let bootstrap = cluster.or(advertised).or(embedded.map(|log| log.address().to_string()));
    let answer = axum::Json(KafkaAddress { bootstrap });
    axum::Router::new().route("/highwater/v1/kafka", axum::routing::get(async move || answer))
}

async fn end_http(mut http: JoinHandle<()>) {
    if tokio::time::timeout(HTTP_SHUTDOWN_TIMEOUT, &mut http).await.is_err() {
        tracing::warn!("closing HTTP connections that did not finish before the timeout");
        http.abort();
    }
}

async fn listen_http(address: SocketAddr) -> Result<TcpListener, CommandError> {
    TcpListener::bind(address).await.map_err(|error| {
        CommandError::not_started(HTTP_ADDRESS, format!("--http-listen {address}: {error}")).remedy(
            "stop the process that uses the address, or choose another address with --http-listen",
        )
    })
}

async fn start_worker(
    settings: &Settings,
    config: highwater_worker::WorkerConfig,
    connectors: Vec<highwater_worker::Plugin>,
    runs_file: bool,
) -> Result<Worker, CommandError> {
    if settings.kafka_cluster.is_some() {
        settings.sharing.check_files()?;
    }

    // No task may start before the pipeline files' exclusions have been checked against it.
    let holds = if runs_file || config.connectors_dir.is_some() {
        TaskHolds::All
    } else {
        TaskHolds::Only(BTreeMap::new())
    };
    let started = start_held(config, connectors, features::missing_features(), holds).await;
    started.map_err(|error| match &error {
        WorkerError::Log { source, .. } => auth_failure(source)
            .unwrap_or_else(|| CommandError::new(Exit::Failed, "WORKER_START", error.to_string())),
        WorkerError::GroupTaken { group, .. } => group_taken(group, &error),
    })
}

/// Returns the startup error for a worker group ID that Kafka Connect workers already use. Sharing
/// the group would make both products run the same connectors.
fn group_taken(group: &str, error: &WorkerError) -> CommandError {
    CommandError::new(Exit::Refused, "WORKER_GROUP_TAKEN", error.to_string())
        .kept("everything: no connector was started and none was changed")
        .remedy(format!(
            "stop all Kafka Connect workers whose group.id is {group} and start the server again, or set \
             another worker.group_id with its own three storage topics"
        ))
}

/// Converts a Kafka authentication or authorization failure into an error with its own code.
/// Returns `None` for other errors.
fn auth_failure(error: &KafkaError) -> Option<CommandError> {
    let denied = matches!(error, KafkaError::Authentication { .. }) || cluster::is_denied(error);
    denied.then(|| cluster::failure(error))
}

/// Returns the default configuration of the streams, with this installation's topic.
async fn streams_config(
    settings: &Settings,
    bootstrap: &Bootstrap,
) -> Result<StreamsConfig, CommandError> {
    let mut config = StreamsConfig::new(bootstrap);
    if settings.kafka_cluster.is_some() {
        let [configs_topic, ..] = settings.sharing.topics();
        let chosen = streams_topic::choose(bootstrap, configs_topic).await;
        config.state_topic = chosen.map_err(|error| {
            auth_failure(&error).unwrap_or_else(|| {
                CommandError::new(Exit::Failed, "STREAMS_START", error.to_string())
            })
        })?;
    }
    Ok(config)
}

async fn start_streams(
    settings: &Settings,
    mut config: StreamsConfig,
    worker: Worker,
) -> Result<Streams, CommandError> {
    let sources = worker.clone();
    config.old_values_of = Arc::new(move |topic| {
        let sources = sources.clone();
        Box::pin(async move { sources.old_values(&topic).await })
    });
    config.limits.sessions = OpenFiles::granted().connections(
        "streams.max_connections",
        settings.stream_max_connections,
        STREAM_OPEN_FILES_DIVISOR,
    );
    config.limits.linger = settings.stream_linger;
    config.limits.lookup_slack = settings.stream_lookup_slack;
    let sources = worker.clone();
    config.modes_of = Arc::new(move |topic| sources.value_modes(topic));
    config.baselines = Some(worker.baselines());
    let sources = worker.clone();
    config.writer_of = Arc::new(move |topic| sources.writer_of(topic));
    config.is_shared = settings.kafka_cluster.is_some();
    config.has_tls = settings.http_security.is_secure();
    let streams = Streams::start(config)
        .await
        .map_err(|error| CommandError::new(Exit::Failed, "STREAMS_START", error.to_string()))?;

    let sources = worker.clone();
    streams.set_filtered_baselines(move |shape| sources.filtered_baselines(shape));

    // A value that resolves to itself is not a reference, and is rejected.
    let secrets = worker.clone();
    streams.set_secret_lookup(move |reference| {
        match secrets.resolve_references(&[("maskKey".to_owned(), reference.to_owned())].into()) {
            Ok(resolved) if resolved.settings.values().all(|value| value != reference) => {
                Ok(resolved.settings.values().cloned().collect())
            }
            Ok(_) => Err("is not a reference to a variable or a file".to_owned()),
            Err(problems) => Err(problems.into_iter().map(|problem| problem.message).collect()),
        }
    });

    let all_streams = streams.clone();
    // A stream whose topic is unknown may read any topic.
    worker.set_stream_check(move |topic| {
        all_streams
            .statuses()
            .iter()
            .any(|stream| stream.topic.as_ref().is_none_or(|own| own == topic))
    });
    Ok(streams)
}

/// Passes the authenticated user's name to the worker, which records it in the history of offset
/// moves.
async fn with_requester(mut request: axum::extract::Request) -> axum::extract::Request {
    let user = match request.extensions().get::<Session>().map(Session::principal) {
        Some(Principal::User(name)) => Some(name.to_string()),
        _ => None,
    };
    request.extensions_mut().insert(highwater_worker::Requester(user));
    request
}
