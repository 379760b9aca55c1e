//! Chooses the SQL type of a new target column. `docs/reference/sql-sink.md` documents this type
//! mapping.

use super::{ColumnType, Engine, SqlType as T};

/// The maximum length of a `varchar` or `varbinary` column that the sink creates in MySQL. Longer
/// columns would soon exceed the row size limit.
const MYSQL_INLINE: u32 = 255;

/// The number of utf8mb4 characters that fit into an InnoDB index.
const MYSQL_INDEX: u32 = 768;

/// The type of a key whose times have more fractional digits than the target's own types.
pub(crate) const TEXTUAL_TIME: &str = "varchar(40)";

pub(crate) const fn is_finer_than_microseconds(kind: T) -> bool {
    matches!(kind, T::Time(7..) | T::Timestamp(7..) | T::ZonedTimestamp(7..))
}

/// Returns the SQL type for a new target column. For a key column, `key_columns` is the number of
/// columns in the key. For any other column it is 0.
pub(crate) fn declare(engine: Engine, column: &ColumnType, key_columns: usize) -> String {
    let native =
        column.native.as_ref().filter(|(own, _)| *own == engine.into()).map(|(_, name)| name);
    let is_large = matches!(column.kind, T::Binary(None | Some(256..)) | T::Json);
    match (engine, native) {
        // Six fractional digits could make two keys equal.
        _ if is_finer_than_microseconds(column.kind) && key_columns > 0 => TEXTUAL_TIME.to_owned(),
        (Engine::Postgres, Some(native)) => native.clone(),
        (Engine::Postgres, None) => postgres(column.kind),
        (Engine::MySql, Some(native)) if key_columns == 0 || !is_large => native.clone(),
        (Engine::MySql, _) if key_columns == 0 => mysql(column.kind, None),
        (Engine::MySql, _) => {
            // The key's columns share the length of the index equally.
            let share = MYSQL_INDEX / u32::try_from(key_columns).unwrap_or(MYSQL_INDEX);
            mysql(column.kind, Some(share))
        }
    }
}

fn postgres(kind: T) -> String {
    match kind {
        T::Boolean => "boolean".into(),
        T::Integer(..=16) => "smallint".into(),
        T::Integer(..=32) => "integer".into(),
        T::Integer(_) => "bigint".into(),
        T::Decimal(Some((precision @ 1..=1000, scale))) => format!("numeric({precision},{scale})"),
        T::Decimal(_) => "numeric".into(),
        T::Float32 => "real".into(),
        T::Float64 => "double precision".into(),
        T::Date => "date".into(),
        T::Time(digits) => format!("time({})", digits.min(6)),
        T::Timestamp(digits) => format!("timestamp({})", digits.min(6)),
        T::ZonedTimestamp(digits) => format!("timestamp({}) with time zone", digits.min(6)),
        T::Interval(_) => "interval".into(),
        T::Text(Some(length @ 1..65_535)) => format!("varchar({length})"),
        T::Binary(_) => "bytea".into(),
        T::Uuid => "uuid".into(),
        T::Json => "jsonb".into(),
        T::Bits(length @ 1..) => format!("bit({length})"),
        _ => "text".into(),
    }
}

/// Returns the MySQL column type for `kind`. `key_length` is the maximum text length of a key
/// column.
fn mysql(kind: T, key_length: Option<u32>) -> String {
    let sized = |length: Option<u32>, short: &str, long: &str| match (key_length, length) {
        (Some(max_length), _) => {
            format!("{short}({})", length.unwrap_or(max_length).clamp(1, max_length.max(1)))
        }
        (None, Some(length @ 1..=MYSQL_INLINE)) => format!("{short}({length})"),
        (None, _) => long.to_owned(),
    };
    match kind {
        T::Boolean => "tinyint(1)".into(),
        T::Integer(..=16) => "smallint".into(),
        T::Integer(..=32) => "int".into(),
        T::Integer(_) => "bigint".into(),
        T::Decimal(Some((precision @ 1..=65, scale @ ..=30))) => {
            format!("decimal({precision},{scale})")
        }
        T::Decimal(_) => "decimal(65,30)".into(),
        T::Float32 => "float".into(),
        T::Float64 => "double".into(),
        T::Date => "date".into(),
        T::Time(digits) => format!("time({})", digits.min(6)),
        // MySQL's timestamp ends in 2038.
        T::Timestamp(digits) | T::ZonedTimestamp(digits) => format!("datetime({})", digits.min(6)),
        T::Text(length) => sized(length, "varchar", "longtext"),
        T::Binary(length) => sized(length, "varbinary", "longblob"),
        T::Uuid => "char(36)".into(),
        T::Json if key_length.is_none() => "json".into(),
        T::Bits(length @ 1..=64) => format!("bit({length})"),
        _ => sized(None, "varchar", "longtext"),
    }
}
