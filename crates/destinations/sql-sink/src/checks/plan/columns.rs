//! Checks that the target can take the names and types of the tables that join a copy.

mod required_keys;

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::definitions::{Definitions, Delivery};
use highwater_connector::name_parts;
use highwater_database::conversion::LongDecimals;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    CatalogColumn, Draft, ReceivedTable, ReceivedTables, read_columns, refuse_or_warn, rejected,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::Choice;
use highwater_pipeline_traits::selection::Narrowing;
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Database, TableName};
use serde_json::Value;

use super::obstacles::listed;
use crate::checks::stored::config::as_settings;
use crate::shared::record::{self, target_table};
use crate::shared::settings::{EvolutionMode, Settings, WriteMode};
use crate::shared::types::{ColumnType, Engine, Origin, SqlType, declare};

/// The share of a source column's values that a target column can store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ColumnCapacity {
    All,
    Some,
    None,
}

/// The way to store the values that do not fit a column.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum FitRemedy {
    TruncateTimes,
    RoundFractions,
    RoundOrNull,
    WiderColumn,
}

impl FitRemedy {
    fn of(source: SqlType, target: SqlType, is_key: bool) -> Self {
        match (source, target) {
            // No rule converts a key, because two keys could become equal.
            _ if is_key => Self::WiderColumn,
            (
                _,
                SqlType::Time(_)
                | SqlType::Timestamp(_)
                | SqlType::ZonedTimestamp(_)
                | SqlType::Interval(_),
            ) if !matches!(source, SqlType::Text(_)) => Self::TruncateTimes,
            // The source has more digits before the point than the target, so rounding is not enough.
            (
                SqlType::Decimal(Some((digits, scale))),
                SqlType::Decimal(Some((target_digits, target_scale))),
            ) if digits + target_scale > target_digits + scale => Self::RoundOrNull,
            (SqlType::Decimal(_), SqlType::Decimal(_)) => Self::RoundFractions,
            _ => Self::WiderColumn,
        }
    }

    fn is_chosen(self, settings: &Settings) -> bool {
        match self {
            Self::TruncateTimes => settings.truncates_times,
            Self::RoundFractions => settings.rules.long_decimals != LongDecimals::Error,
            Self::RoundOrNull => settings.rules.long_decimals == LongDecimals::RoundOrNull,
            Self::WiderColumn => false,
        }
    }

    fn advice(self, operator: &dyn Operator) -> String {
        let (effect, key, value) = match self {
            Self::TruncateTimes => ("cut off the last digits", "time.truncate.enabled", "true"),
            Self::RoundFractions => ("round long fractions", "convert.long.decimals", "round"),
            Self::RoundOrNull => {
                ("store NULL for numbers out of range", "convert.long.decimals", "round_or_null")
            }
            Self::WiderColumn => {
                return "if the source has one, give the target's column a type that holds it"
                    .to_owned();
            }
        };
        format!("to {effect}, add {}", operator.wording(Choice::sink_setting(key, value).into()))
    }
}

/// The check of one sink's tables, with its findings so far.
struct ColumnCheck<'a> {
    settings: &'a Settings,
    topic: &'a str,
    dialect: Origin,
    /// The problems that would stop the sink at a table's first row.
    fatal_problems: Vec<String>,
    /// The columns that would stop it at some values.
    narrow_columns: BTreeMap<FitRemedy, Vec<String>>,
}

/// Checks the `received` tables other than the `copied` ones, whose problems the sink reports.
pub(crate) async fn check(
    operator: &dyn Operator,
    draft: &Draft,
    sink: &Value,
    target: &mut Database,
    received: &ReceivedTables,
    copied: &BTreeSet<String>,
) -> Result<(), CommandError> {
    let Some(settings) = checkable_settings(draft, sink) else { return Ok(()) };

    let existing = read_columns(target).await?;
    let default_schema = match target.engine {
        Engine::Postgres => target.value("SELECT current_schema()").await?,
        Engine::MySql => target.name.clone(),
    };

    let mut check = ColumnCheck {
        settings: &settings,
        topic: &draft.trail,
        dialect: received.dialect,
        fatal_problems: Vec::new(),
        narrow_columns: BTreeMap::new(),
    };

    let mut sources = BTreeMap::new();
    let mut keyless = Vec::new();
    for (name, table) in received.tables.iter().filter(|(_, table)| table.parents.is_empty()) {
        let Some(copy) = check.copy_name(&received.database, table, &default_schema) else {
            continue;
        };

        if let Some(other) = sources.insert(copy.clone(), name)
            && settings.deletes_rows()
            && !(copied.contains(name) && copied.contains(other))
        {
            check
                .fatal_problems
                .push(format!("{other} and {name} would both be written to {copy}"));
        }

        if !copied.contains(name) {
            check.check_table(table, &copy, existing.get(&copy).map_or(&[], Vec::as_slice));
            if !existing.contains_key(&copy) && table.columns.iter().all(|column| !column.is_key) {
                keyless.push(name.clone());
            }
        }
    }

    // These settings can give a copy a key that its source lacks.
    let may_get_key = settings.write_mode == WriteMode::History
        || !settings.key_fields.is_empty()
        || !draft.source_config["message.key.columns"].is_null();
    if !may_get_key {
        required_keys::check(target, &keyless).await?;
    }
    check.report(operator)
}

