//! The stored state of a cut-over, and the steps that depend on the two databases.

use std::cell::RefCell;
use std::collections::BTreeMap;

use async_trait::async_trait;
use highwater_verify::{CopyOptions, Listed};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::difference::{Tolerance, refusal};
use super::{
    Comparison, Difference, FallbackTarget, Impact, LostSource, RehearsalTarget, Relocation,
    Reversal, ReversalTarget, TargetCheck,
};
use crate::connector::Pipeline;
use crate::endpoint::Endpoint;
use crate::error::{CommandError, Exit};
use crate::operator::{Event, Operator};
use crate::remedy::Remedy;
use crate::selection::Narrowing;
use crate::text::{safe, shell_word};

/// The error code for a cut-over that would be unsafe.
pub const CUTOVER_REFUSED: &str = "CUTOVER_REFUSED";

/// Returns the error for a cut-over that would be unsafe.
pub fn refused(what: &str, remedy: impl Into<Remedy>) -> CommandError {
    CommandError::unchanged(Exit::Refused, CUTOVER_REFUSED, safe(what)).remedy(remedy)
}

/// The phases of a cut-over, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The target database has been verified, and the sink is being stopped. If the source database
    /// changes in this phase, the sink is resumed.
    Verified,
    /// The sink is permanently stopped. Schema objects that would interfere with the sink's writes
    /// may not exist in the target database yet.
    Stopped,
    /// `--apply-changes` lets the sink write to a target that applications may be using.
    Applying,
    /// The sink was resumed after a cut-over, and is stopped again. The target has not been verified
    /// since.
    Reopened,
    /// The cut-over is complete, and applications may use the target database.
    Done,
    /// `--finish` has found the source unchanged, and is removing the pipeline.
    Removing,
    /// The pipeline no longer exists.
    Removed,
}

/// The stored state of one pipeline's cut-over.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Marker {
    /// The last phase that was reached.
    pub phase: Phase,
    /// The name of the sink.
    pub sink: String,
    /// The name of the source connector.
    pub connector: String,
    /// The name of the source database.
    pub database: String,
    /// The name of the trail.
    pub trail: String,
    /// The end offset of the trail topic when the target database was verified. A record at or
    /// after this offset means that the source database has changed since.
    pub offset: u64,
    /// A hash of the source's large objects, if they were copied.
    pub large_objects: Option<String>,
    /// A hash of the row versions in each unlogged table of the source, from before its copy.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unlogged_tables: BTreeMap<String, String>,
    /// Whether the cut-over has ever been complete. The target's definitions are then left alone.
    #[serde(default)]
    pub was_done: bool,
    /// The offset of the trail at which the sink halts in [`Phase::Applying`].
    #[serde(default)]
    pub until: u64,
    /// The source connector's settings that name its objects in the source, which are dropped after
    /// the connector is gone.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub source_objects: BTreeMap<String, String>,
    /// The pipeline that replaces this one, under `--reverse`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reversal: Option<Reversal>,
    /// The source connectors that continue from the target, with their destinations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relocation: Option<Relocation>,
    /// Set if the cut-over did without its source. The sink is then never resumed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_source: Option<LostSource>,
    /// Whether the target is promoted, so that the source stays the live database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_promotion: bool,
    /// Whether the target was completed with more of the schema than its sink copies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_schema_raised: bool,
}

impl Marker {
    /// Returns the first state, for a target that has the trail's records before `offset`.
    pub fn new(pipeline: &Pipeline, database: &str, offset: u64) -> Self {
        Self {
            phase: Phase::Verified,
            sink: pipeline.sink.name.clone(),
            connector: pipeline.source.name.clone(),
            database: database.to_owned(),
            trail: pipeline.trail(),
            offset,
            large_objects: None,
            unlogged_tables: BTreeMap::new(),
            was_done: false,
            until: 0,
            source_objects: BTreeMap::new(),
            reversal: None,
            relocation: None,
            lost_source: None,
            is_promotion: false,
            is_schema_raised: false,
        }
    }

    /// Returns true if the cut-over has permanently stopped the sink, and the pipeline has not been
    /// removed yet.
    pub fn is_final(&self) -> bool {
        (Phase::Stopped..=Phase::Removing).contains(&self.phase)
    }
}

/// A definition that the target did not accept.
#[derive(Clone, Debug)]
pub struct Rejected {
    /// Its kind and name.
    pub name: String,
    /// Whether the applications' writes would have other effects without it.
    pub is_essential: bool,
}

impl Rejected {
    /// Describes a definition.
    pub const fn new(name: String, is_essential: bool) -> Self {
        Self { name, is_essential }
    }
}

/// Reports a cut-over's steps, and keeps its warnings for the result.
pub struct CutoverLog<'a> {
    /// The operator of the cut-over.
    pub operator: &'a dyn Operator,
    warnings: RefCell<Vec<String>>,
    tolerance: RefCell<Tolerance>,
}

impl<'a> CutoverLog<'a> {
    /// Creates an empty log.
    pub fn new(operator: &'a dyn Operator) -> Self {
        Self { operator, warnings: RefCell::default(), tolerance: RefCell::default() }
    }

    /// Sets the names of the accepted differences, and whether minor ones need to be accepted too.
    pub fn tolerate(&self, accepted: Vec<String>, is_strict: bool) {
        self.tolerance.replace(Tolerance { unmatched: accepted.clone(), accepted, is_strict });
    }

    /// Warns once of each accepted name that no difference has had, because it may be mistyped.
    pub fn warn_of_unmatched(&self) {
        let names = std::mem::take(&mut self.tolerance.borrow_mut().unmatched);
        for name in names {
            self.warn(&format!(
                "--accept {} matches no difference that this run has found",
                shell_word(&name)
            ));
        }
    }

