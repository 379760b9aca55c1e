//! Discovers and calls the coordinator of a group or transactional id. Members and producers use a
//! dedicated connection, because a pending JoinGroup blocks all other requests on its connection.

use std::sync::Arc;
use std::time::Duration;

use highwater_protocol::{ErrorCode, FindCoordinatorRequest, FindCoordinatorResponse, Request};
use tokio::sync::Mutex;

use super::cluster::{Cluster, Failure, address, check};
use super::connection::{CallError, Connection};
use crate::KafkaError;

/// The kind of key in a FindCoordinator request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyType {
    Group = 0,
    Transaction = 1,
}

/// A lazily opened connection to the coordinator of one group or transactional id.
#[derive(Debug)]
pub(crate) struct Coordinator {
    cluster: Arc<Cluster>,
    key_type: KeyType,
    key: String,
    is_pooled: bool,
    /// The connection. Locked during discovery, so that concurrent callers share one lookup.
    link: Mutex<Option<Arc<Connection>>>,
}

impl Coordinator {
    pub(crate) fn new(cluster: Arc<Cluster>, key_type: KeyType, key: &str) -> Self {
        Self { cluster, key_type, key: key.to_owned(), is_pooled: false, link: Mutex::default() }
    }

    /// Returns a group's coordinator for requests that it answers at once. They share the cluster's
    /// connections, because a login for each of them would cost a key derivation. No long poll can
    /// delay them there: the watch on a partition's end has a connection of its own.
    pub(crate) fn pooled(cluster: Arc<Cluster>, group: &str) -> Self {
        Self { is_pooled: true, ..Self::new(cluster, KeyType::Group, group) }
    }

    /// Returns a handle to the same coordinator that uses a separate connection.
    pub(crate) fn with_own_connection(&self) -> Self {
        Self::new(Arc::clone(&self.cluster), self.key_type, &self.key)
    }

    /// Sends a request once. After a lost connection, the next request rediscovers the coordinator.
    pub(crate) async fn ask<R: Request>(&self, request: &R) -> Result<R::Response, Failure> {
        self.ask_within(request, self.cluster.limits.request).await
    }

    /// Sends a request to the coordinator once, with a custom timeout. Used for requests that the
    /// coordinator may delay, such as JoinGroup.
    pub(crate) async fn ask_within<R: Request>(
        &self,
        request: &R,
        time_limit: Duration,
    ) -> Result<R::Response, Failure> {
        let connection = self.connection().await?;
        let answer = connection.call_within(request, time_limit);
        match self.cluster.unless_removed(&connection, answer).await {
            Ok(answer) => Ok(answer),
            Err(error) => {
                if matches!(error, CallError::Lost(_)) {
                    self.forget().await;
                }
                Err(self.cluster.failure(error))
            }
        }
    }

    /// Retries `attempt` under the cluster's retry policy.
    pub(crate) async fn persist<T, F>(&self, attempt: impl FnMut() -> F) -> Result<T, KafkaError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        self.cluster.persist(attempt).await
    }

    /// Checks an error code, and drops the connection if the coordinator has moved.
    pub(crate) async fn check(
        &self,
        code: ErrorCode,
        what: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        if has_coordinator_moved(code) {
            self.forget().await;
        }
        check(code, None, what)
    }

    /// Drops the connection, so the next request rediscovers the coordinator. Responses to
    /// abandoned requests are discarded.
    pub(crate) async fn forget(&self) {
        *self.link.lock().await = None;
    }

    async fn connection(&self) -> Result<Arc<Connection>, Failure> {
        let mut link = self.link.lock().await;
        if let Some(open) = link.as_ref().filter(|open| !open.is_closed()) {
            return Ok(Arc::clone(open));
        }
        *link = None;
        let address = self.find().await?;
        let opened = if self.is_pooled {
            self.cluster.pool.connection(&address).await
        } else {
            let security = &self.cluster.bootstrap().security;
            Connection::open(&address, &self.cluster.limits, security).await.map(Arc::new)
        };
        let opened = opened.map_err(|error| self.cluster.failure(error))?;
        Ok(Arc::clone(link.insert(opened)))
    }

    async fn find(&self) -> Result<String, Failure> {
        let request = FindCoordinatorRequest {
            key: self.key.clone(),
            key_type: self.key_type as i8,
            coordinator_keys: vec![self.key.clone()],
        };
        let answer = self.cluster.ask_any(&request).await?;
        let (code, message, host, port) = split_response(answer);
        check(code, message.as_deref(), || format!("find the coordinator of {}", self.key))?;
        Ok(address(&host, port))
    }
}

/// Returns true if the error code means that the coordinator must be rediscovered.
pub(crate) fn has_coordinator_moved(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE)
}

/// Extracts the error, host and port from a FindCoordinator response. From version 4, they are
/// nested in a list of coordinators.
fn split_response(answer: FindCoordinatorResponse) -> (ErrorCode, Option<String>, String, i32) {
    match answer.coordinators.into_iter().next() {
        Some(coordinator) => {
            (coordinator.error_code, coordinator.error_message, coordinator.host, coordinator.port)
        }
        None => (answer.error_code, answer.error_message, answer.host, answer.port),
    }
}
