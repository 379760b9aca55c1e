//! Predicts the text that a target prints for a source's value, after the sink's conversions. No I/O.

use highwater_database::conversion::{Infinities, LongDecimals, Rules, ZeroDates};
use jiff::SignedDuration;
use jiff::civil::DateTime;

use crate::Engine;
use crate::column::{Column, Digits, Kind};
use crate::conversion::largest;
use crate::streamed_target::is_calendar_date;

/// No target stores more digits of a second.
const MAX_TIME_DIGITS: usize = 6;

/// Larger than the exponent of any double, and small enough to spell out.
const MAX_EXPONENT: i64 = 400;

/// The conversion of a source column's values into those of its target column.
#[derive(Clone, Copy)]
pub(crate) struct Conversion<'a> {
    pub(crate) source: Kind,
    pub(crate) target: &'a Column,
    pub(crate) rules: Rules,
    /// Whether the sink truncates fractional seconds to the precision of the column.
    pub(crate) truncates_times: bool,
    /// The sink never converts a key.
    pub(crate) is_key: bool,
}

impl Conversion<'_> {
    /// Returns the text that the target should have. `None` is NULL. A value that the target cannot
    /// hold stays as it is, and therefore differs.
    pub(crate) fn expected(mut self, mut text: String) -> Option<String> {
        if self.is_key {
            self.rules = Rules::default();
        }
        if matches!(self.source, Kind::Char(_)) {
            text.truncate(text.trim_end_matches(' ').len());
        }

        match self.target.kind {
            Kind::Boolean | Kind::Integer | Kind::Decimal { .. } | Kind::Float { .. } => {
                self.convert_number(text)
            }
            Kind::Bits(width) => match self.convert_number(text)? {
                text if self.source == Kind::Text => Some(text),
                text => Some(text.parse().map_or(text, |bits: u64| format!("{bits:0width$b}"))),
            },
            Kind::Temporal { .. } | Kind::Zoned => self.convert_time(&text),
            Kind::Binary if !text.starts_with("\\x") => {
                Some(format!("\\x{}", base16ct::lower::encode_string(text.as_bytes())))
            }
            _ if self.target.type_name == "uuid" => Some(text.to_ascii_lowercase()),
            _ => match self.rules.nul.replacement() {
                Some(replacement) if self.target.engine == Engine::Postgres => {
                    Some(text.replace('\0', replacement))
                }
                _ => Some(text),
            },
        }
    }

    fn convert_number(self, text: String) -> Option<String> {
        let text = match text.as_str() {
            "true" => "1".to_owned(),
            "false" => "0".to_owned(),
            _ => text,
        };
        let Some(mut number) = Decimal::parse(&text) else { return self.convert_non_finite(text) };
        if self.target.kind == Kind::Boolean && self.rules.tinyint_as_boolean {
            return Some(u8::from(!number.digits.is_empty()).to_string());
        }

        if let Some(Digits { precision, scale }) = self.target.digits
            && self.rules.long_decimals != LongDecimals::Error
        {
            number.round(scale as i64);
            if self.rules.long_decimals == LongDecimals::RoundOrNull
                && number.whole_digits() > (precision - scale) as i64
            {
                return None;
            }
        }
        Some(number.text())
    }

    fn convert_non_finite(self, text: String) -> Option<String> {
        let float = text.parse::<f64>().ok().filter(|float| !float.is_finite());
        let (Some(float), Engine::MySql) = (float, self.target.engine) else { return Some(text) };
        let extreme = match (self.target.kind, self.target.digits) {
            (Kind::Float { is_single: true }, _) => format!("{:e}", f32::MAX),
            (_, Some(digits)) => largest(digits),
            _ => format!("{:e}", f64::MAX),
        };
        match self.rules.infinities {
            Infinities::Error => Some(text),
            Infinities::Clamp if float > 0.0 => Some(extreme),
            Infinities::Clamp if float < 0.0 => Some(format!("-{extreme}")),
            _ => None,
        }
    }

    fn convert_time(self, text: &str) -> Option<String> {
        let (text, era) = text.strip_suffix(" BC").map_or((text, ""), |time| (time, " BC"));
        let is_date = self.target.type_name == "date";
        let has_date = text.get(4..5) == Some("-");
        // Oracle follows the Julian calendar before 1582, which has more leap days.
        if has_date
            && era.is_empty()
            && self.target.engine == Engine::Postgres
            && !is_calendar_date(&text.replacen('T', " ", 1))
        {
            let epoch = if is_date { "1970-01-01" } else { "1970-01-01 00:00:00" };
            match self.rules.zero_dates {
                ZeroDates::Error => {}
                ZeroDates::Null => return None,
                ZeroDates::NullOrEpoch if self.target.is_nullable => return None,
                _ => return Some(epoch.to_owned()),
            }
        }

        let (mut time, era) =
            in_utc(text, era).unwrap_or_else(|| (text.replacen('T', " ", 1), era));
        if let Some(point) = time.find('.') {
            let digits = match self.target.time_digits {
                _ if self.is_key => usize::MAX,
                Some(digits) if self.truncates_times => digits,
                _ => MAX_TIME_DIGITS,
            };
            let end = (point + 1).saturating_add(digits);
            let kept = time.get(..end).unwrap_or(&time);
            time.truncate(kept.trim_end_matches('0').trim_end_matches('.').len());
        }

        // A date column drops a time of midnight, and a timestamp column adds it to a bare date.
        match time.strip_suffix(" 00:00:00") {
            Some(day) if is_date => time.truncate(day.len()),
            None if has_date && !is_date && !time.contains(':') => time.push_str(" 00:00:00"),
            _ => {}
        }
        Some(time + era)
    }
}

