//! Translates literal and current-time column defaults into PostgreSQL and MySQL.

use highwater_connector::Dialect;

use super::foreign_defaults;
use super::model::DefinedColumn;
use super::text::string_value;
use crate::shared::types::{ColumnType, Engine, SqlType, is_number, is_zero_date};

const CURRENT_TIME: [&str; 7] = [
    "now",
    "current_timestamp",
    "localtimestamp",
    "transaction_timestamp",
    "statement_timestamp",
    "clock_timestamp",
    "sysdate",
];

/// A parsed column default, in a form that is independent of the source's syntax.
pub(super) enum ParsedDefault {
    /// The current date and time, in the session's time zone.
    Now,
    /// The current date and time in UTC.
    UtcNow,
    Today,
    TimeOfDay,
    /// A new random identifier.
    Uuid,
    /// Eight bytes that grow with each change of a row.
    RowVersion,
    Boolean(bool),
    Bits(String),
    Text(String),
}

fn unparenthesized(text: &str) -> &str {
    text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).unwrap_or(text)
}

fn parse(source: Engine, default: &str) -> Option<ParsedDefault> {
    let text = unparenthesized(default);
    // Remove a function's parentheses and precision, as in `now(6)`.
    let call =
        text.trim_end_matches(|letter: char| letter.is_ascii_digit() || "()".contains(letter));
    match call.to_ascii_lowercase().as_str() {
        name if CURRENT_TIME.contains(&name) => return Some(ParsedDefault::Now),
        "utc_timestamp" => return Some(ParsedDefault::UtcNow),
        "current_date" | "curdate" => return Some(ParsedDefault::Today),
        "current_time" | "localtime" | "curtime" => return Some(ParsedDefault::TimeOfDay),
        name @ ("true" | "false") => return Some(ParsedDefault::Boolean(name == "true")),
        _ if is_number(text) => return Some(ParsedDefault::Text(text.to_owned())),
        _ => {}
    }

    if source == Engine::MySql {
        if let Some(bits) = text.strip_prefix("b'") {
            return Some(ParsedDefault::Bits(bits.trim_end_matches('\'').to_owned()));
        }
        // An expression names the character set of its literal, as in `_utf8mb4'a'`.
        let literal = if text.starts_with('_') { &text[text.find('\'')?..] } else { text };
        return string_value(literal).map(ParsedDefault::Text);
    }

    // The rest is PostgreSQL, which prints the time in UTC in two forms, and a literal with a cast.
    let lower = text.to_ascii_lowercase();
    let in_utc = lower.strip_suffix(" at time zone 'utc'::text");
    if let Some(time) =
        in_utc.or_else(|| lower.strip_prefix("timezone('utc'::text, ")?.strip_suffix(')'))
    {
        return match parse(source, time)? {
            ParsedDefault::Now => Some(ParsedDefault::UtcNow),
            _ => None,
        };
    }

    let (literal, cast) = text.rsplit_once("::")?;
    // PostgreSQL before 10 stored the current time in this form, and upgrades keep it.
    match (literal, cast) {
        ("('now'::text)", "date") => return Some(ParsedDefault::Today),
        ("('now'::text)", _) if cast.starts_with("timestamp") => return Some(ParsedDefault::Now),
        ("ARRAY[]", _) => return Some(ParsedDefault::Text("{}".to_owned())),
        _ => {}
    }

    // A literal has two casts after its column has changed from one character type to another.
    let first_cast = ["::text)", "::character varying)"]
        .iter()
        .find_map(|end| literal.strip_prefix('(')?.strip_suffix(*end));
    let literal = first_cast.unwrap_or(literal);
    let is_type =
        cast.chars().all(|letter| letter.is_alphanumeric() || " _.\"[](),".contains(letter));
    if !is_type {
        return None;
    }

    // `string_value` reads backslashes as escapes, but in PostgreSQL they are ordinary characters.
    let value = string_value(&literal.replace('\\', r"\\"));
    let number = Some(unparenthesized(literal)).filter(|text| is_number(text)).map(str::to_owned);
    value.or(number).map(ParsedDefault::Text)
}

