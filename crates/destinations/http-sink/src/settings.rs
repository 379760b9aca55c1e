//! The sink's configuration keys and their validation. Validation errors never quote a URL or a
//! header value, because these can contain secrets.

use std::time::Duration;

use highwater_cdc::decode::Image;
use highwater_cdc::rules::events::outbox::Outbox;
use highwater_cdc::rules::events::{MESSAGE_KEY, MessageKeys, SIMPLE, WHEN, When};
use highwater_cdc::rules::shape::{self, DestinationShape};
use highwater_cdc::rules::{Masks, Rules};
use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Boolean, Choice, Int, List, Password, String as Text};
use highwater_connector::{Config, ConfigKey, Problem, WorkerOptions, keys};
use highwater_net::http::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use highwater_net::tls::{ClientConfig, ClientTls, Pem, PemPlace, Verification, pem, rustls};
use highwater_net::{Backoff, Jitter};
use reqwest::{Method, Url};
use serde_json::Value;

use crate::allowed_urls::{AllowedUrls, has_login, http_url};
use crate::deletes::DeleteTarget;
use crate::path::PathTemplate;
use crate::queue::Limits;
use crate::response::{StatusRules, Statuses};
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

/// The form of one record in a request's body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Body {
    Row,
    Value,
    Record,
}

/// The value of `http.mode`: the purpose of a webhook that does more than forward records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    /// Only the application's changes are sent, and no snapshot rows.
    Events,
    /// The receiver is kept equal to the selected rows.
    Copy,
}

/// The options of `http.mode=events`. Both are false in other modes.
pub(crate) struct EventOptions {
    /// Whether the receiver gets an update that crosses a `where` as an insert or a delete.
    pub(crate) rewrites_updates: bool,
    /// Whether the receiver gets each table's first snapshot.
    pub(crate) sends_first_rows: bool,
}

/// The sink's validated configuration. It does not implement `Debug`, because it contains secrets.
pub(crate) struct Settings {
    pub(crate) url: Url,
    /// The URL's scheme, host and port, and those of the URL for deletes if they differ. Logs and error
    /// messages show only these parts.
    pub(crate) origin: String,
    pub(crate) allowed: AllowedUrls,
    pub(crate) path: Option<PathTemplate>,
    pub(crate) deletes: DeleteTarget,
    pub(crate) mode: Option<Mode>,
    method: Method,
    delete_method: Option<Method>,
    pub(crate) rules: Rules,
    pub(crate) masks: Masks,
    pub(crate) shape: DestinationShape,
    pub(crate) when: When,
    pub(crate) outbox: Option<Outbox>,
    pub(crate) events: EventOptions,
    pub(crate) typed_values: bool,
    pub(crate) max_attempts: Option<u64>,
    pub(crate) headers: HeaderMap,
    pub(crate) signer: Signer,
    pub(crate) tls: ClientConfig,
    pub(crate) body: Body,
    /// Whether the event of `format: simple` replaces each [`Body::Value`].
    pub(crate) is_simple: bool,
    pub(crate) message_keys: MessageKeys,
    pub(crate) limits: Limits,
    pub(crate) timeout: Duration,
    pub(crate) backoff: Backoff,
    pub(crate) statuses: StatusRules,
    pub(crate) not_found_limit: Duration,
    pub(crate) max_rejections: u64,
}

