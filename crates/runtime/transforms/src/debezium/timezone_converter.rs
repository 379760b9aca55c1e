//! TimezoneConverter: converts the timestamps of a change event to another time zone.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_config::{Config, ConfigKey, KeyType};
use highwater_connect_data::{DataError, Field, Struct, Value};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use super::envelope::{AFTER, BEFORE, SOURCE, child, envelope, source_text};
use crate::options::{Problems, optional, required, wrong};
use crate::record::Record;
use crate::record_part::{RecordPart, value_or_default};
use crate::transform::{Applied, Transform};

const ZONE: &str = "converted.timezone";
const INCLUDE: &str = "include.list";
const EXCLUDE: &str = "exclude.list";

/// The range of finite timestamps. It excludes the two numbers that Debezium writes for
/// PostgreSQL's `-infinity` and `infinity`.
const FINITE: std::ops::Range<i64> = -9_223_372_036_832_399_999..9_223_372_036_825_200_000;

pub(crate) fn keys() -> Vec<ConfigKey> {
    vec![
        required(ZONE, KeyType::String, "Region, such as Europe/Paris, or offset, such as +02:00."),
        optional(INCLUDE, KeyType::List, "", "Fields to convert, as [source:|topic:]name[:field]."),
        optional(EXCLUDE, KeyType::List, "", "Fields not to convert, in the same form."),
    ]
}

/// The fields listed in `include.list` or `exclude.list`, by table or topic name. An empty list
/// means all fields.
type Rules = HashMap<String, Vec<String>>;

#[derive(Debug)]
struct TimezoneConverter {
    zone: TimeZone,
    /// Whether the rules select the fields to convert rather than the fields to skip.
    include: bool,
    topics: Rules,
    tables: Rules,
    /// The rules without a prefix, whose name can be that of a topic or a table.
    either: Rules,
}

pub(crate) fn make(_: RecordPart, config: &Config) -> Result<Box<dyn Transform>, Problems> {
    let zone = zone(config.text(ZONE)).ok_or_else(|| {
        wrong(ZONE, "must be an offset such as +02:00, or a region in the system's time zone database (package tzdata)")
    })?;
    let include = !config.list(INCLUDE).is_empty();
    if include && !config.list(EXCLUDE).is_empty() {
        return Err(wrong(EXCLUDE, format!("cannot be used with {INCLUDE}")));
    }

    let key = if include { INCLUDE } else { EXCLUDE };
    let [mut topics, mut tables, mut either] = <[Rules; 3]>::default();
    // A prefix also applies to later entries that have none.
    let mut prefix = "";
    for entry in config.list(key) {
        let mut parts: Vec<&str> = entry.split(':').collect();
        if let [first @ ("topic" | SOURCE), _, ..] = parts[..] {
            prefix = first;
            parts.remove(0);
        }

        let (name, field) = match parts[..] {
            [name] if !name.is_empty() => (name, None),
            [name, field] if !name.is_empty() && !field.is_empty() => (name, Some(field)),
            _ => {
                return Err(wrong(
                    key,
                    format!("has the entry {entry:?}; expected [source:|topic:]name[:field]"),
                ));
            }
        };
        let rules = match prefix {
            "topic" => &mut topics,
            SOURCE => &mut tables,
            _ => &mut either,
        };
        rules.entry(name.to_owned()).or_default().extend(field.map(str::to_owned));
    }
    Ok(Box::new(TimezoneConverter { zone, include, topics, tables, either }))
}

/// Parses a region name, or an offset of at most 18 hours.
fn zone(name: &str) -> Option<TimeZone> {
    if !name.starts_with(['+', '-']) {
        return TimeZone::get(name).ok().filter(|zone| !zone.is_unknown());
    }
    let (_, offset) = parse(&format!("2000-01-01T00:00{name}"))?;
    (name.contains(':') && offset.seconds().abs() <= 18 * 3600).then(|| TimeZone::fixed(offset))
}

impl Transform for TimezoneConverter {
    fn apply(&self, mut record: Record) -> Applied {
        let Some(old) = envelope(&record) else { return Ok(Some(record)) };
        let topic = Some(&*record.topic);
        let table = source_text(&old, "table");
        let rules = [
            (&self.topics, topic),
            (&self.tables, table),
            (&self.either, topic),
            (&self.either, table),
        ];
        let (fields, include) = match rules.iter().find_map(|&(rules, name)| rules.get(name?)) {
            Some(fields) if !fields.is_empty() => (fields.as_slice(), self.include),
            // The whole table is included, or it is not excluded: convert all fields by excluding none.
            rule if rule.is_some() == self.include => (&[][..], false),
            _ => return Ok(Some(record)),
        };
        let mut new = Struct::clone(&old);
        for part in [BEFORE, AFTER, SOURCE] {
            let listed: Vec<&str> =
                fields.iter().filter_map(|path| field_in_part(path, part)).collect();
            // The source block is converted only if a rule names one of its fields.
            if let Ok(Some(row)) = child(&old, part)
                && (part != SOURCE || !listed.is_empty())
            {
                let is_selected = |name: &str| listed.contains(&name) == include;
                new.put(part, self.convert_row(row, part == SOURCE, is_selected)?)?;
            }
        }
        record.value.value = Value::Struct(Arc::new(new));
        Ok(Some(record))
    }
}

