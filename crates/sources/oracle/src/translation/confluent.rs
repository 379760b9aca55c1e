//! Translation rules for Confluent's Oracle CDC Source, both self-managed and on Confluent Cloud.

use highwater_connector::PropertyOutcome;

use super::rule::Rule::{By, Chosen, Dropped, Form, Manual, Renamed};
use super::rule::{Rules, Translator, discarded_after, heartbeat};
use super::{Product, takeover};

pub(super) const CONFLUENT: Product = Product {
    classes: &["io.confluent.connect.oracle.cdc.OracleCdcSourceConnector", "OracleCdcSource"],
    defaults: |_| {
        vec![
            ("start.from", "snapshot"),
            ("emit.tombstone.on.delete", "false"),
            ("table.topic.name.template", "${databaseName}.${schemaName}.${tableName}"),
        ]
    },
    rules: RULES,
    format_rules: &[],
    forms: "records use Debezium's JSON envelope instead of a flat row; keys are objects and may map to \
         different partitions",
    start: |_, entries| takeover::of_confluent(entries),
};

const RULES: Rules = &[
    ("oracle.server", Renamed("cdc.database.host")),
    ("oracle.port", Renamed("cdc.database.port")),
    ("oracle.username", Renamed("cdc.database.user")),
    ("oracle.password", Renamed("cdc.database.password")),
    ("oracle.service.name", Renamed("cdc.database.service")),
    ("oracle.sid", By(sid)),
    ("oracle.pdb.name", Renamed("cdc.database.pdbs")),
    ("table.inclusion.regex", By(|it, pattern| tables(it, "cdc.tables.include", pattern))),
    ("table.exclusion.regex", By(|it, pattern| tables(it, "cdc.tables.exclude", pattern))),
    ("table.topic.name.template", By(template)),
    ("start.from", By(start)),
    (
        "emit.tombstone.on.delete",
        Chosen("cdc.tombstones.on.delete", &[("true", "true"), ("false", "false")]),
    ),
    (
        "behavior.on.unparsable.statement",
        Chosen("cdc.on.decode.error", &[("fail", "fail"), ("log", "dlq")]),
    ),
    ("lob.topic.name.template", By(large_objects)),
    ("heartbeat.interval.ms", By(heartbeat)),
    ("max.batch.size", Renamed("cdc.poll.max.records")),
    ("max.retry.time.ms", Renamed("cdc.retry.max.time.ms")),
    ("snapshot.row.fetch.size", Renamed("cdc.snapshot.fetch.size")),
    ("snapshot.threads.per.task", Renamed("cdc.snapshot.threads")),
    ("log.mining.archive.destination.name", Renamed("cdc.archive.destination")),
    ("log.mining.transaction.age.threshold.ms", By(age)),
    (
        "log.mining.transaction.threshold.breached.action",
        Dropped("translated together with the age threshold"),
    ),
    ("key.template", Form("the key is the primary key, or the columns in cdc.key.columns")),
    ("numeric.*", Form("decimals are delivered as strings with the database's digits")),
    ("oracle.date.mapping db.timezone*", Form("times are delivered in the database's text format")),
    ("output.*", Form("the envelope contains the operation, the SCN and the before image")),
    (
        "oracle.ssl.* ssl.*",
        Manual("put the certificates into ewallet.pem, and set cdc.database.wallet.location"),
    ),
    (
        "oracle.kerberos.* ldap.*",
        Manual("use password authentication, and specify the listener in cdc.database.url"),
    ),
    ("oracle.connection.*", Manual("this is a JDBC driver property; see cdc.database.url")),
    ("redo.log.* heartbeat.topic.name", Dropped("Highwater does not use a redo log topic")),
    ("confluent.* kafka.*", Dropped("specific to Confluent Platform")),
    (
        "oracle.dictionary.mode behavior.on.dictionary.mismatch",
        Dropped("the dictionary is chosen automatically for each mining step"),
    ),
    (
        "connection.pool.* poll.linger.ms query.timeout.ms max.buffer.size max.batch.timeout.ms \
         record.buffer.mode oracle.fan.events.enable oracle.validation.* oracle.supplemental.log.level \
         snapshot.by.table.partitions use.transaction.begin.for.mining.session \
         log.mining.end.scn.deviation.ms enable.metrics.collection table.task.reconfig.*",
        Dropped("this tuning does not apply to Highwater's mining"),
    ),
];

