//! The sink's validated settings.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_connector::{Config, Problem};
use serde::Deserialize;

use super::body::Mapping;
use super::keys;
use super::reporter::{Reporter, both_spellings};
use super::write::Operation;
use crate::connection::Connection;
use crate::keys::{choice, count, ensure, name, needed};
use crate::query::is_name;

#[derive(Debug)]
pub(super) enum Routing {
    Fixed(String),
    ByTopic(BTreeMap<String, String>),
    ByHeader { header: String, allowed: Vec<String> },
}

/// The settings that determine whether a record creates, updates or deletes a row. The record's
/// operation header takes precedence over the other settings.
#[derive(Debug)]
pub(super) struct Operations {
    /// The name of the record header that specifies the operation. Empty if no header is read.
    pub(super) header: String,
    pub(super) is_header_required: bool,
    /// True if the operation header is also obeyed on success and error reports from another
    /// ServiceNow sink.
    ///
    /// Otherwise the header is ignored on those records, because there it only describes a past
    /// write.
    pub(super) obeys_reports: bool,
    /// The operation for a record that has no operation header. If `None`, the operation is
    /// inferred from the record's key and value.
    pub(super) fixed: Option<Operation>,
}

/// The strategy that prevents duplicate rows when a create has an unknown outcome.
#[derive(Debug)]
pub(super) enum Creates {
    /// No protection: the create is retried, which can duplicate the row.
    Repeated,
    /// The create is never retried after an unknown outcome.
    Once,
    /// Before a row is created, the sink looks for an existing row with the record's value in this
    /// correlation column.
    Correlated(String),
    /// The new row's `sys_id` is derived from the record, so a retry cannot create a second row.
    Derived,
}

/// The values of `snow.sink.sys.id.precedence`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Precedence {
    Reject,
    Key,
    Value,
}

/// The values of `snow.sink.unknown.field.behavior`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum UnknownFields {
    Fail,
    Drop,
    Report,
    Passthrough,
}

/// The values of `snow.sink.not.found.behavior`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum NotFound {
    Fail,
    Ignore,
    Create,
}

/// The values of `snow.sink.unapplied.write.behavior`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum OnUnapplied {
    Reject,
    Warn,
    Ignore,
}

/// The values of `behavior.on.api.errors`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum OnErrors {
    Fail,
    Log,
    Ignore,
}

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) uses_import_sets: bool,
    pub(super) routing: Routing,
    pub(super) operations: Operations,
    pub(super) update: Operation,
    pub(super) id_key_field: String,
    pub(super) id_value_field: String,
    pub(super) precedence: Precedence,
    pub(super) rejects_invalid_keys: bool,
    pub(super) mapping: Mapping,
    pub(super) has_display_values: bool,
    pub(super) on_unapplied: OnUnapplied,
    pub(super) unknown_fields: UnknownFields,
    pub(super) in_flight: usize,
    pub(super) has_lanes_by_key: bool,
    pub(super) batch_size: usize,
    pub(super) creates: Creates,
    pub(super) settle: Duration,
    pub(super) settles_all_at_start: bool,
    pub(super) not_found: NotFound,
    pub(super) on_errors: OnErrors,
    pub(super) reporter: Reporter,
    /// A warning for each configured setting that has no effect (rule U5 in
    /// `internals/invariants.md`).
    pub(super) warnings: Vec<String>,
}

impl Settings {
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        let in_flight = count(config, keys::IN_FLIGHT);
        let unknown_fields = choice(config, keys::UNKNOWN_FIELDS)?;
        let is_within = in_flight <= Connection::read(config)?.permits;
        ensure(is_within, keys::IN_FLIGHT, "must not exceed snow.http.max.concurrent.requests")?;
        let reporter = Reporter::read(config)?;
        if unknown_fields == UnknownFields::Report && reporter.error_topic.is_none() {
            needed(config, keys::ERROR_TOPIC, keys::UNKNOWN_FIELDS)?;
        }

        Ok(Self {
            uses_import_sets: uses_import_sets(config)?,
            routing: routing(config)?,
            operations: operations(config)?,
            update: choice(config, keys::UPDATE_METHOD)?,
            id_key_field: config.text(keys::ID_KEY_FIELD).trim().to_owned(),
            id_value_field: config.text(keys::ID_VALUE_FIELD).trim().to_owned(),
            precedence: choice(config, keys::ID_PRECEDENCE)?,
            rejects_invalid_keys: config.text(keys::INVALID_KEYS) == "reject",
            mapping: Mapping::read(config)?,
            has_display_values: config.flag(keys::DISPLAY_INPUT),
            on_unapplied: choice(config, keys::UNAPPLIED)?,
            unknown_fields,
            in_flight,
            has_lanes_by_key: config.text(keys::ORDERING) == "key",
            batch_size: count(config, keys::BATCH_SIZE),
            creates: creates(config)?,
            settle: config.millis(keys::SETTLE),
            settles_all_at_start: config.text(keys::SETTLE_AT_START) == "all",
            not_found: choice(config, keys::NOT_FOUND)?,
            on_errors: choice(config, keys::ON_ERRORS)?,
            reporter,
            warnings: warnings(config),
        })
    }
}

