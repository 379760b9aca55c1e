//! The connector for SQL Server.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConfigDef, ExactlyOnce, Finding, MovePlan, MoveTarget, OffsetChange, OffsetDecision,
    OperatorAction, Outcome, Position as _, Problem, RecordForm, SideTopics, SourceConnector,
    SourceOffset, SourcePartition, SourceTask, Topics,
};

use crate::error::Result;
use crate::position::{Offset, Partial};
use crate::preflight::{self, move_plan, request};
use crate::settings::{self, Settings, TASK_DATABASES};
use crate::task::SqlServerTask;

type Properties = BTreeMap<String, String>;

const CLASSES: &[&str] = &[
    "io.highwater.sqlserver.SqlServerConnector",
    "sqlserver",
    "SqlServerConnector",
    "io.debezium.connector.sqlserver.SqlServerConnector",
];

/// Captures the changes of SQL Server databases.
#[derive(Clone, Debug)]
pub struct SqlServerConnector {
    definition: ConfigDef,
}

impl Default for SqlServerConnector {
    fn default() -> Self {
        Self { definition: settings::definition() }
    }
}

fn narrowed(properties: &Properties, databases: &[&str]) -> Properties {
    let mut properties = properties.clone();
    properties.insert(TASK_DATABASES.to_owned(), databases.join(","));
    properties
}

/// Parses the settings with a 10 s connect timeout for operator requests. The worker gives up after
/// 12 s, and its own error cannot name the address.
fn for_operator(config: &Config) -> Result<Settings> {
    let mut settings = Settings::new(config)?;
    settings.login.connect_timeout = Duration::from_secs(10);
    Ok(settings)
}

fn read(offset: &SourceOffset) -> Option<Offset> {
    Offset::read(offset).ok()?
}

#[async_trait]
impl SourceConnector for SqlServerConnector {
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

    fn tasks(&self, properties: &Properties, config: &Config, max: u32) -> Result<Vec<Properties>> {
        let all = settings::databases(config);
        if all.len() < 2 {
            return Ok(vec![properties.clone()]);
        }
        let tasks = all.len().min(max.max(1) as usize);
        let share = |task| all.iter().copied().skip(task).step_by(tasks).collect::<Vec<_>>();
        Ok((0..tasks).map(|task| narrowed(properties, &share(task))).collect())
    }

    fn readers(&self, properties: &Properties, config: &Config) -> Vec<Properties> {
        match &settings::databases(config)[..] {
            [_] => Vec::new(),
            several => several.iter().map(|database| narrowed(properties, &[database])).collect(),
        }
    }

    fn partition(&self, config: &Config) -> SourcePartition {
        let mut partition = SourcePartition::of("server", config.text("topic.prefix"));
        partition.0.insert("database".to_owned(), settings::database(config).into());
        partition
    }

    fn topics(&self, config: &Config) -> Topics {
        settings::topics(config)
    }

    fn form(&self) -> RecordForm {
        RecordForm::Either
    }

    fn debezium_defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[("topic.routing", "table")]
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        settings::problems(config)
    }

    fn fingerprint(&self, config: &Config) -> String {
        settings::fingerprint(config)
    }

    fn before_open_transaction(&self, offset: &SourceOffset) -> Option<SourceOffset> {
        let mut offset =
            read(offset).filter(|it| matches!(it.partial, Some(Partial::After(..))))?;
        offset.reopen();
        Some(offset.offset())
    }

    fn explain(&self, offset: &SourceOffset) -> Vec<String> {
        match Offset::read(offset) {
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
        move_plan::check(&for_operator(config)?, change).await
    }

    fn position_text(&self, offset: &SourceOffset) -> Option<String> {
        read(offset).map(|it| it.lsn.to_string())
    }

    fn compare_offsets(&self, left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
        Some(read(left)?.rank().cmp(&read(right)?.rank()))
    }

    async fn plan_move(
        &self,
        config: &Config,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan> {
        move_plan::plan(&for_operator(config)?, current, target).await
    }

    async fn examine(
        &self,
        config: &Config,
        offset: Option<&SourceOffset>,
    ) -> Result<Vec<Finding>> {
        preflight::examine(&for_operator(config)?, offset).await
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
        request::order(&for_operator(config)?, order).await
    }

    /// Supports exactly-once only for a single database, because the readers of one task share no
    /// transaction.
    fn exactly_once(&self, config: &Config) -> ExactlyOnce {
        match settings::databases(config).len() {
            ..=1 => ExactlyOnce::Supported,
            _ => ExactlyOnce::Unsupported,
        }
    }

    fn can_define_boundaries(&self, _config: &Config) -> bool {
        true
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SourceTask>> {
        Ok(Box::new(SqlServerTask::new(Settings::new(config)?)))
    }
}
