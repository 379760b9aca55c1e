//! Definitions of the command-line arguments and their help text. This module depends on no other
//! module of `cli`.

pub(crate) mod capture;
pub(crate) mod cutover;
pub(crate) mod delivery;
pub(crate) mod history;
mod login;
mod offsets;
pub(crate) mod oracle;
pub(crate) mod pipeline;
pub(crate) mod replicate;
pub(crate) mod servicenow;
mod topic;
mod user;

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use highwater_pipeline_traits::server::DEFAULT_URL;
use jiff::{Span, SpanRelativeTo};

use crate::output::Output;
use crate::settings::ServerFlags;
use capture::CaptureArguments;
use cutover::{AllowOverwriteArguments, CutoverArguments};
use delivery::{DeadLettersCommand, WebhookCommand};
use history::HistoryArguments;
use login::LoginArguments;
use oracle::OracleCommand;
use pipeline::{PipelineCommand, RunArguments};
use replicate::{ReplicateArguments, VerifyArguments};
use servicenow::ServiceNowCommand;

/// The heading that puts the flags of all commands after a command's own.
const COMMON: &str = "Common options";

pub(crate) use offsets::OffsetsCommand;
pub(crate) use topic::{
    TopicArguments, TopicCommand, TopicCreate, TopicDelete, TopicHold, TopicRead, TopicRestore,
};
pub(crate) use user::{
    PasswordSource, RoleName, UserAdd, UserArguments, UserChange, UserCommand, UserToken,
};

/// Sends every committed change of a database to applications, other databases, caches, search
/// indexes and Iceberg tables.
#[derive(Debug, Parser)]
#[command(name = "highwater", version, propagate_version = true, after_help = AFTER_HELP)]
pub(crate) struct Cli {
    /// Address of the Highwater server.
    #[arg(long, global = true, env = "HIGHWATER_URL", default_value = DEFAULT_URL, help_heading = COMMON)]
    pub(crate) url: String,

    /// Whether `topic` commands get their Kafka brokers from the server at `--url`, instead of from
    /// `--bootstrap`.
    #[arg(skip)]
    pub(crate) url_selects_brokers: bool,

    /// Output format: text, or json for scripts.
    #[arg(long, global = true, value_enum, default_value_t = Output::Text, help_heading = COMMON)]
    pub(crate) output: Output,

    #[command(flatten)]
    pub(crate) login: LoginArguments,

    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses this process's arguments.
    pub(crate) fn from_env() -> Result<Self, clap::Error> {
        let matches = Self::command().try_get_matches()?;
        let topic = matches.subcommand_matches("topic");
        let bootstrap = topic.and_then(|topic| topic.value_source("bootstrap"));
        // `ValueSource` is ordered: default, environment, command line. `--url` wins only if it comes from
        // a higher source than `--bootstrap`.
        let url_selects_brokers =
            matches.value_source("url") > bootstrap.or(Some(ValueSource::DefaultValue));
        let mut cli = Self { url_selects_brokers, ..Self::from_arg_matches(&matches)? };
        if matches!(&cli.command, Command::Verify(arguments) if arguments.json) {
            cli.output = Output::Json;
        }
        Ok(cli)
    }
}

const AFTER_HELP: &str = "\
Start with:
  highwater capture postgres://user@host/shop       capture a database and print its changes
  highwater replicate SOURCE_URL TARGET_URL         keep another database current
  highwater cutover SOURCE_URL TARGET_URL           move the applications to that database
  highwater run shop.yaml                           run a pipeline file, with any number of destinations

Or step by step:
  highwater server                                  run the server, on loopback
  highwater connector create --file shop.json       capture a database
  highwater stream create shop --trail shop         create a data stream of its changes
  highwater stream tail shop --begin earliest       print the changes
  highwater status                                  show how everything is doing
  highwater doctor                                  check for problems

