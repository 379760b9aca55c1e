//! Translates the configuration of a Confluent ServiceNow source or sink, either self-managed or
//! from Confluent Cloud. Unknown keys are reported for manual translation.

use std::collections::BTreeMap;

use highwater_connector::{PropertyOutcome, Translation};

use crate::clock::Second;

type Properties = BTreeMap<String, String>;

/// Keys of Confluent's connector that have a direct equivalent, as pairs of old and new names.
const RENAMED: &[(&str, &str)] = &[
    ("servicenow.url", "snow.url"),
    ("servicenow.user", "snow.auth.username"),
    ("servicenow.username", "snow.auth.username"),
    ("connection.user", "snow.auth.username"),
    ("servicenow.password", "snow.auth.password"),
    ("connection.password", "snow.auth.password"),
    ("oauth2.token.url", "snow.oauth.token.url"),
    ("oauth2.client.id", "snow.oauth.client.id"),
    ("oauth2.client.secret", "snow.oauth.client.secret"),
    ("oauth2.client.scope", "snow.oauth.scope"),
    ("proxy.url", "snow.http.proxy.url"),
    ("connection.timeout.ms", "snow.http.connect.timeout.ms"),
    ("read.timeout.ms", "snow.http.request.timeout.ms"),
    ("retry.backoff.ms", "snow.retry.initial.backoff.ms"),
    ("batch.max.rows", "snow.source.batch.size"),
    ("request.interval.ms", "snow.source.poll.interval.ms"),
    ("kafka.topic", "snow.table.t1.topic"),
];

/// The Kafka Connect configuration keys that are copied unchanged, separated by spaces. Keys below
/// them, such as `transforms.x.type`, are copied too.
const COPIED: &str = "name tasks topics key.converter value.converter header.converter transforms predicates \
                    errors topic.creation producer.override consumer.override behavior.on.api.errors";

/// The keys of Confluent's connector that have no equivalent and are dropped, separated by spaces.
/// Keys that start with one of these names and a dot are dropped too.
const DROPPED: &str = "confluent kafka reporter tables.num write.timeout.ms \
                       retry.backoff.policy retry.on.status.codes";

/// A translation of a Confluent configuration in progress. Its report lists the keys that are
/// dropped or need manual translation.
#[derive(Default)]
struct Translator(Translation);

/// Translates the configuration of a Confluent ServiceNow connector into Highwater's.
///
/// `last_poll` is the UTC time of the old connector's last poll. If it is given, the new source
/// starts reading `margin` seconds before that time.
///
/// # Errors
/// Fails if the configuration belongs to another connector, or if `last_poll` is not a valid time.
pub fn translate(
    old: &Properties,
    last_poll: Option<&str>,
    margin: u32,
) -> Result<Translation, String> {
    let class = old
        .get("connector.class")
        .filter(|it| it.contains("ServiceNow") && !old.contains_key("snow.url"));
    let is_sink = class
        .ok_or("connector.class is not one of Confluent's ServiceNow connectors")?
        .contains("Sink");
    let start = last_poll
        .map(|it| {
            time(it).ok_or("the time of the last poll must have the format yyyy-MM-dd HH:mm:ss")
        })
        .transpose()?;
    let mut new = Translator::default();
    let mut rest = old.clone();
    rest.remove("connector.class");
    if is_sink {
        new.begin_sink(&mut rest);
    }

    for (key, value) in &rest {
        if let Err(manual_step) = new.translate_key(key, value) {
            new.0.tell(key, PropertyOutcome::Manual, manual_step);
        }
    }

    if !is_sink {
        new.end_source(start.map(|start| start.minus(margin.into())));
    }
    Ok(new.0)
}

impl Translator {
    fn set(&mut self, key: &str, value: impl ToString) {
        self.0.set(key, value);
    }

    /// Sets the configuration keys that make Highwater's sink behave as Confluent's sink does by
    /// default.
    fn begin_sink(&mut self, old: &mut Properties) {
        self.set("connector.class", "servicenow-sink");
        self.set("snow.sink.table", old.remove("servicenow.table").unwrap_or_default());
        self.set("snow.sink.update.method", "PUT");
        self.set("snow.sink.sys.id.key.field", "sysId");
        // Confluent's sink takes the ID from the key only, so a value that has a `sys_id` still
        // creates a row.
        self.set("snow.sink.sys.id.value.field", "");
        self.set("snow.sink.unknown.field.behavior", "passthrough");
        let name = old.get("name").cloned().unwrap_or_default();
        for (old_kind, new_kind) in [("result", "success"), ("error", "error")] {
            let topic = old
                .remove(&format!("reporter.{old_kind}.topic.name"))
                .unwrap_or(format!("{name}-{new_kind}"));
            self.set(&format!("reporter.{new_kind}.topic"), topic.replace("${connector}", &name));
        }
    }

