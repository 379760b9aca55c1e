//! Metrics setup, and the gauges that are sampled at each scrape: the log's partitions, its volume
//! and the process.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use axum::http::{Method, StatusCode};
use highwater_storage::{Log, PartitionState};
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};

use crate::host::{OpenFiles, checks};

/// Bucket upper bounds of every histogram of seconds, ranging from a fast fsync to a slow response.
const SECONDS_BUCKETS: [f64; 14] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// Interval at which samples are folded into histograms. Otherwise they accumulate between scrapes.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Installs the Prometheus recorder and starts its upkeep task.
pub(crate) fn record() -> Result<PrometheusHandle, BuildError> {
    let handle = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS_BUCKETS)?
        .install_recorder()?;
    describe();
    gauge!("process_start_time_seconds").set(jiff::Timestamp::now().as_duration().as_secs_f64());
    let upkeep = handle.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            upkeep.run_upkeep();
        }
    });
    Ok(handle)
}

/// Registers the descriptions of all metrics of the server and its components.
pub(crate) fn describe() {
    highwater_storage::describe_metrics();
    highwater_broker::describe_metrics();
    highwater_kafka_client::describe_metrics();
    highwater_worker::describe_metrics();
    highwater_streams::describe_metrics();
    #[cfg(feature = "servicenow")]
    highwater_servicenow::describe_metrics();
    describe_listener();
    super::conditions::describe();
    crate::server::operations::audit::describe_metrics();
    crate::security::user_store::describe_metrics();
    crate::security::listener_tls::describe_metrics();
    crate::security::access::describe_metrics();
    describe_counter!(
        "highwater_http_requests_total",
        "HTTP requests handled, by method and status"
    );
    let bytes = Unit::Bytes;
    describe_gauge!("highwater_log_bytes", bytes, "Size of a topic's segments in bytes, by topic");
    describe_gauge!("highwater_log_held_bytes", bytes, "Total size of all topics in bytes");
    describe_gauge!(
        "highwater_log_limit_bytes",
        bytes,
        "Limit on the total size of all topics in bytes; 0 if there is no limit"
    );
    describe_gauge!(
        "highwater_log_full",
        "1 while the log rejects writes with LOG_NO_SPACE, otherwise 0"
    );
    describe_gauge!("highwater_log_start_offset", "First retained offset, by topic and partition");
    describe_gauge!(
        "highwater_log_end_offset",
        "Next offset to be assigned, by topic and partition"
    );
    describe_gauge!(
        "highwater_log_high_watermark",
        "One past the last visible offset, by topic and partition; records from here to the end offset are \
         not synced yet"
    );
    describe_gauge!(
        "highwater_log_partitions",
        "Partitions, by state: online, poisoned (a sync failed; the partition is reopened automatically), \
         offline"
    );
    describe_gauge!("highwater_log_volume_free_bytes", bytes, "Free bytes on the log's volume");
    describe_gauge!("highwater_log_volume_size_bytes", bytes, "Size of the log's volume");
    describe_gauge!("process_cpu_seconds_total", Unit::Seconds, "CPU time of the process");
    describe_gauge!("process_max_fds", "Maximum number of open file descriptors");
    describe_gauge!("process_open_fds", "Number of open file descriptors");
    describe_gauge!("process_resident_memory_bytes", bytes, "Resident memory of the process");
    describe_gauge!(
        "process_start_time_seconds",
        Unit::Seconds,
        "Start time of the process, as Unix time"
    );
}

/// Describes the HTTP listener's metrics.
fn describe_listener() {
    describe_gauge!("highwater_http_connections", "Open HTTP connections, excluding WebSockets");
    describe_counter!(
        "highwater_http_connections_refused_total",
        "HTTP connections rejected because the connection limit was reached"
    );
    describe_counter!(
        "highwater_http_tls_failures_total",
        "HTTP connections that ended during the TLS handshake"
    );
    // Start the counters at zero, so that the first event shows as an increase.
    counter!("highwater_http_connections_refused_total").absolute(0);
    counter!("highwater_http_tls_failures_total").absolute(0);
}

