//! Date and time patterns compatible with Java's `SimpleDateFormat`, in UTC.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time, Weekday};
use jiff::tz::TimeZone;

/// The first full year of the Gregorian calendar. Java uses the Julian calendar for earlier dates.
const FIRST_GREGORIAN_YEAR: i16 = 1583;
const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
/// Maximum length of a pattern, in bytes.
const MAX_PATTERN_BYTES: usize = 256;

/// A parsed `SimpleDateFormat` pattern.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DateFormat {
    parts: Vec<Part>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Part {
    Text(String),
    /// A field, and the number of times that its letter is repeated in the pattern.
    Field(Field, usize),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Field {
    Year,
    Month,
    Day,
    DayOfYear,
    WeekdayName,
    WeekdayNumber,
    HalfOfDay,
    Hour,
    HourFrom1,
    HourOfHalf,
    HourOfHalfFrom1,
    Minute,
    Second,
    Millisecond,
    ZoneName,
    ZoneOffset,
    ZoneIso,
}

impl Field {
    const fn of(letter: char) -> Option<Self> {
        Some(match letter {
            'y' => Self::Year,
            'M' | 'L' => Self::Month,
            'd' => Self::Day,
            'D' => Self::DayOfYear,
            'E' => Self::WeekdayName,
            'u' => Self::WeekdayNumber,
            'a' => Self::HalfOfDay,
            'H' => Self::Hour,
            'k' => Self::HourFrom1,
            'K' => Self::HourOfHalf,
            'h' => Self::HourOfHalfFrom1,
            'm' => Self::Minute,
            's' => Self::Second,
            'S' => Self::Millisecond,
            'z' => Self::ZoneName,
            'Z' => Self::ZoneOffset,
            'X' => Self::ZoneIso,
            _ => return None,
        })
    }
}

impl DateFormat {
    /// Parses a pattern.
    ///
    /// # Errors
    /// Fails for an unsupported letter, an unterminated quote or an overlong pattern.
    pub fn new(pattern: &str) -> Result<Self, String> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(format!("is longer than {MAX_PATTERN_BYTES} bytes"));
        }

        let mut parts = Vec::new();
        let mut rest = pattern;
        while let Some(first) = rest.chars().next() {
            let (part, remainder) = match first {
                '\'' => quoted(rest)?,
                'A'..='Z' | 'a'..='z' => field(first, rest)?,
                _ => {
                    let (text, remainder) = rest.split_at(first.len_utf8());
                    (Part::Text(text.to_owned()), remainder)
                }
            };
            parts.push(part);
            rest = remainder;
        }
        Ok(Self { parts })
    }

    /// Formats a time given in Unix milliseconds. Returns `None` outside the years 1583 to 9999.
    pub fn format(&self, ms: i64) -> Option<String> {
        let at = Timestamp::from_millisecond(ms).ok()?.to_zoned_datetime(TimeZone::UTC).datetime();
        if at.year() < FIRST_GREGORIAN_YEAR {
            return None;
        }
        let mut text = String::new();
        for part in &self.parts {
            match part {
                Part::Text(literal) => text.push_str(literal),
                Part::Field(field, count) => text.push_str(&format_field(*field, *count, at)),
            }
        }
        Some(text)
    }

    /// Parses the whole text as a time in Unix milliseconds. Returns `None` if it does not match
    /// the pattern.
    pub fn parse(&self, text: &str) -> Option<i64> {
        let mut fields = ParsedFields::default();
        let mut rest = text;
        for (i, part) in self.parts.iter().enumerate() {
            rest = match part {
                Part::Text(literal) => rest.strip_prefix(literal.as_str())?,
                Part::Field(field, count) => {
                    let before_number = matches!(self.parts.get(i + 1), Some(Part::Field(next, _)) if is_number(*next));
                    fields.field(*field, *count, before_number, rest)?
                }
            };
        }
        if rest.is_empty() { fields.to_millis() } else { None }
    }
}

/// Parses the quoted literal at the start of `rest`, in which `''` is one quote. Also returns the text after it.
fn quoted(rest: &str) -> Result<(Part, &str), String> {
    if let Some(remainder) = rest.strip_prefix("''") {
        return Ok((Part::Text("'".to_owned()), remainder));
    }

    let mut text = String::new();
    let mut remainder = rest.get(1..).unwrap_or_default();
    loop {
        let (before, after) = remainder.split_once('\'').ok_or("has an unterminated quote")?;
        text.push_str(before);
        remainder = after;
        match remainder.strip_prefix('\'') {
            Some(more) => {
                text.push('\'');
                remainder = more;
            }
            None => return Ok((Part::Text(text), remainder)),
        }
    }
}

