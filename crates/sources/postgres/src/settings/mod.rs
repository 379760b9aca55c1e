//! Parses and validates the configuration, which uses Debezium's key names.

pub(crate) mod condition;
mod debezium;
mod driver;
pub(crate) mod filter;
mod keys;
pub(crate) mod url;

use std::path::PathBuf;
use std::time::Duration;

use highwater_cdc::direct::SINK_KEY;
use highwater_cdc::filter::NameFilter;
use highwater_cdc::rules::events::outbox::message::PREFIXES_KEY;
use highwater_cdc::schema::HANDOVER_KEY;
pub(crate) use highwater_cdc::settings::{
    ChangeHandling, RECORD_LIMIT, Skipped, is_per_table, signals_topic, state_topic,
};
pub(crate) use highwater_cdc::source::SnapshotMode;
use highwater_cdc::source::{Dialect, SourceSettings};
use highwater_connector::{Config, ConnectorError, Problem, RECOVERY_POLICY};
use highwater_database::Address;
use highwater_database::postgres::Login;
use sha2::{Digest as _, Sha256};

use crate::error::code;
use crate::name::{TableName, rule_names};
use condition::check_quoting;
pub use debezium::UNIMPLEMENTED_KEYS;
pub(crate) use debezium::{DEFAULTS, TypeModes, problems};
use filter::Filter;
pub(crate) use keys::definition;

static DIALECT: Dialect = Dialect {
    config_code: code::CONFIG,
    connection_code: code::CONNECTION,
    offset_code: code::OFFSET,
    value_code: code::VALUE,
    check_condition: check_quoting,
};

/// The values of `publication.autocreate.mode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Autocreate {
    /// The publication must already exist.
    Disabled,
    /// A missing publication is created for all tables of the database.
    AllTables,
    /// The publication is created for the captured tables, and missing tables are added.
    Filtered,
    /// A missing publication is created for all tables if every table has a replica identity.
    /// Otherwise it is created for the captured tables only.
    ///
    /// Tables are added to an existing publication only if an include list selects them.
    ///
    /// See rule R8 in `internals/invariants.md`.
    AllIfSafe,
}

/// The policy for a slot that exists without a stored offset.
///
/// See rule P3 in `internals/invariants.md`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Adopt {
    /// Fail to start.
    No,
    /// Resume from the slot's confirmed position.
    Stream,
    /// Drop the slot and start over with a snapshot.
    Resnapshot,
}

/// The values of `snapshot.read.order`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadOrder {
    Auto,
    Key,
    Page,
}

