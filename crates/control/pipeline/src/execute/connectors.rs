//! The steps on one connector or stream.

use std::time::Duration;

use highwater_cdc::filter::NameFilter;
use highwater_pipeline_traits::connector::is_set;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::status::{doing, failure};
use highwater_pipeline_traits::server::tables::described_tables;
use highwater_pipeline_traits::server::watch::{Watch, resume};
use highwater_pipeline_traits::server::{Server, configs};
use highwater_pipeline_traits::{
    Client, ConnectorState, SnapshotCause, request_automatic_snapshots,
};
use http::Method;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::import::TAKEOVER;
use crate::model::intent::{PartDifference, PartIntent, PipelineIntent};
use crate::model::pipeline::{KAFKA_MODE, Kind};
use crate::model::refused;
use crate::source::plan::note_retention;
use crate::source::sharing::selects;

type Result<T> = std::result::Result<T, CommandError>;

/// The longest wait for the trail of a source that has just started.
const TRAIL_TIMEOUT: Duration = Duration::from_secs(30);
const TRAIL_POLL_INTERVAL: Duration = Duration::from_millis(100);
const TRAIL_MISSING: &str = "trail_missing";

/// Creates a connector as stopped, so that the offset of a deleted one of its name can be read first.
pub(super) async fn create(
    api: &dyn Server,
    intent: &PipelineIntent,
    part: &PartIntent,
) -> Result<()> {
    Client::new(api).create_stopped(&part.name, &part.config).await?;
    if needs_debezium_offset(intent, part) {
        require_debezium_offset(api, &part.name).await?;
    }

    // A stream keeps the trail anyway.
    if !intent.destinations.iter().any(|it| it.kind == Kind::Stream && it.part.is_new()) {
        note_retention(api.operator(), &part.config);
    }
    Ok(())
}

/// Returns true for the source of an imported file. Without Debezium's offset, it would write Debezium's
/// topics beside Debezium, or after a gap. A recovery reports its own gap.
fn needs_debezium_offset(intent: &PipelineIntent, part: &PartIntent) -> bool {
    is_set(&part.config, TAKEOVER, "true")
        && !is_set(&part.config, "recovery.gap.enabled", "true")
        && intent.destinations.iter().any(|it| is_set(&it.part.config, KAFKA_MODE, "events"))
}

/// Deletes a new source unless it has an offset. The server shows offsets only for an existing connector.
async fn require_debezium_offset(api: &dyn Server, source: &str) -> Result<()> {
    let client = Client::new(api);
    if client.has_offset(source).await? {
        return Ok(());
    }

    client.delete(source).await?;
    Err(refused(
        format!("source {source} has {TAKEOVER}, but the server does not have Debezium's offset"),
        format!(
            "take over with highwater connector import --pipeline; or, to start without the offset, \
             remove {TAKEOVER}"
        ),
    ))
}

/// Replaces a configuration, and waits until no task runs with the old one. Returns the connector's
/// error if it has failed.
pub(super) async fn reconfigure(
    api: &dyn Server,
    part: &PartIntent,
) -> Result<Option<CommandError>> {
    let (_, watch) = configs::reconfigure(api, Method::PUT, &part.name, &part.config, true).await?;
    wait_until_settled(api, &watch).await
}

/// Starts a connector, also if it is paused or an earlier start has failed.
pub(super) async fn start(api: &dyn Server, part: &PartIntent) -> Result<()> {
    let name = &part.name;
    let state = Client::new(api).status(name).await?.connector.state;
    let watch =
        if matches!(state, ConnectorState::Running | ConnectorState::Failed) && !part.is_new() {
            restart_if_failed(api, part).await?;
            Watch::new(api, name)
        } else {
            resume(api, name, true).await?
        };
    wait_until_settled(api, &watch).await?.map_or(Ok(()), Err)
}

/// Restarts a failed connector by storing its configuration again.
pub(super) async fn restart_if_failed(api: &dyn Server, part: &PartIntent) -> Result<()> {
    // A changed connector has just restarted, and another failed login could lock its account.
    if part.is_changed() {
        return Ok(());
    }

    if Client::new(api).failure(&part.name).await?.is_none() {
        return Ok(());
    }
    reconfigure(api, part).await?.map_or(Ok(()), Err)
}

