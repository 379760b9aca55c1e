//! The arguments of `highwater replicate` and `highwater verify`.

use std::time::Duration;

use clap::{Args, ValueEnum};

use super::capture::ForegroundArguments;

pub(super) const PASSWORDS: &str = "\
A password comes from the URL, from PGPASSWORD or MYSQL_PWD, from ~/.pgpass or ~/.my.cnf, or from a prompt.
For the target, HIGHWATER_TARGET_PASSWORD overrides those variables and files. Other users of the machine can see
a password in a URL.";

const REPLICATE_EXAMPLES: &str = "\
Examples:
  highwater replicate postgres://app@db1/shop postgres://app@db2/shop
  highwater replicate mysql://app@db1/shop postgres://app@db2/reports --tables orders --detach
  highwater replicate postgres://app@db1/shop mysql://app@db2/shop --until-caught-up
  highwater replicate postgres://app@db1/shop iceberg:./lake";

const VERIFY_EXAMPLES: &str = "\
Examples:
  highwater verify postgres://app@db1/shop postgres://app@db2/shop
  highwater verify mysql://app@db1/shop postgres://app@db2/reports --tables orders --json
  highwater verify postgres://app@db1/shop iceberg:./lake";

/// The URLs of the source database and the target database.
#[derive(Debug, Args)]
pub(crate) struct DatabaseUrls {
    /// The source, as postgres://USER[:PASSWORD]@HOST[:PORT]/DATABASE[?sslmode=…], or the same with
    /// mysql:// or mariadb://. For replicate and verify, also sqlserver://, oracle:// or servicenow://.
    #[arg(value_name = "SOURCE_URL")]
    pub(crate) source: String,
    /// The PostgreSQL, MySQL or MariaDB target, in the same form. For replicate and verify, also Iceberg
    /// tables: iceberg:FOLDER, iceberg:s3://BUCKET/PREFIX or iceberg:https://CATALOG?warehouse=NAME.
    /// Also kafka://BROKER, redis://HOST, opensearch:https://HOST or meilisearch:https://HOST.
    #[arg(value_name = "TARGET_URL")]
    pub(crate) target: String,
}

/// The values of `--schema`, which selects how much of the source schema is copied to new target
/// tables.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum SchemaFlag {
    /// Columns and primary keys.
    None,
    /// Also real types, NOT NULL, generated columns and indexes.
    Tables,
    /// Also defaults, sequences and constraints; within one engine also views, routines and triggers.
    Full,
}

/// The values of `--copy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum CopyFlag {
    /// Through the trail, where every reader finds the rows.
    Trail,
    /// Without the trail, which is faster. From PostgreSQL, MySQL or MariaDB to a database or Iceberg.
    Direct,
}

