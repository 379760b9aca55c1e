//! Chooses the brokers of a `topic` command: those of `--bootstrap`, or of the server at `--url`.

use highwater_pipeline_traits::cluster::{Cluster, bootstrap, of_server};
use highwater_pipeline_traits::error::CommandError;

use crate::cli::api::Api;
use crate::cli::args::{Cli, TopicArguments};

const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";

pub(super) async fn connect(
    cli: &Cli,
    arguments: &TopicArguments,
) -> Result<Cluster, CommandError> {
    let config = arguments.kafka_config.as_deref();
    if !cli.url_selects_brokers {
        let addresses = arguments.bootstrap.as_deref().unwrap_or(DEFAULT_BOOTSTRAP);
        return Ok(Cluster::new(&bootstrap("--bootstrap", addresses, config)?));
    }
    of_server(&Api::of(cli)?, config).await
}
