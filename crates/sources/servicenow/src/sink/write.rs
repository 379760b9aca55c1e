//! Converts a record into a write: its target table, operation, row ID and request body. This
//! module does no I/O.

use highwater_connector::{LogRecord, SinkRecord, Value};
use serde::Deserialize;
use sha2::{Digest, Sha256};

use super::body::{self, Body, Fields};
use super::settings::{Creates, Operations, Precedence, Routing, Settings};
use super::{keys, reporter};

pub(super) const ID_HEADER: &str = "snow.sys_id";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Operation {
    Create,
    Patch,
    Put,
    Delete,
}

impl Operation {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Patch => "PATCH",
            Self::Put => "PUT",
            Self::Delete => "DELETE",
        }
    }
}

/// The operation that a header or the configuration asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum StatedOperation {
    Exactly(Operation),
    Upsert,
    Nothing,
}

#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) table: String,
    pub(super) operation: Operation,
    /// The row ID that the record specifies. Every operation except a create has one.
    pub(super) id: Option<String>,
    pub(super) body: Body,
    /// True if the record's value had any fields before unwanted fields were removed.
    pub(super) had_fields: bool,
}

impl Write {
    pub(super) fn of(record: &SinkRecord, settings: &Settings) -> Result<Self, String> {
        let fields = body::fields(&record.value);
        let (id, operation) = target(record, fields.as_ref(), settings)?;
        if operation != Operation::Create && id.is_none() {
            return Err(format!(
                "a {} requires a sys_id, but the record has none",
                operation.name()
            ));
        }

        let had_fields = fields.as_ref().is_some_and(|fields| !fields.is_empty());
        let body = match (operation, fields) {
            (Operation::Delete, _) => Body::new(),
            (_, Some(fields)) => settings.mapping.body(&fields)?,
            (_, None) => {
                return Err("the record value is not a struct, map or JSON object".to_owned());
            }
        };
        Ok(Self { table: table(record, &settings.routing)?, operation, id, body, had_fields })
    }

    /// Returns true for a create that would add a second row if it were repeated.
    pub(super) fn is_blind_create(&self, creates: &Creates) -> bool {
        self.operation == Operation::Create && matches!(creates, Creates::Once | Creates::Repeated)
    }

    /// Returns the value that identifies the target row, if any. This is the row ID or the record's
    /// value for the column `snow.sink.correlation.field`.
    pub(super) fn row(&self, creates: &Creates) -> Option<&String> {
        match (self.operation, creates) {
            (Operation::Create, Creates::Correlated(column)) => self.body.get(column),
            _ => self.id.as_ref(),
        }
    }
}

/// Derives the `sys_id` of a new row from the record's topic, partition, offset and timestamp.
///
/// The timestamp is included because a recreated topic reuses offsets. Without it, a new record
/// could get the ID of an existing row, and its row would never be created.
pub(super) fn derived_id(
    table: &str,
    LogRecord { from, offset, timestamp, .. }: &LogRecord,
) -> String {
    let hash =
        Sha256::digest(format!("{table} {} {} {offset} {timestamp}", from.topic, from.partition));
    base16ct::lower::encode_string(&hash[..16])
}

/// Returns the value of a record header as trimmed text. If the converted value is not text, the
/// raw bytes are used, because the header converter turns text such as `123` into a number.
fn header<'a>(record: &'a SinkRecord, name: &str) -> Option<&'a str> {
    let converted = record.headers.iter().rfind(|header| &*header.name == name)?;
    let raw = || str::from_utf8(&record.original.headers.iter().rfind(|it| it.0 == name)?.1).ok();
    body::text(&converted.value.value).or_else(raw).map(str::trim)
}

fn table(record: &SinkRecord, routing: &Routing) -> Result<String, String> {
    match routing {
        Routing::Fixed(table) => Ok(table.clone()),
        Routing::ByTopic(tables) => {
            let unmapped = || format!("snow.sink.topic.{}.table is not set", record.topic);
            tables.get(&*record.topic).cloned().ok_or_else(unmapped)
        }
        Routing::ByHeader { header: name, allowed } => {
            let table = allowed.iter().find(|table| header(record, name) == Some(table));
            table.cloned().ok_or_else(|| {
                format!("header {name} does not name a table in snow.sink.table.allowlist")
            })
        }
    }
}