fn sid(it: &mut Translator<'_>, sid: &str) -> (PropertyOutcome, String) {
    match it.given("oracle.service.name") {
        None => it.mapped("cdc.database.sid", sid),
        Some(_) => (PropertyOutcome::Dropped, "the service name is used instead".to_owned()),
    }
}

/// Returns the PDB or SID with which Confluent's table names begin.
fn database<'a>(it: &Translator<'a>) -> &'a str {
    it.given("oracle.pdb.name").or_else(|| it.given("oracle.sid")).unwrap_or_default()
}

/// Translates a table pattern. Without containers, Confluent's names begin with the SID, and
/// Highwater's with the schema.
fn tables(it: &mut Translator<'_>, key: &str, pattern: &str) -> (PropertyOutcome, String) {
    if pattern.trim().is_empty() {
        return (PropertyOutcome::Dropped, "the value is empty".to_owned());
    }
    if it.given("oracle.pdb.name").is_some() {
        // The parentheses keep a comma in the pattern from splitting the list.
        return it.mapped(key, &format!("(?:{pattern})"));
    }

    let heads = ["[.]", r"\.", "."].map(|dot| format!("{}{dot}", database(it)));
    let head = heads.iter().find(|head| pattern.trim_start_matches(['^', '(']).starts_with(*head));
    match head {
        Some(head) => {
            it.changed(key, &format!("(?:{})", without(pattern, head)), "without the SID")
        }
        None => {
            (PropertyOutcome::Manual, format!("set {key} to match SCHEMA.TABLE, without the SID"))
        }
    }
}

/// Removes the database name `head` from the start of each `|` alternative of a pattern. Other
/// occurrences stay, because a schema may have the same name as the database.
fn without(pattern: &str, head: &str) -> String {
    let alternative = |text: &str| match text.split_once(head) {
        Some((before, rest)) if before.trim_matches(['^', '(']).is_empty() => {
            format!("{before}{rest}")
        }
        _ => text.to_owned(),
    };
    pattern.split('|').map(alternative).collect::<Vec<_>>().join("|")
}

/// Translates the topic template. Topic names stay the same if the template begins with a fixed
/// word, which becomes `cdc.topic.prefix`.
fn template(it: &mut Translator<'_>, template: &str) -> (PropertyOutcome, String) {
    let name = it.given("name").unwrap_or("oracle");
    let ours = template
        .replace("${fullyQualifiedTableName}", "${databaseName}.${schemaName}.${tableName}")
        .replace("${databaseName}", database(it))
        .replace("${connectorName}", name)
        .replace("${schemaName}", "${schema}")
        .replace("${tableName}", "${table}");
    match ours.split_once('.').filter(|(prefix, _)| !prefix.is_empty() && !prefix.contains("${")) {
        Some((prefix, rest)) => {
            it.new.set("cdc.topic.prefix", prefix);
            it.mapped("cdc.topic.template", &format!("${{prefix}}.{rest}"))
        }
        None => {
            it.new.set("cdc.topic.prefix", name);
            (
                PropertyOutcome::Manual,
                "topic names will change, because they must begin with cdc.topic.prefix and a dot"
                    .to_owned(),
            )
        }
    }
}

fn start(it: &mut Translator<'_>, from: &str) -> (PropertyOutcome, String) {
    if from.trim().parse::<u64>().is_ok() {
        it.new.set("cdc.snapshot.mode", "none");
        return it.mapped("cdc.start.scn", from);
    }
    it.chosen(
        "cdc.snapshot.mode",
        &[("snapshot", "initial"), ("current force_current", "none")],
        from,
    )
}

fn large_objects(it: &mut Translator<'_>, template: &str) -> (PropertyOutcome, String) {
    match template.trim() {
        "" => it.mapped("cdc.lob.mode", "skip"),
        _ => it.changed(
            "cdc.lob.mode",
            "inline",
            "large objects are delivered in their rows, not in separate \
             topics",
        ),
    }
}

fn age(it: &mut Translator<'_>, millis: &str) -> (PropertyOutcome, String) {
    match it.given("log.mining.transaction.threshold.breached.action") {
        Some(action) if action.eq_ignore_ascii_case("discard") => {
            discarded_after(it, millis.trim().parse().ok())
        }
        _ => (
            PropertyOutcome::Dropped,
            "this setting only logs a warning; highwater oracle transactions lists old transactions".to_owned(),
        ),
    }
}
