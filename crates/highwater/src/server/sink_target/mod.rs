//! Reports a sink's target and its tables.

use axum::Router;
use highwater_kafka::Bootstrap;
use highwater_worker::Worker;

pub(super) fn router(_bootstrap: &Bootstrap, _worker: Worker) -> Router {
    Router::new()
}