impl Settings {
    pub(crate) fn read(config: &Config, allowed: &AllowedUrls) -> Result<Self, Problem> {
        let url = http_url(config.text(URL)).map_err(|why| Problem::new(URL, why))?;
        allowed.check(&url).map_err(|why| Problem::new(URL, why))?;
        let count = |key| usize::try_from(config.int(key)).unwrap_or(1);
        let statuses = |key| Statuses::parse(&config.list(key)).map_err(|it| Problem::new(key, it));
        let body = match config.text(BODY) {
            "value" | SIMPLE => Body::Value,
            "row" => Body::Row,
            _ => Body::Record,
        };
        let path = config.given(PATH).map(PathTemplate::parse).transpose();
        let path = path.map_err(|why| Problem::new(PATH, why))?;
        let method = |key| config.given(key).filter(|name| *name != "auto")?.parse::<Method>().ok();
        let deletes = DeleteTarget::read(config, &url, allowed)?;

        let max_attempts = u64::try_from(config.int(MAX_ATTEMPTS)).ok().filter(|limit| *limit > 0);
        if max_attempts.is_some() && count(REQUESTS) == 1 {
            let why = format!(
                "requires {REQUESTS} above 1, because attempts count only while other records succeed"
            );
            return Err(Problem::new(MAX_ATTEMPTS, why));
        }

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
        let events = EventOptions {
            rewrites_updates: is_events && !keeps_updates && shape.spec().has_filters(),
            sends_first_rows: is_events && config.flag(EVENTS_SNAPSHOT),
        };

        let settings = Self {
            when,
            outbox: Outbox::read(config, is_events)?,
            events,
            mode,
            allowed: allowed.clone(),
            path,
            method: method(METHOD).unwrap_or(Method::POST),
            delete_method: method(DELETE_METHOD),
            rules,
            masks: parsed_list(config, MASKS, Masks::from_json)?,
            shape: if keeps_updates { shape.for_events() } else { shape },
            // The format simple has typed values of its own.
            typed_values: config.flag(TYPED_VALUES) && config.text(BODY) != SIMPLE,
            max_attempts,
            origin: origins(&url, deletes.url.as_ref()),
            deletes,
            headers: headers(config, &url)?,
            signer: Signer::parse(config.text(SECRETS)).map_err(|it| Problem::new(SECRETS, it))?,
            tls: tls(config, &url)?,
            url,
            body,
            is_simple: config.text(BODY) == SIMPLE,
            message_keys: MessageKeys::read(config)?,
            limits: Limits {
                requests: count(REQUESTS),
                batch_records: count(BATCH_RECORDS),
                batch_bytes: count(BATCH_BYTES),
                batch_wait: config.millis(BATCH_WAIT),
            },
            timeout: config.millis(TIMEOUT),
            backoff: Backoff::new(config.millis(FIRST_BACKOFF), config.millis(MAX_BACKOFF))
                .with_jitter(Jitter::Half),
            statuses: StatusRules { retried: statuses(RETRIED)?, rejected: statuses(REJECTED)? },
            not_found_limit: config.millis(NOT_FOUND_LIMIT),
            max_rejections: config.int(MAX_REJECTIONS).try_into().unwrap_or(u64::MAX),
        };
        settings.batch_problem().or_else(|| settings.simple_problem()).map_or(Ok(settings), Err)
    }

    /// Returns the setting that contradicts the format simple.
    fn simple_problem(&self) -> Option<Problem> {
        const HAS_KEY: &str = "cannot have a key with the format simple, whose events are not \
                               requests for one row; remove the key, or use http.body=row";
        if !self.is_simple || !self.is_per_row() {
            return None;
        }
        let is_in_path = self.path.as_ref().is_some_and(PathTemplate::uses_key);
        Some(Problem::new(if is_in_path { PATH } else { DELETE_PATH }, HAS_KEY))
    }

    /// Returns the setting that contradicts the size of a batch.
    fn batch_problem(&self) -> Option<Problem> {
        const HAS_KEY: &str = "cannot have a key with batches, because a request has several rows";
        let (key, why) = if !self.is_batched() {
            if self.limits.batch_wait.is_zero() {
                return None;
            }
            (BATCH_WAIT, "has no effect unless a batch can have more than one record")
        } else if self.body == Body::Row {
            (BODY, "cannot be row with batches, because a row does not name its operation")
        } else if self.path.as_ref().is_some_and(PathTemplate::uses_key) {
            (PATH, HAS_KEY)
        } else if self.has_key_in_delete_path() {
            (DELETE_PATH, HAS_KEY)
        } else if self.delete_method.is_some() {
            (DELETE_METHOD, "cannot be used with batches, because a request has several operations")
        } else {
            return None;
        };
        Some(Problem::new(key, why))
    }

