//! The sink's configuration keys and their validation. Validation errors never quote a URL or a
//! header value, because these can contain secrets.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::rules::events::outbox::Outbox;
use highwater_cdc::rules::events::{MessageKeys, SIMPLE, WHEN, When};
use highwater_cdc::rules::shape::DestinationShape;
use highwater_cdc::rules::{Masks, Rules};
use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, Int, List, Password, String as Text};
use highwater_connector::{Config, ConfigKey, Problem, WorkerOptions, keys};
use highwater_event_sink::{EventSettings, Format, Limits, Mode, RetryPolicy, SettingNames};
use highwater_net::http::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use highwater_net::tls::{ClientConfig, ClientTls, Pem, PemPlace, Verification, pem, rustls};
use highwater_net::{Backoff, Jitter};
use reqwest::{Method, Url};
use serde_json::Value;

use crate::allowed_urls::{AllowedUrls, has_login, http_url};
use crate::deletes::DeleteTarget;
use crate::error;
use crate::path::PathTemplate;
use crate::response::{StatusRules, Statuses};
use crate::routes::Routes;
use crate::signature::Signer;

pub(crate) const URL: &str = "http.url";
pub(crate) const SECRETS: &str = "http.signing.secrets";
const HEADERS: &str = "http.headers.";
pub(crate) const PATH: &str = "http.url.path";
const MODE: &str = "http.mode";
pub(crate) const EVENTS_VERSION: &str = "http.events.version";
const EVENTS_SNAPSHOT: &str = "http.events.snapshot";
const METHOD: &str = "http.method";
pub(crate) const DELETE_METHOD: &str = "http.delete.method";
pub(crate) const DELETE_URL: &str = "http.delete.url";
pub(crate) const DELETE_PATH: &str = "http.delete.url.path";
pub(crate) const RULES: &str = "http.rules";
pub(crate) const MASKS: &str = "http.masks";
const TYPED_VALUES: &str = "http.typed.values";
const MAX_ATTEMPTS: &str = "http.retry.max.attempts";
pub(crate) const BODY: &str = "http.body";
const BATCH_RECORDS: &str = "http.batch.max.records";
const BATCH_BYTES: &str = "http.batch.max.bytes";
const BATCH_WAIT: &str = "http.batch.wait.ms";
const REQUESTS: &str = "http.max.concurrent.requests";
const TIMEOUT: &str = "http.request.timeout.ms";
const FIRST_BACKOFF: &str = "http.retry.initial.backoff.ms";
const MAX_BACKOFF: &str = "http.retry.max.backoff.ms";
pub(crate) const RETRIED: &str = "http.retry.statuses";
const NOT_FOUND_LIMIT: &str = "http.retry.not.found.ms";
const REJECTED: &str = "http.reject.statuses";
pub(crate) const MAX_REJECTIONS: &str = "http.max.consecutive.rejections";
const TLS_CA: &str = "http.tls.ca";
const TLS_CERTIFICATE: &str = "http.tls.certificate";
const TLS_KEY: &str = "http.tls.key";

