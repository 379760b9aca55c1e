//! The context of one web console request: its user, its form or query fields, and helpers that
//! call the REST API and build the response.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::{Body, to_bytes};
use axum::extract::{FromRequest, FromRequestParts as _, RawPathParams, Request};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use highwater_access::{Principal, Session};
use highwater_connector::remedy::Advice;
use highwater_pipeline::guided::{Action, Outcome, PipelineRequest};
use highwater_pipeline_traits::PluginKey;
use highwater_pipeline_traits::error::NOT_DONE;
use highwater_pipeline_traits::server::decode;
use highwater_pipeline_traits::text::segment;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tower_service::Service as _;

use super::{Console, login, render};

const FORM_EXPIRED: &str = "CONSOLE_FORM_EXPIRED";

/// Maximum wait for a report in a page. The browser gives up on the whole page after ten seconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(8);

/// A page, or the reason why it cannot be shown.
pub(super) type Page = Result<Response, Failure>;

/// The error of a REST call that a console page made. Converting it into a response renders the
/// error page.
pub(super) struct Failure {
    pub(super) status: StatusCode,
    /// The error as JSON: its code, its message, what data is safe, and the remedy (rule U3).
    pub(super) error: Value,
    frame: Arc<Value>,
}

impl Failure {
    pub(super) fn code(&self) -> Option<&str> {
        self.error["code"].as_str()
    }

    /// Replaces the advice that the REST API gives its clients.
    pub(super) fn set_remedy(&mut self, remedy: &str) {
        self.error = Advice::from(remedy).set_in(self.error.take());
    }

    /// Returns the data of a section that shows this error instead of its content.
    pub(super) fn into_part(self) -> Value {
        json!({ "failure": self.error })
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let data = json!({ "error": self.error, "status": self.status.as_u16() });
        render::page(self.status, "error.html", &self.frame, &data)
    }
}

/// An authenticated request to the web console. A POST request has also passed the CSRF check.
pub(super) struct Visit {
    pub(super) console: Arc<Console>,
    /// The logged-in user, with their permissions.
    pub(super) pass: Session,
    pub(super) cookie: login::Cookie,
    /// Identifies the user and the login, to which form tokens and drafts belong. It is secret.
    pub(super) owner: String,
    /// The parameters in the path.
    params: Map<String, Value>,
    /// The query of a GET, or the form of a POST.
    pub(super) fields: Map<String, Value>,
    /// Whether this request is an automatic refresh of a page that is already open.
    pub(super) is_refresh: bool,
    /// The data of the layout that all pages share.
    frame: Arc<Value>,
}

/// Parses the query string of a GET request, or the form body of a POST request. The HTTP listener
/// has already limited their size.
pub(super) async fn fields(request: Request) -> Map<String, Value> {
    let encoded = match request.method().is_safe() {
        true => request.uri().query().unwrap_or_default().to_owned().into(),
        false => to_bytes(request.into_body(), usize::MAX).await.unwrap_or_default(),
    };
    form_urlencoded::parse(&encoded).map(|(key, value)| (key.into(), value.into())).collect()
}

/// Returns the form or query field `name`, or an empty string if it is missing.
pub(super) fn text<'a>(fields: &'a Map<String, Value>, name: &str) -> &'a str {
    fields.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the columns that are typed below a list of tables. Each ends in `?`, which marks a column
/// that need not exist yet.
pub(super) fn future_columns(fields: &Map<String, Value>) -> Vec<String> {
    let names = text(fields, "future_columns").split(',').map(|it| it.trim().trim_end_matches('?'));
    names.filter(|name| !name.is_empty()).map(|name| format!("{name}?")).collect()
}

impl FromRequest<Arc<Console>> for Visit {
    type Rejection = Response;

