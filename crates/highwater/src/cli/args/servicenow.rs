//! The `highwater servicenow` commands, as `--help` shows them.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `highwater servicenow`
#[derive(Debug, Subcommand)]
pub(crate) enum ServiceNowCommand {
    /// Print the configuration that takes the place of one of Confluent's ServiceNow source or sink.
    ///
    /// Secrets stand in it as they do in the old one. Exit code 2 when keys are left to a person: they are named
    /// on standard error, and the rest is printed all the same.
    Translate {
        /// The old connector, as JSON or properties; - for standard input.
        #[arg(long)]
        file: PathBuf,
        /// Up to when the old source has read, as "2026-12-24 18:00:00" in UTC. Its offsets cannot be taken over.
        #[arg(long, value_name = "TIME")]
        last_poll: Option<String>,
        /// So many seconds before that the new one begins.
        #[arg(long, value_name = "SECONDS", default_value_t = 300)]
        margin: u32,
    },
    /// Compare records with the table that they came from: missing, stale, extra and repeated rows.
    ///
    /// Reads ids and timestamps from the instance, and changes nothing. Exit code 1 when rows are missing or stale.
    Verify(VerifyArguments),
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArguments {
    /// The source's configuration. Its references to files and variables are followed.
    #[arg(long)]
    pub(crate) file: PathBuf,
    /// Which of its tables, where it has several.
    #[arg(long)]
    pub(crate) alias: Option<String>,
    /// Compare rows that were changed at this time or later, in UTC.
    #[arg(long, value_name = "TIME", default_value = "1970-01-01 00:00:00")]
    pub(crate) since: String,
    /// Leave out rows that were changed in the last so many seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    pub(crate) grace: u32,
    /// Files with a record's value as JSON in each line, as kcat -C -e prints a topic: the old and the new.
    #[arg(required = true)]
    pub(crate) records: Vec<PathBuf>,
}
