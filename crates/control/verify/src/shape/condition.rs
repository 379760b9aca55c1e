//! Prints a parsed condition as SQL that compares text by code points, whatever the column's collation.

use highwater_cdc::rules::shape::{RowCondition, SqlLiteral, ValueCheck};

use super::value::{computed, constant, uncollated};
use crate::column::{Column, Kind};
use crate::{Engine, Error};

pub(super) fn sql(condition: &RowCondition, columns: &[Column]) -> Result<String, Error> {
    let text = match condition {
        RowCondition::Constant(result) => result.to_string(),
        RowCondition::And(parts) => joined(parts, " AND ", columns)?,
        RowCondition::Or(parts) => joined(parts, " OR ", columns)?,
        RowCondition::Not(part) => format!("NOT {}", sql(part, columns)?),
        RowCondition::Is(part, None) => format!("{} IS NULL", sql(part, columns)?),
        RowCondition::Is(part, Some(result)) => format!("{} IS {result}", sql(part, columns)?),
        RowCondition::Test(value, check) => test(&computed(value, columns)?, check),
    };
    Ok(format!("({text})"))
}

fn joined(parts: &[RowCondition], separator: &str, columns: &[Column]) -> Result<String, Error> {
    let parts = parts.iter().map(|part| sql(part, columns));
    Ok(parts.collect::<Result<Vec<_>, _>>()?.join(separator))
}

fn test(column: &Column, check: &ValueCheck) -> String {
    let engine = column.engine;
    match check {
        ValueCheck::IsNull => column.null_test(),
        ValueCheck::Truth => format!("{} <> false", column.sql()),
        ValueCheck::Compare(operator, value) => {
            format!("{} {} {}", operand(column), operator.sql(), literal(column, value))
        }
        ValueCheck::Between(low, high) => {
            let [low, high] = [low, high].map(|bound| literal(column, bound));
            format!("{} BETWEEN {low} AND {high}", operand(column))
        }
        ValueCheck::In(values) => {
            let values: Vec<_> = values.iter().map(|value| literal(column, value)).collect();
            format!("{} IN ({})", operand(column), values.join(", "))
        }
        ValueCheck::Like(pattern) => {
            let text = uncollated(column);
            let text = if pattern.ignores_case() { format!("LOWER({text})") } else { text };
            format!("{text} LIKE {} ESCAPE '!'", engine.literal(&pattern.escaped()))
        }
        ValueCheck::HasKey(key) => format!("{} ? {}", column.sql(), engine.literal(key)),
        ValueCheck::HasElement { element, is_null_unknown } => {
            let array = column.sql();
            let any = format!("{} = ANY ({array})", constant(engine, element));
            if *is_null_unknown {
                any
            } else {
                format!("CASE WHEN {array} IS NOT NULL THEN ({any}) IS TRUE END")
            }
        }
    }
}

fn is_text(column: &Column) -> bool {
    match column.kind {
        Kind::Char(_) | Kind::Text | Kind::Enum => true,
        Kind::Other => column.type_name != "uuid",
        _ => false,
    }
}

/// Returns SQL for the bytes of a text in UTF-8, which sort like its code points.
fn utf8(engine: Engine, text: &str) -> String {
    match engine {
        Engine::Postgres => format!("convert_to({text}::text, 'UTF8')"),
        Engine::MySql => format!("CAST(CONVERT({text} USING utf8mb4) AS BINARY)"),
    }
}

fn operand(column: &Column) -> String {
    if is_text(column) { utf8(column.engine, &column.sql()) } else { column.sql() }
}

fn literal(column: &Column, value: &SqlLiteral) -> String {
    let engine = column.engine;
    let Some(text) = value.as_text() else { return constant(engine, value) };
    match column.kind {
        Kind::Char(_) => utf8(engine, &engine.literal(text.trim_end_matches(' '))),
        _ if is_text(column) => utf8(engine, &engine.literal(text)),
        Kind::Temporal { .. } if matches!(engine, Engine::MySql) => {
            // The session is in UTC, and MariaDB ignores an offset in a literal.
            match split_offset(text) {
                (local, 0) => engine.literal(local),
                (local, east) => format!("({} - INTERVAL {east} SECOND)", engine.literal(local)),
            }
        }
        _ => column.literal(text),
    }
}

/// Returns a time without its UTC offset, and the offset in seconds.
fn split_offset(time: &str) -> (&str, i32) {
    let time = time.trim_end_matches('Z');
    let parts = time.rsplit_once(['+', '-']).filter(|(local, _)| local.contains(':'));
    let Some((local, offset)) = parts else { return (time, 0) };

    let fields = offset.split(':').map(|field| i32::from(field.parse::<u8>().unwrap_or(0)));
    let seconds: i32 = fields.zip([3_600_i32, 60, 1]).map(|(field, unit)| field * unit).sum();
    (local, if time.contains('+') { seconds } else { -seconds })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mysql_gets_an_offset_as_an_interval() {
        let column = Column::of_mysql("at", "timestamp");
        for (time, expected) in [
            ("2026-07-13", "'2026-07-13'"),
            ("2026-07-13 06:00:00+00", "'2026-07-13 06:00:00'"),
            ("2026-07-13 06:00:00+02", "('2026-07-13 06:00:00' - INTERVAL 7200 SECOND)"),
            ("2026-07-13 06:00-03:30", "('2026-07-13 06:00' - INTERVAL -12600 SECOND)"),
        ] {
            assert_eq!(literal(&column, &SqlLiteral::Text(time.into())), expected);
        }
    }

    #[test]
    fn text_stays_a_literal_and_ignores_the_collation() {
        let columns = [Column::of_mysql("a", "varchar(9)"), Column::of_mysql("d", "date")];
        let condition = RowCondition::parse("a = ''') or (1' and not d is null").unwrap();

        assert_eq!(
            sql(&condition, &columns).unwrap(),
            "((CAST(CONVERT(t.`a` USING utf8mb4) AS BINARY) = \
             CAST(CONVERT(''') or (1' USING utf8mb4) AS BINARY)) AND (NOT (t.`d` <=> NULL)))"
        );
        assert!(sql(&condition, &columns[..1]).is_err());
    }
}
