//! Stores the metrics of all tasks and renders them in Prometheus' text format.
//!
//! A task's series are removed when the task ends, which keeps the number of series bounded. The
//! recorders of the `metrics` crate cannot remove series, so they are not used here.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use metrics::{describe_counter, describe_gauge, describe_histogram};
use parking_lot::Mutex;

use super::task_metrics::{COMMIT_BOUNDS, TaskMetrics};

/// A connector name and task ID.
type TaskName = (String, u32);

/// The metrics of every task on this worker.
#[derive(Debug, Default)]
pub(crate) struct MeterRegistry(Mutex<BTreeMap<TaskName, Arc<TaskMetrics>>>);

impl MeterRegistry {
    /// Registers a task's metrics, which are exported until [`Self::end`].
    pub(crate) fn begin(&self, connector: &str, task: u32) -> Arc<TaskMetrics> {
        let meter = Arc::default();
        self.0.lock().insert((connector.to_owned(), task), Arc::clone(&meter));
        meter
    }

    /// Returns the metrics of a task on this worker.
    pub(crate) fn of(&self, connector: &str, task: u32) -> Option<Arc<TaskMetrics>> {
        self.0.lock().get(&(connector.to_owned(), task)).cloned()
    }

    /// Removes a task's metrics, unless a newer instance of the same task has already replaced
    /// them.
    pub(crate) fn end(&self, connector: &str, task: u32, meter: &Arc<TaskMetrics>) {
        let name = (connector.to_owned(), task);
        let mut registered = self.0.lock();
        if registered.get(&name).is_some_and(|registered| Arc::ptr_eq(registered, meter)) {
            registered.remove(&name);
        }
    }

    /// Returns all series in Prometheus' text format.
    pub(crate) fn text(&self) -> String {
        let registered: Vec<_> = self
            .0
            .lock()
            .iter()
            .map(|((connector, task), meter)| (labels(connector, *task), Arc::clone(meter)))
            .collect();
        let mut text = String::new();
        for family in &FAMILIES {
            family.write(&registered, &mut text);
        }
        text
    }
}

/// Escapes the value of a label for Prometheus' text format.
pub(crate) fn escaped_label(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}

fn labels(connector: &str, task: u32) -> String {
    let connector = escaped_label(connector);
    format!("connector=\"{connector}\",task=\"{task}\"")
}

/// The type of a metric, with the function that reads its value.
enum MetricReader {
    Counter(fn(&TaskMetrics) -> u64),
    /// A counter that only source tasks export.
    SourceCounter(fn(&TaskMetrics) -> u64),
    /// A counter that only sink tasks export.
    SinkCounter(fn(&TaskMetrics) -> u64),
    /// A gauge, which is omitted while its value is unknown.
    Gauge(fn(&TaskMetrics) -> Option<f64>),
    /// The histogram of commit durations.
    Commits,
}

impl MetricReader {
    const fn kind(&self) -> &'static str {
        match self {
            Self::Counter(_) | Self::SourceCounter(_) | Self::SinkCounter(_) => "counter",
            Self::Gauge(_) => "gauge",
            Self::Commits => "histogram",
        }
    }

    fn write(&self, name: &str, labels: &str, meter: &TaskMetrics, text: &mut String) {
        let is_sink = meter.is_sink.load(Ordering::Relaxed);
        let value = match self {
            Self::SourceCounter(_) if is_sink => None,
            Self::SinkCounter(_) if !is_sink => None,
            Self::Counter(of) | Self::SourceCounter(of) | Self::SinkCounter(of) => {
                Some(of(meter).to_string())
            }
            Self::Gauge(of) => of(meter).map(|level| level.to_string()),
            Self::Commits => {
                write_commits(name, labels, meter, text);
                None
            }
        };
        if let Some(value) = value {
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "{name}{{{labels}}} {value}");
        }
    }
}

fn write_commits(name: &str, labels: &str, meter: &TaskMetrics, text: &mut String) {
    let counts = meter.commits.cumulative_counts();
    let bounds = COMMIT_BOUNDS.iter().map(|bound| format!("{}", *bound as f64 / 1e3));
    for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(counts) {
        let _ = writeln!(text, "{name}_bucket{{{labels},le=\"{bound}\"}} {count}");
    }
    let _ = writeln!(text, "{name}_sum{{{labels}}} {}", meter.commits.seconds());
    let _ = writeln!(text, "{name}_count{{{labels}}} {}", counts[COMMIT_BOUNDS.len()]);
}

