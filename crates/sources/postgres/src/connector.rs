//! The `SourceConnector` implementation, shared by all PostgreSQL sources.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::{
    Claim, Config, ConfigDef, ConnectorError, ExactlyOnce, Finding, Hold, MovePlan, MoveTarget,
    OffsetChange, OffsetDecision, OperatorAction, Outcome, Problem, RecordForm, SideTopics,
    SourceConnector, SourceObject, SourceOffset, SourcePartition, SourceTask, Topics,
};

use crate::catalog::{Catalog, ownership};
use crate::monitor::identity_guard::IdentityGuard;
use crate::monitor::{doctor, old_values};
use crate::offset::StoredOffset;
use crate::offset::debezium::is_debezium_offset;
use crate::preflight::drop_slot;
use crate::preflight::offset_edit;
use crate::settings::{self, Settings, definition, fingerprint};
use crate::snapshot::request;
use crate::startup::move_plan;
use crate::startup::{self, Connections, formats_unstated_error};
use crate::task::PostgresTask;

/// The accepted values of `connector.class`.
const CLASSES: &[&str] = &[
    "io.highwater.postgres.PostgresConnector",
    "postgres",
    "PostgresConnector",
    "io.debezium.connector.postgresql.PostgresConnector",
];

/// The source connector that captures changes from PostgreSQL. See the crate documentation.
#[derive(Clone, Debug)]
pub struct PostgresConnector {
    definition: ConfigDef,
}

impl PostgresConnector {
    /// Creates the connector with its configuration definition.
    pub fn new() -> Self {
        Self { definition: definition() }
    }
}

impl Default for PostgresConnector {
    fn default() -> Self {
        Self::new()
    }
}