pub(crate) const KEYS: &[ConfigKey] = &keys! {
    /// URL that receives the requests. It must match a prefix in the server setting
    /// `worker.allowed_urls`. A user and password in the URL are sent as basic authentication.
    URL: Text, None, High;
    /// Purpose of the webhook. `events` sends only the application's changes, without snapshots,
    /// and starts now. `copy` keeps the receiver equal to the selected rows. Empty: the topic's records
    /// are sent as they are.
    MODE: Choice(&["", "events", "copy"]), Some(""), High;
    /// Form of an update that enters or leaves a `where`, with `http.mode=events`. With 1, it is sent as an
    /// insert or a delete. With 2, it stays an update. A pipeline sets 2 for a new `where`.
    EVENTS_VERSION: Int { min: 1, max: 2 }, Some("1"), Medium;
    /// Whether `http.mode=events` sends the rows of each table's first snapshot. A pipeline sets it for a
    /// new webhook with `begin=snapshot`.
    EVENTS_SNAPSHOT: Boolean, Some("false"), Low;
    /// Path that is appended to `http.url` for each record, such as `/{table}/{key}`. The placeholders
    /// are `{topic}`, `{schema}`, `{table}`, `{key}` and `{key.COLUMN}`. A key cannot be used with batches.
    PATH: Text, Some(""), Medium;
    /// HTTP method of the requests.
    METHOD: Choice(&["POST", "PUT", "PATCH"]), Some("POST"), Medium;
    /// HTTP method for a deleted row. `auto` is DELETE with `http.body=row` or a key in
    /// a path, and otherwise `http.method`.
    DELETE_METHOD: Choice(&["auto", "DELETE", "POST", "PUT", "PATCH"]), Some("auto"), Low;
    /// URL that receives deleted rows instead of `http.url`. It must match a prefix in
    /// `worker.allowed_urls`, and gets the same headers and signature.
    DELETE_URL: Text, Some(""), Low;
    /// Path that is appended for a deleted row instead of `http.url.path`, such as `/{key}`.
    DELETE_PATH: Text, Some(""), Low;
    /// JSON list of rules that select the changes to send, in the form of a data stream's `rules`.
    RULES: Text, Some(""), Medium;
    /// JSON list of columns whose values are hidden, in the form of a data stream's `masks`.
    MASKS: Text, Some(""), Medium;
    /// Whether JSON columns are sent as JSON, arrays as arrays, and times in RFC 3339.
    TYPED_VALUES: Boolean, Some("false"), Medium;
    /// Up to 4 Standard Webhooks secrets (`whsec_…`), separated by commas or white space. Each one
    /// signs every request. Empty: requests are not signed.
    SECRETS: Password, Some(""), High;
    /// Value of an extra request header, such as `http.headers.Authorization`.
    "http.headers.<name>": Password, None, Medium;
    /// Content of the request body. `record` sends a JSON object with the record's id, topic
    /// position, key, value and headers. `value` sends only the value, and `row` only a changed row's
    /// columns. `simple` sends the event of `format: simple`. `row` cannot be used with batches.
    BODY: Choice(&["record", "value", "row", SIMPLE]), Some("record"), Medium;
    /// Maximum number of records in a request. If the maximum is above 1, every request body is a
    /// JSON array.
    BATCH_RECORDS: Int { min: 1, max: 10_000 }, Some("1"), Medium;
    /// Maximum size of a batch's body, in bytes. A larger record is sent alone.
    BATCH_BYTES: Int { min: 1, max: 16 << 20 }, Some("1048576"), Low;
    /// Maximum time for which a record waits for its batch to fill, in milliseconds.
    BATCH_WAIT: Int { min: 0, max: 60_000 }, Some("0"), Low;
    /// Maximum number of concurrent requests of one task. Retries use at most half of them.
    /// With 1, records arrive in partition order.
    REQUESTS: Int { min: 1, max: 64 }, Some("8"), Medium;
    /// Timeout from the start of a request, including the connection, to the response's headers.
    TIMEOUT: Int { min: 1, max: 600_000 }, Some("30000"), Low;
    /// Maximum delay before the first retry, in milliseconds. The maximum doubles with each further
    /// retry. The actual delay is random, between half the maximum and the maximum.
    FIRST_BACKOFF: Int { min: 1, max: 3_600_000 }, Some("500"), Low;
    /// Upper limit of the delay between retries, unless `Retry-After` asks for more.
    MAX_BACKOFF: Int { min: 1, max: 3_600_000 }, Some("60000"), Low;
    /// Number of failed attempts after which a record becomes a dead letter. Attempts do not count
    /// while the receiver accepts nothing. Requires a dead-letter topic. 0: no limit.
    MAX_ATTEMPTS: Int { min: 0, max: 1_000_000 }, Some("0"), Medium;
    /// HTTP statuses after which a request is retried. Retries continue until
    /// `errors.retry.timeout` expires.
    RETRIED: List, Some("408,409,425,429,500-599"), Low;
    /// Time for which a request is retried while the answer is 404, before the task stops. It does not
    /// apply if a list of statuses has 404. A pipeline gives its new webhooks 600000.
    NOT_FOUND_LIMIT: Int { min: 0, max: 86_400_000 }, Some("0"), Low;
    /// HTTP statuses that mark a record as bad, so that `errors.tolerance` applies. This list takes
    /// precedence over `http.retry.statuses`. A failure status in neither list stops the task.
    REJECTED: List, Some("400,413,422"), Low;
    /// Maximum number of consecutive rejected records that are skipped with `errors.tolerance=all`.
    /// One more rejection stops the task. A successful delivery resets the count. -1: no limit.
    MAX_REJECTIONS: Int { min: -1, max: i64::MAX }, Some("20"), Low;
    /// Trusted certificate authorities as PEM text, usually `${file:PATH}`. Empty: the operating
    /// system's authorities are trusted.
    TLS_CA: Text, Some(""), Low;
    /// Client certificate chain for mutual TLS, as PEM text.
    TLS_CERTIFICATE: Text, Some(""), Low;
    /// Unencrypted private key of the client certificate, as PEM text.
    TLS_KEY: Password, Some(""), Low;
};