const fn is_date(kind: SqlType) -> bool {
    matches!(kind, SqlType::Date | SqlType::Timestamp(_) | SqlType::ZonedTimestamp(_))
}

/// Returns true if a MySQL column's default is a date that does not exist, such as `0000-00-00`.
pub(super) fn is_zero_date_default(column: &DefinedColumn) -> bool {
    is_date(ColumnType::parse(Engine::MySql.into(), &column.declared).kind)
        && string_value(&column.default).is_some_and(|text| is_zero_date(&text))
}

/// Returns true for a value that only one of PostgreSQL and MySQL can store: infinity, NaN, a BC
/// date, or an invalid date such as `0000-00-00`.
fn is_out_of_range(text: &str, kind: SqlType) -> bool {
    let is_not_finite = ["infinity", "-infinity", "nan"].contains(&&*text.to_ascii_lowercase());
    (is_date(kind) || kind.is_numeric()) && is_not_finite
        || is_date(kind) && (is_zero_date(text) || text.ends_with(" BC"))
}

/// Returns the expression for a new `rowversion`: the microseconds since 1970. They are far above
/// the source's counter, and need neither a sequence nor a grant on one.
pub(super) const fn next_row_version(target: Engine) -> &'static str {
    match target {
        Engine::Postgres => "int8send((extract(epoch FROM clock_timestamp()) * 1000000)::bigint)",
        Engine::MySql => {
            "(UNHEX(LPAD(HEX(TIMESTAMPDIFF(MICROSECOND, 19700101, UTC_TIMESTAMP(6))), 16, 0)))"
        }
    }
}

/// Translates the default of a source `column` for a target column of type `declared`. Returns
/// `None` if it cannot be translated.
pub(super) fn translate(
    source: Dialect,
    column: &DefinedColumn,
    target: Engine,
    declared: &str,
) -> Option<String> {
    let kind = ColumnType::parse(target.into(), declared).kind;
    // MySQL's large types accept only an expression as their default.
    let is_large = target == Engine::MySql
        && ["text", "blob", "json"].iter().any(|end| declared.ends_with(end));
    let source_kind = ColumnType::parse(source, &column.declared).kind;
    let is_instant = matches!(source_kind, SqlType::ZonedTimestamp(_));
    let value = match source {
        Dialect::Postgres => parse(Engine::Postgres, &column.default),
        Dialect::MySql => parse(Engine::MySql, &column.default),
        Dialect::Oracle | Dialect::SqlServer => {
            foreign_defaults::parse(source, &column.default, kind)
        }
    };

    let literal = match (value?, kind) {
        (ParsedDefault::Uuid, SqlType::Uuid) if target == Engine::Postgres => {
            "gen_random_uuid()".to_owned()
        }
        (ParsedDefault::Uuid, SqlType::Binary(_)) if target == Engine::Postgres => {
            "uuid_send(gen_random_uuid())".to_owned()
        }
        (ParsedDefault::Uuid, _) if source_kind == SqlType::Uuid && target == Engine::MySql => {
            "(UUID())".to_owned()
        }
        (ParsedDefault::Uuid, SqlType::Binary(_)) => "(UNHEX(REPLACE(UUID(), '-', '')))".to_owned(),
        (ParsedDefault::RowVersion, SqlType::Binary(_)) => next_row_version(target).to_owned(),
        (ParsedDefault::Uuid | ParsedDefault::RowVersion, _) => return None,
        // MySQL's copy of a timestamp with a zone is in UTC, whatever the session's time zone.
        (ParsedDefault::Now, SqlType::Timestamp(digits)) if is_instant => {
            format!("(UTC_TIMESTAMP({digits}))")
        }
        (ParsedDefault::UtcNow, SqlType::Timestamp(digits)) => match target {
            Engine::MySql => format!("(UTC_TIMESTAMP({digits}))"),
            Engine::Postgres => format!("(CURRENT_TIMESTAMP({digits}) AT TIME ZONE 'UTC')"),
        },
        (ParsedDefault::TimeOfDay, SqlType::Time(digits)) => format!("(CURRENT_TIME({digits}))"),
        // MySQL's time has become an interval.
        (ParsedDefault::TimeOfDay, SqlType::Interval(digits)) => {
            format!("LOCALTIME({digits})::interval")
        }
        (ParsedDefault::Now, SqlType::Timestamp(digits) | SqlType::ZonedTimestamp(digits))
        | (ParsedDefault::UtcNow, SqlType::ZonedTimestamp(digits)) => {
            format!("CURRENT_TIMESTAMP({digits})")
        }
        (ParsedDefault::Now | ParsedDefault::Today, SqlType::Date)
        | (ParsedDefault::Today, SqlType::Timestamp(_)) => "(CURRENT_DATE)".to_owned(),
        (
            ParsedDefault::Now
            | ParsedDefault::UtcNow
            | ParsedDefault::Today
            | ParsedDefault::TimeOfDay,
            _,
        ) => return None,
        (ParsedDefault::Text(text), _) if is_out_of_range(&text, kind) => return None,
        (ParsedDefault::Boolean(value), _) => format!("'{}'", u8::from(value)),
        (ParsedDefault::Bits(bits) | ParsedDefault::Text(bits), SqlType::Bits(length)) => {
            if !bits.chars().all(|digit| matches!(digit, '0' | '1')) {
                return None;
            }
            format!("b'{bits:0>0$}'", length as usize)
        }
        (ParsedDefault::Bits(_), _) => return None,
        (ParsedDefault::Text(text), SqlType::Binary(_)) => match target {
            Engine::MySql => format!("x{}", target.literal(text.strip_prefix("\\x")?)),
            Engine::Postgres => format!("'\\x{}'", base16ct::lower::encode_string(text.as_bytes())),
        },
        (ParsedDefault::Text(text), SqlType::Timestamp(_)) => {
            target.literal(text.trim_end_matches("+00"))
        }
        (ParsedDefault::Text(text), _) if text.contains('\0') => return None,
        (ParsedDefault::Text(text), _) => target.literal(&text),
    };
    Some(if is_large { format!("({literal})") } else { literal })
}

