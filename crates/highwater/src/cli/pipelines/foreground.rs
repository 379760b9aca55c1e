//! Finds the server of a command, or runs one in its process.

use axum::http::Method;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::Permission;
use highwater_pipeline_traits::server::DEFAULT_URL;
use serde_json::Value;

use crate::cli::api::{Api, is_refused};
use crate::cli::args::Cli;
use crate::cli::args::capture::ForegroundArguments;
use crate::output;
use crate::server::{self, Registry};
use crate::settings::ServerFlags;

/// Runs `work` against the server at `--url`.
///
/// If `foreground` is given and no server listens at the default address or at `--http-listen`, a
/// server is first started in this process.
///
/// `work` receives the API client, the response to `GET /`, and whether the server runs in this
/// process.
pub(super) async fn with_server(
    cli: &Cli,
    foreground: Option<&ForegroundArguments>,
    also_allowed: Vec<Permission>,
    registry: &Registry,
    work: impl AsyncFnOnce(&Api, Value, bool) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let Some(arguments) = foreground else {
        let api = Api::of(cli)?;
        return work(&api, api.get("/").await?, false).await;
    };

    let url = arguments.http_listen.map_or_else(|| cli.url.clone(), |it| format!("http://{it}"));
    let api = Api::at(cli, &url)?;
    let may_start_server = arguments.http_listen.is_some() || url == DEFAULT_URL;
    // `get` waits briefly for a server that is just starting, and `send` does not. With these flags the user
    // expects a foreground server, so there is no reason to wait.
    let expects_own_server = arguments.http_listen.is_some() || arguments.data_dir.is_some();
    let root = if expects_own_server {
        api.send(Method::GET, "/", None).await
    } else {
        api.get("/").await
    };

    // Use the server at `url`, unless nothing listens there and this command may start one.
    if !root.as_ref().is_err_and(|error| may_start_server && is_refused(error)) {
        let root = api.get("/").await?;
        if arguments.data_dir.is_some() || arguments.config.is_some() {
            output::note(&format!(
                "using the server at {url}; --data-dir and --config are ignored"
            ));
        }
        return work(&api, root, false).await;
    }

    let flags = ServerFlags {
        config: arguments.config.clone(),
        data_dir: arguments.data_dir.clone(),
        http_listen: arguments.http_listen,
        kafka_listen: arguments.kafka_listen,
        also_allowed,
        // The connectors' errors and warnings are printed from their status.
        log_level: std::env::var("HIGHWATER_LOG")
            .ok()
            .or(Some("error,highwater_worker=off".to_owned())),
        ..ServerFlags::default()
    };
    server::run_with(&flags, registry, async |url| {
        let api = Api::at(cli, &url)?;
        work(&api, api.get("/").await?, true).await
    })
    .await
}
