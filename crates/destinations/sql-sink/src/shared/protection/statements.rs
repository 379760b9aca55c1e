//! The SQL for the rows of `highwater_tables` that protect a target.
//!
//! The methods of [`Protection`] quote texts for the sink's own sessions.

use std::collections::BTreeSet;
use std::time::SystemTime;

use serde::Serialize;

use super::{GRANT_LIFETIME, OverwriteGrant, OwnCutover, Protection, unix_seconds};
use crate::shared::sql::bookkeeping::SingleRow::{Cutover, Exempt, Grant, Moved, Overwrite};
use crate::shared::sql::bookkeeping::{
    IS_REGISTRATION, RowGroup, SingleRow, StoredRow, TABLES, table_rows_condition,
};
use crate::shared::sql::literal;
use crate::shared::types::Engine;

const COLUMNS: &str = StoredRow::COLUMNS;

/// Returns the condition for the rows `own` that name a table which their sink has written: a table's
/// registration, or the state of its copy.
fn written_condition() -> String {
    format!(
        r#"(own.{IS_REGISTRATION} OR own.target_table LIKE {} AND own.source_name LIKE '%"is_written":true%')"#,
        RowGroup::States.pattern()
    )
}

fn key_list(rows: &[SingleRow]) -> String {
    rows.iter().map(|row| row.literal()).collect::<Vec<_>>().join(", ")
}

/// The sinks whose tables [`rows_query`] lists.
#[derive(Clone, Copy)]
pub(crate) enum ListedSinks {
    All,
    CutOver,
}

/// Returns the query for the schema in which a session finds or creates the sink's own tables.
pub(crate) const fn default_schema_query(engine: Engine) -> &'static str {
    match engine {
        Engine::Postgres => {
            "SELECT coalesce((SELECT nspname FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n \
             ON n.oid = relnamespace WHERE c.oid = to_regclass('highwater_tables')), current_schema())"
        }
        Engine::MySql => "SELECT DATABASE()",
    }
}

/// Returns a query that has a row if [`rows_query`] can run. `schema` is an SQL literal.
pub(crate) fn existence_query(engine: Engine, schema: &str) -> String {
    match engine {
        Engine::Postgres => format!(
            "SELECT 1 FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace \
             WHERE relname = '{TABLES}' AND nspname = {schema} \
             AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')"
        ),
        Engine::MySql => format!(
            "SELECT 1 FROM information_schema.tables WHERE table_schema = {schema} AND table_name = '{TABLES}'"
        ),
    }
}

/// Returns the query for [`Protection::parse`].
pub(crate) fn rows_query(engine: Engine, schema: &str, listed: ListedSinks) -> String {
    let table = table_in(engine, schema);
    let is_listed = match listed {
        ListedSinks::All => "TRUE".to_owned(),
        ListedSinks::CutOver => format!(
            "connector IN (SELECT connector FROM {table} WHERE target_table IN ({}))",
            key_list(&[Cutover, Moved])
        ),
    };

    format!(
        "SELECT {COLUMNS} FROM {table} own WHERE target_table IN ({}) \
         OR (target_table LIKE {} OR {}) AND {is_listed}",
        key_list(&[Cutover, Moved, Exempt, Grant]),
        RowGroup::Retained.pattern(),
        written_condition()
    )
}

/// Returns the statements that delete a sink's rows from `highwater_tables`, apart from those that
/// protect the target. `sink` is an SQL literal.
pub(crate) fn removal(engine: Engine, sink: &str) -> [String; 3] {
    // A registered table can have a name like that of a note which stays.
    let deletion = format!(
        "DELETE FROM {TABLES} WHERE connector = {sink} \
         AND ({IS_REGISTRATION} OR target_table NOT LIKE {} AND target_table NOT IN ({}))",
        RowGroup::Retained.pattern(),
        key_list(&[Cutover, Moved, Overwrite])
    );
    // MySQL reads the table of a `DELETE` only through a derived table.
    let version = format!(
        "DELETE FROM {TABLES} WHERE connector = '' AND target_table = {} \
         AND NOT EXISTS (SELECT 1 FROM (SELECT 1 FROM {TABLES} WHERE {} LIMIT 1) merged)",
        SingleRow::Merges.literal(),
        RowGroup::Merges.condition()
    );
    [name_retention(engine, TABLES, sink), deletion, version]
}

/// Returns the statement which records that a sink has used the `overwrite: true` of a file.
pub(crate) fn overwrite_record(engine: Engine, sink: &str) -> String {
    upsert(engine, TABLES, sink, Overwrite, &true)
}

/// Returns a query that has a row after [`overwrite_record`]. `sink` is an SQL literal.
pub(crate) fn overwrite_query(sink: &str) -> String {
    format!(
        "SELECT 1 FROM {TABLES} WHERE connector = {sink} AND target_table = {}",
        Overwrite.literal()
    )
}

/// Returns the statement that copies the names of a sink's tables into rows that outlive the sink,
/// if it was cut over or has used `overwrite: true`.
fn name_retention(engine: Engine, table: &str, sink: &str) -> String {
    let rows = format!(
        "INTO {table} ({COLUMNS}) SELECT own.connector, CONCAT('{}', CASE WHEN own.{IS_REGISTRATION} \
         THEN own.target_table ELSE SUBSTR(own.target_table, {}) END), '', '' \
         FROM {table} own JOIN {table} marker ON marker.connector = own.connector \
         WHERE own.connector = {sink} AND marker.target_table IN ({}) AND {}",
        RowGroup::Retained.prefix(),
        RowGroup::States.prefix().len() + 1,
        key_list(&[Cutover, Overwrite]),
        written_condition()
    );
    match engine {
        Engine::Postgres => format!("INSERT {rows} ON CONFLICT DO NOTHING"),
        Engine::MySql => format!("INSERT IGNORE {rows}"),
    }
}

