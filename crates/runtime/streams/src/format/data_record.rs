//! Formats a change event as the JSON record that a client receives.

use std::collections::BTreeSet;

use highwater_cdc::decode::{ChangeEvent, Image, Operation, key_columns};
use highwater_cdc::rules::{Aliases, typed_column_value};
use highwater_connector::{Column, TableDescription};
use jiff::Timestamp;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::json_writer::{ObjectWriter, write_json, write_quoted, write_text};
use super::redaction::Redaction;
use crate::resource::encoding::{Encoding, Model};
use crate::resource::metafields::Meta;
use crate::time;

/// Substrings that mark a database column type as having values of unbounded size, such as `lob` in
/// `CLOB`. The list covers all source databases.
const LARGE_TYPES: [&str; 7] = ["lob", "text", "bytea", "json", "xml", "long", "(max)"];

/// The name of the JSON member in which a DDL record describes its schema change in structured
/// form.
pub(super) const SCHEMA_CHANGE: &str = "schema_change";

/// The values that were truncated, withheld or masked while a record was formatted. The record
/// lists them for the client.
#[derive(Default)]
struct Omitted {
    /// The original size in bytes of each truncated value. Covers the `ddl` and `schema_change`
    /// members, and the columns of the before and after images.
    truncated: Map<String, Value>,
    withheld: BTreeSet<String>,
    masked: BTreeSet<String>,
}

/// The values omitted from a record, if any. The box keeps this type small for records that omit
/// nothing.
type Omissions = Option<Box<Omitted>>;

/// A record's position within its transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct TransactionInfo {
    /// The value of the `transInd` field, which tells the client whether this record begins,
    /// continues or ends its transaction.
    pub(crate) indicator: Option<&'static str>,
    /// The record's zero-based index in its transaction, counting only the records that the
    /// stream's filter rules let through.
    pub(crate) ordinal: Option<u64>,
    /// True if this is the first record that the client receives from a transaction, but the client
    /// missed the transaction's beginning.
    pub(crate) is_headless: bool,
    /// True if the server read ahead in the topic but did not find the end of this record's
    /// transaction.
    pub(crate) is_unfinished: bool,
}

/// The inputs needed to format one data record.
pub(crate) struct DataRecord<'a> {
    pub(crate) encoding: &'a Encoding,
    pub(crate) redaction: &'a Redaction,
    pub(crate) change: &'a ChangeEvent<'a>,
    /// The description of the record's table. Present only if [`Encoding::reads_tables`] returns
    /// true.
    pub(crate) table: Option<&'a TableDescription>,
    /// The alternative names of the record's table and columns, such as names before a rename.
    /// Present only if the stream has masks or filter rules.
    pub(crate) aliases: Option<&'a Aliases>,
    pub(crate) info: TransactionInfo,
    /// The size in bytes to which large column values and DDL text are truncated, so that the
    /// record fits `maxRecordSize`. `None` unless the record was too large.
    pub(crate) max_value_bytes: Option<u64>,
}