/// Returns the field name in `path` if the path applies to `part`, which is `before`, `after` or
/// `source`. A path without such a prefix applies to `before` and `after`.
fn field_in_part<'a>(path: &'a str, part: &str) -> Option<&'a str> {
    match path.split_once('.') {
        Some((parent @ (BEFORE | AFTER | SOURCE), field)) => (parent == part).then_some(field),
        _ => (part != SOURCE).then_some(path),
    }
}

impl TimezoneConverter {
    fn convert_row(
        &self,
        row: &Struct,
        is_source: bool,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<Value, DataError> {
        let mut new = row.clone();
        for (index, (field, value)) in row.entries().enumerate() {
            if is_selected(&field.name)
                && let Some(value) =
                    self.convert(field, &value_or_default(field, value, true), is_source)?
            {
                new.put_at(index, value)?;
            }
        }
        Ok(new.into())
    }

    /// Returns the new value of a field; `None` if it is unchanged.
    fn convert(
        &self,
        field: &Field,
        value: &Value,
        is_source: bool,
    ) -> Result<Option<Value>, DataError> {
        // The timestamps of the source block have no schema name, so their field name identifies them.
        let kind = match field.schema.name() {
            Some(name) => &**name,
            None if is_source => &*field.name,
            None => return Ok(None),
        };
        let converted = match (kind, value) {
            (_, Value::Int64(time) | Value::Moment(time)) if !FINITE.contains(time) => {
                return Ok(None);
            }
            (_, Value::String(text)) if matches!(&**text, "infinity" | "-infinity") => {
                return Ok(None);
            }
            ("io.debezium.time.ZonedTimestamp", Value::String(text)) => self.zoned_timestamp(text),
            ("io.debezium.time.ZonedTime", Value::String(text)) => self.zoned_time(text),
            ("io.debezium.time.Timestamp", Value::Int64(time)) => {
                self.local_to_utc(*time, 1_000).map(Value::Int64)
            }
            ("io.debezium.time.MicroTimestamp", Value::Int64(time)) => {
                self.local_to_utc(*time, 1_000_000).map(Value::Int64)
            }
            ("io.debezium.time.NanoTimestamp", Value::Int64(time)) => {
                self.local_to_utc(*time, 1_000_000_000).map(Value::Int64)
            }
            ("org.apache.kafka.connect.data.Timestamp", Value::Moment(time)) => {
                self.local_to_utc(*time, 1_000).map(Value::Moment)
            }
            ("ts_ms", Value::Int64(time)) => self.utc_to_local(*time, 1_000),
            ("ts_us", Value::Int64(time)) => self.utc_to_local(*time, 1_000_000),
            ("ts_ns", Value::Int64(time)) => self.utc_to_local(*time, 1_000_000_000),
            _ => return Ok(None),
        };
        converted.map(Some).ok_or_else(|| {
            DataError::unfit(format!(
                "field {:?} is not a valid time, or is out of range",
                field.name
            ))
        })
    }

    /// Returns the UTC offset at a wall-clock time. In a daylight-saving gap or overlap, returns
    /// the offset before the transition, as Java does.
    fn local_offset(&self, local: DateTime) -> Offset {
        match self.zone.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
        }
    }

    fn local_to_utc(&self, time: i64, per_second: i64) -> Option<i64> {
        let offset = self.local_offset(Offset::UTC.to_datetime(instant(time, per_second)));
        time.checked_sub(i64::from(offset.seconds()) * per_second)
    }

    fn utc_to_local(&self, time: i64, per_second: i64) -> Option<Value> {
        let offset = self.zone.to_offset(instant(time, per_second));
        time.checked_add(i64::from(offset.seconds()) * per_second).map(Value::Int64)
    }

    fn zoned_timestamp(&self, text: &str) -> Option<Value> {
        let (local, old) = parse(text)?;
        // Debezium looks the offset up by the old wall-clock time. The instant is unaffected.
        let new = self.local_offset(local);
        let local = local.checked_add(new.duration_since(old)).ok()?;
        Some(Value::text(format!("{local}{}", offset_text(new))))
    }

    /// Converts a time of day. It has no date, so the zone's current offset applies.
    fn zoned_time(&self, text: &str) -> Option<Value> {
        let (local, old) = parse(&format!("2000-01-01T{text}"))?;
        let new = self.zone.to_offset(Timestamp::now());
        let time = local.checked_add(new.duration_since(old)).ok()?.time();
        Some(Value::text(format!("{time}{}", offset_text(new))))
    }
}

/// Truncates a timestamp to whole seconds, and clamps it to the years for which UTC offsets can be
/// looked up.
fn instant(time: i64, per_second: i64) -> Timestamp {
    let limit = if time < 0 { Timestamp::MIN } else { Timestamp::MAX };
    Timestamp::from_second(time.div_euclid(per_second)).unwrap_or(limit)
}

fn parse(text: &str) -> Option<(DateTime, Offset)> {
    let pieces = Pieces::parse(text).ok()?;
    Some((DateTime::from_parts(pieces.date(), pieces.time()?), pieces.to_numeric_offset()?))
}

fn offset_text(offset: Offset) -> String {
    let sign = if offset.is_negative() { '-' } else { '+' };
    let seconds = offset.seconds().abs();
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, 0) => "Z".to_owned(),
        (hours, minutes, 0) => format!("{sign}{hours:02}:{minutes:02}"),
        (hours, minutes, seconds) => format!("{sign}{hours:02}:{minutes:02}:{seconds:02}"),
    }
}