fn table_in(engine: Engine, schema: &str) -> String {
    format!("{}.{TABLES}", engine.quoted(schema))
}

fn upsert(
    engine: Engine,
    table: &str,
    sink: &str,
    row: SingleRow,
    value: &impl Serialize,
) -> String {
    let json = serde_json::to_string(value).unwrap_or_default();
    StoredRow::note(sink, row.key(), &json).upsert(engine, table, literal)
}

impl Protection {
    fn table(&self) -> String {
        table_in(self.engine, &self.schema)
    }

    /// Returns the statement that stores a new grant.
    pub(crate) fn granting(&self, now: SystemTime) -> String {
        let grant = OverwriteGrant {
            serial: self.grant.serial.wrapping_add(1),
            covers: self.cutovers.clone(),
            until: unix_seconds(now + GRANT_LIFETIME),
        };
        upsert(self.engine, &self.table(), "", Grant, &grant)
    }

    /// Returns the statements with which a sink uses the grant. The grant stays valid until the
    /// last one, so an interruption can be repeated.
    pub(crate) fn use_of_grant(&self, sink: &str) -> Vec<String> {
        let used = OverwriteGrant { until: 0, ..self.grant.clone() };
        let mut statements = vec![self.exemption_statement(sink, &self.cut_over_names())];
        statements.extend(self.release_of_tables());
        statements.extend(self.retirement(sink));
        statements.push(upsert(self.engine, &self.table(), "", Grant, &used));
        statements
    }

    /// Returns the statements that let a new sink take the name of an earlier one. The reverse pipeline of a
    /// cut-over (its way back) is exempt, because that command has named the database and found it equal.
    pub(crate) fn succession(&self, sink: &str, is_way_back: bool) -> Vec<String> {
        let mut statements = Vec::new();
        if self.has_markers() {
            let names = if is_way_back { self.cut_over_names() } else { BTreeSet::new() };
            statements.push(self.exemption_statement(sink, &names));
        }
        if is_way_back {
            statements.extend(self.release_of_tables());
        }
        statements.extend(self.retirement(sink));
        statements
    }

    /// Returns true until a sink's first start after a cut-over has stored [`Self::first_exemption`].
    pub(crate) fn lacks_exemption_row(&self, sink: &str) -> bool {
        self.has_markers() && self.exemption(sink).is_none()
    }

    /// Returns the statement that decides a sink's exemption at its first start after a cut-over.
    ///
    /// Releases up to 0.4.0 let a sink of another name write after a cut-over, as the way back
    /// does. Such a sink must continue after an upgrade.
    pub(crate) fn first_exemption(&self, sink: &str, has_run: bool) -> String {
        let mut names = BTreeSet::new();
        for (name, rows) in self.cut_over_sinks() {
            let is_from_old_release = rows.cutover.as_ref().is_some_and(|it| it.id.is_none());
            if has_run && is_from_old_release && name != sink {
                names.insert(name);
            }
        }
        self.exemption_statement(sink, &names)
    }

    /// Returns the statements that detach a cut-over from its sink's name. Its tables stay protected.
    pub(crate) fn retirement(&self, sink: &str) -> Vec<String> {
        if self.sinks.get(sink).is_none_or(|rows| rows.cutover.is_none()) {
            return Vec::new();
        }

        let table = self.table();
        let connector = literal(sink);
        let marker = format!("connector = {connector} AND target_table = {}", Cutover.literal());
        let deletion = format!("DELETE FROM {table} WHERE {marker}");
        if self.own_cutover(sink) == OwnCutover::None {
            return vec![deletion];
        }

        let copy = format!(
            "INTO {table} ({COLUMNS}) SELECT connector, {}, source_name, '' FROM {table} WHERE {marker}",
            Moved.literal()
        );
        let copy = match self.engine {
            Engine::Postgres => format!(
                "INSERT {copy} ON CONFLICT (target_table, connector) DO UPDATE SET source_name = excluded.source_name"
            ),
            Engine::MySql => format!("REPLACE {copy}"),
        };
        vec![name_retention(self.engine, &table, &connector), copy, deletion]
    }

    /// Returns the statements that end the reservations of finished moves, which would stop a sink
    /// with another source. The tables stay protected from sinks that are not exempt.
    fn release_of_tables(&self) -> Vec<String> {
        let table = self.table();
        let mut statements = Vec::new();
        for (name, rows) in self.cut_over_sinks() {
            if rows.own_cutover() != OwnCutover::Removed {
                continue;
            }

            let connector = literal(name);
            statements.push(name_retention(self.engine, &table, &connector));
            statements.push(format!(
                "DELETE FROM {table} WHERE connector = {connector} AND {}",
                table_rows_condition()
            ));
        }
        statements
    }

    fn has_markers(&self) -> bool {
        self.cut_over_sinks().next().is_some()
    }

    fn cut_over_names(&self) -> BTreeSet<&String> {
        self.cut_over_sinks().map(|(name, _)| name).collect()
    }

    fn exemption_statement(&self, sink: &str, names: &BTreeSet<&String>) -> String {
        upsert(self.engine, &self.table(), sink, Exempt, names)
    }
}