impl DataRecord<'_> {
    /// Appends the record's JSON to `out`.
    pub(crate) fn write(&self, out: &mut Vec<u8>, pos: &str) {
        let mut record = ObjectWriter::begin(out);
        let mut omissions = Omissions::default();
        self.write_meta(&mut record, pos);
        self.write_optional_meta(&mut record);
        self.write_operation_fields(&mut record, &mut omissions);
        self.write_images(&mut record, &mut omissions);
        let states = &self.change.states;
        record.optional(Some("unchanged"), Some(&states.unchanged).filter(|it| !it.is_empty()));
        record.optional(Some("unavailable"), Some(&states.unavailable).filter(|it| !it.is_empty()));
        if let Some(Omitted { truncated, withheld, masked }) = omissions.as_deref() {
            record.optional(Some("withheld"), Some(withheld).filter(|it| !it.is_empty()));
            record.optional(Some("masked"), Some(masked).filter(|it| !it.is_empty()));
            record.optional(Some("_truncated"), Some(truncated).filter(|it| !it.is_empty()));
        }
        // A static field named `code` or `key` must not replace the gap's own member.
        if self.change.operation != Operation::Gap {
            for (name, value) in &self.encoding.static_fields {
                record.value(name, value);
            }
        }
        record.end();
    }

    fn name(&self, meta: Meta) -> Option<&str> {
        self.encoding.meta_fields.name(meta)
    }

    fn write_meta(&self, record: &mut ObjectWriter<'_>, pos: &str) {
        let Self { encoding, change, info, .. } = self;
        let hw = &change.hw;
        let member = |meta| encoding.meta_fields.member(meta);
        let label = Some(label(encoding, change.operation));
        if change.operation == Operation::Gap {
            // Without its type a gap would look like a change.
            record.text(Some(encoding.meta_fields.name_or_default(Meta::OpType)), label);
        } else {
            record.encoded(member(Meta::OpType), label, write_text);
        }

        let time = change.commit_time_us().and_then(time::Iso::new);
        record.encoded(member(Meta::QualifiedTable), change.qualified_table(), write_text);
        record.encoded(member(Meta::OpTs), time, |out, time| time.write_quoted(out));
        record.encoded(member(Meta::Pos), Some(pos), write_quoted);
        record.encoded(member(Meta::Xid), hw.xid.as_deref(), write_text);
        record.encoded(member(Meta::Csn), Some(hw.position.as_str()), write_text);
        record.encoded(member(Meta::OpSeqno), Some(&hw.index), write_json);
        record.optional(Some("opOrdinal"), info.ordinal.as_ref());
        record.encoded(member(Meta::TransInd), info.indicator, write_quoted);
        record.optional(Some("headless"), info.is_headless.then_some(&true));
        record.optional(Some("unfinished"), info.is_unfinished.then_some(&true));
        record.encoded(member(Meta::RecordId), Some(change.id.as_str()), write_text);
    }

    /// Writes the metadata fields that are disabled by default.
    fn write_optional_meta(&self, record: &mut ObjectWriter<'_>) {
        if let (Some(name), Some(table)) = (self.name(Meta::PrimaryKeys), self.table) {
            let keys = table.columns.iter().filter(|column| column.key).map(|column| &column.name);
            record.value(name, &keys.collect::<Vec<_>>());
        }

        for (meta, part) in
            [Meta::Catalog, Meta::Schema, Meta::Table].into_iter().zip(self.change.name_parts())
        {
            record.optional(self.name(meta), part);
        }

        if let Some(name) = self.name(Meta::CurrentTs) {
            record.value(name, &time::now());
        }
        if let Some(name) = self.name(Meta::CurrentTsMicroSecs) {
            record.value(name, &Timestamp::now().as_microsecond());
        }
        record.optional(self.name(Meta::OpTsMicroSecs), self.change.commit_time_us().as_ref());
    }

    /// Writes the JSON fields that only some kinds of record have, such as `snapshot` for a
    /// snapshot row or the statement of a DDL record.
    fn write_operation_fields(&self, record: &mut ObjectWriter<'_>, omissions: &mut Omissions) {
        let envelope = &self.change.envelope;
        match self.change.operation {
            Operation::SnapshotRow => record.value("snapshot", &true),
            Operation::Insert if self.change.is_late => record.value("late", &true),
            Operation::SnapshotBegin | Operation::SnapshotEnd => {
                record.raw("point", envelope.point.map_or("null", RawValue::get));
            }
            Operation::Ddl => self.write_ddl(record, omissions),
            Operation::Gap => {
                record.value("code", envelope.code.as_deref().unwrap_or_default());
                record.value("what", envelope.what.as_deref().unwrap_or_default());
                // A key cannot be truncated, so it is left out of an oversized record.
                if let Some(key) = self.change.key
                    && self.max_value_bytes.is_none()
                {
                    self.write_key(record, "key", key, omissions);
                }
            }
            _ => {}
        }
        self.change.other_key.inspect(|key| self.write_key(record, "key_change", key, omissions));
    }

    fn write_key(
        &self,
        record: &mut ObjectWriter<'_>,
        name: &str,
        key: &[u8],
        omissions: &mut Omissions,
    ) {
        let columns = key_columns(key);
        let table = self.change.qualified_table();
        if !self.is_redacted() && (columns.is_none() || !self.encoding.typed_values) {
            return match columns {
                Some(columns) => record.raw(name, columns.get()),
                None => record.value(name, &String::from_utf8_lossy(key)),
            };
        }

        let mut object = ObjectWriter::begin(record.name(name));
        let columns = columns.and_then(Image::parse).into_iter().flat_map(|image| image.0);
        for (column, value) in
            columns.filter(|(column, _)| !self.redaction.withholds(table, column))
        {
            self.write_value(&mut object, &column, (&column, value), omissions);
        }
        object.end();
    }

    fn write_ddl(&self, record: &mut ObjectWriter<'_>, omissions: &mut Omissions) {
        let envelope = &self.change.envelope;
        let ddl = self.redaction.masks.statement(self.change);
        match self.truncate(ddl, self.encoding.max_ddl_text_size) {
            Some((beginning, size)) => {
                record.value("ddl", &beginning);
                omissions.get_or_insert_default().truncated.insert("ddl".to_owned(), json!(size));
            }
            None => record.raw("ddl", ddl),
        }

        record.optional(Some("ddl_inferred"), envelope.ddl_inferred.then_some(&true));
        // A stream from release 0.2.0 may have a static field of this name.
        let is_taken = self.encoding.static_fields.iter().any(|(name, _)| name == SCHEMA_CHANGE);
        let Some(json) = self.redaction.masks.schema_change(self.change).filter(|_| !is_taken)
        else {
            return;
        };

        if self.max_value_bytes.is_some_and(|max_value_bytes| json.len() as u64 > max_value_bytes) {
            omissions
                .get_or_insert_default()
                .truncated
                .insert(SCHEMA_CHANGE.to_owned(), json!(json.len()));
        } else {
            record.raw(SCHEMA_CHANGE, &json);
        }
    }

    fn write_images(&self, record: &mut ObjectWriter<'_>, omissions: &mut Omissions) {
        let Self { encoding, change, .. } = self;
        let after = change.envelope.after;
        let shows_before = encoding.model == Model::Op || after.is_none();
        let before = if shows_before { change.envelope.before } else { None };
        for (name, image) in
            [(&encoding.before_image_name, before), (&encoding.after_image_name, after)]
        {
            let Some(image) = image else { continue };
            // `None` means that the image needs no rewriting, or cannot be parsed. If an image must
            // be redacted but cannot be parsed, its content is left out.
            match self.must_rewrite_images().then(|| Image::parse(image)).flatten() {
                None if self.is_redacted() => record.raw(name, "{}"),
                None => record.raw(name, image.get()),
                Some(columns) if encoding.has_images() => {
                    let mut object = ObjectWriter::begin(record.name(name));
                    self.write_columns(&mut object, name, &columns, omissions);
                    object.end();
                }
                Some(columns) => self.write_columns(record, name, &columns, omissions),
            }
        }
    }

    /// Returns true if the record's before and after images must be rewritten column by column, for
    /// example to mask a value. Otherwise their JSON is copied unchanged.
    fn must_rewrite_images(&self) -> bool {
        let Self { encoding, change, .. } = self;
        !change.states.is_empty()
            || !encoding.has_images()
            || encoding.omit_null_column_values
            || encoding.treat_all_columns_as_strings
            || encoding.typed_values
            || encoding.max_lob_size.or(self.max_value_bytes).is_some()
            || self.is_redacted()
    }

    fn is_redacted(&self) -> bool {
        self.redaction.covers(self.change.qualified_table(), self.aliases)
    }

    fn write_columns(
        &self,
        out: &mut ObjectWriter<'_>,
        image: &str,
        columns: &Image<'_>,
        omissions: &mut Omissions,
    ) {
        let Self { encoding, change, .. } = self;
        let after = if change.states.is_empty() {
            None
        } else {
            change.envelope.after.and_then(Image::parse)
        };
        for (column, value) in &columns.0 {
            if self.redaction.withholds(change.qualified_table(), column) {
                omissions.get_or_insert_default().withheld.insert(column.to_string());
                continue;
            }

            // The after image contains a placeholder for a missing value. A real value in the
            // before image is kept.
            let is_placeholder = change.lacks(column)
                && after
                    .as_ref()
                    .and_then(|after| after.value(column))
                    .is_none_or(|it| it == *value);
            if is_placeholder || (encoding.omit_null_column_values && *value == "null") {
                continue;
            }

            let member = (!encoding.has_images()).then(|| encoding.member(image, column));
            let name = member.as_deref().unwrap_or(column);
            if let Some(size) = self.write_value(out, name, (column, value), omissions) {
                omissions.get_or_insert_default().truncated.entry(image).or_insert(Value::Null)
                    [&**column] = json!(size);
            }
        }
    }

    /// Writes a column value, masked or truncated as required. Returns the original size if it was
    /// truncated.
    fn write_value(
        &self,
        out: &mut ObjectWriter<'_>,
        name: &str,
        (column, value): (&str, &str),
        omissions: &mut Omissions,
    ) -> Option<usize> {
        let truncate =
            || self.truncate(value, self.encoding.max_lob_size).filter(|_| self.is_large(column));
        if let Some(mask) =
            self.redaction.masks.find(self.change.qualified_table(), self.aliases, column)
        {
            if !self.redaction.masks.removes(self.change.qualified_table(), self.aliases, column) {
                omissions.get_or_insert_default().masked.insert(column.to_owned());
                out.value(name, &mask.apply(value));
            }
        } else if let Some((beginning, size)) = truncate() {
            out.value(name, &beginning);
            return Some(size);
        } else if let Some(typed) = self.typed(column, value) {
            out.raw(name, &typed);
        } else if self.encoding.treat_all_columns_as_strings
            && !value.starts_with('"')
            && value != "null"
        {
            out.value(name, value);
        } else {
            out.raw(name, value);
        }
        None
    }

    /// Returns a column's value as typed JSON, if `typedValues` is set and the value converts.
    fn typed(&self, name: &str, json: &str) -> Option<String> {
        if !self.encoding.typed_values {
            return None;
        }
        let table = self.table.or_else(|| self.aliases?.description.as_deref())?;
        typed_column_value(table, table.columns.iter().find(|column| column.name == name)?, json)
    }

    /// Returns true if the column has a large type, such as `text`, so that its values may be
    /// truncated. Returns false for key columns.
    fn is_large(&self, name: &str) -> bool {
        let is_large = |column: &Column| {
            let source_type = column.source_type.to_lowercase();
            !column.key && LARGE_TYPES.iter().any(|part| source_type.contains(part))
        };
        self.table
            .and_then(|table| table.columns.iter().find(|it| it.name == name))
            .is_some_and(is_large)
    }

    /// Truncates a JSON string that exceeds the byte limit, at a character boundary. Returns the
    /// prefix and the original size, or None if nothing is truncated.
    fn truncate(&self, json: &str, limit: Option<u64>) -> Option<(String, usize)> {
        let limit = limit.into_iter().chain(self.max_value_bytes).min();
        let limit = usize::try_from(limit?).ok().filter(|limit| json.len() > *limit)?;
        let mut text: String = serde_json::from_str(json).ok()?;
        let size = text.len();
        text.truncate(text.floor_char_boundary(limit));
        (size > limit).then_some((text, size))
    }
}

pub(crate) fn label(encoding: &Encoding, operation: Operation) -> &str {
    let labels = &encoding.operation_strings;
    match operation {
        Operation::Insert | Operation::SnapshotRow => &labels.insert,
        Operation::Update => &labels.update,
        Operation::Delete | Operation::Tombstone => &labels.delete,
        Operation::Truncate => &labels.truncate,
        Operation::Ddl => &labels.ddl,
        Operation::SnapshotBegin => "SNAPSHOT_BEGIN",
        Operation::SnapshotEnd => "SNAPSHOT_END",
        Operation::Gap => "GAP",
    }
}