fn routing(config: &Config) -> Result<Routing, Problem> {
    match config.text(keys::ROUTING) {
        "topic_map" => tables_by_topic(config).map(Routing::ByTopic),
        "header" => {
            needed(config, keys::TABLE_ALLOWLIST, keys::ROUTING)?;
            let allowed: Vec<String> =
                config.list(keys::TABLE_ALLOWLIST).into_iter().map(Into::into).collect();
            ensure(
                allowed.iter().all(|it| is_name(it)),
                keys::TABLE_ALLOWLIST,
                "must contain valid table names",
            )?;
            Ok(Routing::ByHeader {
                header: config.text(keys::TABLE_HEADER).trim().to_owned(),
                allowed,
            })
        }
        _ => name(config, keys::TABLE).map(Routing::Fixed),
    }
}

fn tables_by_topic(config: &Config) -> Result<BTreeMap<String, String>, Problem> {
    let mut tables = BTreeMap::new();
    for key in config.keys().filter(|key| !config.text(key).is_empty()) {
        if let Some(topic) =
            key.strip_prefix("snow.sink.topic.").and_then(|it| it.strip_suffix(".table"))
        {
            tables.insert(topic.to_owned(), name(config, key)?);
        }
    }
    ensure(
        !tables.is_empty(),
        keys::ROUTING,
        "is topic_map, but no snow.sink.topic.<topic>.table is set",
    )?;
    Ok(tables)
}

fn operations(config: &Config) -> Result<Operations, Problem> {
    let mode = config.text(keys::OPERATION_MODE);
    let fixed = || {
        needed(config, keys::OPERATION_FIXED, keys::OPERATION_MODE)?;
        choice(config, keys::OPERATION_FIXED)
    };
    Ok(Operations {
        header: config.text(keys::OPERATION_HEADER).trim().into(),
        is_header_required: mode == "header" && config.flag(keys::OPERATION_REQUIRED),
        obeys_reports: mode == "header",
        fixed: (mode == "fixed").then(fixed).transpose()?,
    })
}

/// Returns a warning for each configuration key that is set but has no effect. These keys are not
/// errors, for compatibility with OSO's ServiceNow connector.
fn warnings(config: &Config) -> Vec<String> {
    let mode_specific = [
        (keys::OPERATION_FIXED, "fixed", config.given(keys::OPERATION_FIXED).is_some()),
        (keys::OPERATION_REQUIRED, "header", config.flag(keys::OPERATION_REQUIRED)),
    ];
    let mut warnings = Vec::new();
    for (key, mode, is_set) in mode_specific {
        if is_set && config.text(keys::OPERATION_MODE) != mode {
            warnings.push(format!("{key} is ignored without {}={mode}", keys::OPERATION_MODE));
        }
    }
    if both_spellings(config, keys::BOOTSTRAP) != [None, None] {
        let key = keys::BOOTSTRAP;
        warnings.push(format!("{key} is ignored: reports are written to the server's own log"));
    }
    warnings
}

fn uses_import_sets(config: &Config) -> Result<bool, Problem> {
    let is_used = config.text(keys::API) == "import_set";
    let table_api_only = [
        (keys::IDENTITY, "derived"),
        (keys::AMBIGUOUS, "correlation_lookup"),
        (keys::DISPLAY_INPUT, "true"),
        (keys::OPERATION_FIXED, "delete"),
    ];
    match table_api_only.into_iter().find(|(key, value)| is_used && config.text(key) == *value) {
        Some((key, value)) => {
            Err(Problem::new(key, format!("cannot be {value} with snow.sink.api=import_set")))
        }
        None => Ok(is_used),
    }
}

fn creates(config: &Config) -> Result<Creates, Problem> {
    match (config.text(keys::IDENTITY), config.text(keys::AMBIGUOUS)) {
        ("derived", "correlation_lookup") => Err(Problem::new(
            keys::IDENTITY,
            "is derived, which cannot be combined with correlation_lookup",
        )),
        ("derived", _) => Ok(Creates::Derived),
        (_, "correlation_lookup") => name(config, keys::CORRELATION).map(Creates::Correlated),
        (_, "retry") => Ok(Creates::Repeated),
        _ => Ok(Creates::Once),
    }
}