#[cfg(test)]
mod tests {
    use super::*;
    use Engine::{MySql, Postgres};

    #[test]
    fn only_literals_and_the_current_time_are_translated() {
        for (default, target, declared, expected) in [
            ("now()", MySql, "datetime(6)", Some("CURRENT_TIMESTAMP(6)")),
            ("(now() + '1 day'::interval)", MySql, "datetime(6)", None),
            (r"'it''s \'::text", MySql, "longtext", Some(r"('it''s \\')")),
            ("('a'::text || 'b'::text)", MySql, "longtext", None),
            ("'-1'::integer", MySql, "int", Some("'-1'")),
            ("true", MySql, "tinyint(1)", Some("'1'")),
            (
                "current_timestamp()",
                Postgres,
                "timestamp(0) without time zone",
                Some("CURRENT_TIMESTAMP(0)"),
            ),
            ("(_utf8mb4'a')", Postgres, "text", Some("E'a'")),
            ("b'1'", Postgres, "bit(3)", Some("b'001'")),
            ("uuid()", Postgres, "text", None),
            ("('now'::text)::date", MySql, "date", Some("(CURRENT_DATE)")),
            ("timezone('utc'::text, now())", MySql, "datetime(3)", Some("(UTC_TIMESTAMP(3))")),
            ("timezone('cet'::text, now())", MySql, "datetime(3)", None),
            ("('a'::character varying)::text", MySql, "longtext", Some("('a')")),
            ("('a'::text || 'b'::text)::character varying", MySql, "longtext", None),
            ("'infinity'::date", MySql, "date", None),
            ("'0000-00-00'", Postgres, "date", None),
        ] {
            let column = DefinedColumn { default: default.to_owned(), ..DefinedColumn::default() };
            let source = if target == MySql { Dialect::Postgres } else { Dialect::MySql };
            let translated = translate(source, &column, target, declared);
            assert_eq!(translated.as_deref(), expected, "{default}");
        }
    }
}
