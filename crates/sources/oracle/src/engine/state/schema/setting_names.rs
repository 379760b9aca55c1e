//! Matches the table and column names in settings and signals with the captured tables.

use highwater_cdc::debezium::Signal;
use highwater_cdc::filter::Patterns;
use highwater_cdc::source::{Warnings, warning_code};

use super::Schema;
use crate::schema::LayoutVersion;
use crate::statement::{Columns, Literal, read_row};
use crate::{Change, LobValue, TableName, Verb};

impl Schema {
    /// Replaces the warnings about settings that name no captured table or column.
    pub(in crate::engine) fn warn_of_unmatched_settings(&self, warnings: &mut Warnings) {
        let texts = [self.unmatched_settings(), self.unmatched_conditions()].concat();
        warnings.replace_general("unmatched", warning_code::WITHOUT_EFFECT, texts);
    }

    /// Returns a warning for each `cdc.snapshot.select.override.*` key that names no captured table
    /// (rule U5).
    fn unmatched_conditions(&self) -> Vec<String> {
        let unmatched =
            self.settings.snapshot.conditions.keys().filter(|name| !self.has_table_named(name));
        unmatched
            .map(|name| format!("cdc.snapshot.select.override.{name} matches no captured table"))
            .collect()
    }

    fn has_table_named(&self, name: &str) -> bool {
        self.captured().any(|version| name.eq_ignore_ascii_case(&version.table.to_string()))
    }

    /// Returns a warning for each Debezium setting that names no captured table or column (rule
    /// U5).
    fn unmatched_settings(&self) -> Vec<String> {
        let output = &self.settings.output;
        let mut tables = Vec::new();
        let mut columns = Vec::new();
        let options = &output.debezium.options;
        for version in self.captured() {
            let names = output.debezium_names(&version.table);
            if options.columns.has_patterns() {
                for table in &names {
                    columns.extend(version.columns.iter().map(|it| format!("{table}.{}", it.name)));
                }
            }
            tables.extend(names);
        }

        let has_signals = self.captured().any(|it| self.is_signal_table(&it.table));
        let signals = if has_signals { None } else { options.signal_table.as_deref() };
        let of_tables = options.snapshot.unmatched(&tables).into_iter().chain(signals);
        let of_tables = of_tables.map(|name| format!("{name} matches no captured table"));
        let of_columns = options.columns.unmatched(&columns).into_iter();
        of_tables
            .chain(of_columns.map(|name| format!("{name} matches no captured column")))
            .collect()
    }

    /// Returns true if the settings have a snapshot row condition for a table.
    pub(in crate::engine) fn has_override(&self, table: &TableName) -> bool {
        let mut own = self.settings.snapshot.conditions.keys();
        own.any(|name| name.eq_ignore_ascii_case(&table.to_string()))
            || self.with_override(table, None).is_some()
    }

    /// Combines the SQL condition `own` with the row filter that Debezium's settings define for a
    /// table's first snapshot.
    pub(in crate::engine) fn with_override(
        &self,
        table: &TableName,
        own: Option<String>,
    ) -> Option<String> {
        let output = &self.settings.output;
        let [long, short] = output.debezium_names(table);
        match (own, output.debezium.options.snapshot.condition_of_any(&[&long, &short])) {
            (Some(own), Some(other)) => Some(format!("({own}) AND ({other})")),
            (own, other) => own.or(other.map(str::to_owned)),
        }
    }

    fn is_signal_table(&self, table: &TableName) -> bool {
        let output = &self.settings.output;
        let Some(signals) = &output.debezium.options.signal_table else { return false };
        let names = output.debezium_names(table);
        // Without containers there is one database, whatever the setting calls it.
        let without_database = signals.split_once('.').map(|(_, name)| name);
        names.iter().any(|name| {
            name.eq_ignore_ascii_case(signals)
                || table.pdb.is_none()
                    && without_database.is_some_and(|it| name.eq_ignore_ascii_case(it))
        })
    }

    /// Returns the Debezium signal that a change carries, if the change inserts a row into the
    /// signal table.
    pub(in crate::engine) fn signal_in(&self, change: &Change) -> Option<Signal> {
        if change.verb != Verb::Insert || !self.is_signal_table(&change.table) {
            return None;
        }

        let version = self.layouts.numbered(&change.table, change.table_version).ok()?;
        let row = read_row(&change.sql, self.settings.output.quoting).ok()?;

        // The first three columns of a signal table are the id, the type and the data.
        let [id, kind, data] =
            [0, 1, 2].map(|index| inserted_text(change, version, &row.after, index));
        let id = id.unwrap_or_default();
        Some(match kind.zip(data) {
            Some((kind, data)) => Signal::of_row(&id, &kind, &data),
            // Without its data, a stop-snapshot signal would stop every table.
            None => {
                Signal { id, action: Err("its type or data is not captured as text".to_owned()) }
            }
        })
    }

    pub(in crate::engine) fn is_named(&self, table: &TableName, patterns: &Patterns) -> bool {
        self.settings.output.debezium_names(table).iter().any(|name| patterns.matches(name))
    }

    /// Returns the comma-separated Debezium names of the captured tables that `is_wanted` accepts.
    /// `is_wanted` receives Highwater's name for each table, not Debezium's.
    pub(in crate::engine) fn debezium_table_list(
        &self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> String {
        let tables = self.captured().map(|it| &it.table).filter(|it| is_wanted(&it.to_string()));
        let names = tables.map(|table| self.settings.output.debezium_names(table));
        names.map(|[name, _]| name).collect::<Vec<_>>().join(",")
    }
}

/// Returns the text that an insert stores in the column at `index`. NULL counts as empty text.
fn inserted_text(
    change: &Change,
    version: &LayoutVersion,
    after: &Columns<'_>,
    index: usize,
) -> Option<String> {
    let name = &version.columns.get(index)?.name;
    let large = change.lobs.iter().find(|lob| lob.column == *name).map(|lob| &lob.value);
    match (large, &after.iter().find(|(column, _)| column == name)?.1) {
        (Some(LobValue::Text(text)), _) => Some(text.to_string()),
        (None, Literal::Text(text) | Literal::National(text)) => Some(text.to_string()),
        (None, Literal::Null) => Some(String::new()),
        _ => None,
    }
}
