//! Finds the source table of a tombstone, which has no envelope. Several tables can share its topic.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_cdc::decode::{SOURCE_HEADER, TABLE_HEADER, hw_header};
use highwater_connector::remedy::Action;
use highwater_connector::{Generation, Hw, LogRecord, SinkRecord, advice};

use super::decoder::header;
use super::shape::table_name;
use crate::error::{Result, SinkError, bad_record, unreadable};
use crate::shared::settings::Settings;
use crate::shared::settings::naming::EnvelopeNames;

/// The parts that a delete and its tombstone have in common.
#[derive(PartialEq, Eq)]
struct DeleteId {
    key: Option<Vec<u8>>,
    /// The source's position and event index.
    event: Option<(String, u64)>,
}

impl DeleteId {
    fn of(record: &LogRecord, hw: Option<&Hw>) -> Self {
        let key = record.key.as_deref().map(<[u8]>::to_vec);
        Self { key, event: hw.map(|hw| (hw.position.clone(), hw.index)) }
    }
}

/// The facts of one table's latest records in a topic.
#[derive(Default)]
struct LatestRecords {
    generation: Option<Generation>,
    /// The table's latest record in each partition, if it is a delete.
    deleted: HashMap<i32, DeleteId>,
}

/// The source tables that the task has seen in each topic.
#[derive(Default)]
pub(super) struct TopicTables(HashMap<Arc<str>, HashMap<EnvelopeNames, LatestRecords>>);

impl TopicTables {
    /// Notes a record that is not a tombstone.
    pub(super) fn note(
        &mut self,
        record: &LogRecord,
        hw: Option<&Hw>,
        source: &EnvelopeNames,
        is_delete: bool,
    ) {
        let tables = self.0.entry(Arc::clone(&record.from.topic)).or_default();
        let latest = match tables.get_mut(source) {
            Some(latest) => latest,
            None => tables.entry(source.clone()).or_default(),
        };
        latest.generation = hw.map(|hw| hw.generation);
        if is_delete {
            latest.deleted.insert(record.from.partition, DeleteId::of(record, hw));
        } else {
            latest.deleted.remove(&record.from.partition);
        }
    }

    /// Returns the table from which a tombstone deletes, or `None` if it changes nothing.
    ///
    /// # Errors
    /// If the tombstone could belong to several target tables.
    pub(super) fn of_tombstone(
        &self,
        settings: &Settings,
        record: &SinkRecord,
    ) -> Result<Option<EnvelopeNames>> {
        if !settings.deletes {
            return Ok(None);
        }

        let original = &record.original;
        let seen = || self.0.get(&original.from.topic).into_iter().flatten();
        let named = header(original, TABLE_HEADER).map(String::from_utf8_lossy);
        let hw = hw_header(&original.headers);
        let id = DeleteId::of(original, hw.as_ref());
        let generation = hw.map(|hw| hw.generation);
        // The tables seen in this tombstone's generation. An unknown generation matches any.
        let of_generation = || {
            seen().filter(|(_, it)| generation.zip(it.generation).is_none_or(|(own, it)| own == it))
        };

        // A tombstone that follows its own delete has no effect. Each table's last delete is searched, because
        // another connector's records can lie between the two.
        let mut deletes =
            of_generation().filter_map(|(_, it)| it.deleted.get(&original.from.partition));
        if named.is_none() && deletes.any(|delete| *delete == id) {
            return Ok(None);
        }

        // If the sink's transforms remove the envelopes, the topic names the target table. The worker
        // then removes the header from the converted record.
        let has_envelopes = record.headers.iter().any(|it| &*it.name == SOURCE_HEADER)
            || seen().any(|(source, _)| source.table.is_some())
            || table_name(settings, &record.topic, &EnvelopeNames::default()).is_err();
        if let Some(json) = header(original, SOURCE_HEADER)
            && has_envelopes
        {
            let invalid = |_| unreadable(format!("the header {SOURCE_HEADER} is not readable"));
            return serde_json::from_slice(json).map(Some).map_err(invalid);
        }

        // Otherwise all tables of the topic must lead to the same target table.
        let mut candidates = Vec::new();
        for (source, _) in of_generation() {
            candidates.push(match &named {
                Some(table) if source.table.is_some() => source.with_table(table),
                _ => source.clone(),
            });
        }

        let target = |source| Some(table_name(settings, &record.topic, source).ok()?.to_string());
        let targets: BTreeSet<_> = candidates.iter().filter_map(target).collect();
        if targets.len() > 1 {
            return Err(ambiguous_tombstone_error(targets));
        }
        Ok(Some(candidates.into_iter().min_by_key(EnvelopeNames::identity).unwrap_or_default()))
    }
}

fn ambiguous_tombstone_error(targets: BTreeSet<String>) -> SinkError {
    let examples = Vec::from_iter(targets.into_iter().take(2)).join(" and ");
    let what =
        format!("it is a tombstone that fits several tables of its topic, such as {examples}");
    bad_record(what).with_remedy(advice!(
        "delete the row in the target yourself, and skip the record: {}",
        Action::set("errors.tolerance", "all")
    ))
}

#[cfg(test)]
mod tests {
    use highwater_connector::TopicPartition;

    use super::*;
    use crate::shared::record::tests::settings;

    const BY_DATABASE: &str = "${source.db}_${source.table}";

    fn record(headers: &[(&str, &'static str)]) -> LogRecord {
        LogRecord {
            from: TopicPartition::new("all", 0),
            offset: 0,
            timestamp: 0,
            key: Some("1".into()),
            value: None,
            headers: headers.iter().map(|it| (it.0.to_owned(), it.1.into())).collect(),
        }
    }

    /// Returns a tombstone's database. `earlier` has each record's database, and whether it deletes.
    fn database(
        format: &str,
        earlier: &[(&str, bool)],
        headers: &[(&str, &'static str)],
    ) -> Result<Option<String>> {
        let mut tables = TopicTables::default();
        for (db, is_delete) in earlier {
            let names = serde_json::json!({ "db": db, "schema": "s", "table": "t" });
            tables.note(&record(&[]), None, &serde_json::from_value(names).unwrap(), *is_delete);
        }
        let settings = settings(&[("collection.name.format", format)]);
        let source = tables.of_tombstone(&settings, &SinkRecord::raw(record(headers)))?;
        Ok(source.map(|source| source.db.unwrap()))
    }

    #[test]
    fn the_header_outranks_earlier_records() {
        let headers = [(SOURCE_HEADER, r#"{"db":"b","schema":"s","table":"t"}"#)];
        for earlier in [&[][..], &[("a", false)]] {
            assert_eq!(database(BY_DATABASE, earlier, &headers).unwrap().unwrap(), "b");
        }
    }

    #[test]
    fn a_tombstone_that_is_apart_from_its_delete_changes_nothing() {
        assert_eq!(database(BY_DATABASE, &[("a", true), ("b", false)], &[]).unwrap(), None);
        assert!(database(BY_DATABASE, &[("a", true), ("a", false)], &[]).unwrap().is_some());
    }

    #[test]
    fn a_target_table_is_never_guessed() {
        let earlier = [("a", false), ("b", false)];
        for headers in [&[][..], &[(TABLE_HEADER, "s.t")]] {
            assert!(database(BY_DATABASE, &earlier, headers).is_err());
            assert!(database("merged", &earlier, headers).unwrap().is_some());
        }
    }
}
