//! Applies the `convert.*` settings to values that their target columns cannot store.

use highwater_cdc::apply::significant;
use highwater_database::conversion::{
    Infinities, LongDecimals, Rules, ZeroDates, replace_json_nul,
};
use memchr::memchr;
use num_bigint::BigUint;

use super::fit::{is_short_decimal, keeps_numbers};
use super::{Engine, SqlType as T};

/// A kind of value conversion that a `convert.*` setting enables. The connector's status shows how
/// often each was applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rule {
    ZeroDate,
    Nul,
    Infinity,
    LongDecimal,
    Boolean,
}

/// The name under which the connector's status reports each conversion [`Rule`]'s count, in the
/// order of the variants.
const FACTS: [&str; 5] = [
    "converted_zero_dates",
    "converted_nul_characters",
    "converted_infinities",
    "converted_long_decimals",
    "converted_booleans",
];

/// The number of values that each conversion rule (`convert.*` setting) has changed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Conversions([u64; FACTS.len()]);

impl Conversions {
    pub(crate) const fn count(&mut self, rule: Rule) {
        self.0[rule as usize] += 1;
    }

    /// Returns each conversion counter with its name in the connector's status, such as
    /// `converted_zero_dates`.
    pub(crate) fn facts(self) -> impl Iterator<Item = (&'static str, u64)> {
        FACTS.into_iter().zip(self.0)
    }
}

impl std::ops::AddAssign for Conversions {
    fn add_assign(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own += other);
    }
}

/// The result of a conversion rule: the value to store instead of the source's value. `None` is
/// NULL.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Converted {
    pub(crate) rule: Rule,
    pub(crate) value: Option<String>,
}

/// The reason that a column cannot hold a value, and the rule that would convert the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Unconverted {
    pub(crate) reason: &'static str,
    /// The setting that would convert the value, such as `convert.zero.dates=null`. `None` if no
    /// setting can convert it for this column.
    pub(crate) setting: Option<Setting>,
    /// A phrase for the error message that says what the suggested setting would do, such as "store
    /// NULL instead".
    pub(crate) effect: &'static str,
}

/// A configuration key and its value.
type Setting = (&'static str, &'static str);

/// The result of checking one value. `Ok(None)` means that the value needs no conversion.
type ConversionOutcome = Result<Option<Converted>, Unconverted>;

/// The properties of a target column that determine whether a value must be converted before it is
/// stored.
#[derive(Clone, Copy)]
pub(crate) struct Destination<'a> {
    pub(crate) engine: Engine,
    pub(crate) kind: T,
    pub(crate) declared: &'a str,
    pub(crate) is_nullable: bool,
    pub(crate) is_key: bool,
}

const STORE_NULL: &str = "store NULL instead";

fn converted(rule: Rule, value: Option<String>) -> ConversionOutcome {
    Ok(Some(Converted { rule, value }))
}

/// Returns the failure for a value that `setting` would convert.
const fn needs_setting(
    reason: &'static str,
    effect: &'static str,
    setting: Setting,
) -> ConversionOutcome {
    Err(Unconverted { reason, setting: Some(setting), effect })
}

/// Returns the failure for a value that no setting can convert.
const fn no_rule(reason: &'static str) -> ConversionOutcome {
    Err(Unconverted { reason, setting: None, effect: "" })
}

