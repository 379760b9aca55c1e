//! Translation rules for Debezium's Oracle connector, releases 1 to 3.

use highwater_connector::{PropertyOutcome, patterns};

use super::rule::Rule::{By, Chosen, Dropped, Form, Kept, Manual, Renamed};
use super::rule::{Rules, Translator, discarded_after, heartbeat};
use super::{Product, Properties, takeover};

pub(super) const DEBEZIUM: Product = Product {
    classes: &["io.debezium.connector.oracle.OracleConnector"],
    defaults,
    rules: RULES,
    format_rules: FORMAT_RULES,
    forms: "the envelope is unchanged; keys and values are JSON without a schema, decimals and times are \
         strings, and keys may map to different partitions",
    start: takeover::of_debezium,
};

const FORMAT_RULES: Rules = &[
    (
        "key.converter* value.converter* header.converter* transforms* predicates* \
         decimal.handling.mode legacy.decimal.handling.strategy time.precision.mode \
         interval.handling.mode binary.handling.mode field.name.adjustment.mode \
         schema.name.adjustment.mode extended.headers.enabled column.include.list column.exclude.list \
         column.mask.* column.truncate.* heartbeat.interval.ms heartbeat.topics.prefix \
         topic.heartbeat.* heartbeat.action.query skipped.operations provide.transaction.metadata \
         topic.transaction signal.enabled.channels signal.data.collection signal.kafka.topic \
         notification.enabled.channels notification.sink.topic.name snapshot.include.collection.list \
         snapshot.select.statement.overrides* column.propagate.source.type \
         datatype.propagate.source.type skip.messages.without.change",
        Kept,
    ),
    ("signal.*", Dropped("the signal topic is read from the server's own log")),
    (
        "sanitize.field.names",
        Chosen("field.name.adjustment.mode", &[("true", "avro"), ("false", "none")]),
    ),
    (
        "message.key.columns",
        // The checks of supplemental logging know only cdc.key.columns, which takes no patterns.
        By(|it, keys| match key_columns(it, keys) {
            (PropertyOutcome::Manual, _) => it.mapped("message.key.columns", keys),
            mapped => mapped,
        }),
    ),
    (
        "incremental.snapshot.chunk.size",
        Dropped("cdc.snapshot.chunk.rows sets the size of all chunks"),
    ),
    ("incremental.snapshot.*", Dropped("snapshots need no watermarks, and follow schema changes")),
];

