//! The HTTP sink that `highwater capture --webhook` adds to its source.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use highwater_api::delivery::Attempt;
use highwater_connector::SinkConnector as _;
use highwater_control::error::{CommandError, Exit, listed};
use highwater_control::operator::Event;
use highwater_control::remedy;
use highwater_control::remedy::{RENAME, RETRY, Remedy};
use highwater_control::server::status::failure;
use highwater_control::server::watch::resume;
use highwater_control::server::{Server, configs, decode, existing, own_path, url_flag};
use highwater_control::text::{facts, plain, safe, segment, shell_word};
use highwater_http_sink::{ALLOWED_URLS, AllowedUrls, HttpSink};
use http::{Method, Uri};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde_json::{Value, json};

use crate::membership::webhook_name;

const URL: &str = "http.url";
const SECRETS: &str = "http.signing.secrets";
/// The variable with a webhook's signing secret.
pub const SECRET_VARIABLE: &str = "WEBHOOK_SECRET";

/// The operator's description of a webhook.
#[derive(Default)]
#[non_exhaustive]
pub struct WebhookRequest {
    /// The receiver's URL.
    pub url: String,
    /// Further settings of the sink, as KEY=VALUE.
    pub settings: Vec<String>,
    /// The start of a new webhook, if it is `earliest` or `now`. Otherwise it gets the current rows.
    pub begin: Option<String>,
}

/// The parts of a webhook's URL that an allow-list compares.
pub(crate) struct Address {
    pub(crate) origin: String,
    /// It may contain a token, so it is never printed.
    pub(crate) path: String,
}

impl Address {
    pub(crate) fn parse(url: &str) -> Result<Self, CommandError> {
        let parsed = url.trim().parse::<Uri>().ok().and_then(|uri| {
            let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
            let host = uri.authority()?.as_str().rsplit('@').next()?;
            // An entry of the list can have neither a comma nor an asterisk.
            let segments = uri.path().split_inclusive('/');
            let path = segments.take_while(|segment| !segment.contains([',', '*'])).collect();
            Some(Self { origin: format!("{scheme}://{host}"), path })
        });
        parsed.filter(|address| !address.path.contains('{')).ok_or_else(|| {
            CommandError::usage("--webhook must be a URL that begins with https:// or http://, without placeholders")
                .remedy("correct the URL; give placeholders as --webhook-set 'http.url.path=/{table}/{key}'")
        })
    }
}

/// A sink whose configuration the server has checked.
pub(super) struct Webhook {
    pub(super) name: String,
    origin: String,
    config: Value,
    stored: Option<Value>,
    generated_secret: Option<String>,
}

fn generate_secret() -> Result<String, CommandError> {
    let mut bytes = [0; 32];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| std::io::Error::other("no random numbers are available"))?;
    Ok(format!("whsec_{}", BASE64_STANDARD.encode(bytes)))
}

/// Returns true if the server rejected a well-formed URL, which only its allow-list does.
fn is_not_allowed(error: &CommandError, config: &Value) -> bool {
    let is_valid = |address: Address| AllowedUrls::parse([address.origin.as_str()]).is_ok();
    error.is_about(URL) && Address::parse(&plain(&config[URL])).is_ok_and(is_valid)
}

fn is_unauthorized(attempt: &Value) -> bool {
    attempt["status"] == 401 || attempt["status"] == 403
}

