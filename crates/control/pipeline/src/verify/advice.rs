//! Chooses the advice for tables that differ. No I/O.

use highwater_connector::remedy::{Action, Advice, DISCARDS};
use highwater_connector::{SnapshotGap, advice};
use highwater_pipeline_traits::connector::{Connector, Pipeline, is_merging};
use highwater_pipeline_traits::selection::{qualified, selected};
use highwater_pipeline_traits::text::shell_word;
use highwater_verify::{DifferenceKind, Listed, TableReport};

use super::stops::{TableStops, stop_of};

pub(crate) const SKIPS_ROWS: &str = "the settings skip existing rows";

/// Advice on repairing tables that differ.
pub(crate) struct RepairAdvice {
    pub(crate) text: Advice,
    /// Whether the text recommends a snapshot. The console then offers a button for it.
    pub(crate) has_snapshot: bool,
}

/// Returns advice for the user on repairing the tables that differ between source and target.
/// Recommends a snapshot only for tables that a snapshot can repair.
pub(crate) fn advice(
    pipeline: &Pipeline,
    tables: &[Listed],
    stops: &TableStops,
    different: &[&TableReport],
) -> RepairAdvice {
    let captured = selected(&pipeline.source.config, tables).unwrap_or_else(|_| tables.to_vec());
    let mut sentences = Vec::<Advice>::new();
    let mut repairable = Vec::new();
    for report in different {
        let name = &report.source;
        let is_captured =
            captured.iter().any(|table| table.name == *name || table.ancestors.contains(name));
        match obstacle(pipeline, stops, report, is_captured) {
            Some(sentence) => sentences.push(sentence),
            None => repairable.push(qualified(name)),
        }
    }

    sentences.dedup();
    // The operator consents to the removal of rows by running the snapshot.
    if !repairable.is_empty() && may_hide_rows(pipeline) {
        sentences.push(
            "a row that an access rule hides from the source's user is also extra, and a snapshot \
             removes it from every copy"
                .into(),
        );
    }

    let has_snapshot = !repairable.is_empty();
    if has_snapshot {
        sentences.push(advice!( "check with <command>highwater status</command> that the pipeline runs without lag; to copy the rows \
                 again, {DISCARDS}, run {}", Action::Snapshot(repairable).of(&pipeline.source.name)));
    }
    RepairAdvice { text: Advice::join(sentences, "; "), has_snapshot }
}

/// Returns true if a row that the source's user may not read looks like a deleted one.
pub(crate) fn may_hide_rows(pipeline: &Pipeline) -> bool {
    pipeline.snapshot_gap == Some(SnapshotGap::HiddenRows)
}

/// Returns the reason why a new snapshot would not make a target table equal to its source
/// table. Returns `None` if a snapshot would repair the table.
pub(crate) fn obstacle(
    pipeline: &Pipeline,
    stops: &TableStops,
    report: &TableReport,
    is_captured: bool,
) -> Option<Advice> {
    if let Some(stop) = stop_of(stops, &qualified(&report.source)) {
        return Some(stop.clone());
    }

    let source = &pipeline.source;
    let sink = &pipeline.sink;
    let table = &report.source;
    let [missing, extra, different, _] = report.counts;
    let lacks_schema = report.is_missing || !report.missing_columns.is_empty();
    let has_only_extra = !lacks_schema && extra > 0 && missing + different == 0;
    let keeps_rows = source.list("skipped.operations").any(|operation| operation == "d")
        || ["delete.enabled", "snapshot.delete.enabled"]
            .iter()
            .any(|key| sink.setting(key) == "false");
    let transforming =
        [source, sink].into_iter().find(|connector| !connector.setting("transforms").is_empty());

    Some(if !is_captured {
        advice!(
            "source {} does not capture {table}, so add it to the pipeline, or name the other \
             tables with highwater verify --tables",
            source.name
        )
    } else if sink.setting("write.mode") == "history" {
        advice!("destination {} writes a history of changes, which cannot be verified", sink.name)
    } else if let Some(Connector { name, .. }) = transforming {
        advice!(
            "{name} has transforms, so pass the columns that they change to highwater verify --ignore-columns"
        )
    } else if lacks_schema && sink.setting("schema.evolution") == "none" {
        advice!(
            "destination {} has schema.evolution=none, so first create what {} lacks",
            sink.name,
            report.target
        )
    } else if pipeline.snapshot_gap == Some(SnapshotGap::UncapturedColumns)
        && !report.missing_columns.is_empty()
    {
        advice!(
            "the capture instance of {table} may lack {}, and highwater doctor then prints the remedy; \
             otherwise, to copy the rows again, {DISCARDS}, run <command>highwater snapshot {} {}</command>",
            report.missing_columns.join(", "),
            shell_word(&source.name),
            shell_word(&qualified(table))
        )
    } else if has_only_extra && is_merging(&sink.config) {
        advice!(
            "destination {} merges, so the rows that only {} has may be those of another source; keep them",
            sink.name,
            report.target
        )
    } else if has_only_extra && keeps_rows {
        advice!(
            "the pipeline's settings keep the rows that were deleted from {table}; delete them in the target if you do not need them"
        )
    } else {
        return None;
    })
}

