//! Decides which target tables a sink must not overwrite (rule R15). No I/O.
//!
//! After a cut-over, no sink writes a table that was moved, or takes over any other table that has
//! rows. A pipeline file also takes over no table that has been copied before. The evidence is in
//! `highwater_tables`, and outlives its pipeline. `highwater allow-overwrite` stores a grant there,
//! which exempts one sink. The database stays protected from all others.
//!
//! `statements` has the SQL that reads and writes these rows.

pub(crate) mod statements;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use highwater_connector::{name_parts, qualified_name};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::shared::sql::bookkeeping::{RowContents, RowKey, SingleRow, StoredRow};
use crate::shared::types::Engine;

/// The time within which a sink must use a grant.
const GRANT_LIFETIME: Duration = Duration::from_hours(1);

/// The remedy for a promoted copy's sink that keeps the applications' rows.
pub(crate) const KEEP_PROMOTED: &str = "repeat highwater pipeline promote if it was interrupted, and otherwise \
                                        remove this destination from the pipeline";

/// A target table's name, in the form in which it is compared. A sink may fold names.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ProtectedName(String);

impl ProtectedName {
    pub(crate) fn new(schema: &str, table: &str) -> Self {
        Self(qualified_name(schema, table).to_lowercase())
    }

    fn of_stored(name: &str, default_schema: &str) -> Self {
        let mut parts = name_parts(name);
        let table = parts.pop().unwrap_or_default();
        Self::new(parts.last().map_or(default_schema, String::as_str), &table)
    }
}

/// Returns the schemas whose `highwater_tables` may protect a table of `schema`. The pipeline that
/// was cut over may have had another default schema than this session.
pub(crate) fn guarding_schemas<'a>(
    engine: Engine,
    default_schema: &'a str,
    schema: &'a str,
) -> BTreeSet<&'a str> {
    let mut schemas = BTreeSet::from([default_schema, schema]);
    if engine == Engine::Postgres {
        schemas.insert("public");
    }
    schemas
}

/// The members of a cut-over's marker that the sink needs. An unreadable marker protects the target.
#[derive(Default, Deserialize)]
#[serde(default)]
struct CutoverRow {
    phase: String,
    until: i64,
    /// Releases up to 0.4.0 store none.
    id: Option<String>,
    is_promotion: bool,
}

/// The effect of a sink's own cut-over on its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OwnCutover {
    /// There is none, or applications were not told to use the target yet.
    None,
    /// The sink may apply the records before this offset.
    Applying(i64),
    /// The sink is stopped permanently.
    Stopped,
    /// The pipeline no longer exists, so a sink of this name is another one.
    Removed,
}

/// The rows of one sink.
#[derive(Default)]
struct SinkRows {
    cutover: Option<CutoverRow>,
    /// Whether an earlier sink of this name was cut over.
    was_moved: bool,
    written: BTreeSet<ProtectedName>,
    /// The tables of earlier sinks of this name.
    retained: BTreeSet<ProtectedName>,
    exempt_from: Option<BTreeSet<String>>,
}

impl SinkRows {
    fn own_cutover(&self) -> OwnCutover {
        let Some(row) = &self.cutover else { return OwnCutover::None };
        match row.phase.as_str() {
            "verified" => OwnCutover::None,
            "applying" => OwnCutover::Applying(row.until),
            "removed" => OwnCutover::Removed,
            _ => OwnCutover::Stopped,
        }
    }

    fn is_released(&self) -> bool {
        self.own_cutover() != OwnCutover::None
    }

    fn has_moved(&self, table: &ProtectedName) -> bool {
        self.retained.contains(table) || self.is_released() && self.written.contains(table)
    }
}

/// The consent to one overwrite.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct OverwriteGrant {
    /// Increases with each grant, so that no confirmation code is valid twice.
    serial: u64,
    /// The digest of the cut-overs that the operator knew of.
    covers: String,
    /// The end of its validity, in seconds since the Unix epoch. Zero once it is used.
    until: u64,
}

/// The contents of one schema's `highwater_tables` that protect the target's rows.
pub(crate) struct Protection {
    engine: Engine,
    schema: String,
    sinks: BTreeMap<String, SinkRows>,
    grant: OverwriteGrant,
    /// The digest of all cut-overs' markers.
    cutovers: String,
}