/// Applies the `convert.*` settings to a value of type `source` that the target column cannot hold.
/// Returns `None` if no conversion is needed.
///
/// Key columns are never converted, because two different keys could become equal.
pub(crate) fn convert(
    rules: &Rules,
    text: &str,
    source: T,
    column: Destination<'_>,
) -> ConversionOutcome {
    let rules = if column.is_key { &Rules::default() } else { rules };
    let is_date = matches!(column.kind, T::Date | T::Timestamp(_) | T::ZonedTimestamp(_));
    let outcome = match (column.engine, column.kind) {
        (Engine::Postgres, T::Binary(_)) => Ok(None),
        (Engine::Postgres, _) if memchr(0, text.as_bytes()).is_some() => {
            without_nul(rules, |replacement| text.replace('\0', replacement))
        }
        (Engine::Postgres, T::Json) if column.declared == "jsonb" && has_json_nul(text) => {
            without_nul(rules, |replacement| replace_json_nul(text, replacement))
        }
        (Engine::Postgres, _) if is_date && is_zero_date(text) => zero_date(rules, column),
        (Engine::Postgres, T::Boolean) if matches!(source, T::Integer(_) | T::Boolean) => {
            boolean(rules, text)
        }
        (Engine::MySql, kind) if (is_date || kind.is_numeric()) && is_not_finite(text) => {
            infinity(rules, text, column)
        }
        (Engine::MySql, T::Json) if has_long_json_number(text) => match rules.long_decimals {
            LongDecimals::Error => {
                needs_setting("a number in it would be rounded", "round it", ROUND)
            }
            _ => converted(Rule::LongDecimal, Some(rules.converted_json(text, Engine::MySql))),
        },
        (_, T::Decimal(Some((precision, scale)))) if !is_short_decimal(text, precision, scale) => {
            decimal(rules, text, precision, scale, column)
        }
        _ => Ok(None),
    };
    outcome.map_err(|unconverted| Unconverted {
        setting: unconverted.setting.filter(|_| !column.is_key),
        ..unconverted
    })
}

fn has_json_nul(document: &str) -> bool {
    memchr(b'\\', document.as_bytes()).is_some()
        && document.contains(r"\u0000")
        && replace_json_nul(document, "") != document
}

fn without_nul(rules: &Rules, replaced: impl Fn(&str) -> String) -> ConversionOutcome {
    match rules.nul.replacement() {
        Some(replacement) => converted(Rule::Nul, Some(replaced(replacement))),
        None => needs_setting(
            "it has a NUL character",
            "remove such characters",
            ("convert.nul.characters", "remove"),
        ),
    }
}

/// Returns true if a text begins with `YYYY-MM-DD`, and the calendar has no such day.
pub(crate) fn is_zero_date(text: &str) -> bool {
    let [y1, y2, y3, y4, b'-', m1, m2, b'-', d1, d2, ..] = *text.as_bytes() else { return false };
    let number = |digits: &[u8]| {
        let add = |sum: i16, digit: &u8| {
            digit.is_ascii_digit().then(|| sum * 10 + i16::from(digit - b'0'))
        };
        digits.iter().try_fold(0, add)
    };
    let [Some(year), Some(month), Some(day)] =
        [number(&[y1, y2, y3, y4]), number(&[m1, m2]), number(&[d1, d2])]
    else {
        return false;
    };
    // The years before 1 have other leap days.
    !text.ends_with(" BC")
        && (year == 0 || jiff::civil::Date::new(year, month as i8, day as i8).is_err())
}

fn zero_date(rules: &Rules, column: Destination<'_>) -> ConversionOutcome {
    let reason = "the calendar has no such date";
    let epoch = if column.kind == T::Date { "1970-01-01" } else { "1970-01-01 00:00:00" };
    match (rules.zero_dates, column.is_nullable) {
        (ZeroDates::Null | ZeroDates::NullOrEpoch, true) => converted(Rule::ZeroDate, None),
        (ZeroDates::Epoch | ZeroDates::NullOrEpoch, _) => {
            converted(Rule::ZeroDate, Some(epoch.to_owned()))
        }
        (ZeroDates::Error, true) => {
            needs_setting(reason, STORE_NULL, ("convert.zero.dates", "null"))
        }
        (ZeroDates::Error | ZeroDates::Null, false) => needs_setting(
            reason,
            "store NULL instead, or 1970-01-01 in a NOT NULL column like this one",
            ("convert.zero.dates", "null_or_epoch"),
        ),
    }
}

fn boolean(rules: &Rules, text: &str) -> ConversionOutcome {
    match text.parse::<i64>() {
        Ok(number) if rules.tinyint_as_boolean => {
            converted(Rule::Boolean, Some((number != 0).to_string()))
        }
        Ok(..0 | 2..) => needs_setting(
            "it is neither 0 nor 1",
            "store true for every number except 0",
            ("convert.tinyint.as.boolean", "true"),
        ),
        _ => Ok(None),
    }
}

