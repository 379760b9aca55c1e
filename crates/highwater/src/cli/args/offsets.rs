//! The arguments of `highwater offsets`.

use clap::Subcommand;

use super::oracle::ToScn;

#[derive(Debug, Subcommand)]
pub(crate) enum OffsetsCommand {
    /// Show the stored offset, field by field.
    Show {
        /// The connector name.
        name: String,
    },
    /// Change fields of the stored offset of a stopped connector, or move an Oracle source to an SCN.
    ///
    /// The connector first checks that the source can resume from the new offset.
    Set {
        /// The connector name.
        name: String,
        /// Fields to set, as FIELD=VALUE, such as lsn=0/1A2B3C8.
        #[arg(required_unless_present_any = ["remove", "scn"])]
        fields: Vec<String>,
        /// A field to remove. Repeatable.
        #[arg(long)]
        remove: Vec<String>,
        /// A field that identifies the offset's partition, as FIELD=VALUE. Repeatable.
        ///
        /// Required if the connector has several offsets. For a sink, use kafka_topic=NAME and
        /// kafka_partition=NUMBER; that partition does not need to have an offset yet.
        #[arg(long)]
        partition: Vec<String>,
        /// Allow moving the offset forward. The skipped changes are never delivered.
        #[arg(long)]
        allow_skip: bool,
        /// The reason for the change; stored with the offset.
        #[arg(long, default_value = "")]
        reason: String,
        #[command(flatten)]
        to_scn: ToScn,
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
    },
}