/// Headers that `http.headers.<name>` may not set. The sink either sets them itself, or they would
/// change the target or the framing of a request.
const RESERVED_HEADERS: [&str; 14] = [
    "connection",
    "content-encoding",
    "content-length",
    "expect",
    "host",
    "idempotency-key",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];

/// The sink's validated configuration. It does not implement `Debug`, because it contains secrets.
pub(crate) struct Settings {
    pub(crate) routes: Arc<Routes>,
    pub(crate) events: EventSettings,
    pub(crate) headers: HeaderMap,
    pub(crate) signer: Signer,
    pub(crate) tls: ClientConfig,
    pub(crate) limits: Limits,
    pub(crate) timeout: Duration,
    pub(crate) statuses: StatusRules,
    pub(crate) retry_policy: RetryPolicy,
}

impl Settings {
    pub(crate) fn read(config: &Config, allowed: &AllowedUrls) -> Result<Self, Problem> {
        let count = |key| usize::try_from(config.int(key)).unwrap_or(1);
        let statuses = |key| Statuses::parse(&config.list(key)).map_err(|it| Problem::new(key, it));
        let limits = Limits {
            requests: count(REQUESTS),
            batch_records: count(BATCH_RECORDS),
            batch_bytes: count(BATCH_BYTES),
            batch_wait: config.millis(BATCH_WAIT),
        };
        let routes = Arc::new(routes(config, allowed, limits)?);

        let settings = Self {
            retry_policy: retry_policy(config, limits)?,
            events: event_settings(config, Arc::clone(&routes))?,
            headers: headers(config, &routes.url)?,
            signer: Signer::parse(config.text(SECRETS)).map_err(|it| Problem::new(SECRETS, it))?,
            tls: tls(config, &routes.url)?,
            routes,
            limits,
            timeout: config.millis(TIMEOUT),
            statuses: StatusRules { retried: statuses(RETRIED)?, rejected: statuses(REJECTED)? },
        };
        settings.batch_problem().or_else(|| settings.simple_problem()).map_or(Ok(settings), Err)
    }

    /// Returns the setting that contradicts the format simple.
    fn simple_problem(&self) -> Option<Problem> {
        const HAS_KEY: &str = "cannot have a key with the format simple, whose events are not \
                               requests for one row; remove the key, or use http.body=row";
        if self.events.format != Format::Simple || !self.routes.is_per_row() {
            return None;
        }
        Some(Problem::new(if self.routes.has_key_in_path() { PATH } else { DELETE_PATH }, HAS_KEY))
    }

    /// Returns the setting that contradicts the size of a batch.
    fn batch_problem(&self) -> Option<Problem> {
        const HAS_KEY: &str = "cannot have a key with batches, because a request has several rows";
        let (key, why) = if !self.limits.is_batched() {
            if self.limits.batch_wait.is_zero() {
                return None;
            }
            (BATCH_WAIT, "has no effect unless a batch can have more than one record")
        } else if self.events.format == Format::Row {
            (BODY, "cannot be row with batches, because a row does not name its operation")
        } else if self.routes.has_key_in_path() {
            (PATH, HAS_KEY)
        } else if self.routes.has_key_in_delete_path() {
            (DELETE_PATH, HAS_KEY)
        } else if self.routes.delete_method.is_some() {
            (DELETE_METHOD, "cannot be used with batches, because a request has several operations")
        } else {
            return None;
        };
        Some(Problem::new(key, why))
    }

    /// Returns the settings that cannot work with the worker's.
    pub(crate) fn conflicts(&self, worker: WorkerOptions) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.retry_policy.max_attempts.is_some() && !worker.keeps_dead_letters {
            let why = "requires errors.tolerance=all and errors.deadletterqueue.topic.name";
            problems.push(Problem::new(MAX_ATTEMPTS, why));
        }
        let sends_only_values = matches!(self.events.format, Format::Value | Format::Simple);
        if self.limits.is_batched() && sends_only_values && worker.has_transforms {
            let why = "must be record for batches with transforms, because a transformed value may \
                       not name its operation";
            problems.push(Problem::new(BODY, why));
        }
        let key_needing_stored_record =
            self.events.setting_that_needs_changes().or(self.routes.routing_setting());
        if let Some(key) = key_needing_stored_record.filter(|_| worker.has_transforms) {
            let why =
                "cannot be combined with transforms, because it uses the record as it is stored";
            problems.push(Problem::new(key, why));
        }
        problems
    }
}