/// Waits until a connector runs, is at rest or has failed. Returns its error in the last case.
async fn wait_until_settled(api: &dyn Server, watch: &Watch<'_>) -> Result<Option<CommandError>> {
    // A new slot waits for open transactions, so only the request's own limit ends the wait.
    loop {
        if let Some(status) = watch.settled().await? {
            return Ok(failure(watch.name, &status, RETRY));
        }

        // The sender of a request reads this only after the wait has ended.
        let activity = format!("{}: {}", watch.name, doing(&watch.status().await?));
        if api.operator().is_local() {
            api.operator().note(&activity);
        } else {
            api.operator().detail(&activity);
        }
    }
}

/// Creates a stream, or changes the `stored` one.
pub(super) async fn write_stream(
    api: &dyn Server,
    intent: &PipelineIntent,
    stream: &PartIntent,
    stored: Option<&Value>,
) -> Result<()> {
    let client = Client::new(api);
    let name = &stream.name;
    let warnings = match stored {
        Some(stored) => client.patch_stream(name, &merge_patch(stored, &stream.config)).await?,
        None if intent.starts(&intent.source) => create_on_new_trail(api, stream).await?,
        None => client.create_stream(name, &stream.config).await?,
    };

    // The warnings rely on the described tables, which a new or changed source has yet to write.
    if intent.source.difference == PartDifference::Same {
        for warning in warnings {
            api.operator().warn(&format!("stream {name}: {warning}"));
        }
    }
    Ok(())
}

/// Requests snapshots of the source's tables that match the patterns in `intent.reads`.
pub(super) async fn read_again(api: &dyn Server, intent: &PipelineIntent) -> Result<()> {
    let source = &intent.source.name;
    let patterns = Vec::from_iter(intent.reads.iter().cloned());
    let filter = NameFilter::new(&patterns, &[], false).unwrap_or_default();

    let mut tables = described_tables(api, source).await?;
    tables.retain(|table| selects(&filter, table));
    if tables.is_empty() {
        return Ok(());
    }
    request_automatic_snapshots(api, source, &tables, SnapshotCause::Change).await
}

/// Creates a stream as soon as its trail exists. A source can be running before it has created it.
async fn create_on_new_trail(api: &dyn Server, stream: &PartIntent) -> Result<Vec<String>> {
    let deadline = Instant::now() + TRAIL_TIMEOUT;
    loop {
        match Client::new(api).create_stream(&stream.name, &stream.config).await {
            Err(error) if error.code == TRAIL_MISSING && Instant::now() < deadline => {}
            created => return created,
        }
        sleep(TRAIL_POLL_INTERVAL).await;
    }
}

/// Returns the JSON merge patch that turns `before` into `after` (RFC 7396).
fn merge_patch(before: &Value, after: &Value) -> Value {
    let (Value::Object(old), Value::Object(new)) = (before, after) else { return after.clone() };
    let removed =
        old.keys().filter(|key| !new.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let changed = new.iter().filter(|(key, value)| before[key] != **value);
    removed
        .chain(changed.map(|(key, value)| (key.clone(), merge_patch(&before[key], value))))
        .collect()
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use highwater_pipeline_traits::error::Exit;
    use highwater_pipeline_traits::operator::Operator;
    use serde_json::json;

    use super::*;

    /// A server whose trail exists from this time on.
    struct LateTrail(Instant);

    #[async_trait(?Send)]
    impl Server for LateTrail {
        fn url(&self) -> &str {
            "http://server.invalid"
        }

        fn operator(&self) -> &dyn Operator {
            &()
        }

        async fn send(&self, _: Method, _: &str, _: Option<&Value>) -> Result<Value> {
            if Instant::now() < self.0 {
                return Err(CommandError::new(Exit::Refused, TRAIL_MISSING, "no such topic"));
            }
            Ok(json!({}))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_stream_waits_for_its_trail_until_the_timeout() {
        let stream = PartIntent::new("shop", None, json!({}));

        let late = LateTrail(Instant::now() + TRAIL_TIMEOUT / 2);
        assert!(create_on_new_trail(&late, &stream).await.is_ok());

        let too_late = LateTrail(Instant::now() + TRAIL_TIMEOUT * 2);
        let error = create_on_new_trail(&too_late, &stream).await.unwrap_err();
        assert_eq!(error.code, TRAIL_MISSING);
    }
}
