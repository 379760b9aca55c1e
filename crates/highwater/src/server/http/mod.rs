//! The HTTP listener for REST, streams, health and metrics, and the checks before every handler.
//! Uses `console`, `security`, `readiness` and `telemetry`.

mod body;
mod browsers;
pub(crate) mod listener;
mod lists;
pub(super) mod row_data;
mod stall;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use highwater_api::health::Liveness;
use highwater_console::{Authenticate, Console, redirect_browsers};
use highwater_pipeline_traits::kind::Kinds;
use highwater_reports::PipelineConditions;
use highwater_reports::response::http_error;
use highwater_storage::Log;
use highwater_streams::CloseOnRefusal;
use highwater_worker::Worker;
use metrics_exporter_prometheus::PrometheusHandle;
use parking_lot::Mutex;
use tower_service::Service;

use super::readiness::{Phase, Readiness};
use super::telemetry::conditions::ConditionGauge;
use super::telemetry::gauges::{self, LogGauges};
use crate::output;
use crate::security::origin_check::{self, Allowed};
use crate::security::{AccessRequest, HttpAccess, Refusal};
use body::{BodyBudget, BufferedBody};
use browsers::BrowserParameters;

/// Holds back requests to the components' HTTP routes until the server has started. During startup,
/// it rejects them with a response that reports the progress.
pub(crate) struct Gate {
    pub(crate) readiness: Readiness,
    component_routes: OnceLock<Router>,
    /// The log's gauges, set once the log is open.
    log: OnceLock<LogGauges>,
    /// The worker, set once it runs. Supplies the task metrics.
    worker: OnceLock<Worker>,
    conditions: OnceLock<ConditionGauge>,
}

impl Gate {
    /// Creates a gate that rejects requests until `open` is called.
    pub(crate) fn new() -> Self {
        Self {
            readiness: Readiness::new(),
            component_routes: OnceLock::new(),
            log: OnceLock::new(),
            worker: OnceLock::new(),
            conditions: OnceLock::new(),
        }
    }

    /// Installs the components' routes and marks the server ready. Call it once all components run.
    pub(crate) fn open(&self, component_routes: Router) {
        if self.component_routes.set(component_routes).is_ok() {
            self.readiness.enter(Phase::Ready);
        }
    }

    /// Adds the log and its volume to the metrics.
    pub(crate) fn measure(&self, log: Log, data_dir: PathBuf) {
        // The log is opened only once, so this cannot fail.
        let _ = self.log.set(LogGauges::new(log, data_dir));
    }

    /// Adds the worker's tasks to the metrics.
    pub(crate) fn measure_tasks(&self, worker: Worker) {
        // The worker is started only once, so this cannot fail.
        let _ = self.worker.set(worker);
    }

    /// Adds the pipelines' conditions to the metrics.
    pub(crate) fn measure_pipelines(&self, conditions: PipelineConditions) {
        self.conditions.get_or_init(|| ConditionGauge::new(conditions));
    }

    async fn metrics(&self, recorded: &PrometheusHandle) -> String {
        if let Some(conditions) = self.conditions.get() {
            conditions.sample().await;
        }
        gauges::sample_process();
        if let Some(log) = self.log.get() {
            log.sample();
        }
        let tasks = self.worker.get().map(Worker::metrics);
        gauges::text(recorded) + &tasks.unwrap_or_default()
    }

    /// Passes a request to the components' routes, or rejects it if the server is still starting.
    async fn dispatch(&self, request: Request<Body>) -> Response {
        match self.component_routes.get().cloned() {
            Some(mut component_routes) => {
                let answered: Result<Response, !> = component_routes.call(request).await;
                answered.unwrap_or_else(|never| match never {})
            }
            None => self.readiness.refusal(),
        }
    }
}

/// Interval at which a slow startup prints its progress.
const STARTUP_REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Awaits a startup step, and prints the progress periodically.
pub(crate) async fn watched<T>(gate: &Gate, step: impl Future<Output = T>) -> T {
    let mut step = std::pin::pin!(step);
    loop {
        match tokio::time::timeout(STARTUP_REPORT_INTERVAL, &mut step).await {
            Ok(done) => return done,
            Err(_) => output::note(&gate.readiness.what()),
        }
    }
}

/// Builds the complete router: the health, metrics and ticket routes, the console, and the gated
/// routes of the components. All pass the same request checks.
pub(crate) fn router(
    gate: Arc<Gate>,
    metrics: PrometheusHandle,
    allowed: Allowed,
    access: HttpAccess,
    console: Option<ConsoleSetup>,
) -> Router {
    let readiness = gate.readiness.clone();
    let measured = Arc::clone(&gate);
    let ticket = post(browsers::issue_ticket).with_state(Arc::clone(&access.tickets));
    let access = Arc::new(access);
    let guard = RequestGuard {
        allowed,
        access: Arc::clone(&access),
        bodies: BodyBudget::new(),
        logged: Mutex::default(),
    };
    let guard = middleware::from_fn_with_state(Arc::new(guard), guarded);
    let api = Router::new()
        .route("/metrics", get(async move || measured.metrics(&metrics).await))
        .route("/highwater/v1/ticket", ticket)
        .route("/highwater/v1/health/live", get(live))
        .route("/highwater/v1/health/ready", get(move || std::future::ready(readiness.answer())))
        .fallback(async move |request: Request<Body>| gate.dispatch(request).await)
        .layer(guard.clone());
    let Some(ConsoleSetup { kinds, is_secure }) = console else { return api };
    let authenticate: Authenticate = Box::new(move |request| {
        let access = Arc::clone(&access);
        let access_request = AccessRequest::of(request);
        Box::pin(async move {
            access.authenticate(&access_request).await.map_err(|denial| denial.what())
        })
    });
    let Some(console) = Console::new(api.clone(), authenticate, &kinds, is_secure) else {
        return api;
    };
    console.router().route_layer(guard).merge(api).layer(middleware::from_fn(redirect_browsers))
}

