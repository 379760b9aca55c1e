//! Finds the type of a tested value in one table version, and compiles the value. Each error is a remedy.

use highwater_connector::{Column, Dialect, TableDescription};

use super::expression::{TextOperation, ValueExpression};
use super::json::JsonAccess;
use super::value_test::{ValueTest, json_of};
use super::value_type::{LetterCase, ValueType, require};
use crate::rules::SourceColumn;
use crate::rules::agreement::is_user_defined;
use crate::rules::comparison::{ComparisonKind, text};
use crate::rules::shape::parser::{
    CastType, CompareOperator, JsonResult, JsonStep, RowValue, SqlLiteral, ValueOperation,
    path_keys,
};
use crate::schema::LogicalType;
use crate::schema::described_types::DescribedTypes;

/// The columns that a condition can test.
#[derive(Clone, Copy)]
pub(in crate::rules::shape) struct ConditionScope<'a> {
    pub(in crate::rules::shape) table: &'a TableDescription,
    pub(in crate::rules::shape) types: &'a DescribedTypes,
    /// The catalog's columns, if they are known.
    pub(in crate::rules::shape) facts: &'a [SourceColumn],
}

/// A compiled value and its type.
pub(in crate::rules::shape) type TypedValue = (ValueExpression, ValueType);

impl ConditionScope<'_> {
    pub(super) fn position(self, name: &str) -> Option<usize> {
        self.table.columns.iter().position(|column| column.name == name)
    }

    /// Compiles a value. Returns `None` if it is always NULL, because the table gets its column only later.
    pub(in crate::rules::shape) fn value(
        self,
        value: &RowValue,
    ) -> Result<Option<TypedValue>, String> {
        match value {
            RowValue::Column(name) => Ok(self.position(name).map(|at| {
                let column = &self.table.columns[at];
                let own = ValueType::new(column, self.types.column(column), self.facts.get(at));
                (ValueExpression::Column(at), own)
            })),
            RowValue::Literal(_) => Err("apply functions only to columns".to_owned()),
            RowValue::Coalesce(values) => self.coalesce(values),
            RowValue::Apply(value, operation) => {
                self.value(value)?.map(|value| apply(value, operation)).transpose()
            }
        }
    }

    fn coalesce(self, values: &[RowValue]) -> Result<Option<TypedValue>, String> {
        let (values, default) = match values {
            [others @ .., RowValue::Literal(default)] => (others, Some(default)),
            _ => (values, None),
        };

        let mut expressions = Vec::new();
        let mut common: Option<ValueType> = None;
        for value in values {
            let Some((expression, own)) = self.value(value)? else { continue };
            check_coalesce(&own)?;
            require(
                common.as_ref().is_none_or(|first| is_comparable(first, &own)),
                "give coalesce values of one type and collation",
            )?;
            expressions.push(expression);
            common.get_or_insert(own);
        }

        let Some(mut common) = common.or_else(|| default.map(type_of_constant)) else {
            return Ok(None);
        };
        if let Some(default) = default {
            // The constant stands for a value of the column, so it must be one.
            ValueTest::new(&common, CompareOperator::Eq, default)?;
            expressions.push(ValueExpression::Constant(text_of_constant(default, &common)));
        }
        if let Some(facts) = &mut common.facts {
            facts.has_null_like_values &= default.is_none();
        }
        Ok(Some((ValueExpression::Coalesce(expressions), common)))
    }
}

/// Rejects the types that MySQL's `coalesce` converts to text, or to a number in its own way.
fn check_coalesce(own: &ValueType) -> Result<(), String> {
    let is_kept = own.is_text()
        || own.is_plain_number()
        || own.described.logical == LogicalType::Float64
        || own.kind() == ComparisonKind::Boolean && !own.described.has_name(&["bit"]);
    require(
        is_kept || !own.is_mysql(),
        "write the test with OR and IS NULL, because the source's coalesce changes this type",
    )?;
    require(
        own.kind() != ComparisonKind::PaddedText || own.described.dialect != Dialect::Oracle,
        "write the test with OR and IS NULL, because the column is padded with spaces",
    )
}

fn is_comparable(one: &ValueType, other: &ValueType) -> bool {
    let collation = |own: &ValueType| {
        own.facts.as_ref().map(|it| (it.has_own_order, it.has_own_equality, it.has_own_case))
    };
    let is_same_type = one.described.base == other.described.base
        || one.is_plain_number() && other.is_plain_number()
        || one.kind() == ComparisonKind::Text && other.kind() == ComparisonKind::Text;

    is_same_type
        && (one.case, one.member) == (other.case, other.member)
        && collation(one) == collation(other)
}