    async fn from_request(request: Request, console: &Arc<Console>) -> Result<Self, Response> {
        let authentication = (console.authenticate)(&request);
        let cookie = login::Cookie::of(request.headers());
        let (mut head, body) = request.into_parts();
        let is_safe = head.method.is_safe();
        let url = if is_safe { head.uri.path_and_query().map(ToString::to_string) } else { None };

        let session = console.sessions.find(&cookie.secret, Instant::now());
        let has_session = session.is_some();
        let pass = match session {
            Some(pass) => pass,
            None => {
                let pass = authentication.await;
                pass.map_err(|_| login::required(url.as_deref(), head.uri.path()))?
            }
        };

        let params = RawPathParams::from_request_parts(&mut head, &()).await;
        let params = params.iter().flatten().map(|(key, value)| (key.to_owned(), value.into()));
        let params = params.collect();

        let owner = format!("{} {}", pass.principal(), cookie.secret);
        let frame = Arc::new(json!({
            "url": url,
            "section": head.uri.path().split('/').nth(2),
            "user": if let Principal::User(name) = pass.principal() { Some(&**name) } else { None },
            "has_session": has_session,
            "csrf": console.sessions.form_token(&owner),
            "host": head.headers.get(header::HOST).and_then(|host| host.to_str().ok()),
            "secure": console.is_secure,
        }));

        let is_refresh = head.headers.contains_key("highwater-refresh");
        let fields = fields(Request::from_parts(head, body)).await;
        let console = Arc::clone(console);
        let visit = Self { console, pass, cookie, owner, params, fields, is_refresh, frame };
        if is_safe || visit.console.sessions.accepts_form(&visit.owner, visit.field("csrf")) {
            return Ok(visit);
        }

        tracing::warn!(code = FORM_EXPIRED, who = %visit.pass.principal(), "request rejected");
        let what =
            "the form is from another site, an earlier login or an earlier start of the server";
        let remedy = "go back, reload the page, and submit the form again";
        Err(visit.fail(StatusCode::FORBIDDEN, FORM_EXPIRED, what, remedy).into_response())
    }
}

impl Visit {
    /// Returns a parameter of the URL path, or an empty string if it is missing.
    pub(super) fn param(&self, name: &str) -> &str {
        text(&self.params, name)
    }

    /// Returns the form or query field `name`, or an empty string if it is missing.
    pub(super) fn field(&self, name: &str) -> &str {
        text(&self.fields, name)
    }

    /// Returns the server's base URL as the user's browser sees it, such as
    /// `https://example.com:8083`.
    pub(super) fn origin(&self) -> String {
        let scheme = if self.console.is_secure { "https" } else { "http" };
        format!("{scheme}://{}", self.frame["host"].as_str().unwrap_or_default())
    }

    /// Calls a REST endpoint in-process, with the permissions of the logged-in console user.
    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, Failure> {
        self.read_json(self.send(method, path, body).await?).await
    }

