//! Finds the tests that the source's database could answer differently. This needs the catalog, so it
//! runs only when a pipeline is planned.

use highwater_connector::Dialect;

use super::check::ShapeFinding;
use super::error::ShapeError;
use super::parser::{RowCondition, RowValue, SqlLiteral, ValueCheck, has_offset};
use super::predicate::{ConditionScope, ValueType};
use super::table::TableShape;
use crate::rules::SourceColumn;
use crate::rules::comparison::{ComparisonKind, DatabaseFamily};
use crate::rules::names::is_same_name;
use crate::rules::times::{instant, time_of_day};
use crate::schema::described_types::{DescribedType, DescribedTypes};
use crate::types::DataType;

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// A test of one of the catalog's columns, or of a value that is computed from it.
struct CatalogTest<'a> {
    column: &'a SourceColumn,
    tested: &'a ValueType,
    check: &'a ValueCheck,
    /// The constants that the source converts to the tested type.
    values: Vec<&'a SqlLiteral>,
}

impl TableShape {
    /// Fails if a name in the condition, as it was written, could mean another column in the source.
    pub(super) fn check_tested_names(&self, written: &RowCondition) -> Result<(), ShapeError> {
        for name in written.columns() {
            let columns = self.source.columns.iter();
            let alike: Vec<_> = columns.filter(|it| is_same_name(&it.name, name)).collect();
            let [one, other, ..] = alike[..] else { continue };

            // The parser folds a bare name to lower case, but Oracle folds it to upper case.
            let is_folded_up = DescribedType::of(&self.source, one).dialect == Dialect::Oracle
                && name == name.to_ascii_lowercase();
            if is_folded_up || alike.iter().all(|column| column.name != name) {
                let what = format!("{name} can mean column {} or {}", one.name, other.name);
                let remedy = "write the name in double quotes, in its own case";
                return Err(self.error(what, remedy).at(name));
            }
        }
        Ok(())
    }

    /// Adds an error for each test whose answer differs, and a warning where that depends on a
    /// collation or a session.
    pub(super) fn find_differences(
        &self,
        condition: &RowCondition,
        facts: &[SourceColumn],
        findings: &mut Vec<ShapeFinding>,
    ) {
        match condition {
            RowCondition::Constant(_) => {}
            RowCondition::And(terms) | RowCondition::Or(terms) => {
                terms.iter().for_each(|it| self.find_differences(it, facts, findings));
            }
            RowCondition::Not(term) => match &**term {
                RowCondition::Test(value, ValueCheck::IsNull) => {
                    findings.extend(self.null_difference(value, true, facts));
                }
                term => self.find_differences(term, facts, findings),
            },
            RowCondition::Is(term, _) => self.find_differences(term, facts, findings),
            RowCondition::Test(value, ValueCheck::IsNull) => {
                findings.extend(self.null_difference(value, false, facts));
            }
            RowCondition::Test(value, check) => self.check_test(value, check, facts, findings),
        }
    }

    fn type_of(&self, value: &RowValue, facts: &[SourceColumn]) -> Option<ValueType> {
        let types = DescribedTypes::of(&self.source);
        let scope = ConditionScope { table: &self.source, types: &types, facts };
        scope.value(value).ok()?.map(|(_, tested)| tested)
    }

    fn check_test(
        &self,
        value: &RowValue,
        check: &ValueCheck,
        facts: &[SourceColumn],
        findings: &mut Vec<ShapeFinding>,
    ) {
        let Some(tested) = self.type_of(value, facts) else { return };
        let Some(column) = &tested.facts else { return };
        let name = &tested.column.name;

        let mut values = defaults(value);
        match check {
            ValueCheck::Compare(_, literal) => values.push(literal),
            ValueCheck::Between(low, high) => values.extend([low, high]),
            ValueCheck::In(literals) => values.extend(literals),
            _ => {}
        }

        let test = CatalogTest { column, tested: &tested, check, values };
        if let Some(remedy) = test.conversion_remedy() {
            let what = format!("the source would convert the value that is compared with {name}");
            findings.push(self.error(what, remedy).at(name).into());
        }

        for (what, remedy) in test.warnings() {
            let error = self.error(what, remedy).at(name);
            findings.push(ShapeFinding { error, is_warning: true, sql: None });
        }
    }

