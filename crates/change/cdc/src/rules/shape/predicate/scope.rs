//! Finds the type of a tested value in one table version, and compiles the value.
//!
//! Each function and operator is accepted only for the types and databases for which Highwater
//! computes the same result as the source. An error's text tells the user what to write instead.
//!
//! `require` returns its text as the error unless its test holds. A type's `kind` says how values
//! are compared: `PaddedText` is `char(n)`, and `Opaque` a type of which only the text is known.
//! Its `facts` come from the source's catalog. They are absent if only a description is known. Its
//! `member` and `case` record a JSON access and a `lower` or `upper` that produced the value.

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
use crate::schema::described_types::DescribedTypes;
use crate::types::DataType;

/// The columns that a condition can test.
#[derive(Clone, Copy)]
pub(in crate::rules::shape) struct ConditionScope<'a> {
    pub(in crate::rules::shape) table: &'a TableDescription,
    pub(in crate::rules::shape) types: &'a DescribedTypes,
    /// The catalog's columns, in the order of `table.columns`. Empty if they were not read.
    pub(in crate::rules::shape) facts: &'a [SourceColumn],
}

/// A compiled value and its type.
pub(in crate::rules::shape) type TypedValue = (ValueExpression, ValueType);

impl ConditionScope<'_> {
    pub(super) fn position(self, name: &str) -> Option<usize> {
        self.table.columns.iter().position(|column| column.name == name)
    }

    /// Compiles a value. Returns `None` if it is always NULL, because the table gets its column
    /// only later.
    pub(in crate::rules::shape) fn value(
        self,
        value: &RowValue,
    ) -> Result<Option<TypedValue>, String> {
        match value {
            RowValue::Column(name) => Ok(self.position(name).map(|at| {
                let column = &self.table.columns[at];
                let value_type =
                    ValueType::new(column, self.types.column(column), self.facts.get(at));
                (ValueExpression::Column(at), value_type)
            })),
            RowValue::Literal(_) => Err("apply functions only to columns".to_owned()),
            RowValue::Coalesce(values) => self.coalesce(values),
            RowValue::Apply(value, operation) => {
                self.value(value)?.map(|value| apply(value, operation, self.types)).transpose()
            }
        }
    }

    /// Compiles `coalesce`, of which only the last argument may be a constant. Columns that this
    /// version lacks are NULL, and are left out.
    fn coalesce(self, values: &[RowValue]) -> Result<Option<TypedValue>, String> {
        let (values, default) = match values {
            [others @ .., RowValue::Literal(default)] => (others, Some(default)),
            _ => (values, None),
        };

        let mut expressions = Vec::new();
        let mut common: Option<ValueType> = None;
        for value in values {
            let Some((expression, value_type)) = self.value(value)? else { continue };
            check_coalesce(&value_type)?;
            require(
                common.as_ref().is_none_or(|first| is_comparable(first, &value_type)),
                "give coalesce values of one type and collation",
            )?;
            expressions.push(expression);
            common.get_or_insert(value_type);
        }

        let Some(mut common) = common.or_else(|| default.map(type_of_constant)) else {
            return Ok(None);
        };
        if let Some(default) = default {
            // The constant stands for a value of the column, so it must be one.
            ValueTest::new(&common, CompareOperator::Eq, default)?;
            require(
                !common.is_mysql() || common.is_text() || default.as_text().is_none(),
                "write the number without quotes, because the source's coalesce would return text",
            )?;
            expressions.push(ValueExpression::Constant(text_of_constant(default, &common)));
        }
        // This fact means that the source's `IS NULL` also accepts some values, such as a zero
        // date. It no longer applies with a default.
        if let Some(facts) = &mut common.facts {
            facts.has_null_like_values &= default.is_none();
        }
        Ok(Some((ValueExpression::Coalesce(expressions), common)))
    }
}

/// Rejects the types that MySQL's `coalesce` converts to text, or to a number in its own way.
fn check_coalesce(value_type: &ValueType) -> Result<(), String> {
    let keeps_type = value_type.is_text()
        || value_type.is_plain_number()
        || value_type.described.kind == DataType::Float64
        || value_type.kind() == ComparisonKind::Boolean && !value_type.described.has_name(&["bit"]);
    require(
        keeps_type || !value_type.is_mysql(),
        "write the test with OR and IS NULL, because the source's coalesce changes this type",
    )?;
    require(
        value_type.kind() != ComparisonKind::PaddedText
            || value_type.described.dialect != Dialect::Oracle,
        "write the test with OR and IS NULL, because the column is padded with spaces",
    )
}

/// Returns true if two arguments of `coalesce` are compared in the same way, so that the type of
/// the first can stand for both.
fn is_comparable(one: &ValueType, other: &ValueType) -> bool {
    let is_same_type = one.described.base == other.described.base
        || one.is_plain_number() && other.is_plain_number()
        || one.kind() == ComparisonKind::Text && other.kind() == ComparisonKind::Text;

    is_same_type
        && (one.case, one.member) == (other.case, other.member)
        && has_same_collation(one, other)
}