/// Returns a type for the default of a column that this version lacks.
fn type_of_constant(literal: &SqlLiteral) -> ValueType {
    let name = match literal {
        SqlLiteral::Boolean(_) => "boolean",
        SqlLiteral::Typed(_, CastType::Date | CastType::Timestamp | CastType::ZonedTimestamp) => {
            "timestamp with time zone"
        }
        _ if literal.as_text().is_some() => "text",
        _ => "numeric",
    };
    let column = Column { source_type: name.to_owned(), ..Column::default() };
    ValueType::new(&column, DescribedTypes::new(Dialect::Postgres).column(&column), None)
}

/// Returns the text that a row would have for a constant.
fn text_of_constant(literal: &SqlLiteral, own: &ValueType) -> String {
    match literal {
        SqlLiteral::Boolean(flag) if own.kind() != ComparisonKind::Boolean => {
            u8::from(*flag).to_string()
        }
        _ => text(&json_of(literal)).unwrap_or_default().to_owned(),
    }
}

fn apply((value, own): TypedValue, operation: &ValueOperation) -> Result<TypedValue, String> {
    match operation {
        ValueOperation::Lower => change_case((value, own), LetterCase::Lower),
        ValueOperation::Upper => change_case((value, own), LetterCase::Upper),
        ValueOperation::Remainder(divisor) => {
            require(own.is_plain_number(), "use % only on an integer or a decimal")?;
            Ok((value.with(TextOperation::Remainder(divisor.unsigned_abs())), own))
        }
        ValueOperation::Cast(to) => cast((value, own), to),
        ValueOperation::Element(subscript) => {
            Ok((value.with(TextOperation::Element(*subscript)), own.element()?))
        }
        ValueOperation::Member(step, result) if own.is_postgres() => {
            require(own.described.logical == LogicalType::Json, "use this operator only on JSON")?;
            let is_jsonb = own.described.has_name(&["jsonb"]);
            let access = JsonAccess::Postgres { step: step.clone(), result: *result, is_jsonb };
            Ok((value.with(TextOperation::Member(access)), member_type(own, *result)))
        }
        ValueOperation::Member(step, result) => {
            let keys = match step {
                JsonStep::Key(path) => path_keys(path),
                JsonStep::Index(_) => None,
            };
            let keys = keys.ok_or("write a path of keys, such as '$.address.city'")?;
            mysql_member((value, own), keys, *result)
        }
        ValueOperation::Path(keys, result) => mysql_member((value, own), keys.clone(), *result),
    }
}

/// Converts one of PostgreSQL's values to `text`, which removes any padding.
fn to_text((value, own): TypedValue) -> TypedValue {
    let is_padded = own.kind() == ComparisonKind::PaddedText;
    (if is_padded { value.with(TextOperation::Trim) } else { value }, own.retyped("text"))
}

fn change_case((value, own): TypedValue, case: LetterCase) -> Result<TypedValue, String> {
    require(own.is_text(), "use lower and upper only on text")?;
    own.check_case_mapping()?;

    let (value, own) = if own.is_postgres() { to_text((value, own)) } else { (value, own) };
    Ok((value.with(TextOperation::Case(case)), ValueType { case: Some(case), ..own }))
}

fn cast((value, own): TypedValue, to: &CastType) -> Result<TypedValue, String> {
    const REMEDY: &str = "test the column without a cast; for a day, test a range of times";
    require(own.is_postgres(), REMEDY)?;

    let name = match to {
        CastType::Text => {
            // Only the catalog shows that a user-defined type is an enumeration.
            let is_label = own.kind() == ComparisonKind::Opaque
                && is_user_defined(&own.column)
                && own.facts.as_ref().is_none_or(|facts| !facts.labels.is_empty());
            require(own.is_text() || is_label || own.kind() == ComparisonKind::Uuid, REMEDY)?;
            return Ok(to_text((value, own)));
        }
        CastType::Integer | CastType::Decimal => "numeric",
        CastType::Double => "double precision",
        CastType::Boolean => "boolean",
        _ => return Err(REMEDY.to_owned()),
    };

    require(own.member == Some(JsonResult::Text) && own.is_text(), REMEDY)?;
    let parsed = ValueType { case: None, ..own.retyped(name) };
    Ok((value.with(TextOperation::Parse(to.clone())), parsed))
}

fn mysql_member(
    (value, own): TypedValue,
    keys: Vec<String>,
    result: JsonResult,
) -> Result<TypedValue, String> {
    require(!own.is_postgres(), "write column ->> 'key'")?;
    require(own.is_mysql(), "test another column, because only the source can read its JSON")?;
    // MariaDB's JSON is a name for LONGTEXT.
    let is_document = own.described.logical == LogicalType::Json || own.is_text();
    require(is_document && own.member.is_none(), "give one path to a column with JSON")?;

    let access = JsonAccess::MySql { keys, result };
    Ok((value.with(TextOperation::Member(access)), member_type(own, result)))
}

fn member_type(document: ValueType, result: JsonResult) -> ValueType {
    let own = if result == JsonResult::Json { document } else { document.retyped("text") };
    ValueType { member: Some(result), ..own }
}
