//! Metrics of the source and the sink, reported through the `metrics` facade.

use highwater_connector::Config;
use metrics::{Label, counter, describe_counter, describe_gauge, gauge};

use crate::answer::{Answer, Fault};

const REQUESTS: &str = "highwater_servicenow_requests_total";
const RESPONSE_BYTES: &str = "highwater_servicenow_response_bytes_total";
pub(crate) const PARKED: &str = "highwater_servicenow_parked_seconds_total";
pub(crate) const ROWS: &str = "highwater_servicenow_rows_total";
pub(crate) const PAGES: &str = "highwater_servicenow_pages_total";
pub(crate) const BISECTIONS: &str = "highwater_servicenow_bisections_total";
pub(crate) const WRITES: &str = "highwater_servicenow_writes_total";
pub(crate) const REJECTIONS: &str = "highwater_servicenow_rejections_total";
pub(crate) const SETTLES: &str = "highwater_servicenow_settles_total";
pub(crate) const RECEIPTS: &str = "highwater_servicenow_reports_total";
pub(crate) const LAG: &str = "highwater_servicenow_lag_seconds";
pub(crate) const BACKFILL: &str = "highwater_servicenow_backfill";
pub(crate) const PAGE_LIMIT: &str = "highwater_servicenow_page_limit";
pub(crate) const DEDUP_KEYS: &str = "highwater_servicenow_dedup_keys";
pub(crate) const DEDUP_EXCESS: &str = "highwater_servicenow_dedup_keys_over_bound";
pub(crate) const HIDDEN_COLUMNS: &str = "highwater_servicenow_hidden_columns";
pub(crate) const HIDDEN_ROWS: &str = "highwater_servicenow_hidden_rows";
pub(crate) const NARROWINGS: &str = "highwater_servicenow_narrowings_total";
pub(crate) const UNAPPLIED: &str = "highwater_servicenow_unapplied_writes_total";
pub(crate) const SCHEMA_VERSION: &str = "highwater_servicenow_schema_version";

/// Registers the descriptions of the ServiceNow metrics.
pub fn describe_metrics() {
    describe_counter!(
        REQUESTS,
        "Requests, by connector and outcome: `ok`, `refused`, `not_done`, `parked` or `unknown`"
    );
    describe_counter!(RESPONSE_BYTES, "Uncompressed bytes of successful responses, by connector");
    describe_counter!(PARKED, "Total time that `Retry-After` told requests to wait, by connector");
    describe_counter!(
        ROWS,
        "Rows read by a source, by connector, alias and fate: `emitted`, `repeated` or `skipped`"
    );
    describe_counter!(PAGES, "Pages read by a source, by connector and alias");
    describe_counter!(
        BISECTIONS,
        "Time windows that were split in half because a page did not show whether rows remained, by connector \
         and alias"
    );
    describe_counter!(
        NARROWINGS,
        "Time windows that were narrowed because a query was cancelled or timed out, by connector and alias"
    );
    describe_counter!(
        UNAPPLIED,
        "Writes that the instance accepted but did not apply completely, by connector"
    );
    describe_gauge!(
        HIDDEN_ROWS,
        "Rows that the instance counted but did not return since the task started, by connector and alias"
    );
    describe_counter!(WRITES, "Records written by a sink, by connector and operation");
    describe_counter!(
        REJECTIONS,
        "Records that a sink could not write, by connector and classification"
    );
    describe_counter!(
        SETTLES,
        "Times a sink waited for a write with an unknown outcome to finish, by connector"
    );
    describe_counter!(
        RECEIPTS,
        "Records that a sink wrote to its success and error topics, by connector"
    );
    describe_gauge!(
        LAG,
        "The instance's current time minus the time up to which a table has been read, by connector and alias"
    );
    describe_gauge!(BACKFILL, "1 until a table has caught up, then 0, by connector and alias");
    describe_gauge!(
        PAGE_LIMIT,
        "Rows requested per page, by connector and alias; lower than the batch size after pages were too \
         large or too slow"
    );
    describe_gauge!(
        DEDUP_KEYS,
        "Rows in the overlap that are tracked for deduplication, by connector and alias"
    );
    describe_gauge!(
        DEDUP_EXCESS,
        "Tracked rows in excess of `snow.source.dedup.window.records`, by connector and alias"
    );
    describe_gauge!(
        HIDDEN_COLUMNS,
        "Dictionary columns that no row contained at startup, by connector and alias"
    );
    describe_gauge!(
        SCHEMA_VERSION,
        "Schema version of a table's rows, or 0 if there is no schema, by connector and alias"
    );
}

/// A set of labels under which metrics are recorded.
#[derive(Clone, Debug)]
pub(crate) struct Counters(Vec<Label>);

impl Counters {
    pub(crate) fn of(config: &Config) -> Self {
        Self(Vec::new()).by("connector", config.connector())
    }

    /// Returns these labels with one more.
    pub(crate) fn by(&self, label: &'static str, value: &str) -> Self {
        Self(self.0.iter().cloned().chain([Label::new(label, value.to_owned())]).collect())
    }

    pub(crate) fn add(&self, name: &'static str, count: usize) {
        counter!(name, self.0.clone()).increment(count as u64);
    }

    pub(crate) fn set(&self, name: &'static str, value: usize) {
        gauge!(name, self.0.clone()).set(value as f64);
    }

    /// Sets a table's gauges to NaN when this server stops reading the table. The server leaves
    /// gauges with the value NaN out of its metrics output.
    pub(crate) fn clear_gauges(&self) {
        let of_rows = [DEDUP_KEYS, DEDUP_EXCESS, HIDDEN_COLUMNS, HIDDEN_ROWS, SCHEMA_VERSION];
        for name in [LAG, BACKFILL, PAGE_LIMIT].into_iter().chain(of_rows) {
            gauge!(name, self.0.clone()).set(f64::NAN);
        }
    }

    pub(crate) fn request(&self, outcome: &Result<Answer, Fault>) {
        let name = match outcome {
            Ok(_) => "ok",
            Err(Fault::Refused(_) | Fault::Fatal(_)) => "refused",
            Err(Fault::NotDone(_)) => "not_done",
            Err(Fault::Parked) => "parked",
            Err(_) => "unknown",
        };
        self.by("outcome", name).add(REQUESTS, 1);
        self.add(RESPONSE_BYTES, outcome.as_ref().map_or(0, |answer| answer.body.len()));
    }
}
