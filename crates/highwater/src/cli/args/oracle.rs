//! The commands of the Oracle source, as `--help` shows them.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// `highwater oracle`
#[derive(Debug, Subcommand)]
pub(crate) enum OracleCommand {
    /// Print the script with which a DBA prepares a database; needs no server.
    ///
    /// It is for SQL*Plus or SQLcl, and asks for the password of the new user when it runs.
    SetupSql(SetupSql),
    /// Check a database as the doctor does, before there is a connector; needs no server.
    ///
    /// Changes nothing. Exit code 1 when a finding is an error.
    Check {
        /// The connector, as JSON or properties. Its references to files and variables are followed.
        #[arg(long, short)]
        file: PathBuf,
    },
    /// Show how much redo is archived an hour, and which tables the newest logs are full of.
    RedoProfile { name: String },
    /// List open transactions: those of the database, and those that the connector has journaled or given up.
    Transactions { name: String },
    /// Look into the journal of long transactions.
    Journal {
        #[command(subcommand)]
        command: JournalCommand,
    },
    /// Read tables again with a snapshot, while changes go on.
    ///
    /// Where the redo of the stored position is gone (CDC-2001, CDC-2002), the connector is also stopped and
    /// moved behind the gap. That is refused while the snapshot would not make up for it. Rows that were deleted
    /// in the gap get no record.
    Resnapshot(Resnapshot),
    /// Give the task a signal. It answers with an event signal-ack; one that is stopped, when it runs again.
    Signal {
        name: String,
        /// snapshot, snapshot-pause, snapshot-resume, snapshot-stop, refresh-tables or log-state.
        #[arg(value_name = "TYPE")]
        kind: String,
        /// Tables of a snapshot, as PDB.OWNER.TABLE, separated by commas.
        #[arg(long, value_delimiter = ',')]
        tables: Vec<String>,
        /// A condition in SQL: the snapshot reads only rows that meet it.
        #[arg(long)]
        predicate: Option<String>,
    },
    /// Print the configuration that takes the place of Debezium's or Confluent's; needs no server.
    ///
    /// Secrets stand in it as they do in the old one. Standard error says of each property, without secrets,
    /// whether it is mapped, changed, dropped or manual. Exit code 2 when some are left to a person; the rest is
    /// printed all the same.
    Translate(Translate),
    /// Decode statements of LogMiner from standard input, one JSON object a line; needs no server.
    ///
    /// A line has sql (SQL_REDO) and op_code (OPERATION_CODE), and where they matter csf_parts (the pieces of
    /// a statement that goes on over several rows, in place of sql), rollback and status; id comes back in
    /// the answer. Each answer is one line: what was read, or error with code, message and at, the byte of
    /// the statement where it ended. A line that cannot be read stops nothing.
    Decode {
        /// How SQL_REDO writes a quote inside of a text, as cdc.decode.quoting.
        #[arg(long, value_enum, default_value = "strict")]
        quoting: QuotingArgument,
    },
}

/// `highwater oracle setup-sql`
#[derive(Debug, Args)]
pub(crate) struct SetupSql {
    /// The user that is made: c##cdc, or cdc where it is no common one.
    #[arg(long, value_parser = identifier)]
    pub(crate) user: Option<String>,
    /// The database has no containers, or the user is a local one of a pluggable database.
    #[arg(long)]
    pub(crate) non_cdb: bool,
    /// Pluggable databases that are to open with their instance, separated by commas.
    #[arg(long, value_delimiter = ',', value_parser = identifier)]
    pub(crate) pdbs: Vec<String>,
    /// Where the database runs.
    #[arg(long, value_enum, default_value = "onprem")]
    pub(crate) platform: PlatformArgument,
}

/// Where a database runs.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum PlatformArgument {
    /// Where a DBA can be SYS.
    Onprem,
    /// Amazon RDS.
    Rds,
}

/// A name that needs no quotes: it is written into a script that SYS runs.
fn identifier(name: &str) -> Result<String, &'static str> {
    let fits = name.starts_with(|it: char| it.is_ascii_alphabetic())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "_$#".contains(it));
    fits.then(|| name.to_owned()).ok_or("a name is a letter, and then letters, digits, _, $ and #")
}

/// `highwater oracle journal`
#[derive(Debug, Subcommand)]
pub(crate) enum JournalCommand {
    /// Read it as a start would, and say what that would do. Exit code 1 when it would stop.
    Inspect { name: String },
}

/// `highwater oracle resnapshot`
#[derive(Debug, Args)]
pub(crate) struct Resnapshot {
    pub(crate) name: String,
    /// The tables, as PDB.OWNER.TABLE or without containers OWNER.TABLE, separated by commas.
    #[arg(long, value_delimiter = ',', required_unless_present = "all")]
    pub(crate) tables: Vec<String>,
    /// All tables that are captured.
    #[arg(long, conflicts_with = "tables")]
    pub(crate) all: bool,
    /// Why; kept with the signal, and with the offset.
    #[arg(long)]
    pub(crate) reason: String,
    /// Pass a gap although other tables, or transactions that are still open, may have changes in it.
    #[arg(long, alias = "skip-gap-for-unlisted-tables")]
    pub(crate) allow_skip: bool,
    /// Resume the connector afterwards.
    #[arg(long)]
    pub(crate) resume: bool,
}

/// `highwater oracle translate`
#[derive(Debug, Args)]
pub(crate) struct Translate {
    /// The old connector, as JSON or properties; - for standard input.
    #[arg(long, short)]
    pub(crate) file: PathBuf,
    /// Its offsets once it is stopped, as GET /connectors/NAME/offsets gives them: the new one begins there,
    /// without a snapshot.
    #[arg(long, value_name = "FILE")]
    pub(crate) offsets: Option<PathBuf>,
    /// Consumers are ready for Highwater's forms of keys and values.
    #[arg(long)]
    pub(crate) accept_forms: bool,
}

/// What `highwater offsets set` takes of an Oracle source in place of fields.
#[derive(Debug, Args)]
#[group(requires_all = ["scn", "reason"], conflicts_with_all = ["fields", "remove", "partition"])]
#[command(next_help_heading = "Of an Oracle source")]
pub(crate) struct ToScn {
    /// Read redo from this SCN on. The database is asked first; only then the connector is stopped, if it runs,
    /// and it stays stopped. Needs --reason.
    #[arg(long)]
    pub(crate) scn: Option<u64>,
    /// Deliver what is committed from there on again, also what was acknowledged.
    #[arg(long)]
    pub(crate) deliver_again: bool,
    /// Take these transactions, or all, out of released_xids. The SCN must lie before their first changes, or
    /// they are published in part.
    #[arg(long, value_name = "XID", num_args = 0.., value_delimiter = ',')]
    pub(crate) forget_released: Option<Vec<String>>,
    /// Resume the connector afterwards.
    #[arg(long)]
    pub(crate) resume: bool,
}

/// See `cdc.decode.quoting`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum QuotingArgument {
    /// Twice, as SQL has it.
    Strict,
    /// Perhaps once, in texts above 4000 bytes.
    Relaxed,
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::cli::args::Cli;

    #[test]
    fn an_scn_needs_a_reason_and_goes_with_no_field() {
        let is_taken = |flags: &str| {
            Cli::try_parse_from(format!("highwater offsets set shop {flags}").split(' ')).is_ok()
        };
        assert!(is_taken("--scn 5 --reason r --allow-skip --forget-released --resume"));
        for wrong in ["--scn 5", "--scn 5 --reason r a=1", "a=1 --resume", "--resume --reason r"] {
            assert!(!is_taken(wrong), "{wrong}");
        }
    }
}