/// A validated configuration. It dereferences to the settings that all database sources share.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) login: Login,
    /// The id of the state topic, with which a running task marks its replication sessions.
    pub(crate) state_topic_id: Option<String>,
    pub(crate) source: SourceSettings,
    /// The formats of arrays, `hstore` values and unknown types. `None` unless
    /// `debezium.defaults=true`.
    pub(crate) types: Option<TypeModes>,
    /// The statement that runs at each heartbeat.
    pub(crate) heartbeat_query: Option<String>,
    /// The filter that selects logical decoding messages by their prefix. `None` if no such
    /// messages are delivered.
    pub(crate) messages: Option<NameFilter>,
    /// The prefixes of the logical decoding messages that the trail gets for outboxes.
    pub(crate) outbox_prefixes: Vec<String>,
    /// Name of the slot.
    pub(crate) slot: String,
    /// Name of the publication.
    pub(crate) publication: String,
    pub(crate) autocreate: Autocreate,
    /// Whether changes of partitions carry the name of the partitioned table.
    pub(crate) via_root: bool,
    /// Whether a new publication includes stored generated columns that no key needs.
    pub(crate) wants_generated: bool,
    /// The filter that selects the captured tables.
    pub(crate) filter: Filter,
    /// The maximum number of rows in one poll of a snapshot.
    pub(crate) fetch_size: usize,
    /// The number of connections that read the initial snapshot in parallel.
    pub(crate) snapshot_threads: usize,
    pub(crate) read_order: ReadOrder,
    /// The sinks that are offered the first snapshot, separated by commas.
    pub(crate) direct_sink: Option<String>,
    /// The action to take when a table's contents change without row events, for example through
    /// `ALTER TABLE` (`table.change.handling.mode`).
    pub(crate) on_table_change: ChangeHandling,
    /// Whether the slot is synchronized to standbys. `None` leaves that to the server's version and role.
    pub(crate) failover: Option<bool>,
    /// The maximum disk space, in bytes, for uncommitted transactions that are spilled to disk.
    pub(crate) spill_limit: u64,
    pub(crate) spill_dir: PathBuf,
    /// A hash of the settings that select which changes are delivered; see [`fingerprint`]. It is
    /// stored, so that a restart can detect a changed configuration.
    pub(crate) fingerprint: String,
    /// Whether a gap record precedes the snapshots after a start over.
    pub(crate) reports_gaps: bool,
    /// Whether the task stops after the restore of a dump, so that an operator decides how to go on.
    pub(crate) stops_at_restore: bool,
    /// Whether an interrupted first snapshot must not replace any change.
    pub(crate) needs_events: bool,
    /// Whether the source may resume from Debezium's offset (rule R6).
    pub(crate) accepts_debezium_offset: bool,
    /// Whether the first snapshots replace changes that were lost with an earlier connector.
    pub(crate) follows_loss: bool,
    /// The token of the cut-over that is handing the trail over to this database.
    pub(crate) handover: Option<String>,
    pub(crate) adopt: Adopt,
    /// Time between two status updates.
    pub(crate) status_interval: Duration,
    /// Time between two periodic checks of the server.
    pub(crate) watch_interval: Duration,
    /// Whether a DDL record carries the constant default of a new column.
    pub(crate) applies_defaults: bool,
    /// The retained WAL, in bytes, above which the status warns.
    pub(crate) wal_warn: u64,
    /// The timeout for creating the slot.
    pub(crate) slot_timeout: Duration,
}

impl std::ops::Deref for Settings {
    type Target = SourceSettings;

    fn deref(&self) -> &SourceSettings {
        &self.source
    }
}

impl Settings {
    /// Builds the settings from a configuration that was parsed with [`definition`].
    ///
    /// # Errors
    /// When a value is invalid or conflicts with another.
    pub(crate) fn new(config: &Config) -> Result<Self, ConnectorError> {
        let key_error = |problem: Problem| DIALECT.wrong_key(&problem);
        let config = &debezium::with_driver_keys(config).map_err(key_error)?;
        check(config)?;
        let text = |name: &str| config.text(name).to_owned();
        let source =
            SourceSettings::new(config, DIALECT.options(config).map_err(key_error)?, &DIALECT)?;
        Ok(Self {
            types: TypeModes::read(config).map_err(key_error)?,
            heartbeat_query: config.given("heartbeat.action.query").map(str::to_owned),
            messages: debezium::messages(config).map_err(key_error)?,
            outbox_prefixes: config.list(PREFIXES_KEY).into_iter().map(str::to_owned).collect(),
            login: login(config)?,
            state_topic_id: None,
            slot: text("slot.name"),
            publication: text("publication.name"),
            autocreate: match config.text("publication.autocreate.mode") {
                "disabled" => Autocreate::Disabled,
                "all_tables" => Autocreate::AllTables,
                "all_tables_if_safe" => Autocreate::AllIfSafe,
                _ => Autocreate::Filtered,
            },
            via_root: config.flag("publish.via.partition.root"),
            wants_generated: config.flag("publish.generated.columns"),
            filter: filter(config)?
                .with(&source.options)
                .following_renames(config)
                .with_extension_rule(config),
            snapshot_threads: size(config, "snapshot.max.threads"),
            read_order: match config.text("snapshot.read.order") {
                "page" => ReadOrder::Page,
                "auto" if !source.is_per_table => ReadOrder::Auto,
                _ => ReadOrder::Key,
            },
            direct_sink: config.given(SINK_KEY).map(str::to_owned),
            on_table_change: source.handling(ChangeHandling::Warn),
            failover: config.text("slot.failover").parse().ok(),
            spill_limit: config.int("transaction.spill.max.bytes").unsigned_abs(),
            spill_dir: match config.text("transaction.spill.dir") {
                "" => std::env::temp_dir(),
                folder => folder.into(),
            },
            fingerprint: fingerprint(config),
            fetch_size: size(config, "snapshot.fetch.size"),
            reports_gaps: config.given(RECOVERY_POLICY).is_some_and(|policy| policy != "manual"),
            stops_at_restore: config
                .given(RECOVERY_POLICY)
                .is_some_and(|policy| policy != "always")
                && !source.snapshot.may_start_over()
                && !source.is_per_table,
            needs_events: config.flag(highwater_cdc::schema::NEED_EVENTS_KEY),
            accepts_debezium_offset: source.modes.is_some()
                || !source.is_per_table && config.flag("debezium.takeover"),
            handover: config.given(HANDOVER_KEY).map(str::to_owned),
            follows_loss: config.given("recovery.gap.enabled") == Some("true"),
            adopt: match config.text("slot.adopt") {
                "stream" => Adopt::Stream,
                "resnapshot" => Adopt::Resnapshot,
                _ => Adopt::No,
            },
            status_interval: config.millis("status.update.interval.ms"),
            watch_interval: config.millis("slot.watch.interval.ms"),
            applies_defaults: config.flag(highwater_cdc::defaults::KEY),
            wal_warn: config.int("slot.wal.warn.bytes").unsigned_abs(),
            slot_timeout: config.millis("slot.create.timeout.ms"),
            source,
        })
    }

