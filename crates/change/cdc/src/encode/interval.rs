//! Parses SQL intervals, and converts them to Debezium's forms.

use super::temporal::seconds;

/// The length of a month in microseconds. Debezium counts 30.4375 days
/// (`MicroDuration.DAYS_PER_MONTH_AVG`).
const MONTH: i128 = 2_629_800_000_000;
const DAY: i128 = 86_400_000_000;

/// An SQL interval, split into years, months, days and time. Each part can be negative
/// independently.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Interval {
    years: i128,
    months: i128,
    days: i128,
    /// The hours, minutes and seconds, in microseconds.
    micros: i128,
}

impl Interval {
    /// Parses an interval such as `1 year 2 mons 3 days 04:05:06.789`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut interval = Self::default();
        let mut words = text.split(' ');
        while let Some(word) = words.next() {
            if word.contains(':') {
                interval.micros = parse_clock_time(word)?;
                continue;
            }

            let number: i128 = word.parse().ok()?;
            match words.next()?.trim_end_matches('s') {
                "year" => interval.years = number,
                "mon" => interval.months = number,
                "day" => interval.days = number,
                _ => return None,
            }
        }
        Some(interval)
    }

    /// Returns the length in microseconds.
    pub(super) const fn micros(self) -> i128 {
        (self.years * 12 + self.months) * MONTH + self.days * DAY + self.micros
    }

    /// Formats the interval as ISO 8601, including the parts that are zero.
    pub(super) fn iso(self) -> String {
        let Self { years, months, days, micros } = self;
        let sign = if micros < 0 { "-" } else { "" };
        let magnitude = micros.abs();
        let signed = |part: i128| if part == 0 { "0".to_owned() } else { format!("{sign}{part}") };

        let whole = magnitude / 1_000_000 % 60;
        let fraction = magnitude % 1_000_000;
        let seconds = if fraction == 0 {
            signed(whole)
        } else {
            format!("{sign}{whole}.{}", format!("{fraction:06}").trim_end_matches('0'))
        };

        let hours = signed(magnitude / 3_600_000_000);
        let minutes = signed(magnitude / 60_000_000 % 60);
        format!("P{years}Y{months}M{days}DT{hours}H{minutes}M{seconds}S")
    }
}

/// Parses a signed time such as `-04:05:06.789` into microseconds.
fn parse_clock_time(text: &str) -> Option<i128> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let mut fields = text.trim_start_matches('+').splitn(3, ':');
    let mut next = || fields.next()?.parse::<i128>().ok();
    let hours = next()?;
    let minutes = next()?;
    let micros = seconds(fields.next()?)?;
    Some(sign * ((hours * 60 + minutes) * 60_000_000 + micros))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_written_in_both_forms() {
        for (text, micros, iso) in [
            ("1 year 2 mons 3 days 04:05:06.789", 37_091_106_789_000, "P1Y2M3DT4H5M6.789S"),
            ("-00:00:01.5", -1_500_000, "P0Y0M0DT0H0M-1.5S"),
            ("00:00:00", 0, "P0Y0M0DT0H0M0S"),
            ("-1 days +02:00:00", -79_200_000_000, "P0Y0M-1DT2H0M0S"),
        ] {
            let interval = Interval::parse(text).unwrap();
            assert_eq!((interval.micros(), interval.iso().as_str()), (micros, iso), "{text}");
        }
        assert_eq!(Interval::parse("1 week"), None);
    }
}