/// Warns of the columns whose values may not fit. It replaces [`check`] for a command that had not yet
/// logged in to the source at that point.
pub(crate) fn warn_of_types(
    operator: &dyn Operator,
    draft: &Draft,
    sink: &Value,
    definitions: &Definitions,
) -> Result<(), CommandError> {
    let Some(settings) = checkable_settings(draft, sink) else { return Ok(()) };
    let narrowing = Narrowing::new(sink, &[])?;

    let mut check = ColumnCheck {
        settings: &settings,
        topic: &draft.trail,
        dialect: definitions.dialect,
        fatal_problems: Vec::new(),
        narrow_columns: BTreeMap::new(),
    };

    for table in definitions.tables.iter().filter(|it| narrowing.selects(&it.name.qualified())) {
        let names = [table.name.qualified()];
        for column in table.columns.iter().filter(|it| it.delivery == Delivery::Values) {
            if settings.selection.excludes_column(&names, &column.name) {
                continue;
            }
            let label = format!("{}.{}.{}", table.name.schema, table.name.name, column.name);
            let key_columns = if table.key.contains(&column.name) { table.key.len() } else { 0 };
            check.check_column_type(&label, &column.declared, key_columns, None);
        }
    }

    check.report(operator)
}

/// Returns `None` for invalid settings, which the server reports, and if a transform can change any
/// name or type.
fn checkable_settings(draft: &Draft, sink: &Value) -> Option<Settings> {
    let has_transforms =
        |it: &Value| it["transforms"].as_str().is_some_and(|names| !names.trim().is_empty());
    if has_transforms(sink) || has_transforms(&draft.source_config) {
        return None;
    }

    let config = crate::shared::settings::keys::highwater().parse_known(&as_settings(sink)).ok()?;
    Settings::new(&config, false).ok()
}

/// Returns a column's name after `rename`, or `None` if `columns` leaves it out.
fn shaped_name<'a>(settings: &'a Settings, table: &TableName, column: &'a str) -> Option<&'a str> {
    let own = [table.schema.to_lowercase(), table.table.to_lowercase()];
    let mut tables = settings.selection.shape().spec().0.iter();
    let Some((_, rules)) =
        tables.find(|(name, _)| own.ends_with(&name_parts(&name.to_lowercase())))
    else {
        return Some(column);
    };

    let is_own = |name: &String| name.eq_ignore_ascii_case(column);
    let name = rules.rename.iter().find(|(old, _)| is_own(old)).map_or(column, |(_, new)| new);
    let is_listed = rules.columns.as_ref().is_none_or(|list| list.iter().any(is_own));
    if is_listed { Some(name) } else { None }
}

