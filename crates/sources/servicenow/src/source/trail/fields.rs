//! The columns of a table, their types, and the conversion of the instance's values. No I/O.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use highwater_cdc::schema::LogicalType;
use highwater_cdc::source::{CatalogColumn, RowFault, SourceRow, SourceSettings};
use highwater_cdc::{Cell, Scratch, ValueError};
use highwater_connector::advice;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::catalog::CREATED;
use super::settings::TEXT_FIELDS;
use crate::clock::Second;
use crate::dictionary::Definition;
use crate::query::is_name;
use crate::row::{Row, stored};

pub(super) const ID: &str = "sys_id";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FieldType {
    Text,
    Boolean,
    Integer,
    Long,
    Decimal,
    Float,
    Date,
    Instant,
}

impl FieldType {
    /// Maps an `internal_type` of `sys_dictionary`; see ServiceNow's "Field types reference".
    fn of(internal_type: &str) -> Self {
        match internal_type {
            "boolean" => Self::Boolean,
            "integer" => Self::Integer,
            "longint" | "long" | "auto_increment" => Self::Long,
            "decimal" | "percent_complete" | "currency" | "price" => Self::Decimal,
            "float" => Self::Float,
            "glide_date" => Self::Date,
            "glide_date_time" | "due_date" => Self::Instant,
            _ => Self::Text,
        }
    }

    /// Returns the type of a column that [`Field::column`] has described.
    pub(super) fn of_described(source_type: &str) -> Self {
        use FieldType::{Boolean, Date, Decimal, Float, Instant, Integer, Long};
        let is_described = |kind: &Self| {
            Field { name: String::new(), kind: *kind }.column().source_type == source_type
        };
        let typed = [Boolean, Integer, Long, Decimal, Float, Date, Instant];
        typed.into_iter().find(is_described).unwrap_or(Self::Text)
    }

    /// Converts a stored value to the text of its [`LogicalType`]. Returns `None` if the value is
    /// not of this type.
    fn convert(self, text: &str) -> Option<Cow<'_, str>> {
        let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        let instant = |text: &str| Second::parse(text).filter(|_| text >= "0001");
        Some(match self {
            Self::Text => text.into(),
            Self::Boolean => match text {
                "true" | "1" => "t".into(),
                "false" | "0" => "f".into(),
                _ => return None,
            },
            Self::Integer => text.parse::<i32>().ok()?.to_string().into(),
            Self::Long => text.parse::<i64>().ok()?.to_string().into(),
            Self::Decimal => {
                let unsigned = text.strip_prefix('-').unwrap_or(text);
                let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
                let is_number = [whole, fraction].iter().all(|it| !it.is_empty() && is_digits(it));
                is_number.then_some(text)?.into()
            }
            Self::Float => text.parse::<f64>().ok().filter(|it| it.is_finite())?.to_string().into(),
            // `Second` cannot parse the last day of 9999, which often means "never".
            Self::Date if text == "9999-12-31" => text.into(),
            Self::Date => instant(&format!("{text} 00:00:00")).map(|_| text)?.into(),
            Self::Instant => {
                // For the same reason, validate the last days of 9999 as those of 9998.
                instant(&text.replacen("9999-12-3", "9998-12-3", 1))?;
                format!("{text}+00").into()
            }
        })
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Field {
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) kind: FieldType,
}

impl Field {
    /// Describes the field with PostgreSQL's type names, which every destination reads.
    pub(super) fn column(&self) -> CatalogColumn {
        let is_key = self.name == ID;
        let (source_type, logical_type) = match self.kind {
            // MySQL cannot index text without a limit.
            _ if is_key => ("character varying(255)", LogicalType::Text),
            FieldType::Text => ("text", LogicalType::Text),
            FieldType::Boolean => ("boolean", LogicalType::Boolean),
            FieldType::Integer => ("integer", LogicalType::Int32),
            FieldType::Long => ("bigint", LogicalType::Int64),
            FieldType::Decimal => ("numeric", LogicalType::VariableDecimal),
            FieldType::Float => ("double precision", LogicalType::Float64),
            FieldType::Date => ("date", LogicalType::Date),
            FieldType::Instant => {
                ("timestamp(0) with time zone", LogicalType::ZonedTimestamp { precision: 0 })
            }
        };
        CatalogColumn {
            // ServiceNow cannot rename a field.
            id: self.name.clone(),
            name: self.name.clone(),
            source_type: source_type.to_owned(),
            logical_type,
            is_nullable: !is_key,
            is_key,
        }
    }

