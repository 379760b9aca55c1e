//! The webhook that `highwater capture --webhook` adds to its source.

use highwater_connector::{SinkConnector as _, mask_url_passwords};
use highwater_http_sink::{ALLOWED_URLS, AllowedUrls, COLLECTION_REMEDY, HttpSink};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::{RENAME, RETRY, Remedy};
use highwater_pipeline_traits::server::{Server, configs, url_flag};
use highwater_pipeline_traits::text::{facts, plain, safe, shell_word};
use highwater_pipeline_traits::{Client, reads_only, remedy};
use serde_json::{Value, json};

use crate::membership::webhook_name;
use crate::model::intent::{DestinationIntent, PartIntent};
use crate::model::pipeline::Kind;
use crate::model::settings_of;
use crate::plan::defaults::webhook_begin;
use crate::plan::events::of_new_webhook;
use crate::webhook::{
    Address, DELETE_CONSENT, NOT_FOUND_KEY, NOT_FOUND_MS, WEBHOOK_MODE as MODE,
    WEBHOOK_RULES as RULES, WEBHOOK_SECRET as SECRETS, WEBHOOK_URL as URL, generate_secret,
    has_mode, outlives_delete_consent, secret_setting, starts_deleting_collection,
};

/// The variable with a webhook's signing secret.
pub const SECRET_VARIABLE: &str = "WEBHOOK_SECRET";

/// The operator's description of a webhook.
#[derive(Default)]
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
    pub(super) fn parsed_settings(&self) -> Result<Settings, CommandError> {
        let parse = |pair: &String| match pair.split_once('=') {
            Some((key, value)) => Ok((key.trim().to_owned(), value.to_owned())),
            None => Err(CommandError::usage("--webhook-set takes KEY=VALUE")),
        };
        self.settings.iter().map(parse).collect()
    }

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

/// A sink whose configuration the server has checked.
pub(crate) struct Webhook {
    pub(crate) name: String,
    origin: String,
    config: Value,
    stored: Option<Value>,
    generated_secret: Option<String>,
}

/// Returns true if the server rejected a well-formed URL, which only its allow-list does.
fn is_not_allowed(error: &CommandError, config: &Value) -> bool {
    let is_valid = |address: Address| AllowedUrls::parse([address.origin.as_str()]).is_ok();
    error.is_about(URL) && Address::parse(&plain(&config[URL])).is_ok_and(is_valid)
}

fn is_webhook_of(config: &Value, trail: &Value) -> bool {
    let class = config["connector.class"].as_str().unwrap_or_default().trim();
    let classes = HttpSink::new(AllowedUrls::default()).classes();
    reads_only(config, &plain(trail)) && classes.iter().any(|own| own.eq_ignore_ascii_case(class))
}

/// Describes the change of a stored webhook's URL, without a path or a query.
fn replacement(name: &str, stored: &Value, config: &Value) -> Option<String> {
    // The server masks the password in the URL that it returns.
    let [old, new] = [stored, config].map(|it| mask_url_passwords(plain(&it[URL]).trim()));
    if old == new {
        return None;
    }
    let [old, new] = [old, new].map(|url| Address::parse(&url).ok().map(|it| it.origin));
    let at_origin = |origin: &Option<String>| {
        origin.as_ref().map_or(String::new(), |origin| format!(" at {}", safe(origin)))
    };
    Some(format!(
        "another URL{} replaces the URL{} of webhook {name}. The old URL gets no further changes, and \
         the new one does not get the rows that were already sent",
        at_origin(&new),
        at_origin(&old)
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

/// Asks on a terminal whether a webhook may send DELETE to a URL without a key, and stores the consent.
fn settle_deletes(
    operator: &dyn Operator,
    name: &str,
    stored: Option<&Value>,
    config: &mut Value,
) -> Result<(), CommandError> {
    let before = stored.map(settings_of).unwrap_or_default();
    if !starts_deleting_collection(&before, &settings_of(config)) {
        return Ok(());
    }

    let what = format!("webhook {name} needs a DELETE of a URL without a key for each deleted row");
    let fix = format!("with --webhook-set, {COLLECTION_REMEDY}");
    operator.warn(&format!(
        "{what}, which can delete a whole collection. Without consent, it stops at the first one; {fix}"
    ));
    match operator.confirm("Send these requests?")? {
        Some(true) => config[DELETE_CONSENT.0] = DELETE_CONSENT.1.into(),
        Some(false) => {
            return Err(CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", what).remedy(fix));
        }
        None => {}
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
        is_trail_new: bool,
    ) -> Result<Self, CommandError> {
        let url = &request.url;
        let name = request.sink_name(source)?;
        let Address { origin, .. } = Address::parse(url)?;
        let stored = Client::new(api).config(&name).await?;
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
            config[SECRETS] = secret_setting(&secret).into();
        }

        if stored.is_none() {
            config[NOT_FOUND_KEY] = NOT_FOUND_MS.into();
        }

        let given = request.parsed_settings()?;
        for (key, value) in &given {
            config[key] = value.as_str().into();
        }
        let (method, _) = DELETE_CONSENT;
        if let Some(stored) = &stored
            && !given.contains_key(method)
            && outlives_delete_consent(&settings_of(stored), &settings_of(&config))
            && let Some(settings) = config.as_object_mut()
        {
            settings.remove(method);
        }

        if stored.is_none() && config["begin"].is_null() {
            let begin = request.begin.as_deref().filter(|it| matches!(*it, "earliest" | "now"));
            let default = webhook_begin(config[MODE].as_str().unwrap_or_default(), is_trail_new);
            config["begin"] = begin.unwrap_or(default).into();
        }

        if stored.is_none() {
            for (key, value) in of_new_webhook(&settings_of(&config)) {
                config[key] = value.into();
            }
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
        settle_deletes(api.operator(), &name, stored.as_ref(), &mut config)?;
        Ok(Self { name, origin, config, stored, generated_secret })
    }

    /// Returns the planner's input.
    pub(super) fn intent(&self) -> DestinationIntent {
        let part = PartIntent::new(&self.name, self.stored.clone(), self.config.clone());
        let generated_secret = self.generated_secret.clone();
        DestinationIntent { generated_secret, ..DestinationIntent::new(Kind::Webhook, part) }
    }

    /// Describes the running sink. `tested` is the outcome of its test request.
    pub(super) fn summary(&self, api: &dyn Server, tested: String) -> String {
        let Self { name, origin, .. } = self;
        let target = format!("{}{}", shell_word(name), url_flag(api));
        let lines = [
            ("Test", tested),
            ("Requests", format!("highwater webhook attempts {target}")),
            ("Remove", format!("highwater connector delete {target}")),
        ];
        format!("Sending to {origin} as connector {name}\n{}\n", facts(&lines))
    }
}

#[cfg(test)]
mod tests {
    use highwater_pipeline_traits::operator::Event;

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