const RULES: Rules = &[
    ("database.hostname", Renamed("cdc.database.host")),
    ("database.port", Renamed("cdc.database.port")),
    ("database.user", Renamed("cdc.database.user")),
    ("database.password", Renamed("cdc.database.password")),
    ("database.dbname", Renamed("cdc.database.service")),
    ("database.pdb.name", Renamed("cdc.database.pdbs")),
    ("database.url", By(url)),
    ("database.connection.adapter", By(adapter)),
    ("topic.prefix database.server.name", By(prefix)),
    ("table.include.list", By(|it, list| qualified(it, "cdc.tables.include", list, ""))),
    ("table.exclude.list", By(|it, list| qualified(it, "cdc.tables.exclude", list, ""))),
    ("schema.include.list", By(schemas)),
    ("schema.exclude.list", By(|it, list| qualified(it, "cdc.tables.exclude", list, ANY_TABLE))),
    ("column.exclude.list", By(|it, list| qualified(it, "cdc.columns.exclude", list, ""))),
    (
        "column.include.list",
        Manual(
            "list the other columns in cdc.columns.exclude; otherwise, all columns are delivered",
        ),
    ),
    (
        "column.mask.* column.truncate.*",
        Manual("translate without --accept-forms, or exclude the column with cdc.columns.exclude"),
    ),
    ("message.key.columns", By(key_columns)),
    ("log.mining.username.exclude.list", Renamed("cdc.users.exclude")),
    ("log.mining.username.include.list", Manual("list the other users in cdc.users.exclude")),
    (
        "log.mining.clientid.*",
        Manual("transactions can be excluded only by user, with cdc.users.exclude"),
    ),
    ("lob.enabled", Chosen("cdc.lob.mode", &[("true", "inline"), ("false", "skip")])),
    ("unavailable.value.placeholder", Renamed("cdc.unavailable.placeholder")),
    (
        "tombstones.on.delete",
        Chosen("cdc.tombstones.on.delete", &[("true", "true"), ("false", "false")]),
    ),
    ("heartbeat.interval.ms", By(heartbeat)),
    ("max.batch.size", Renamed("cdc.poll.max.records")),
    (
        "log.mining.transaction.retention.ms",
        By(|it, age| discarded_after(it, age.trim().parse().ok())),
    ),
    ("log.mining.transaction.retention.hours", By(retention_hours)),
    (
        "log.mining.archive.log.only.mode",
        Chosen("cdc.capture.mode", &[("true", "archive_only"), ("false", "online")]),
    ),
    (
        "archive.destination.name log.mining.archive.destination.name",
        Renamed("cdc.archive.destination"),
    ),
    (
        "event.processing.failure.handling.mode",
        Chosen("cdc.on.decode.error", &[("fail", "fail"), ("warn skip ignore", "dlq")]),
    ),
    (
        "snapshot.mode",
        Chosen(
            "cdc.snapshot.mode",
            &[
                ("initial", "initial"),
                ("initial_only", "snapshot_only"),
                ("no_data schema_only", "none"),
            ],
        ),
    ),
    ("snapshot.max.threads", Renamed("cdc.snapshot.threads")),
    ("snapshot.fetch.size", Renamed("cdc.snapshot.fetch.size")),
    (
        "snapshot.select.statement.overrides*",
        Manual("specify only the condition in cdc.snapshot.select.override.PDB.OWNER.TABLE"),
    ),
    (
        "snapshot.include.collection.list",
        Manual(
            "set cdc.snapshot.mode=on_signal, and request these tables with highwater oracle resnapshot",
        ),
    ),
    ("skipped.operations", By(skipped)),
    ("decimal.handling.mode", Form("decimals are delivered as strings with the database's digits")),
    (
        "time.precision.mode interval.handling.mode",
        Form("times and intervals are delivered in the database's text format"),
    ),
    ("binary.handling.mode", Form("binary values are Base64-encoded")),
    ("field.name.adjustment.mode sanitize.field.names", Form("column names are not adjusted")),
    (
        "provide.transaction.metadata",
        Manual("there is no transaction topic; each record carries its transaction metadata"),
    ),
    (
        "include.schema.changes",
        Manual("there is no schema change topic; DDL is reported as events in PREFIX.cdc.ops"),
    ),
    ("rac.nodes", Manual("set cdc.rac.enabled=true, and list the instances in cdc.database.url")),
    ("topic.naming.strategy topic.delimiter", Manual("use cdc.topic.template instead")),
    ("signal.* incremental.snapshot.*", Dropped("send signals with highwater oracle signal")),
    ("heartbeat.* topic.heartbeat.prefix", Dropped("heartbeats do not write to the database")),
    (
        "schema.history.* database.history*",
        Dropped("table schemas are read from the data dictionary"),
    ),
    ("schema.name.adjustment.mode", Dropped("records have no named schema")),
    (
        "snapshot.locking.mode snapshot.lock.timeout.ms snapshot.delay.ms",
        Dropped("snapshots do not take locks or wait"),
    ),
    ("log.mining.flush.table.name", Dropped("Highwater does not use a flush table")),
    (
        "log.mining.buffer.*",
        Dropped("open transactions are spilled to disk and journaled automatically"),
    ),
    (
        "log.mining.strategy log.mining.batch.* log.mining.sleep.* log.mining.query.filter.mode \
         log.mining.scn.gap.* log.mining.session.max.ms log.mining.restart.connection \
         log.mining.continuous.mine log.mining.archive.log.* archive.log.hours query.fetch.size \
         max.queue.* poll.interval.ms database.query.timeout.ms retriable.restart.connector.wait.ms",
        Dropped("this tuning does not apply to Highwater's mining"),
    ),
    (
        "database.* driver.*",
        Manual(
            "this is a JDBC driver property; see cdc.database.url and cdc.database.wallet.location",
        ),
    ),
];

/// Pattern suffix that matches every table of a schema.
const ANY_TABLE: &str = r"\.[^.]+";

fn defaults(old: &Properties) -> Vec<(&'static str, &'static str)> {
    let names_tables =
        ["table.include.list", "schema.include.list"].iter().any(|key| old.contains_key(*key));
    let mut defaults = vec![
        ("snapshot.mode", "initial"),
        ("skipped.operations", "t"),
        ("unavailable.value.placeholder", "__debezium_unavailable_value"),
    ];
    defaults.extend((!names_tables).then_some(("table.include.list", ".*")));
    defaults
}