#[async_trait]
impl SourceConnector for PostgresConnector {
    fn classes(&self) -> &'static [&'static str] {
        CLASSES
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn url_form(&self) -> Option<&'static dyn highwater_connector::UrlForm> {
        Some(&crate::settings::url::Url)
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn partition(&self, config: &Config) -> SourcePartition {
        SourcePartition::of("server", config.text("topic.prefix"))
    }

    fn topics(&self, config: &Config) -> Topics {
        highwater_cdc::settings::topics(config)
    }

    fn form(&self) -> RecordForm {
        RecordForm::Either
    }

    fn debezium_defaults(&self) -> &'static [(&'static str, &'static str)] {
        settings::DEFAULTS
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        settings::problems(config)
    }

    fn fingerprint(&self, config: &Config) -> String {
        fingerprint(config)
    }

    fn before_open_transaction(&self, offset: &SourceOffset) -> Option<SourceOffset> {
        let mut before = offset.clone();
        before.0.shift_remove("event_index");
        before.0.shift_remove("commit_lsn").map(|_| before)
    }

    fn explain(&self, offset: &SourceOffset) -> Vec<String> {
        match StoredOffset::read(offset) {
            Ok(stored) => stored.explain(),
            Err(error) => vec![format!("The connector cannot resume from this offset: {error}.")],
        }
    }

    async fn check_offset_change(
        &self,
        config: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision, ConnectorError> {
        if change.wanted.is_none() {
            return Ok(OffsetDecision::Accepted(None));
        }

        let settings = Settings::new(config)?;
        let mut change = change.clone();
        if let Some(wanted) = change.wanted.as_ref().filter(|wanted| is_debezium_offset(wanted)) {
            if !settings.accepts_debezium_offset {
                let ConnectorError { what, remedy, .. } = formats_unstated_error(wanted);
                return Ok(OffsetDecision::Refused { what, remedy });
            }
            // Debezium already delivered the changes between the slot and its own position.
            change.allow_skip |= change.current.is_none();
        }

        let Connections { catalog, server, .. } = Connections::open(&settings).await?;
        let slot = catalog.slot(&settings.slot).await?;
        Ok(offset_edit::decide_offset_change(&change, &settings.slot, slot.as_ref(), &server))
    }

    fn position_text(&self, offset: &SourceOffset) -> Option<String> {
        move_plan::position_text(offset)
    }

    fn compare_offsets(&self, left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
        move_plan::compare(left, right)
    }

    async fn plan_move(
        &self,
        config: &Config,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan, ConnectorError> {
        move_plan::plan(&Settings::new(config)?, current, target).await
    }

    async fn examine(
        &self,
        config: &Config,
        offset: Option<&SourceOffset>,
    ) -> Result<Vec<Finding>, ConnectorError> {
        doctor::examine(&Settings::new(config)?, offset).await
    }

    /// Lists only the foreign keys. Whoever needs more queries the database.
    async fn definitions(
        &self,
        config: &Config,
        _detail: Detail,
    ) -> Result<Option<Definitions>, ConnectorError> {
        Catalog::connect(&Settings::new(config)?.login).await?.foreign_keys().await.map(Some)
    }

    async fn report(
        &self,
        config: &Config,
        name: &str,
        offset: Option<&SourceOffset>,
        topics: &dyn SideTopics,
    ) -> Result<Option<serde_json::Value>, ConnectorError> {
        if name == highwater_cdc::rules::OLD_VALUES_REPORT {
            return old_values::report(&Settings::new(config)?).await.map(Some);
        }
        if name == highwater_cdc::rules::CATALOG_REPORT {
            return old_values::rule_catalog(&Settings::new(config)?).await.map(Some);
        }
        if name == highwater_cdc::schema::STAMPS_REPORT {
            let settings = Settings::new(config)?;
            let catalog = Catalog::connect(&settings.login).await?;
            return catalog.stamps(&settings).await.map(Some);
        }
        if name != "snapshot" && name != highwater_cdc::baseline::REPORT {
            return Ok(None);
        }

        let settings = Arc::new(Settings::new(config)?);
        let offset = offset.and_then(|offset| StoredOffset::read(offset).ok());
        request::report(&settings, name, offset.unwrap_or_default(), topics).await.map(Some)
    }

    async fn order(
        &self,
        config: &Config,
        order: &OperatorAction,
    ) -> Result<Option<Outcome>, ConnectorError> {
        request::order(&Settings::new(config)?, order).await
    }

    fn claims(&self, config: &Config) -> Vec<Claim> {
        let host = config.text("database.hostname").to_lowercase();
        let slot = config.text("slot.name");
        let port = config.text("database.port");
        let what = format!("replication slot {slot} of PostgreSQL at {host}:{port}");
        vec![Claim { key: "slot.name", what }]
    }

    async fn hold(&self, config: &Config) -> Result<Option<Hold>, ConnectorError> {
        let settings = Settings::new(config)?;
        let catalog = Catalog::connect(&settings.login).await?;
        let holding = catalog.wal_retention(&settings.slot).await?;
        Ok(holding.map(|holding| holding.hold(settings.place(), settings.wal_warn, None)))
    }

    async fn protect(&self, config: &Config) -> Result<(), ConnectorError> {
        let settings = Settings::new(config)?;
        let Some(mut guard) = IdentityGuard::new(&settings, HashSet::new()) else { return Ok(()) };
        guard.consult_statistics(&settings.login).await?;
        loop {
            guard.run_session(&settings, &settings.login, || {}).await?;
        }
    }

    async fn release(
        &self,
        config: &Config,
        offset: Option<&SourceOffset>,
    ) -> Result<Option<String>, ConnectorError> {
        let settings = Settings::new(config)?;
        let stored = offset.map(|offset| startup::read(offset, &settings)).transpose()?;
        let Connections { catalog, server, .. } = Connections::open(&settings).await?;
        let Some(slot) = startup::wait_for_release(&catalog, &settings.slot).await? else {
            return Ok(None);
        };
        drop_slot::check(&settings.slot, &slot, stored.as_ref(), &server)?;
        startup::drop_slot(&catalog, &settings.slot).await?;
        let place = settings.place();
        let publication = &settings.publication;
        Ok(Some(format!("{place} was dropped; publication {publication} was kept")))
    }

    fn objects(&self, config: &Config) -> Vec<SourceObject> {
        Settings::new(config).map(|settings| ownership::objects(&settings)).unwrap_or_default()
    }

    async fn drop_objects(&self, config: &Config) -> Result<Vec<SourceObject>, ConnectorError> {
        let settings = Settings::new(config)?;
        let catalog = Catalog::connect(&settings.login).await?;
        Ok(Vec::from_iter(catalog.drop_own_publication(&settings).await?))
    }

    /// Reports that exactly-once delivery is supported.
    ///
    /// An offset identifies the last delivered event, even inside a transaction. After a restart,
    /// the slot sends the same events again, so the task can skip those that were delivered.
    fn exactly_once(&self, _config: &Config) -> ExactlyOnce {
        ExactlyOnce::Supported
    }

    fn can_define_boundaries(&self, _config: &Config) -> bool {
        true
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SourceTask>, ConnectorError> {
        Ok(Box::new(PostgresTask::new(Settings::new(config)?)))
    }
}
