//! Finds the snapshots from which a `begin=snapshot` connection starts, before the upgrade.

use std::collections::HashSet;
use std::time::Duration;

use axum::http::StatusCode;
use highwater_cdc::baseline::{Answer, Baselines, Filter, Start};
use highwater_cdc::decode::DedupState;
use highwater_connector::{ConnectorError, Retry};
use tokio::time::{Instant, sleep, timeout};

use crate::api_error::ApiError;
use crate::pipeline::snapshot_start::SnapshotStart;
use crate::pipeline::stream_context::StreamContext;
use crate::position::token::SnapshotsEnd;
use crate::registry::{Notice, Stream};
use crate::service::Service;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum time for one search of the trail. A later request continues the search.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum time for which a connection waits to learn whether its history has hidden values.
const WARNING_TIMEOUT: Duration = Duration::from_secs(5);

/// One connection's access to the snapshots in its trail.
#[derive(Clone, Copy)]
pub(super) struct Snapshots<'a> {
    pub(super) service: &'a Service,
    pub(super) stream: &'a Stream,
    pub(super) context: &'a StreamContext,
    /// Whether the user may cause a read of the source.
    pub(super) may_read: bool,
}

impl Snapshots<'_> {
    fn baselines(&self) -> Result<&dyn Baselines, ApiError> {
        self.service.config.baselines.as_deref().ok_or_else(unsupported)
    }

    /// Waits until the trail has a complete snapshot of every table that the connection receives.
    pub(super) async fn find(&self) -> Result<Start, ApiError> {
        let Self { service, stream, context, may_read } = *self;
        let deadline = Instant::now() + service.config.limits.snapshot_wait;
        let excluded = self.excluded_tables().await?;
        let sight = context.redaction.sight.as_ref();
        let wants = |table: &str| {
            !excluded.contains(table) && sight.is_none_or(|sight| sight.has_some_of(table))
        };
        let filtered = service.filtered_baselines.get().zip(context.filtering_shape());
        let filtered = filtered.map(|(baselines_for, shape)| baselines_for(shape.clone()));
        let baselines = match &filtered {
            Some(filtered) => &**filtered,
            None => self.baselines()?,
        };

        loop {
            let answer = baselines.start(&context.source.topic, &wants, may_read);
            let reason = match search(answer).await? {
                Answer::Ready(start) => {
                    if start.offset >= service.log.start_offset(&context.source).await? {
                        return Ok(start);
                    }
                    "retention has just deleted a snapshot".to_owned()
                }
                Answer::Waiting(reason) => reason,
                Answer::NeedsRead(tables) => return Err(not_granted(&stream.name, &tables)),
                Answer::Unsupported(reason) => return Err(unavailable(&reason, OTHER_BEGIN)),
            };
            if Instant::now() >= deadline || *stream.notice().borrow() != Notice::Open {
                return Err(pending(&reason));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the first offset at which the stream may start a consumer.
    pub(super) async fn floor(&self) -> Result<i64, ApiError> {
        if !self.stream.creation.skips_hidden_history {
            return Ok(0);
        }

        match self.hidden_before().await? {
            i64::MAX => Err(pending("the source has yet to start with its new settings")),
            offset => Ok(offset),
        }
    }

    /// Returns the offset before which the records predate the source's selection.
    async fn hidden_before(&self) -> Result<i64, ApiError> {
        let Ok(baselines) = self.baselines() else { return Ok(0) };
        search(baselines.hidden_before(&self.context.source.topic)).await
    }

    /// Returns true if the records from `offset` on are known to predate the source's selection.
    /// The answer is only a warning, so a failure does not reject the connection.
    pub(super) async fn has_hidden_values(&self, offset: i64) -> bool {
        let hidden = timeout(WARNING_TIMEOUT, self.hidden_before());
        matches!(hidden.await, Ok(Ok(before)) if offset < before)
    }

    /// Returns the tables whose rows the rules exclude. A table without a description is not among
    /// them, because it may be a partition of an included table.
    async fn excluded_tables(&self) -> Result<HashSet<String>, ApiError> {
        let StreamContext { rules, source, .. } = self.context;
        let mut excluded = HashSet::new();
        if rules.is_empty() {
            return Ok(excluded);
        }

        let mut tables = self.service.schemas.tables_of(source).await?.unwrap_or_default();
        tables.retain(|table| !table.description.identity.is_displaced);
        tables.sort_by_key(|table| table.description.version);
        // The versions are in ascending order, so the newest version of a table decides.
        for table in tables {
            let name = &table.description.table;
            if rules.selects_table(name, Some(&table.aliases)) {
                excluded.remove(name);
            } else {
                excluded.insert(name.clone());
            }
        }
        Ok(excluded)
    }

    /// Returns the duplicate-suppression state before `offset`.
    pub(super) async fn dedup_at(&self, offset: i64) -> Result<DedupState, ApiError> {
        let StreamContext { source, topic_id, .. } = self.context;
        let log = self.service.log.as_ref();
        let length = self.service.config.limits.look_back;
        Ok(self.stream.look_back.state_at(log, source, *topic_id, offset, length).await?)
    }

    /// Restores the state of a consumer that continues at the offset `next`.
    pub(super) async fn resume(
        &self,
        until: SnapshotsEnd,
        next: i64,
    ) -> Result<SnapshotStart, ApiError> {
        let filter = if next < until.offset {
            search(self.baselines()?.resume(&self.context.source.topic, until.offset)).await?
        } else {
            Filter::default()
        };
        Ok(SnapshotStart { until, filter })
    }
}

/// Runs a search of the trail with a timeout, and converts its failure into an error for the client.
async fn search<T>(call: impl Future<Output = Result<T, ConnectorError>>) -> Result<T, ApiError> {
    let result = timeout(SEARCH_TIMEOUT, call).await;
    let result = result.map_err(|_| pending("the trail is being searched for snapshots"))?;
    // The source's text can name hosts and rows that the reader may not see.
    result.map_err(|error| {
        tracing::warn!(
            code = error.code,
            cause = error.what,
            "could not find snapshots for a stream"
        );
        let reason = format!("the request failed with {}", error.code);
        match error.retry {
            Retry::Backoff => pending(&reason),
            Retry::Never => {
                unavailable(&reason, "fix the cause that the server's log names, then reconnect")
            }
        }
    })
}

const OTHER_BEGIN: &str = "use begin=earliest or begin=now";

pub(super) fn unsupported() -> ApiError {
    unavailable("this server runs no connectors", OTHER_BEGIN)
}

fn unavailable(reason: &str, remedy: &str) -> ApiError {
    let what = format!("the stream cannot begin with a snapshot: {reason}");
    ApiError::conflict("snapshot_unavailable", what, remedy)
}

fn pending(reason: &str) -> ApiError {
    ApiError::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "snapshot_pending",
        format!("the snapshot is not ready yet: {reason}"),
        "repeat the request in a few seconds; the work continues in the meantime",
    )
}

fn not_granted(stream: &str, tables: &[String]) -> ApiError {
    let first = tables.first().map_or("a table", String::as_str);
    ApiError::new(
        StatusCode::FORBIDDEN,
        "snapshot_not_granted",
        format!(
            "the trail has no complete snapshot of {first}, and the user may not cause a read of the source"
        ),
        format!("ask an administrator for the grant 'snapshot stream {stream}'"),
    )
}
