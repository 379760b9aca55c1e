//! The commands of the Oracle source, as `--help` shows them.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// The subcommands of `highwater oracle`.
#[derive(Debug, Subcommand)]
pub(crate) enum OracleCommand {
    /// Print the SQL script that a DBA runs to prepare a database; needs no server.
    ///
    /// Run the script in SQL*Plus or SQLcl. It prompts for the new user's password.
    SetupSql(SetupSql),
    /// Run the doctor's checks on a database before creating a connector; needs no server.
    ///
    /// Changes nothing. Exit code 1 when a finding is an error.
    Check {
        /// The connector file, as JSON or properties. References to files and environment variables are
        /// resolved.
        #[arg(long, short)]
        file: PathBuf,
    },
    /// Show how much redo is archived per hour, and which tables dominate the newest logs.
    RedoProfile {
        /// The connector name.
        name: String,
    },
    /// List the database's open transactions, and those that the connector has journaled or abandoned.
    Transactions {
        /// The connector name.
        name: String,
    },
    /// Inspect the journal of long transactions.
    Journal {
        #[command(subcommand)]
        command: JournalCommand,
    },
    /// Snapshot tables again while change capture continues.
    ///
    /// If the redo for the stored position no longer exists (CDC-2001, CDC-2002), the connector is also
    /// stopped and moved past the gap. The move is rejected if the snapshot would not cover the gap. Rows
    /// that were deleted in the gap produce no record.
    Resnapshot(Resnapshot),
    /// Send a signal to the task. The task responds with a signal-ack event; a stopped task responds when it
    /// runs again.
    Signal {
        /// The connector name.
        name: String,
        /// snapshot, snapshot-pause, snapshot-resume, snapshot-stop, refresh-tables or log-state.
        #[arg(value_name = "TYPE")]
        kind: String,
        /// Tables of a snapshot, as PDB.OWNER.TABLE, separated by commas.
        #[arg(long, value_delimiter = ',')]
        tables: Vec<String>,
        /// Snapshot only the rows that meet this SQL condition.
        #[arg(long)]
        predicate: Option<String>,
    },
    /// Translate the configuration of a Debezium or Confluent Oracle connector; needs no server.
    ///
    /// Secrets are copied to the output unchanged. Standard error lists each property, with secrets masked,
    /// as mapped, changed, dropped or manual. Exit code 2 if some properties need manual translation; the
    /// rest of the configuration is still printed.
    Translate(Translate),
    /// Decode LogMiner statements from standard input, one JSON object per line; needs no server.
    ///
    /// Each input line has sql (SQL_REDO) and op_code (OPERATION_CODE). Optional fields are csf_parts (the
    /// parts of a statement that spans several rows, instead of sql), rollback, status, and id, which is
    /// copied to the output. Each output line has the decoded statement, or error with code, message and at
    /// (the byte offset where decoding stopped). Decoding continues after an invalid line.
    Decode {
        /// The escaping of quotes inside SQL_REDO strings; the same as cdc.decode.quoting.
        #[arg(long, value_enum, default_value = "strict")]
        quoting: QuotingArgument,
    },
}

/// The arguments of `highwater oracle setup-sql`.
#[derive(Debug, Args)]
pub(crate) struct SetupSql {
    /// The user to create. Defaults to c##cdc, or to cdc if it is not a common user.
    #[arg(long, value_parser = identifier)]
    pub(crate) user: Option<String>,
    /// The database is not a container database, or the user is local to a pluggable database.
    #[arg(long)]
    pub(crate) non_cdb: bool,
    /// Pluggable databases to open automatically with their instance, separated by commas.
    #[arg(long, value_delimiter = ',', value_parser = identifier)]
    pub(crate) pdbs: Vec<String>,
    /// The platform that hosts the database.
    #[arg(long, value_enum, default_value = "onprem")]
    pub(crate) platform: PlatformArgument,
}

/// The platform that hosts a database.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum PlatformArgument {
    /// A database where a DBA can connect as SYS.
    Onprem,
    /// Amazon RDS.
    Rds,
}

