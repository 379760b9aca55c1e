//! Typed calls of the routes for connectors and streams. They pass through [`Server`], so the server
//! checks the caller's rights.

use highwater_api::{ConnectorOffset, ConnectorOffsets, ConnectorState, ConnectorStatus};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::connector::Connector;
use crate::error::{CommandError, Exit};
use crate::remedy::RETRY;
use crate::server::plugins::PluginKey;
use crate::server::{Server, decode, existing, fetch, own_path, path, status, stream_path};
use crate::text::{items, plain, segment};

type Result<T> = std::result::Result<T, CommandError>;

const CONNECTORS: &str = "/connectors?expand=info";

/// An entry in the list of streams.
#[derive(Deserialize)]
pub struct ListedStream {
    /// The stream's name.
    pub name: String,
    /// Its definition, or null if the server does not show it.
    #[serde(default, rename = "details")]
    pub definition: Value,
}

/// A server's connectors and streams.
#[derive(Clone, Copy)]
pub struct Client<'a> {
    api: &'a dyn Server,
}

impl<'a> Client<'a> {
    /// Wraps a server.
    pub const fn new(api: &'a dyn Server) -> Self {
        Self { api }
    }

    /// Lists the connectors that the caller may see.
    pub async fn connectors(self) -> Result<Vec<Connector>> {
        Ok(Connector::all(&self.api.get(CONNECTORS).await?))
    }

    /// Lists the connectors without waiting for a server that is starting.
    pub async fn connectors_now(self) -> Result<Vec<Connector>> {
        Ok(Connector::all(&self.api.send(Method::GET, CONNECTORS, None).await?))
    }

    /// Returns a connector that must exist. Its secrets are masked.
    pub async fn connector(self, name: &str) -> Result<Connector> {
        Ok(Connector::new(name, self.api.get(&path(name, "/config")).await?))
    }

    /// Returns a connector's settings with masked secrets, or `None` if it does not exist.
    pub async fn config(self, name: &str) -> Result<Option<Value>> {
        existing(self.api.get(&path(name, "/config")).await)
    }

    /// Returns a connector's settings without waiting for a server that is starting.
    pub async fn config_now(self, name: &str) -> Result<Option<Value>> {
        existing(self.api.send(Method::GET, &path(name, "/config"), None).await)
    }

    /// Returns the status of a connector and its tasks.
    pub async fn status(self, name: &str) -> Result<ConnectorStatus> {
        fetch(self.api, &path(name, "/status")).await
    }

    /// Returns the error that keeps a connector from running.
    pub async fn failure(self, name: &str) -> Result<Option<CommandError>> {
        Ok(status::failure(name, &self.api.get(&path(name, "/status")).await?, RETRY))
    }

    /// Creates a connector that does nothing until it is resumed.
    pub async fn create_stopped(self, name: &str, config: &Value) -> Result<()> {
        let request =
            json!({ "name": name, "config": config, "initial_state": ConnectorState::Stopped });
        self.api.call(Method::POST, "/connectors", Some(&request)).await.map(drop)
    }

    /// Replaces a connector's settings.
    pub async fn put_config(self, name: &str, config: &Value) -> Result<()> {
        self.api.call(Method::PUT, &path(name, "/config"), Some(config)).await.map(drop)
    }

    /// Stops a connector, without waiting for its tasks.
    pub async fn stop(self, name: &str) -> Result<()> {
        self.act(Method::PUT, name, "/stop").await
    }

    /// Pauses a connector, without waiting for its tasks.
    pub async fn pause(self, name: &str) -> Result<()> {
        self.act(Method::PUT, name, "/pause").await
    }

    /// Resumes a connector, without waiting for its tasks.
    pub async fn resume(self, name: &str) -> Result<()> {
        self.act(Method::PUT, name, "/resume").await
    }

    /// Restarts a connector with its tasks, without waiting for them.
    pub async fn restart(self, name: &str) -> Result<()> {
        self.act(Method::POST, name, "/restart?includeTasks=true").await
    }

    /// Deletes a connector, but not its offsets. Succeeds if it does not exist.
    pub async fn delete(self, name: &str) -> Result<()> {
        if_found(self.act(Method::DELETE, name, "").await).map(drop)
    }