    /// Performs an operation on a new pipeline. It passes through its route, whose access check applies.
    pub(super) async fn perform(
        &self,
        action: Action,
        request: &PipelineRequest,
    ) -> Result<Arc<Outcome>, Failure> {
        let mut response = self.send(Method::POST, action.path(), Some(json!(request))).await?;
        // The handler attaches its outcome to the response. Without one, the leader has answered in its
        // place, or the request was rejected on its way.
        if let Some(outcome) = response.extensions_mut().remove() {
            return Ok(outcome);
        }
        match self.read_json(response).await {
            Ok(answer) => Outcome::of_json(&answer).map(Arc::new).ok_or_else(|| self.not_found()),
            Err(failure) => Outcome::of_json(&failure.error).map(Arc::new).ok_or(failure),
        }
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Response, Failure> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, "localhost")
            .header(header::CONTENT_TYPE, "application/json")
            .extension(self.pass.clone())
            .body(body.map_or_else(Body::empty, |body| body.to_string().into()));
        let Ok(response) =
            self.console.api.clone().call(request.map_err(|_| self.not_found())?).await;
        Ok(response)
    }

    async fn read_json(&self, response: Response) -> Result<Value, Failure> {
        let status = response.status();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap_or_default();
        let answer = serde_json::from_slice(&body).unwrap_or(Value::Null);
        match status.is_success() {
            true => Ok(answer),
            false => Err(Failure { status, error: answer, frame: Arc::clone(&self.frame) }),
        }
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.call(Method::GET, path, None).await
    }

    /// Calls a route with GET, and decodes the response.
    pub(super) async fn fetch<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.decode(&self.get(path).await?)
    }

    /// Does what [`Self::fetch`] does for a report that reads the log, and fails in time to show the rest of the page.
    pub(super) async fn fetch_report<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        tokio::time::timeout(REPORT_TIMEOUT, self.fetch(path)).await.unwrap_or_else(|_| {
            let what = format!("the log did not answer within {} s", REPORT_TIMEOUT.as_secs());
            let remedy = "retry; highwater doctor checks the log";
            Err(self.fail(StatusCode::SERVICE_UNAVAILABLE, NOT_DONE, &what, remedy))
        })
    }

    /// Returns the definitions of a connector class's configuration keys.
    pub(super) async fn plugin_keys(&self, class: &str) -> Result<Vec<PluginKey>, Failure> {
        self.fetch(&format!("/connector-plugins/{}/config", segment(class))).await
    }

    /// Calls a route with POST, and decodes the response.
    pub(super) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: impl Serialize,
    ) -> Result<T, Failure> {
        let body = json!(body);
        self.decode(&self.call(Method::POST, path, Some(body)).await?)
    }

    /// Decodes the response of a successful call. The call may have changed something, so the error
    /// does not say what is safe.
    pub(super) fn decode<T: DeserializeOwned>(&self, answer: &Value) -> Result<T, Failure> {
        decode(answer).map_err(|it| Failure {
            status: StatusCode::BAD_GATEWAY,
            error: it.remedy.set_in(json!({ "code": it.code, "what": it.what })),
            frame: Arc::clone(&self.frame),
        })
    }

    /// Sends a GET request for an optional section of a console page. Returns `{"failure": ERROR}`
    /// on an error, so that the rest of the page still renders.
    pub(super) async fn get_part(&self, path: &str) -> Value {
        self.get(path).await.unwrap_or_else(Failure::into_part)
    }

    pub(super) fn page(&self, template: &str, data: &Value) -> Response {
        self.page_with(StatusCode::OK, template, data)
    }

    pub(super) fn page_with(&self, status: StatusCode, template: &str, data: &Value) -> Response {
        render::page(status, template, &self.frame, data)
    }

    /// Returns the error of a request that was rejected before it changed anything.
    pub(super) fn fail(&self, status: StatusCode, code: &str, what: &str, remedy: &str) -> Failure {
        let error =
            json!({ "code": code, "what": what, "kept": "nothing was changed", "do": remedy });
        Failure { status, error, frame: Arc::clone(&self.frame) }
    }

    pub(super) fn not_found(&self) -> Failure {
        let error = json!({ "what": "the console has no page at this address" });
        Failure { status: StatusCode::NOT_FOUND, error, frame: Arc::clone(&self.frame) }
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::extract::Path;
    use axum::routing::get;
    use highwater_access::Access;
    use highwater_pipeline_traits::kind::Kinds;

    use super::*;

    /// Returns a visit whose API answers `/SECONDS` after that time.
    async fn visit_to_slow_server() -> Visit {
        let answer = async |Path(seconds): Path<u64>| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            "true"
        };
        let api = Router::new().route("/{seconds}", get(answer));
        let session = Session::of_everybody(&Arc::new(Access::open())).unwrap();
        let authenticate: crate::Authenticate =
            Box::new(move |_| Box::pin(std::future::ready(Ok(session.clone()))));
        let console = Console::new(api, authenticate, &Kinds::default(), false).unwrap();
        Visit::from_request(Request::default(), &Arc::new(console)).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_report_fails_before_the_browser_gives_up() {
        let visit = visit_to_slow_server().await;
        assert_eq!(visit.fetch_report("/7").await.ok(), Some(true));

        let failure = visit.fetch_report::<bool>("/9").await.unwrap_err();
        assert_eq!(failure.code(), Some(NOT_DONE));
    }
}
