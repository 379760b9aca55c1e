//! REST routes that run a command's own code inside the server. `hosted` is the mechanism, and the
//! other modules are the routes.

pub(super) mod hosted;
mod pipelines;
mod verify;

use axum::Router;

use crate::server::{CommandHost, Extensions, Plugins};

/// Returns the extensions of a server that has `plugins` and these routes.
pub(super) fn with(plugins: Plugins) -> Extensions {
    Extensions { plugins, routes: router }
}

fn router(host: CommandHost) -> Router {
    pipelines::routes().merge(verify::routes()).with_state(host)
}
