//! Infers the type of a value from its text, as the header converter does.

use std::sync::Arc;

use crate::decimal::Decimal;
use crate::error::DataError;
use crate::logical::Logical;
use crate::schema::{Schema, Type};
use crate::text::FORMS;
use crate::value::{Map, SchemaAndValue, Value};

/// Maximum nesting depth of lists and maps. Anything deeper is read as a string.
const MAX_DEPTH: usize = 64;

/// The limit on parsing work, as a multiple of the input's length.
///
/// Text that fails to parse as a list or map is parsed again as another type. Without a limit,
/// parsing time would double with each level of nesting.
const MAX_READS_PER_CHAR: usize = 64;

/// Parses a text into a value with an inferred schema. The text `null` yields null without a
/// schema.
pub fn parse(text: &str) -> SchemaAndValue {
    if text.is_empty() {
        return string_value(text);
    }
    let scan_budget = text.len().saturating_mul(MAX_READS_PER_CHAR).saturating_add(1024);
    let mut parser = Parser { text, at: 0, depth: 0, scan_budget };
    match parser.value(false) {
        Ok(value) if parser.scan_budget > 0 => value,
        _ => string_value(text),
    }
}

fn string_value(text: &str) -> SchemaAndValue {
    SchemaAndValue::of(Type::String, Value::text(text))
}

/// The error for a text that does not match the attempted syntax.
struct NoMatch;

type Parsed = Result<SchemaAndValue, NoMatch>;

struct Parser<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    /// Remaining budget of characters to scan.
    scan_budget: usize,
}

impl<'a> Parser<'a> {
    fn has_next(&self) -> bool {
        self.at < self.text.len()
    }

    /// Consumes the next token: a delimiter, or the text up to one. A delimiter after a backslash
    /// counts as text.
    fn next(&mut self) -> &'a str {
        let rest = self.text.get(self.at..).unwrap_or_default();
        let mut escaped = false;
        let mut end = rest.len();
        for (place, letter) in rest.char_indices() {
            match letter {
                '\\' => escaped = !escaped,
                ':' | ',' | '{' | '}' | '[' | ']' | '"' if !escaped => {
                    end = if place == 0 { 1 } else { place };
                    break;
                }
                _ => escaped = false,
            }
        }