/// A metric's name, value and help text.
struct Family(&'static str, MetricReader, &'static str);

impl Family {
    fn write(&self, registered: &[(String, Arc<TaskMetrics>)], text: &mut String) {
        let Self(name, reader, meaning) = self;
        let mut series = String::new();
        for (labels, meter) in registered {
            reader.write(name, labels, meter, &mut series);
        }
        if !series.is_empty() {
            let kind = reader.kind();
            let _ = writeln!(text, "# HELP {name} {meaning}\n# TYPE {name} {kind}\n{series}");
        }
    }
}

fn seconds(millis: Option<i64>) -> Option<f64> {
    millis.map(|millis| millis as f64 / 1e3)
}

use MetricReader::{Commits, Counter, Gauge, SinkCounter, SourceCounter};

const FAMILIES: [Family; 22] = [
    Family(
        "highwater_source_records_total",
        SourceCounter(|meter| meter.records.get()),
        "Source records acknowledged by the log, by connector and task",
    ),
    Family(
        "highwater_source_bytes_total",
        SourceCounter(|meter| meter.bytes.get()),
        "Bytes of keys, values and headers that a source task has sent to the log, by connector and task",
    ),
    Family(
        "highwater_source_batches_total",
        SourceCounter(|meter| meter.batches.get()),
        "Source polls that returned records, by connector and task",
    ),
    Family(
        "highwater_source_stale_tables",
        Gauge(|meter| meter.stale_tables.get().map(|tables| tables as f64)),
        "Tables whose consumers have a wrong copy until a snapshot is requested, by connector and task; absent \
         until the task has run",
    ),
    Family(
        "highwater_sink_records_total",
        SinkCounter(|meter| meter.records.get()),
        "Records confirmed by a sink's target, including those that the sink reported as bad, by connector and \
         task",
    ),
    Family(
        "highwater_sink_bytes_total",
        SinkCounter(|meter| meter.bytes.get()),
        "Bytes of keys, values and headers confirmed by a sink's target, by connector and task",
    ),
    Family(
        "highwater_sink_batches_total",
        SinkCounter(|meter| meter.batches.get()),
        "Batches confirmed by a sink's target, by connector and task",
    ),
    Family(
        "highwater_sink_lag_records",
        Gauge(|meter| meter.lag_records.get().map(|records| records as f64)),
        "Records that a sink's target has not confirmed, including unread offsets, by connector and task; \
         absent while unknown",
    ),
    Family(
        "highwater_sink_stalled_seconds",
        Gauge(|meter| {
            let stalled = meter.target_wait.stalled_for(jiff::Timestamp::now().as_millisecond());
            seconds(meter.is_sink.load(Ordering::Relaxed).then_some(stalled))
        }),
        "Time for which a sink's target has made no progress with waiting records, or has kept failing one \
         record, by connector and task; 0 if no record is waiting",
    ),
    Family(
        "highwater_task_lag_seconds",
        Gauge(|meter| seconds(meter.lag.get())),
        "For a source: time from the source commit to the log's acknowledgement, for the newest record with a \
         known commit time. For a sink: age of the oldest record that the target has not confirmed, or 0 if \
         there is none. By connector and task; absent while unknown",
    ),
    Family(
        "highwater_task_last_record_time_seconds",
        Gauge(|meter| seconds(meter.last_record.get())),
        "Unix time at which the log last acknowledged a source record or a sink's target last confirmed one, by \
         connector and task; absent before the first record",
    ),
    Family(
        "highwater_task_turn_time_seconds",
        Gauge(|meter| seconds(meter.last_iteration.get())),
        "Unix time of a running task's last loop iteration, by connector and task; the loop runs several \
         times a second, with or without records",
    ),
    Family(
        "highwater_task_commit_seconds",
        Commits,
        "Time taken to commit an offset, including a source's transaction or a sink's report of durable \
         offsets, by connector and task",
    ),
    Family(
        "highwater_task_commit_failures_total",
        Counter(|meter| meter.commit_failures.get()),
        "Failed offset commits, by connector and task",
    ),
    Family(
        "highwater_task_failures_total",
        Counter(|meter| meter.failures.get()),
        "Task failures, whether or not they were retried, by connector and task",
    ),
    Family(
        "highwater_task_retries_total",
        Counter(|meter| meter.retries.get()),
        "Record operations that failed and were retried, by connector and task",
    ),
    Family(
        "highwater_task_record_failures_total",
        Counter(|meter| meter.record_failures.get()),
        "Records or sink batches that could not be processed, including skipped ones, by connector and task",
    ),
    Family(
        "highwater_source_records_skipped_total",
        SourceCounter(|meter| meter.skipped.get()),
        "Bad records skipped by a source task, by connector and task",
    ),
    Family(
        "highwater_sink_records_skipped_total",
        SinkCounter(|meter| meter.skipped.get()),
        "Bad records skipped by a sink, by connector and task",
    ),
    Family(
        "highwater_sink_dead_letters_total",
        SinkCounter(|meter| meter.dead_letters.get()),
        "Bad records sent to a sink's dead-letter topic, by connector and task",
    ),
    Family(
        "highwater_sink_dead_letter_failures_total",
        SinkCounter(|meter| meter.dead_letter_failures.get()),
        "Failed writes to the dead-letter topic, by connector and task",
    ),
    Family(
        "highwater_sink_moves_total",
        SinkCounter(|meter| meter.moves.get()),
        "Times that a sink's next offset was no longer in the log, by connector and task",
    ),
];

