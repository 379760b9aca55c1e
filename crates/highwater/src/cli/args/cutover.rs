//! The arguments of `highwater cutover` and `highwater allow-overwrite`.

use std::time::Duration;

use clap::Args;

use super::capture::ForegroundArguments;
use super::replicate::{DatabaseUrls, PASSWORDS, statement_timeout};

const EXAMPLES: &str = "\
Examples:
  highwater cutover postgres://app@db1/shop postgres://app@db2/shop --check
  highwater cutover postgres://app@db1/shop postgres://app@db2/shop
  highwater cutover postgres://app@db1/shop postgres://app@db2/shop --finish";

const PIPELINE_EXAMPLES: &str = "\
Examples:
  highwater pipeline cutover shop --to moved --check
  highwater pipeline cutover shop --to moved --reverse
  highwater pipeline cutover shop-back --to sink --source-lost";

/// The arguments of `highwater cutover`.
#[derive(Debug, Args)]
#[command(after_help = format!("{EXAMPLES}\n{PASSWORDS}"))]
pub(crate) struct CutoverArguments {
    #[command(flatten)]
    pub(crate) urls: DatabaseUrls,
    /// Name of the pipeline's source connector. [default: the only pipeline between the two URLs]
    #[arg(long)]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) flags: CutoverFlags,
}

/// The arguments of `highwater pipeline cutover`.
#[derive(Debug, Args)]
#[command(after_help = format!("{PIPELINE_EXAMPLES}\n{PASSWORDS}"))]
pub(crate) struct PipelineCutoverArguments {
    /// The pipeline.
    pub(crate) name: String,
    /// The copy that becomes the live database.
    #[arg(long, value_name = "DESTINATION")]
    pub(crate) to: String,
    #[command(flatten)]
    pub(crate) flags: CutoverFlags,
}

/// The flags of both commands.
#[derive(Debug, Args)]
pub(crate) struct CutoverFlags {
    /// Rehearse while the source is written: list the obstacles, and estimate the pause. A cut-over
    /// within an hour compares only the rows that have been written since, in either database.
    #[arg(long, conflicts_with_all = ["finish", "apply_changes"])]
    pub(crate) check: bool,
    /// Compare all rows, even after --check.
    #[arg(long, conflicts_with_all = ["finish", "check"])]
    pub(crate) verify_all: bool,
    /// Replace the pipeline with one that keeps the source current from the target, so that you can
    /// go back. In MySQL, this drops the source's triggers until then.
    #[arg(long, conflicts_with_all = ["finish", "apply_changes"])]
    pub(crate) reverse: bool,
    /// After a cut-over, remove the connectors, the trail, the slot and the publication. Refused if the
    /// source has changed since.
    #[arg(long)]
    pub(crate) finish: bool,
    /// Refuse the cut-over if highwater verify has a note, such as a missing index.
    #[arg(long, conflicts_with = "finish")]
    pub(crate) strict: bool,
    /// Cut over even if the target rejects a trigger or a foreign key.
    #[arg(long, conflicts_with_all = ["finish", "strict"])]
    pub(crate) accept_rejected: bool,
    /// Cut over although this object differs, such as 'view public.totals'. Can be repeated.
    #[arg(long, value_name = "NAME")]
    pub(crate) accept: Vec<String>,
    /// After a cut-over, apply the rows that have changed in the source since, and stop the sink
    /// again. They overwrite the target's rows with the same keys.
    #[arg(long, conflicts_with = "finish")]
    pub(crate) apply_changes: bool,
    /// Go back to the old database although the new one is lost: apply the trail, stop the way back
    /// for good, advance the sequences and restore the triggers. Asks first.
    #[arg(long, conflicts_with_all = ["check", "verify_all", "reverse", "finish", "strict", "apply_changes"])]
    pub(crate) source_lost: bool,
    /// Consent to --source-lost without being asked.
    #[arg(long)]
    pub(crate) yes: bool,
    /// The limit on each statement, from 1s to 24h.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = statement_timeout)]
    pub(crate) statement_timeout: Duration,
    #[command(flatten)]
    pub(crate) foreground: ForegroundArguments,
}

/// The arguments of `highwater pipeline promote`.
#[derive(Debug, Args)]
pub(crate) struct PromoteArguments {
    /// The pipeline.
    pub(crate) name: String,
    /// The copy to hand over.
    #[arg(long, value_name = "NAME")]
    pub(crate) destination: String,
    /// Consent without being asked.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Promote the copy even if it rejects a trigger, a policy or a foreign key.
    #[arg(long)]
    pub(crate) accept_rejected: bool,
    /// The limit on each statement, from 1s to 24h.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = statement_timeout)]
    pub(crate) statement_timeout: Duration,
}

/// The arguments of `highwater allow-overwrite`.
#[derive(Debug, Args)]
#[command(after_help = PASSWORDS)]
pub(crate) struct AllowOverwriteArguments {
    /// The PostgreSQL, MySQL or MariaDB database whose rows may be replaced.
    #[arg(value_name = "TARGET_URL")]
    pub(crate) target: String,
    /// The code that the refusal has printed, or that this command prints without it. It is valid once.
    #[arg(long, value_name = "CODE")]
    pub(crate) confirm: Option<String>,
}
