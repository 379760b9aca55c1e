//! The connector for MySQL and MariaDB: its configuration, and its handling of operator requests.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::encode::Format;
use highwater_cdc::rules::SourceCatalog;
use highwater_cdc::source::{DatabaseConnector, DatabasePlugin, Output};
use highwater_cdc::task::request::Arguments;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::{
    Claim, Config, ConfigDef, Finding, MovePlan, MoveTarget, OffsetChange, OffsetDecision, Problem,
    SourceOffset, UrlForm,
};

use crate::catalog::joinable_tables;
use crate::error::Result;
use crate::monitor::rule_catalog;
use crate::name::TableName;
use crate::offset::Offset;
use crate::output::SOURCE_FIELDS;
use crate::preflight;
use crate::settings::{self, Settings};
use crate::snapshot::request;
use crate::source::MySqlSource;

/// Captures the changes of MySQL and MariaDB servers.
pub type MySqlConnector = DatabaseConnector<MySqlSource>;

#[async_trait]
impl DatabasePlugin for MySqlSource {
    const CLASSES: &'static [&'static str] = &[
        "io.highwater.mysql.MySqlConnector",
        "mysql",
        "mariadb",
        "MySqlConnector",
        "MariaDbConnector",
        "io.debezium.connector.mysql.MySqlConnector",
        "io.debezium.connector.mariadb.MariaDbConnector",
    ];
    const DEBEZIUM_DEFAULTS: &'static [(&'static str, &'static str)] =
        &[("topic.routing", "table"), ("include.schema.changes", "true")];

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
        Output::format(&settings.shared, settings.connector, SOURCE_FIELDS)
    }

    async fn resolve_request(settings: Settings, arguments: &Arguments) -> Result<Vec<TableName>> {
        request::resolve(&settings, arguments).await
    }

    /// Lists only the foreign keys. Whoever needs more queries the database.
    async fn definitions(settings: Settings, _detail: Detail) -> Result<Option<Definitions>> {
        joinable_tables(&settings).await.map(Some)
    }

    async fn rule_catalog(settings: Settings) -> Result<Option<SourceCatalog>> {
        rule_catalog::read(&settings).await.map(Some)
    }

    async fn examine(
        mut settings: Settings,
        offset: Option<&SourceOffset>,
    ) -> Result<Vec<Finding>> {
        // The worker waits 12 s for the findings, and its own error cannot name the address.
        let timeout = &mut settings.login.connect_timeout;
        *timeout = (*timeout).min(Duration::from_secs(10));
        preflight::examine(&Arc::new(settings), offset).await
    }

    async fn check_offset_change(
        settings: Settings,
        change: &OffsetChange,
    ) -> Result<OffsetDecision> {
        preflight::check_offset_change(&Arc::new(settings), change).await
    }

    async fn plan_move(
        settings: Settings,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan> {
        preflight::move_plan::plan(&Arc::new(settings), current, target).await
    }

    fn claims(config: &Config) -> Vec<Claim> {
        let host = config.text("database.hostname").to_lowercase();
        let port = config.text("database.port");
        let id = Some(config.int("database.server.id")).filter(|id| *id > 0);
        Vec::from_iter(id.map(|id| Claim {
            key: "database.server.id",
            what: format!("server id {id} at {host}:{port}"),
        }))
    }
}
