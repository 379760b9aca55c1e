//! Detects a source transaction that can never finish within the Kafka transaction timeout.

use highwater_connector::remedy::RESTART_CONNECTOR;
use highwater_connector::{ConnectorError, Retry, SourceOffset, advice};

use crate::config::{Boundary, Delivery, Transactions};
use crate::storage::TRANSACTION_TIMED_OUT;

/// The stored offset of an exactly-once task at its last Kafka transaction timeout, if there was
/// one.
#[derive(Debug, Default)]
pub(crate) struct Overlong(Option<Option<SourceOffset>>);

impl Overlong {
    /// Decides whether a task's error is permanent. `position` is the source offset at which the
    /// task started.
    ///
    /// With `transaction.boundary=connector`, a second Kafka transaction timeout at the same offset
    /// is permanent. The source transaction is then too long to finish within the timeout.
    pub(crate) fn classify(
        &mut self,
        error: ConnectorError,
        position: Option<&SourceOffset>,
        delivery: &Delivery,
    ) -> ConnectorError {
        if error.code != TRANSACTION_TIMED_OUT {
            return error;
        }

        let before = self.0.replace(position.cloned());
        let Delivery::ExactlyOnce(Transactions { boundary: Boundary::Connector, timeout }) =
            delivery
        else {
            return error;
        };
        if before.is_none_or(|before| before.as_ref() != position) {
            return error;
        }

        let what = format!(
            "{}; this also happened earlier at the same position: a source transaction takes longer than {} \
             ms and would be retried forever",
            error.what,
            timeout.as_millis()
        );
        let remedy = advice!(
            "set transaction.boundary=poll, or raise the connector's \
             producer.override.transaction.timeout.ms, then {RESTART_CONNECTOR}"
        );
        ConnectorError { retry: Retry::Never, what, remedy, ..error }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use highwater_connector::ErrorKind;

    use super::*;

    fn at(lsn: u64) -> SourceOffset {
        let mut offset = SourceOffset::default();
        offset.set("lsn", lsn);
        offset
    }

    fn delivery(boundary: Boundary) -> Delivery {
        Delivery::ExactlyOnce(Transactions { boundary, timeout: Duration::from_secs(60) })
    }

    fn late() -> ConnectorError {
        ConnectorError::again(TRANSACTION_TIMED_OUT, ErrorKind::Log, "it was open for too long")
    }

    #[test]
    fn second_timeout_at_the_same_position_stops_the_task() {
        let mut overlong = Overlong::default();
        let by_source = delivery(Boundary::Connector);
        let mut judged = |error, lsn| overlong.classify(error, Some(&at(lsn)), &by_source);
        assert_eq!(judged(late(), 1).retry, Retry::Backoff);
        assert_eq!(judged(late(), 2).retry, Retry::Backoff, "it has moved");
        let other = ConnectorError::again("LOG_UNREACHABLE", ErrorKind::Log, "it is away");
        assert_eq!(judged(other, 2).code, "LOG_UNREACHABLE");
        let stopped = judged(late(), 2);
        assert_eq!(stopped.retry, Retry::Never);
        assert!(stopped.what.contains("takes longer than 60000 ms"), "{}", stopped.what);
    }

    #[test]
    fn timeouts_with_poll_boundary_are_always_retried() {
        let mut overlong = Overlong::default();
        for _ in 0..3 {
            let judged = overlong.classify(late(), None, &delivery(Boundary::Poll));
            assert_eq!(judged.retry, Retry::Backoff);
        }
    }
}