/// Counts a completed HTTP request.
pub(crate) fn http(method: &'static str, status: StatusCode) {
    let labels = [("method", method.to_owned()), ("status", status.as_u16().to_string())];
    counter!("highwater_http_requests_total", &labels).increment(1);
}

/// Returns the label for a method. Unknown methods become `other`, because a peer can send any
/// word.
pub(crate) fn method(method: &Method) -> &'static str {
    match method.as_str() {
        "GET" => "GET",
        "HEAD" => "HEAD",
        "POST" => "POST",
        "PUT" => "PUT",
        "PATCH" => "PATCH",
        "DELETE" => "DELETE",
        _ => "other",
    }
}

/// The gauges of the log and its volume.
pub(crate) struct LogGauges {
    log: Log,
    data_dir: PathBuf,
    /// The topics that currently have metric series, with their partition counts.
    shown: Mutex<BTreeMap<String, i32>>,
}

impl LogGauges {
    pub(crate) fn new(log: Log, data_dir: PathBuf) -> Self {
        Self { log, data_dir, shown: Mutex::default() }
    }

    /// Samples the log and its volume, and updates the gauges.
    pub(crate) fn sample(&self) {
        let mut states: BTreeMap<&str, u32> =
            ["online", "poisoned", "offline"].map(|state| (state, 0)).into();
        let topics = self.log.topics();
        self.clear_deleted_topics(
            topics.iter().map(|topic| (topic.name.clone(), topic.partitions)).collect(),
        );
        for topic in topics {
            let mut bytes = 0;
            for index in 0..topic.partitions {
                let Some(partition) = self.log.partition(&topic.name, index) else { continue };
                let marks = partition.watermarks_now();
                bytes += partition.size();
                *states.entry(state(marks.state)).or_default() += 1;
                let offsets = [marks.log_start, marks.log_end, marks.high_watermark];
                set_partition_gauges(&topic.name, index, offsets.map(number));
            }
            gauge!("highwater_log_bytes", "topic" => topic.name).set(bytes as f64);
        }

        for (state, count) in states {
            gauge!("highwater_log_partitions", "state" => state.to_owned()).set(count);
        }

        gauge!("highwater_log_held_bytes").set(self.log.held_bytes() as f64);
        gauge!("highwater_log_limit_bytes").set(self.log.limit_bytes().unwrap_or(0) as f64);
        gauge!("highwater_log_full").set(u8::from(self.log.usage().full.is_some()));
        if let Ok(space) = checks::space(&self.data_dir) {
            gauge!("highwater_log_volume_free_bytes").set(space.free as f64);
            gauge!("highwater_log_volume_size_bytes").set(space.total as f64);
        }
    }

    /// Removes the metrics of deleted topics from the Prometheus output, by setting them to NaN.
    /// `existing` maps each existing topic to its partition count.
    fn clear_deleted_topics(&self, existing: BTreeMap<String, i32>) {
        let mut shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        for (topic, partitions) in shown.iter().filter(|(topic, _)| !existing.contains_key(*topic))
        {
            for index in 0..*partitions {
                set_partition_gauges(topic, index, [f64::NAN; 3]);
            }
            gauge!("highwater_log_bytes", "topic" => topic.clone()).set(f64::NAN);
        }
        *shown = existing;
    }
}

fn set_partition_gauges(topic: &str, index: i32, offsets: [f64; 3]) {
    let names =
        ["highwater_log_start_offset", "highwater_log_end_offset", "highwater_log_high_watermark"];
    let labels = [("topic", topic.to_owned()), ("partition", index.to_string())];
    for (name, offset) in names.into_iter().zip(offsets) {
        gauge!(name, &labels).set(offset);
    }
}

/// Renders the metrics in Prometheus text format. The recorder never drops a series, so those of
/// deleted connectors and topics are set to NaN and omitted here.
pub(crate) fn text(recorded: &PrometheusHandle) -> String {
    without_nan_series(&recorded.render())
}