    /// Returns true if the rows of the first snapshot have Debezium's `source.snapshot` and `txId`.
    /// Copies need neither, and finding the last row costs queries.
    pub(crate) fn marks_snapshot_rows(&self) -> bool {
        self.options.has_defaults || self.needs_events
    }

    /// Fails if an outbox needs messages that a server of this version does not send.
    pub(crate) fn require_outbox_messages(&self, version: i32) -> Result<(), ConnectorError> {
        if self.outbox_prefixes.is_empty() || version >= 140_000 {
            return Ok(());
        }
        Err(config_error(format!(
            "an outbox of messages ({PREFIXES_KEY}) needs PostgreSQL 14 or later; use an outbox table"
        )))
    }

    /// Returns true if captured tables are added to an existing publication.
    pub(crate) const fn adds_tables(&self) -> bool {
        match self.autocreate {
            Autocreate::Filtered => true,
            Autocreate::AllIfSafe => self.filter.is_explicit(),
            Autocreate::Disabled | Autocreate::AllTables => false,
        }
    }

    /// Returns true if `name` is the signal table, whose inserted rows are commands to the
    /// connector.
    pub(crate) fn is_signal_table(&self, name: &TableName) -> bool {
        self.filter.is_signal_table_name(name)
    }

    /// Returns the configured SQL condition that filters a table's rows in automatic snapshots. The
    /// condition does not apply to snapshots that an operator requests.
    pub(crate) fn snapshot_condition(
        &self,
        name: &TableName,
        ancestors: &[TableName],
    ) -> Option<&str> {
        let names = rule_names(name, ancestors);
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        // As in Debezium, earlier signals are not delivered.
        self.is_signal_table(name)
            .then_some("false")
            .or(self.options.snapshot.condition_of_any(&names))
    }
}

/// Returns a hash of the settings that affect which of a transaction's changes are delivered, such
/// as the table include list.
pub(crate) fn fingerprint(config: &Config) -> String {
    const HASHED_KEYS: [&str; 6] = [
        "database.dbname",
        "publication.name",
        "table.include.list",
        "table.exclude.list",
        "schema.include.list",
        "schema.exclude.list",
    ];
    let mut hash = Sha256::new();
    let mut add = |value: &str| {
        hash.update(value.len().to_le_bytes());
        hash.update(value);
    };
    HASHED_KEYS.iter().for_each(|name| add(config.text(name)));
    // Per-table topics have no DDL events, so events are numbered differently.
    if is_per_table(config) {
        add("table");
    }

    let optional_keys =
        ["signal.data.collection", "message.prefix.include.list", "message.prefix.exclude.list"];
    for key in optional_keys.into_iter().filter(|key| config.given(key).is_some()) {
        add(&format!("{key}={}", config.text(key)));
    }

    if config.given("signal.data.collection").is_some() {
        add(config.text("signal.enabled.channels"));
    }

    let skipping = highwater_cdc::debezium::skipping_fingerprint(config);
    if !skipping.is_empty() {
        add(&skipping);
    }

    let Skipped { insert, update, delete, truncate } = Skipped::of(config);
    let skipped = [(insert, "c"), (update, "u"), (delete, "d"), (truncate, "t")];
    skipped.into_iter().filter(|(is_skipped, _)| *is_skipped).for_each(|(_, letter)| add(letter));
    base16ct::lower::encode_string(&hash.finalize()[..8])
}

