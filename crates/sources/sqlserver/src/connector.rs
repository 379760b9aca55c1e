//! The connector for SQL Server: its configuration, and its handling of operator requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::encode::Format;
use highwater_cdc::source::{DatabaseConnector, DatabasePlugin, Output};
use highwater_cdc::task::request::Arguments;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::rows::{ReadContext, RowReader};
use highwater_connector::{
    Config, ConfigDef, ExactlyOnce, Finding, MovePlan, MoveTarget, OffsetChange, OffsetDecision,
    Problem, SourceOffset, SourcePartition, TableDescription, Topics, UrlForm,
};

use crate::error::Result;
use crate::offset::Offset;
use crate::output::SOURCE_FIELDS;
use crate::preflight::{self, move_plan};
use crate::row_reader::SqlServerRows;
use crate::schema::TableName;
use crate::settings::{self, Settings, TASK_DATABASES};
use crate::snapshot::request;
use crate::source::SqlServer;

type Properties = BTreeMap<String, String>;

/// Captures the changes of SQL Server databases.
pub type SqlServerConnector = DatabaseConnector<SqlServer>;

/// Returns the properties for a task or reader that captures only `databases`.
fn with_databases(properties: &Properties, databases: &[&str]) -> Properties {
    let mut properties = properties.clone();
    properties.insert(TASK_DATABASES.to_owned(), databases.join(","));
    properties
}

#[async_trait]
impl DatabasePlugin for SqlServer {
    const CLASSES: &'static [&'static str] = &[
        "io.highwater.sqlserver.SqlServerConnector",
        "sqlserver",
        "SqlServerConnector",
        "io.debezium.connector.sqlserver.SqlServerConnector",
    ];
    const URL_FORM: Option<&'static dyn UrlForm> = Some(&settings::url::Url);

    type Settings = Settings;
    type Offset = Offset;
    type Name = TableName;

    fn definition() -> ConfigDef {
        settings::definition()
    }

    fn settings(config: &Config) -> Result<Settings> {
        Settings::new(config)
    }

    fn problems(config: &Config) -> Vec<Problem> {
        settings::problems(config)
    }

    fn fingerprint(config: &Config) -> String {
        settings::fingerprint(config)
    }

    fn format(settings: &Settings) -> Format {
        Output::format(&settings.source, "sqlserver", SOURCE_FIELDS)
    }

    async fn resolve_request(settings: Settings, arguments: &Arguments) -> Result<Vec<TableName>> {
        request::resolve(&settings.for_operator(), arguments).await
    }

    async fn table_stamps(settings: Settings) -> Result<Option<BTreeMap<String, String>>> {
        crate::tracking::stamps(&settings.for_operator()).await.map(Some)
    }

    async fn examine(settings: Settings, offset: Option<&SourceOffset>) -> Result<Vec<Finding>> {
        preflight::examine(&settings.for_operator(), offset).await
    }

    async fn definitions(settings: Settings, detail: Detail) -> Result<Option<Definitions>> {
        crate::definitions::read(&settings, detail).await.map(Some)
    }

    async fn check_offset_change(
        settings: Settings,
        change: &OffsetChange,
    ) -> Result<OffsetDecision> {
        move_plan::check(&settings.for_operator(), change).await
    }

    async fn plan_move(
        settings: Settings,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan> {
        move_plan::plan(&settings.for_operator(), current, target).await
    }

    fn row_reader(
        settings: Settings,
        context: ReadContext<'_>,
    ) -> Result<Option<Box<dyn RowReader>>> {
        Ok(Some(Box::new(SqlServerRows::new(settings, context))))
    }

    fn partition(config: &Config) -> SourcePartition {
        let mut partition = SourcePartition::of("server", config.text("topic.prefix"));
        partition.0.insert("database".to_owned(), settings::database(config).into());
        partition
    }

    fn topics(config: &Config) -> Topics {
        settings::topics(config)
    }

    fn table_topics(settings: &Settings, tables: &[TableDescription]) -> Vec<Arc<str>> {
        settings.table_topics(tables)
    }

    fn tasks(properties: &Properties, config: &Config, max: u32) -> Vec<Properties> {
        let all = settings::databases(config);
        if all.len() < 2 {
            return vec![properties.clone()];
        }
        let tasks = all.len().min(max.max(1) as usize);
        let share = |task| all.iter().copied().skip(task).step_by(tasks).collect::<Vec<_>>();
        (0..tasks).map(|task| with_databases(properties, &share(task))).collect()
    }

    fn readers(properties: &Properties, config: &Config) -> Vec<Properties> {
        match &settings::databases(config)[..] {
            [_] => Vec::new(),
            several => {
                several.iter().map(|database| with_databases(properties, &[database])).collect()
            }
        }
    }

    /// Reports exactly-once support only if a single database is captured. The readers of several
    /// databases do not share an output transaction.
    fn exactly_once(config: &Config) -> ExactlyOnce {
        match settings::databases(config).len() {
            ..=1 => ExactlyOnce::Supported,
            _ => ExactlyOnce::Unsupported,
        }
    }
}
