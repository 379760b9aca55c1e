//! Builds the gap record that informs a webhook's receiver or a stream's client that the rules have stopped a table.

use highwater_connector::{HW_HEADER, LogRecord, TableKey};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{STOPPED, ShapeError, ShapeRule, TrailShaper, without_statements};
use crate::decode::ChangeEvent;
use crate::rules::Lineage;

#[derive(Deserialize)]
struct SourceMember<'a> {
    #[serde(borrow)]
    source: &'a RawValue,
}

#[derive(Serialize)]
struct GapEnvelope<'a> {
    before: (),
    after: (),
    source: &'a RawValue,
    op: &'static str,
    code: &'static str,
    what: &'a str,
}

impl TrailShaper {
    /// Returns the gap record that replaces a record to which the rules cannot be applied. It has the
    /// destination's name of the table, and neither a key nor a row.
    ///
    /// Returns `None` if the record's rows have no description, which may still arrive.
    pub fn gap(
        &self,
        lineage: &Lineage,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        error: &ShapeError,
    ) -> Option<LogRecord> {
        if let Some((table, version)) = event.table_key() {
            lineage.description(&TableKey { table: table.to_owned(), version })?;
        }

        let SourceMember { source } = serde_json::from_slice(record.value.as_deref()?).ok()?;
        let what = error.what.as_str();
        let envelope =
            GapEnvelope { before: (), after: (), source, op: "gap", code: STOPPED, what };
        let gap = LogRecord {
            from: record.from.clone(),
            key: None,
            value: Some(serde_json::to_vec(&envelope).ok()?.into()),
            headers: record.headers.iter().filter(|(name, _)| name == HW_HEADER).cloned().collect(),
            ..*record
        };
        let gap = without_statements(&gap).unwrap_or(gap);

        // Without a version, only the rules about the table's name are bound.
        let mut unversioned =
            ChangeEvent::decode(gap.offset, None, gap.value.as_deref(), &gap.headers).ok()?;
        unversioned.hw.table_version = None;
        match self.table(lineage, &unversioned).ok().flatten() {
            Some(table) => Some(table.with_target_name(gap)),
            None => Some(gap),
        }
    }

    /// Returns the error of the table's condition before a schema change, if it had one. A tested name
    /// that returns belongs to another column, so the condition then selects other rows.
    pub fn error_before(&self, lineage: &Lineage, event: &ChangeEvent<'_>) -> Option<ShapeError> {
        let after = event.schema_change().ok()??.description();
        if after.identity.id.is_none() || after.identity.is_dropped {
            return None;
        }

        // The schema change can precede its description.
        let revision = lineage.description(&after.key()).map(|it| it.identity.revision);
        let before = lineage
            .all()
            .into_iter()
            .map(|table| table.description)
            .filter(|table| table.identity.id == after.identity.id)
            .filter(|table| revision.is_none_or(|own| table.identity.revision < own))
            .max_by_key(|table| table.identity.revision)?;

        self.shape().bind(lineage, &before, &[]).err().filter(|it| it.rule == ShapeRule::Where)
    }
}