/// Registers the descriptions of the task metrics with the recorder.
pub(crate) fn describe() {
    for Family(name, reader, meaning) in &FAMILIES {
        match reader {
            Counter(_) | SourceCounter(_) | SinkCounter(_) => describe_counter!(*name, *meaning),
            Gauge(_) => describe_gauge!(*name, *meaning),
            Commits => describe_histogram!(*name, *meaning),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn series_of_a_task_are_removed_with_it() {
        let meters = MeterRegistry::default();
        assert_eq!(meters.text(), "");
        let one = meters.begin("a", 0);
        let other = meters.begin("a", 1);
        one.note_delivered(3);
        other.is_sink.store(true, Ordering::Relaxed);
        other.lag_records.set(Some(7));
        let text = meters.text();
        for line in [
            "# TYPE highwater_source_records_total counter",
            "highwater_source_records_total{connector=\"a\",task=\"0\"} 3",
            "highwater_sink_records_total{connector=\"a\",task=\"1\"} 0",
            "highwater_sink_lag_records{connector=\"a\",task=\"1\"} 7",
        ] {
            assert!(text.lines().any(|seen| seen == line), "{line} is not in {text}");
        }

        assert!(!text.contains("highwater_sink_records_total{connector=\"a\",task=\"0\""));
        meters.end("a", 0, &one);
        assert!(!meters.text().contains("task=\"0\""));
        let next = meters.begin("a", 1);
        meters.end("a", 1, &other);
        assert!(meters.text().contains("task=\"1\""), "it is another's by now");
        meters.end("a", 1, &next);
        assert_eq!(meters.text(), "");
    }

    #[test]
    fn connector_name_is_escaped_in_labels() {
        let meters = MeterRegistry::default();
        let _meter = meters.begin("a\"b\\c\nd", 0);
        let label = "{connector=\"a\\\"b\\\\c\\nd\",task=\"0\"}";
        assert!(meters.text().contains(&format!("highwater_task_failures_total{label} 0\n")));
    }

    #[test]
    fn histogram_has_cumulative_buckets_sum_and_count() {
        let meters = MeterRegistry::default();
        let meter = meters.begin("a", 0);
        meter.commits.took(Duration::from_millis(3));
        meter.commits.took(Duration::from_mins(1));
        let text = meters.text();
        for line in [
            "highwater_task_commit_seconds_bucket{connector=\"a\",task=\"0\",le=\"0.001\"} 0",
            "highwater_task_commit_seconds_bucket{connector=\"a\",task=\"0\",le=\"0.005\"} 1",
            "highwater_task_commit_seconds_bucket{connector=\"a\",task=\"0\",le=\"+Inf\"} 2",
            "highwater_task_commit_seconds_sum{connector=\"a\",task=\"0\"} 60.003",
            "highwater_task_commit_seconds_count{connector=\"a\",task=\"0\"} 2",
        ] {
            assert!(text.lines().any(|seen| seen == line), "{line} is not in {text}");
        }
    }
}