/// The destinations and the TLS flag that the web console needs.
pub(crate) struct ConsoleSetup {
    pub(crate) kinds: Kinds,
    pub(crate) is_secure: bool,
}

/// Answers the liveness probe, regardless of the components' state.
async fn live() -> impl IntoResponse {
    Json(Liveness { live: true, version: env!("CARGO_PKG_VERSION").to_owned() })
}

/// The state of the checks that run before every handler: origin, access and body limits.
struct RequestGuard {
    allowed: Allowed,
    access: Arc<HttpAccess>,
    bodies: BodyBudget,
    /// The time at which a rejected request was last logged, by error code.
    logged: Mutex<HashMap<&'static str, Instant>>,
}

async fn guarded(
    State(guard): State<Arc<RequestGuard>>,
    request: Request<Body>,
    next: Next,
) -> Response {
    let method = gauges::method(request.method());
    let response = guard.answer(request, next).await;
    gauges::http(method, response.status());
    response
}

impl RequestGuard {
    async fn answer(&self, mut request: Request<Body>, next: Next) -> Response {
        let mut access_request = AccessRequest::of(&request);
        let opens_stream = access_request.stream().is_some();
        if let Err(refusal) = origin_check::check(&request, opens_stream, &self.allowed) {
            self.log_refusal(refusal, &request);
            return refused(refusal);
        }

        let mut closer = None;
        if opens_stream {
            let parameters = BrowserParameters::take(&mut request);
            access_request.ticket = parameters.ticket;
            closer = parameters.close_on_refusal.then(|| CloseOnRefusal::new(&request)).flatten();
        }

        let response =
            self.admit(access_request, request, next).await.unwrap_or_else(|refusal| refusal);
        match closer {
            Some(closer) => closer.deliver(response).await,
            None => response,
        }
    }

    /// Logs a rejected request. Each kind of rejection is logged at most once a second, so that a
    /// client cannot flood the log.
    fn log_refusal(&self, refusal: Refusal, request: &Request<Body>) {
        let mut logged = self.logged.lock();
        let now = Instant::now();
        if logged.get(refusal.code()).is_none_or(|at| now - *at >= Duration::from_secs(1)) {
            logged.insert(refusal.code(), now);
            let [host, origin] = ["host", "origin"].map(|name| request.headers().get(name));
            let code = refusal.code();
            let path = request.uri().path();
            tracing::warn!(code, path, ?host, ?origin, "request rejected");
        }
    }

    async fn admit(
        &self,
        access_request: AccessRequest,
        request: Request<Body>,
        next: Next,
    ) -> Result<Response, Response> {
        let admitted = self.access.admit(access_request).await;
        let (mut head, body) = request.into_parts();
        if let Some(admitted) = admitted.map_err(IntoResponse::into_response)? {
            head.extensions.insert(admitted.session);
            admitted.caller.and_then(|caller| head.extensions.insert(caller));
        }

        // Hold the body's share of the memory budget until the response is ready.
        let BufferedBody { bytes, share: _share } =
            self.bodies.gather(body).await.map_err(refused)?;
        let session = head.extensions.get::<highwater_access::Session>().cloned();
        let listing = crate::security::Listing::of(&head.method, head.uri.path());
        let mut response = next.run(Request::from_parts(head, bytes.into())).await;
        if let Some((listing, session)) = listing.zip(session.as_ref()) {
            response = lists::filter_response(response, &listing, session).await;
        }
        Ok(row_data::filter_response(response, session.as_ref()).await)
    }
}

fn refused(refusal: Refusal) -> Response {
    http_error(refusal.status(), refusal.code(), refusal.what(), refusal.remedy())
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    fn open() -> HttpAccess {
        HttpAccess::new(Arc::new(highwater_access::Access::open()), Default::default(), Vec::new())
    }

    async fn ask(router: &Router, path: &str) -> (StatusCode, String) {
        let request = Request::get(path).header("host", "localhost").body(Body::empty()).unwrap();
        let Ok(response) = router.clone().call(request).await;
        let status = response.status();
        let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn starting_server_reports_its_progress() {
        let gate = Arc::new(Gate::new());
        let metrics = PrometheusBuilder::new().build_recorder().handle();
        let router = router(Arc::clone(&gate), metrics, Allowed::default(), open(), None);
        for path in ["/connectors", "/health", "/highwater/v1/health/ready"] {
            let (status, body) = ask(&router, path).await;
            assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
            assert!(body.contains("SERVER_STARTING") && body.contains("reading the data folder"));
        }
        assert_eq!(ask(&router, "/highwater/v1/health/live").await.0, StatusCode::OK);
        assert_eq!(ask(&router, "/metrics").await.0, StatusCode::OK);

        gate.open(Router::new().route("/connectors", get(async || "[]")));
        assert_eq!(ask(&router, "/connectors").await, (StatusCode::OK, "[]".to_owned()));
        assert_eq!(ask(&router, "/highwater/v1/health/ready").await.0, StatusCode::OK);
    }
}
