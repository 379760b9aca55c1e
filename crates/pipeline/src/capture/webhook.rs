//! The HTTP sink that `highwater capture --webhook` adds to its source.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use highwater_api::delivery::Attempt;
use highwater_cdc::rules::Rules;
use highwater_cdc::rules::internal::ReplacingWebhook;
use highwater_connector::{SinkConnector as _, mask_url_passwords};
use highwater_control::error::{CommandError, Exit, listed};
use highwater_control::operator::{Event, Operator};
use highwater_control::remedy;
use highwater_control::remedy::{RENAME, RETRY, Remedy};
use highwater_control::server::status::failure;
use highwater_control::server::tables::described_tables;
use highwater_control::server::watch::resume;
use highwater_control::server::{Server, configs, decode, existing, own_path, url_flag};
use highwater_control::text::{facts, plain, safe, segment, shell_word};
use highwater_http_sink::{ALLOWED_URLS, AllowedUrls, HttpSink};
use http::{Method, Uri};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde_json::{Value, json};

use crate::membership::webhook_name;

const URL: &str = "http.url";
const MODE: &str = "http.mode";
const RULES: &str = "http.rules";
const SECRETS: &str = "http.signing.secrets";
/// The variable with a webhook's signing secret.
pub const SECRET_VARIABLE: &str = "WEBHOOK_SECRET";

/// The number of times that a new source is asked for its tables, and the pause after each.
const DESCRIPTION_POLLS: u32 = 20;
const DESCRIPTION_PAUSE: Duration = Duration::from_millis(500);

/// The operator's description of a webhook.
#[derive(Default)]
#[non_exhaustive]
pub struct WebhookRequest {
    /// The receiver's URL.
    pub url: String,
    /// Further settings of the sink, as KEY=VALUE.
    pub settings: Vec<String>,
    /// The start of a new webhook, if it is `earliest` or `now`. Otherwise it gets the current rows,
    /// unless it is for events.
    pub begin: Option<String>,
    /// The name that tells the webhook from the source's others.
    pub name: Option<String>,
}

impl WebhookRequest {
    /// Returns the name of the webhook's sink.
    pub(crate) fn sink_name(&self, source: &str) -> Result<String, CommandError> {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        match &self.name {
            None => Ok(webhook_name(source)),
            Some(name) if !name.is_empty() && name.chars().all(is_allowed) => {
                Ok(format!("{source}-{name}"))
            }
            // The name is not quoted, because it may be a misplaced URL.
            Some(_) => Err(CommandError::usage(
                "a webhook's name must consist of letters, digits, hyphens, underscores and dots",
            )),
        }
    }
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
pub(crate) struct Webhook {
    pub(crate) name: String,
    source: String,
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

fn has_mode(config: &Value, mode: &str) -> bool {
    config[MODE].as_str().is_some_and(|own| own.trim().eq_ignore_ascii_case(mode))
}

fn is_webhook_of(config: &Value, trail: &Value) -> bool {
    let class = config["connector.class"].as_str().unwrap_or_default().trim();
    let classes = HttpSink::new(AllowedUrls::default()).classes();
    config["topics"] == *trail && classes.iter().any(|own| own.eq_ignore_ascii_case(class))
}

/// Describes the change of a stored webhook's URL, without a path or a query.
fn replacement(name: &str, stored: &Value, config: &Value) -> Option<String> {
    // The server masks the password in the URL that it returns.
    let [old, new] = [stored, config].map(|it| mask_url_passwords(plain(&it[URL]).trim()));
    if old == new {
        return None;
    }
    let [old, new] = [old, new].map(|url| Address::parse(&url).ok().map(|it| it.origin));
    let place = |origin: &Option<String>| {
        origin.as_ref().map_or(String::new(), |origin| format!(" at {}", safe(origin)))
    };
    Some(format!(
        "another URL{} replaces the URL{} of webhook {name}. The old URL gets no further changes, and \
         the new one does not get the rows that were already sent",
        place(&new),
        place(&old)
    ))
}

/// Reports what an existing webhook loses, and asks before the unnamed one gets another URL.
fn announce_changes(
    operator: &dyn Operator,
    request: &WebhookRequest,
    name: &str,
    (stored, config): (&Value, &Value),
) -> Result<(), CommandError> {
    const ADD: &str = "add a second webhook with --webhook-name NAME";
    if has_mode(config, "copy") && (has_mode(stored, "events") || stored[RULES] != config[RULES]) {
        operator.warn(&format!(
            "webhook {name} keeps its position, so its receiver equals the selected rows only after \
             you empty it and run highwater snapshot"
        ));
    }

    let Some(replacement) = replacement(name, stored, config) else { return Ok(()) };
    if request.name.is_some() {
        operator.warn(&replacement);
        return Ok(());
    }

    operator.warn(&format!("{replacement}. To keep both, {ADD}"));
    if operator.confirm(&format!("Replace the URL of webhook {name}?"))? == Some(false) {
        let what = format!("webhook {name} keeps its URL");
        return Err(CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what).remedy(ADD));
    }
    Ok(())
}

impl Webhook {
    /// Builds and checks the sink. Creates nothing.
    pub(crate) async fn plan(
        api: &dyn Server,
        request: &WebhookRequest,
        source: &str,
        trail: &Value,
    ) -> Result<Self, CommandError> {
        let url = &request.url;
        let name = request.sink_name(source)?;
        let Address { origin, .. } = Address::parse(url)?;
        let stored = existing(api.get(&format!("/connectors/{}/config", segment(&name))).await)?;
        if stored.as_ref().is_some_and(|stored| !is_webhook_of(stored, trail)) {
            let what =
                format!("connector {name} already exists, and is not a webhook of this database");
            let error = CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what);
            return Err(match request.name {
                Some(_) => error.remedy("give the webhook another name"),
                None => error.remedy(RENAME),
            });
        }

