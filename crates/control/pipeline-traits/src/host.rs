//! The limits that a server's operator sets for its destinations (rule A4).

use std::path::PathBuf;
use std::sync::Arc;

use highwater_connector::AllowedPaths;
use highwater_kafka_client::Bootstrap;

use crate::cluster::Cluster;

/// The setting that lists the folders inside which connectors may open files.
pub const ALLOWED_PATHS: &str = "worker.allowed_paths";
/// The setting that lists the variables to which configurations may refer.
pub const ALLOWED_ENV: &str = "worker.allowed_env";

/// Something that a destination needs the server to allow. A foreground server allows it by itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Permission {
    /// A folder.
    Folder(PathBuf),
    /// A URL and the paths below it.
    Url(String),
    /// An environment variable with a secret.
    Variable(&'static str),
}

/// Returns the reason why a URL must not be contacted.
pub type UrlCheck = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// A server as its destinations see it.
#[derive(Clone)]
pub struct Host {
    /// The folders that a sink may use.
    pub allowed_paths: AllowedPaths,
    /// The check of each URL that a sink contacts.
    pub check_url: UrlCheck,
    /// The folder for disposable files. A server on Apache Kafka has none.
    pub cache: Option<PathBuf>,
    log: Bootstrap,
}

impl Host {
    /// Describes a server without a cache.
    pub fn new(allowed_paths: AllowedPaths, check_url: UrlCheck, log: Bootstrap) -> Self {
        Self { allowed_paths, check_url, cache: None, log }
    }

    /// Returns clients of the server's log.
    pub fn cluster(&self) -> Cluster {
        Cluster::new(&self.log)
    }

    /// Returns the id of the server's log, which tells its sinks from those of other servers.
    pub async fn cluster_id(&self) -> Result<String, String> {
        let id = self.cluster().admin.cluster_id().await;
        id.map_err(|error| format!("the cluster's id cannot be read: {error}"))
    }
}