    /// Reports an `IS NULL` test on a column in which the source also treats some values as NULL.
    fn null_difference(
        &self,
        value: &RowValue,
        is_negated: bool,
        facts: &[SourceColumn],
    ) -> Option<ShapeFinding> {
        let tested = self.type_of(value, facts)?;
        let name = &tested.facts.as_ref().filter(|it| it.has_null_like_values)?.described.name;
        let (values, remedy) = match tested.described.dialect {
            // For MySQL, a zero date is both NULL and not NULL.
            Dialect::MySql if is_negated => return None,
            Dialect::MySql => ("zero dates", "compare it with '0000-00-00'"),
            _ => ("NULL fields", "test another column"),
        };

        let what = format!("the source's IS NULL also looks for {values} in column {name}");
        Some(self.error(what, remedy).at(name).into())
    }
}

impl CatalogTest<'_> {
    fn texts(&self) -> impl Iterator<Item = &str> {
        self.values.iter().filter_map(|value| value.as_text())
    }

    /// Returns the remedy if the database converts a string with a loss before it compares.
    fn conversion_remedy(&self) -> Option<&'static str> {
        self.texts().next()?;
        let described = &self.tested.described;
        match (described.database?, self.tested.kind()) {
            // MySQL reads the string as a double, and a word such as 'true' as zero.
            (Dialect::MySql, ComparisonKind::Exact) => Some("write a number, without quotes"),
            (Dialect::MySql, ComparisonKind::Boolean) => {
                Some("write true or false, without quotes")
            }
            (Dialect::SqlServer, ComparisonKind::Timestamp | ComparisonKind::Time) => {
                let step = sql_server_step(described);
                let nanos = |text: &str| instant(text).or_else(|| Some(time_of_day(text)?.0));
                let is_rounded = self.texts().filter_map(nanos).any(|nanos| nanos % step != 0);
                is_rounded.then_some("write a value that the column's type holds exactly")
            }
            _ => None,
        }
    }

    /// Returns the cause and the remedy of each warning.
    fn warnings(&self) -> Vec<(String, &'static str)> {
        let Self { column, tested, check, .. } = self;
        let described = &tested.described;
        let name = &column.described.name;
        let mut warnings = Vec::new();

        let is_collated = match check {
            // A pattern whose result a collation decides has been rejected.
            ValueCheck::Like(_) => false,
            ValueCheck::Compare(operator, _) if operator.is_bound() && column.has_own_order => true,
            _ => {
                tested.family() == DatabaseFamily::Collated
                    || tested.kind() == ComparisonKind::CaselessText
                    || column.has_own_equality
            }
        };
        if matches!(described.kind, DataType::Text(..)) && is_collated {
            warnings.push((
                format!("column {name} is compared by code points, which its collation may not do"),
                "mind case, accents and trailing spaces",
            ));
        }

        let has_zone = matches!(described.kind, DataType::ZonedTimestamp(_) | DataType::ZonedTime);
        if has_zone && self.texts().any(lacks_offset) {
            warnings.push((
                format!("the time that is compared with column {name} is read as UTC"),
                "add an offset, as in '2026-07-13 06:00:00+00'",
            ));
        }

        if described.database == Some(Dialect::MySql) && self.texts().any(|it| it.contains('\\')) {
            warnings.push((
                format!("a backslash in the test of column {name} begins no escape sequence"),
                "write each character as it is stored",
            ));
        }
        warnings
    }
}

/// Returns the nanoseconds to whose multiples SQL Server may round a string for a column.
fn sql_server_step(described: &DescribedType) -> i128 {
    use DataType as T;

    match described.kind {
        _ if described.has_name(&["smalldatetime"]) => 60 * NANOS_PER_SECOND,
        // The type counts in 300ths of a second.
        _ if described.has_name(&["datetime"]) => NANOS_PER_SECOND / 100,
        T::Time(digits) | T::Timestamp(digits) | T::ZonedTimestamp(digits) => {
            NANOS_PER_SECOND / 10_i128.pow(digits.min(9))
        }
        _ => 86_400 * NANOS_PER_SECOND,
    }
}

fn lacks_offset(time: &str) -> bool {
    !time.ends_with("infinity") && !has_offset(time)
}

/// Returns the constants that `coalesce` puts in place of NULL.
fn defaults(value: &RowValue) -> Vec<&SqlLiteral> {
    match value {
        RowValue::Column(_) => Vec::new(),
        RowValue::Literal(literal) => vec![literal],
        RowValue::Coalesce(values) => values.iter().flat_map(defaults).collect(),
        RowValue::Apply(value, _) => defaults(value),
    }
}
