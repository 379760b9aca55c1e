//! The connector for MySQL and MariaDB.

use std::cmp::Ordering;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    Claim, Config, ConfigDef, ExactlyOnce, Finding, MovePlan, MoveTarget, OffsetChange,
    OffsetDecision, OperatorAction, Outcome, Problem, RecordForm, SideTopics, SourceConnector,
    SourceOffset, SourcePartition, SourceTask, Topics,
};

use crate::error::Result;
use crate::position::Offset;
use crate::preflight;
use crate::settings::{self, Settings};
use crate::snapshot::request;
use crate::task::MySqlTask;

const CLASSES: &[&str] = &[
    "io.highwater.mysql.MySqlConnector",
    "mysql",
    "mariadb",
    "MySqlConnector",
    "MariaDbConnector",
    "io.debezium.connector.mysql.MySqlConnector",
    "io.debezium.connector.mariadb.MariaDbConnector",
];

/// Captures the changes of MySQL and MariaDB servers.
#[derive(Clone, Debug)]
pub struct MySqlConnector {
    definition: ConfigDef,
}

impl Default for MySqlConnector {
    fn default() -> Self {
        Self { definition: settings::definition() }
    }
}

#[async_trait]
impl SourceConnector for MySqlConnector {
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
        &[("topic.routing", "table"), ("include.schema.changes", "true")]
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        settings::problems(config)
    }

    fn fingerprint(&self, config: &Config) -> String {
        settings::fingerprint(config)
    }

    fn before_open_transaction(&self, offset: &SourceOffset) -> Option<SourceOffset> {
        let mut before = offset.clone();
        before.0.shift_remove("event_index");
        before.0.shift_remove("transaction").map(|_| before)
    }

    fn explain(&self, offset: &SourceOffset) -> Vec<String> {
        match Offset::read(offset) {
            Ok(offset) => offset.explain(),
            Err(why) => vec![format!("The connector cannot resume from this offset: {why}.")],
        }
    }

    async fn check_offset_change(
        &self,
        config: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision> {
        preflight::check_offset_change(&Arc::new(Settings::new(config)?), change).await
    }

    fn position_text(&self, offset: &SourceOffset) -> Option<String> {
        Offset::read(offset).ok().map(|it| it.place())
    }

    fn compare_offsets(&self, left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
        preflight::move_plan::compare(left, right)
    }

    async fn plan_move(
        &self,
        config: &Config,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan> {
        preflight::move_plan::plan(&Arc::new(Settings::new(config)?), current, target).await
    }

    async fn examine(
        &self,
        config: &Config,
        offset: Option<&SourceOffset>,
    ) -> Result<Vec<Finding>> {
        // The worker waits 12 s for the findings, and its own error cannot name the address.
        let mut settings = Settings::new(config)?;
        let timeout = &mut settings.login.connect_timeout;
        *timeout = (*timeout).min(std::time::Duration::from_secs(10));
        preflight::examine(&Arc::new(settings), offset).await
    }

    async fn report(
        &self,
        config: &Config,
        name: &str,
        offset: Option<&SourceOffset>,
        topics: &dyn SideTopics,
    ) -> Result<Option<serde_json::Value>> {
        match name {
            "snapshot" => request::report(&Settings::new(config)?, offset, topics).await.map(Some),
            _ => Ok(None),
        }
    }

    async fn order(&self, config: &Config, order: &OperatorAction) -> Result<Option<Outcome>> {
        request::order(&Settings::new(config)?, order).await
    }

    fn claims(&self, config: &Config) -> Vec<Claim> {
        let (host, port) =
            (config.text("database.hostname").to_lowercase(), config.text("database.port"));
        let id = Some(config.int("database.server.id")).filter(|id| *id > 0);
        Vec::from_iter(id.map(|id| Claim {
            key: "database.server.id",
            what: format!("server id {id} at {host}:{port}"),
        }))
    }

    fn exactly_once(&self, _config: &Config) -> ExactlyOnce {
        ExactlyOnce::Supported
    }

    fn can_define_boundaries(&self, _config: &Config) -> bool {
        true
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SourceTask>> {
        Ok(Box::new(MySqlTask::new(Settings::new(config)?)))
    }
}
