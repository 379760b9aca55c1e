//! Warns about the rules that cannot test a column, because the source encodes its values or does
//! not log its old ones.

use highwater_connector::{Column, Dialect, name_parts};

use super::filter::{RuleFilter, Rules};
use crate::decode::{ChangeEvent, Operation};
use crate::encode::{DecimalMode, TimeMode, ValueModes};
use crate::rules::lineage::{Aliases, DescribedTable, newest};
use crate::rules::row_values::{RowAge, RowValues};
use crate::rules::warning::{OldValues, Warning};
use crate::schema::LogicalType;
use crate::schema::described_types::DescribedType;
use crate::types::DataType;

fn lacks_old_value(number: usize, column: &str, table: &str, remedy: &str) -> Warning {
    let what = format!(
        "rule {number} tests {column}, but the source does not log the old rows of {table}, so \
         updates and deletes that the rule cannot decide are delivered; {remedy}"
    );
    Warning::new(Warning::UNDECIDABLE, what)
}

/// Returns true if `decimal.handling.mode` can apply to a type.
fn is_decimal(described: &DescribedType) -> bool {
    match described.kind {
        DataType::Decimal(_) | DataType::Money => true,
        // Oracle's integers are of the type NUMBER.
        DataType::Integer(_) => described.dialect == Dialect::Oracle,
        _ => false,
    }
}

/// Returns the remedy if these modes encode a column, so that it differs from the database's text.
fn encoding_remedy(
    column: &Column,
    described: &DescribedType,
    modes: &ValueModes,
) -> Option<&'static str> {
    use LogicalType as T;

    if is_decimal(described) {
        let is_encoded = column.json_type == "string" && modes.decimal == DecimalMode::Precise;
        return is_encoded
            .then_some("test another column, or set decimal.handling.mode=string on the source");
    }

    let is_encoded = match described.logical {
        T::Date
        | T::Time { .. }
        | T::SignedTime { .. }
        | T::Timestamp { .. }
        | T::ZonedTime
        | T::ZonedTimestamp { .. } => {
            let is_encoded = column.json_type == "number" && modes.time != TimeMode::Iso;
            return is_encoded.then_some(
                "test another column, or set time.precision.mode=isostring on the source",
            );
        }
        T::Int8 | T::Int16 | T::Int32 | T::Int64 | T::Decimal { .. } | T::Float32 | T::Float64 => {
            column.json_type == "string"
        }
        T::Binary | T::FixedBits(_) | T::Interval | T::Spatial { .. } => true,
        _ => described.is_structured(),
    };
    let has_encoding = matches!(column.json_type.as_str(), "string" | "number");
    if is_encoded && has_encoding { Some("test another column") } else { None }
}

impl Rules {
    /// Warns about each comparison with a column that the source's value modes encode.
    pub(super) fn encoded_tests(
        &self,
        tables: &[DescribedTable],
        modes: &ValueModes,
    ) -> Vec<(RuleFilter, Warning)> {
        let mut warnings = Vec::new();
        for DescribedTable { description, aliases } in newest(tables) {
            for (number, filter) in self.filters_of(&description.table, aliases) {
                let compared = filter.conditions.iter().filter(|(_, tests)| tests.compares());
                // `columnValues` can list encoded values as they appear in rows, so only its decimals are checked.
                let decimals = filter.column_values.keys().filter(|name| {
                    let column = aliases.column(aliases.current_name(name));
                    column.is_some_and(|it| is_decimal(&DescribedType::unresolved(description, it)))
                });

                for name in compared.map(|(name, _)| name).chain(decimals) {
                    let Some(column) = aliases.column(aliases.current_name(name)) else { continue };
                    let described = DescribedType::unresolved(description, column);
                    let Some(remedy) = encoding_remedy(column, &described, modes) else { continue };

                    let what = format!(
                        "rule {number} compares column {} of {}, which the source encodes in \
                         Debezium's format, so the rule can pass or drop the wrong rows; {remedy}",
                        column.name, description.table
                    );
                    warnings.push((filter.clone(), Warning::new(Warning::UNDECIDABLE, what)));
                }
            }
        }
        warnings
    }

    /// Warns about each rule that needs old values which the source reports as not logged.
    pub fn undecidable(
        &self,
        tables: &[DescribedTable],
        without_old_rows: &[OldValues],
    ) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for DescribedTable { description, aliases } in newest(tables) {
            let found = without_old_rows.iter().find(|partial| partial.table == description.table);
            let Some(OldValues { table, sql }) = found else { continue };
            let remedy = match sql {
                Some(sql) => format!("run in the source database: {sql}"),
                None => "test only key columns, because REPLICA IDENTITY FULL would make updates \
                         fail while a column is not published"
                    .to_owned(),
            };
            for (number, filter) in self.filters_of(table, aliases) {
                if let Some(column) = filter.old_values_needed(aliases).next() {
                    let warning = lacks_old_value(number, column, table, &remedy);
                    warnings.push(Warning { sql: sql.clone(), ..warning });
                }
            }
        }
        warnings
    }

    /// Warns if this update or delete lacks an old value that a rule needs. It serves readers that
    /// cannot ask the source.
    pub fn undecided(&self, change: &ChangeEvent<'_>, aliases: &Aliases) -> Option<Warning> {
        let is_relevant = matches!(change.operation, Operation::Update | Operation::Delete);
        if !is_relevant || !self.tests_columns() {
            return None;
        }

        let table = change.qualified_table()?;
        let row = RowValues::of(change, None);
        self.filters_of(table, aliases).find_map(|(number, filter)| {
            let mut needed = filter.old_values_needed(aliases);
            let column = needed.find(|column| row.value(RowAge::Old, column).is_none())?;

            let quoted = |part: &String| format!("\"{}\"", part.replace('"', "\"\""));
            let name = name_parts(table).iter().map(quoted).collect::<Vec<_>>().join(".");
            let remedy = format!(
                "on PostgreSQL, if all its columns are published, run: ALTER TABLE {name} REPLICA \
                 IDENTITY FULL"
            );
            Some(lacks_old_value(number, column, table, &remedy))
        })
    }
}
