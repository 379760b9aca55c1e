//! Sends a test request to a webhook's receiver when the guided start only checks a new pipeline.
//!
//! The webhook's connector does not exist yet, so the request is built from its planned settings.

use highwater_connector::SinkConnector as _;
use highwater_http_sink::{AllowedUrls, HttpSink};
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::operator::{Event, Operator};
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::RETRY;
use serde_json::json;

use crate::capture::SECRET_VARIABLE;
use crate::execute::webhooks::{is_unauthorized, test_failure};
use crate::webhook::{Address, WEBHOOK_URL};

/// Sends the request, and reports the attempt. Fails unless the receiver accepts it.
pub(super) async fn send_test(
    operator: &dyn Operator,
    allowed: &AllowedUrls,
    settings: &Settings,
) -> Result<(), CommandError> {
    let Address { origin, .. } = Address::parse(setting(settings, WEBHOOK_URL))?;
    let sink = HttpSink::new(allowed.clone());
    let config =
        sink.config().parse_known(settings).map_err(|problems| invalid(listed(&problems)))?;
    let attempt = json!(sink.send_test(&config).await.map_err(|error| invalid(error.what))?);
    operator.report(Event::WebhookTested { origin: &origin, attempt: &attempt });

    let Some(error) = test_failure(&attempt) else { return Ok(()) };
    if is_unauthorized(&attempt) && operator.variable(SECRET_VARIABLE).is_none() {
        return Err(error.remedy(remedy![
            "the request was signed with a temporary secret; if the receiver verifies signatures, \
             enter its signing secret and ",
            RETRY
        ]));
    }
    Err(error)
}

fn invalid(what: String) -> CommandError {
    CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", what)
}
