//! Skips rows that cannot be delivered, if `errors.tolerance=all` is set or an operator has put the
//! rows on the skip list.
//!
//! A *trail* is the single topic that has all of a source's changes. A *gap record* takes the place
//! of a skipped row there.

use std::sync::Arc;

use highwater_cdc::encode::EncodedChange;
use highwater_cdc::skip::{RowId, SkipList};
use highwater_connect_data::{JsonConverter, JsonOptions};
use highwater_connector::remedy::Action;
use highwater_connector::text::hide_row_data;
use highwater_connector::{
    ConnectorError, HW_HEADER, Hw, Routing, SchemaAndValue, SkippedRow, Topics, advice,
};
use highwater_kafka_client::OutgoingRecord;
use highwater_transforms::Chain;
use tokio::sync::Mutex;

use super::outgoing::{RecordLimit, WITHOUT_KEY, size_of, table_of};
use crate::config::{Stage, or_tolerated};
use crate::plan::{SourcePipeline, can_skip_rows};
use crate::secrets::Redactor;
use crate::storage::{Cluster, CreatedTopics};
use crate::task::dead_letters::{Cause, DeadLetters, LETTER_HEADERS};
use crate::task::topics;
use crate::telemetry::TaskMetrics;

/// Name of the value in a task's status that counts skipped rows.
pub(crate) const SKIPPED_ROWS: &str = "skipped_rows";

/// Name of the header that lists the parts (key or value) removed from a dead letter to make it fit
/// the size limit, or because transforms may hide their data.
const OMITTED_HEADER: &str = "hw.omitted";

/// Name of the source setting with which an operator can skip TRUNCATE events.
const SKIPPED_OPERATIONS: &str = "skipped.operations";

/// Counts and logs one task's skipped rows, and writes their dead letters.
pub(crate) struct RowSkipper {
    connector: String,
    task: u32,
    class: &'static str,
    topics: Topics,
    /// Whether the connector supports skipping rows.
    can_skip: bool,
    /// Whether the connector supports skipping rows, and `errors.tolerance=all` is set.
    is_tolerant: bool,
    /// Whether `errors.tolerance=all` is set.
    skips_unconverted: bool,
    skips: SkipList,
    /// Whether the connector has the setting `skipped.operations`.
    has_skipped_operations: bool,
    /// Whether the source's rows pass through converters, and so may have a format other than the
    /// JSON envelope.
    has_converters: bool,
    pub(super) transforms: Arc<Chain>,
    redactor: Redactor,
    meter: Arc<TaskMetrics>,
    dead_letters: Option<(Mutex<DeadLetters>, RecordLimit)>,
}

impl RowSkipper {
    /// Creates the dead-letter topic if one is configured and missing.
    ///
    /// # Errors
    /// If that topic cannot be created or described.
    pub(crate) async fn open(
        pipeline: &SourcePipeline,
        cluster: &Cluster,
        created: &CreatedTopics,
        meter: &Arc<TaskMetrics>,
    ) -> Result<Self, ConnectorError> {
        let SourcePipeline { connector, settings, .. } = pipeline;
        let mut dead_letters = None;
        if let Some(wanted) = &pipeline.dead_letters {
            let writer = DeadLetters::open(wanted.clone(), cluster, settings.sending).await?;
            if writer.is_topic_new {
                created.note(&pipeline.name, &wanted.topic).await;
            }
            let limit = RecordLimit {
                // Half of the writer's allowance for headers is left for the batch around them.
                connector: settings.sending.max_record_bytes.saturating_add(LETTER_HEADERS / 2),
                topic: topics::facts(&cluster.admin, &wanted.topic).await?.max_message_bytes,
            };
            dead_letters = Some((Mutex::new(writer), limit));
        }

        let can_skip = can_skip_rows(connector.as_ref());
        let keys = connector.config().keys();
        Ok(Self {
            connector: pipeline.name.clone(),
            task: pipeline.task,
            class: connector.classes().first().copied().unwrap_or_default(),
            topics: pipeline.topics.clone(),
            can_skip,
            is_tolerant: can_skip && settings.tolerance.skips,
            skips_unconverted: settings.tolerance.skips,
            skips: pipeline.skips.clone(),
            has_skipped_operations: keys.iter().any(|key| key.name == SKIPPED_OPERATIONS),
            has_converters: pipeline.conversion.is_some(),
            transforms: pipeline
                .conversion
                .as_ref()
                .map(|it| Arc::clone(&it.chain))
                .unwrap_or_default(),
            redactor: pipeline.redactor.clone(),
            meter: Arc::clone(meter),
            dead_letters,
        })
    }

    pub(crate) const fn is_tolerant(&self) -> bool {
        self.is_tolerant
    }

    pub(super) fn count(&self) {
        self.meter.record_failures.one();
        self.meter.skipped.one();
    }