Exit codes: 0 done, 1 failed, 2 usage, 3 refused (nothing changed), 4 authentication or permission,
5 unreachable, 6 not found.";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Capture a database and print its changes as they arrive.
    ///
    /// Checks the database, then creates a connector and a stream. Uses the server at --url, or runs
    /// one in the foreground if the default address has none. Run it again to resume.
    Capture(CaptureArguments),
    /// Copy a database's tables into another database, and keep them current.
    ///
    /// Checks both databases, then creates a source connector and a SQL sink, and shows their progress. Uses
    /// the server at --url, or runs one in the foreground if the default address has none. Run it again to resume.
    Replicate(ReplicateArguments),
    /// Compare the tables of two databases while both are in use, and name the keys that differ.
    ///
    /// Only reads, and needs no server. Exit code 0 if all tables are equal, and 1 if one differs or could not
    /// be compared completely. Notes name what the rows do not show, such as missing indexes.
    Verify(VerifyArguments),
    /// Make the target of highwater replicate ready for applications, and stop its sink.
    ///
    /// Stop the writes to the source first. Waits for the target, sets sequences, copies large objects, checks
    /// foreign keys, refreshes statistics and verifies. Run it again after an interruption.
    Cutover(CutoverArguments),
    /// Let one pipeline replace the rows of a database that was cut over or copied before.
    ///
    /// No file, restart or --overwrite replaces the rows of a database that was cut over, and a file overwrites
    /// a table only once. This consent covers one pipeline that starts within an hour. Needs no server.
    AllowOverwrite(AllowOverwriteArguments),
    /// Run a pipeline file in the foreground, with a server of its own.
    ///
    /// The server may use exactly the variables, paths and URLs that the file names. After a restart, a change
    /// that needs consent is held, and the stored pipeline keeps running.
    Run(RunArguments),
    /// Plan, apply, inspect, verify or delete whole pipelines.
    Pipeline {
        #[command(subcommand)]
        command: PipelineCommand,
    },
    /// Run the server: log, worker, streams.
    Server(ServerFlags),
    /// Show the whole server on one screen: connectors, streams and disk use.
    ///
    /// Exit code 1 if a connector has failed or is blocked, the log is full or unreachable, or a stream is unavailable.
    Status {
        /// Refresh every two seconds until interrupted. With --output json, print one document per line.
        #[arg(long)]
        watch: bool,
        /// Also exit with code 1 if a pipeline needs a person, for example because it has a warning or its state is unknown.
        #[arg(long, conflicts_with = "watch")]
        check: bool,
    },
    /// Manage connectors.
    Connector {
        #[command(subcommand)]
        command: ConnectorCommand,
    },
    /// Show or change a connector's stored offset.
    Offsets {
        #[command(subcommand)]
        command: OffsetsCommand,
    },
    /// Snapshot tables of a database or ServiceNow source while its changes keep flowing.
    ///
    /// A copy discards the rows that only it has. Without a table, shows the progress of the connector's snapshots.
    Snapshot(SnapshotArguments),
    /// Show each change of one row, with its time, its transaction and the columns that differ.
    ///
    /// Searches the retained records from the oldest to the newest, and says which range it searched. Needs
    /// the permission to read the topic. Ctrl-C prints what was found so far, with exit code 1.
    History(HistoryArguments),
    /// Manage data streams, or follow one.
    Stream {
        #[command(subcommand)]
        command: StreamCommand,
    },
    /// Test a webhook, or show its latest requests.
    Webhook {
        #[command(subcommand)]
        command: WebhookCommand,
    },
    /// List, replay or dismiss the records that a sink could not deliver.
    DeadLetters {
        #[command(subcommand)]
        command: DeadLettersCommand,
    },
    /// Manage and read topics, in the server's log or in any Kafka cluster.
    Topic(TopicArguments),
    /// Manage the users of the Kafka and HTTP listeners, and their permissions.
    ///
    /// Edits the users file (access.users_file) on this machine. A running server reloads the file within two
    /// seconds. Passwords are stored only as salted keys.
    User(UserArguments),
    /// Back up the log's currently visible records to a folder.
    ///
    /// The running server writes the backup inside its backup.dir. With --data-dir, this command backs up a
    /// data folder that no server is using. Files from an earlier backup in the same folder are not copied
    /// again, and the earlier backup stays valid until the new one is complete.
    Backup(BackupArguments),
    /// Restore a backup into a data folder that is empty or does not exist.
    ///
    /// Offsets, epochs, topic ids and the cluster id are preserved. Every file is verified first.
    Restore(RestoreArguments),
    /// Check the machine, log, connectors, sources and streams for current and likely problems.
    ///
    /// Queries the server. If the server is unreachable, checks the local settings, data folder, ports and
    /// limits. Changes nothing. Exit code 1 if a finding is an error, 0 for warnings and notes.
    Doctor(DoctorFlags),
    /// Inspect and manage an Oracle source, or migrate from Debezium or Confluent.
    Oracle {
        #[command(subcommand)]
        command: OracleCommand,
    },
    /// Migrate from Confluent's ServiceNow connectors, or compare topics with a table; needs no server.
    Servicenow {
        #[command(subcommand)]
        command: ServiceNowCommand,
    },
    /// Print what an error code means and what to do; needs no server.
    Explain {
        /// The error code, such as UNREACHABLE (case-insensitive).
        code: String,
    },
    /// Print a completion script, such as: source <(highwater completions bash)
    Completions {
        /// The shell to print the script for.
        shell: clap_complete::Shell,
    },
}

