//! The arguments of `highwater offsets`.

use clap::{ArgGroup, Args, Subcommand};
use highwater_pipeline_traits::error::CommandError;

use super::oracle::ToScn;

#[derive(Debug, Subcommand)]
pub(crate) enum OffsetsCommand {
    /// Show the stored offset, field by field.
    Show {
        /// The connector name.
        name: String,
    },
    /// Move the stored offset, or show what a move would deliver again or skip.
    ///
    /// The connector first checks that the source can resume from the new offset. With --to, --plan or --scn a
    /// running connector is stopped, and stays stopped unless --resume is given. Otherwise it must be stopped
    /// already.
    Set(SetOffset),
    /// List the last 50 moves of the offset, with who made them and why.
    History {
        /// The connector name.
        name: String,
    },
    /// Delete the stored offset of a stopped connector, so that it starts like a new connector.
    ///
    /// The connector's resources at the source are kept. Its PostgreSQL replication slot must be dropped
    /// first, or adopted with slot.adopt.
    Delete {
        /// The connector name.
        name: String,
        /// The reason for the change; stored with the offset.
        #[arg(long, default_value = "")]
        reason: String,
        /// Print the plan and the command that applies it. Changes nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("why").args(["reason", "dry_run"]).multiple(true))]
#[command(group = ArgGroup::new("stops").args(["to", "scn", "plan", "dry_run"]).multiple(true))]
pub(crate) struct SetOffset {
    /// The connector name.
    pub(crate) name: String,
    /// Fields to set, as FIELD=VALUE, such as lsn=0/1A2B3C8.
    #[arg(required_unless_present_any = ["remove", "scn", "to"])]
    pub(crate) fields: Vec<String>,
    /// The target: a source position (LSN, SCN, FILE:POS, GTID set, byte or sink offset), an RFC 3339 time,
    /// previous to undo the last move, snapshot to start over, or none to delete the offset.
    #[arg(long, value_name = "TARGET", conflicts_with = "remove")]
    pub(crate) to: Option<String>,
    /// Print the plan and the command that applies it. Changes nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Apply the move only if it still has the plan with this hash, which --dry-run prints.
    #[arg(long, value_name = "HASH", conflicts_with = "dry_run")]
    pub(crate) plan: Option<String>,
    /// A field to remove. Repeatable.
    #[arg(long)]
    pub(crate) remove: Vec<String>,
    /// A field that identifies the offset's partition, as FIELD=VALUE. Repeatable.
    ///
    /// Required if the connector has several offsets. For a sink, use kafka_topic=NAME and
    /// kafka_partition=NUMBER; that partition does not need to have an offset yet.
    #[arg(long)]
    pub(crate) partition: Vec<String>,
    /// Allow moving the offset forward. The skipped changes are never delivered. With --to or --plan, give
    /// the number of skipped records, or the substitute that the plan names.
    #[arg(long, value_name = "COUNT", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    pub(crate) allow_skip: Option<String>,
    /// The reason for the change; recorded in the history. Required with --to and --plan.
    #[arg(long, default_value = "")]
    pub(crate) reason: String,
    /// Resume the connector afterwards.
    #[arg(long, requires = "stops")]
    pub(crate) resume: bool,
    #[command(flatten)]
    pub(crate) to_scn: ToScn,
}

impl SetOffset {
    /// Splits the positional arguments into `FIELD=VALUE` pairs and the optional `COUNT` of
    /// `--allow-skip COUNT`.
    ///
    /// clap cannot do this split, because the word after `--allow-skip` may be a count, a field or
    /// the connector name.
    pub(crate) fn fields_and_count(&self) -> Result<(Vec<String>, Option<&str>), CommandError> {
        let mut count = self.allow_skip.as_deref().filter(|it| !it.is_empty());
        let mut fields = Vec::new();
        for word in &self.fields {
            if word.contains('=') {
                fields.push(word.clone());
            } else if self.allow_skip.is_none() || count.replace(word).is_some() {
                // A word without `=` can only be the count of `--allow-skip`, and there is only one count.
                return Err(CommandError::usage(format!("{word} is not FIELD=VALUE"))
                    .remedy("write a field as FIELD=VALUE, or pass a position with --to"));
            }
        }
        Ok((fields, count))
    }

    /// Returns the position to move the offset to, as text for the server's offset planning
    /// endpoint. The position comes from `--to`, `--scn` or the `FIELD=VALUE` arguments.
    pub(crate) fn target(&self, fields: &[String]) -> Result<String, CommandError> {
        let removed = self.remove.iter().map(|field| format!("{field}=null"));
        Ok(match (&self.to, self.to_scn.scn) {
            (Some(_), _) if !fields.is_empty() => {
                return Err(CommandError::usage("--to cannot be combined with FIELD=VALUE"));
            }
            (_, Some(_)) if self.to_scn.forget_released.is_some() => {
                return Err(CommandError::usage(
                    "with --forget-released, --allow-skip takes no value",
                ));
            }
            (Some(to), _) => to.clone(),
            (None, Some(scn)) if self.to_scn.deliver_again => scn.to_string(),
            (None, Some(scn)) => format!("resume_scn={scn} resume_rs_id=null resume_ssn=null"),
            (None, None) => removed.chain(fields.iter().cloned()).collect::<Vec<_>>().join(" "),
        })
    }
}