/// Converts a timestamp with an offset to UTC, and returns it with its era.
fn in_utc(text: &str, era: &'static str) -> Option<(String, &'static str)> {
    let clock = text.find(':')?;
    let (local, offset) = text.split_at(clock + text[clock..].find(['+', '-', 'Z'])?);
    let parts = offset[1..].split(':').filter(|part| !part.is_empty()).zip([3600, 60, 1]);
    let seconds = parts.map(|(part, unit)| Some(i64::from(part.parse::<u8>().ok()?) * unit));
    // The sign is reversed, because this is the shift from local time to UTC.
    let seconds = seconds.sum::<Option<i64>>()? * if offset.starts_with('-') { 1 } else { -1 };
    if seconds == 0 {
        return Some((local.replacen('T', " ", 1), era));
    }
    let mut local: DateTime = local.parse().ok()?;
    if !era.is_empty() {
        // 1 BC is the year 0.
        local = local.with().year(1 - local.year()).build().ok()?;
    }
    let utc = local.checked_add(SignedDuration::from_secs(seconds)).ok()?;
    let (year, era) = if utc.year() > 0 { (utc.year(), "") } else { (1 - utc.year(), " BC") };
    Some((format!("{year:04}-{:02}-{:02} {}", utc.month(), utc.day(), utc.time()), era))
}

/// A number that is `digits` times ten to the power of `exponent`.
struct Decimal {
    is_negative: bool,
    /// ASCII digits without leading zeros. Empty for zero.
    digits: Vec<u8>,
    exponent: i64,
}

