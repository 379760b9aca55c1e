//! Remembers the present and the former `where` condition of each table. No I/O.
//!
//! A receiver of single rows cannot empty a table. After a change of `where`, the next snapshot must
//! therefore send a delete for each row that no longer matches. A delete shows the row's key, so it is
//! sent only for a row that passed the former condition, which the receiver was allowed to see.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::rules::Lineage;
use highwater_cdc::rules::shape::{
    DestinationShape, ShapeSpec, TableShape, TableShapeSpec, TrailShaper,
};
use highwater_connector::LogRecord;
use serde::{Deserialize, Serialize};

/// The most tables that are stored. Any further one gets a warning instead of deletes.
const MAX_TABLES: usize = 1_000;

/// The conditions of one table. Its JSON is a stored format.
#[derive(Serialize, Deserialize)]
struct SentTable {
    /// The name of this field tells these entries from the other stored ones.
    sent_table: String,
    /// The [`TableShape::fingerprint`] of the rules that include `condition`.
    fingerprint: String,
    condition: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    former: Option<FormerCondition>,
}

#[derive(Serialize, Deserialize)]
struct FormerCondition {
    condition: String,
    /// The offset at which the first snapshot under the new rules has ended. Later snapshots need no deletes.
    end: Option<i64>,
    /// The compiled `condition`, from its first use on.
    #[serde(skip)]
    shaper: Option<TrailShaper>,
}

/// The present and the former condition of each table.
#[derive(Default)]
pub(in crate::encode) struct SentConditions(BTreeMap<String, SentTable>);

impl SentConditions {
    /// Restores the conditions from a sink's stored JSON entries, and ignores other kinds of entry.
    pub(in crate::encode) fn recall(stored: &BTreeSet<String>) -> Self {
        let tables = stored.iter().filter_map(|json| serde_json::from_str::<SentTable>(json).ok());
        Self(tables.map(|table| (table.sent_table.clone(), table)).collect())
    }

    pub(in crate::encode) fn stored(&self) -> impl Iterator<Item = String> {
        self.0.values().filter_map(|table| serde_json::to_string(table).ok())
    }

    /// Notes the rules under which a row is sent. If they are new, the table's condition becomes the
    /// former one. Returns true if the stored form has changed.
    pub(in crate::encode) fn note_row(&mut self, table: &str, shape: Option<&TableShape>) -> bool {
        let fingerprint = shape.map_or("", TableShape::fingerprint);
        match self.0.get(table) {
            Some(known) if known.fingerprint == fingerprint => return false,
            None if self.0.len() >= MAX_TABLES => return false,
            _ => {}
        }

        let former = self.0.remove(table).map(|known| FormerCondition {
            condition: known.condition,
            end: None,
            shaper: None,
        });
        let condition = shape.and_then(TableShape::written_condition);
        let sent = SentTable {
            sent_table: table.to_owned(),
            fingerprint: fingerprint.to_owned(),
            condition: condition.unwrap_or_else(|| "true".to_owned()),
            former,
        };
        self.0.insert(table.to_owned(), sent);
        true
    }

    /// Notes the end mark of a snapshot. Returns true if the stored form has changed.
    pub(in crate::encode) fn note_end(&mut self, mark: &LogRecord, table: &str) -> bool {
        match self.former_mut(table) {
            Some(former) if former.end.is_none() => {
                former.end = Some(mark.offset);
                true
            }
            _ => false,
        }
    }

    /// Returns true if a snapshot's row passes the condition that its table had before the last change of the rules.
    pub(in crate::encode) fn passed_before(
        &mut self,
        lineage: &Lineage,
        row: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> bool {
        let Some(table) = change.qualified_table() else { return false };
        let Some(former) = self.former_mut(table) else { return false };
        if former.end.is_some_and(|end| end < row.offset) {
            return false;
        }

        if former.shaper.is_none() {
            former.shaper = shaper_of(table, &former.condition);
        }
        let Some(shaper) = &former.shaper else { return false };
        shaper.apply(lineage, row, change).is_ok_and(|result| result.record.is_some())
    }

    fn former_mut(&mut self, table: &str) -> Option<&mut FormerCondition> {
        self.0.get_mut(table)?.former.as_mut()
    }
}

/// Returns a shaper that applies only this condition.
fn shaper_of(table: &str, condition: &str) -> Option<TrailShaper> {
    let rules =
        TableShapeSpec { condition: Some(condition.to_owned()), ..TableShapeSpec::default() };
    let spec = ShapeSpec(BTreeMap::from([(table.to_owned(), rules)]));
    DestinationShape::new(spec, None).ok().map(TrailShaper::new)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_connector::{Column, TableDescription};
    use serde_json::json;

    use super::*;
    use crate::encode::decode;
    use crate::encode::tests::change_record;

    const TABLE: &str = "s.t";

    fn description() -> TableDescription {
        let columns = ["id", "tenant"].map(|name| Column {
            name: name.to_owned(),
            source_type: "integer".to_owned(),
            json_type: "number".to_owned(),
            type_id: "23:-1".to_owned(),
            key: name == "id",
            ..Column::default()
        });
        TableDescription {
            table: TABLE.to_owned(),
            version: 1,
            columns: columns.to_vec(),
            ..TableDescription::default()
        }
    }

    fn lineage() -> Lineage {
        let mut lineage = Lineage::default();
        lineage.add(Arc::new(description()));
        lineage
    }

    /// Notes a row under each of the conditions, with a restart after each.
    fn sent_under(conditions: &[&str]) -> SentConditions {
        let mut sent = SentConditions::default();
        for condition in conditions {
            let shaper = shaper_of(TABLE, condition).unwrap();
            let shape = shaper.shape().bind(&lineage(), &description(), &[]).unwrap();
            sent.note_row(TABLE, shape.as_ref());
            sent = SentConditions::recall(&sent.stored().collect());
        }
        sent
    }

    fn passed(sent: &mut SentConditions, tenant: u8, offset: i64) -> bool {
        // The shaper needs the members in the order in which sources write them.
        let value = format!(
            r#"{{"before":null,"after":{{"id":1,"tenant":{tenant}}},"source":{{"schema":"s","table":"t"}},"transaction":null,"op":"r","ts_ms":0}}"#
        );
        let row =
            LogRecord { offset, value: Some(value.into()), ..change_record(json!({"op": "r"})) };
        sent.passed_before(&lineage(), &row, &decode(&row).unwrap())
    }

    #[test]
    fn only_a_row_that_passed_the_former_condition_may_be_at_the_receiver() {
        for (conditions, expected) in [
            (vec!["tenant = 1"], [false, false]),
            (vec!["tenant = 1", "tenant = 1"], [false, false]),
            (vec!["tenant < 3", "tenant = 1"], [true, false]),
            (vec!["true", "tenant = 1"], [true, true]),
            (vec!["true", "tenant < 3", "tenant = 1"], [true, false]),
        ] {
            let mut sent = sent_under(&conditions);
            let results = [2, 3].map(|tenant| passed(&mut sent, tenant, 5));
            assert_eq!(results, expected, "{conditions:?}");
        }
    }

    #[test]
    fn the_former_condition_ends_with_the_next_snapshot() {
        let mut sent = sent_under(&["true", "tenant = 1"]);
        let mark = LogRecord { offset: 20, ..change_record(json!({"op": "snapshot_end"})) };
        assert!(sent.note_end(&mark, TABLE));
        assert!(!sent.note_end(&LogRecord { offset: 40, ..mark }, TABLE));

        assert_eq!([15, 30].map(|offset| passed(&mut sent, 2, offset)), [true, false]);
    }
}
