//! Chooses the brokers of a `topic` command: those of `--bootstrap`, or of the server at `--url`.

use std::path::Path;

use crate::cli::api::Api;
use crate::cli::args::{Cli, TopicArguments};
use crate::error::{CliError, Exit};
use crate::kafka::{Cluster, bootstrap};
use crate::output;

const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";

pub(super) async fn connect(cli: &Cli, arguments: &TopicArguments) -> Result<Cluster, CliError> {
    let config = arguments.kafka_config.as_deref();
    if !cli.url_selects_brokers {
        let addresses = arguments.bootstrap.as_deref().unwrap_or(DEFAULT_BOOTSTRAP);
        return Ok(Cluster::new(&bootstrap("--bootstrap", addresses, config)?));
    }
    of_server(&Api::of(cli)?, config).await
}

/// Returns the cluster in which a server keeps its topics. `config` is a file of client properties.
pub(crate) async fn of_server(api: &Api, config: Option<&Path>) -> Result<Cluster, CliError> {
    let by_hand = "specify the brokers with --bootstrap HOST:PORT";
    let ask = async |path| {
        let answer = api.get(path).await;
        answer.map_err(|error| CliError {
            remedy: format!("{}; or {by_hand}", error.remedy),
            ..error
        })
    };
    let expected = output::plain(&ask("/").await?["kafka_cluster_id"]);
    let addresses = output::plain(&ask("/highwater/v1/kafka").await?["bootstrap"]);
    let cluster = Cluster::new(&bootstrap("the server's Kafka address", &addresses, config)?);
    // The loopback address of a remote server leads to whatever runs on this machine.
    if cluster.admin.cluster_id().await? != expected {
        let what = format!(
            "the server at {} has its Kafka listener at {addresses}, but from this machine that \
             address leads to another cluster",
            api.url
        );
        return Err(
            CliError::unchanged(Exit::Unreachable, "KAFKA_UNREACHABLE", what).remedy(by_hand)
        );
    }
    Ok(cluster)
}