fn body_format(config: &Config) -> Format {
    match config.text(BODY) {
        "value" => Format::Value,
        "row" => Format::Row,
        SIMPLE => Format::Simple,
        _ => Format::Record,
    }
}

fn routes(config: &Config, allowed: &AllowedUrls, limits: Limits) -> Result<Routes, Problem> {
    let url = http_url(config.text(URL)).map_err(|why| Problem::new(URL, why))?;
    allowed.check(&url).map_err(|why| Problem::new(URL, why))?;
    let path = config.given(PATH).map(PathTemplate::parse).transpose();
    let path = path.map_err(|why| Problem::new(PATH, why))?;
    let deletes = DeleteTarget::read(config, &url, allowed)?;

    let method = |key| config.given(key).filter(|name| *name != "auto")?.parse::<Method>().ok();
    Ok(Routes {
        origin: origins(&url, deletes.url.as_ref()),
        url,
        allowed: allowed.clone(),
        path,
        deletes,
        method: method(METHOD).unwrap_or(Method::POST),
        delete_method: method(DELETE_METHOD),
        is_row_body: body_format(config) == Format::Row,
        is_batched: limits.is_batched(),
    })
}

fn retry_policy(config: &Config, limits: Limits) -> Result<RetryPolicy, Problem> {
    let max_attempts = u64::try_from(config.int(MAX_ATTEMPTS)).ok().filter(|limit| *limit > 0);
    if max_attempts.is_some() && limits.requests == 1 {
        let why = format!(
            "requires {REQUESTS} above 1, because attempts count only while other records succeed"
        );
        return Err(Problem::new(MAX_ATTEMPTS, why));
    }

    Ok(RetryPolicy {
        backoff: Backoff::new(config.millis(FIRST_BACKOFF), config.millis(MAX_BACKOFF))
            .with_jitter(Jitter::Half),
        max_attempts,
        max_rejections: config.int(MAX_REJECTIONS).try_into().ok(),
        missing_target_limit: config.millis(NOT_FOUND_LIMIT),
    })
}

fn event_settings(config: &Config, routes: Arc<Routes>) -> Result<EventSettings, Problem> {
    let mode = match config.text(MODE) {
        "events" => Some(Mode::Events),
        "copy" => Some(Mode::Copy),
        _ => None,
    };
    let rules = parsed_list(config, RULES, Rules::from_json)?;
    if mode == Some(Mode::Copy) && rules.filters_changes() {
        let why = format!(
            "cannot have operationTypes or changedColumns with {MODE}=copy, because a copy needs \
             every change of its rows"
        );
        return Err(Problem::new(RULES, why));
    }

    let is_events = mode == Some(Mode::Events);
    let when = When::read(config)?;
    if !is_events && !when.is_empty() {
        return Err(Problem::new(WHEN, format!("requires {MODE}=events")));
    }

    let shape = DestinationShape::read(config)?;
    let keeps_updates = is_events && config.int(EVENTS_VERSION) > 1;
    let rewrites_updates = is_events && !keeps_updates && shape.spec().has_filters();
    let format = body_format(config);
    Ok(EventSettings {
        mode,
        format,
        rules,
        shape: if keeps_updates { shape.for_events() } else { shape },
        when,
        outbox: Outbox::read(config, is_events)?,
        masks: parsed_list(config, MASKS, Masks::from_json)?,
        message_keys: MessageKeys::read(config)?,
        sends_first_rows: is_events && config.flag(EVENTS_SNAPSHOT),
        // The format simple has typed values of its own.
        typed_values: config.flag(TYPED_VALUES) && format != Format::Simple,
        addressing: routes,
        warnings: Vec::from_iter(rewrites_updates.then(error::updates_rewritten)),
        names: SettingNames {
            mode: MODE,
            format: BODY,
            rules: RULES,
            masks: MASKS,
            typed_values: TYPED_VALUES,
        },
    })
}