    /// Skips a row that the source connector reports as undeliverable. The connector itself checks
    /// the operator's skip list and writes the record that marks the gap.
    ///
    /// # Errors
    /// Returns the row's error if errors are not tolerated. Also fails if a write to the log fails.
    pub(crate) async fn skip(&self, row: SkippedRow) -> Result<(), ConnectorError> {
        if !self.is_tolerant && self.skips.is_empty() {
            self.meter.record_failures.one();
            return Err(row.error);
        }
        self.report_row(row, Stage::TaskPoll).await
    }

    /// Skips a row that a transform or converter rejected. The poll loop writes the gap record,
    /// which it builds with `unconverted_gap`.
    ///
    /// `errors.tolerance` applies even if the source has its own error handling, because the worker
    /// runs the transforms and converters.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::skip`].
    pub(crate) async fn skip_unconverted(&self, mut row: SkippedRow) -> Result<(), ConnectorError> {
        if !self.skips_unconverted {
            let is_trail = matches!(self.topics.routing, Routing::Trail(_));
            let has_gap = row.value.as_deref().and_then(EncodedChange::parse).is_some();
            let Some(id) = id_of(&row).filter(|_| has_gap || !is_trail) else {
                return Err(or_tolerated(row.error));
            };
            let note =
                self.check_skip_list(&id, &row.error).map_err(|it| self.advise_tolerance(it))?;
            row.error.what += &note;
        }
        self.report_row(row, Stage::Transformation).await
    }

    /// Checks that the operator has put row `id` on the skip list, and returns a note to append to
    /// the row's error message.
    ///
    /// If the row is not listed, returns `error` extended with the command that adds the row to the
    /// list.
    fn check_skip_list(
        &self,
        id: &RowId,
        error: &ConnectorError,
    ) -> Result<String, ConnectorError> {
        self.skips.note(id).ok_or_else(|| {
            let remedy = advice!("{}; or, {}", error.remedy, id.remedy(error.code));
            ConnectorError { remedy, ..error.clone() }
        })
    }

    /// Adds the advice to tolerate errors, unless the connector is a trail with transforms, which
    /// does not accept the tolerance.
    fn advise_tolerance(&self, error: ConnectorError) -> ConnectorError {
        let is_trail = matches!(self.topics.routing, Routing::Trail(_));
        if is_trail && self.has_converters { error } else { or_tolerated(error) }
    }

    async fn report_row(&self, row: SkippedRow, stage: Stage) -> Result<(), ConnectorError> {
        let SkippedRow { mut error, topic, key, value, hw } = row;
        let headers = hw.iter().map(|hw| (HW_HEADER.into(), hw.encode().into())).collect();
        let mut record = OutgoingRecord { topic, partition: None, key, value, headers };
        // This row has not passed the transforms, so it still has whatever they hide.
        for (name, part, is_withheld) in [
            ("value", &mut record.value, self.transforms.may_withhold_value()),
            ("key", &mut record.key, self.transforms.may_withhold_key()),
        ] {
            if is_withheld {
                *part = None;
                record.headers.push((OMITTED_HEADER.into(), name.into()));
                error.what = hide_row_data(&error.what);
            }
        }
        self.report(record, hw.as_ref(), error, stage).await
    }

    /// Skips a record that cannot be written, such as an oversized one. If the source writes a
    /// single change topic, returns a gap record that marks the missing row there.
    ///
    /// # Errors
    /// Returns `error` if the record must not be skipped. Also fails if a write to the log fails.
    pub(crate) async fn rejected(
        &self,
        record: OutgoingRecord,
        hw: &Hw,
        mut error: ConnectorError,
        limit: RecordLimit,
    ) -> Result<Option<OutgoingRecord>, ConnectorError> {
        // A side topic has the source's own data, such as a journal, which is never skipped.
        let is_side = self.topics.side.iter().any(|side| *side.name == *record.topic);
        let change = record.value.as_deref().filter(|_| !is_side).and_then(EncodedChange::parse);
        if change.is_none() && (is_side || !self.has_converters) {
            return Err(error);
        }

        let is_truncate = change.as_ref().is_some_and(EncodedChange::is_truncate);
        if error.code == WITHOUT_KEY && is_truncate && self.has_skipped_operations {
            error.remedy = advice!(
                "skip TRUNCATE with {}; or {}",
                Action::set(SKIPPED_OPERATIONS, "t"),
                error.remedy
            );
        }

        let mut note = String::new();
        if !self.is_tolerant {
            let id =
                RowId::of_record(hw, &record.topic, record.key.as_deref(), record.value.as_deref());
            let with_advice = |stop| if self.can_skip { self.advise_tolerance(stop) } else { stop };
            // A trail must show every skipped row, and only an envelope can become a gap record.
            let lacks_gap = change.is_none() && matches!(self.topics.routing, Routing::Trail(_));
            let permission = if lacks_gap {
                Err(error.clone())
            } else {
                self.check_skip_list(&id, &error).map_err(with_advice)
            };
            note = permission.inspect_err(|_| self.meter.record_failures.one())?;
            error.what += &note;
        }

        // A trail is never compacted, so the cause of a gap is the size, never `WITHOUT_KEY`.
        let gap = match self.topics.routing {
            Routing::Trail(_) => {
                let cause = (error.code, note.as_str());
                let gap = change.and_then(|change| gap(&record, &change, hw, cause, limit));
                Some(gap.ok_or_else(|| error.clone())?)
            }
            Routing::Tables(_) | Routing::Shared(_) => None,
        };
        self.report(record, Some(hw), error, Stage::KafkaProduce).await.map(|()| gap)
    }

