//! Renders the measurements of `freshness` in Prometheus' text format. Times are converted at each
//! scrape, so that staleness grows even if a measurement hangs.

use std::fmt::Write as _;

use jiff::Timestamp;

use crate::status::{Freshness, FreshnessBook};
use crate::task::events::{RECOVERIES, RECOVERIES_MEANING};
use crate::telemetry::escaped_label;

struct Gauge {
    name: &'static str,
    value: fn(&Freshness, Timestamp) -> Option<f64>,
    meaning: &'static str,
}

fn seconds(from: Timestamp, to: Timestamp) -> f64 {
    to.duration_since(from).as_secs_f64()
}

const GAUGES: [Gauge; 8] = [
    Gauge {
        name: "highwater_sink_staleness_seconds",
        value: |it, now| Some(seconds(it.stale_since?, now)),
        meaning: "Age of the time up to which a sink's target has every change, by connector; counts \
                  from the first measurement while no such time is known",
    },
    Gauge {
        name: "highwater_sink_retention_left_seconds",
        value: |it, now| Some(seconds(now, it.expires_at?)),
        meaning: "Time until a sink's oldest unconfirmed record passes its topic's retention time, by \
                  connector; negative afterwards, and absent if no record waits",
    },
    Gauge {
        name: "highwater_sink_lost_records",
        value: |it, _| Some(it.lost_records? as f64),
        meaning: "Offsets that were deleted before a sink confirmed them, by connector",
    },
    Gauge {
        name: "highwater_source_staleness_seconds",
        value: |it, now| Some(seconds(it.source_stale_since?, now)),
        meaning: "Age of the time up to which a source has written every change to the log, by \
                  connector; counts from the first measurement while no such time is known",
    },
    Gauge {
        name: "highwater_source_silent_seconds",
        value: |it, now| Some(seconds(it.silent_since?, now)),
        meaning: "Time for which a running source has neither delivered a record nor proved that it \
                  has none, by connector; absent unless that proof is overdue",
    },
    Gauge {
        name: "highwater_source_purge_left_seconds",
        value: |it, now| Some(seconds(now, it.purged_at?)),
        meaning: "Time until the database may purge changes that a source has not read, by connector; \
                  absent if its log retention is unknown",
    },
    Gauge {
        name: "highwater_source_retained_bytes",
        value: |it, _| Some(it.retained_bytes? as f64),
        meaning: "WAL that a source's replication slot retains, by connector",
    },
    Gauge {
        name: "highwater_source_retained_limit_bytes",
        value: |it, _| Some(it.retained_limit_bytes? as f64),
        meaning: "Retained WAL at which a source's slot is invalidated, by connector; absent without a \
                  limit",
    },
];

/// Registers the descriptions of the worker's metrics with the recorder.
pub fn describe_metrics() {
    crate::telemetry::counters::describe_metrics();
    metrics::describe_counter!(RECOVERIES, RECOVERIES_MEANING);
    for Gauge { name, meaning, .. } in &GAUGES {
        metrics::describe_gauge!(*name, *meaning);
    }
}

pub(crate) fn text(book: &FreshnessBook, now: Timestamp) -> String {
    let mut text = String::new();
    for Gauge { name, value, meaning } in &GAUGES {
        let mut series = String::new();
        for (connector, freshness) in book {
            if let Some(value) = value(freshness, now) {
                let _ = writeln!(
                    series,
                    "{name}{{connector=\"{}\"}} {value}",
                    escaped_label(connector)
                );
            }
        }
        if !series.is_empty() {
            let _ = writeln!(text, "# HELP {name} {meaning}\n# TYPE {name} gauge\n{series}");
        }
    }
    text
}