    /// Deletes a source with its offset and its position in the database, such as a slot. Returns the
    /// server's sentence about that position. Succeeds if the source does not exist.
    pub async fn release(self, name: &str) -> Result<Option<String>> {
        let answer = self.api.call(Method::DELETE, &path(name, "?release=true"), None).await;
        Ok(existing(answer)?.unwrap_or_default()["released"].as_str().map(str::to_owned))
    }

    /// Returns a connector's stored offsets.
    pub async fn offsets(self, name: &str) -> Result<Vec<ConnectorOffset>> {
        Ok(fetch::<ConnectorOffsets>(self.api, &path(name, "/offsets")).await?.offsets)
    }

    /// Returns true if a connector has stored an offset.
    pub async fn has_offset(self, name: &str) -> Result<bool> {
        Ok(!self.offsets(name).await?.is_empty())
    }

    /// Deletes the offsets of a stopped connector.
    pub async fn reset_offsets(self, name: &str) -> Result<()> {
        self.act(Method::DELETE, name, "/offsets").await
    }

    /// Returns true if the server's plugin is known to have a setting.
    pub async fn plugin_has_key(self, class: &str, key: &str) -> bool {
        let route = format!("/connector-plugins/{}/config", segment(class));
        let keys = fetch::<Vec<PluginKey>>(self.api, &route).await;
        keys.is_ok_and(|keys| keys.iter().any(|known| known.name == key))
    }

    /// Has a webhook sink send its test request, and returns the result.
    pub async fn test_webhook(self, name: &str) -> Result<Value> {
        self.api.call(Method::POST, &own_path(name, "/test"), None).await
    }

    /// Lists the streams that the caller may see.
    pub async fn streams(self) -> Result<Vec<ListedStream>> {
        let answer = self.api.get("/services/v2/stream").await?;
        items(&answer["response"]["items"]).iter().map(decode).collect()
    }

    /// Returns a stream's definition, or `None` if it does not exist.
    pub async fn stream(self, name: &str) -> Result<Option<Value>> {
        let answer = existing(self.api.get(&stream_path(name)).await)?;
        Ok(answer.map(|answer| answer["response"].clone()))
    }

    /// Creates a stream, and returns the titles of the warnings.
    pub async fn create_stream(self, name: &str, definition: &Value) -> Result<Vec<String>> {
        self.write_stream(Method::POST, name, definition).await
    }

    /// Changes a stream, and returns the titles of the warnings.
    pub async fn patch_stream(self, name: &str, patch: &Value) -> Result<Vec<String>> {
        self.write_stream(Method::PATCH, name, patch).await
    }

    /// Deletes a stream. Succeeds if it does not exist.
    pub async fn delete_stream(self, name: &str) -> Result<()> {
        existing(self.api.call(Method::DELETE, &stream_path(name), None).await).map(drop)
    }

    /// Asks for the plan of a pipeline's recovery once, and discards it. That makes the server
    /// update its record of the pipeline's rules.
    pub async fn refresh_rules(self, pipeline: &str) -> Result<()> {
        let route = format!("/highwater/v1/pipelines/{}/recover", segment(pipeline));
        self.api.send(Method::POST, &route, Some(&json!({}))).await.map(drop)
    }

    /// Returns true if the server says that the caller's grants may hide connectors or streams.
    pub async fn has_partial_view(self) -> Result<bool> {
        let overview = existing(self.api.get("/highwater/v1/overview/granted").await)?;
        Ok(overview.is_some_and(|overview| overview["pipelines_complete"] == false))
    }

    /// Returns true if the server has its web console turned on.
    pub async fn has_console(self) -> bool {
        self.api.get("/console/assets/icon.svg").await.is_ok()
    }

    async fn act(self, method: Method, name: &str, action: &str) -> Result<()> {
        self.api.call(method, &path(name, action), None).await.map(drop)
    }

    async fn write_stream(self, method: Method, name: &str, body: &Value) -> Result<Vec<String>> {
        let answer = self.api.call(method, &stream_path(name), Some(body)).await?;
        Ok(items(&answer["messages"]).iter().map(|warning| plain(&warning["title"])).collect())
    }
}

/// Converts the error for a missing resource into `None`.
pub fn if_found<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(error) if error.exit == Exit::NotFound => Ok(None),
        answer => answer.map(Some),
    }
}
