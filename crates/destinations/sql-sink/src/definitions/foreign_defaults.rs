//! Parses the column defaults of Oracle and SQL Server.

use highwater_connector::Dialect;
use highwater_connector::definitions::{Name, Sequence};

use super::defaults::ParsedDefault;
use super::text::string_value;
use crate::shared::types::{SqlType, is_number};

/// Stands for the value that SQL Server gives a `rowversion` column.
pub(super) const ROW_VERSION: &str = "rowversion";

/// Removes the parentheses around a default, of which SQL Server adds up to two pairs.
///
/// `(1)+(2)` becomes `1)+(2`, which is no simple default either.
fn unparenthesized(mut text: &str) -> &str {
    while let Some(inside) = text.trim().strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) {
        text = inside;
    }
    text.trim()
}

/// Returns true if a default is absent or NULL. Oracle's empty string is NULL.
pub(super) fn is_null(dialect: Dialect, default: &str) -> bool {
    let text = unparenthesized(default);
    text.is_empty()
        || text.eq_ignore_ascii_case("null")
        || dialect == Dialect::Oracle && text == "''"
}

/// Returns the sequence from which a default of `table` takes the next value.
pub(super) fn sequence_of<'a>(
    default: &str,
    table: &Name,
    sequences: &'a [Sequence],
) -> Option<&'a Sequence> {
    let text = unparenthesized(default).replace(['"', '[', ']'], "").to_lowercase();
    let name = match text.splitn(4, ' ').collect::<Vec<_>>()[..] {
        ["next", "value", "for", name] => name,
        _ => text.strip_suffix(".nextval")?,
    };
    let named = |full: String| {
        sequences.iter().find(|Sequence { name, .. }| {
            name.container == table.container
                && format!("{}.{}", name.schema, name.name).to_lowercase() == full
        })
    };
    named(name.to_owned()).or_else(|| named(format!("{}.{name}", table.schema.to_lowercase())))
}

/// Returns true for `YYYY-MM-DD`, with an optional time and without a zone.
fn is_iso_time(text: &str) -> bool {
    let Some((date, time)) = text.split_at_checked(10) else { return false };
    date.parse::<jiff::civil::Date>().is_ok()
        && (time.is_empty() || time.strip_prefix([' ', 'T']).is_some_and(is_time_of_day))
}

fn is_time_of_day(text: &str) -> bool {
    text.contains(':') && text.parse::<jiff::civil::Time>().is_ok() && !text.contains(['+', '-'])
}

/// Returns the integer in `CONVERT([bit],(0))` and the like, which Entity Framework's defaults have.
fn converted_integer(text: &str) -> Option<&str> {
    let (target, arguments) =
        text.strip_prefix("CONVERT([")?.strip_suffix(')')?.split_once("],")?;
    // A third argument is a style, which does not affect these types.
    let (value, style) = arguments.split_once(',').unwrap_or((arguments, "0"));
    let value = unparenthesized(value).trim_end_matches('.');
    let number = value.parse::<i64>().ok()?;

    let is_exact = match target {
        "bit" => matches!(number, 0 | 1),
        "tinyint" | "smallint" | "int" | "bigint" => true,
        "real" | "float" => i16::try_from(number).is_ok(),
        _ => false,
    };
    if is_exact && unparenthesized(style) == "0" { Some(value) } else { None }
}

/// Parses a default for a target column of type `kind`. Returns `None` unless it has the same
/// meaning there, whatever the source's session settings are.
pub(super) fn parse(dialect: Dialect, default: &str, kind: SqlType) -> Option<ParsedDefault> {
    let text = unparenthesized(default);
    let text = converted_integer(text).unwrap_or(text);
    match text.to_ascii_lowercase().replace(' ', "").as_str() {
        ROW_VERSION => return Some(ParsedDefault::RowVersion),
        // Oracle's CURRENT_DATE has a time of day.
        "getdate()"
        | "sysdatetime()"
        | "sysdatetimeoffset()"
        | "current_timestamp"
        | "sysdate"
        | "systimestamp"
        | "localtimestamp"
        | "current_date" => return Some(ParsedDefault::Now),
        "getutcdate()" | "sysutcdatetime()" | "sys_extract_utc(systimestamp)" => {
            return Some(ParsedDefault::UtcNow);
        }
        "trunc(sysdate)" => return Some(ParsedDefault::Today),
        "newid()" | "newsequentialid()" | "sys_guid()" => return Some(ParsedDefault::Uuid),
        name @ ("true" | "false") => return Some(ParsedDefault::Boolean(name == "true")),
        _ => {}
    }

    // A literal can have a prefix, as in `N'a'` or `DATE '2020-01-01'`.
    let quote = text.find('\'').unwrap_or_default();
    let prefix = text[..quote].trim().to_ascii_lowercase();
    let value = match prefix.as_str() {
        "" if is_number(text) => text.to_owned(),
        // A backslash is an ordinary character in both databases.
        "" | "n" | "date" | "timestamp" => string_value(&text[quote..].replace('\\', r"\\"))?,
        _ => return None,
    };

    let is_typed = matches!(prefix.as_str(), "date" | "timestamp");

    let is_exact = match kind {
        // The source converts an unquoted number to text in its own way: 007 becomes '7'.
        SqlType::Text(_) if is_number(text) => {
            text.parse::<i64>().is_ok_and(|number| number.to_string() == text)
        }
        SqlType::Text(_) => !is_typed,
        SqlType::Boolean => ["0", "1"].contains(&value.as_str()),
        SqlType::Integer(_) => value.parse::<i64>().is_ok(),
        // Oracle reads a plain string in the session's date format.
        SqlType::Date | SqlType::Timestamp(_) => {
            (is_typed || dialect == Dialect::SqlServer) && is_iso_time(&value)
        }
        SqlType::Time(_) => is_time_of_day(&value),
        SqlType::Uuid => value.len() == 36,
        kind => kind.is_numeric() && is_number(&value),
    };
    if is_exact { Some(ParsedDefault::Text(value)) } else { None }
}