/// Returns the ID of the record's row and the operation to apply. Fails instead of inferring a
/// create or delete from an ambiguous record.
fn target(
    record: &SinkRecord,
    value: Option<&Fields>,
    settings: &Settings,
) -> Result<(Option<String>, Operation), String> {
    check_header_names(record, &settings.operations.header)?;
    let stated = stated_operation(record, settings)?;
    let is_null = record.value.value.is_null();
    if settings.uses_import_sets {
        return match stated == StatedOperation::Exactly(Operation::Delete) || is_null {
            true => Err("the Import Set API cannot delete rows".to_owned()),
            false => Ok((None, Operation::Create)),
        };
    }

    let id = id(record, value, settings)?;
    let operation = match (stated, &id) {
        (StatedOperation::Exactly(operation), _) => operation,
        (StatedOperation::Nothing, _) if is_null => {
            check_tombstone(&record.original).map(|()| Operation::Delete)?
        }
        (_, Some(_)) => settings.update,
        (_, None) => check_no_id(record, value, settings).map(|()| Operation::Create)?,
    };
    Ok((id, operation))
}

/// Rejects a record with a header name that looks like a misspelling of the row ID header or the
/// operation header. Ignoring that header could turn an update into a create or a delete.
fn check_header_names(record: &SinkRecord, operation: &str) -> Result<(), String> {
    let folded = |name: &str| name.replace(['_', '-', '.'], "").to_lowercase();
    for wanted in [ID_HEADER, operation] {
        let mut names = record.headers.iter().map(|it| &*it.name);
        let similar = names.find(|name| *name != wanted && folded(name) == folded(wanted));
        if let Some(name) = similar.filter(|_| !wanted.is_empty() && !has_header(record, wanted)) {
            return Err(format!("header {name:.80} seems to be a misspelling of {wanted}"));
        }
    }
    Ok(())
}

/// Returns true if the record has the header `name`. A header with a null value counts as absent,
/// for compatibility with OSO's ServiceNow connector.
fn has_header(record: &SinkRecord, name: &str) -> bool {
    let last = record.headers.iter().rfind(|it| !name.is_empty() && &*it.name == name);
    last.is_some_and(|it| {
        !it.value.value.is_null() || header(record, name).is_some_and(|text| !text.is_empty())
    })
}

fn stated_operation(record: &SinkRecord, settings: &Settings) -> Result<StatedOperation, String> {
    let Operations { header: name, is_header_required, obeys_reports, fixed } =
        &settings.operations;
    // On a report from another sink, the header describes a past write and is normally not obeyed.
    let is_command = has_header(record, name)
        && (*obeys_reports || !has_header(record, reporter::OFFSET_HEADER));
    if !is_command && !is_header_required {
        return Ok(fixed.map_or(StatedOperation::Nothing, StatedOperation::Exactly));
    }

    Ok(StatedOperation::Exactly(match header(record, name).map(str::to_uppercase).as_deref() {
        None => return Err(format!("header {name} is missing or is not text")),
        Some("CREATE" | "POST") => Operation::Create,
        Some("PATCH") => Operation::Patch,
        Some("PUT") => Operation::Put,
        Some("UPDATE") => settings.update,
        Some("UPSERT") => return Ok(StatedOperation::Upsert),
        Some("DELETE") => Operation::Delete,
        Some(other) => {
            return Err(format!(
                "header {name} has the value {other:.40}, which is not a valid operation"
            ));
        }
    }))
}

/// Checks that a record whose value was converted to null is a real tombstone, which may delete a
/// row. The JSON converter also returns null for an empty value and for the text `null`.
fn check_tombstone(record: &LogRecord) -> Result<(), String> {
    match record.value.as_deref().map(<[u8]>::trim_ascii) {
        Some(b"" | b"null") => Err("the record value is empty or the text null; only a tombstone \
                                    or the operation header deletes a row"
            .to_owned()),
        _ => Ok(()),
    }
}