impl ColumnCheck<'_> {
    fn copy_name(
        &self,
        database: &str,
        table: &ReceivedTable,
        default_schema: &str,
    ) -> Option<TableName> {
        let TableName { schema, table } = table.name.clone();
        let source = record::TableName { schema: Some(schema), table };
        let copy = target_table(self.settings, self.topic, self.dialect, database, &source).ok()?;

        let schema = copy.schema.unwrap_or_else(|| default_schema.to_owned());
        Some(TableName { schema, table: copy.table })
    }

    fn check_table(&mut self, table: &ReceivedTable, copy: &TableName, existing: &[CatalogColumn]) {
        let Self { settings, topic, .. } = *self;
        self.check_name_length(&copy.schema, &format!("schema {}", copy.schema));
        self.check_name_length(&copy.table, &format!("table {copy}"));

        let ignores_case = settings.engine() == Engine::MySql || !settings.keeps_case;
        let folded = |name: &str| if ignores_case { name.to_lowercase() } else { name.to_owned() };
        let existing: BTreeMap<_, _> = existing.iter().map(|it| (folded(&it.name), it)).collect();

        let key_width = table.columns.iter().filter(|it| it.is_key).count();
        let mut names = BTreeMap::new();
        for column in
            table.columns.iter().filter(|it| it.is_key || settings.writes(topic, &it.name))
        {
            let label = format!("{}.{}", table.name, column.name);
            let Some(name) = shaped_name(settings, &table.name, &column.name) else { continue };
            self.check_name_length(name, &format!("column {label}"));
            if let Some(other) = names.insert(folded(name), &column.name) {
                self.fatal_problems
                    .push(format!("columns {label} and {other} would have the same name"));
            }

            let key_columns = if column.is_key { key_width } else { 0 };
            let own = existing.get(&folded(name)).copied();
            self.check_column_type(&label, &column.declared, key_columns, own);
        }
    }

    fn check_name_length(&mut self, name: &str, subject: &str) {
        let limit = match self.settings.engine() {
            Engine::Postgres if name.len() > 63 => "63 bytes",
            Engine::MySql if name.chars().count() > 64 => "64 characters",
            _ => return,
        };
        self.fatal_problems.push(format!("the name of {subject} exceeds {limit}"));
    }

    fn check_column_type(
        &mut self,
        label: &str,
        source_type: &str,
        key_columns: usize,
        existing: Option<&CatalogColumn>,
    ) {
        let settings = self.settings;
        let engine = settings.engine();
        let kind_of = |declared: &str| ColumnType::parse(engine.into(), declared).kind;
        let source = ColumnType::parse(self.dialect, source_type);
        let created = declare(engine, &source, key_columns);

        let is_widened = |column: &CatalogColumn| {
            settings.evolution >= EvolutionMode::Widen
                && kind_of(&column.declared).union(source.kind).is_some()
        };
        let declared = match existing {
            Some(column) if !is_widened(column) => &column.declared,
            // Such a type says nothing about the size of its values.
            _ if matches!(source.kind, SqlType::Text(None) | SqlType::Binary(None)) => {
                return;
            }
            _ => &created,
        };

        let pair = format!("{label} ({source_type} into {declared})");
        let remedy = FitRemedy::of(source.kind, kind_of(declared), key_columns > 0);
        match capacity(source.kind, kind_of(declared)) {
            ColumnCapacity::All => {}
            ColumnCapacity::Some if remedy.is_chosen(settings) => {}
            ColumnCapacity::Some => self.narrow_columns.entry(remedy).or_default().push(pair),
            ColumnCapacity::None => self.fatal_problems.push(format!("no value fits {pair}")),
        }
    }

    fn report(self, operator: &dyn Operator) -> Result<(), CommandError> {
        for (remedy, columns) in &self.narrow_columns {
            operator.warn(&safe(format!(
                "the target cannot store every value of {}; such a value stops the sink; {}",
                columns.join(", "),
                remedy.advice(operator)
            )));
        }

        if self.fatal_problems.is_empty() {
            return Ok(());
        }

        let what = format!("the target cannot take every table: {}", listed(&self.fatal_problems));
        let remedy = "exclude those tables or columns; or rename them in the source, or correct the \
                      types in the target";
        refuse_or_warn(operator, rejected(&what, remedy))
    }
}

const fn is_temporal(kind: SqlType) -> bool {
    matches!(
        kind,
        SqlType::Date | SqlType::Time(_) | SqlType::Timestamp(_) | SqlType::ZonedTimestamp(_)
    )
}

/// Compares two types. A pair counts as fitting if only the target's server can tell whether a value fits.
fn capacity(source: SqlType, target: SqlType) -> ColumnCapacity {
    let family = |kind: SqlType| match kind {
        _ if kind.is_numeric() => Some(SqlType::Decimal(None)),
        _ if is_temporal(kind) => Some(SqlType::Date),
        SqlType::Uuid => Some(kind),
        _ => None,
    };

    match (source, target) {
        _ if family(source).zip(family(target)).is_some_and(|(own, other)| own != other) => {
            ColumnCapacity::None
        }
        (SqlType::Text(_), _) if family(target).is_some() => ColumnCapacity::Some,
        (SqlType::ZonedTimestamp(own), SqlType::Timestamp(most)) if own > most => {
            ColumnCapacity::Some
        }
        _ if target.union(source).is_some_and(|both| both != target) => ColumnCapacity::Some,
        _ => ColumnCapacity::All,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advised_setting_covers_the_column() {
        for (source, target, is_key, expected) in [
            ("timestamp(7)", "timestamp(6)", false, FitRemedy::TruncateTimes),
            ("timestamp(7)", "timestamp(6)", true, FitRemedy::WiderColumn),
            ("timestamp(6)", "date", false, FitRemedy::WiderColumn),
            ("numeric(38,35)", "numeric(65,30)", false, FitRemedy::RoundFractions),
            ("numeric(70,2)", "numeric(65,30)", false, FitRemedy::RoundOrNull),
        ] {
            let [from, to] =
                [source, target].map(|it| ColumnType::parse(Origin::Postgres, it).kind);
            assert_eq!(FitRemedy::of(from, to, is_key), expected, "{source} into {target}");
        }
    }

    #[test]
    fn only_unrelated_types_can_never_fit() {
        for (source, target, expected) in [
            ("uuid", "bigint", ColumnCapacity::None),
            ("integer", "date", ColumnCapacity::None),
            ("text", "integer", ColumnCapacity::Some),
            ("numeric(70,2)", "numeric(65,30)", ColumnCapacity::Some),
            ("timestamp with time zone", "timestamp(3)", ColumnCapacity::Some),
            ("integer", "numeric(12,2)", ColumnCapacity::All),
            ("uuid", "character(36)", ColumnCapacity::All),
            ("some_domain", "integer", ColumnCapacity::All),
        ] {
            let [from, to] =
                [source, target].map(|it| ColumnType::parse(Origin::Postgres, it).kind);
            assert_eq!(capacity(from, to), expected, "{source} into {target}");
        }
    }
}
