//! The steps of a promotion that depend on the copy's database and on its source.
//!
//! A promotion permanently stops a copy's sink, and hands the copy over to applications. Its progress is
//! stored in the copy's database as a [`Marker`].

use async_trait::async_trait;
use highwater_verify::{CopyOptions, Listed};
use serde_json::Value;

use super::{DefinitionReader, Marker, Rejected, TargetCheck};
use crate::connector::Pipeline;
use crate::endpoint::Endpoint;
use crate::error::CommandError;
use crate::selection::Narrowing;

/// The way in which a promotion reads its source's definitions and sequences.
pub enum PromotionSource {
    /// A database that can be queried.
    Database(Box<Endpoint>),
    /// A connector that reads them.
    Connector(DefinitionReader),
    /// The source has none, so the copy has only what the records describe.
    Records,
}

/// All access of a promotion to the copy and its source. Each method must be safe to repeat.
#[async_trait(?Send)]
pub trait PromotionTarget {
    /// Takes over the part of the copy's address that the stored sink decides, such as its schema.
    fn adopt(&mut self, sink: &Value);

    /// Reads the marker of every pipeline that writes to the copy.
    async fn markers(&mut self) -> Result<Vec<Marker>, CommandError>;

    /// Stores a marker where the sink reads it.
    async fn store(&self, marker: &Marker) -> Result<(), CommandError>;

    /// Logs in to a source that can be queried, and returns that login. Any other gives `None`.
    async fn reach_source(&mut self) -> Result<Option<Endpoint>, CommandError>;

    /// Lists all tables of a source that can be queried. The list is empty for any other.
    async fn source_tables(&mut self) -> Result<Vec<Listed>, CommandError>;

    /// Returns the check of the copy that runs after the sink has caught up with the source.
    fn copies<'a>(&'a mut self, pipeline: &'a Pipeline) -> Box<dyn TargetCheck + 'a>;

    /// Makes the copy fit for applications, and returns the definitions that the copy has rejected.
    /// The source may still receive writes. Definitions that would act on the sink's writes are
    /// created only if `is_sink_stopped`.
    ///
    /// `narrowing` is the part of the source that the sink receives. `options` selects the tables,
    /// and may be completed with the sink's table names and conversion rules.
    async fn prepare(
        &mut self,
        pipeline: &Pipeline,
        narrowing: Narrowing,
        options: &mut CopyOptions,
        is_sink_stopped: bool,
    ) -> Result<Vec<Rejected>, CommandError>;

    /// Returns the statements that may let the copy's user create the rejected definitions.
    async fn grants(&mut self) -> Result<Vec<String>, CommandError>;
}