/// Rejects a record that appears to contain a row ID in an unsupported field or form. Such a record
/// would otherwise create a new row instead of updating the existing one.
fn check_no_id(
    record: &SinkRecord,
    value: Option<&Fields>,
    settings: &Settings,
) -> Result<(), String> {
    // The lookup finds the row, whatever the key is.
    if matches!(settings.creates, Creates::Correlated(_)) {
        return Ok(());
    }

    let key = body::fields(&record.key);
    let folded = |name: &str| name.replace('_', "").to_lowercase();
    let places = [
        (key.as_ref(), &settings.id_key_field, keys::ID_KEY_FIELD),
        (value, &settings.id_value_field, keys::ID_VALUE_FIELD),
    ];
    for (fields, wanted, setting) in places {
        for (name, cell) in fields.into_iter().flatten() {
            let column = settings.mapping.column(name);
            let is_like_id =
                folded(column) == folded(wanted) && !settings.mapping.is_allowlisted(column);
            if is_like_id && cell.as_str().is_some_and(|id| !id.trim().is_empty()) {
                return Err(format!(
                    "field {name:.80} seems to hold a row ID, but {setting} is {wanted}"
                ));
            }
        }
    }

    let is_invalid = match &record.key.value {
        _ if key.is_some_and(|key| key.contains_key(&settings.id_key_field)) => false,
        Value::String(text) => !text.trim().is_empty(),
        Value::Bytes(bytes) => !bytes.trim_ascii().is_empty(),
        // A structured key is another system's own, unless an ID is somewhere in it.
        _ => {
            let bytes = record.original.key.as_deref().unwrap_or_default();
            bytes.split(|it| !it.is_ascii_hexdigit()).any(|digits| digits.len() == 32)
        }
    };
    if is_invalid && settings.rejects_invalid_keys {
        return Err("the record key is not a sys_id of 32 hexadecimal digits; to create rows for \
                    such keys, set snow.sink.invalid.key.behavior=create"
            .to_owned());
    }
    Ok(())
}

/// Returns the row ID from the record's key, value or header. Conflicts follow `snow.sink.sys.id.precedence`.
fn id(
    record: &SinkRecord,
    value: Option<&Fields>,
    settings: &Settings,
) -> Result<Option<String>, String> {
    if has_header(record, ID_HEADER) && header(record, ID_HEADER).is_none() {
        return Err(format!("header {ID_HEADER} is not text"));
    }

    let key = body::fields(&record.key);
    let whole_key = body::text(&record.key.value).filter(|key| is_guid(key.trim()));
    let key_id = field(key.as_ref(), &settings.id_key_field)?.or(whole_key);
    let candidates = [key_id, field(value, &settings.id_value_field)?, header(record, ID_HEADER)]
        .map(|id| id.map(str::trim).filter(|id| !id.is_empty()));
    // If the preferred place has no ID, the others must agree.
    if let (Precedence::Key, [Some(id), ..]) | (Precedence::Value, [_, Some(id), _]) =
        (settings.precedence, candidates)
    {
        return normalize_id(id).map(Some);
    }

    let mut ids = candidates.into_iter().flatten().map(normalize_id);
    let Some(first) = ids.next().transpose()? else { return Ok(None) };
    if ids.any(|other| other.as_ref() != Ok(&first)) {
        return Err(
            "the record has conflicting sys_id values; see snow.sink.sys.id.precedence".to_owned()
        );
    }
    Ok(Some(first))
}

/// Returns the string value of the field `name`, which holds a row ID. A value of another type is
/// an error, because ignoring the ID would turn an update into a create.
fn field<'a>(fields: Option<&'a Fields>, name: &str) -> Result<Option<&'a str>, String> {
    let found = fields.and_then(|fields| fields.get(name)).filter(|value| !value.is_null());
    found
        .map(|value| value.as_str().ok_or_else(|| format!("field {name} is not a string")))
        .transpose()
}

pub(super) fn is_guid(id: &str) -> bool {
    id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Validates and normalizes a `sys_id`. Besides GUIDs, instances have IDs such as `global` and
/// `glide.maint`.
fn normalize_id(id: &str) -> Result<String, String> {
    let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    if !is_plain || id.len() > 32 || id.starts_with('.') {
        return Err(format!("\"{id:.40}\" is not a valid sys_id"));
    }
    Ok(if is_guid(id) { id.to_lowercase() } else { id.to_owned() })
}
