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

/// The commands for a webhook.
#[derive(Debug, Subcommand)]
pub(crate) enum WebhookCommand {
    /// Send a signed test request. Exit code 1 if the receiver does not accept it.
    Test(WebhookName),
    /// Show the latest requests with their status, duration and response, newest first.
    Attempts(WebhookName),
    /// Send one of the latest requests again, with the same id and body. It arrives out of order.
    Resend {
        /// The name of the webhook's connector.
        connector: String,
        /// The request's id, as the list of attempts shows it.
        id: String,
    },
    /// Send a made-up row as an insert, with the URL, method and format of a real one.
    Sample {
        /// The name of the webhook's connector.
        connector: String,
        /// The table, such as public.orders.
        table: String,
        /// The row, as a JSON object.
        row: String,
        /// A column of the key. Repeatable. The default is the row's first column.
        #[arg(long, value_name = "COLUMN")]
        key: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct WebhookName {
    /// The name of the webhook's connector.
    pub(crate) connector: String,
}
