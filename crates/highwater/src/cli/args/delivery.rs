//! The arguments of `highwater dead-letters` and `highwater webhook`.

use clap::{Args, Subcommand};

/// The commands for a sink's dead letters.
#[derive(Debug, Subcommand)]
pub(crate) enum DeadLettersCommand {
    /// List a sink's pending dead letters with their causes, oldest first.
    List {
        /// The sink connector's name.
        connector: String,
        /// Also list the letters that were replayed or dismissed.
        #[arg(long)]
        all: bool,
        /// Start after the letter with this id.
        #[arg(long, value_name = "ID")]
        after: Option<String>,
        /// The maximum number of letters, up to 500.
        #[arg(long, default_value_t = 50)]
        limit: usize,
    },
    /// Deliver dead letters again. Exit code 1 if one fails.
    ///
    /// A webhook gets the stored records, out of order. For a database target, the source reads the
    /// current rows again, so that no newer row is overwritten.
    Replay {
        /// The sink connector's name.
        connector: String,
        /// The letters to replay. [default: all pending letters]
        #[arg(value_name = "ID")]
        ids: Vec<String>,
    },
    /// Stop counting dead letters without delivering them. They stay in their topic.
    Dismiss {
        /// The sink connector's name.
        connector: String,
        /// The letters to dismiss.
        #[arg(value_name = "ID", required_unless_present = "all")]
        ids: Vec<String>,
        /// Dismiss all pending letters.
        #[arg(long, conflicts_with = "ids")]
        all: bool,
    },
}

/// The commands for an HTTP sink.
#[derive(Debug, Subcommand)]
pub(crate) enum WebhookCommand {
    /// Send a signed test request. Exit code 1 if the receiver does not accept it.
    Test(WebhookName),
    /// Show the latest requests with their status, duration and response, newest first.
    Attempts(WebhookName),
}

#[derive(Debug, Args)]
pub(crate) struct WebhookName {
    /// The HTTP sink connector's name.
    pub(crate) connector: String,
}
