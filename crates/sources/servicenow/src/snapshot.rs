//! Supports the `highwater snapshot` command, which makes a source read a table's rows again.
//!
//! A snapshot request and its progress are stored in the table's offset, so they survive restarts.
//! This module computes the new offsets, and the command stores them through the offsets API.

use std::collections::BTreeMap;

use highwater_connector::{Position as _, Problem, SourceOffset};
use serde_json::{Value, json};

use crate::clock::Second;
use crate::connection::instance_url;
use crate::keys::{self, ensure};
use crate::query::BaseQuery;
use crate::source::ServiceNowSource;
use crate::source::offset::{self, Offset, Snapshot, SnapshotState};
use crate::source::table::{PREFIX, Range, Table};

/// Maximum length in bytes of a snapshot's row filter. The filter is stored in the table's offset,
/// which must stay under 4 kB (rule P9 in `internals/invariants.md`).
const LONGEST_CONDITION: usize = 2_000;

/// The per-table configuration keys that are needed to find a table's stored offset. `topic` is
/// included only because it is a required key.
const IDENTIFYING: [&str; 5] = ["name", "topic", "query", "query.domain", "timestamp.field"];

/// A snapshot request: the tables and rows to read again.
#[derive(Clone, Copy, Debug, Default)]
pub struct Request<'a> {
    /// Table names or aliases.
    pub tables: &'a [String],
    /// The earliest row timestamp to read, as `yyyy-MM-dd HH:mm:ss` in UTC.
    pub since: Option<&'a str>,
    /// The latest row timestamp to read.
    pub until: Option<&'a str>,
    /// An encoded query that the rows must match.
    pub condition: Option<&'a str>,
}

/// A source's tables with their stored offsets.
pub struct Snapshots(Vec<StoredTable>);

struct StoredTable {
    table: Table,
    partition: Value,
    offset: Offset,
}

impl Snapshots {
    /// Returns whether a stored configuration is that of a ServiceNow source.
    pub fn apply_to(properties: &BTreeMap<String, String>) -> bool {
        properties.contains_key("snow.tables")
    }

    /// Pairs each table of a source connector's configuration with its stored offset. `entries` are
    /// the `{partition, offset}` objects that the offsets API returns.
    ///
    /// # Errors
    /// Fails if a table's configuration or offset is invalid.
    pub fn new(properties: &BTreeMap<String, String>, entries: &[Value]) -> Result<Self, Problem> {
        // Other keys may hold references, which only the server can resolve.
        let mut identifying = properties.clone();
        identifying.retain(|key, _| {
            match key.strip_prefix(PREFIX).and_then(|it| it.split_once('.')) {
                Some((_, name)) => IDENTIFYING.contains(&name),
                None => key == "snow.tables" || key == keys::URL,
            }
        });
        let config = ServiceNowSource::definition()
            .parse(&identifying, &[])
            .map_err(|mut problems| problems.swap_remove(0))?;
        // The server completes a partition that lacks the instance.
        let has_url = instance_url(&config).is_ok();
        let config = if has_url { config } else { config.with(keys::URL, "https://unknown") };
        let stored = |table: Table| {
            let mut partition = offset::partition(&table).0;
            partition.retain(|field, _| has_url || field != "instance");
            let is_own = |entry: &&Value| {
                partition.iter().all(|(it, value)| entry["partition"][it] == *value)
            };
            let entry = entries.iter().find(is_own);
            let offset = entry.and_then(|it| it["offset"].as_object()).cloned().map(SourceOffset);
            let offset = Offset::of(offset.as_ref(), &table).map_err(|why| {
                Problem::new(&table.alias, format!("has an invalid offset: {why}"))
            })?;
            let partition = entry.map_or_else(|| partition.into(), |it| it["partition"].clone());
            Ok(StoredTable { table, partition, offset })
        };
        Table::all(&config)?.into_iter().map(stored).collect::<Result<_, _>>().map(Self)
    }