fn url(it: &mut Translator<'_>, url: &str) -> (PropertyOutcome, String) {
    if url.trim().starts_with("jdbc:oracle:thin:@") || url.starts_with("${") {
        return it.mapped("cdc.database.url", url);
    }
    (
        PropertyOutcome::Manual,
        "set cdc.database.url in the form jdbc:oracle:thin:@…, without credentials".to_owned(),
    )
}

fn adapter(_: &mut Translator<'_>, adapter: &str) -> (PropertyOutcome, String) {
    match adapter.to_lowercase().starts_with("logminer") {
        true => (PropertyOutcome::Dropped, "only LogMiner is supported".to_owned()),
        false => (
            PropertyOutcome::Manual,
            "only LogMiner is supported; grant the user the LogMiner privileges".to_owned(),
        ),
    }
}

/// Translates the topic prefix, and sets a template without the PDB, as in Debezium's topic names.
fn prefix(it: &mut Translator<'_>, prefix: &str) -> (PropertyOutcome, String) {
    it.new.set("cdc.topic.template", "${prefix}.${schema}.${table}");
    it.mapped("cdc.topic.prefix", prefix)
}

/// Translates a pattern list and appends it to `key`. Debezium's patterns begin with the schema,
/// and Highwater's with the PDB.
fn qualified(
    it: &mut Translator<'_>,
    key: &str,
    list: &str,
    suffix: &str,
) -> (PropertyOutcome, String) {
    let pdb = it.given("database.pdb.name").map_or(String::new(), |_| r"[^.]+\.".to_owned());
    let new =
        patterns(list).into_iter().map(|item| format!("{pdb}(?:{}){suffix}", unanchored(&item)));
    let all: Vec<String> = it.new.config.get(key).cloned().into_iter().chain(new).collect();
    it.mapped(key, &all.join(","))
}

/// Removes the anchors from a pattern. The whole name is matched anyway, and an anchor would never
/// match in the middle of the translated pattern.
fn unanchored(pattern: &str) -> String {
    let mut plain = String::new();
    let mut previous = ' ';
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        let is_anchor = match letter {
            '^' => !matches!(previous, '[' | '\\'),
            '$' => previous != '\\' && matches!(letters.peek(), None | Some('|' | ')')),
            _ => false,
        };
        plain.extend((!is_anchor).then_some(letter));
        previous = letter;
    }
    plain
}

fn schemas(it: &mut Translator<'_>, list: &str) -> (PropertyOutcome, String) {
    match it.given("table.include.list") {
        None => qualified(it, "cdc.tables.include", list, ANY_TABLE),
        Some(_) => (
            PropertyOutcome::Manual,
            "only cdc.tables.include selects tables; check that it does not match other schemas"
                .to_owned(),
        ),
    }
}

/// Translates `message.key.columns`. Debezium accepts patterns there, but `cdc.key.columns` accepts
/// only names.
fn key_columns(it: &mut Translator<'_>, keys: &str) -> (PropertyOutcome, String) {
    let plain = keys.replace(r"\.", ".").replace(r"\$", "$");
    if plain.contains(['*', '+', '?', '|', '(', '[', '{', '^', '\\']) {
        return (
            PropertyOutcome::Manual,
            "list each table and column in cdc.key.columns, without patterns".to_owned(),
        );
    }
    it.mapped("cdc.key.columns", &plain)
}

fn retention_hours(it: &mut Translator<'_>, hours: &str) -> (PropertyOutcome, String) {
    discarded_after(
        it,
        hours.trim().parse::<i64>().ok().map(|hours| hours.saturating_mul(3_600_000)),
    )
}

fn skipped(_: &mut Translator<'_>, operations: &str) -> (PropertyOutcome, String) {
    match operations.trim() {
        "none" => (PropertyOutcome::Dropped, "no operations are skipped".to_owned()),
        "t" => (
            PropertyOutcome::Changed,
            "TRUNCATE is delivered as op t; on a compacted topic, a TRUNCATE stops the task"
                .to_owned(),
        ),
        _ => (
            PropertyOutcome::Manual,
            "all operations are delivered; filter them in the consumer".to_owned(),
        ),
    }
}