    fn end_source(&mut self, start: Option<Second>) {
        let alias =
            |key: &String| Some(key.strip_prefix("snow.table.")?.strip_suffix(".name")?.to_owned());
        let aliases: Vec<_> = self.0.config.keys().filter_map(alias).collect();
        self.set("connector.class", "servicenow-source");
        self.set("snow.tables", aliases.join(","));
        self.set("snow.source.schema.mode", "strings");
        for (alias, start) in aliases.iter().filter_map(|alias| Some((alias, start?))) {
            self.set(&format!("snow.table.{alias}.start.timestamp"), start);
        }
    }

    /// Translates one key. An error says what the user must do manually.
    fn translate_key(&mut self, key: &str, value: &str) -> Result<(), &'static str> {
        let number = || value.trim().parse::<u32>().map(u64::from).map_err(|_| "is not a number");
        let of_table = key.strip_prefix("table").and_then(|rest| rest.split_once('.'));
        if let Some((index, rest)) = of_table.filter(|(index, _)| index.parse::<u8>().is_ok()) {
            return self.translate_table_key(index, rest, value);
        }

        match (key, RENAMED.iter().find(|(old, _)| *old == key)) {
            (_, Some((_, new))) => self.set(new, value),
            ("auth.type", _) => self.set("snow.auth.type", value.to_lowercase()),
            ("poll.interval.s", _) => self.set("snow.source.poll.interval.ms", 1000 * number()?),
            ("retry.max.times" | "max.retries", _) => {
                self.set("snow.retry.max.attempts", number()? + 1)
            }
            ("servicenow.table", _) => self.translate_table_key("1", "name", value)?,
            ("servicenow.since", _) => self.translate_table_key("1", "start.timestamp", value)?,
            _ if key.ends_with("view.variable.prefix") && !value.is_empty() => {
                self.set("snow.table.t1.timestamp.field", format!("{value}_sys_updated_on"));
                self.set("snow.table.t1.sys.id.field", format!("{value}_sys_id"));
            }
            _ if is_below(COPIED, key) => self.set(key, value),
            _ if is_below(DROPPED, key) || value.is_empty() => {
                self.0.tell(key, PropertyOutcome::Dropped, NOT_NEEDED)
            }
            _ if key.contains("ssl.") => {
                return Err("convert the store to PEM, and set snow.tls.*");
            }
            _ if key.ends_with(".format") => return Err("set key.converter and value.converter"),
            _ => return Err(UNKNOWN),
        }
        Ok(())
    }

    fn translate_table_key(
        &mut self,
        index: &str,
        key: &str,
        value: &str,
    ) -> Result<(), &'static str> {
        let mut set =
            |key: &str, value: &str| self.set(&format!("snow.table.t{index}.{key}"), value);
        match key {
            "name" | "topic" | "batch.size" | "timestamp.field" | "query.category" => {
                set(key, value)
            }
            "display.value" | "exclude.reference.link" | "query.domain" => {
                set(key, &value.to_lowercase())
            }
            "allowlisted.fields" => set("fields", value),
            "request.interval.ms" => set("poll.interval.ms", value),
            "start.timestamp" => set(
                key,
                &time(value).ok_or("is not a valid time; set start.timestamp")?.to_string(),
            ),
            "count.records" | "suppress.pagination.header" | "request.parameters.separator" => {
                self.0.tell(&format!("table{index}.{key}"), PropertyOutcome::Dropped, NOT_NEEDED);
            }
            "pagination.query" | "pagination.query.field" => {
                return Err(
                    "copy the filter, without ${offset} and ORDERBY, into the table's query key",
                );
            }
            _ => return Err(UNKNOWN),
        }
        Ok(())
    }
}

const NOT_NEEDED: &str = "not needed";
const UNKNOWN: &str = "has no known equivalent";

/// Returns true if `key` is one of the space-separated `heads`, or starts with one and a dot.
fn is_below(heads: &str, key: &str) -> bool {
    let mut rests = heads.split(' ').filter_map(|head| key.strip_prefix(head));
    rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Parses a date, or a UTC time in the instance's format or in ISO 8601.
fn time(text: &str) -> Option<Second> {
    let text = text.trim().trim_end_matches('Z').replace('T', " ");
    Second::parse(&text).or_else(|| Second::parse(&format!("{text} 00:00:00")))
}