    /// Returns the settings that cannot work with the worker's.
    pub(crate) fn conflicts(&self, worker: WorkerOptions) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.max_attempts.is_some() && !worker.keeps_dead_letters {
            let why = "requires errors.tolerance=all and errors.deadletterqueue.topic.name";
            problems.push(Problem::new(MAX_ATTEMPTS, why));
        }
        if self.is_batched() && self.body == Body::Value && worker.has_transforms {
            let why = "must be record for batches with transforms, because a transformed value may \
                       not name its operation";
            problems.push(Problem::new(BODY, why));
        }
        let key_needing_stored_record =
            self.setting_that_needs_changes().or(self.routing_setting());
        if let Some(key) = key_needing_stored_record.filter(|_| worker.has_transforms) {
            let why =
                "cannot be combined with transforms, because it uses the record as it is stored";
            problems.push(Problem::new(key, why));
        }
        problems
    }

    pub(crate) fn method(&self, is_delete: bool) -> Method {
        match &self.delete_method {
            Some(method) if is_delete => method.clone(),
            None if is_delete && self.is_per_row() => Method::DELETE,
            _ => self.method.clone(),
        }
    }

    /// Returns true if the delete of the row with this key would be a DELETE of a URL that can address other
    /// rows too, although no setting names that method.
    pub(crate) fn deletes_collection(&self, key: Option<&Image<'_>>) -> bool {
        let (_, path) = self.target(true);
        self.delete_method.is_none()
            && self.is_per_row()
            && !path.is_some_and(|path| path.has_whole_key(key))
    }

    /// Returns true if each request's body is a JSON array.
    pub(crate) const fn is_batched(&self) -> bool {
        self.limits.batch_records > 1
    }

    /// Returns the URL for a write or a delete, and the path that is appended to it.
    pub(crate) fn target(&self, is_delete: bool) -> (&Url, Option<&PathTemplate>) {
        if !is_delete {
            return (&self.url, self.path.as_ref());
        }
        let DeleteTarget { url, path, .. } = &self.deletes;
        (url.as_ref().unwrap_or(&self.url), path.as_ref().or(self.path.as_ref()))
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = &PathTemplate> {
        self.path.iter().chain(&self.deletes.path)
    }

    pub(crate) fn has_in_path(&self, key_column: &str) -> bool {
        self.paths().any(|path| path.uses_column(key_column))
    }

    /// Returns a setting that makes a request's URL depend on its record.
    pub(crate) fn routing_setting(&self) -> Option<&'static str> {
        if self.path.is_some() { Some(PATH) } else { self.deletes.setting() }
    }

    pub(crate) fn has_key_in_delete_path(&self) -> bool {
        self.target(true).1.is_some_and(PathTemplate::uses_key)
    }

    /// Returns true if each request carries or addresses one row.
    pub(crate) fn is_per_row(&self) -> bool {
        self.body == Body::Row || self.paths().any(PathTemplate::uses_key)
    }

    /// Returns true if a copy's receiver loses the values that a row lacks.
    pub(crate) fn replaces_documents(&self) -> bool {
        self.mode == Some(Mode::Copy) && self.body == Body::Row && self.method != Method::PATCH
    }

    /// Returns true if masks or typed values change the values in a record.
    pub(crate) fn rewrites(&self) -> bool {
        self.typed_values || !self.masks.is_empty()
    }

    /// Returns true if a message's body or order depends on the columns of its table.
    pub(crate) fn reads_events(&self) -> bool {
        self.is_simple || !self.message_keys.is_empty()
    }

    pub(crate) fn needs_descriptions(&self) -> bool {
        self.rewrites()
            || self.reads_events()
            || !self.rules.is_empty()
            || !self.shape.is_empty()
            || self.mode.is_some()
    }

    /// Returns true if a request depends on a change's table, operation or columns.
    pub(crate) fn reads_changes(&self) -> bool {
        self.needs_descriptions()
            || self.body == Body::Row
            || self.routing_setting().is_some()
            || self.delete_method.is_some()
    }

    /// Returns a setting under which only database changes can be sent.
    pub(crate) fn setting_that_needs_changes(&self) -> Option<&'static str> {
        let used = [
            (MASKS, !self.masks.is_empty()),
            (shape::SETTING, !self.shape.is_empty()),
            (TYPED_VALUES, self.typed_values),
            (BODY, self.body == Body::Row || self.is_simple),
            (MESSAGE_KEY, !self.message_keys.is_empty()),
            (MODE, self.mode.is_some()),
        ];
        used.into_iter().find_map(|(key, is_used)| is_used.then_some(key))
    }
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
