//! The HTTP sink that `highwater capture --webhook` adds to its source.

use axum::http::{Method, Uri};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use highwater_connector::SinkConnector as _;
use highwater_http_sink::{ALLOWED_URLS, AllowedUrls, HttpSink};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde_json::{Value, json};

use super::{RETRY, existing, url_flag, variable};
use crate::cli::api::{Api, segment};
use crate::cli::args::Wait;
use crate::cli::args::capture::CaptureArguments;
use crate::cli::connector::outcome::failure;
use crate::cli::connector::{self, configs};
use crate::cli::routes::hosted;
use crate::cli::webhook::{test, test_failure};
use crate::error::{CliError, Exit, listed};
use crate::output::{self, plain, shell_word};

const URL: &str = "http.url";
const SECRETS: &str = "http.signing.secrets";
pub(crate) const SECRET_VARIABLE: &str = "WEBHOOK_SECRET";

/// The parts of a webhook's URL that an allow-list compares.
pub(super) struct Address {
    pub(super) origin: String,
    /// It may contain a token, so it is never printed.
    pub(super) path: String,
}

impl Address {
    pub(super) fn parse(url: &str) -> Result<Self, CliError> {
        let parsed = url.trim().parse::<Uri>().ok().and_then(|uri| {
            let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
            let host = uri.authority()?.as_str().rsplit('@').next()?;
            // An entry of the list can have neither a comma nor an asterisk.
            let segments = uri.path().split_inclusive('/');
            let path = segments.take_while(|segment| !segment.contains([',', '*'])).collect();
            Some(Self { origin: format!("{scheme}://{host}"), path })
        });
        parsed.filter(|address| !address.path.contains('{')).ok_or_else(|| {
            CliError::usage("--webhook must be a URL that begins with https:// or http://, without placeholders")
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

fn generate_secret() -> Result<String, CliError> {
    let mut bytes = [0; 32];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| std::io::Error::other("no random numbers are available"))?;
    Ok(format!("whsec_{}", BASE64_STANDARD.encode(bytes)))
}

/// Returns true if the server rejected a well-formed URL, which only its allow-list does.
fn is_not_allowed(error: &CliError, config: &Value) -> bool {
    let is_valid = |address: Address| AllowedUrls::parse([address.origin.as_str()]).is_ok();
    error.is_about(URL) && Address::parse(&plain(&config[URL])).is_ok_and(is_valid)
}

fn is_unauthorized(attempt: &Value) -> bool {
    attempt["status"] == 401 || attempt["status"] == 403
}

impl Webhook {
    /// Builds and checks the sink, if the arguments ask for one. Creates nothing.
    pub(super) async fn plan(
        api: &Api,
        arguments: &CaptureArguments,
        source: &str,
        trail: &Value,
    ) -> Result<Option<Self>, CliError> {
        let Some(url) = &arguments.webhook else { return Ok(None) };
        let (name, Address { origin, .. }) = (format!("{source}-webhook"), Address::parse(url)?);
        let stored = existing(api.get(&format!("/connectors/{}/config", segment(&name))).await)?;
        if stored.as_ref().is_some_and(|stored| stored["topics"] != *trail || stored[URL].is_null())
        {
            let what =
                format!("connector {name} already exists, and is not a webhook of this database");
            return Err(CliError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what)
                .remedy("add --name NAME"));
        }
        let begin = arguments.begin.as_deref().filter(|begin| matches!(*begin, "earliest" | "now"));
        let mut config = stored.clone().unwrap_or_else(|| {
            json!({ "name": name, "connector.class": "HttpSink", "topics": trail, "begin": begin.unwrap_or("snapshot") })
        });
        config[URL] = url.as_str().into();
        if let Some(secret) = variable(SECRET_VARIABLE) {
            config[SECRETS] = secret.into();
        }
        for pair in &arguments.webhook_set {
            let (key, value) = pair
                .split_once('=')
                .ok_or_else(|| CliError::usage("--webhook-set takes KEY=VALUE"))?;
            config[key.trim()] = value.into();
        }
        let generated_secret = config[SECRETS].is_null().then(generate_secret).transpose()?;
        if let Some(secret) = &generated_secret {
            config[SECRETS] = secret.as_str().into();
        }
        configs::check(api, &name, &config, false).await.map_err(|error| match is_not_allowed(&error, &config) {
            true => error.remedy(format!(
                "add {ALLOWED_URLS} = [{}] to the server's configuration file, restart the server, and {RETRY}",
                json!(origin)
            )),
            false => error.remedy(format!("correct --webhook, --webhook-set or {SECRET_VARIABLE}, and {RETRY}")),
        })?;
        Ok(Some(Self { name, origin, config, stored, generated_secret }))
    }

    /// Sends the test request without storing the sink. Only the server does so, because only it has
    /// the list of allowed URLs.
    pub(super) async fn probe(&self) -> Result<(), CliError> {
        let Some(caller) = hosted::caller() else { return Ok(()) };
        let sink = HttpSink::new(caller.host.allowed_urls);
        let settings = self.config.as_object().into_iter().flatten();
        let settings = settings.map(|(key, value)| (key.clone(), plain(value))).collect();
        let invalid = |what: String| CliError::unchanged(Exit::Refused, "CONFIG_INVALID", what);
        let config =
            sink.config().parse_known(&settings).map_err(|problems| invalid(listed(&problems)))?;
        let attempt = json!(sink.send_test(&config).await.map_err(|error| invalid(error.what))?);
        self.report(&attempt);
        match test_failure(&attempt) {
            Some(error) if is_unauthorized(&attempt) && self.generated_secret.is_some() => {
                Err(error.remedy(format!(
                    "the request was signed with a temporary secret; if the receiver verifies \
                     signatures, enter its signing secret and {RETRY}"
                )))
            }
            error => error.map_or(Ok(()), Err),
        }
    }

    fn report(&self, attempt: &Value) {
        hosted::report("test", json!({ "origin": self.origin, "attempt": attempt }));
    }

    /// Stores the sink, sends the test request, and starts the sink. Returns a summary.
    pub(super) async fn start(&self, api: &Api) -> Result<String, CliError> {
        let (Self { name, origin, config, .. }, wait) = (self, Wait { wait: true });
        if self.stored.is_some() {
            // This also restarts a task that has failed.
            configs::reconfigure(api, Method::PUT, name, config, wait).await?.1.settled().await?;
        } else {
            let request = json!({ "name": name, "config": config, "initial_state": "STOPPED" });
            api.call(Method::POST, "/connectors", Some(&request)).await?;
        }
        match &self.generated_secret {
            Some(secret) if hosted::is_active() => hosted::report("signing_secret", json!(secret)),
            Some(secret) => output::note(&format!(
                "The receiver's signing secret is shown only now:\n{SECRET_VARIABLE}={secret}\n"
            )),
            None => {}
        }
        let attempt = test(api, name).await?;
        self.report(&attempt);
        let tested = match test_failure(&attempt) {
            Some(error) if is_unauthorized(&attempt) => {
                return Err(error
                    .kept(format!("the source connector, and connector {name} with its secret"))
                    .remedy(format!("give the receiver the signing secret, then {RETRY}")));
            }
            // The receiver may only dislike a request without a row, or may not run yet.
            Some(error) => format!("warning: {}", error.what),
            None => format!(
                "HTTP {} in {} ms",
                plain(&attempt["status"]),
                plain(&attempt["duration_ms"])
            ),
        };
        let status = connector::resume(api, name, wait).await?.settled().await?;
        status.and_then(|status| failure(name, &status, RETRY)).map_or(Ok(()), Err)?;
        let target = format!("{}{}", shell_word(name), url_flag(api));
        let facts = [
            ("Test", tested),
            ("Requests", format!("highwater webhook attempts {target}")),
            ("Remove", format!("highwater connector delete {target}")),
        ];
        Ok(format!("Sending to {origin} as connector {name}\n{}\n", output::facts(&facts)))
    }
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
            let error = CliError::usage("reworded").about_keys([key]);
            assert_eq!(is_not_allowed(&error, &json!({ URL: url })), expected, "{key} {url}");
        }
    }
}
