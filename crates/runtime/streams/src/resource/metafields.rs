//! The metadata fields of records, and their names.

use highwater_cdc::rules::fields::Fields;
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Value, json};

/// A metadata field that a record can have, such as its operation type or commit time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Meta {
    OpType,
    QualifiedTable,
    OpTs,
    Pos,
    Xid,
    Csn,
    OpSeqno,
    TransInd,
    RecordId,
    PrimaryKeys,
    Catalog,
    Schema,
    Table,
    CurrentTs,
    CurrentTsMicroSecs,
    OpTsMicroSecs,
}

/// All metadata fields in the order of the `Meta` variants. Each entry gives the field's name in
/// the configuration, then its default name in records.
const ALL: [(Meta, &str, &str); 16] = [
    (Meta::OpType, "opType", "op_type"),
    (Meta::QualifiedTable, "qualifiedTable", "qual_table"),
    (Meta::OpTs, "opTs", "op_ts"),
    (Meta::Pos, "pos", "pos"),
    (Meta::Xid, "xid", "xid"),
    (Meta::Csn, "csn", "csn"),
    (Meta::OpSeqno, "opSeqno", "opSeqno"),
    (Meta::TransInd, "transInd", "transInd"),
    (Meta::RecordId, "recordId", "record_id"),
    (Meta::PrimaryKeys, "primaryKeys", "primary_keys"),
    (Meta::Catalog, "catalog", "catalog"),
    (Meta::Schema, "schema", "schema"),
    (Meta::Table, "table", "table"),
    (Meta::CurrentTs, "currentTs", "current_ts"),
    (Meta::CurrentTsMicroSecs, "currentTsMicroSecs", "current_ts_us"),
    (Meta::OpTsMicroSecs, "opTsMicroSecs", "op_ts_us"),
];

/// Names of metadata fields that the configuration parser knows, but that are not supported because
/// no source connector provides their values.
const UNSUPPORTED: [&str; 4] = ["tokens", "userTokens", "env", "sys"];

impl Meta {
    /// Returns true if records include this metadata field by default.
    ///
    /// The defaults include `csn`, `opSeqno` and `transInd`, which give a record's position in the
    /// source and in its transaction. They also include `record_id`, which clients use as an
    /// idempotency key (rule S1 in `internals/invariants.md`).
    fn is_default(self) -> bool {
        self <= Self::RecordId
    }
}

/// The names of the enabled metadata fields.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MetaFields {
    names: [Option<MetaFieldName>; ALL.len()],
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct MetaFieldName {
    text: String,
    /// The field's name, encoded as a JSON string and followed by a colon.
    member: String,
}

impl MetaFieldName {
    fn new(text: &str) -> Self {
        Self { text: text.to_owned(), member: format!("{}:", Value::from(text)) }
    }
}

impl Default for MetaFields {
    fn default() -> Self {
        Self {
            names: ALL.map(|(meta, _, name)| meta.is_default().then(|| MetaFieldName::new(name))),
        }
    }
}

impl MetaFields {
    /// Returns the field's name in records, or `None` if it is disabled.
    pub(crate) fn name(&self, meta: Meta) -> Option<&str> {
        Some(&self.names.get(meta as usize)?.as_ref()?.text)
    }

    /// Returns [`Self::name`] encoded as a JSON string and followed by a colon.
    #[inline]
    pub(crate) fn member(&self, meta: Meta) -> Option<&str> {
        Some(&self.names.get(meta as usize)?.as_ref()?.member)
    }

    /// Returns the field's configured name, or its default name if the field is disabled. Used for
    /// records such as heartbeats, which include even disabled fields.
    pub(crate) fn name_or_default(&self, meta: Meta) -> &str {
        let default = ALL.iter().find(|(kind, _, _)| *kind == meta).map_or("", |entry| entry.2);
        self.name(meta).unwrap_or(default)
    }

    /// Returns the names of all enabled fields.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().flatten().map(|name| name.text.as_str())
    }

    /// Parses the `metaFields` attribute. Each entry is a boolean, a new name, or
    /// `{"name": new name}`.
    pub(crate) fn parse(fields: &mut Fields<'_>) -> Self {
        let mut parsed = Self::default();
        for ((_, attribute, default), name) in ALL.iter().zip(parsed.names.iter_mut()) {
            match fields.get(attribute).map(|value| parse_entry(value, default)) {
                None => {}
                Some(Ok(chosen)) => *name = chosen.as_deref().map(MetaFieldName::new),
                Some(Err(message)) => fields.wrong(attribute, message),
            }
        }

        for attribute in UNSUPPORTED {
            fields.later(
                attribute,
                &json!(false),
                "no source provides tokens, and the server does not expose its environment",
            );
        }
        parsed
    }
}

/// Parses one entry of the `metaFields` attribute. Returns the field's name in records, or `None`
/// if the entry disables the field.
fn parse_entry(value: &Value, default: &str) -> Result<Option<String>, &'static str> {
    let name = match value {
        Value::Bool(on) => return Ok(on.then(|| default.to_owned())),
        Value::Object(form) if form.len() == 1 => form.get("name").and_then(Value::as_str),
        other => other.as_str(),
    };
    name.filter(|name| (1..=64).contains(&name.chars().count()))
        .map(|name| Some(name.to_owned()))
        .ok_or("must be true, false, or a name of 1 to 64 characters")
}

impl Serialize for MetaFields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for ((meta, attribute, default), name) in ALL.iter().zip(&self.names) {
            match name.as_ref().map(|name| &name.text) {
                None if !meta.is_default() => {}
                None => map.serialize_entry(attribute, &false)?,
                Some(name) if name == default => map.serialize_entry(attribute, &true)?,
                Some(name) => map.serialize_entry(attribute, name)?,
            }
        }
        map.end()
    }
}
