//! Passes an operation's REST calls to the server's own routes, with the rights of a request's sender.

use std::sync::Arc;

use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, header};
use highwater_access::{Access, Principal, Session};
use highwater_pipeline_traits::error::{CommandError, not_done};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::{Server, refusal};
use serde_json::Value;
use tower_service::Service as _;

use super::Operations;

/// The sender of a request that has passed the access check.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) operations: Arc<Operations>,
    pub(super) session: Session,
    /// The request's credentials, which a server needs to forward a request to another one.
    authorization: Option<HeaderValue>,
}

impl Caller {
    /// Returns the server itself, for the files that its operator has given it.
    pub(super) fn own(operations: Arc<Operations>, access: &Arc<Access>) -> Self {
        let session = Session::of_certificate(access, Principal::Server, i64::MAX);
        Self { operations, session, authorization: None }
    }

    /// Returns the server itself, for work that no request has started. It has no credentials, so
    /// it can use only the routes that this server answers without forwarding.
    pub(super) fn server(operations: &Arc<Operations>) -> Option<Self> {
        let session = Session::of_everybody(&Arc::new(Access::trusted()))?;
        Some(Self { operations: Arc::clone(operations), session, authorization: None })
    }
}

impl FromRequestParts<Arc<Operations>> for Caller {
    type Rejection = StatusCode;

    async fn from_request_parts(
        head: &mut Parts,
        operations: &Arc<Operations>,
    ) -> Result<Self, StatusCode> {
        let session = head.extensions.get::<Session>().ok_or(StatusCode::UNAUTHORIZED)?.clone();
        let authorization = head.headers.get(header::AUTHORIZATION).cloned();
        Ok(Self { operations: Arc::clone(operations), session, authorization })
    }
}

/// This server's REST API, as a caller may use it.
pub(super) struct LocalApi<'a> {
    pub(super) caller: &'a Caller,
    pub(super) operator: &'a dyn Operator,
}

#[async_trait(?Send)]
impl Server for LocalApi<'_> {
    fn url(&self) -> &str {
        &self.caller.operations.url
    }

    fn operator(&self) -> &dyn Operator {
        self.operator
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        let Caller { operations, session, authorization } = self.caller;
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, "localhost")
            .header(header::CONTENT_TYPE, "application/json")
            .extension(session.clone())
            .body(body.map_or_else(Body::empty, |body| body.to_string().into()))
            .map_err(|_| CommandError::usage(format!("{path} is not a valid path")))?;
        request
            .headers_mut()
            .extend(authorization.clone().map(|value| (header::AUTHORIZATION, value)));
        // On a task of its own, a change is completed even if the operation times out.
        let response = tokio::spawn(operations.api.clone().call(request)).await;
        let Ok(response) = response.map_err(|error| not_done(error.to_string()))?;
        let status = response.status();
        let bytes = to_bytes(response.into_body(), usize::MAX)
            .await
            .map_err(|error| not_done(error.to_string()))?;
        let answer = serde_json::from_slice(&bytes).unwrap_or(Value::Null);
        match status.is_success() {
            true => Ok(answer),
            false => Err(refusal(status, &answer, &String::from_utf8_lossy(&bytes))),
        }
    }
}
