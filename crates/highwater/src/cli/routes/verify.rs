//! The routes that run `highwater verify`.

use axum::Router;

use crate::server::CommandHost;

pub(super) fn routes() -> Router<CommandHost> {
    Router::new()
}