#[cfg(test)]
mod tests {
    use highwater_connector::Dialect::{Oracle, SqlServer};

    use super::super::defaults::translate;
    use super::super::model::DefinedColumn;
    use super::*;
    use crate::shared::types::Engine::{MySql, Postgres};

    #[test]
    fn a_default_is_translated_only_if_it_keeps_its_meaning() {
        const TIMESTAMP: &str = "timestamp(3) without time zone";
        for (source, default, target, declared, expected) in [
            (SqlServer, "((-1))", Postgres, "integer", Some("E'-1'")),
            (SqlServer, "((1)+(2))", Postgres, "integer", None),
            (SqlServer, "((1.5))", Postgres, "integer", None),
            (SqlServer, "((1))", Postgres, "boolean", Some("E'1'")),
            (SqlServer, "((0))", Postgres, TIMESTAMP, None),
            (SqlServer, "(CONVERT([bit],(0)))", Postgres, "boolean", Some("E'0'")),
            (SqlServer, "(CONVERT([bigint],(-5),0))", MySql, "bigint", Some("'-5'")),
            (SqlServer, "(CONVERT([bit],(5)))", MySql, "int", None),
            (SqlServer, "(CONVERT([int],(1))+CONVERT([int],(0)))", MySql, "int", None),
            (SqlServer, r"(N'it''s \n')", MySql, "varchar(9)", Some(r"'it''s \\n'")),
            (SqlServer, "('a'+'b')", MySql, "varchar(9)", None),
            (SqlServer, "('1900-01-01')", MySql, "date", Some("'1900-01-01'")),
            (SqlServer, "('01/02/2020')", MySql, "date", None),
            (SqlServer, "(getdate())", MySql, "datetime(3)", Some("CURRENT_TIMESTAMP(3)")),
            (SqlServer, "(sysutcdatetime())", MySql, "datetime(6)", Some("(UTC_TIMESTAMP(6))")),
            (SqlServer, "(newid())", Postgres, "uuid", Some("gen_random_uuid()")),
            (SqlServer, "(0x00)", Postgres, "bytea", None),
            (Oracle, "SYSDATE\n", Postgres, TIMESTAMP, Some("CURRENT_TIMESTAMP(3)")),
            (Oracle, "SYSDATE + 1", Postgres, TIMESTAMP, None),
            (Oracle, "DATE '2024-02-29'", Postgres, TIMESTAMP, Some("E'2024-02-29'")),
            (Oracle, "'2024-02-29'", Postgres, TIMESTAMP, None),
            (Oracle, "007", Postgres, "text", None),
            (Oracle, "1.50", Postgres, "text", None),
            (Oracle, "-7", Postgres, "text", Some("E'-7'")),
            (Oracle, "'007'", Postgres, "text", Some("E'007'")),
            (Oracle, "USER", Postgres, "text", None),
            (Oracle, "q'[a]'", Postgres, "text", None),
            (Oracle, "0.5", Postgres, "numeric", Some("E'0.5'")),
        ] {
            let column = DefinedColumn { default: default.to_owned(), ..DefinedColumn::default() };
            let translated = translate(source, &column, target, declared);
            assert_eq!(translated.as_deref(), expected, "{default}");
        }
    }

    #[test]
    fn a_default_names_a_sequence_in_either_syntax() {
        let mut sequence = Sequence::default();
        let table = Name::new(None, "Shop", "t");
        sequence.name = Name::new(None, "Shop", "ids");
        let sequences = [sequence];
        for (default, expected) in [
            ("(NEXT VALUE FOR [Shop].[ids])", true),
            ("(NEXT VALUE FOR [ids])", true),
            (r#""Shop"."ids"."NEXTVAL""#, true),
            ("(NEXT VALUE FOR [Shop].[ids]+(1))", false),
            ("(NEXT VALUE FOR [dbo].[ids])", false),
        ] {
            assert_eq!(sequence_of(default, &table, &sequences).is_some(), expected, "{default}");
        }
    }
}
