//! Parses and validates the SQL sink's configuration.
//!
//! `keys` defines the settings, `confluent` adds those of Confluent's JDBC sink, and `role_map` parses
//! the operator's choice of other role names. `naming` derives the names of target tables.

pub(crate) mod confluent;
pub(crate) mod keys;
pub(crate) mod naming;
mod role_map;

use std::collections::BTreeSet;

use highwater_connector::{Config, Problem};
use highwater_database::conversion::Rules;
use highwater_database::postgres::SchemaChoice;
use highwater_database::{Address, ConnectionSettings, DatabaseUrl};
use highwater_sink_task::selection::Selection;

use self::confluent::TableNames;
use self::naming::NameFormat;
pub(crate) use self::role_map::{ROLE_MAP, RoleMap};
use crate::shared::types::Engine;

pub(crate) const ADOPTION: &str = "schema.adopt.enabled";
pub(crate) const ISOLATION: &str = "table.isolation.enabled";
pub(crate) const REVIEW_CONSENT: &str = "schema.review.consent";
pub(crate) const REVIEW_RESULT: &str = "schema.review.result";
pub(crate) const DROP_CONSENT: &str = "schema.drop.consent";
pub(crate) const OVERWRITE_CONSENT: &str = "table.overwrite.consent";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteMode {
    Mirror,
    SoftDelete,
    History,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum InsertMode {
    Upsert,
    Insert,
    Update,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyMode {
    RecordKey,
    RecordValue,
    RecordHeader,
    Kafka,
    None,
}

/// The value of `schema.evolution`: the kinds of schema change that the sink may make in the
/// target. Each variant also allows the changes of the variants before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum EvolutionMode {
    None,
    Basic,
    Widen,
    Follow,
}

/// The value of `schema.copy`: how much of a source table's definition is copied to the target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyLevel {
    None,
    Tables,
    Full,
}

/// The `schema.copy` settings, which control the copying of table definitions from the source's
/// catalog to the target.
#[derive(Clone, Debug)]
pub(crate) struct SchemaCopy {
    pub(crate) level: CopyLevel,
    /// The address and credentials of the source database, if the sink reads its catalog itself.
    pub(crate) source: Option<Address>,
    /// Whether the source connector reads the definitions.
    uses_connector: bool,
    /// The value of [`REVIEW_RESULT`]. Without one, it is filled from the target at its first use.
    pub(crate) reviewed: std::sync::Arc<tokio::sync::OnceCell<BTreeSet<String>>>,
}

impl SchemaCopy {
    fn new(config: &Config) -> Result<Self, Problem> {
        RoleMap::parse(config.text(ROLE_MAP)).map_err(|why| Problem::new(ROLE_MAP, why))?;
        let level = match config.text("schema.copy") {
            "tables" => CopyLevel::Tables,
            "full" => CopyLevel::Full,
            _ => CopyLevel::None,
        };
        let stored = BTreeSet::from_iter(config.list(REVIEW_RESULT).into_iter().map(str::to_owned));
        let reviewed =
            tokio::sync::OnceCell::new_with((!stored.is_empty()).then_some(stored)).into();
        if config.text("schema.source") == "connector" {
            return Ok(Self { level, source: None, uses_connector: true, reviewed });
        }

        let address = || {
            let text = config.given("schema.source.url").ok_or("schema.copy needs it")?;
            let mut url = DatabaseUrl::parse(text)?;
            let password = config.given("schema.source.password");
            url.parameters.extend(password.map(|text| ("password".to_owned(), text.to_owned())));
            Address::of(&ConnectionSettings::for_server(&url)?)
        };

        let invalid =
            |why: String| Problem::new("schema.source.url", format!("cannot be used: {why}"));
        let source = match level {
            // This level reads only the order of keys, and works without it.
            CopyLevel::None => address().ok(),
            _ => Some(address().map_err(invalid)?),
        };
        Ok(Self { level, source, uses_connector: false, reviewed })
    }

    /// Returns true if the sink has a way to the source's catalog.
    pub(crate) const fn has_catalog(&self) -> bool {
        self.uses_connector || self.source.is_some()
    }
}