fn without_nan_series(text: &str) -> String {
    text.split_inclusive('\n').filter(|line| !line.trim_end().ends_with(" NaN")).collect()
}

const fn state(state: PartitionState) -> &'static str {
    match state {
        PartitionState::Online => "online",
        PartitionState::Poisoned => "poisoned",
        PartitionState::Offline | PartitionState::Gone => "offline",
    }
}

/// Converts an offset to Prometheus's float type. Offsets are exact up to 2^53.
const fn number(offset: i64) -> f64 {
    offset as f64
}

/// Samples the process's gauges. The memory and CPU gauges keep their values if `/proc` does not
/// report them.
pub(crate) fn sample_process() {
    let open = std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    gauge!("process_open_fds").set(number(i64::try_from(open).unwrap_or(i64::MAX)));
    gauge!("process_max_fds").set(OpenFiles::granted().limit() as f64);
    let read = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
    if let Some(bytes) = resident(&read("/proc/self/status")) {
        gauge!("process_resident_memory_bytes").set(bytes as f64);
    }
    if let Some(seconds) = cpu_seconds(&read("/proc/self/stat")) {
        gauge!("process_cpu_seconds_total").set(seconds);
    }
}

/// Returns the resident memory in bytes, from `VmRSS` of proc_pid_status(5), which is in kB.
fn resident(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse::<u64>().ok().map(|kilobytes| kilobytes * 1024)
}

/// Returns the CPU time in seconds: `utime` plus `stime` of proc_pid_stat(5), the 12th and 13th
/// fields after the name in parentheses. Linux reports 100 ticks per second on every architecture
/// in use.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut ticks = fields.split_whitespace().skip(11).map(str::parse::<f64>);
    Some((ticks.next()?.ok()? + ticks.next()?.ok()?) / 100.0)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn nan_series_are_omitted() {
        let text = "# TYPE a gauge\na{topic=\"x NaN\"} 1\na{topic=\"y\"} NaN\n\nb 2\n";
        assert_eq!(without_nan_series(text), "# TYPE a gauge\na{topic=\"x NaN\"} 1\n\nb 2\n");
    }

    #[test]
    fn deleted_topic_disappears_from_the_metrics() {
        let folder = tempfile::tempdir().unwrap();
        let fs = Arc::new(highwater_storage::RealFileSystem);
        let log = Log::open(fs, folder.path(), highwater_storage::LogConfig::default()).unwrap();
        for topic in ["kept", "gone"] {
            log.create_topic(topic, 2, highwater_storage::TopicConfig::default()).unwrap();
        }

        let measures = LogGauges::new(log.clone(), folder.path().to_owned());
        let recorder = PrometheusBuilder::new().build_recorder();
        let scrape = || {
            metrics::with_local_recorder(&recorder, || measures.sample());
            text(&recorder.handle())
        };
        assert_eq!(scrape().matches("topic=\"gone\"").count(), 7);
        log.delete_topic("gone").unwrap();
        let left = scrape();
        assert_eq!(left.matches("topic=\"gone\"").count(), 0, "{left}");
        assert_eq!(left.matches("topic=\"kept\"").count(), 7, "{left}");
        log.create_topic("gone", 1, highwater_storage::TopicConfig::default()).unwrap();
        assert_eq!(scrape().matches("topic=\"gone\"").count(), 4);
    }

    #[test]
    fn process_memory_and_cpu_time_are_parsed() {
        assert_eq!(resident("Name:\tx\nVmRSS:\t    12 kB\n"), Some(12 * 1024));
        let stat = "7 (a b) c) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0";
        assert_eq!(cpu_seconds(stat), Some(3.0));
        assert_eq!((resident(""), cpu_seconds("")), (None, None));
        assert!(cpu_seconds(&std::fs::read_to_string("/proc/self/stat").unwrap()).is_some());
    }
}
