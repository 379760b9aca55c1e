//! Compares the settings of single tables and columns with the source's catalog (rule U5). No I/O.

use highwater_cdc::apply::HISTORY_COLUMNS;
use highwater_cdc::types::{ColumnType, DataType, SqlType};
use highwater_connector::{name_part, nearest, patterns};
use highwater_pipeline_traits::connector::{is_history, is_set};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{CatalogColumn, ReceivedTables};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::safe;
use serde_json::Value;

use crate::format::{Transform, Type};
use crate::settings::{Choices, KeySubject, NAME_MAPPING, STRING_COLUMNS, column_key, table_key};
use crate::sink::iceberg_type;

/// A sink's settings, with the tables that get a copy.
pub(super) struct TableSettings<'a> {
    pub(super) sink: &'a Value,
    pub(super) choices: &'a Choices,
    pub(super) received: &'a ReceivedTables,
}

/// Returns the name of a column in the sink's settings.
fn qualified_column(table: &str, column: &CatalogColumn) -> String {
    format!("{table}.{}", name_part(&column.name))
}

fn suggestion<'a>(name: &str, known: impl Iterator<Item = &'a String>) -> String {
    let near = nearest(name, known.map(String::as_str));
    near.map(|near| format!("; did you mean {near}?")).unwrap_or_default()
}

impl TableSettings<'_> {
    /// Warns of the settings that match nothing. Their tables and columns may be created later.
    pub(super) fn warn_of_unmatched(&self, operator: &dyn Operator) {
        let tables = &self.received.tables;
        let mut columns = Vec::new();
        let mut numbers = Vec::new();
        for (name, table) in tables {
            columns.extend(table.columns.iter().map(|it| qualified_column(name, it)));
            let unbounded = table.columns.iter().filter(|it| self.may_choose_decimal(it));
            numbers.extend(unbounded.map(|it| qualified_column(name, it)));
        }

        let warn = |subject: &str, kind: &str, hint: String| {
            operator
                .warn(&safe(format!("{subject} matches no {kind} that the sink receives{hint}")));
        };
        for (key, _) in self.sink.as_object().into_iter().flatten() {
            if let Some(KeySubject::Design(table) | KeySubject::Name(table)) = KeySubject::of(key)
                && !tables.contains_key(table)
            {
                warn(key, "table", suggestion(table, tables.keys()));
            }
        }

        for entry in self.choices.decimals.keys().filter(|it| !numbers.contains(it)) {
            warn(&column_key(entry), "unbounded number", suggestion(entry, numbers.iter()));
        }

        for entry in self.string_columns().iter().filter(|it| !columns.contains(it)) {
            warn(
                &format!("{entry} in {STRING_COLUMNS}"),
                "column",
                suggestion(entry, columns.iter()),
            );
        }
    }

    /// Rejects the partitions and sort orders with which a table could not be created.
    pub(super) fn check_design(&self, table: &str) -> Result<(), CommandError> {
        let Some(choice) = self.choices.tables.get(table) else { return Ok(()) };
        for (column, transform) in &choice.partition {
            self.check_field(table, "partition.by", column, Some(*transform))?;
        }
        choice
            .sort
            .iter()
            .try_for_each(|(column, _)| self.check_field(table, "sort.by", column, None))
    }

    /// Returns true if the default decimal type decides the type of one of a table's columns.
    pub(super) fn uses_default_decimal(&self, table: &str) -> bool {
        let mut columns = self.received.tables.get(table).into_iter().flat_map(|it| &it.columns);
        columns.any(|it| {
            self.is_unbounded(it)
                && !self.choices.decimals.contains_key(&qualified_column(table, it))
        })
    }

    fn check_field(
        &self,
        table: &str,
        setting: &str,
        name: &str,
        transform: Option<Transform>,
    ) -> Result<(), CommandError> {
        let Some(received) = self.received.tables.get(table) else { return Ok(()) };
        let key = table_key(table, setting);
        let refused = |problem: String, remedy: String| {
            let what = safe(format!("{key} {problem}"));
            let error = CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", what);
            Err(error.about_keys([key.as_str()]).remedy(safe(remedy)))
        };

        let lowers = is_set(self.sink, NAME_MAPPING, "lower");
        let is_named =
            |it: &&CatalogColumn| it.name == name || lowers && it.name.to_lowercase() == name;
        let history_column = HISTORY_COLUMNS.iter().find(|(own, _)| *own == name);
        let kind = match (received.columns.iter().find(is_named), history_column) {
            (Some(column), _) => self.field_type(table, column),
            (None, Some((_, kind))) if is_history(self.sink) => iceberg_type(*kind, false),
            (None, _) => {
                let hint = suggestion(name, received.columns.iter().map(|it| &it.name));
                return refused(
                    format!("names column {name}, which the sink does not receive"),
                    format!("name a column of {table} that is not excluded{hint}"),
                );
            }
        };

        match transform {
            Some(transform) if transform.result(&kind).is_none() => refused(
                format!("cannot apply {} to column {name} of type {kind}", transform.name()),
                "choose another column or transform; year, month and day need a date or a timestamp".to_owned(),
            ),
            _ => Ok(()),
        }
    }

    fn string_columns(&self) -> Vec<String> {
        patterns(self.sink[STRING_COLUMNS].as_str().unwrap_or_default())
    }

    fn source_type(&self, column: &CatalogColumn) -> SqlType {
        ColumnType::parse(self.received.dialect, &column.declared).kind
    }

    /// Returns true for a number that no Iceberg decimal covers, so that it becomes a string by default.
    fn is_unbounded(&self, column: &CatalogColumn) -> bool {
        let source = self.source_type(column);
        let is_money = DataType::parse(self.received.dialect, &column.declared) == DataType::Money;
        let is_number = matches!(source, SqlType::Decimal(_)) || is_money;
        is_number && iceberg_type(source, column.is_key) == Type::String
    }

    /// Returns true if a setting can give the column a decimal type. An unknown type can be a domain over a number.
    fn may_choose_decimal(&self, column: &CatalogColumn) -> bool {
        self.is_unbounded(column) || self.source_type(column) == SqlType::Other
    }

    /// Returns the type that a column gets in a new table.
    fn field_type(&self, table: &str, column: &CatalogColumn) -> Type {
        let entry = qualified_column(table, column);
        match (self.choices.decimals.get(&entry), &self.choices.default_decimal) {
            _ if self.string_columns().contains(&entry) => Type::String,
            (Some(chosen), _) if self.may_choose_decimal(column) => chosen.clone(),
            (_, Some(default)) if self.is_unbounded(column) => default.clone(),
            _ => iceberg_type(self.source_type(column), column.is_key),
        }
    }
}