impl Decimal {
    fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let exponent =
            exponent.parse().ok().filter(|it| (-MAX_EXPONENT..=MAX_EXPONENT).contains(it))?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = || whole.bytes().chain(fraction.bytes());
        (digits().next().is_some() && digits().all(|it| it.is_ascii_digit())).then(|| Self {
            is_negative: text.starts_with('-'),
            digits: digits().skip_while(|digit| *digit == b'0').collect(),
            exponent: exponent - fraction.len() as i64,
        })
    }

    const fn whole_digits(&self) -> i64 {
        if self.digits.is_empty() { 0 } else { self.digits.len() as i64 + self.exponent }
    }

    /// Rounds half away from zero.
    fn round(&mut self, scale: i64) {
        if self.exponent >= -scale {
            return;
        }

        let kept = usize::try_from(self.whole_digits() + scale).ok();
        let rounds_up = kept.and_then(|kept| self.digits.get(kept)).is_some_and(|it| *it >= b'5');
        self.digits.truncate(kept.unwrap_or(0));
        self.exponent = -scale;
        if rounds_up {
            // Carry: trailing nines become zeros, which the exponent represents.
            while self.digits.pop_if(|digit| *digit == b'9').is_some() {
                self.exponent += 1;
            }
            match self.digits.last_mut() {
                Some(digit) => *digit += 1,
                None => self.digits.push(b'1'),
            }
        }
    }

    /// Returns the number without an exponent or needless zeros.
    fn text(&self) -> String {
        if self.digits.is_empty() {
            return "0".to_owned();
        }
        let zeros = |count: i64| "0".repeat(usize::try_from(count).unwrap_or(0));
        let digits = String::from_utf8_lossy(&self.digits);
        let padded = zeros(1 - self.whole_digits()) + &digits + &zeros(self.exponent);
        let (whole, fraction) = padded.split_at(self.whole_digits().max(1) as usize);
        let fraction = fraction.trim_end_matches('0');
        let sign = if self.is_negative { "-" } else { "" };
        format!("{sign}{whole}{}{fraction}", if fraction.is_empty() { "" } else { "." })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `declared` is a MySQL type, or after `pg ` a PostgreSQL one. A final `!` marks a key.
    fn expected(declared: &str, setting: &str, text: &str) -> String {
        let is_key = declared.ends_with('!');
        let declared = declared.trim_end_matches('!');
        let target = match declared.strip_prefix("pg ") {
            Some(name) => Column::of_postgres("c", name, ""),
            None => Column::of_mysql("c", declared),
        };
        let (key, value) = setting.split_once('=').unwrap_or_default();
        let rules = Rules::read(|own| (own.strip_prefix("convert.") == Some(key)).then_some(value));
        let truncates_times = setting == "truncate";
        let conversion =
            Conversion { source: Kind::Other, target: &target, rules, truncates_times, is_key };
        conversion.expected(text.to_owned()).unwrap_or("NULL".to_owned())
    }

    #[test]
    fn a_value_gets_the_spelling_of_its_target() {
        for (declared, text, stored) in [
            ("pg numeric", "-.250", "-0.25"),
            ("pg numeric", "1.5E+003", "1500"),
            ("pg numeric", "12e-4", "0.0012"),
            ("pg numeric", "-0.00", "0"),
            ("decimal(4,2)", "1.005", "1.005"),
            ("pg bool", "true", "1"),
            ("pg text", "1.50", "1.50"),
            ("pg uuid", "0A000000-0000", "0a000000-0000"),
            ("char(36)", "0A000000-0000", "0A000000-0000"),
            ("pg timestamptz", "2024-03-01 01:00:00.1200000+05:30", "2024-02-29 19:30:00.12"),
            ("pg timestamptz", "0001-01-01 01:00:00+02:00", "0001-12-31 23:00:00 BC"),
            ("pg timestamp", "0044-03-15 12:00:00 BC", "0044-03-15 12:00:00 BC"),
            ("pg timestamp", "2024-01-01 10:00:10.0000009", "2024-01-01 10:00:10"),
            ("pg timestamp!", "2024-01-01 10:00:10.0000009", "2024-01-01 10:00:10.0000009"),
            ("datetime", "2024-01-01 10:00:10.5", "2024-01-01 10:00:10.5"),
            ("datetime", "2024-01-01", "2024-01-01 00:00:00"),
            ("date", "2024-01-01 00:00:00.000", "2024-01-01"),
            ("date", "2024-01-01 00:00:01", "2024-01-01 00:00:01"),
            ("pg time", "10:00:00.0000000", "10:00:00"),
            ("double", "NaN", "NaN"),
        ] {
            assert_eq!(expected(declared, "", text), stored, "{text} in {declared}");
        }
    }

    #[test]
    fn a_rule_converts_as_the_sink_does_and_spares_keys() {
        let round = "long.decimals=round";
        let or_null = "long.decimals=round_or_null";
        for (declared, setting, text, stored) in [
            ("decimal(4,2)", round, "-9.995", "-10"),
            ("decimal(4,2)", round, "10.0049", "10"),
            ("decimal(4,2)", round, "0.005", "0.01"),
            ("decimal(4,2)", round, "-5e-9", "0"),
            ("decimal(4,2)!", round, "0.005", "0.005"),
            ("decimal(4,2)", or_null, "99.994", "99.99"),
            ("decimal(4,2)", or_null, "99.995", "NULL"),
            ("decimal(4,2)", "infinities=clamp", "-Infinity", "-99.99"),
            ("double", "infinities=clamp", "NaN", "NULL"),
            ("pg float8", "infinities=null", "NaN", "NaN"),
            ("pg text", "nul.characters=remove", "a\0b", "ab"),
            ("text", "nul.characters=remove", "a\0b", "a\0b"),
            ("pg bool", "tinyint.as.boolean=true", "-2", "1"),
            ("pg timestamp", "zero.dates=null", "1500-02-29 00:00:00", "NULL"),
            ("datetime(3)", "truncate", "2024-01-01 10:00:00.1239", "2024-01-01 10:00:00.123"),
        ] {
            assert_eq!(expected(declared, setting, text), stored, "{text} in {declared}");
        }
    }
}