    /// Returns the field's value in a cell, or `None` if it is empty, which the instance stores as
    /// NULL.
    pub(super) fn value<'a>(&self, cell: &'a Value) -> Result<Option<Cow<'a, str>>, ValueError> {
        let converted = match stored(cell) {
            Value::Null => return Ok(None),
            Value::String(text) if text.is_empty() => return Ok(None),
            Value::String(text) => self.kind.convert(text),
            other => self.kind.convert(&other.to_string()).map(|it| it.into_owned().into()),
        };
        converted.map(Some).ok_or_else(|| ValueError::SchemaMismatch(self.name.clone()))
    }
}

/// Returns a table's fields, from those already `known` and the names `shown` in its rows.
///
/// A field that only the dictionary lists is hidden from the user, and is left out. A text field
/// stays text, because a copy may have values that fit no other type.
pub(super) fn merged(
    known: &[Field],
    dictionary: Option<&Definition>,
    shown: &BTreeSet<String>,
    is_text: impl Fn(&str) -> bool,
) -> Vec<Field> {
    let declared = |name: &str| {
        let internal_type = dictionary?.columns.get(name).filter(|it| !it.is_empty())?;
        Some(FieldType::of(internal_type))
    };
    // A field was deleted only if both a complete dictionary and a nonempty sample lack it.
    let is_deleted = |name: &String| {
        dictionary.is_some_and(|it| it.gap.is_none() && !it.columns.contains_key(name))
            && !(shown.is_empty() || shown.contains(name) || name == ID)
    };
    let field = |name: &str, before: Option<FieldType>| {
        let stays_text = before == Some(FieldType::Text) || name == ID || is_text(name);
        let kind = declared(name).or(before).filter(|_| !stays_text);
        Field { name: name.to_owned(), kind: kind.unwrap_or(FieldType::Text) }
    };

    let kept = known.iter().filter(|old| !is_deleted(&old.name));
    let mut fields: Vec<_> = kept.map(|old| field(&old.name, Some(old.kind))).collect();

    // Without any row to show the fields, rely on the dictionary.
    let listed = dictionary.filter(|_| shown.is_empty()).into_iter();
    let listed = listed.flat_map(Definition::active).filter(|name| is_name(name));
    for name in std::iter::once(ID).chain(shown.iter().chain(listed).map(String::as_str)) {
        if fields.iter().all(|known| known.name != name) {
            fields.push(field(name, None));
        }
    }
    fields
}

/// Returns the query for the rows that a copy must receive again after a change of the fields.
///
/// A new field can have a value in rows whose timestamp has not changed. There is always a
/// condition, because a whole snapshot would remove the rows that access rules have come to hide.
pub(super) fn outdated_rows(old: &[Field], new: &[Field]) -> Option<String> {
    /// Maximum number of terms, which must fit into a URL.
    const MAX_TERMS: usize = 20;
    let changed: Vec<_> = new.iter().filter(|it| !old.contains(it)).map(|it| &*it.name).collect();
    let fits_in_query = changed.len() <= MAX_TERMS && changed.iter().all(|name| is_name(name));
    let names = if fits_in_query { changed } else { vec![ID] };
    let terms: Vec<_> = names.iter().map(|name| format!("{name}ISNOTEMPTY")).collect();
    (!terms.is_empty()).then(|| terms.join("^OR"))
}

/// A row, with the fields of its table.
#[derive(Clone, Copy)]
pub(super) struct Image<'a> {
    pub(super) fields: &'a [Field],
    pub(super) row: &'a Row,
    /// The cell of a field that the row lacks.
    pub(super) missing: Cell<'static>,
    /// The inactive fields, each with the table's position when that was noticed.
    pub(super) inactive: &'a BTreeMap<String, Second>,
}

