//! Translates literal and current-time column defaults between PostgreSQL and MySQL.

use super::text::string_value;
use crate::types::{ColumnType, Engine, SqlType, is_number};

const CURRENT_TIME: [&str; 7] = [
    "now",
    "current_timestamp",
    "localtimestamp",
    "transaction_timestamp",
    "statement_timestamp",
    "clock_timestamp",
    "sysdate",
];

/// A parsed column default, in a form that is independent of PostgreSQL's and MySQL's syntax.
enum Value {
    Now,
    Today,
    Boolean(bool),
    Bits(String),
    Text(String),
}

fn unparenthesized(text: &str) -> &str {
    text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).unwrap_or(text)
}

fn parse(source: Engine, default: &str) -> Option<Value> {
    let text = unparenthesized(default);
    let call =
        text.trim_end_matches(|letter: char| letter.is_ascii_digit() || "()".contains(letter));
    match call.to_ascii_lowercase().as_str() {
        name if CURRENT_TIME.contains(&name) => return Some(Value::Now),
        "current_date" | "curdate" => return Some(Value::Today),
        name @ ("true" | "false") => return Some(Value::Boolean(name == "true")),
        _ if is_number(text) => return Some(Value::Text(text.to_owned())),
        _ => {}
    }
    if source == Engine::MySql {
        if let Some(bits) = text.strip_prefix("b'") {
            return Some(Value::Bits(bits.trim_end_matches('\'').to_owned()));
        }
        // An expression names the character set of its literal, as in `_utf8mb4'a'`.
        let literal = if text.starts_with('_') { &text[text.find('\'')?..] } else { text };
        return string_value(literal).map(Value::Text);
    }
    let (literal, cast) = text.rsplit_once("::")?;
    let is_type =
        cast.chars().all(|letter| letter.is_alphanumeric() || " _.\"[](),".contains(letter));
    let value = string_value(&literal.replace('\\', r"\\"));
    let number = Some(unparenthesized(literal)).filter(|text| is_number(text)).map(str::to_owned);
    value.or(number).filter(|_| is_type).map(Value::Text)
}

/// Returns the default for a target column of type `declared`, or `None` if it cannot be translated.
pub(super) fn translate(default: &str, target: Engine, declared: &str) -> Option<String> {
    let source = if target == Engine::MySql { Engine::Postgres } else { Engine::MySql };
    let kind = ColumnType::parse(target.into(), declared).kind;
    // MySQL's large types accept only an expression as their default.
    let is_large = target == Engine::MySql
        && ["text", "blob", "json"].iter().any(|end| declared.ends_with(end));
    let literal = match (parse(source, default)?, kind) {
        (Value::Now, SqlType::Timestamp(digits) | SqlType::ZonedTimestamp(digits)) => {
            format!("CURRENT_TIMESTAMP({digits})")
        }
        (Value::Now | Value::Today, SqlType::Date) | (Value::Today, SqlType::Timestamp(_)) => {
            "(CURRENT_DATE)".to_owned()
        }
        (Value::Now | Value::Today, _) => return None,
        (Value::Boolean(value), _) => format!("'{}'", u8::from(value)),
        (Value::Bits(bits) | Value::Text(bits), SqlType::Bits(length)) => {
            let is_binary = bits.chars().all(|digit| matches!(digit, '0' | '1'));
            is_binary.then(|| format!("b'{bits:0>0$}'", length as usize))?
        }
        (Value::Bits(_), _) => return None,
        (Value::Text(text), SqlType::Binary(_)) => match target {
            Engine::MySql => format!("x{}", target.literal(text.strip_prefix("\\x")?)),
            Engine::Postgres => format!("'\\x{}'", base16ct::lower::encode_string(text.as_bytes())),
        },
        (Value::Text(text), SqlType::Timestamp(_)) => target.literal(text.trim_end_matches("+00")),
        (Value::Text(text), _) if text.contains('\0') => return None,
        (Value::Text(text), _) => target.literal(&text),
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
        ] {
            assert_eq!(translate(default, target, declared).as_deref(), expected, "{default}");
        }
    }
}
