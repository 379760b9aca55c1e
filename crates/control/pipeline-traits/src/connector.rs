//! Stored connectors, and the settings that mean the same for every source or destination.

use highwater_connector::{SnapshotGap, name_pattern};
use serde_json::Value;

use crate::text::plain;

/// The common name of a source's password setting.
pub const PASSWORD: &str = "database.password";

/// A connector's name and configuration.
#[derive(Clone)]
pub struct Connector {
    /// The name.
    pub name: String,
    /// The settings, as an object of strings.
    pub config: Value,
}

impl Connector {
    /// Pairs a name with a configuration.
    pub fn new(name: &str, config: Value) -> Self {
        Self { name: name.to_owned(), config }
    }

    /// Lists the connectors in the answer to `GET /connectors?expand=info`.
    pub fn all(answer: &Value) -> Vec<Self> {
        let connector = |(name, entry): (&String, &Value)| Self {
            name: name.clone(),
            config: entry["info"]["config"].clone(),
        };
        answer.as_object().into_iter().flatten().map(connector).collect()
    }

    /// Returns the value of a connector setting in lower case, or an empty string if it is not set.
    pub fn setting(&self, key: &str) -> String {
        self.config[key].as_str().unwrap_or_default().trim().to_lowercase()
    }

    /// Returns the items of a setting that is a list.
    pub fn list(&self, key: &str) -> impl Iterator<Item = &str> {
        let items = self.config[key].as_str().unwrap_or_default().split(',');
        items.map(str::trim).filter(|item| !item.is_empty())
    }

    /// Returns true for a source connector of a database with this name.
    pub fn captures(&self, database: &str) -> bool {
        self.config["database.dbname"] == database
            || self.list("database.include.list").any(|item| item == name_pattern(database))
    }
}

/// A source connector, and a sink that reads its trail.
#[derive(Clone)]
pub struct Pipeline {
    /// The source connector.
    pub source: Connector,
    /// The sink.
    pub sink: Connector,
    /// Whether the connectors' hosts and ports also match the URLs that the operator gave. This can
    /// be false for the same database, because a host can have several names.
    pub has_same_hosts: bool,
    /// The data that the source's snapshots can lack, if its kind is known and has any.
    pub snapshot_gap: Option<SnapshotGap>,
}

impl Pipeline {
    /// Pairs two connectors that are known to belong together.
    pub const fn new(source: Connector, sink: Connector) -> Self {
        Self { source, sink, has_same_hosts: true, snapshot_gap: None }
    }

    /// Returns the name of the trail.
    pub fn trail(&self) -> String {
        Vec::from_iter(self.sink.list("topics")).join(",")
    }

    /// Returns the connectors' names.
    pub fn names(&self) -> Connectors<'_> {
        Connectors::new(&self.source.name, &self.sink.name)
    }
}

/// The names of a pipeline's connectors.
#[derive(Clone, Copy)]
pub struct Connectors<'a> {
    /// The source connector.
    pub source: &'a str,
    /// The sink.
    pub sink: &'a str,
}

impl<'a> Connectors<'a> {
    /// Pairs two names.
    pub const fn new(source: &'a str, sink: &'a str) -> Self {
        Self { source, sink }
    }
}

/// Returns true if a setting has this value, in any case.
pub fn is_set(config: &Value, key: &str, value: &str) -> bool {
    config[key].as_str().is_some_and(|text| text.trim().eq_ignore_ascii_case(value))
}

/// Returns true if a sink has the settings with which several sources can share its tables.
pub fn is_merging(sink: &Value) -> bool {
    ["truncate.enabled", "snapshot.delete.enabled"].iter().all(|key| is_set(sink, key, "false"))
}

/// Returns true if a sink appends each change instead of applying it.
pub fn is_history(sink: &Value) -> bool {
    plain(&sink["write.mode"]).trim().eq_ignore_ascii_case("history")
}

/// Returns true if a source connector without an offset resumes from the position that its database
/// has kept, and so takes no initial snapshot.
pub fn adopts_position(source: &Value) -> bool {
    is_set(source, "slot.adopt", "stream")
}

/// Returns true if a source connector is configured to take an initial snapshot of the existing
/// rows.
pub fn has_snapshot_rows(source: &Value) -> bool {
    !matches!(source["snapshot.mode"].as_str(), Some("no_data" | "never" | "schema_only"))
        && !matches!(source["cdc.snapshot.mode"].as_str(), Some("none" | "on_signal"))
}
