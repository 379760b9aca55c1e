//! The `highwater servicenow` commands, as `--help` shows them.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// The subcommands of `highwater servicenow`.
#[derive(Debug, Subcommand)]
pub(crate) enum ServiceNowCommand {
    /// Translate the configuration of a Confluent ServiceNow source or sink connector.
    ///
    /// Secrets are copied to the output unchanged. Exit code 2 if some keys need manual translation: they are
    /// listed on standard error, and the rest of the configuration is still printed.
    Translate {
        /// The old connector, as JSON or properties; - for standard input.
        #[arg(long)]
        file: PathBuf,
        /// The time up to which the old source has read, as "2026-12-24 18:00:00" in UTC. Its offsets cannot
        /// be migrated.
        #[arg(long, value_name = "TIME")]
        last_poll: Option<String>,
        /// Start the new source this many seconds before --last-poll.
        #[arg(long, value_name = "SECONDS", default_value_t = 300)]
        margin: u32,
    },
    /// Compare records with their source table, and report missing, stale, extra and duplicate rows.
    ///
    /// Reads ids and timestamps from the instance, and changes nothing. Exit code 1 when rows are missing or stale.
    Verify(VerifyArguments),
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArguments {
    /// The source connector's configuration. References to files and environment variables are resolved.
    #[arg(long)]
    pub(crate) file: PathBuf,
    /// Alias of the table to compare, if the source has several.
    #[arg(long)]
    pub(crate) alias: Option<String>,
    /// Compare rows that were changed at this time or later, in UTC.
    #[arg(long, value_name = "TIME", default_value = "1970-01-01 00:00:00")]
    pub(crate) since: String,
    /// Exclude rows that were changed within this many seconds before now.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    pub(crate) grace: u32,
    /// Files with one JSON record value per line, as printed by kcat -C -e. Include both the old and the new
    /// topic.
    #[arg(required = true)]
    pub(crate) records: Vec<PathBuf>,
}
