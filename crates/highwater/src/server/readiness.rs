//! Readiness of the server and of each component, with the reason if one is not ready (rule U4).

use std::sync::Arc;

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use highwater_api::health::{ComponentReadiness, NotReady, Ready};
use highwater_storage::Opening;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The lifecycle phases of a server, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Phase {
    /// The log is being opened.
    Log,
    /// The Kafka listeners are being opened.
    Kafka,
    /// The worker is reading its state topics.
    Worker,
    /// The streams are reading their definitions topic.
    Streams,
    /// All components are running.
    Ready,
    /// The server was asked to stop.
    Stopping,
}

/// The server's current phase and its progress. Clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct Readiness {
    phase: watch::Sender<Phase>,
    opening: Arc<Opening>,
    /// The latest reason for waiting on the external Kafka cluster. `None` with the embedded log.
    cluster: Arc<Mutex<Option<String>>>,
}

impl Readiness {
    /// Returns the state of a server in the first startup phase.
    pub(crate) fn new() -> Self {
        let phase = watch::Sender::new(Phase::Log);
        Self { phase, opening: Arc::default(), cluster: Arc::default() }
    }

    /// Returns the progress counters that opening the log updates.
    pub(crate) fn opening(&self) -> Arc<Opening> {
        Arc::clone(&self.opening)
    }

    /// Records that startup is waiting for the external Kafka cluster, for the reason `why`.
    pub(crate) fn wait_for(&self, why: String) {
        *self.cluster.lock() = Some(why);
        self.enter(Phase::Kafka);
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    /// Returns one sentence about the server's state.
    pub(crate) fn what(&self) -> String {
        match self.phase() {
            Phase::Ready => "the server is ready".to_owned(),
            Phase::Stopping => "the server is stopping".to_owned(),
            phase => {
                let waiting = self.parts().into_iter().find(|part| !part.ready);
                let ComponentReadiness { part: name, what, .. } = waiting.unwrap_or_default();
                debug_assert!(phase < Phase::Ready);
                format!("the server is starting: {name}: {what}")
            }
        }
    }

    fn parts(&self) -> [ComponentReadiness; 4] {
        match &*self.cluster.lock() {
            Some(why) => parts(self.phase(), "stored in Apache Kafka", why, "reachable"),
            None => {
                let opened = self.opening.opened();
                let all = self.opening.partitions();
                let log = log_text(self.phase(), opened, all);
                parts(self.phase(), &log, "opening the listeners", "listening")
            }
        }
    }

    /// Answers `GET /highwater/v1/health/ready`.
    pub(crate) fn answer(&self) -> Response {
        if self.phase() == Phase::Ready {
            return Json(Ready { ready: true, what: self.what(), parts: self.parts().into() })
                .into_response();
        }
        self.refusal()
    }

    /// Returns the 503 response of a server that is not ready. The body combines the fields of
    /// Kafka Connect's health check (KIP-1017), Connect's errors and Highwater's errors (rule U3).
    pub(crate) fn refusal(&self) -> Response {
        let stopping = self.phase() == Phase::Stopping;
        let (status, code, remedy) = if stopping {
            ("stopping", "SERVER_SHUTTING_DOWN", "start the server again: highwater server")
        } else {
            ("starting", "SERVER_STARTING", "retry in a few seconds")
        };
        let body = NotReady {
            status: status.to_owned(),
            error_code: StatusCode::SERVICE_UNAVAILABLE.as_u16(),
            message: self.what(),
            code: code.to_owned(),
            what: self.what(),
            kept: "everything in the log and all stored offsets".to_owned(),
            remedy: remedy.to_owned(),
            ready: false,
            parts: self.parts().into(),
        };
        let retry = [(header::RETRY_AFTER, HeaderValue::from_static("2"))];
        (StatusCode::SERVICE_UNAVAILABLE, retry, Json(body)).into_response()
    }
}

/// Describes the progress of opening the embedded log.
fn log_text(phase: Phase, opened: usize, partitions: usize) -> String {
    match (phase, partitions) {
        (Phase::Log, 0) => "reading the data folder".to_owned(),
        (Phase::Log, all) => format!("recovering, {opened} of {all} partitions are open"),
        (_, all) => format!("{all} partitions were opened"),
    }
}

/// Returns the readiness of all components, in startup order.
fn parts(
    phase: Phase,
    log: &str,
    kafka_starting: &str,
    kafka_ready: &str,
) -> [ComponentReadiness; 4] {
    let part = |name: &str,
                own_phase: Phase,
                waiting_text: &str,
                starting_text: &str,
                ready_text: &str| {
        let what = match phase {
            Phase::Stopping => "stopping",
            phase if phase < own_phase => waiting_text,
            phase if phase == own_phase => starting_text,
            _ => ready_text,
        };
        ComponentReadiness {
            part: name.to_owned(),
            ready: phase > own_phase && phase != Phase::Stopping,
            what: what.to_owned(),
        }
    };
    [
        part("log", Phase::Log, "", log, log),
        part("kafka", Phase::Kafka, "waiting for the log", kafka_starting, kafka_ready),
        part(
            "worker",
            Phase::Worker,
            "waiting for the log",
            "reading the configuration, offset and status topics",
            "running",
        ),
        part(
            "streams",
            Phase::Streams,
            "waiting for the worker",
            "reading the stream definitions topic",
            "running",
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn component_reports_its_activity_or_what_it_waits_for() {
        let parts = parts(Phase::Log, &log_text(Phase::Log, 3, 17), "", "");
        assert_eq!(parts[0].what, "recovering, 3 of 17 partitions are open");
        assert_eq!(parts[2].what, "waiting for the log");
        assert!(parts.iter().all(|part| !part.ready));
    }

    #[test]
    fn a_server_is_ready_when_all_its_parts_are() {
        for (phase, ready) in [
            (Phase::Worker, [true, true, false, false]),
            (Phase::Ready, [true; 4]),
            (Phase::Stopping, [false; 4]),
        ] {
            assert_eq!(parts(phase, "", "", "").map(|part| part.ready), ready, "{phase:?}");
        }
    }

    #[test]
    fn waiting_for_kafka_is_reported_with_the_reason() {
        let readiness = Readiness::new();
        readiness.wait_for("no broker at a:1 answered".to_owned());
        let what = readiness.what();
        assert_eq!(what, "the server is starting: kafka: no broker at a:1 answered");
        readiness.enter(Phase::Ready);
        assert_eq!(readiness.parts()[0].what, "stored in Apache Kafka");
        assert_eq!(readiness.parts()[1].what, "reachable");
    }

    #[test]
    fn unready_server_responds_503_with_the_reason() {
        let readiness = Readiness::new();
        assert_eq!(readiness.answer().status(), StatusCode::SERVICE_UNAVAILABLE);
        readiness.enter(Phase::Worker);
        assert!(readiness.what().contains("reading the configuration"), "{}", readiness.what());
        readiness.enter(Phase::Ready);
        assert_eq!(readiness.answer().status(), StatusCode::OK);
    }
}
