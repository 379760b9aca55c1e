//! The gauges that the worker publishes through the `metrics` facade. Per-task metrics are in
//! `registry`.

use metrics::describe_gauge;

use super::registry;

/// Registers the descriptions of the connectors' and tasks' metrics with the recorder.
pub(crate) fn describe_metrics() {
    registry::describe();
    describe_gauge!(
        RUNNING,
        "1 if the task is running, otherwise 0, by connector and task; a connector without tasks reports task 0"
    );
    describe_gauge!(
        WANTED,
        "1 if the connector should be running, 0 if an operator has paused or stopped it, by connector"
    );
    describe_gauge!(
        LEFT_SLOTS,
        "Replication slots that deleted connectors have left behind, and that are not known to be dropped"
    );
}

const LEFT_SLOTS: &str = "highwater_connector_slots_left_behind";
const RUNNING: &str = "highwater_connector_running";
const WANTED: &str = "highwater_connector_wanted";

/// Sets the number of slots that deleted connectors have left behind.
pub(crate) fn left_slots(count: usize) {
    metrics::gauge!(LEFT_SLOTS).set(u32::try_from(count).unwrap_or(u32::MAX));
}

/// Marks a task as removed by setting its gauge to NaN. The server omits NaN from its output,
/// whereas 0 would keep alerts firing.
pub(crate) fn gone(connector: &str, task: u32) {
    running_gauge(connector, task).set(f64::NAN);
}

/// Sets whether the connector should be running.
pub(crate) fn wanted(connector: &str, wanted: bool) {
    wanted_gauge(connector).set(if wanted { 1.0 } else { 0.0 });
}

/// Marks a connector as removed from this worker, as [`gone`] does for a task.
pub(crate) fn connector_gone(connector: &str) {
    gone(connector, 0);
    wanted_gauge(connector).set(f64::NAN);
}

/// Doubles backslashes in a label, because the exporter drops one that precedes a quote or another
/// backslash.
fn label(connector: &str) -> String {
    connector.replace('\\', r"\\")
}

fn wanted_gauge(connector: &str) -> metrics::Gauge {
    metrics::gauge!(WANTED, "connector" => label(connector))
}

/// Sets whether a task is running.
pub(crate) fn running(connector: &str, task: u32, running: bool) {
    running_gauge(connector, task).set(if running { 1.0 } else { 0.0 });
}

fn running_gauge(connector: &str, task: u32) -> metrics::Gauge {
    metrics::gauge!(RUNNING, "connector" => label(connector), "task" => task.to_string())
}
