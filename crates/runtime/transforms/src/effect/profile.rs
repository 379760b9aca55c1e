//! The fields and the kind of record that a configured transform needs.

use std::collections::BTreeMap;

use super::members::ROWS;
use crate::catalog::identify;
use crate::record_part::RecordPart;

/// The kind of keys or values that a converter passes to a sink's transforms.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shape {
    /// Text, bytes or numbers, which have no fields.
    Scalar,
    /// Maps without a schema.
    Schemaless,
    /// Values that may have fields and a schema.
    Any,
}

/// The transforms that recognise a change event by the name of its schema.
const NEED_SCHEMA: [&str; 5] = [
    "EventRouter",
    "ExtractChangedRecordState",
    "ExtractNewDocumentState",
    "ExtractNewRecordState",
    "TimezoneConverter",
];

/// The value field, key field or header into which a transform copies or renames a whole row of a
/// change event.
#[derive(Clone, Debug)]
pub(crate) enum RowCopy {
    Value(String),
    Key(String),
    Header(String),
}

/// A transform's class, and the fields that its options name.
#[derive(Debug)]
pub(crate) struct Profile {
    /// The class name without its package and its `$Key` or `$Value` suffix.
    pub(crate) kind: &'static str,
    pub(crate) part: RecordPart,
    /// The fields that the transform masks or removes, whose values must not leak.
    pub(crate) hidden: Vec<String>,
    /// The fields that the transform's options name for a purpose other than hiding them.
    pub(super) read: Vec<String>,
    /// Whether the names in `read` are dot-separated paths.
    pub(super) has_paths: bool,
    pub(crate) row_copies: Vec<RowCopy>,
    /// Whether the transform keeps only the fields that it names.
    selects: bool,
}

impl Profile {
    /// Extracts the field names from a transform's already validated options. Returns `None` for an
    /// unknown class.
    pub(crate) fn new(class: &str, options: &BTreeMap<String, String>) -> Option<Self> {
        let (kind, part) = identify(class)?;
        let text = |key: &str| options.get(key).map_or("", |value| value.trim());
        let list = |key| text(key).split(',').map(str::trim).filter(|name| !name.is_empty());
        let pair_keys = |key| list(key).filter_map(|pair| Some(pair.split_once(':')?.0.trim()));
        let (hidden, mut read): (Vec<&str>, Vec<&str>) = match kind {
            "MaskField" => (list("fields").collect(), Vec::new()),
            "ReplaceField" => {
                (list("exclude").collect(), list("include").chain(pair_keys("renames")).collect())
            }
            "Cast" => (Vec::new(), pair_keys("spec").collect()),
            "HeaderFrom" | "ValueToKey" => (Vec::new(), list("fields").collect()),
            "ExtractField" | "TimestampConverter" => (Vec::new(), vec![text("field")]),
            _ => Default::default(),
        };
        let has_paths = text("field.syntax.version").eq_ignore_ascii_case("V2");
        // A path with backticks cannot be split at its dots, so it is not observed.
        read.retain(|name| !name.is_empty() && (!has_paths || !name.contains('`')));
        let [hidden, read] =
            [hidden, read].map(|names| names.into_iter().map(str::to_owned).collect());

        let is_row = |field: &str| part == RecordPart::Value && ROWS.contains(&field.trim());
        let row_copies = match kind {
            "ReplaceField" => list("renames")
                .filter_map(|pair| pair.split_once(':').filter(|(old, _)| is_row(old)))
                .map(|(_, new)| RowCopy::Value(new.to_owned()))
                .collect(),
            "ValueToKey" => {
                list("fields").filter(|it| is_row(it)).map(|it| RowCopy::Key(it.into())).collect()
            }
            "HeaderFrom" => (list("fields").zip(list("headers")))
                .filter(|(field, _)| is_row(field))
                .map(|(_, header)| RowCopy::Header(header.to_owned()))
                .collect(),
            _ => Vec::new(),
        };

        let selects =
            kind == "ExtractField" || kind == "ReplaceField" && !text("include").is_empty();
        Some(Self { kind, part, hidden, read, has_paths, row_copies, selects })
    }

    /// Returns true if the transform masks or removes fields of a record's value.
    pub(crate) fn hides_fields(&self) -> bool {
        match self.kind {
            _ if self.part != RecordPart::Value => false,
            "MaskField" | "ReplaceField" => self.may_withhold(self.part),
            "ExtractField" => !self.read.iter().any(|field| ROWS.contains(&field.as_str())),
            _ => false,
        }
    }

    /// Returns true if a change event still names its table in `source` after the transform.
    pub(crate) fn keeps_envelope(&self) -> bool {
        match self.kind {
            "EventRouter" | "ExtractNewDocumentState" | "ExtractNewRecordState" => false,
            _ if self.part != RecordPart::Value => true,
            "Flatten" | "HoistField" => false,
            _ => !self.selects && !self.hidden.iter().chain(&self.read).any(|it| it == "source"),
        }
    }

    /// Returns true if the transform can keep data of a record's key or value out of its output.
    pub(crate) fn may_withhold(&self, part: RecordPart) -> bool {
        match self.kind {
            "Filter" | "EventRouter" => true,
            // A later transform can drop the header to which a field has moved.
            "HeaderFrom" => self.part == part,
            "ValueToKey" => part == RecordPart::Key,
            _ => self.part == part && (self.selects || !self.hidden.is_empty()),
        }
    }

    /// Returns the reason that the transform cannot work in a sink whose converter produces this
    /// kind of data, such as plain strings. Returns `None` if it can work.
    pub(crate) fn mismatch(&self, shape: Shape) -> Option<String> {
        let Self { kind, part, .. } = self;
        let converter = if *part == RecordPart::Key { "key.converter" } else { "value.converter" };
        if *kind == "PartitionRouting" {
            return Some(format!(
                "is {kind}, but a sink writes to no partition; move it to the source"
            ));
        }

        if NEED_SCHEMA.contains(kind) && shape != Shape::Any {
            let instead = match *kind {
                "ExtractNewRecordState" => {
                    "for plain rows from a trail, use ExtractField$Value with field=after"
                }
                _ => "otherwise remove the transform",
            };
            return Some(format!(
                "is {kind}, which changes only change events that have a schema, but {converter} reads \
                 none; use a converter with schemas in the source and the sink; {instead}"
            ));
        }

        (!self.hidden.is_empty() && shape == Shape::Scalar).then(|| {
            format!(
                "is {kind}, which hides fields, but {converter} reads values without fields; use a \
                 converter that parses the records, such as JsonConverter"
            )
        })
    }

    /// Returns the shape that the key or value (`part`) has after this transform.
    pub(crate) fn reshape(&self, part: RecordPart, shape: Shape) -> Shape {
        let adds_fields = match self.kind {
            "HoistField" => self.part == part,
            "ValueToKey" | "EventRouter" => part == RecordPart::Key,
            _ => false,
        };
        if adds_fields && shape == Shape::Scalar { Shape::Any } else { shape }
    }
}