/// Accepts only an Oracle identifier that needs no quoting. This prevents SQL injection into the
/// setup script, which runs as `SYS`.
fn identifier(name: &str) -> Result<String, &'static str> {
    let fits = name.starts_with(|it: char| it.is_ascii_alphabetic())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "_$#".contains(it));
    fits.then(|| name.to_owned()).ok_or(
        "a name must start with a letter and contain only letters, digits, _, \
         $ and #",
    )
}

/// The subcommands of `highwater oracle journal`.
#[derive(Debug, Subcommand)]
pub(crate) enum JournalCommand {
    /// Read the journal and report what the next start would do. Exit code 1 if the start would fail.
    Inspect {
        /// The connector name.
        name: String,
    },
}

/// The arguments of `highwater oracle resnapshot`.
#[derive(Debug, Args)]
pub(crate) struct Resnapshot {
    /// The connector name.
    pub(crate) name: String,
    /// The tables, as PDB.OWNER.TABLE (OWNER.TABLE in a non-container database), separated by commas.
    #[arg(long, value_delimiter = ',', required_unless_present = "all")]
    pub(crate) tables: Vec<String>,
    /// Snapshot all captured tables.
    #[arg(long, conflicts_with = "tables")]
    pub(crate) all: bool,
    /// The reason for the snapshot; stored with the signal and the offset.
    #[arg(long)]
    pub(crate) reason: String,
    /// Skip a gap even if it may contain changes of other tables or of open transactions.
    #[arg(long)]
    pub(crate) allow_skip: bool,
    /// Resume the connector afterwards.
    #[arg(long)]
    pub(crate) resume: bool,
}

/// The arguments of `highwater oracle translate`.
#[derive(Debug, Args)]
pub(crate) struct Translate {
    /// The old connector, as JSON or properties; - for standard input.
    #[arg(long, short)]
    pub(crate) file: PathBuf,
    /// The stopped connector's offsets, as returned by GET /connectors/NAME/offsets. The new connector starts
    /// there, without a snapshot.
    #[arg(long, value_name = "FILE")]
    pub(crate) offsets: Option<PathBuf>,
    /// Confirm that consumers accept Highwater's own key and value formats. Without this flag, a Debezium
    /// configuration keeps Debezium's formats.
    #[arg(long)]
    pub(crate) accept_forms: bool,
}

/// Flags of `highwater offsets set` that move an Oracle source to an SCN, instead of setting
/// fields.
#[derive(Debug, Args)]
#[group(requires_all = ["scn", "why"], conflicts_with_all = ["fields", "remove", "partition", "to"])]
#[command(next_help_heading = "Oracle source options")]
pub(crate) struct ToScn {
    /// Read redo starting at this SCN. The SCN is checked against the database first. A running connector is
    /// then stopped, and stays stopped. Requires --reason.
    #[arg(long)]
    pub(crate) scn: Option<u64>,
    /// Redeliver everything committed from this SCN onward, including acknowledged changes.
    #[arg(long)]
    pub(crate) deliver_again: bool,
    /// Remove these transactions, or all if none is listed, from released_xids. The SCN must be before their
    /// first changes; otherwise they are published only in part.
    #[arg(long, value_name = "XID", num_args = 0.., value_delimiter = ',', conflicts_with_all = ["dry_run", "plan"])]
    pub(crate) forget_released: Option<Vec<String>>,
}

/// The ways in which `LogMiner` escapes quotes in `SQL_REDO` strings. Matches the setting
/// `cdc.decode.quoting`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum QuotingArgument {
    /// Quotes are doubled, as in standard SQL.
    Strict,
    /// Quotes might not be doubled in strings longer than 4000 bytes.
    Relaxed,
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::cli::args::Cli;

    #[test]
    fn scn_requires_a_reason_and_conflicts_with_fields() {
        let is_taken = |flags: &str| {
            Cli::try_parse_from(format!("highwater offsets set shop {flags}").split(' ')).is_ok()
        };
        assert!(is_taken("--scn 5 --reason r --allow-skip --forget-released --resume"));
        for wrong in ["--scn 5", "--scn 5 --reason r a=1", "a=1 --resume", "--resume --reason r"] {
            assert!(!is_taken(wrong), "{wrong}");
        }
    }
}
