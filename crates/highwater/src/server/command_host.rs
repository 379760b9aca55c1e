//! The interface through which the command line, which is above this module, adds REST routes.

use std::net::SocketAddr;

use axum::Router;
use highwater_connector::AllowedPaths;
use highwater_http_sink::AllowedUrls;
use highwater_worker::Worker;

use super::Plugins;
use crate::settings::Settings;

/// The parts of a server that its starter supplies.
#[derive(Clone, Copy)]
pub(crate) struct Extensions {
    pub(crate) plugins: Plugins,
    /// Builds the routes that run commands. They pass the same access checks as all others.
    pub(crate) routes: fn(CommandHost) -> Router,
}

/// The server as the commands that run inside it see it.
#[derive(Clone)]
pub(crate) struct CommandHost {
    /// All routes, with the access checks in front of them.
    pub(crate) api: Router,
    /// The address at which clients reach the server, for suggested commands.
    pub(crate) url: String,
    pub(crate) plugins: Plugins,
    pub(crate) worker: Worker,
    pub(crate) allowed_paths: AllowedPaths,
    pub(crate) allowed_urls: AllowedUrls,
}

impl CommandHost {
    pub(super) fn new(
        settings: &Settings,
        address: SocketAddr,
        api: Router,
        plugins: Plugins,
        worker: Worker,
    ) -> Self {
        let scheme = if settings.http_security.is_secure() { "https" } else { "http" };
        Self {
            api,
            url: format!("{scheme}://{}", settings.reached_at(address)),
            plugins,
            worker,
            allowed_paths: settings.allowed_paths(),
            allowed_urls: settings.allowed_urls.clone(),
        }
    }
}