/// Returns the reason why the settings, apart from the snapshot mode, make the copy differ on purpose.
pub(crate) fn obstacle_in_settings(pipeline: &Pipeline) -> Option<&'static str> {
    let Pipeline { source, sink, .. } = pipeline;
    let is_set = |connector: &Connector, key| !connector.setting(key).is_empty();
    let sink_differs_from = |key, value| is_set(sink, key) && sink.setting(key) != value;
    let begins_at_end = sink.setting("begin") == "now"
        || sink.setting("consumer.override.auto.offset.reset") == "latest"
            && sink.setting("begin") != "snapshot";
    let snapshot_is_partial =
        ["snapshot.select.statement.overrides", "snapshot.include.collection.list"]
            .into_iter()
            .any(|key| is_set(source, key));
    let mut keys = source.config.as_object().into_iter().flat_map(|config| config.keys());
    let snapshot_is_partial =
        snapshot_is_partial || keys.any(|key| key.starts_with("cdc.snapshot.select.override."));
    let obstacles = [
        (sink_differs_from("kafka.mode", "copy"), "the topics have events"),
        (is_set(source, "transforms") || is_set(sink, "transforms"), "transforms change the rows"),
        (skips(source, "c") || skips(source, "u"), "the source skips inserts or updates"),
        (is_set(source, "cdc.users.exclude"), "the source skips the changes of some users"),
        (sink_differs_from("insert.mode", "upsert"), "the sink's insert.mode is not upsert"),
        (sink_differs_from("primary.key.mode", "record_key"), "the sink chooses its own keys"),
        (begins_at_end || snapshot_is_partial, SKIPS_ROWS),
    ];
    obstacles.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

/// Returns true if the source leaves out the changes with this operation.
pub(crate) fn skips(source: &Connector, operation: &str) -> bool {
    source.list("skipped.operations").any(|skipped| skipped.eq_ignore_ascii_case(operation))
}

/// Returns general advice for the user on repairing the tables that differ. Used when the pipeline
/// that replicates them is unknown.
pub(super) fn general_advice(different: &[&TableReport]) -> String {
    let has_column_difference = |report: &&TableReport| {
        !report.missing_columns.is_empty() || report.counts[DifferenceKind::Different as usize] > 0
    };
    let has_row_difference = |report: &&TableReport| report.is_missing || report.counts != [0; 4];
    let snapshot =
        format!("to repair other differences, {DISCARDS}, run highwater snapshot CONNECTOR TABLE");

    let mut sentences = Vec::new();
    if different.iter().any(has_column_difference) {
        sentences.push(
            "if the pipeline excludes, masks or converts columns, pass its server with --url, or add \
             --ignore-columns or --sink-set",
        );
    }
    sentences.push("check with highwater status that the pipeline runs without lag");
    if different.iter().any(has_row_difference) {
        sentences.push(snapshot.as_str());
    }
    sentences.join("; ")
}

#[cfg(test)]
mod tests {
    use highwater_verify::TableName;
    use serde_json::json;

    use super::*;

    fn report_without_differences() -> TableReport {
        let name = TableName { schema: "s".to_owned(), table: "t".to_owned() };
        TableReport {
            source: name.clone(),
            target: name,
            is_missing: false,
            missing_columns: Vec::new(),
            ignored_columns: Vec::new(),
            rows: 0,
            fetched: 0,
            counts: [0; 4],
            differences: Vec::new(),
            is_abandoned: false,
            error: None,
        }
    }

    fn connector(config: serde_json::Value) -> Connector {
        Connector::new("shop", config)
    }

    #[test]
    fn a_column_that_sql_server_may_not_capture_leads_to_the_doctor() {
        let missing_columns = vec!["extra".to_owned()];
        let report = TableReport { missing_columns, ..report_without_differences() };

        let mut pipeline = Pipeline::new(connector(json!({})), connector(json!({})));
        pipeline.snapshot_gap = Some(SnapshotGap::UncapturedColumns);
        let reason = obstacle(&pipeline, &TableStops::new(), &report, true).unwrap();
        assert!(reason.contains("may lack extra, and highwater doctor"), "{reason}");

        let other = Pipeline::new(connector(json!({})), connector(json!({})));
        assert_eq!(obstacle(&other, &TableStops::new(), &report, true), None);
    }

    #[test]
    fn a_stopped_table_gets_its_cause_in_place_of_a_snapshot() {
        let report = TableReport { is_missing: true, ..report_without_differences() };
        let name = report.source.clone();
        let tables = [Listed { name, is_partitioned: false, ancestors: Vec::new() }];
        let pipeline = Pipeline::new(connector(json!({})), connector(json!({})));
        let stops = [("s.t".to_owned(), "table t is stopped".into())].into();

        let RepairAdvice { text, has_snapshot } = advice(&pipeline, &tables, &stops, &[&report]);
        assert_eq!(text, "table t is stopped");
        assert!(!has_snapshot);
    }

    #[test]
    fn a_snapshot_is_offered_only_if_it_repairs_the_table() {
        let report = TableReport { is_missing: true, ..report_without_differences() };
        let name = report.source.clone();
        let tables = [Listed { name, is_partitioned: false, ancestors: Vec::new() }];
        for (sink, expected) in [(json!({}), true), (json!({ "schema.evolution": "none" }), false)]
        {
            let pipeline = Pipeline::new(connector(json!({})), connector(sink));
            let RepairAdvice { text, has_snapshot } =
                advice(&pipeline, &tables, &TableStops::new(), &[&report]);
            assert_eq!(has_snapshot, expected, "{text}");
            assert_eq!(text.ends_with("highwater snapshot shop s.t"), expected, "{text}");
        }
    }
}
