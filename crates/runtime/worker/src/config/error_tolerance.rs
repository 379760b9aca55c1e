//! Decides whether a record that cannot be processed is retried, is skipped or fails the task.
//!
//! The decision follows Kafka Connect's `errors.*` settings (KIP-298, KIP-610). This module
//! performs no I/O.

use std::time::Duration;

use highwater_connector::remedy::Action;
use highwater_connector::{Config, ConnectorError, ErrorKind, Retry, advice};

use super::keys;
use super::retry_policy::RetryPolicy;

/// The processing stage at which a record failed, with Kafka Connect's names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    TaskPoll,
    KafkaProduce,
    TaskPut,
    Transformation,
    KeyConverter,
    ValueConverter,
    HeaderConverter,
}

impl Stage {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::TaskPoll => "TASK_POLL",
            Self::KafkaProduce => "KAFKA_PRODUCE",
            Self::TaskPut => "TASK_PUT",
            Self::Transformation => "TRANSFORMATION",
            Self::KeyConverter => "KEY_CONVERTER",
            Self::ValueConverter => "VALUE_CONVERTER",
            Self::HeaderConverter => "HEADER_CONVERTER",
        }
    }

    /// Returns true if an error at this stage affects only one record, so that the next record may
    /// succeed.
    const fn affects_only_one_record(self) -> bool {
        !matches!(self, Self::TaskPut)
    }
}

/// The decision about a failed operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ToleranceDecision {
    /// Retry the operation after this delay.
    Again(Duration),
    /// Skip the record. It is logged and written to the dead-letter queue, if so configured.
    Skip,
    /// Fail the task.
    Stop,
}

/// The `errors.` settings of a connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ErrorTolerance {
    /// True if `errors.tolerance` is `all`.
    pub(crate) skips: bool,
    /// The retry limits for a failed operation, from `errors.retry.timeout` and
    /// `errors.retry.delay.max.ms`.
    pub(crate) retry: RetryPolicy,
    /// Whether failed records are logged (`errors.log.enable`).
    pub(crate) logs: bool,
    /// Whether the log line for a failed record includes the record's location
    /// (`errors.log.include.messages`).
    pub(crate) logs_records: bool,
}

impl ErrorTolerance {
    /// Reads the settings from a connector's worker keys.
    pub(crate) fn of(config: &Config) -> Self {
        let give_up_after =
            (config.int(keys::RETRY_TIMEOUT) >= 0).then(|| config.millis(keys::RETRY_TIMEOUT));
        Self {
            skips: config.text(keys::TOLERANCE) == "all",
            retry: RetryPolicy { cap: config.millis(keys::RETRY_DELAY_MAX), give_up_after },
            logs: config.flag(keys::LOG),
            logs_records: config.flag(keys::LOG_RECORDS),
        }
    }

    /// Decides how to handle an operation that failed at attempt number `attempt` (from 1).
    /// `failing_for` is the time since the first failure. `chance` is a random number in 0..1.
    pub(crate) fn judge(
        &self,
        stage: Stage,
        error: &ConnectorError,
        attempt: u32,
        failing_for: Duration,
        chance: f64,
    ) -> ToleranceDecision {
        let is_retriable = error.retry == Retry::Backoff;
        if is_retriable && let Some(delay) = self.retry.delay(attempt, failing_for, chance) {
            return ToleranceDecision::Again(delay);
        }

        // A wrong setting, such as a registry's login, fails every record. Skipping would drop them all.
        let is_misconfigured = error.kind == ErrorKind::Configuration;
        if self.skips && stage.affects_only_one_record() && !is_misconfigured {
            ToleranceDecision::Skip
        } else {
            ToleranceDecision::Stop
        }
    }

    /// Decides how to handle a record that a sink reports as bad.
    pub(crate) const fn judge_report(&self) -> ToleranceDecision {
        if self.skips { ToleranceDecision::Skip } else { ToleranceDecision::Stop }
    }
}

/// Appends the advice to set `errors.tolerance=all` to a non-retriable error about one record.
///
/// Call this only when the error stops the task, so that the advice never appears in a dead letter.
pub(crate) fn or_tolerated(mut error: ConnectorError) -> ConnectorError {
    // A registry rejects a schema for every record that has it, so the connector would skip them all.
    let may_affect_all = error.code == "SCHEMA_REGISTRY_REFUSED";
    // A sink's own advice can keep the records as dead letters, or say how to restore them.
    let is_advised = error.remedy.actions().any(sets_tolerance);

    if error.retry == Retry::Never && !may_affect_all && !is_advised {
        let tolerate = Action::set(keys::TOLERANCE, "all");
        error.remedy += advice!("; or, to skip such records, run {tolerate}");
    }
    error
}