/// The arguments of `highwater snapshot`.
#[derive(Debug, Args)]
pub(crate) struct SnapshotArguments {
    /// The connector name.
    pub(crate) connector: String,
    /// The tables to read, such as public.orders. For ServiceNow, table names or aliases.
    #[arg(value_name = "TABLE")]
    pub(crate) tables: Vec<String>,
    /// Read only the rows that meet this SQL condition. For ServiceNow, an encoded query.
    #[arg(long = "where", value_name = "SQL", requires = "tables")]
    pub(crate) condition: Option<String>,
    /// ServiceNow: read only rows with this timestamp or a later one, as "2026-12-24 18:00:00" in UTC.
    #[arg(long, value_name = "TIME", requires = "tables", conflicts_with_all = ["status", "cancel"])]
    pub(crate) since: Option<String>,
    /// ServiceNow: read only rows with this timestamp or an earlier one.
    #[arg(long, value_name = "TIME", requires = "tables", conflicts_with_all = ["status", "cancel"])]
    pub(crate) until: Option<String>,
    /// Wait for the tables. Exit code 1 if one fails or is cancelled, or the connector is not running.
    #[arg(long, requires = "tables")]
    pub(crate) wait: bool,
    /// Show the progress, of all tables or of the named ones.
    #[arg(long, conflicts_with_all = ["condition", "wait"])]
    pub(crate) status: bool,
    /// Cancel all running and waiting snapshots.
    #[arg(long, conflicts_with_all = ["tables", "condition", "wait", "status"])]
    pub(crate) cancel: bool,
}

/// The arguments of `highwater backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupArguments {
    /// The backup folder; created if missing. With a running server, it must be inside backup.dir and is
    /// relative to it.
    pub(crate) dir: PathBuf,
    /// Back up this data folder directly. No server may be using it.
    #[arg(long)]
    pub(crate) data_dir: Option<PathBuf>,
}

/// The arguments of `highwater restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArguments {
    /// The backup folder.
    pub(crate) dir: PathBuf,
    /// The data folder to create.
    #[arg(long)]
    pub(crate) data_dir: PathBuf,
}