fn is_not_finite(text: &str) -> bool {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    ["infinity", "inf", "nan"].iter().any(|word| unsigned.eq_ignore_ascii_case(word))
}

fn infinity(rules: &Rules, text: &str, column: Destination<'_>) -> ConversionOutcome {
    let reason = "it is not a value of that type";
    let extreme = extreme(column, text.starts_with('-'));
    let extreme = extreme.filter(|_| !text.eq_ignore_ascii_case("nan"));
    match (rules.infinities, extreme) {
        (Infinities::Clamp, Some(extreme)) => converted(Rule::Infinity, Some(extreme)),
        (Infinities::Null | Infinities::Clamp, _) if column.is_nullable => {
            converted(Rule::Infinity, None)
        }
        (_, Some(_)) => needs_setting(
            reason,
            "store the column's largest or smallest value for an infinity, and NULL for NaN",
            ("convert.infinities", "clamp"),
        ),
        (_, None) if column.is_nullable => {
            needs_setting(reason, STORE_NULL, ("convert.infinities", "null"))
        }
        (_, None) => no_rule(reason),
    }
}

/// Returns the largest or the smallest value of a MySQL column.
fn extreme(column: Destination<'_>, is_negative: bool) -> Option<String> {
    let sign = if is_negative { "-" } else { "" };
    Some(match (column.kind, is_negative) {
        (T::Date, false) => "9999-12-31".to_owned(),
        (T::Date, true) => "1000-01-01".to_owned(),
        (T::Timestamp(_), false) => "9999-12-31 23:59:59".to_owned(),
        (T::Timestamp(_), true) => "1000-01-01 00:00:00".to_owned(),
        (T::Float32, _) => format!("{sign}{:e}", f32::MAX),
        (T::Float64, _) => format!("{sign}{:e}", f64::MAX),
        (T::Decimal(Some((precision, scale))), _) => {
            with_point(sign, &"9".repeat(precision as usize), scale as usize)
        }
        _ => return None,
    })
}

fn has_long_json_number(document: &str) -> bool {
    serde_json::from_str(document).is_ok_and(|document| !keeps_numbers(&document))
}

const ROUND: Setting = ("convert.long.decimals", "round");

fn decimal(
    rules: &Rules,
    text: &str,
    precision: u32,
    scale: u32,
    column: Destination<'_>,
) -> ConversionOutcome {
    let Some(([whole, fraction], power)) = significant(text) else { return Ok(None) };
    // The number of digits that the value has after a multiplication by 10 to the power of `scale`.
    let length = (whole.len() + fraction.len()) as i64;
    let scaled_length = if length == 0 { 0 } else { length + power + i64::from(scale) };
    // The value fits if it is in range and loses no significant digit.
    if scaled_length <= i64::from(precision) && scaled_length >= length {
        return Ok(None);
    }

    // Rounding up can add a digit, so the range is checked again. `None` means out of range.
    let digits = (scaled_length <= i64::from(precision))
        .then(|| rounded(&[whole, fraction].concat(), scaled_length));
    match (digits.filter(|digits| digits.len() <= precision as usize), rules.long_decimals) {
        (Some(_), LongDecimals::Error) => needs_setting("it would be rounded", "round it", ROUND),
        (Some(digits), _) => {
            let sign = if text.starts_with('-') && digits != "0" { "-" } else { "" };
            converted(Rule::LongDecimal, Some(with_point(sign, &digits, scale as usize)))
        }
        (None, _) if !column.is_nullable => no_rule("it is out of range"),
        (None, LongDecimals::RoundOrNull) => converted(Rule::LongDecimal, None),
        (None, _) => needs_setting(
            "it is out of range",
            "store NULL for such numbers, and round long fractions",
            ("convert.long.decimals", "round_or_null"),
        ),
    }
}