impl Protection {
    /// Parses the result of [`statements::rows_query`].
    pub(crate) fn parse(engine: Engine, schema: &str, rows: Vec<Vec<String>>) -> Self {
        let mut sinks = BTreeMap::<String, SinkRows>::new();
        let mut grant = OverwriteGrant::default();
        let mut markers = BTreeSet::new();

        for StoredRow { connector, contents } in StoredRow::parse_all(rows) {
            let sink = sinks.entry(connector).or_default();
            match contents {
                RowContents::Registration(registration) => {
                    sink.written.insert(ProtectedName::of_stored(&registration.table, schema));
                }
                // A sink that merges tables registers none, and has only their states.
                RowContents::Note(RowKey::State(table), _) => {
                    sink.written.insert(ProtectedName::of_stored(&table, schema));
                }
                RowContents::Note(RowKey::Retained(table), _) => {
                    sink.retained.insert(ProtectedName::of_stored(&table, schema));
                }
                RowContents::Note(RowKey::Single(SingleRow::Cutover), json) => {
                    sink.cutover = Some(serde_json::from_str(&json).unwrap_or_default());
                    markers.insert(json);
                }
                RowContents::Note(RowKey::Single(SingleRow::Moved), json) => {
                    sink.was_moved = true;
                    markers.insert(json);
                }
                RowContents::Note(RowKey::Single(SingleRow::Exempt), json) => {
                    sink.exempt_from = Some(serde_json::from_str(&json).unwrap_or_default());
                }
                RowContents::Note(RowKey::Single(SingleRow::Grant), json) => {
                    grant = serde_json::from_str(&json).unwrap_or_default();
                }
                _ => {}
            }
        }

        let cutovers = short_digest(&Vec::from_iter(markers).join("\n"));
        Self { engine, schema: schema.to_owned(), sinks, grant, cutovers }
    }

    /// Adds a cut-over that the server has recorded. Somebody may have dropped its marker.
    pub(crate) fn add_cutover(&mut self, sink: &str) {
        self.sinks.entry(sink.to_owned()).or_default().was_moved = true;
    }

    /// Disregards the exemption of an earlier sink, because a new one takes its name.
    pub(crate) fn disregard_exemption(&mut self, sink: &str) {
        if let Some(exempt_from) = self.sinks.get_mut(sink).and_then(|it| it.exempt_from.as_mut()) {
            exempt_from.clear();
        }
    }

    pub(crate) fn own_cutover(&self, sink: &str) -> OwnCutover {
        self.sinks.get(sink).map_or(OwnCutover::None, SinkRows::own_cutover)
    }

    /// Returns true if the sink's marker is that of a promotion, which `highwater cutover` refuses.
    pub(crate) fn is_promoted(&self, sink: &str) -> bool {
        self.sinks.get(sink).and_then(|it| it.cutover.as_ref()).is_some_and(|row| row.is_promotion)
    }

    fn cut_over_sinks(&self) -> impl Iterator<Item = (&String, &SinkRows)> {
        self.sinks.iter().filter(|(_, rows)| rows.was_moved || rows.is_released())
    }

    fn exemption(&self, sink: &str) -> Option<&BTreeSet<String>> {
        self.sinks.get(sink)?.exempt_from.as_ref()
    }

    /// Returns the cut-overs from which `sink` is not exempt.
    fn binding_cutovers(&self, sink: &str) -> Vec<&SinkRows> {
        let exemption = self.exemption(sink);
        let binding = self
            .cut_over_sinks()
            .filter(|(name, _)| exemption.is_none_or(|it| !it.contains(*name)));
        binding.map(|(_, rows)| rows).collect()
    }

    /// Returns true if `sink` must not take over a table that has rows.
    pub(crate) fn is_live(&self, sink: &str) -> bool {
        !self.binding_cutovers(sink).is_empty()
    }

    /// Returns true if `sink` must not write this table, even if it is empty or dropped.
    pub(crate) fn is_moved(&self, sink: &str, table: &ProtectedName) -> bool {
        self.binding_cutovers(sink).iter().any(|rows| rows.has_moved(table))
    }

    /// Returns true if any sink has copied rows into this table.
    pub(crate) fn is_copied(&self, table: &ProtectedName) -> bool {
        self.sinks
            .values()
            .any(|rows| rows.written.contains(table) || rows.retained.contains(table))
    }

    /// Returns true if an operator's consent to one overwrite is unused, and no cut-over has
    /// followed it.
    pub(crate) fn has_grant(&self, now: SystemTime) -> bool {
        self.grant.covers == self.cutovers && unix_seconds(now) < self.grant.until
    }

    /// Returns the value of `--confirm` for the next grant.
    pub(crate) fn confirmation_code(&self) -> String {
        let digest = short_digest(&format!("{} {}", self.grant.serial, self.cutovers));
        format!("{}:{digest}", self.schema)
    }
}

/// Returns the schema that a confirmation code is for.
pub(crate) fn schema_of_code(code: &str) -> Option<&str> {
    code.rsplit_once(':').map(|(schema, _)| schema)
}

fn short_digest(text: &str) -> String {
    base16ct::lower::encode_string(&Sha256::digest(text)[..4])
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}
