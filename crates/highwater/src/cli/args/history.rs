//! The arguments of `highwater history`.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct HistoryArguments {
    /// The source connector, or the topic that holds the table's changes.
    pub(crate) source: String,
    /// The table, such as public.orders. The schema can be omitted if the name is unique.
    pub(crate) table: String,
    /// The row's key, as COLUMN=VALUE for each key column. For a key of one column, a value without =
    /// is enough.
    #[arg(required = true, allow_negative_numbers = true)]
    pub(crate) key: Vec<String>,
    /// Search only the records written at or after this time, such as 2026-03-01T12:30:00+01. The default
    /// zone is UTC.
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Stop after about this many entries, and print the command that continues.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) max: u32,
    /// Continue a search that has stopped, with the text that it printed.
    #[arg(long = "continue", value_name = "TEXT", conflicts_with = "since")]
    pub(crate) continuation: Option<String>,
}