    /// Returns true if the operator has accepted the difference of this name.
    pub fn accepts(&self, name: &str) -> bool {
        !self.refuses(&Difference::new(name, "", Impact::Essential))
    }

    /// Returns true if the difference prevents the cut-over.
    pub fn refuses(&self, difference: &Difference) -> bool {
        self.tolerance.borrow_mut().refuses(difference)
    }

    /// Fails if one of the differences prevents the cut-over. Warns once of each other one that
    /// will remain.
    pub fn settle(&self, differences: &[Difference]) -> Result<(), CommandError> {
        let (obstacles, tolerated): (Vec<_>, Vec<_>) =
            differences.iter().partition(|own| self.refuses(own));
        for difference in tolerated {
            let text = difference.text();
            if difference.impact != Impact::Pending && !self.warnings.borrow().contains(&text) {
                self.warn(&text);
            }
        }
        if obstacles.is_empty() { Ok(()) } else { Err(refusal(&obstacles)) }
    }

    /// Reports the result of a step.
    pub fn say(&self, step: &str, result: &str) {
        self.operator.report(Event::StepDone { step, result });
    }

    /// Reports a warning, and keeps it.
    pub fn warn(&self, text: &str) {
        self.operator.warn(&safe(text));
        self.warnings.borrow_mut().push(text.to_owned());
    }

    /// Returns the warnings so far.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.borrow().clone()
    }
}

/// All access of a cut-over to its source and its target. Each method must be safe to repeat.
#[async_trait(?Send)]
pub trait CutoverTarget {
    /// Returns the target's URL without its password.
    fn url(&self) -> String;

    /// Returns the name of the target database.
    fn database(&self) -> &str;

    /// Takes over the part of the target's address that the stored sink decides, such as its schema.
    fn adopt(&mut self, sink: &Value);

    /// Limits the following steps to the tables that the sink selects.
    fn narrow(&mut self, _narrowing: Narrowing) {}

    /// Returns the pipeline as if its sink copied the whole schema. Returns `None` if it does so already,
    /// or cannot.
    fn with_full_schema(&self, _pipeline: &Pipeline) -> Option<Pipeline> {
        None
    }

    /// Returns the steps of `--check`, if the target has them.
    fn rehearsal(&mut self) -> Option<&mut dyn RehearsalTarget> {
        None
    }

    /// Returns the steps of `--reverse`, if the target can be a source.
    fn reversal(&mut self) -> Option<&mut dyn ReversalTarget> {
        None
    }

    /// Returns the steps of `--source-lost`, if the target has them.
    fn fallback(&mut self) -> Option<&mut dyn FallbackTarget> {
        None
    }

    /// Reads the marker of every pipeline that writes to the target.
    async fn markers(&mut self) -> Result<Vec<Marker>, CommandError>;

    /// Stores a marker where the sink reads it.
    async fn store(&self, marker: &Marker) -> Result<(), CommandError>;

    /// Deletes a sink's marker, if it has one.
    async fn remove_marker(&self, sink: &str) -> Result<(), CommandError>;

    /// Logs in to the source. Returns that login, if [`Self::copies`] needs a session.
    async fn reach_source(&mut self) -> Result<Option<Endpoint>, CommandError>;

    /// Lists all tables of the source.
    async fn source_tables(&mut self) -> Result<Vec<Listed>, CommandError>;

    /// Returns the check that follows the sink's catching up.
    fn copies<'a>(&'a mut self, pipeline: &'a Pipeline) -> Box<dyn TargetCheck + 'a>;

    /// Creates the definitions that were deferred. Those that would act on the sink's writes wait
    /// until it is stopped.
    async fn create_definitions(
        &self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
    ) -> Result<Vec<Rejected>, CommandError>;

    /// Makes [`Self::create_definitions`] and [`Self::differences`] leave out the columns that `options` ignores.
    fn ignore_columns(&mut self, _options: CopyOptions) {}

    /// Lists the differences that rows do not show. Changes nothing, and is safe under writes. Once
    /// the sink is stopped and the definitions are created, none is [`Impact::Pending`].
    async fn differences(
        &mut self,
        _pipeline: &Pipeline,
        _is_sink_stopped: bool,
    ) -> Result<Vec<Difference>, CommandError> {
        Ok(Vec::new())
    }

    /// Copies what the trail lacks, such as sequences, and checks the constraints. Adds the sink's
    /// rules to `options`. Updates the marker's hash of large objects, but does not store the marker.
    async fn complete(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &mut CopyOptions,
        marker: &mut Marker,
    ) -> Result<(), CommandError>;

    /// Compares the captured ones of `all` tables with their copies.
    async fn compare(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &CopyOptions,
    ) -> Result<Comparison, CommandError>;

    /// Returns true if a sequence of the source is ahead of its copy.
    async fn has_sequence_moved(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &CopyOptions,
    ) -> Result<bool, CommandError>;

    /// Returns a hash of the source's large objects.
    async fn large_objects(&mut self) -> Result<String, CommandError>;

    /// Lists the marker's unlogged tables that have been written since their copy began.
    async fn written_unlogged(&mut self, _marker: &Marker) -> Result<Vec<String>, CommandError> {
        Ok(Vec::new())
    }

    /// Warns of the definitions that [`Self::differences`] cannot compare.
    async fn warn_of_hidden_definitions(&mut self, pipeline: &Pipeline)
    -> Result<(), CommandError>;

    /// Returns the statements that may let the target's user create the rejected definitions.
    async fn grants(&mut self) -> Result<Vec<String>, CommandError>;

    /// Returns the statements that stop applications from writing to the source.
    async fn read_only_sql(&mut self, pipeline: &Pipeline) -> Result<Vec<String>, CommandError>;
}
