//! The arguments of `highwater capture`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;

use crate::settings::socket_address;

const EXAMPLES: &str = "\
Examples:
  highwater capture postgres://app@db.example.com/shop
  highwater capture postgres://app@localhost/shop --tables orders,billing.invoices
  highwater capture mysql://app@db.example.com/shop?ssl-mode=required
  highwater capture sqlserver://app@db.example.com/Shop?trustServerCertificate=true
  highwater capture oracle://cdc@db.example.com/ORCL --tables shop.orders
  highwater capture postgres://app@localhost/shop --webhook https://app.example.com/hooks
  highwater capture postgres://app@localhost/shop --print > shop.json
The password comes from the URL, from PGPASSWORD, MYSQL_PWD, SQLCMDPASSWORD or ORACLE_PASSWORD, from
~/.pgpass or ~/.my.cnf, or from a prompt. Other users of the machine can see a password in the URL.";

/// The arguments of `highwater capture`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CaptureArguments {
    /// The database, as postgres://USER[:PASSWORD]@HOST[:PORT]/DATABASE[?sslmode=…], or the same with
    /// mysql://, mariadb://, sqlserver://, oracle:// or servicenow://.
    #[arg(value_name = "DATABASE_URL")]
    pub(crate) database: String,
    /// Tables to capture, separated by commas. A name without a schema means schema public, for
    /// SQL Server dbo, for Oracle any owner, or for MySQL the URL's database.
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
    /// Name of the connector, its trail and the stream. [default: the database's name]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Any other connector setting. Repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
    /// Also send the current rows and all changes to this URL, after a test request. The signing
    /// secret is WEBHOOK_SECRET, or is generated. --begin now or earliest also applies to a new webhook.
    #[arg(long, value_name = "URL", conflicts_with = "print")]
    pub(crate) webhook: Option<String>,
    /// Name of a further webhook, whose connector is SOURCE-NAME. Without it, another URL replaces
    /// that of the first webhook.
    #[arg(long, value_name = "NAME", requires = "webhook")]
    pub(crate) webhook_name: Option<String>,
    /// Purpose of the webhook. `events` sends only the application's changes from now on. `copy` keeps
    /// the receiver equal to the selected rows. [default: send every record as it is]
    #[arg(long, value_name = "MODE", requires = "webhook", value_parser = ["events", "copy"])]
    pub(crate) webhook_mode: Option<String>,
    /// Any other setting of the webhook, such as http.body=row. Repeatable.
    #[arg(long, value_name = "KEY=VALUE", requires = "webhook")]
    pub(crate) webhook_set: Vec<String>,
    /// Print the connector file and do nothing else. The file never contains the password. It keeps the
    /// exclusions and masks of a running server's connector of that name.
    #[arg(long, conflicts_with_all = ["begin", "count"])]
    pub(crate) print: bool,
    /// The starting point for printing: earliest, now or a time. [default: after the last printed
    /// change]
    #[arg(long)]
    pub(crate) begin: Option<String>,
    /// Exit after this many records. With 0, exit as soon as the connector runs.
    #[arg(long)]
    pub(crate) count: Option<u64>,
    /// Also print what needs no action, such as the lists of tables and of objects that are left out.
    #[arg(long)]
    pub(crate) verbose: bool,
    #[command(flatten)]
    pub(crate) foreground: ForegroundArguments,
}

/// Flags for the foreground server, which a command starts in its own process if no server is
/// running.
#[derive(Clone, Debug, Args)]
pub(crate) struct ForegroundArguments {
    /// Configuration file (TOML) of the foreground server.
    #[arg(long, env = "HIGHWATER_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Data folder of the foreground server. [default: highwater-data]
    #[arg(long, env = "HIGHWATER_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Run the foreground server on this HTTP address, instead of using --url.
    #[arg(long, value_name = "HOST:PORT", value_parser = socket_address)]
    pub(crate) http_listen: Option<SocketAddr>,
    /// Kafka address of the foreground server. [default: 127.0.0.1:9092]
    #[arg(long, value_name = "HOST:PORT", value_parser = socket_address)]
    pub(crate) kafka_listen: Option<SocketAddr>,
}