/// Compares the catalog's facts about two collations. An unknown one equals only another unknown
/// one.
fn has_same_collation(one: &ValueType, other: &ValueType) -> bool {
    match (&one.facts, &other.facts) {
        (Some(one), Some(other)) => {
            one.has_own_order == other.has_own_order
                && one.has_own_equality == other.has_own_equality
                && one.has_own_case == other.has_own_case
        }
        (None, None) => true,
        _ => false,
    }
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
fn text_of_constant(literal: &SqlLiteral, value_type: &ValueType) -> String {
    match literal {
        SqlLiteral::Boolean(flag) if value_type.kind() != ComparisonKind::Boolean => {
            u8::from(*flag).to_string()
        }
        _ => text(&json_of(literal)).unwrap_or_default().to_owned(),
    }
}

/// Adds an operation to a value, and returns the result with its type.
fn apply(
    (value, value_type): TypedValue,
    operation: &ValueOperation,
    types: &DescribedTypes,
) -> Result<TypedValue, String> {
    match operation {
        ValueOperation::Lower => change_case((value, value_type), LetterCase::Lower),
        ValueOperation::Upper => change_case((value, value_type), LetterCase::Upper),
        ValueOperation::Remainder(divisor) => {
            require(value_type.is_plain_number(), "use % only on an integer or a decimal")?;
            Ok((value.with(TextOperation::Remainder(divisor.unsigned_abs())), value_type))
        }
        ValueOperation::Cast(to) => cast((value, value_type), to),
        ValueOperation::Element(subscript) => {
            Ok((value.with(TextOperation::Element(*subscript)), value_type.element()?))
        }
        ValueOperation::Member(step, result) if value_type.is_postgres() => {
            require(value_type.described.kind == DataType::Json, "use this operator only on JSON")?;
            let is_jsonb = value_type.described.has_name(&["jsonb"]);
            let access = JsonAccess::Postgres { step: step.clone(), result: *result, is_jsonb };
            Ok((value.with(TextOperation::Member(access)), member_type(value_type, *result)))
        }
        // In MySQL, the right side of `->` is a whole path.
        ValueOperation::Member(step, result) => {
            let keys = match step {
                JsonStep::Key(path) => path_keys(path),
                JsonStep::Index(_) => None,
            };
            let keys = keys.ok_or("write a path of keys, such as '$.address.city'")?;
            mysql_member((value, value_type), keys, *result, types)
        }
        ValueOperation::Path(keys, result) => {
            mysql_member((value, value_type), keys.clone(), *result, types)
        }
    }
}

/// Converts one of PostgreSQL's values to `text`, which removes any padding.
fn to_text((value, value_type): TypedValue) -> TypedValue {
    let is_padded = value_type.kind() == ComparisonKind::PaddedText;
    (if is_padded { value.with(TextOperation::Trim) } else { value }, value_type.retyped("text"))
}

fn change_case((value, value_type): TypedValue, case: LetterCase) -> Result<TypedValue, String> {
    require(value_type.is_text(), "use lower and upper only on text")?;
    value_type.check_case_mapping()?;

    let (value, value_type) =
        if value_type.is_postgres() { to_text((value, value_type)) } else { (value, value_type) };
    Ok((value.with(TextOperation::Case(case)), ValueType { case: Some(case), ..value_type }))
}

/// Compiles the cast of a column or a computed value. Only some of PostgreSQL's are supported.
fn cast((value, value_type): TypedValue, to: &CastType) -> Result<TypedValue, String> {
    const REMEDY: &str = "test the column without a cast; for a day, test a range of times";
    require(value_type.is_postgres(), REMEDY)?;

    let name = match to {
        CastType::Text => {
            // Only the catalog shows that a user-defined type is an enumeration.
            let is_enumeration = value_type.kind() == ComparisonKind::Opaque
                && is_user_defined(&value_type.column)
                && value_type.facts.as_ref().is_none_or(|facts| !facts.labels.is_empty());
            require(
                value_type.is_text() || is_enumeration || value_type.kind() == ComparisonKind::Uuid,
                REMEDY,
            )?;
            return Ok(to_text((value, value_type)));
        }
        CastType::Integer | CastType::Decimal => "numeric",
        CastType::Double => "double precision",
        CastType::Boolean => "boolean",
        _ => return Err(REMEDY.to_owned()),
    };

    // Only the text of a JSON member is parsed, as in `(data ->> 'age')::int`.
    require(value_type.member == Some(JsonResult::Text) && value_type.is_text(), REMEDY)?;
    let parsed = ValueType { case: None, ..value_type.retyped(name) };
    Ok((value.with(TextOperation::Parse(to.clone())), parsed))
}

fn mysql_member(
    (value, value_type): TypedValue,
    keys: Vec<String>,
    result: JsonResult,
    types: &DescribedTypes,
) -> Result<TypedValue, String> {
    require(!value_type.is_postgres(), "write column ->> 'key'")?;
    require(
        value_type.is_mysql(),
        "test another column, because only the source can read its JSON",
    )?;
    // MariaDB's JSON is a name for LONGTEXT.
    let is_native = value_type.described.kind == DataType::Json;
    let is_document = is_native || value_type.is_text();
    require(is_document && value_type.member.is_none(), "give one path to a column with JSON")?;

    let is_mariadb = if is_native { Some(false) } else { types.is_mariadb };
    let access = JsonAccess::MySql { keys, result, is_mariadb };
    Ok((value.with(TextOperation::Member(access)), member_type(value_type, result)))
}

fn member_type(document: ValueType, result: JsonResult) -> ValueType {
    let value_type = if result == JsonResult::Json { document } else { document.retyped("text") };
    ValueType { member: Some(result), ..value_type }
}