/// The arguments of `highwater replicate`.
#[derive(Debug, Args)]
#[command(after_help = format!("{REPLICATE_EXAMPLES}\n{PASSWORDS}"))]
pub(crate) struct ReplicateArguments {
    #[command(flatten)]
    pub(crate) urls: DatabaseUrls,
    /// Tables to replicate, separated by commas. A name without a schema means schema public, or
    /// for MySQL the URL's database.
    /// [default: all tables, or those of the earlier run]
    #[arg(long, value_delimiter = ',')]
    pub(crate) tables: Vec<String>,
    /// Tables to leave out, spelled as for --tables. Tables that an earlier run excluded stay excluded.
    #[arg(long, value_delimiter = ',', value_name = "TABLES", conflicts_with = "tables")]
    pub(crate) exclude_tables: Vec<String>,
    /// Columns whose values never leave the source connector, as TABLE.COLUMN or, for every table,
    /// COLUMN, separated by commas. Key columns cannot be excluded. A column that does not exist yet
    /// ends with a question mark, as in 'customers.tax_id?'.
    /// Columns that an earlier run excluded stay excluded.
    #[arg(long, value_delimiter = ',', value_name = "COLUMNS")]
    pub(crate) exclude_columns: Vec<String>,
    /// Columns that an earlier run excluded, to capture from now on for every destination.
    #[arg(long, value_delimiter = ',', value_name = "COLUMNS")]
    pub(crate) reveal_columns: Vec<String>,
    /// Name of the source connector and its trail. The sink is NAME-sink. [default: the source database's name]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Any other setting of the source connector. Repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
    /// Any other setting of the sink, such as write.mode=soft_delete. Repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) sink_set: Vec<String>,
    /// How much of the source's schema the tables get that the target lacks.
    /// [default: that of the earlier run, or tables; for Oracle and SQL Server none]
    #[arg(long, value_enum, value_name = "LEVEL")]
    pub(crate) schema: Option<SchemaFlag>,
    /// The path of the first copy. [default: that of the earlier run, or trail]
    #[arg(long, value_enum, value_name = "MODE")]
    pub(crate) copy: Option<CopyFlag>,
    /// Give schemas, tables and columns from Oracle, SQL Server or MySQL lower-case names. Only a new
    /// pipeline can choose this, and it keeps the choice.
    #[arg(long)]
    pub(crate) lower_case_names: bool,
    /// Give a role's objects, privileges and policies to another role of the target. Repeatable.
    /// [default: those of the earlier run]
    #[arg(long, value_name = "OLD=NEW")]
    pub(crate) map_role: Vec<String>,
    /// Set REPLICA IDENTITY on the selected PostgreSQL tables that have no usable key, in the source.
    /// --yes does not imply it.
    #[arg(long)]
    pub(crate) set_replica_identity: bool,
    /// Print the SQL that a new pipeline would run in the target, and change nothing. Needs no server.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Accept target tables that already have rows. The sink replaces them with the source's rows.
    /// A database that was cut over also needs highwater allow-overwrite.
    #[arg(long)]
    pub(crate) overwrite: bool,
    /// Set the pipeline up again after a lost data folder, or recover it as `pipeline recover` does.
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) recover: bool,
    /// With --recover, also send what the lost pipeline hid, or may have hidden.
    #[arg(long, requires = "recover")]
    pub(crate) reveal_missing: bool,
    /// Consent to setting the pipeline up again without being asked.
    #[arg(long, requires = "recover")]
    pub(crate) yes: bool,
    /// Exit as soon as both connectors run. Needs a running server.
    #[arg(long, conflicts_with_all = ["until_caught_up", "http_listen", "kafka_listen"])]
    pub(crate) detach: bool,
    /// Exit once the target has the snapshot, and every change, migration and new table that was
    /// committed before this command.
    #[arg(long)]
    pub(crate) until_caught_up: bool,
    /// Also print what needs no action, such as the lists of tables and of objects that are left out.
    #[arg(long)]
    pub(crate) verbose: bool,
    #[command(flatten)]
    pub(crate) foreground: ForegroundArguments,
}

/// The arguments of `highwater verify`.
#[derive(Debug, Args)]
#[command(after_help = format!("{VERIFY_EXAMPLES}\n{PASSWORDS}"))]
pub(crate) struct VerifyArguments {
    #[command(flatten)]
    pub(crate) urls: DatabaseUrls,
    /// Source tables to compare, separated by commas, as for highwater replicate. [default: all tables]
    #[arg(long, value_delimiter = ',')]
    pub(crate) tables: Vec<String>,
    /// Columns to leave out, as COLUMN or TABLE.COLUMN, separated by commas.
    #[arg(long, value_delimiter = ',', value_name = "COLUMNS")]
    pub(crate) ignore_columns: Vec<String>,
    /// The sink's table.name.format, if it has one.
    #[arg(long, value_name = "FORMAT")]
    pub(crate) table_format: Option<String>,
    /// Report a difference only if it lasts this long. Choose more than the replication lag; at most 1h.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = recheck)]
    pub(crate) recheck: Duration,
    /// First wait until this source connector, and its sink into the target, have delivered
    /// everything committed so far. Needs a running server.
    #[arg(long, value_name = "NAME")]
    pub(crate) connector: Option<String>,
    /// Exit with code 1 if there is a note, such as a missing index or a sequence that is behind.
    #[arg(long)]
    pub(crate) strict: bool,
    /// A conversion rule of the sink, such as convert.zero.dates=null, or for Iceberg any iceberg.*
    /// setting. Repeatable. [default: the rules
    /// of the pipeline, if the server at --url has it]
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) sink_set: Vec<String>,
    /// The most keys to print for each table.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(..=10_000))]
    pub(crate) max_keys: u32,
    /// The most rows of one checksum.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    pub(crate) chunk_rows: u32,
    /// The limit on each statement, from 1s to 24h. A table without a key is read in one statement.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = statement_timeout)]
    pub(crate) statement_timeout: Duration,
    /// The same as --output json.
    #[arg(long)]
    pub(crate) json: bool,
}

pub(super) fn recheck(text: &str) -> Result<Duration, &'static str> {
    let seconds = super::seconds(text).ok().filter(|it| *it <= 3_600.0);
    seconds.map(Duration::from_secs_f64).ok_or("use a duration of at most 1h, such as 90s or 5m")
}

pub(super) fn statement_timeout(text: &str) -> Result<Duration, &'static str> {
    let seconds = super::seconds(text).ok().filter(|it| (1.0..=86_400.0).contains(it));
    seconds.map(Duration::from_secs_f64).ok_or("use a duration from 1s to 24h, such as 90s or 5m")
}
