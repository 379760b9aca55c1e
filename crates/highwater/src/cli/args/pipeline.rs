//! The arguments of `highwater run` and `highwater pipeline`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::cutover::{PipelineCutoverArguments, PromoteArguments};
use crate::settings::ServerFlags;

const EXAMPLE: &str = "\
A pipeline file:
  name: shop
  source:
    url: postgres://app@db1/shop
    password: ${env:SHOP_PASSWORD}
    tables: [orders, customers]
  destinations:
    replica: {url: \"postgres://app@db2/shop\"}
    app: {stream: {}}";

/// The arguments of `highwater run`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE)]
pub(crate) struct RunArguments {
    /// The pipeline file, in YAML or JSON.
    pub(crate) file: PathBuf,
    /// Consent to a change that reveals hidden values, stops updates or deletes something.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Set the pipeline up again after a lost data folder, or recover it as `pipeline recover` does.
    #[arg(long)]
    pub(crate) recover: bool,
    /// With --recover, also send what the lost pipeline hid, or may have hidden.
    #[arg(long, requires = "recover")]
    pub(crate) reveal_missing: bool,
    /// Set REPLICA IDENTITY on the selected PostgreSQL tables that have no usable key, in the source.
    /// --yes does not imply it.
    #[arg(long)]
    pub(crate) set_replica_identity: bool,
    /// Also print what needs no action, such as the lists of tables and of objects that are left out.
    #[arg(long)]
    pub(crate) verbose: bool,
    #[command(flatten, next_help_heading = "Server")]
    pub(crate) server: ServerFlags,
}

/// The name of a pipeline, which is optional if the server has only one.
#[derive(Debug, Args)]
pub(crate) struct PipelineName {
    /// The pipeline. [default: the server's only one]
    pub(crate) name: Option<String>,
}

/// The copies that a command compares, and how.
#[derive(Debug, Args)]
pub(crate) struct ComparedCopies {
    #[command(flatten)]
    pub(crate) pipeline: PipelineName,
    /// Only this destination.
    #[arg(long, value_name = "NAME")]
    pub(crate) destination: Option<String>,
    /// Report a difference only if it lasts this long; at most 1h. [default: 30s, or what the target needs]
    #[arg(long, value_name = "DURATION", value_parser = super::replicate::recheck)]
    pub(crate) recheck: Option<Duration>,
}

/// The parts that `pipeline restart` restarts.
#[derive(Debug, Args)]
pub(crate) struct RestartedParts {
    #[command(flatten)]
    pub(crate) pipeline: PipelineName,
    /// Only the source.
    #[arg(long, conflicts_with = "destination")]
    pub(crate) source: bool,
    /// Only this destination.
    #[arg(long, value_name = "NAME")]
    pub(crate) destination: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum PipelineCommand {
    /// Check a pipeline file, and say what it would read, reveal, stop updating or delete.
    #[command(after_help = EXAMPLE)]
    Plan {
        /// The pipeline file, or - for standard input.
        file: PathBuf,
        /// Also show a few rows of each table, as each destination would get them.
        #[arg(long)]
        preview: bool,
    },
    /// Create or change a pipeline from its file. Run it again after an interruption.
    ///
    /// Asks before it reveals hidden values, stops updates or deletes something.
    #[command(after_help = EXAMPLE)]
    Apply {
        /// The pipeline file, or - for standard input.
        file: PathBuf,
        /// Consent without being asked.
        #[arg(long)]
        yes: bool,
        /// Set the pipeline up again after a lost data folder, or recover it as `pipeline recover` does.
        #[arg(long)]
        recover: bool,
        /// With --recover, also send what the lost pipeline hid, or may have hidden.
        #[arg(long, requires = "recover")]
        reveal_missing: bool,
        /// Set REPLICA IDENTITY on the selected PostgreSQL tables that have no usable key, in the source.
        /// --yes does not imply it.
        #[arg(long)]
        set_replica_identity: bool,
        /// Keep the stored positions through a change that is otherwise refused, such as the new address
        /// of a database that has moved with its data. --yes does not imply it.
        #[arg(long, conflicts_with = "recover")]
        in_place: bool,
        /// Also print what needs no action, such as the lists of tables and of objects that are left out.
        #[arg(long)]
        verbose: bool,
    },
    /// List the pipelines, including those of capture, replicate and connector files.
    List,
    /// Show a pipeline's source and destinations.
    Show(PipelineName),
    /// Print a pipeline as a file, without its secrets.
    Export(PipelineName),
    /// Print the signing secret that was generated for a webhook, to give it to the receiver.
    Secret {
        #[command(flatten)]
        pipeline: PipelineName,
        /// The webhook. [default: the only one with a generated secret]
        #[arg(long, value_name = "NAME")]
        destination: Option<String>,
    },
    /// Pause a pipeline's destinations.
    ///
    /// The source keeps writing its changes to the log, so that the database need not retain them.
    /// Streams stay open.
    Pause {
        #[command(flatten)]
        pipeline: PipelineName,
        /// Pause the source too. PostgreSQL then retains WAL until you resume the pipeline.
        #[arg(long)]
        source: bool,
    },
    /// Resume a paused pipeline.
    Resume(PipelineName),
    /// Restart a pipeline's source and destinations, after the cause of an error was fixed.
    ///
    /// Each continues from its stored position. Exit code 1 if one fails again at once.
    Restart(RestartedParts),
    /// Accept a warning that is intended. It stays visible, and no longer degrades the pipeline.
    ///
    /// `pipeline show` prints this command for each warning that can be accepted. A leak, or rows that
    /// are known to be wrong, cannot be.
    Acknowledge {
        #[command(flatten)]
        pipeline: PipelineName,
        /// The warning's code.
        #[arg(long)]
        code: String,
        /// The table or setting that the warning is about. Repeat it for several.
        #[arg(long = "subject", value_name = "SUBJECT", required = true)]
        subjects: Vec<String>,
        /// The destination that has the warning. [default: the source]
        #[arg(long, value_name = "NAME")]
        destination: Option<String>,
        /// Withdraw the acknowledgement, so that the warning counts again.
        #[arg(long)]
        withdraw: bool,
        /// State that the destination was repaired. This ends a warning about rows that Highwater cannot read.
        #[arg(long, conflicts_with = "withdraw")]
        repaired: bool,
    },
    /// Send tables and columns that wait for a review, in a pipeline without a file.
    ///
    /// With a file, list them under the destination's `reviewed` instead.
    Release {
        #[command(flatten)]
        pipeline: PipelineName,
        /// The destination in which they wait.
        #[arg(long, value_name = "NAME")]
        destination: String,
        /// A TABLE or TABLE.COLUMN, as the status prints it. Repeat it for several.
        #[arg(long = "item", value_name = "NAME", required = true)]
        items: Vec<String>,
        /// Do not ask for consent.
        #[arg(long)]
        yes: bool,
    },
    /// Compare each copy with the source. Exit code 1 if one differs or could not be compared.
    Verify(ComparedCopies),
    /// Compare each copy, read the rows that differ again for it, and compare it again.
    ///
    /// Shows the plan and asks first, because it overwrites and removes rows in the copy. Other
    /// destinations receive nothing. Exit code 1 if a copy still differs.
    Repair {
        #[command(flatten)]
        copies: ComparedCopies,
        /// Consent without being asked.
        #[arg(long)]
        yes: bool,
    },
    /// Bring back a pipeline that has lost its position, and verify its copies.
    ///
    /// For a restore or a major upgrade of the source, a lost slot, a purged log, expired records and a
    /// restored backup. Shows what each destination would lose, and asks first. The server finishes
    /// the steps if the command is interrupted. Exit code 1 if a copy still differs.
    Recover {
        #[command(flatten)]
        pipeline: PipelineName,
        /// Consent without being asked.
        #[arg(long)]
        yes: bool,
    },
    /// Make a copy the live database. The other destinations continue from it.
    ///
    /// Logs in to both databases, with the passwords of the pipeline's file if it can read them. Run it
    /// again after an interruption.
    Cutover(Box<PipelineCutoverArguments>),
    /// Hand a copy over to applications, and stop writing to it. The source and the other destinations continue.
    ///
    /// Waits for the copy, creates its triggers and foreign keys, and sets its sequences. Asks first.
    /// Logs in to both databases, as `pipeline cutover` does. Run it again after an interruption.
    Promote(PromoteArguments),
    /// Remove a pipeline with its connectors, streams, topics, slot and publication. Copied data stays.
    Delete {
        #[command(flatten)]
        pipeline: PipelineName,
        /// Consent without being asked.
        #[arg(long)]
        yes: bool,
        /// Continue if the source cannot be cleaned up, and print the SQL that remains to be run.
        #[arg(long)]
        force: bool,
    },
    /// Print the JSON Schema of pipeline files, for an editor; needs no server.
    Schema,
}
