//! The connector of a [`DatabaseSource`].

use std::any::Any;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::rows::{ReadContext, RowReader};
use highwater_connector::{
    Claim, Config, ConfigDef, ExactlyOnce, Finding, MovePlan, MoveTarget, OffsetChange,
    OffsetDecision, OperatorAction, Outcome, Problem, RecordForm, SideTopics, SourceConnector,
    SourceOffset, SourcePartition, SourceTask, Topics, UrlForm,
};
use serde_json::{Value, json};

use super::task::DatabaseTask;
use super::{DatabaseSource, State, StoredOffset};
use crate::baseline;
use crate::rules::CATALOG_REPORT;
use crate::schema::STAMPS_REPORT;
use crate::settings::{signals_topic, state_topic};
use crate::source::{
    Plan, Result, baseline_report, pending_requests, plan_action, snapshot_report,
};
use crate::task::journal::{Mark, StoredRecords};

type Properties = BTreeMap<String, String>;

/// A function that edits a source's settings. They are untyped here, because `S` has no bound.
type Completion = Arc<dyn Fn(&mut dyn Any) + Send + Sync>;

/// The [`SourceConnector`] that runs the source `S`.
pub struct DatabaseConnector<S> {
    definition: ConfigDef,
    completion: AssertUnwindSafe<Option<Completion>>,
    source: PhantomData<fn() -> S>,
}

impl<S: DatabaseSource> Default for DatabaseConnector<S> {
    fn default() -> Self {
        let completion = AssertUnwindSafe(None);
        Self { definition: S::definition(), completion, source: PhantomData }
    }
}

impl<S> Clone for DatabaseConnector<S> {
    fn clone(&self) -> Self {
        let completion = AssertUnwindSafe(self.completion.0.clone());
        Self { definition: self.definition.clone(), completion, source: PhantomData }
    }
}

impl<S: DatabaseSource> fmt::Debug for DatabaseConnector<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DatabaseConnector").field(&S::CLASSES.first()).finish()
    }
}

impl<S: DatabaseSource> DatabaseConnector<S> {
    /// Makes the connector pass the settings of each configuration to `complete`, which adds what
    /// belongs to the server, such as limits that its connectors share.
    #[must_use]
    pub fn completing(self, complete: impl Fn(&mut S::Settings) + Send + Sync + 'static) -> Self {
        let completion: Completion = Arc::new(move |settings: &mut dyn Any| {
            if let Some(settings) = settings.downcast_mut::<S::Settings>() {
                complete(settings);
            }
        });
        Self { completion: AssertUnwindSafe(Some(completion)), ..self }
    }

    fn settings(&self, config: &Config) -> Result<S::Settings> {
        let mut settings = S::settings(config)?;
        if let Some(complete) = &self.completion.0 {
            complete(&mut settings);
        }
        Ok(settings)
    }

    fn parse(offset: &SourceOffset) -> Option<S::Offset> {
        S::Offset::parse(offset).ok()?
    }

    fn state_mark(offset: Option<&SourceOffset>) -> Option<Mark> {
        Self::parse(offset?)?.state()
    }
}