/// Flags that locate the local configuration and data if the server is unreachable.
#[derive(Debug, Args)]
pub(crate) struct DoctorFlags {
    /// Configuration file of the server.
    #[arg(long, env = "HIGHWATER_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Data folder of the log.
    #[arg(long, env = "HIGHWATER_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConnectorCommand {
    /// List connectors with their states.
    List,
    /// Show a connector's state, task activity and placement, offset and configuration.
    Show {
        /// The connector name.
        name: String,
    },
    /// Create a connector from a file.
    #[command(after_help = CONNECTOR_FILE_HELP)]
    Create {
        /// The connector file; `-` reads standard input.
        #[arg(long, short)]
        file: PathBuf,
    },
    /// Replace a connector's configuration from a file, and restart its tasks.
    ///
    /// A secret that is masked in the file, as `connector show` prints it, keeps its current value.
    #[command(after_help = CONNECTOR_FILE_HELP)]
    Update {
        /// The connector name.
        name: String,
        /// The connector file; `-` reads standard input.
        #[arg(long, short)]
        file: PathBuf,
        #[command(flatten)]
        wait: Wait,
    },
    /// Change individual keys of a connector's configuration. Other keys keep their values.
    ///
    /// Other users of the machine can see command-line arguments. To change a password, use `connector
    /// update` or a reference such as ${file:PATH:KEY}.
    Patch {
        /// The connector name.
        name: String,
        /// Keys to set, as KEY=VALUE.
        #[arg(required_unless_present = "unset")]
        keys: Vec<String>,
        /// A key to remove. Repeatable.
        #[arg(long, value_name = "KEY")]
        unset: Vec<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Check a connector file without changing anything. The source is contacted only with --connect.
    #[command(after_help = CONNECTOR_FILE_HELP)]
    Validate {
        /// The connector file; `-` reads standard input.
        #[arg(long, short)]
        file: PathBuf,
        /// Also log in to the source, and report its missing prerequisites.
        #[arg(long)]
        connect: bool,
    },
    /// Take over a Debezium connector from Kafka Connect: stop it there, and copy its configuration and offset.
    Import(Import),
    /// List the valid values of connector.class.
    Plugins {
        /// Also list converters, transforms and predicates.
        #[arg(long)]
        all: bool,
    },
    /// Delete a connector. Its topics, its stored offset and its resources at the source are kept.
    Delete {
        /// The connector name.
        name: String,
        /// Stop the connector and drop its replication slot, if the connector owns the slot and the slot is
        /// not in use. Also deletes the stored offset, which cannot be resumed without the slot.
        #[arg(long)]
        drop_slot: bool,
    },
    /// Stop reporting the replication slot that a deleted connector has left behind. It is not dropped.
    ForgetSlot {
        /// The name of the deleted connector.
        name: String,
    },
    /// Pause a connector. It stays connected to the source but reads nothing.
    Pause {
        /// The connector name.
        name: String,
    },
    /// Stop a connector and disconnect it from the source. Its offset can then be changed.
    Stop {
        /// The connector name.
        name: String,
    },
    /// Resume a paused or stopped connector.
    Resume {
        /// The connector name.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Restart a connector and its tasks.
    Restart {
        /// The connector name.
        name: String,
        /// Restart only the connector or tasks that have failed.
        #[arg(long, conflicts_with = "task")]
        only_failed: bool,
        /// Restart only this task.
        #[arg(long, value_name = "NUMBER")]
        task: Option<u32>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Skip the one row that stopped a source task. The task's error prints this command.
    ///
    /// On a trail, a gap record with the reason replaces the row. The next bad row stops the task again.
    /// Needs the admin role.
    Skip {
        /// The connector name.
        name: String,
        /// The row's ID, from the task's error.
        #[arg(long, value_name = "ID")]
        row: String,
        /// The reason, which consumers receive in the gap record. One line of at most 200 bytes.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        wait: Wait,
    },
}

/// The arguments of `highwater connector import`.
#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    /// The connector's name.
    pub(crate) name: String,
    /// The REST API of Kafka Connect, as http[s]://[USER:PASSWORD@]HOST:PORT.
    #[arg(long, value_name = "CONNECT_URL")]
    pub(crate) from: String,
    /// Check the configuration and say what would be carried over, without changing anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Set a key of the copied configuration. Repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
    /// Leave out a key. Repeatable.
    #[arg(long, value_name = "KEY")]
    pub(crate) unset: Vec<String>,
    /// Do not copy the offset: start with a snapshot, and on PostgreSQL with a new slot.
    #[arg(long)]
    pub(crate) no_offset: bool,
    /// Only write a new pipeline file, whose Kafka destination continues the connector's topics.
    #[arg(long, value_name = "FILE", requires = "brokers", conflicts_with = "pipeline")]
    pub(crate) write_pipeline: Option<PathBuf>,
    /// The brokers of the connector's topics for --write-pipeline, as HOST:PORT with commas.
    #[arg(long, value_name = "LIST", requires = "write_pipeline")]
    pub(crate) brokers: Option<String>,
    /// Replace the connector with the pipeline of this file, which --write-pipeline has written.
    #[arg(long, value_name = "FILE")]
    pub(crate) pipeline: Option<PathBuf>,
}

/// The `--wait` flag of the commands that start tasks.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Wait {
    /// Wait up to two minutes for the tasks to run, and exit with 1 if they do not. Without it, a
    /// failure is only printed.
    #[arg(long)]
    pub(crate) wait: bool,
}

const CONNECTOR_FILE_HELP: &str = "\
A file defines one connector, in one of these forms:
  {\"name\": \"shop\", \"config\": {\"connector.class\": …}}   JSON, as in Kafka Connect's REST API
  {\"name\": \"shop\", \"connector.class\": …}               JSON with only the keys
  name: shop                                             YAML with either structure (.yaml, .yml)
  name=shop                                              Java properties (.properties)
Without a name, the file name is used. The limit is 1 MiB.";

#[derive(Debug, Subcommand)]
pub(crate) enum StreamCommand {
    /// List data streams.
    List,
    /// Show a data stream's source, settings and connected clients.
    Show {
        /// The stream name.
        name: String,
    },
    /// Create a data stream from a trail, or from one partition of a table's topic.
    #[command(after_help = STREAM_CREATE_HELP)]
    Create(StreamAttributes),
    /// Change some attributes of a data stream. Its clients reconnect.
    ///
    /// Changing the source, rules, masks or encoding invalidates the positions that clients have saved.
    Patch {
        #[command(flatten)]
        attributes: StreamAttributes,
        /// An attribute to reset to its default. Repeatable.
        #[arg(long, value_name = "PATH")]
        unset: Vec<String>,
    },
    /// Delete a data stream and close its connections. The topic and its records are kept.
    Delete {
        /// The stream name.
        name: String,
    },
    /// Estimate how long a consumer can be offline, from the trail's retention and write rate.
    Plan {
        /// The stream name.
        name: String,
        #[command(flatten)]
        objective: Objective,
    },
    /// Follow a data stream and print its records, one per line.
    ///
    /// Text output shows the time, operation, table and changed values, truncated to the terminal width. With
    /// --output json, each record is printed as the stream sends it, one JSON object per line.
    Tail {
        /// The stream name.
        name: String,
        /// The starting point: snapshot, earliest, now, a timestamp with a time zone, or a saved pos.
        #[arg(long, default_value = "now")]
        begin: String,
        /// Print only the keys of shard I out of N, such as 0/4.
        #[arg(long, value_name = "I/N")]
        shard: Option<String>,
        /// Exit after this many records that have a position.
        #[arg(long)]
        count: Option<u64>,
        /// Store the last printed position in this file, and resume from it.
        #[arg(long)]
        checkpoint: Option<PathBuf>,
    },
}

/// The flags of `highwater stream plan`, which describe the consumer outage to plan for. Times are
/// in seconds.
#[derive(Args, Debug)]
pub(crate) struct Objective {
    /// The longest expected consumer outage, such as 90m, 24h or 3d.
    #[arg(long, default_value = "24h", value_parser = seconds)]
    pub(crate) offline: f64,
    /// Additional time to detect and fix the outage.
    #[arg(long, default_value = "12h", value_parser = seconds)]
    pub(crate) response: f64,
    /// Safety margin for peaks and maintenance, in percent.
    #[arg(long, default_value = "25")]
    pub(crate) margin: u16,
    /// Records per second that the consumer can process. Defaults to the rate measured on a connection that
    /// had to catch up.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) drain_rate: Option<u32>,
}

pub(crate) fn seconds(text: &str) -> Result<f64, &'static str> {
    let span = text.parse::<Span>().ok().filter(|span| !span.is_negative());
    let time = span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()).ok());
    time.map(|time| time.as_secs_f64()).ok_or("use a duration such as 0s, 90m, 24h or 3d")
}

