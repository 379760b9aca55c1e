//! The steps that check and test a webhook before its start.

use std::time::Duration;

use highwater_api::delivery::Attempt;
use highwater_cdc::rules::{ReplacingWebhook, Rules};
use highwater_pipeline_traits::error::{CommandError, Exit, not_done};
use highwater_pipeline_traits::operator::Event;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::tables::described_tables;
use highwater_pipeline_traits::server::{Server, configs, decode};
use highwater_pipeline_traits::text::{or_dash, plain, safe};
use highwater_pipeline_traits::{Client, remedy};
use serde::Deserialize;
use serde_json::Value;

use crate::lenient::{decode_members, or_default};
use crate::model::Context;
use crate::model::intent::{DestinationIntent, PartIntent};
use crate::webhook::{Address, WEBHOOK_RULES, WEBHOOK_URL, has_mode};

/// The number of times that a new source is asked for its tables, and the pause after each.
const DESCRIPTION_POLLS: u32 = 20;
const DESCRIPTION_PAUSE: Duration = Duration::from_millis(500);

/// The response to a test request. It is read even if the whole [`Attempt`] is invalid.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TestResponse {
    #[serde(deserialize_with = "or_default")]
    status: Option<u16>,
    #[serde(deserialize_with = "or_default")]
    duration_ms: Option<u32>,
}

/// Checks a webhook in copy mode against the source's tables. The plan could not do so if the source
/// did not exist yet.
pub(super) async fn check_tables(
    api: &dyn Server,
    source: &str,
    sink: &PartIntent,
) -> Result<(), CommandError> {
    let rules = serde_json::from_str(&plain(&sink.config[WEBHOOK_RULES])).unwrap_or_default();
    let tests_values = Rules::from_json(&rules).is_ok_and(|rules| rules.filters_values());
    let replacing = ReplacingWebhook::of(|key| sink.config[key].as_str().unwrap_or_default());
    let needs_old_rows = tests_values || replacing.is_some();
    if !has_mode(&sink.config, "copy") || !needs_old_rows {
        return Ok(());
    }

    // The wait only improves the check: the sink's status warns of tables that appear later.
    // It ends when the number of described tables has stopped growing.
    let mut previous_count = 0;
    for _ in 0..DESCRIPTION_POLLS {
        let count = described_tables(api, source).await.map_or(0, |all| all.len());
        if count > 0 && count == previous_count {
            break;
        }
        previous_count = count;
        tokio::time::sleep(DESCRIPTION_PAUSE).await;
    }

    configs::check(api, &sink.name, &sink.config, false).await.map(drop).map_err(|error| {
        error.kept("the source connector").remedy(remedy!["run the SQL, then ", RETRY])
    })
}

/// Reports a generated secret, and sends the test request. Returns its outcome in words.
pub(super) async fn test(
    api: &dyn Server,
    webhook: &DestinationIntent,
) -> Result<String, CommandError> {
    let PartIntent { name, config, .. } = &webhook.part;
    if let Some(secret) = &webhook.generated_secret {
        api.operator().report(Event::SigningSecret(secret));
    }

    let attempt = test_webhook(api, name).await?;
    let origin =
        Address::parse(&plain(&config[WEBHOOK_URL])).map(|it| it.origin).unwrap_or_default();
    api.operator().report(Event::WebhookTested { origin: &origin, attempt: &attempt });

    match test_failure(&attempt) {
        Some(error) if is_unauthorized(&attempt) => Err(error
            .kept(format!("the source connector, and connector {name} with its secret"))
            .remedy(remedy!["give the receiver the signing secret, then ", RETRY])),
        // The receiver may only dislike a request without a row, or may not run yet.
        Some(error) => Ok(format!("warning: {}", error.what)),
        None => {
            let TestResponse { status, duration_ms } = decode_members(&attempt);
            Ok(format!("HTTP {} in {} ms", or_dash(&status), or_dash(&duration_ms)))
        }
    }
}

/// Has the server send a test request, and returns the attempt.
pub async fn test_webhook(api: &dyn Server, name: &str) -> Result<Value, CommandError> {
    Client::new(api).test_webhook(name).await
}

/// Returns the error of a test request that has failed.
pub fn test_failure(attempt: &Value) -> Option<CommandError> {
    let attempt: Attempt = match decode(attempt) {
        Ok(attempt) => attempt,
        Err(error) => return Some(error),
    };
    attempt.error.map(|cause| {
        let what = format!("the test request failed: {}", safe(cause));
        CommandError::unchanged(Exit::Failed, "WEBHOOK_TEST_FAILED", what)
            .remedy(remedy!["make the receiver accept the request, then ", RETRY])
    })
}

pub(crate) fn is_unauthorized(attempt: &Value) -> bool {
    matches!(decode_members::<TestResponse>(attempt).status, Some(401 | 403))
}

/// Has the source read a webhook's tables again, for no other reader.
pub(super) async fn send_again(
    context: Context<'_>,
    webhook: &DestinationIntent,
) -> Result<(), CommandError> {
    const ATTEMPTS: u32 = 300;
    let sink = &webhook.part;
    let trail = plain(&sink.config["topics"]);
    let mut tables = Vec::from_iter(webhook.rebuilds.iter().cloned());

    for _ in 0..ATTEMPTS {
        tables = context.platform.request_reads(&sink.name, &trail, tables).await?;
        if tables.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }

    let what =
        format!("the source is paused or busy, and has not read {} again", tables.join(", "));
    Err(not_done(safe(what)).remedy(remedy!["check highwater status, then ", RETRY]))
}
