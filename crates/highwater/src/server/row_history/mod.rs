//! The search for the changes of one row in a trail.

use axum::Router;
use highwater_kafka::Bootstrap;
use highwater_worker::Worker;

pub(super) fn router(_bootstrap: &Bootstrap, _worker: Worker) -> Router {
    Router::new()
}