        let mut config = stored.clone().unwrap_or_else(
            || json!({ "name": name, "connector.class": "HttpSink", "topics": trail }),
        );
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

        if stored.is_none() && config["begin"].is_null() {
            let begin = request.begin.as_deref().filter(|it| matches!(*it, "earliest" | "now"));
            let default = if has_mode(&config, "events") { "now" } else { "snapshot" };
            config["begin"] = begin.unwrap_or(default).into();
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

        if let Some(stored) = &stored {
            announce_changes(api.operator(), request, &name, (stored, &config))?;
        }
        Ok(Self { name, source: source.to_owned(), origin, config, stored, generated_secret })
    }

    /// Sends the test request without storing the sink. Only the server does so, because only it has
    /// the list of allowed URLs.
    pub(crate) async fn probe(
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

    /// Checks a new copy against the tables. A new source did not exist during the plan.
    async fn check_tables(&self, api: &dyn Server) -> Result<(), CommandError> {
        let rules = serde_json::from_str(&plain(&self.config[RULES])).unwrap_or_default();
        let tests_values = Rules::from_json(&rules).is_ok_and(|rules| rules.filters_values());
        let replacing = ReplacingWebhook::of(|key| self.config[key].as_str().unwrap_or_default());
        let needs_old_rows = tests_values || replacing.is_some();
        if self.stored.is_some() || !has_mode(&self.config, "copy") || !needs_old_rows {
            return Ok(());
        }

        // The wait only improves the check: the sink's status warns of tables that appear later.
        let mut known = 0;
        for _ in 0..DESCRIPTION_POLLS {
            let count = described_tables(api, &self.source).await.map_or(0, |all| all.len());
            if count > 0 && count == known {
                break;
            }
            known = count;
            tokio::time::sleep(DESCRIPTION_PAUSE).await;
        }

        configs::check(api, &self.name, &self.config, false).await.map(drop).map_err(|error| {
            error.kept("the source connector").remedy(remedy!["run the SQL, then ", RETRY])
        })
    }

    /// Stores the sink, sends the test request, and starts the sink. Returns a summary.
    pub(crate) async fn start(&self, api: &dyn Server) -> Result<String, CommandError> {
        let Self { name, origin, config, .. } = self;
        self.check_tables(api).await?;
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

    struct Answering(Option<bool>);

    impl Operator for Answering {
        fn report(&self, event: Event<'_>) {
            let text = event.message().unwrap().text;
            assert!(text.contains("replaces") && !text.contains("hidden"), "{text}");
        }

        fn confirm(&self, _question: &str) -> Result<Option<bool>, CommandError> {
            Ok(self.0)
        }
    }

    #[test]
    fn another_url_needs_consent_only_on_a_terminal_and_without_a_name() {
        const FIRST: &str = "https://ann:hidden@a.example/hidden?hidden";
        let stored = json!({ URL: mask_url_passwords(FIRST) });
        for (url, name, answer, proceeds) in [
            (FIRST, None, Some(false), true),
            ("https://a.example/hidden2", None, Some(false), false),
            ("https://b.example/hidden", None, Some(true), true),
            ("https://b.example/hidden", None, None, true),
            ("https://b.example/hidden", Some("search".to_owned()), Some(false), true),
        ] {
            let request = WebhookRequest { name, ..WebhookRequest::default() };
            let configs = (&stored, &json!({ URL: url }));
            let result = announce_changes(&Answering(answer), &request, "shop-webhook", configs);
            assert_eq!(result.is_ok(), proceeds, "{url} {answer:?}");
        }
    }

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