fn origins(url: &Url, for_deletes: Option<&Url>) -> String {
    let origin = url.origin().ascii_serialization();
    match for_deletes.map(|other| other.origin().ascii_serialization()) {
        Some(other) if other != origin => format!("{origin} or {other}"),
        _ => origin,
    }
}

pub(crate) fn json_list(config: &Config, key: &str) -> Result<Value, Problem> {
    serde_json::from_str(config.given(key).unwrap_or("[]")).map_err(|why| invalid(key, why))
}

fn parsed_list<T: Default>(
    config: &Config,
    key: &str,
    parse: fn(&Value) -> Result<T, String>,
) -> Result<T, Problem> {
    match json_list(config, key)? {
        Value::Array(items) if items.is_empty() => Ok(T::default()),
        list => parse(&list).map_err(|why| invalid(key, why)),
    }
}

fn invalid(key: &str, why: impl std::fmt::Display) -> Problem {
    Problem::new(key, format!("is invalid: {why}"))
}

fn headers(config: &Config, url: &Url) -> Result<HeaderMap, Problem> {
    let given = config.below(HEADERS);
    let mut headers = HeaderMap::new();
    for key in given.keys() {
        let problem = |why: &str| Problem::new(&format!("{HEADERS}{key}"), why);
        let name = HeaderName::try_from(key).map_err(|_| problem("is not a valid header name"))?;
        if RESERVED_HEADERS.contains(&name.as_str()) {
            return Err(problem("is a header that the sink controls; remove it"));
        }
        if name == AUTHORIZATION && has_login(url) {
            return Err(problem("cannot be combined with a user or password in http.url"));
        }
        // A secret from a file often ends with a line break.
        let mut value = HeaderValue::from_bytes(given.text(key).trim().as_bytes())
            .map_err(|_| problem("must not contain line breaks or other control characters"))?;
        value.set_sensitive(true);
        if headers.len() == 100 || headers.insert(name, value).is_some() {
            return Err(problem("repeats another header, or exceeds the limit of 100 headers"));
        }
    }
    Ok(headers)
}

fn tls(config: &Config, url: &Url) -> Result<ClientConfig, Problem> {
    let keys = [TLS_CA, TLS_CERTIFICATE, TLS_KEY];
    let first_given = keys.into_iter().find(|key| config.given(key).is_some());
    if url.scheme() == "http" {
        if let Some(key) = first_given {
            return Err(Problem::new(key, "has no effect unless http.url begins with https://"));
        }
        // A system without a trust store can still use plain HTTP.
        let trust_none = Verification::Full(rustls::RootCertStore::empty());
        return highwater_net::tls::client_config(trust_none, None)
            .map_err(|error| Problem::new(URL, format!("cannot be used: {error}")));
    }

    // The TLS library's error does not name a setting, so choose the one to blame in advance.
    let suspect = match (config.given(TLS_CERTIFICATE), config.given(TLS_KEY)) {
        (Some(_), None) => return Err(Problem::new(TLS_KEY, "is required with a certificate")),
        (None, Some(_)) => return Err(Problem::new(TLS_CERTIFICATE, "is required with a key")),
        (None, None) => TLS_CA,
        (Some(chain), Some(key)) => {
            let [chain, key] = [chain, key].map(|text| text.replace("\\n", "\n").into_bytes());
            let lacks_key = pem::certificates(&chain).is_ok() && pem::private_key(&key).is_none();
            if lacks_key { TLS_KEY } else { TLS_CERTIFICATE }
        }
    };
    // The authorities are read first, so they are at fault if they also fail alone.
    client_config(config, suspect)
        .or_else(|problem| client_config(config, TLS_CA).and(Err(problem)))
}

/// Builds the TLS configuration, and attributes a failure to `suspect`. For [`TLS_CA`], the client's
/// certificate is left out.
fn client_config(config: &Config, suspect: &'static str) -> Result<ClientConfig, Problem> {
    let given = |key: &'static str| {
        // The problem names its own key, so the message must not.
        let setting = if key == suspect { "" } else { key };
        Some(Pem { setting, place: PemPlace::Text(config.given(key)?.into()) })
    };
    let identity = given(TLS_CERTIFICATE).zip(given(TLS_KEY)).filter(|_| suspect != TLS_CA);
    let tls = ClientTls { authorities: given(TLS_CA), identity, verify_host: true };
    tls.config().map_err(|why| match config.given(suspect) {
        Some(_) => Problem::new(suspect, why.trim()),
        None => Problem::new(suspect, "is required, because the system trust store cannot be used"),
    })
}
