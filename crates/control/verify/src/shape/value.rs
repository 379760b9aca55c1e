//! Builds the SQL for a value that a `where` condition computes from a row, such as `lower(email)`.
//!
//! The result is a `Column` with an expression, so that it is compared like a stored column of its type.

use highwater_cdc::rules::shape::{
    CastType, JsonResult, JsonStep, RowValue, SqlLiteral, ValueOperation,
};

use crate::column::{Column, Kind};
use crate::report::incomplete;
use crate::{Engine, Error};

/// Returns a value as a column that has its expression and its type.
pub(super) fn computed(value: &RowValue, columns: &[Column]) -> Result<Column, Error> {
    match value {
        RowValue::Column(name) => {
            let found = columns.iter().find(|column| column.name == *name).cloned();
            found.ok_or_else(|| {
                incomplete(format!("the condition tests {name}, which the table lacks"))
            })
        }
        RowValue::Apply(value, operation) => {
            Ok(apply_operation(computed(value, columns)?, operation))
        }
        RowValue::Coalesce(values) if !values.is_empty() => {
            let first = computed(&values[0], columns)?;
            let mut arguments = vec![coalesce_argument(&first)];
            for value in &values[1..] {
                arguments.push(match value {
                    RowValue::Literal(literal) => constant(first.engine, literal),
                    _ => coalesce_argument(&computed(value, columns)?),
                });
            }
            Ok(Column { expression: Some(format!("COALESCE({})", arguments.join(", "))), ..first })
        }
        RowValue::Coalesce(_) | RowValue::Literal(_) => {
            Err(incomplete("the condition applies a function to a constant".to_owned()))
        }
    }
}

/// Returns SQL for an argument of `COALESCE`, whose texts must have one collation.
fn coalesce_argument(column: &Column) -> String {
    if column.kind == Kind::Text { uncollated(column) } else { column.sql() }
}

pub(super) fn constant(engine: Engine, literal: &SqlLiteral) -> String {
    match literal {
        SqlLiteral::Boolean(value) => value.to_string(),
        // The parser admits only digits, a sign and a point.
        SqlLiteral::Number(number) => number.clone(),
        SqlLiteral::Text(text) => engine.literal(text),
        SqlLiteral::Typed(plain, _) => constant(engine, plain),
    }
}

/// Returns SQL for a text whose characters equal only themselves.
pub(super) fn uncollated(column: &Column) -> String {
    match column.engine {
        Engine::Postgres => format!(r#"({}::text COLLATE "C")"#, column.sql()),
        Engine::MySql => format!("(CONVERT({} USING utf8mb4) COLLATE utf8mb4_bin)", column.sql()),
    }
}

fn apply_operation(column: Column, operation: &ValueOperation) -> Column {
    let engine = column.engine;
    let value = column.sql();
    // The result's type has PostgreSQL's name in both engines. `None` keeps the type.
    let (sql, type_name) = match operation {
        ValueOperation::Lower | ValueOperation::Upper => {
            let function = if *operation == ValueOperation::Lower { "LOWER" } else { "UPPER" };
            // MySQL's result is compared like its argument, which matters for `char(n)`.
            let type_name = matches!(engine, Engine::Postgres).then_some("text");
            (format!("{function}({})", uncollated(&column)), type_name)
        }
        ValueOperation::Remainder(divisor) => (format!("({value} % {divisor})"), None),
        // A condition can cast only in PostgreSQL: to text, or from the text of a JSON member.
        ValueOperation::Cast(to) => {
            let type_name = match to {
                CastType::Integer | CastType::Decimal => "numeric",
                CastType::Double => "float8",
                CastType::Boolean => "bool",
                _ => "text",
            };
            (format!("({value}::{type_name})"), Some(type_name))
        }
        // PostgreSQL names an array type after its element type, with `_` before it.
        ValueOperation::Element(subscript) => {
            (format!("(({value})[{subscript}])"), column.type_name.strip_prefix('_'))
        }
        // In MySQL, the key of `->` is a whole JSON path.
        ValueOperation::Member(JsonStep::Key(path), result) if matches!(engine, Engine::MySql) => {
            (mysql_member(&value, path, *result), Some("text"))
        }
        ValueOperation::Member(step, result) => {
            let step = match step {
                JsonStep::Key(key) => engine.literal(key),
                JsonStep::Index(index) => index.to_string(),
            };
            match result {
                JsonResult::Json => (format!("({value} -> {step})"), None),
                _ => (format!("({value} ->> {step})"), Some("text")),
            }
        }
        // Only MySQL has these paths. The parser admits no key that would need an escape.
        ValueOperation::Path(keys, result) => {
            let path = format!(r#"$."{}""#, keys.join(r#"".""#));
            (mysql_member(&value, &path, *result), Some("text"))
        }
    };

    match type_name {
        Some(name) => {
            Column { engine, expression: Some(sql), ..Column::of_postgres(&column.name, name, "") }
        }
        None => Column { expression: Some(sql), ..column },
    }
}

fn mysql_member(document: &str, path: &str, result: JsonResult) -> String {
    let arguments = format!("{document}, {}", Engine::MySql.literal(path));
    match result {
        JsonResult::Json => format!("JSON_EXTRACT({arguments})"),
        JsonResult::Text => format!("JSON_UNQUOTE(JSON_EXTRACT({arguments}))"),
        JsonResult::Scalar => format!("JSON_VALUE({arguments})"),
    }
}