/// The validated configuration. `keys.rs` documents the keys.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) connector: String,
    /// Whether a topic partition without a checkpoint in the target is read from the consumer
    /// group's committed offset, as in Debezium's sink.
    pub(crate) trusts_group: bool,
    pub(crate) address: Address,
    pub(crate) secrets: Secrets,
    /// The PostgreSQL schemas that are selected in `connection.url`, if any.
    pub(crate) schema: Option<SchemaChoice>,
    pub(crate) write_mode: WriteMode,
    pub(crate) name_format: NameFormat,
    pub(crate) keeps_case: bool,
    /// Whether the names of MySQL tables keep their case even if those of columns do not.
    pub(crate) keeps_mysql_case: bool,
    pub(crate) evolution: EvolutionMode,
    pub(crate) schema_copy: SchemaCopy,
    pub(crate) adopts_tables: bool,
    pub(crate) consented_drops: Vec<String>,
    pub(crate) consented_tables: Vec<String>,
    pub(crate) creates_tables: bool,
    pub(crate) adds_columns: bool,
    /// The table naming rule of Confluent's JDBC sink. Set only if the connector emulates that
    /// sink, in which case Debezium's logical types are also ignored.
    pub(crate) confluent: Option<TableNames>,
    pub(crate) insert_mode: InsertMode,
    pub(crate) key_mode: KeyMode,
    pub(crate) key_fields: Vec<String>,
    pub(crate) deletes: bool,
    pub(crate) truncates: bool,
    /// Whether the end of a snapshot deletes the target rows that the snapshot did not contain.
    pub(crate) sweeps: bool,
    pub(crate) selection: Selection,
    included_fields: Vec<String>,
    excluded_fields: Vec<String>,
    pub(crate) checks_foreign_keys: bool,
    /// Whether a record that violates a foreign key is written again without checks.
    pub(crate) suspends_foreign_keys: bool,
    /// The value of `unique.checks.deferred`: whether a row that violates a unique index is retried
    /// after later changes instead of failing at once.
    pub(crate) defers_unique_checks: bool,
    /// The value of `table.isolation.enabled`; see [`Self::isolates_tables`].
    wants_isolation: bool,
    pub(crate) rules: Rules,
    /// Whether the target's foreign key actions and triggers may run when the sink itself removes rows.
    pub(crate) cleanup_cascades: bool,
    /// Whether the sink stops if a target table appears to be the source table.
    pub(crate) checks_source: bool,
    pub(crate) truncates_times: bool,
    pub(crate) placeholder: String,
    pub(crate) batch_size: usize,
}

