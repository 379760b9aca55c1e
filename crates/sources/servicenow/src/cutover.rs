//! Compares the records in Kafka topics with the current rows of a ServiceNow table.
//!
//! Use it after migrating from another connector. It also finds rows that were written with a past
//! timestamp, which polling by timestamp cannot detect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_connector::{Config, ConnectorError, Problem};
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::clock::Second;
use crate::error::invalid;
use crate::instances::Instances;
use crate::row::stored;
use crate::source::reader::Reader;
use crate::source::table::{MOD_COUNT, Table};

/// A row version: its timestamp, and its `sys_mod_count` if it has one.
type Version = (Second, Option<u64>);

/// A comparison of a topic's records with a ServiceNow table's rows. Add the records with
/// [`Self::take`], then call [`Self::compare`]. All row IDs are kept in memory.
pub struct Check {
    config: Config,
    table: Table,
    delivered: BTreeMap<String, Vec<Version>>,
    duplicates: u64,
}

/// The result of a comparison. Rows are identified by their IDs.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// The latest row timestamp that was compared, in UTC. Rows changed later are excluded, because
    /// their records may not have reached the topic yet.
    pub until: String,
    /// Number of table rows that were compared.
    pub rows: usize,
    /// The IDs of table rows that have no record in the topic.
    pub missing: BTreeSet<String>,
    /// The IDs of table rows that changed after their newest record in the topic.
    pub stale: BTreeSet<String>,
    /// The IDs of rows that appear in the topic but were not found in the table. Such a row was
    /// deleted, was hidden by an access rule, or does not match the query.
    pub extra: BTreeSet<String>,
    /// Number of records that duplicate another record.
    pub duplicates: u64,
    /// SHA-256 of the sorted IDs that were compared, one per line.
    pub sha256: String,
}

impl Check {
    /// Creates a comparison for the table `alias` of a source connector's configuration. `alias` is
    /// optional if the source has only one table.
    ///
    /// Rows with a timestamp from `since` (UTC) on are compared, regardless of the source's start
    /// time.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or has no such table.
    pub fn new(config: Config, alias: Option<&str>, since: &str) -> Result<Self, ConnectorError> {
        let mut tables = Table::all(&config).map_err(invalid)?;
        tables.retain(|table| alias.is_none_or(|alias| table.alias == alias));
        let wrong = |key, why| invalid(Problem::new(key, why));
        let [mut table] = <[_; 1]>::try_from(tables)
            .map_err(|_| wrong("--alias", "must be one of snow.tables"))?;
        table.start =
            Second::parse(since).ok_or_else(|| wrong("--since", "must be yyyy-MM-dd HH:mm:ss"))?;
        table.lag = 0;
        Ok(Self { config, table: table.cursors_only(), delivered: BTreeMap::new(), duplicates: 0 })
    }

    /// Adds the JSON value of one topic record to the comparison. The row may be nested in Kafka
    /// Connect's `payload` member or in a change event envelope.
    ///
    /// # Errors
    /// Fails if the value is not a row of the table.
    pub fn take(&mut self, json: &str) -> Result<(), String> {
        let value: Value = serde_json::from_str(json).map_err(|_| "is not valid JSON")?;
        let Table { id_column, time_column, .. } = &self.table;
        let row_pointers = ["", "/payload", "/after", "/payload/after"];
        // A delete has no row. Its earlier records are reported as extra.
        if value.is_null() || (value["op"] == "d" && value.get("before").is_some()) {
            return Ok(());
        }

        let row =
            row_pointers.into_iter().filter_map(|pointer| value.pointer(pointer)).find_map(|row| {
                Some((plain(row.get(id_column)?).as_str()?, version(row, time_column)?))
            });
        let (id, version) =
            row.ok_or_else(|| format!("is missing {id_column} or {time_column}"))?;
        let versions = self.delivered.entry(id.to_owned()).or_default();
        if versions.contains(&version) {
            self.duplicates += 1
        } else {
            versions.push(version)
        }
        Ok(())
    }

    /// Reads the table and compares its rows with the records added so far.
    ///
    /// Rows changed in the last `grace` seconds are skipped. `progress` receives the number of rows
    /// read.
    ///
    /// # Errors
    /// Fails with any error that would stop the source.
    pub async fn compare(
        self,
        instances: &Instances,
        grace: u32,
        mut progress: impl FnMut(usize),
    ) -> Result<Report, ConnectorError> {
        let table = Arc::new(self.table);
        let client = instances.client(&self.config, 1).map_err(invalid)?;
        let mut reader = Reader::new(client, Arc::clone(&table), None);
        let failure = |it| table.failure(&it);
        let until = reader.open().await.map_err(failure)?.minus(grace.into());
        let mut table_rows = BTreeMap::new();
        while let Some(page) = reader.next_page().await.map_err(failure)? {
            for placed in page {
                let count = placed.row().text(MOD_COUNT).and_then(|count| count.parse().ok());
                table_rows.insert(placed.cursor.id, (placed.cursor.second, count));
            }
            progress(table_rows.len());
        }

        let mut report =
            Report { until: until.to_string(), duplicates: self.duplicates, ..Report::default() };
        // A row that is missing from the table is extra only if its newest record is in the compared range.
        for (id, versions) in self.delivered.iter().filter(|(id, _)| !table_rows.contains_key(*id))
        {
            let is_compared =
                versions.iter().max().is_some_and(|it| (table.start..=until).contains(&it.0));
            report.extra.extend(is_compared.then(|| id.clone()));
        }
        table_rows.retain(|_, (second, _)| *second <= until);
        Ok(report.of(table_rows, &self.delivered))
    }
}

impl Report {
    fn of(
        mut self,
        table_rows: BTreeMap<String, Version>,
        delivered: &BTreeMap<String, Vec<Version>>,
    ) -> Self {
        let mut hash = Sha256::new();
        let rows = table_rows.len();
        for (id, (second, count)) in table_rows {
            hash.update(format!("{id}\n"));
            // A record covers the row if it is at least as new. Compare the count first, because a
            // writer can backdate a row's timestamp. If either count is missing, `or` makes both
            // equal, and the timestamps decide.
            let covers = |it: &Version| (it.1.or(count), it.0) >= (count.or(it.1), second);
            match delivered.get(&id) {
                None => self.missing.insert(id),
                Some(versions) => !versions.iter().any(covers) && self.stale.insert(id),
            };
        }

        Self { rows, sha256: base16ct::lower::encode_string(&hash.finalize()), ..self }
    }
}

/// Returns a row's timestamp and `sys_mod_count`. The timestamp may be a number of milliseconds, as
/// Confluent's connector writes it.
fn version(row: &Value, time_column: &str) -> Option<Version> {
    let time = plain(&row[time_column]);
    let count = plain(&row[MOD_COUNT]);
    let second = time
        .as_i64()
        .map(|it| Second(it.div_euclid(1000)))
        .or_else(|| Second::parse(time.as_str()?))?;
    Some((second, count.as_u64().or_else(|| count.as_str()?.parse().ok())))
}

/// Returns a cell's value, without the type wrapper that Avro's JSON encoding puts around an
/// optional value.
fn plain(cell: &Value) -> &Value {
    ["string", "long", "int"].into_iter().find_map(|kind| cell.get(kind)).unwrap_or(stored(cell))
}