fn sets_tolerance(action: &Action) -> bool {
    matches!(action, Action::Patch(settings) if settings.iter().any(|it| it.key == keys::TOLERANCE))
}

#[cfg(test)]
mod tests {
    use highwater_connect_data::DataError;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn tolerance(skips: bool, give_up_after: Option<Duration>) -> ErrorTolerance {
        let retry = RetryPolicy { cap: SECOND, give_up_after };
        ErrorTolerance { skips, retry, logs: false, logs_records: false }
    }

    fn passing() -> ConnectorError {
        ConnectorError::again("X", ErrorKind::Sink, "it is away")
    }

    fn lasting() -> ConnectorError {
        ConnectorError::stop("X", ErrorKind::Data, "it is odd", "mend it")
    }

    #[test]
    fn decision_depends_on_stage_error_and_tolerance() {
        let none = tolerance(false, Some(SECOND));
        let all = tolerance(true, Some(SECOND));
        let again = ToleranceDecision::Again(Duration::from_millis(300));
        for (stage, error, failing_for, with_none, with_all) in [
            (
                Stage::ValueConverter,
                lasting(),
                Duration::ZERO,
                ToleranceDecision::Stop,
                ToleranceDecision::Skip,
            ),
            (
                Stage::Transformation,
                lasting(),
                Duration::ZERO,
                ToleranceDecision::Stop,
                ToleranceDecision::Skip,
            ),
            (
                Stage::KeyConverter,
                lasting(),
                Duration::ZERO,
                ToleranceDecision::Stop,
                ToleranceDecision::Skip,
            ),
            (
                Stage::HeaderConverter,
                lasting(),
                Duration::ZERO,
                ToleranceDecision::Stop,
                ToleranceDecision::Skip,
            ),
            (
                Stage::TaskPut,
                lasting(),
                Duration::ZERO,
                ToleranceDecision::Stop,
                ToleranceDecision::Stop,
            ),
            (Stage::ValueConverter, passing(), Duration::ZERO, again, again),
            (Stage::TaskPut, passing(), Duration::ZERO, again, again),
            (
                Stage::ValueConverter,
                passing(),
                SECOND,
                ToleranceDecision::Stop,
                ToleranceDecision::Skip,
            ),
            (Stage::TaskPut, passing(), SECOND, ToleranceDecision::Stop, ToleranceDecision::Stop),
        ] {
            let judge =
                |tolerance: &ErrorTolerance| tolerance.judge(stage, &error, 1, failing_for, 1.0);
            assert_eq!(judge(&none), with_none, "none: {stage:?} {error} {failing_for:?}");
            assert_eq!(judge(&all), with_all, "all: {stage:?} {error} {failing_for:?}");
        }

        assert_eq!(
            (none.judge_report(), all.judge_report()),
            (ToleranceDecision::Stop, ToleranceDecision::Skip)
        );
    }

    #[test]
    fn a_wrong_setting_is_never_tolerated() {
        let error = ConnectorError::stop("X", ErrorKind::Configuration, "HTTP 401", "log in");
        let decision =
            tolerance(true, None).judge(Stage::ValueConverter, &error, 1, Duration::ZERO, 0.5);
        assert_eq!(decision, ToleranceDecision::Stop);
    }

    #[test]
    fn skipping_is_advised_for_a_bad_record() {
        let advised = or_tolerated(lasting());
        assert!(advised.remedy.actions().eq([&Action::set(keys::TOLERANCE, "all")]));
    }

    #[test]
    fn skipping_is_not_advised_beside_a_dead_letter_topic() {
        let settings = [(keys::TOLERANCE, "all"), ("errors.deadletterqueue.topic.name", "dead")];
        let remedy =
            highwater_connector::advice!("keep such records: {}", Action::set_all(&settings));
        let error = ConnectorError::stop("X", ErrorKind::Data, "it is odd", remedy.clone());
        assert_eq!(or_tolerated(error).remedy, remedy);
    }

    #[test]
    fn skipping_is_not_advised_if_the_registry_rejects_a_request() {
        let code = DataError::RegistryRefused(String::new()).code();
        let error = ConnectorError::stop(code, ErrorKind::Data, "HTTP 401", "correct the login");
        assert_eq!(or_tolerated(error).remedy, "correct the login");
    }

    #[test]
    fn transient_error_is_retried_forever_without_a_timeout() {
        let verdict =
            tolerance(true, None).judge(Stage::TaskPut, &passing(), 99, 9999 * SECOND, 0.5);
        assert!(matches!(verdict, ToleranceDecision::Again(_)));
    }
}