        self.at += end;
        self.scan_budget = self.scan_budget.saturating_sub(end);
        rest.get(..end).unwrap_or_default()
    }

    /// Consumes `count` tokens and returns their text, or `None` if fewer remain.
    fn take(&mut self, count: usize) -> Option<&'a str> {
        let begin = self.at;
        for _ in 0..count {
            if !self.has_next() {
                self.at = begin;
                return None;
            }
            self.next();
        }
        self.text.get(begin..self.at)
    }

    /// Consumes the token `wanted` if it comes next, ignoring whitespace.
    fn consume(&mut self, wanted: &str) -> bool {
        let begin = self.at;
        if !self.has_next() {
            return false;
        }
        let mut token = self.next();
        while trimmed(token).is_empty() && self.has_next() {
            token = self.next();
        }
        if trimmed(token) == wanted {
            return true;
        }
        self.at = begin;
        false
    }

    /// Skips whitespace before a delimiter, unless only whitespace remains.
    fn skip_space(&mut self) {
        let mut begin = self.at;
        while trimmed(self.next()).is_empty() && self.has_next() {
            begin = self.at;
        }
        self.at = begin;
    }

    /// Consumes a keyword. Outside a list or map, it must be the whole text.
    fn consume_keyword(&mut self, word: &str, embedded: bool) -> bool {
        let begin = self.at;
        if self.consume(word) && (embedded || !self.has_next()) {
            return true;
        }
        self.at = begin;
        false
    }

    /// Parses the next value. `embedded` is true inside a list or map.
    fn value(&mut self, embedded: bool) -> Parsed {
        if self.scan_budget == 0 {
            return Err(NoMatch);
        }
        if !self.has_next() {
            return if embedded { Err(NoMatch) } else { Ok(SchemaAndValue::default()) };
        }
        if embedded && self.consume("\"") {
            return Ok(self.quoted());
        }
        if self.consume_keyword("null", embedded) {
            return Ok(SchemaAndValue::default());
        }

        for truth in [true, false] {
            if self.consume_keyword(if truth { "true" } else { "false" }, embedded) {
                return Ok(SchemaAndValue::of(Type::Boolean, Value::Boolean(truth)));
            }
        }

        let begin = self.at;
        let opened = self.consume("[") || self.consume("{");
        if !opened {
            self.skip_space();
            return self.scalar(embedded);
        }

        let list = self.text.get(..self.at).is_some_and(|passed| trimmed(passed).ends_with('['));
        if self.depth < MAX_DEPTH {
            self.depth += 1;
            let parsed = if list { self.list() } else { self.map() };
            self.depth -= 1;
            if parsed.is_ok() {
                return parsed;
            }
        }
        self.at = begin;
        self.scalar(embedded)
    }

    /// Reads a quoted string up to its closing quote, or to the end if there is none.
    fn quoted(&mut self) -> SchemaAndValue {
        let begin = self.at;
        let mut end = self.at;
        while self.has_next() {
            if self.consume("\"") {
                break;
            }
            self.next();
            end = self.at;
        }
        let content = self.text.get(begin..end).unwrap_or_default();
        parse_time(content).unwrap_or_else(|| string_value(content))
    }

    fn list(&mut self) -> Parsed {
        let mut items = Vec::new();
        let mut common = CommonSchema::default();
        while self.has_next() {
            if self.consume("]") {
                let schema = common.schema();
                let items = items.into_iter().map(|item| coerce_item(schema.as_ref(), item));
                let items = items.collect::<Result<_, _>>()?;
                return Ok(SchemaAndValue::of(Type::Array(schema), Value::array(items)));
            }

            if self.consume(",") {
                return Err(NoMatch);
            }

            let item = self.value(true)?;
            common.observe(&item);
            items.push(item.value);
            let item_end = self.at;
            if self.consume("]") {
                self.at = item_end;
            } else if !self.consume(",") {
                return Err(NoMatch);
            }
        }
        Err(NoMatch)
    }

    fn map(&mut self) -> Parsed {
        let mut entries = Map::new();
        let mut keys = CommonSchema::default();
        let mut values = CommonSchema::default();
        while self.has_next() {
            if self.consume("}") {
                let keys = keys.schema();
                let values = values.schema();
                let entries = entries.into_iter().map(|(key, value)| {
                    Ok((coerce_item(keys.as_ref(), key)?, coerce_item(values.as_ref(), value)?))
                });
                let entries: Map = entries.collect::<Result<_, _>>()?;
                return Ok(SchemaAndValue::of(
                    Type::Map(keys, values),
                    Value::Map(Arc::new(entries)),
                ));
            }

            if self.consume(",") {
                return Err(NoMatch);
            }

            let key = self.value(true)?;
            if key.value.is_null() || !self.consume(":") {
                return Err(NoMatch);
            }

            let value = self.value(true)?;
            self.consume(",");
            keys.observe(&key);
            values.observe(&value);
            entries.insert(key.value, value.value);
        }
        Err(NoMatch)
    }

    fn scalar(&mut self, embedded: bool) -> Parsed {
        let token = self.next();
        if trimmed(token).is_empty() {
            return Ok(string_value(token));
        }

        let token = trimmed(token);
        let starts_with_digit = token.starts_with(|letter: char| letter.is_ascii_digit());
        if starts_with_digit {
            // The colons of a time split it into five tokens.
            let token_end = self.at;
            if let Some(rest) = self.take(4)
                && let Some(time) = parse_time(&format!("{token}{rest}"))
            {
                return Ok(time);
            }
            self.at = token_end;
            if let Some(time) = parse_time(token) {
                return Ok(time);
            }
        }

        if (starts_with_digit || token.starts_with(['+', '-']))
            && let Some(number) = number(token)
        {
            return Ok(number);
        }
        if embedded { Err(NoMatch) } else { Ok(string_value(self.text)) }
    }
}

/// Trims a string like Java's `trim`.
fn trimmed(text: &str) -> &str {
    text.trim_matches(|letter| letter <= ' ')
}

/// Parses an ISO 8601 date, time or timestamp. The length of the text selects the format.
fn parse_time(text: &str) -> Option<SchemaAndValue> {
    let text = text.replace("\\:", ":");
    let forms = FORMS.as_ref()?;
    let (logical, form) = match text.len() {
        10 => (Logical::Date, &forms.date),
        13 => (Logical::Time, &forms.time),
        24 => (Logical::Timestamp, &forms.timestamp),
        _ => return None,
    };
    Some(SchemaAndValue::of(logical.schema(), Value::Moment(form.parse(&text)?)))
}