impl Webhook {
    /// Builds and checks the sink. Creates nothing.
    pub(super) async fn plan(
        api: &dyn Server,
        request: &WebhookRequest,
        source: &str,
        trail: &Value,
    ) -> Result<Self, CommandError> {
        let url = &request.url;
        let (name, Address { origin, .. }) = (webhook_name(source), Address::parse(url)?);
        let stored = existing(api.get(&format!("/connectors/{}/config", segment(&name))).await)?;
        if stored.as_ref().is_some_and(|stored| stored["topics"] != *trail || stored[URL].is_null())
        {
            let what =
                format!("connector {name} already exists, and is not a webhook of this database");
            return Err(
                CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what).remedy(RENAME)
            );
        }
        let begin = request.begin.as_deref().filter(|begin| matches!(*begin, "earliest" | "now"));
        let mut config = stored.clone().unwrap_or_else(|| {
            json!({ "name": name, "connector.class": "HttpSink", "topics": trail, "begin": begin.unwrap_or("snapshot") })
        });
        config[URL] = url.as_str().into();
        if let Some(secret) = api.operator().variable(SECRET_VARIABLE) {
            config[SECRETS] = secret.into();
        }
        for pair in &request.settings {
            let (key, value) = pair
                .split_once('=')
                .ok_or_else(|| CommandError::usage("--webhook-set takes KEY=VALUE"))?;
            config[key.trim()] = value.into();
        }
        let generated_secret = config[SECRETS].is_null().then(generate_secret).transpose()?;
        if let Some(secret) = &generated_secret {
            config[SECRETS] = secret.as_str().into();
        }
        if let Err(error) = configs::check(api, &name, &config, false).await {
            let fix = if is_not_allowed(&error, &config) {
                let entry = format!("{ALLOWED_URLS} = [{}]", json!(origin));
                format!("add {entry} to the server's configuration file, restart the server").into()
            } else {
                Remedy::either(
                    format!("correct --webhook, --webhook-set or {SECRET_VARIABLE}"),
                    "correct the webhook's URL or signing secret",
                )
            };
            return Err(error.remedy(remedy![fix, ", and ", RETRY]));
        }
        Ok(Self { name, origin, config, stored, generated_secret })
    }

    /// Sends the test request without storing the sink. Only the server does so, because only it has
    /// the list of allowed URLs.
    pub(super) async fn probe(
        &self,
        api: &dyn Server,
        allowed: &AllowedUrls,
    ) -> Result<(), CommandError> {
        let sink = HttpSink::new(allowed.clone());
        let settings = self.config.as_object().into_iter().flatten();
        let settings = settings.map(|(key, value)| (key.clone(), plain(value))).collect();
        let invalid = |what: String| CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", what);
        let config =
            sink.config().parse_known(&settings).map_err(|problems| invalid(listed(&problems)))?;
        let attempt = json!(sink.send_test(&config).await.map_err(|error| invalid(error.what))?);
        api.operator().report(Event::WebhookTested { origin: &self.origin, attempt: &attempt });
        match test_failure(&attempt) {
            Some(error) if is_unauthorized(&attempt) && self.generated_secret.is_some() => {
                Err(error.remedy(remedy![
                    "the request was signed with a temporary secret; if the receiver verifies \
                     signatures, enter its signing secret and ",
                    RETRY
                ]))
            }
            error => error.map_or(Ok(()), Err),
        }
    }

    /// Stores the sink, sends the test request, and starts the sink. Returns a summary.
    pub(super) async fn start(&self, api: &dyn Server) -> Result<String, CommandError> {
        let Self { name, origin, config, .. } = self;
        if self.stored.is_some() {
            // This also restarts a task that has failed.
            configs::reconfigure(api, Method::PUT, name, config, true).await?.1.settled().await?;
        } else {
            let request = json!({ "name": name, "config": config, "initial_state": "STOPPED" });
            api.call(Method::POST, "/connectors", Some(&request)).await?;
        }
        if let Some(secret) = &self.generated_secret {
            api.operator().report(Event::SigningSecret(secret));
        }
        let attempt = test_webhook(api, name).await?;
        api.operator().report(Event::WebhookTested { origin: &self.origin, attempt: &attempt });
        let tested = match test_failure(&attempt) {
            Some(error) if is_unauthorized(&attempt) => {
                return Err(error
                    .kept(format!("the source connector, and connector {name} with its secret"))
                    .remedy(remedy!["give the receiver the signing secret, then ", RETRY]));
            }
            // The receiver may only dislike a request without a row, or may not run yet.
            Some(error) => format!("warning: {}", error.what),
            None => format!(
                "HTTP {} in {} ms",
                plain(&attempt["status"]),
                plain(&attempt["duration_ms"])
            ),
        };
        let status = resume(api, name, true).await?.settled().await?;
        status.and_then(|status| failure(name, &status, RETRY)).map_or(Ok(()), Err)?;
        let target = format!("{}{}", shell_word(name), url_flag(api));
        let lines = [
            ("Test", tested),
            ("Requests", format!("highwater webhook attempts {target}")),
            ("Remove", format!("highwater connector delete {target}")),
        ];
        Ok(format!("Sending to {origin} as connector {name}\n{}\n", facts(&lines)))
    }
}

/// Has the server send a test request, and returns the attempt.
pub async fn test_webhook(api: &dyn Server, name: &str) -> Result<Value, CommandError> {
    api.call(Method::POST, &own_path(name, "/test"), None).await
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_well_formed_url_is_missing_from_the_allow_list() {
        for (key, url, expected) in [
            (URL, "https://ann:word@app.example/hooks?a=b", true),
            (URL, "https://app.example:99999/hooks", false),
            (URL, "app.example", false),
            (SECRETS, "https://app.example/hooks", false),
        ] {
            let error = CommandError::usage("reworded").about_keys([key]);
            assert_eq!(is_not_allowed(&error, &json!({ URL: url })), expected, "{key} {url}");
        }
    }
}