#[async_trait]
impl<S: DatabaseSource> SourceConnector for DatabaseConnector<S> {
    fn classes(&self) -> &'static [&'static str] {
        S::CLASSES
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn url_form(&self) -> Option<&'static dyn UrlForm> {
        S::URL_FORM
    }

    fn tasks(&self, properties: &Properties, config: &Config, max: u32) -> Result<Vec<Properties>> {
        Ok(S::tasks(properties, config, max))
    }

    fn readers(&self, properties: &Properties, config: &Config) -> Vec<Properties> {
        S::readers(properties, config)
    }

    fn partition(&self, config: &Config) -> SourcePartition {
        S::partition(config)
    }

    fn topics(&self, config: &Config) -> Topics {
        S::topics(config)
    }

    fn form(&self) -> RecordForm {
        RecordForm::Either
    }

    fn debezium_defaults(&self) -> &'static [(&'static str, &'static str)] {
        S::DEBEZIUM_DEFAULTS
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        S::problems(config)
    }

    fn fingerprint(&self, config: &Config) -> String {
        S::fingerprint(config)
    }

    fn before_open_transaction(&self, offset: &SourceOffset) -> Option<SourceOffset> {
        S::Offset::before_open_transaction(offset)
    }

    fn explain(&self, offset: &SourceOffset) -> Vec<String> {
        match S::Offset::parse(offset) {
            Ok(Some(offset)) => offset.explain(),
            Ok(None) => vec!["The connector starts over with a new snapshot.".to_owned()],
            Err(why) => vec![format!("The connector cannot resume from this offset: {why}.")],
        }
    }

    async fn check_offset_change(
        &self,
        config: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision> {
        S::check_offset_change(self.settings(config)?, change).await
    }

    fn position_text(&self, offset: &SourceOffset) -> Option<String> {
        Some(Self::parse(offset)?.position_text())
    }

    fn compare_offsets(&self, left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
        Self::parse(left)?.compare(&Self::parse(right)?)
    }

    async fn plan_move(
        &self,
        config: &Config,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan> {
        S::plan_move(self.settings(config)?, current, target).await
    }

    async fn examine(
        &self,
        config: &Config,
        offset: Option<&SourceOffset>,
    ) -> Result<Vec<Finding>> {
        S::examine(self.settings(config)?, offset).await
    }

    async fn definitions(&self, config: &Config, detail: Detail) -> Result<Option<Definitions>> {
        S::definitions(self.settings(config)?, detail).await
    }

    async fn report(
        &self,
        config: &Config,
        name: &str,
        offset: Option<&SourceOffset>,
        topics: &dyn SideTopics,
    ) -> Result<Option<Value>> {
        if name == CATALOG_REPORT {
            return Ok(S::rule_catalog(self.settings(config)?)
                .await?
                .map(|catalog| json!(catalog)));
        }
        if name == STAMPS_REPORT {
            return Ok(S::table_stamps(self.settings(config)?).await?.map(|stamps| json!(stamps)));
        }
        if name != "snapshot" && name != baseline::REPORT {
            return Ok(None);
        }

        let source_settings = self.settings(config)?;
        let settings = source_settings.as_ref();
        let mut records = StoredRecords::<S::Entry>::default();
        topics.read(&state_topic(&settings.scope), &mut |record| records.add(&record)).await?;

        // A running task deletes superseded records, so those that the offset refers to may be gone.
        // Load the newest state instead.
        let newest = Self::state_mark(offset).map(|mark| Mark { sequence: u64::MAX, ..mark });
        let (state, jobs) = State::<S>::load(settings, records, newest);
        let next_signal_offset =
            state.header().signals.get(&signals_topic(&settings.scope)).copied();
        let pending =
            pending_requests(settings, next_signal_offset.unwrap_or(i64::MAX), topics).await?;

        if name == baseline::REPORT {
            let tables = state
                .tables()
                .iter()
                .filter(|(name, table)| S::has_rows(&source_settings, name, table));
            // Without a stored position in the signals topic, the source has not listed its tables yet.
            let captured = next_signal_offset.map(|_| tables.map(|(name, _)| name).collect());
            return Ok(Some(json!(baseline_report(settings, &pending, captured, &jobs))));
        }

        let tables = jobs.tables().iter().filter_map(|(name, table)| table.report(name));
        Ok(Some(snapshot_report(&pending, tables)))
    }

    async fn order(&self, config: &Config, action: &OperatorAction) -> Result<Option<Outcome>> {
        let settings = self.settings(config)?;
        let scope = settings.as_ref().scope.clone();
        let has_state = Self::state_mark(action.offset.as_ref()).is_some();
        let arguments = match plan_action(settings.as_ref(), action, has_state)? {
            Plan::Done(outcome) => return Ok(outcome),
            Plan::Snapshot(arguments) => arguments,
        };

        let tables = S::resolve_request(settings, &arguments).await?;
        let mut tables: Vec<String> = tables.iter().map(ToString::to_string).collect();
        tables.sort();
        tables.dedup();
        Ok(Some(arguments.outcome(&scope, &tables)))
    }

    fn claims(&self, config: &Config) -> Vec<Claim> {
        S::claims(config)
    }

    fn exactly_once(&self, config: &Config) -> ExactlyOnce {
        S::exactly_once(config)
    }

    fn row_reader(
        &self,
        config: &Config,
        context: ReadContext<'_>,
    ) -> Result<Option<Box<dyn RowReader>>> {
        S::row_reader(self.settings(config)?, context)
    }

    fn can_define_boundaries(&self, _config: &Config) -> bool {
        true
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SourceTask>> {
        Ok(Box::new(DatabaseTask::<S>::new(self.settings(config)?)))
    }
}