/// Parses a number into the smallest type that holds it.
fn number(text: &str) -> Option<SchemaAndValue> {
    let decimal: Decimal = text.parse().ok()?;
    if let Some(whole) = decimal.to_i64() {
        return Some(if let Ok(value) = i8::try_from(whole) {
            SchemaAndValue::of(Type::Int8, Value::Int8(value))
        } else if let Ok(value) = i16::try_from(whole) {
            SchemaAndValue::of(Type::Int16, Value::Int16(value))
        } else if let Ok(value) = i32::try_from(whole) {
            SchemaAndValue::of(Type::Int32, Value::Int32(value))
        } else {
            SchemaAndValue::of(Type::Int64, Value::Int64(whole))
        });
    }

    let float = decimal.to_f32();
    let double = decimal.to_f64();
    Some(if decimal.scale != 0 && float.is_finite() {
        SchemaAndValue::of(Type::Float32, Value::Float32(float))
    } else if decimal.scale != 0 && double.is_finite() {
        SchemaAndValue::of(Type::Float64, Value::Float64(double))
    } else {
        SchemaAndValue::of(Logical::decimal(decimal.scale), decimal.into())
    })
}

/// The common schema of a list's items.
#[derive(Default)]
enum CommonSchema {
    /// Only null items have been seen.
    #[default]
    Unknown,
    One(Schema),
    /// No schema fits all items.
    Mixed,
}

impl CommonSchema {
    fn observe(&mut self, item: &SchemaAndValue) {
        let Some(new) = &item.schema else { return };
        *self = match std::mem::take(self) {
            Self::Unknown => Self::One(new.clone()),
            Self::One(old) => wider(old, new).map_or(Self::Mixed, Self::One),
            Self::Mixed => Self::Mixed,
        };
    }

    fn schema(self) -> Option<Schema> {
        match self {
            Self::One(schema) => Some(schema),
            Self::Unknown | Self::Mixed => None,
        }
    }
}

/// Returns the wider of two numeric schemas, or `None` if neither can hold the other.
fn wider(old: Schema, new: &Schema) -> Option<Schema> {
    if old.kind().same_kind(new.kind()) {
        return (old == *new || old.is_optional() == new.is_optional()).then(|| new.clone());
    }
    let width_of_old = width(old.kind())?;
    let width_of_new = width(new.kind())?;
    Some(if width_of_old < width_of_new { new.clone() } else { old })
}

/// Returns the rank of a numeric type in Java's order of widening conversions.
const fn width(kind: &Type) -> Option<u8> {
    Some(match kind {
        Type::Int8 => 0,
        Type::Int16 => 1,
        Type::Int32 => 2,
        Type::Int64 => 3,
        Type::Float32 => 4,
        Type::Float64 => 5,
        _ => return None,
    })
}

/// Converts a list or map item to `schema`, the type common to all items. Fails for a null item,
/// unless there is no common schema.
fn coerce_item(schema: Option<&Schema>, value: Value) -> Result<Value, NoMatch> {
    let Some(schema) = schema else { return Ok(value) };
    if value.is_null() {
        return Err(NoMatch);
    }
    convert(schema.kind(), value).map_err(|_| NoMatch)
}

/// Converts a number to the numeric type `kind`. Other values are returned unchanged.
fn convert(kind: &Type, value: Value) -> Result<Value, DataError> {
    let whole = match &value {
        Value::Int8(value) => i64::from(*value),
        Value::Int16(value) => i64::from(*value),
        Value::Int32(value) => i64::from(*value),
        Value::Int64(value) => *value,
        Value::Float32(float) => {
            return Ok(if *kind == Type::Float64 {
                Value::Float64(f64::from(*float))
            } else {
                value
            });
        }
        _ => return Ok(value),
    };
    let out_of_range = |_| DataError::unfit("the value is out of range for its type");
    #[expect(clippy::cast_precision_loss, reason = "as Java widens")]
    Ok(match kind {
        Type::Int8 => Value::Int8(i8::try_from(whole).map_err(out_of_range)?),
        Type::Int16 => Value::Int16(i16::try_from(whole).map_err(out_of_range)?),
        Type::Int32 => Value::Int32(i32::try_from(whole).map_err(out_of_range)?),
        Type::Int64 => Value::Int64(whole),
        Type::Float32 => Value::Float32(whole as f32),
        Type::Float64 => Value::Float64(whole as f64),
        _ => value,
    })
}
