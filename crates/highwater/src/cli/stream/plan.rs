//! `highwater stream plan`: estimates how long a consumer can be offline without losing records.
//!
//! The trail topic's retention must exceed the outage plus the time to detect and fix it. A margin
//! is added for the backlog and for maintenance.
//!
//! After an outage of length H, a consumer needs H·r/(1−r) to catch up. Here r is the source's
//! write rate divided by the consumer's read rate.

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::fetch;
use highwater_streams::Retention;
use jiff::SignedDuration;
use serde::Serialize;
use serde_json::json;

use crate::cli::api::{Api, segment};
use crate::cli::args::Objective;
use crate::output::{self, Report};

/// An estimate of how long a consumer can be offline, and of the retention that it needs. An
/// unbounded value is infinity, which is null in JSON.
#[derive(PartialEq, Debug, Serialize)]
struct RetentionPlan {
    kept_seconds: f64,
    catch_up_seconds: f64,
    needed_seconds: f64,
    needed_bytes: f64,
    may_be_offline_seconds: f64,
    enough: bool,
}

impl RetentionPlan {
    fn of(trail: &Retention, objective: &Objective) -> Self {
        let kept_seconds = trail.kept_seconds().unwrap_or(f64::INFINITY);
        // This is r in the module's formula.
        let load =
            trail.drain_per_second.map_or(0.0, |drain| (trail.records_per_second / drain).min(1.0));
        // The retention that each second of the outage needs, including the catch-up and the margin.
        let retention_factor = (1.0 + f64::from(objective.margin) / 100.0) / (1.0 - load);
        let outage_seconds = (objective.offline + objective.response).max(1.0);
        Self {
            kept_seconds,
            catch_up_seconds: outage_seconds * load / (1.0 - load),
            needed_seconds: outage_seconds * retention_factor,
            needed_bytes: outage_seconds * retention_factor * trail.bytes_per_second,
            may_be_offline_seconds: (kept_seconds / retention_factor - objective.response).max(0.0),
            enough: kept_seconds > outage_seconds * retention_factor,
        }
    }

    fn verdict(&self, trail: &Retention) -> String {
        if self.enough {
            return "enough".to_owned();
        }
        if self.needed_seconds.is_infinite() {
            return "NOT ENOUGH at any setting: the consumer is not faster than the source"
                .to_owned();
        }

        // Suggests a new value for a limit, if that limit is too low.
        let raise = |name, limit: Option<f64>, needed: f64, unit: f64| {
            limit
                .filter(|it| *it <= needed)
                .map(|_| format!(" {name}={:.0}", rounded_up(needed) * unit))
        };
        let time = raise("retention.ms", trail.limit_seconds, self.needed_seconds, 1_000.0);
        let size = raise("retention.bytes", trail.limit_bytes, self.needed_bytes, 1.0);
        format!(
            "NOT ENOUGH: highwater topic set {}{} (add --bootstrap and credentials if the log requires them)",
            trail.topic,
            time.into_iter().chain(size).collect::<String>()
        )
    }

    fn text(&self, trail: &Retention, objective: &Objective) -> String {
        let Objective { offline, response, margin, .. } = *objective;
        let rate = trail.records_per_second;
        let daily = size(trail.bytes_per_second * 86_400.0);
        let catching_up = match trail.drain_per_second {
            Some(drain) => {
                format!("{} at {drain:.0} records per second", time(self.catch_up_seconds))
            }
            None => {
                "not included: no connection has had to catch up yet; pass --drain-rate".to_owned()
            }
        };
        let sum = format!(
            "{} offline + {} to respond + catching up + {margin} %",
            time(offline),
            time(response)
        );
        let compaction_note =
            if trail.compacted { ", but only the newest record of each key" } else { "" };
        output::facts(&[
            (
                "written",
                format!(
                    "{rate:.1} records per second, {daily} per day, measured over {}",
                    time(trail.measured_seconds)
                ),
            ),
            (
                "kept",
                format!("{} in topic {}{compaction_note}", time(self.kept_seconds), trail.topic),
            ),
            ("catching up", catching_up),
            (
                "needed",
                format!("{}, {}: {sum}", time(self.needed_seconds), size(self.needed_bytes)),
            ),
            ("may be offline", time(self.may_be_offline_seconds)),
            ("retention is", self.verdict(trail)),
        ])
    }
}

/// Adds 10 % and rounds up to two significant digits, because the write rate fluctuates.
fn rounded_up(number: f64) -> f64 {
    let step = 10_f64.powf(number.max(10.0).log10().floor() - 1.0);
    (number * 1.1 / step).ceil() * step
}

fn time(seconds: f64) -> String {
    SignedDuration::try_from_secs_f64(seconds.round())
        .map_or_else(|_| "forever".to_owned(), |time| format!("{time:#}"))
}

fn size(bytes: f64) -> String {
    if bytes.is_finite() { format!("{:.2} GB", bytes / 1e9) } else { "unlimited size".to_owned() }
}

pub(crate) async fn run(
    api: &Api,
    name: &str,
    objective: &Objective,
) -> Result<Report, CommandError> {
    let path = format!("/highwater/v1/streams/{}/retention", segment(name));
    let mut trail: Retention = fetch(api, &path).await?;
    trail.drain_per_second = objective.drain_rate.map(f64::from).or(trail.drain_per_second);
    let plan = RetentionPlan::of(&trail, objective);
    Ok(Report::new(json!({"trail": trail, "plan": plan}), plan.text(&trail, objective)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: f64 = 3_600.0;
    const DAY_AND_A_HALF: Objective =
        Objective { offline: 24.0 * HOUR, response: 12.0 * HOUR, margin: 0, drain_rate: None };

    fn trail(hours: f64) -> Retention {
        Retention {
            limit_seconds: Some(hours * HOUR),
            records_per_second: 10.0,
            bytes_per_second: 1_000.0,
            ..Retention::default()
        }
    }

    #[test]
    fn a_day_offline_and_twelve_hours_to_respond_need_more_than_36_hours() {
        assert!(!RetentionPlan::of(&trail(36.0), &DAY_AND_A_HALF).enough);
        let plan = RetentionPlan::of(&trail(37.0), &DAY_AND_A_HALF);
        assert_eq!((plan.enough, plan.may_be_offline_seconds), (true, 25.0 * HOUR));
        let careful = Objective { margin: 25, ..DAY_AND_A_HALF };
        assert_eq!(RetentionPlan::of(&trail(37.0), &careful).needed_seconds, 45.0 * HOUR);
    }

    #[test]
    fn catch_up_time_is_included_and_a_slow_consumer_never_catches_up() {
        let plan = |drain| {
            RetentionPlan::of(
                &Retention { drain_per_second: Some(drain), ..trail(168.0) },
                &DAY_AND_A_HALF,
            )
        };
        assert_eq!(
            (plan(20.0).catch_up_seconds, plan(20.0).may_be_offline_seconds),
            (36.0 * HOUR, 72.0 * HOUR)
        );
        assert_eq!((plan(9.0).enough, plan(9.0).may_be_offline_seconds), (false, 0.0));
    }

    #[test]
    fn advice_raises_the_limit_that_is_reached_first() {
        let small =
            Retention { limit_bytes: Some(3.6e6), topic: "shop".to_owned(), ..trail(168.0) };
        let plan = RetentionPlan::of(&small, &DAY_AND_A_HALF);
        assert_eq!(plan.kept_seconds, HOUR);
        assert!(plan.verdict(&small).contains("shop retention.bytes=150000000 "));
    }
}