impl Image<'_> {
    fn lacking_cell(&self, field: &Field) -> Cell<'static> {
        let Some(since) = self.inactive.get(&field.name) else { return self.missing };

        // A copy keeps the value of an earlier row. A later row has none, and must be complete even
        // if its first record is an update.
        let created = self.row.text(CREATED).and_then(Second::parse);
        if created > Some(*since) { Cell::Null } else { Cell::Absent }
    }
}

impl highwater_cdc::Row for Image<'_> {
    type Error = ValueError;

    fn cell<'s>(&'s self, index: usize, scratch: &'s mut Scratch) -> Result<Cell<'s>, ValueError> {
        let Some(field) = self.fields.get(index) else { return Ok(Cell::Absent) };
        let Some(cell) = self.row.0.get(&field.name) else {
            return Ok(self.lacking_cell(field));
        };
        Ok(match field.value(cell)? {
            None => Cell::Null,
            Some(Cow::Borrowed(text)) => Cell::Text(text),
            Some(Cow::Owned(text)) => {
                scratch.text = text;
                Cell::Text(&scratch.text)
            }
        })
    }
}

impl SourceRow for Image<'_> {
    fn size(self) -> usize {
        self.row.0.values().filter_map(Value::as_str).map(str::len).sum()
    }

    fn values(self) -> impl Debug {
        self.row
    }

    fn fault(error: ValueError, _: &SourceSettings) -> RowFault {
        let (ValueError::Unrepresentable(field, _) | ValueError::SchemaMismatch(field)) = error;
        RowFault {
            cause: format!("the value of {field} does not have the field's type"),
            fix: advice!("add {field} to {TEXT_FIELDS}, or correct the value"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_converted_exactly_or_rejected() {
        for (internal_type, text, expected) in [
            ("boolean", "false", Some("f")),
            ("boolean", "no", None),
            ("integer", "-07", Some("-7")),
            ("integer", "2147483648", None),
            ("decimal", "-1.50", Some("-1.50")),
            ("currency", "1,234.5", None),
            ("float", "NaN", None),
            ("glide_date", "2026-02-29", None),
            ("glide_date", "0000-01-01", None),
            ("glide_date", "9999-12-31", Some("9999-12-31")),
            ("due_date", "9999-12-31 23:59:59", Some("9999-12-31 23:59:59+00")),
            ("glide_date_time", "2026-01-01", None),
            ("reference", " a ", Some(" a ")),
        ] {
            assert_eq!(FieldType::of(internal_type).convert(text).as_deref(), expected, "{text}");
        }
    }

    fn next(known: &[Field], dictionary: &str, has_gap: bool, shown: &str) -> Vec<Field> {
        let columns = dictionary.split(' ').filter_map(|it| it.split_once(':'));
        let columns = columns.map(|(name, kind)| (name.to_owned(), kind.to_owned())).collect();
        let definition =
            Definition { columns, gap: has_gap.then(String::new), ..Definition::default() };
        let shown = shown.split_whitespace().map(str::to_owned).collect();
        merged(known, Some(&definition), &shown, |name| name == "forced")
    }

    #[test]
    fn only_proof_removes_or_retypes_a_field() {
        let text = |fields: &[Field]| {
            fields
                .iter()
                .map(|it| format!("{}:{:?}", it.name, it.kind))
                .collect::<Vec<_>>()
                .join(" ")
        };
        let first = next(&[], "a:integer forced:integer hidden:integer", false, "a b forced");
        assert_eq!(text(&first), "sys_id:Text a:Integer b:Text forced:Text");
        assert_eq!(next(&first, "", true, "sys_id"), first);
        let second = next(&first, "a:longint b:integer c:boolean", false, "a b c");
        assert_eq!(text(&second), "sys_id:Text a:Long b:Text c:Boolean");
        assert_eq!(outdated_rows(&first, &second).unwrap(), "aISNOTEMPTY^ORcISNOTEMPTY");
        assert_eq!(outdated_rows(&second, &second[..2]), None);
        assert_eq!(text(&next(&[], "a:integer", false, "")), "sys_id:Text a:Integer");
    }
}