/// Parses the run of `letter` at the start of `rest`. Also returns the text after it.
fn field(letter: char, rest: &str) -> Result<(Part, &str), String> {
    let field = Field::of(letter).ok_or_else(|| {
        format!("has the letter {letter}, which is not supported: use yMdDEuaHkKhmsSzZX")
    })?;
    let count = rest.chars().take_while(|other| *other == letter).count();
    if field == Field::ZoneIso && count > 3 {
        return Err("has more than three consecutive X letters".to_owned());
    }
    Ok((Part::Field(field, count), rest.get(count..).unwrap_or_default()))
}

const fn is_number(field: Field) -> bool {
    !matches!(
        field,
        Field::WeekdayName
            | Field::HalfOfDay
            | Field::ZoneName
            | Field::ZoneOffset
            | Field::ZoneIso
    )
}

/// Formats one field. `count`, the number of pattern letters, sets a number's width or a name's form.
fn format_field(field: Field, count: usize, at: DateTime) -> String {
    let hour = i64::from(at.hour());
    let number = match field {
        Field::Year if count == 2 => i64::from(at.year()) % 100,
        Field::Year => i64::from(at.year()),
        Field::Month if count > 2 => {
            return name(&MONTHS, at.month(), count > 3);
        }
        Field::Month => i64::from(at.month()),
        Field::Day => i64::from(at.day()),
        Field::DayOfYear => i64::from(at.day_of_year()),
        Field::WeekdayName => return name(&DAYS, at.weekday().to_monday_one_offset(), count > 3),
        Field::WeekdayNumber => i64::from(at.weekday().to_monday_one_offset()),
        Field::HalfOfDay => return if hour < 12 { "AM" } else { "PM" }.to_owned(),
        Field::Hour => hour,
        Field::HourFrom1 => (hour + 23) % 24 + 1,
        Field::HourOfHalf => hour % 12,
        Field::HourOfHalfFrom1 => (hour + 11) % 12 + 1,
        Field::Minute => i64::from(at.minute()),
        Field::Second => i64::from(at.second()),
        Field::Millisecond => i64::from(at.millisecond()),
        Field::ZoneName if count > 3 => return "Coordinated Universal Time".to_owned(),
        Field::ZoneName => return "UTC".to_owned(),
        Field::ZoneOffset => return "+0000".to_owned(),
        Field::ZoneIso => return "Z".to_owned(),
    };
    format!("{number:0>count$}")
}

/// Returns the name at a 1-based index, in full or as its first three letters.
fn name(names: &[&str], number: i8, full: bool) -> String {
    let place = usize::try_from(number - 1).unwrap_or_default();
    let name = names.get(place).copied().unwrap_or_default();
    let name = if full { name } else { name.get(..3).unwrap_or(name) };
    name.to_owned()
}

/// The fields parsed so far.
#[derive(Default)]
struct ParsedFields {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    weekday: Option<i64>,
    afternoon: Option<bool>,
    hour: Option<i64>,
    hour_of_half: Option<i64>,
    minute: i64,
    second: i64,
    millisecond: i64,
    offset_seconds: i64,
}