/// Rounds a string of decimal digits half up to its first `kept` digits. `digits` must be longer
/// than `kept`.
fn rounded(digits: &str, kept: i64) -> String {
    let parts = usize::try_from(kept).ok().and_then(|kept| digits.split_at_checked(kept));
    let Some((head, tail)) = parts else { return "0".to_owned() };
    (head.parse::<BigUint>().unwrap_or_default() + u32::from(tail >= "5")).to_string()
}

/// Formats a number from its sign and digits, with a decimal point before the last `scale` digits.
fn with_point(sign: &str, digits: &str, scale: usize) -> String {
    let padded = "0".repeat((scale + 1).saturating_sub(digits.len())) + digits;
    let (whole, fraction) = padded.split_at(padded.len() - scale);
    format!("{sign}{whole}{}{fraction}", if scale > 0 { "." } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::types::ColumnType;

    /// Converts a value with the setting that the conversion error suggests. Returns that setting's
    /// value and the converted text.
    fn followed(engine: Engine, declared: &str, text: &str) -> (&'static str, String) {
        let is_nullable = !declared.ends_with('!');
        let declared = declared.trim_end_matches('!');
        let kind = ColumnType::parse(engine.into(), declared).kind;
        let column = Destination { engine, kind, declared, is_nullable, is_key: false };
        let Err(Unconverted { setting: Some(setting), .. }) =
            convert(&Rules::default(), text, T::Integer(8), column)
        else {
            return ("", text.to_owned());
        };
        let rules = Rules::read(|key| (key == setting.0).then_some(setting.1));
        let key = convert(&rules, text, T::Integer(8), Destination { is_key: true, ..column });
        assert_eq!(key.unwrap_err().setting, None);
        let value = convert(&rules, text, T::Integer(8), column).unwrap().unwrap().value;
        (setting.1, value.unwrap_or("NULL".to_owned()))
    }

    #[test]
    fn the_printed_rule_converts_the_value() {
        use Engine::{MySql, Postgres};
        for (engine, declared, text, rule, stored) in [
            (Postgres, "date", "0000-00-00", "null", "NULL"),
            (Postgres, "date", "2023-02-29", "null", "NULL"),
            (Postgres, "date", "2024-02-29", "", "2024-02-29"),
            (Postgres, "date", "0001-02-29 BC", "", "0001-02-29 BC"),
            (Postgres, "date!", "2020-00-01", "null_or_epoch", "1970-01-01"),
            (Postgres, "text", "0000-00-00", "", "0000-00-00"),
            (Postgres, "text", "a\0b", "remove", "ab"),
            (Postgres, "jsonb", r#""a\u0000""#, "remove", r#""a""#),
            (Postgres, "json", r#""a\u0000""#, "", r#""a\u0000""#),
            (Postgres, "boolean", "2", "true", "true"),
            (Postgres, "boolean", "1", "", "1"),
            (Postgres, "numeric(4,2)", "NaN", "", "NaN"),
            (MySql, "datetime!", "infinity", "clamp", "9999-12-31 23:59:59"),
            (MySql, "decimal(4,2)", "-Infinity", "clamp", "-99.99"),
            (MySql, "double", "NaN", "null", "NULL"),
            (MySql, "decimal(4,2)", "99.990", "", "99.990"),
            (MySql, "decimal(2,2)", "0.000", "", "0.000"),
            (MySql, "decimal(4,2)", "-9.995", "round", "-10.00"),
            (MySql, "decimal(4,2)", "10.0049", "round", "10.00"),
            (MySql, "decimal(4,2)", "0.005", "round", "0.01"),
            (MySql, "decimal(4,2)", "-5e-9", "round", "0.00"),
            (MySql, "decimal(4,2)", "99.995", "round_or_null", "NULL"),
            (MySql, "decimal(4,2)", "1e2000000000", "round_or_null", "NULL"),
            (MySql, "json", "[0.10000000000000000001]", "round", "[1e-1]"),
        ] {
            assert_eq!(followed(engine, declared, text), (rule, stored.to_owned()), "{text}");
        }
    }
}