    /// Plans the snapshots for a request. Returns the aliases of the selected tables, and the
    /// offset entries that the caller must store to start the snapshots.
    ///
    /// # Errors
    /// Fails if the request is invalid, or if one of its tables already has a running snapshot.
    pub fn request(
        &self,
        id: &str,
        request: Request<'_>,
    ) -> Result<(Vec<String>, Vec<Value>), Problem> {
        let range = range(request)?;
        for name in request.tables {
            let tables: Vec<_> = self.0.iter().map(|it| &*it.table.name).collect();
            let why =
                format!("is not a table or alias of the connector; it reads {}", tables.join(", "));
            ensure(self.0.iter().any(|it| it.is_named(name)), name, &why)?;
        }

        let mut aliases = Vec::new();
        let mut entries = Vec::new();
        for stored in self.0.iter().filter(|it| request.tables.iter().any(|name| it.is_named(name)))
        {
            let is_busy = stored.offset.snapshot.as_ref().is_some_and(Snapshot::is_active);
            ensure(
                !is_busy,
                &stored.table.name,
                "already has a snapshot; wait for it, or use --cancel",
            )?;
            aliases.push(stored.table.alias.clone());
            entries.push(stored.with(Snapshot {
                request: id.to_owned(),
                range: range.clone(),
                state: SnapshotState::Waiting,
                rows: 0,
                hidden_rows: 0,
                reason: String::new(),
                cursor: None,
            }));
        }
        Ok((aliases, entries))
    }

    /// Returns the offset entries that cancel all running and waiting snapshots.
    pub fn cancel(&self) -> Vec<Value> {
        let cancelled = |stored: &StoredTable| {
            let active = stored.offset.snapshot.clone().filter(Snapshot::is_active)?;
            Some(stored.with(Snapshot { state: SnapshotState::Cancelled, ..active }))
        };
        self.0.iter().filter_map(cancelled).collect()
    }

    /// Returns the status of each table's latest snapshot, in the JSON form that database sources
    /// also use. If `names` is not empty, only tables with those names or aliases are included.
    pub fn report(&self, names: &[String]) -> Value {
        let entry = |stored: &StoredTable| {
            let Snapshot { request, state, rows, hidden_rows, reason, .. } =
                stored.offset.snapshot.as_ref()?;
            let hidden = (*hidden_rows > 0).then(|| {
                format!("the instance hid at least {hidden_rows} rows (SNOW_ROWS_HIDDEN)")
            });
            let reason = Some(reason.clone()).filter(|it| !it.is_empty()).or(hidden);
            Some(json!({
                "table": stored.table.alias,
                "state": state.name(),
                "rows": rows.to_string(),
                "request": request,
                "reason": reason,
            }))
        };
        let is_wanted =
            |it: &&StoredTable| names.is_empty() || names.iter().any(|name| it.is_named(name));
        let tables: Vec<_> = self.0.iter().filter(is_wanted).filter_map(entry).collect();
        json!({ "tables": tables, "pending_requests": [] })
    }
}

impl StoredTable {
    fn is_named(&self, name: &str) -> bool {
        self.table.name == name || self.table.alias == name
    }

    fn with(&self, snapshot: Snapshot) -> Value {
        let mut offset = self.offset.clone();
        offset.snapshot = Some(snapshot);
        json!({ "partition": self.partition, "offset": offset.offset() })
    }
}

fn range(Request { since, until, condition, .. }: Request<'_>) -> Result<Range, Problem> {
    let time = |flag, text: Option<&str>| {
        let invalid = || Problem::new(flag, "must be yyyy-MM-dd HH:mm:ss, in UTC");
        text.map(|text| Second::parse(text).ok_or_else(invalid)).transpose()
    };
    let since = time("--since", since)?.unwrap_or(Second(0));
    let until = time("--until", until)?;
    ensure(until.is_none_or(|until| since <= until), "--until", "must not be before --since")?;
    let condition = condition.unwrap_or_default().to_owned();
    ensure(condition.len() <= LONGEST_CONDITION, "--where", "must not exceed 2,000 bytes")?;
    BaseQuery::parse(&condition).map_err(|why| Problem::new("--where", why))?;
    Ok(Range { since, until, condition })
}