const STREAM_CREATE_HELP: &str = "\
Examples:
  highwater stream create shop --trail shop
  highwater stream create orders --topic shop.public.orders --partition 0
  highwater stream create lean --trail shop --set encoding.json.includeJSONSchemaRecord=false
For the attributes of --set and --file, see docs/reference/configuration.md, \"Data streams\".";

/// Attributes of a new stream. Flags override the file.
#[derive(Debug, Args)]
pub(crate) struct StreamAttributes {
    /// The stream name.
    pub(crate) name: String,
    /// Trail to read: the topic.prefix of a connector with topic.routing=trail.
    #[arg(long, conflicts_with_all = ["topic", "partition"])]
    pub(crate) trail: Option<String>,
    /// Table topic to read.
    #[arg(long)]
    pub(crate) topic: Option<String>,
    /// Partition to read. Required if the topic has several.
    #[arg(long, requires = "topic")]
    pub(crate) partition: Option<u32>,
    /// Quality of service: exactlyOnce (the default), atLeastOnce or atMostOnce.
    #[arg(long)]
    pub(crate) qos: Option<String>,
    /// A description of the stream.
    #[arg(long)]
    pub(crate) description: Option<String>,
    /// Message size in bytes at which a message is sent even if more records are available.
    #[arg(long)]
    pub(crate) buffer_size: Option<u64>,
    /// Send only what matches: a table pattern, or a filter in JSON. Repeatable. Replaces the rules.
    #[arg(long, value_name = "FILTER")]
    pub(crate) include: Vec<String>,
    /// Leave out what matches: a table pattern, or a filter in JSON. Repeatable. Replaces the rules.
    #[arg(long, value_name = "FILTER")]
    pub(crate) exclude: Vec<String>,
    /// Send JSON columns as JSON, arrays as arrays, and times in RFC 3339.
    #[arg(long)]
    pub(crate) typed_values: bool,
    /// Any other attribute, as PATH=VALUE, where VALUE is JSON or a plain string. Repeatable.
    #[arg(long, value_name = "PATH=VALUE")]
    pub(crate) set: Vec<String>,
    /// A JSON file with attributes; `-` reads standard input.
    #[arg(long, short)]
    pub(crate) file: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn command_line_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn restart_rejects_task_together_with_only_failed() {
        let parsed = |flags: &[&str]| {
            Cli::try_parse_from([&["highwater", "connector", "restart", "a"][..], flags].concat())
        };
        assert!(parsed(&["--task", "3"]).is_ok() && parsed(&["--only-failed"]).is_ok());
        assert!(parsed(&["--task", "3", "--only-failed"]).is_err());
    }

    #[test]
    fn offsets_set_requires_a_field_or_target() {
        assert!(Cli::try_parse_from(["highwater", "offsets", "set", "shop"]).is_err());
        assert!(Cli::try_parse_from(["highwater", "offsets", "set", "shop", "lsn=0/1"]).is_ok());
    }
}