impl ParsedFields {
    /// Parses a field at the start of `text`, and returns the rest.
    fn field<'a>(
        &mut self,
        field: Field,
        count: usize,
        precedes_number: bool,
        text: &'a str,
    ) -> Option<&'a str> {
        match field {
            Field::Month if count > 2 => return self.name(field, &MONTHS, text),
            Field::WeekdayName => return self.name(field, &DAYS, text),
            Field::HalfOfDay => return self.name(field, &["AM", "PM"], text),
            Field::ZoneName | Field::ZoneOffset | Field::ZoneIso => {
                let (offset, rest) = zone(field, count, text)?;
                self.offset_seconds = offset;
                return Some(rest);
            }
            _ => {}
        }

        // Without a separator before the next number, only the pattern's width shows where this one ends.
        let longest = if precedes_number { count } else { 9 };
        let digits = text.bytes().take(longest).take_while(u8::is_ascii_digit).count();
        let (number, rest) = text.split_at_checked(digits)?;
        self.number(field, count, number.len(), number.parse().ok()?);
        Some(rest)
    }

    fn name<'a>(&mut self, field: Field, names: &[&str], text: &'a str) -> Option<&'a str> {
        let begins =
            |name: &str| text.get(..name.len()).is_some_and(|head| head.eq_ignore_ascii_case(name));
        for (place, full) in names.iter().enumerate() {
            for name in [full, full.get(..3).unwrap_or(full)] {
                if begins(name) {
                    let number = i64::try_from(place).ok()? + 1;
                    match field {
                        Field::Month => self.month = Some(number),
                        Field::WeekdayName => self.weekday = Some(number),
                        _ => self.afternoon = Some(number == 2),
                    }
                    return text.get(name.len()..);
                }
            }
        }
        None
    }

    fn number(&mut self, field: Field, count: usize, digits: usize, number: i64) {
        match field {
            Field::Year if count <= 2 && digits == 2 => self.year = Some(full_year(number)),
            Field::Year => self.year = Some(number),
            Field::Month => self.month = Some(number),
            Field::Day => self.day = Some(number),
            Field::DayOfYear => self.day_of_year = Some(number),
            Field::WeekdayNumber => self.weekday = Some(number),
            Field::Hour => self.hour = Some(number),
            Field::HourFrom1 => self.hour = Some(if number == 24 { 0 } else { number }),
            Field::HourOfHalf => self.hour_of_half = Some(number),
            Field::HourOfHalfFrom1 => {
                self.hour_of_half = Some(if number == 12 { 0 } else { number })
            }
            Field::Minute => self.minute = number,
            Field::Second => self.second = number,
            _ => self.millisecond = number,
        }
    }

    /// Combines the fields into Unix milliseconds. Returns `None` if they do not form a valid time.
    fn to_millis(&self) -> Option<i64> {
        let to_i8 = |number: i64| i8::try_from(number).ok();
        let year = i16::try_from(self.year.unwrap_or(1970)).ok()?;
        if year < FIRST_GREGORIAN_YEAR {
            return None;
        }

        let month = to_i8(self.month.unwrap_or(1))?;
        let day = to_i8(self.day.unwrap_or(1))?;
        let date = match self.day_of_year {
            None => Date::new(year, month, day).ok()?,
            Some(number) => Date::new(year, 1, 1)
                .ok()?
                .with()
                .day_of_year(i16::try_from(number).ok()?)
                .build()
                .ok()?,
        };
        // Reject a weekday that contradicts the date.
        if let Some(weekday) = self.weekday
            && date.weekday() != Weekday::from_monday_one_offset(to_i8(weekday)?).ok()?
        {
            return None;
        }

        let half =
            self.hour_of_half.map(|hour| hour + if self.afternoon == Some(true) { 12 } else { 0 });
        let hour = to_i8(self.hour.or(half).unwrap_or(0))?;
        let nanoseconds = i32::try_from(self.millisecond).ok()?.checked_mul(1_000_000)?;
        let time = Time::new(hour, to_i8(self.minute)?, to_i8(self.second)?, nanoseconds).ok()?;
        let at = date.to_datetime(time).to_zoned_datetime(TimeZone::UTC).ok()?;
        Some(at.timestamp().as_millisecond() - self.offset_seconds * 1000)
    }
}

/// Expands a two-digit year to the year within 80 years before and 20 years after now.
fn full_year(two_digits: i64) -> i64 {
    let now = i64::from(Timestamp::now().to_zoned_datetime(TimeZone::UTC).year());
    let first = now - 80;
    let year = first - first.rem_euclid(100) + two_digits;
    if year < first { year + 100 } else { year }
}

/// Parses a time zone, and returns its offset from UTC in seconds and the rest of the text.
fn zone(field: Field, count: usize, text: &str) -> Option<(i64, &str)> {
    // `z` and `Z` accept `UTC`, `GMT`, `Z`, `GMT+01:00` and `+0100`. The ISO 8601 field accepts `Z`, or else `+01`
    // for `X`, `+0100` for `XX` and `+01:00` for `XXX`.
    let general = field != Field::ZoneIso;
    if general {
        for name in ["UTC", "GMT", "Z"] {
            if let Some(rest) = text.strip_prefix(name)
                && (name != "GMT" || !rest.starts_with(['+', '-']))
            {
                return Some((0, rest));
            }
        }
    } else if let Some(rest) = text.strip_prefix('Z') {
        return Some((0, rest));
    }

    let has_colon = if general { text.starts_with("GMT") } else { count == 3 };
    let text = if general { text.strip_prefix("GMT").unwrap_or(text) } else { text };
    let sign = match text.bytes().next()? {
        b'+' => 1,
        b'-' => -1,
        _ => return None,
    };
    let two_digits = |start: usize, max: i64| -> Option<i64> {
        let digits = text
            .get(start..start + 2)
            .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
        digits.parse().ok().filter(|number| *number <= max)
    };
    let hours = two_digits(1, 23)?;
    if !general && count == 1 {
        return Some((sign * hours * 3600, text.get(3..)?));
    }
    let start = if has_colon { text.get(3..4).filter(|mark| *mark == ":").map(|_| 4)? } else { 3 };
    Some((sign * (hours * 3600 + two_digits(start, 59)? * 60), text.get(start + 2..)?))
}