/// Returns the name under which the connector's class documents a key.
type KeyName = fn(&'static str) -> &'static str;

impl Settings {
    pub(crate) fn new(config: &Config, trusts_group: bool) -> Result<Self, Problem> {
        Self::with_key_names(config, trusts_group, |key| key)
    }

    pub(crate) fn with_key_names(
        config: &Config,
        trusts_group: bool,
        name: KeyName,
    ) -> Result<Self, Problem> {
        let (address, schema) = address(config)
            .map_err(|why| Problem::new("connection.url", format!("cannot be used: {why}")))?;
        let list = |key| config.list(key).into_iter().map(str::to_owned).collect();
        let format_key = match config.given("table.name.format") {
            Some(_) => "table.name.format",
            None => "collection.name.format",
        };
        let mut settings = Self {
            connector: config.connector().to_owned(),
            trusts_group,
            address,
            secrets: Secrets::default(),
            schema,
            write_mode: match config.text("write.mode") {
                "soft_delete" => WriteMode::SoftDelete,
                "history" => WriteMode::History,
                _ => WriteMode::Mirror,
            },
            name_format: NameFormat::parse(config.text(format_key))
                .map_err(|why| Problem::new(format_key, why))?,
            keeps_case: config.flag("quote.identifiers"),
            keeps_mysql_case: !config.flag("table.name.lowercase"),
            evolution: match config.text("schema.evolution") {
                "none" => EvolutionMode::None,
                "basic" => EvolutionMode::Basic,
                "follow" => EvolutionMode::Follow,
                _ => EvolutionMode::Widen,
            },
            schema_copy: SchemaCopy::new(config)?,
            adopts_tables: config.flag(ADOPTION),
            consented_drops: list(DROP_CONSENT),
            consented_tables: list(OVERWRITE_CONSENT),
            creates_tables: config.text("schema.evolution") != "none",
            adds_columns: config.text("schema.evolution") != "none",
            confluent: None,
            insert_mode: match config.text("insert.mode") {
                "insert" => InsertMode::Insert,
                "update" => InsertMode::Update,
                _ => InsertMode::Upsert,
            },
            key_mode: match config.text("primary.key.mode") {
                "record_value" => KeyMode::RecordValue,
                "record_header" => KeyMode::RecordHeader,
                "kafka" => KeyMode::Kafka,
                "none" => KeyMode::None,
                _ => KeyMode::RecordKey,
            },
            key_fields: list("primary.key.fields"),
            deletes: config.flag("delete.enabled"),
            truncates: config.flag("truncate.enabled"),
            sweeps: config.flag("snapshot.delete.enabled"),
            selection: Selection::read(config)?,
            included_fields: list("field.include.list"),
            excluded_fields: list("field.exclude.list"),
            checks_foreign_keys: config.flag("foreign.key.checks"),
            suspends_foreign_keys: config.flag("foreign.key.checks")
                && config.flag("foreign.key.suspend.enabled"),
            defers_unique_checks: config.flag("unique.checks.deferred"),
            wants_isolation: config.flag(ISOLATION),
            rules: Rules::read(|key| config.given(key)),
            cleanup_cascades: config.flag("cleanup.cascade.enabled"),
            checks_source: config.flag("source.check.enabled"),
            truncates_times: config.flag("time.truncate.enabled"),
            placeholder: config.text("unavailable.value.placeholder").to_owned(),
            batch_size: usize::try_from(config.int("batch.size")).unwrap_or(1),
        };

        // A snapshot must not delete the rows that these settings keep on purpose.
        settings.sweeps &= settings.deletes
            && settings.insert_mode != InsertMode::Insert
            && settings.write_mode != WriteMode::History;
        settings.defers_unique_checks &=
            settings.write_mode == WriteMode::Mirror && settings.insert_mode == InsertMode::Upsert;
        settings.contradiction(name).map_or(Ok(settings), Err)
    }

    /// Returns the first pair of settings that contradict each other.
    fn contradiction(&self, name: KeyName) -> Option<Problem> {
        let mode = name("primary.key.mode");
        let has_row_key = !matches!(self.key_mode, KeyMode::None | KeyMode::Kafka);
        let is_appended = self.write_mode == WriteMode::History;
        let (key, message) = if !self.included_fields.is_empty() && !self.excluded_fields.is_empty()
        {
            (
                "field.exclude.list",
                format!("cannot be combined with {}", name("field.include.list")),
            )
        } else if !has_row_key && !self.key_fields.is_empty() {
            (
                "primary.key.fields",
                format!("has no effect unless {mode} is record_key, record_value or record_header"),
            )
        } else if self.key_mode == KeyMode::None
            && self.insert_mode != InsertMode::Insert
            && !is_appended
        {
            ("primary.key.mode", "cannot be none unless insert.mode is insert".to_owned())
        } else if !has_row_key && self.deletes && !is_appended {
            ("delete.enabled", format!("must be false if {mode} is none or kafka"))
        } else if self.placeholder.is_empty() {
            ("unavailable.value.placeholder", "must not be empty".to_owned())
        } else {
            return None;
        };
        Some(Problem::new(name(key), message))
    }

    /// Returns true if `field.include.list` or `field.exclude.list` is set.
    pub(crate) const fn has_field_list(&self) -> bool {
        !self.included_fields.is_empty() || !self.excluded_fields.is_empty()
    }

    pub(crate) const fn engine(&self) -> Engine {
        match self.address {
            Address::Postgres(_) => Engine::Postgres,
            Address::MySql(..) => Engine::MySql,
        }
    }

    /// Returns true if each target table must contain exactly the rows of its source table. Only
    /// then may a schema change remove values from the target.
    pub(crate) fn is_exact_copy(&self) -> bool {
        self.sweeps && self.write_mode == WriteMode::Mirror
    }

    /// Returns true if a rejected record may stop only its table.
    pub(crate) const fn isolates_tables(&self) -> bool {
        self.wants_isolation && !self.adopts_tables
    }

    /// Returns true if a new read restores all that a table has missed, and removes nothing that the
    /// settings keep.
    pub(crate) fn keeps_current_rows(&self) -> bool {
        self.is_exact_copy() && self.truncates && self.insert_mode == InsertMode::Upsert
    }

    /// Returns true if the sink gives existing rows the default that a `ddl` record carries.
    ///
    /// A sink with a list of columns needs the snapshot, from which it learns that it has left values out.
    /// Under a condition, a default can also move rows into the copy.
    pub(crate) fn applies_defaults(&self) -> bool {
        self.evolution == EvolutionMode::Follow
            && self.is_exact_copy()
            && !self.selection.lists_columns()
            && self.selection.shape().is_empty()
    }

    /// Returns true if these settings let a snapshot or a truncate delete target rows. Each target
    /// table may then receive rows from only one source table.
    pub(crate) fn deletes_rows(&self) -> bool {
        self.sweeps || self.truncates && self.write_mode != WriteMode::History
    }

    /// Returns true if `field.include.list` and `field.exclude.list` select this field of this
    /// topic.
    pub(crate) fn writes(&self, topic: &str, field: &str) -> bool {
        let names_field = |item: &String| {
            item == field || item.split_once(':').is_some_and(|parts| parts == (topic, field))
        };
        let concerns_topic =
            |item: &String| item.split_once(':').is_none_or(|(item_topic, _)| item_topic == topic);
        // An include list applies only to the topics that it has an item for.
        let is_included = !self.included_fields.iter().any(concerns_topic)
            || self.included_fields.iter().any(names_field);
        is_included && !self.excluded_fields.iter().any(names_field)
    }

    /// Returns true if [`Self::writes`] can leave a field out.
    pub(crate) const fn has_field_lists(&self) -> bool {
        !self.included_fields.is_empty() || !self.excluded_fields.is_empty()
    }
}

/// Reads the secrets of a running task again. Outside a task, it has none.
#[derive(Clone, Default)]
pub(crate) struct Secrets(pub(crate) Option<std::sync::Arc<dyn highwater_connector::SinkContext>>);

impl Secrets {
    /// Returns the configuration with its present secrets, and the target's address in it.
    pub(crate) async fn current(&self) -> Option<(Config, Address)> {
        let config = self.0.as_ref()?.current_config().await?;
        let (address, _) = address(&config).ok()?;
        Some((config, address))
    }
}

impl Settings {
    /// Returns the target's address for an additional connection.
    pub(crate) async fn current_address(&self) -> Address {
        self.secrets.current().await.map_or_else(|| self.address.clone(), |(_, address)| address)
    }

    /// Returns the source's address for a new connection, if the sink reads its catalog itself.
    pub(crate) async fn current_source(&self) -> Option<Address> {
        let first = self.schema_copy.source.as_ref()?;
        let current = self.secrets.current().await;
        let source = current.and_then(|(config, _)| SchemaCopy::new(&config).ok()?.source);
        Some(source.unwrap_or_else(|| first.clone()))
    }
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secrets")
    }
}

/// Builds the target's address from the configuration alone. The server's environment is ignored,
/// so that a connector cannot use the server's credentials.
fn address(config: &Config) -> Result<(Address, Option<SchemaChoice>), String> {
    let mut url = DatabaseUrl::parse(config.text("connection.url"))?;
    for (key, parameter) in [("connection.username", "user"), ("connection.password", "password")] {
        url.parameters.extend(config.given(key).map(|it| (parameter.to_owned(), it.to_owned())));
    }
    let settings = ConnectionSettings::for_server(&url)?;
    Ok((Address::of(&settings)?, settings.schemas))
}
