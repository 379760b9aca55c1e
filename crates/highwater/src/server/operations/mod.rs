//! The REST routes of the operations on pipelines. `caller` gives an operation the rights of the
//! request's sender, and `platform` and `sink_view` the state that no route exposes. `folder` applies the followed
//! pipeline files, `holds` enforces their exclusions, `grants` finds the parts that a grant covers,
//! `audit` runs in the background, and the other modules are the routes.

pub(super) mod audit;
mod caller;
mod cutovers;
mod folder;
mod grants;
mod holds;
mod lifecycle;
mod log_inspector;
mod pipelines;
mod platform;
mod sink_view;
mod verify;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use highwater_access::Access;
use highwater_api::lifecycle::FileRequest;
use highwater_http_sink::AllowedUrls;
use highwater_kafka_client::Bootstrap;
use highwater_pipeline::pipelines_of_file;
use highwater_pipeline_traits::error::{CommandError, Exit, not_done};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::Kinds;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::Server;
use highwater_worker::Worker;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot, watch};

use self::caller::{Caller, LocalApi};
use self::holds::{ExclusionGuard, HeldParts};
use super::Registry;
use crate::settings::Settings;

pub(super) use folder::add_file_problems;
pub(super) use grants::resolve_pipeline_grants;
pub(crate) use lifecycle::TIME_LIMIT;

const MAX_RUNNING: usize = 8;
const MAX_READING: usize = 8;
const MAX_APPLYING: usize = 128;
/// The stack size of an operation's thread. It equals that of the main thread, on which the commands run the
/// same operations.
const STACK_BYTES: usize = 8 << 20;

const BUSY: &str = "HTTP_BUSY";

/// The operations that share a limit.
#[derive(Clone, Copy)]
enum Pool {
    Checks,
    /// Files that are being applied. They can wait long, and must not keep a deletion from running.
    Files,
    /// Requests for a status. They are brief, so they wait for their turn instead of failing.
    Reads,
}

/// The parts of the server that operations use.
pub(super) struct Operations {
    /// All routes, with the access checks in front of them.
    api: Router,
    /// The address at which clients reach the server, for suggested commands.
    url: String,
    kinds: Kinds,
    host: Host,
    allowed_urls: AllowedUrls,
    worker: Worker,
    is_on_kafka: bool,
    running: Arc<Semaphore>,
    applying: Arc<Semaphore>,
    reading: Arc<Semaphore>,
    /// `None` until the server has read its pipeline files.
    held: watch::Sender<Option<HeldParts>>,
}

impl Operations {
    pub(super) fn new(
        settings: &Settings,
        address: SocketAddr,
        api: Router,
        registry: &Registry,
        worker: &Worker,
        log: &Bootstrap,
    ) -> Self {
        let scheme = if settings.http_security.is_secure() { "https" } else { "http" };
        Self {
            api,
            url: format!("{scheme}://{}", settings.reached_at(address)),
            kinds: registry.kinds.clone(),
            host: super::plugins::host(settings, log),
            allowed_urls: settings.allowed_urls.clone(),
            worker: worker.clone(),
            is_on_kafka: settings.kafka_cluster.is_some(),
            running: Arc::new(Semaphore::new(MAX_RUNNING)),
            applying: Arc::new(Semaphore::new(MAX_APPLYING)),
            reading: Arc::new(Semaphore::new(MAX_READING)),
            held: watch::Sender::new(None),
        }
    }

    pub(super) fn router(self: &Arc<Self>) -> Router {
        // One server makes all changes to whole pipelines, so that two cannot interleave.
        let changes =
            lifecycle::routes().merge(cutovers::routes()).merge(pipelines::creation_route());
        let lifecycle = self.worker.forward_to_leader(changes);
        pipelines::routes().merge(lifecycle).merge(verify::routes()).with_state(Arc::clone(self))
    }

    /// Makes the streams' routes respect the holds.
    pub(super) fn guard_streams(self: &Arc<Self>, streams: Router) -> Router {
        streams.route_layer(axum::middleware::from_fn_with_state(
            Arc::clone(self),
            holds::admit_client,
        ))
    }

    /// Runs an operation on a thread of its own, because it may block on files or hash many rows.
    /// It continues if the future is dropped, so that a closed connection does not interrupt a change.
    async fn run<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce() -> T + Send + 'static,
    ) -> Result<T, CommandError> {
        self.run_in(Pool::Checks, work).await
    }

    async fn run_in<T: Send + 'static>(
        &self,
        pool: Pool,
        work: impl AsyncFnOnce() -> T + Send + 'static,
    ) -> Result<T, CommandError> {
        let busy = |what: String| {
            CommandError::unchanged(Exit::Failed, BUSY, what)
                .remedy("retry when another one has finished")
        };
        let try_acquire = |permits: &Arc<Semaphore>, load: String| {
            let permit = Arc::clone(permits).try_acquire_owned();
            permit.map_err(|_| busy(format!("the server already {load}")))
        };
        let permit = match pool {
            Pool::Checks => {
                try_acquire(&self.running, format!("runs {MAX_RUNNING} checks or comparisons"))?
            }
            Pool::Files => {
                try_acquire(&self.applying, format!("applies {MAX_APPLYING} pipeline files"))?
            }
            Pool::Reads => {
                let permit = Arc::clone(&self.reading).acquire_owned().await;
                permit.map_err(|error| not_done(error.to_string()))?
            }
        };

        let runtime = Handle::current();
        let (sender, receiver) = oneshot::channel();
        let thread =
            std::thread::Builder::new().name("operation".to_owned()).stack_size(STACK_BYTES);
        let spawned = thread.spawn(move || {
            let result = runtime.block_on(work());
            drop(permit);
            // The client may have gone away.
            let _ = sender.send(result);
        });
        spawned.map_err(|error| busy(format!("the server cannot start a thread: {error}")))?;
        receiver.await.map_err(|_| not_done("the operation panicked"))
    }
}

/// The server as its own client, which needs no login.
pub(crate) struct OwnClient(Caller);

impl OwnClient {
    pub(super) fn new(operations: Arc<Operations>, access: &Arc<Access>) -> Self {
        Self(Caller::own(operations, access))
    }

    /// Returns the REST API with all rights.
    pub(crate) fn api<'a>(&'a self, operator: &'a dyn Operator) -> impl Server + 'a {
        LocalApi { caller: &self.0, operator }
    }

    /// Lets the tasks and streams start, except those that would send a column that a pipeline file excludes.
    pub(super) async fn release<'a>(
        &'a self,
        file: Option<&'a FileRequest>,
    ) -> Result<ExclusionGuard<'a>, CommandError> {
        Box::pin(ExclusionGuard::start(&self.0, file)).await
    }

    /// Returns the stored pipeline that belongs to a file.
    pub(crate) fn pipeline_of(&self, path: &str) -> Option<String> {
        pipelines_of_file(&self.0.operations.worker.pipeline_records(), path).pop()
    }

    /// Applies the followed folder's pipeline files and runs recoveries, until the future is dropped.
    pub(super) async fn supervise(&self) -> ! {
        tokio::join!(folder::follow(&self.0), lifecycle::supervise_recoveries(&self.0)).1
    }
}