fn login(config: &Config) -> Result<Login, ConnectorError> {
    let text = |name: &str| config.text(name).to_owned();
    let timeouts = ["database.connect.timeout.ms", "database.answer.timeout.ms"];
    let [connect, answer] = timeouts.map(|name| config.millis(name));
    let mut login = Login::new(&text, connect, answer).map_err(config_error)?;
    // Of several hosts, the one that has the slot comes first. A standby cannot read a synced slot.
    login.hosts.prefer(format!(
        "EXISTS (SELECT FROM pg_catalog.pg_replication_slots s WHERE slot_name::text = {}
         AND NOT (pg_catalog.pg_is_in_recovery() AND (to_jsonb(s) ->> 'synced' = 'true') IS TRUE))",
        highwater_database::Engine::Postgres.literal(config.text("slot.name"))
    ));
    Ok(login)
}

fn iam_problem(config: &Config) -> Option<Problem> {
    let login = login(&debezium::with_driver_keys(config).ok()?).ok()?;
    Address::Postgres(login).iam_problem("database.hostname")
}

fn size(config: &Config, name: &str) -> usize {
    usize::try_from(config.int(name)).unwrap_or(usize::MAX)
}

fn filter(config: &Config) -> Result<Filter, ConnectorError> {
    let mut excluded = Vec::from_iter(config.given("table.exclude.list"));
    if config.text("bookkeeping.tables.enabled") == "false" {
        excluded.push(r".*\.highwater_(offsets|tables|snapshot_keys)");
    }

    Filter::new(
        config.text("schema.include.list"),
        config.text("schema.exclude.list"),
        config.text("table.include.list"),
        &excluded.join(","),
    )
    .map_err(|error| {
        config_error(format!(
            "a table or schema list contains an invalid regular expression: {error}"
        ))
    })
}

/// Checks the values and combinations that the key definitions cannot express.
fn check(config: &Config) -> Result<(), ConnectorError> {
    let host = config.text("database.hostname");
    if !host.starts_with('/') && (host.contains("://") || host.contains(['@', '='])) {
        return Err(config_error(
            "database.hostname must be only a host name; put the other parts of the URL in database.port, \
             database.user, database.password and database.dbname, or use highwater capture URL --print"
                .to_owned(),
        ));
    }

    for kind in ["table", "schema"] {
        let lists = ["include", "exclude"].map(|list| format!("{kind}.{list}.list"));
        if lists.iter().all(|list| !config.text(list).trim().is_empty()) {
            return Err(config_error(format!("{} and {} cannot both be set", lists[0], lists[1])));
        }
    }

    if config.text("snapshot.read.order") == "page" && is_per_table(config) {
        return Err(config_error(
            "snapshot.read.order=page needs topic.routing=trail, because only a trail tells its \
             readers that an interrupted table starts again"
                .to_owned(),
        ));
    }

    if config.given(PREFIXES_KEY).is_some() && is_per_table(config) {
        return Err(config_error(format!(
            "{PREFIXES_KEY} needs topic.routing=trail; otherwise use message.prefix.include.list"
        )));
    }

    let slot = config.text("slot.name");
    let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    if slot.is_empty() || slot.len() > 63 || !slot.bytes().all(fits) {
        return Err(config_error(format!(
            "slot.name {slot:?} must consist of 1 to 63 lower-case letters, digits and '_'"
        )));
    }
    if !(1..=63).contains(&config.text("publication.name").len()) {
        return Err(config_error("publication.name must be 1 to 63 bytes long".to_owned()));
    }
    login(config).map(drop)
}

