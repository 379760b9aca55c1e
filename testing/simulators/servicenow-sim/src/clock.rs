//! The instance's timestamp format.

use jiff::Timestamp;

/// Formats Unix seconds as `yyyy-MM-dd HH:mm:ss`, in UTC.
pub fn literal(second: i64) -> String {
    Timestamp::from_second(second).unwrap_or_default().strftime("%F %T").to_string()
}

/// Parses a timestamp in the format of [`literal`] into Unix seconds.
pub fn second(literal: &str) -> Option<i64> {
    Some(format!("{literal}Z").parse::<Timestamp>().ok()?.as_second())
}

/// Shifts a timestamp by `minutes`. Other text is returned unchanged.
pub(crate) fn shifted(text: &str, minutes: i64) -> String {
    second(text).map_or_else(|| text.to_owned(), |second| literal(second + 60 * minutes))
}