    async fn report(
        &self,
        record: OutgoingRecord,
        hw: Option<&Hw>,
        error: ConnectorError,
        stage: Stage,
    ) -> Result<(), ConnectorError> {
        let error = self.redactor.error(error.of(&self.connector));
        let topic = Arc::clone(&record.topic);
        if let Some((dead_letters, limit)) = &self.dead_letters {
            let Self { connector, task, class, .. } = self;
            let cause = Cause { connector, task: *task, stage, class, error: &error };
            let mut dead_letters = dead_letters.lock().await;
            let letter = shrink_to_fit(dead_letters.letter_of(record, &cause), *limit);
            dead_letters.write(letter).await?;
        }

        self.count();
        tracing::warn!(
            code = error.code,
            cause = error.what,
            %topic,
            record_id = hw.map(Hw::record_id_text),
            "a row was skipped"
        );
        Ok(())
    }
}

/// Returns a row that could not be transformed or converted, with its key and value as plain JSON.
pub(super) fn unconverted(
    (topic, parts): (Arc<str>, [SchemaAndValue; 2]),
    hw: Option<Hw>,
    error: ConnectorError,
) -> SkippedRow {
    let options = JsonOptions {
        schemas_enable: false,
        replace_null_with_default: false,
        ..JsonOptions::default()
    };
    let json = JsonConverter::new(options).ok();
    let [key, value] =
        parts.map(|it| json.as_ref()?.from_connect(it.schema.as_ref(), &it.value).ok()?);
    SkippedRow { error, topic, key, value, hw }
}

fn id_of(row: &SkippedRow) -> Option<RowId> {
    Some(RowId::of_record(row.hw.as_ref()?, &row.topic, row.key.as_deref(), row.value.as_deref()))
}

/// Builds the gap record that marks a row as missing after its conversion failed. Returns `None` if
/// the row is not on the operator's skip list `gaps`.
pub(super) fn unconverted_gap(row: &SkippedRow, gaps: &SkipList) -> Option<OutgoingRecord> {
    let note = gaps.note(&id_of(row)?)?;
    let what = format!("a row was skipped because a transform or converter rejected it{note}");
    Some(OutgoingRecord {
        topic: Arc::clone(&row.topic),
        partition: Some(0),
        // The row's key is not in the form that the transforms, which may mask it, would give it.
        key: None,
        value: Some(EncodedChange::parse(row.value.as_deref()?)?.gap(row.error.code, &what)),
        headers: vec![(HW_HEADER.into(), row.hw.as_ref()?.encode().into())],
    })
}

/// Builds the gap record that marks an oversized row as missing. Omits the row's key if the gap
/// record would otherwise exceed the size limit too.
fn gap(
    record: &OutgoingRecord,
    change: &EncodedChange<'_>,
    hw: &Hw,
    (code, note): (&str, &str),
    limit: RecordLimit,
) -> Option<OutgoingRecord> {
    // The error's own text quotes the key, which a stream may have to hide.
    let table = table_of(record).map(|table| format!(" of table {table}")).unwrap_or_default();
    let size = size_of(record);
    let what =
        format!("a row{table} was skipped because its record of {size} bytes is too large{note}");
    let gap = |key| OutgoingRecord {
        topic: Arc::clone(&record.topic),
        partition: record.partition,
        key,
        value: Some(change.gap(code, &what)),
        headers: vec![(HW_HEADER.into(), hw.encode().into())],
    };
    [record.key.clone(), None].into_iter().map(gap).find(|gap| limit.admits(size_of(gap)))
}

/// Shrinks a dead letter to fit `limit`. Removes the value first, and also the key if the record is
/// still too large.
fn shrink_to_fit(mut letter: OutgoingRecord, limit: RecordLimit) -> OutgoingRecord {
    if !limit.admits(size_of(&letter)) {
        letter.value = None;
        letter.headers.push((OMITTED_HEADER.into(), "value".into()));
    }
    if !limit.admits(size_of(&letter)) {
        letter.key = None;
        letter.headers.push((OMITTED_HEADER.into(), "key".into()));
    }
    letter
}