fn config_error(what: String) -> ConnectorError {
    DIALECT.wrong_config(what)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_cdc::encode::JSON_CONVERTER;

    use super::*;

    fn config(pairs: &[(&str, &str)]) -> Config {
        let mut values: BTreeMap<String, String> = [
            ("database.hostname", "h"),
            ("database.user", "u"),
            ("database.dbname", "d"),
            ("topic.prefix", "shop"),
        ]
        .iter()
        .chain(pairs)
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
        values.retain(|_, value| value != "<absent>");
        definition().parse(&values, &[]).unwrap()
    }

    #[test]
    fn default_settings_match_debezium() {
        let settings = Settings::new(&config(&[])).unwrap();
        assert_eq!(
            (settings.slot.as_str(), settings.publication.as_str()),
            ("debezium", "dbz_publication")
        );
        assert_eq!(settings.autocreate, Autocreate::Filtered);
        assert_eq!(settings.snapshot, SnapshotMode::Initial);
    }

    #[test]
    fn invalid_or_conflicting_values_are_rejected() {
        for pairs in [
            [("table.include.list", "a.b"), ("table.exclude.list", "a.c")],
            [("topic.prefix", "a b"), ("snapshot.mode", "never")],
            [("slot.name", "Shop"), ("snapshot.mode", "never")],
            [("table.include.list", "a.("), ("snapshot.mode", "never")],
            [("skipped.operations", "t,r"), ("snapshot.mode", "never")],
            [("publication.name", ""), ("snapshot.mode", "never")],
            [("database.sslmode", "verify-ca"), ("snapshot.mode", "never")],
            [("database.sslcert", "/c.pem"), ("snapshot.mode", "never")],
            [("tombstones.on.delete", "true"), ("topic.routing", "trail")],
            [("decimal.handling.mode", "precise"), ("topic.routing", "table")],
            [("key.converter", JSON_CONVERTER), ("topic.routing", "table")],
        ] {
            assert_eq!(Settings::new(&config(&pairs)).unwrap_err().code, code::CONFIG, "{pairs:?}");
        }
    }

    const FORMS: [(&str, &str); 5] = [
        ("key.converter", JSON_CONVERTER),
        ("value.converter", JSON_CONVERTER),
        ("decimal.handling.mode", "precise"),
        ("time.precision.mode", "connect"),
        ("binary.handling.mode", "bytes"),
    ];

    #[test]
    fn debezium_value_modes_must_all_be_set_together() {
        let table = [("topic.routing", "table")];
        let stated: Vec<_> = FORMS.into_iter().chain(table).collect();
        let forms = Settings::new(&config(&stated)).unwrap().modes.unwrap();
        assert!(forms.key_schema && forms.value_schema);
        assert_eq!(Settings::new(&config(&table)).unwrap().modes, None);
        for missing in 0..FORMS.len() {
            let mut pairs = stated.clone();
            let (key, _) = pairs.remove(missing);
            let error = Settings::new(&config(&pairs)).unwrap_err();
            assert!(error.what.contains(key), "{error}");
        }
        let on_a_trail = Settings::new(&config(&FORMS)).unwrap_err();
        assert!(on_a_trail.what.contains("topic.routing=table"), "{on_a_trail}");
    }

    #[test]
    fn fingerprint_depends_only_on_what_is_captured() {
        let base = fingerprint(&config(&[]));
        assert_eq!(base, fingerprint(&config(&[("snapshot.fetch.size", "7")])));
        assert_ne!(base, fingerprint(&config(&[("table.include.list", "public.a")])));
        assert_ne!(base, fingerprint(&config(&[("publication.name", "other")])));
        assert_ne!(base, fingerprint(&config(&[("skipped.operations", "t")])));
        assert_ne!(base, fingerprint(&config(&[("topic.routing", "table")])));
    }

    #[test]
    fn a_password_is_not_printed() {
        let settings = Settings::new(&config(&[("database.password", "hush")])).unwrap();
        assert!(!format!("{settings:?}").contains("hush"));
    }
}
