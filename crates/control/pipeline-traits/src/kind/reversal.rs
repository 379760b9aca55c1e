//! The plan of `highwater cutover --reverse`, and the steps that depend on the two databases.

use async_trait::async_trait;
use highwater_verify::{CopyOptions, Listed};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::connector::Pipeline;
use crate::error::CommandError;

/// The pipeline from the new database back to the old one. It is stored before the forward pipeline
/// is removed, and has no secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Reversal {
    /// The name of its source connector.
    pub name: String,
    /// The settings of that connector.
    pub source_settings: Map<String, Value>,
    /// The settings of its sink.
    pub sink_settings: Map<String, Value>,
    /// The old database's triggers that the sink cannot suspend.
    pub triggers: Vec<String>,
    /// Whether the pipeline has run. It is never created twice, because it takes no snapshot.
    pub is_established: bool,
}

/// The access of a reversal to the old database, which is the cut-over's source, and the new one.
#[async_trait(?Send)]
pub trait ReversalTarget {
    /// Plans the reversal of a pipeline, apart from its name. Fails if it could harm the old
    /// database. Changes nothing.
    async fn plan(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: CopyOptions,
    ) -> Result<Reversal, CommandError>;

    /// Returns the URLs of the new and the old database, with their passwords.
    async fn logins(&mut self) -> Result<[String; 2], CommandError>;

    /// Prepares both databases, after the `forward` sink is deleted and before the `backward` one
    /// exists. It must be safe to repeat.
    async fn clear_the_way(
        &mut self,
        plan: &Reversal,
        forward: &str,
        backward: &str,
    ) -> Result<(), CommandError>;

    /// Returns the statements after which only Highwater writes to the old database.
    async fn guarding_sql(&mut self) -> Result<Vec<String>, CommandError>;

    /// Returns the statements that let applications write to a target that is still guarded.
    async fn releasing_sql(&mut self) -> Result<Vec<String>, CommandError>;
}
