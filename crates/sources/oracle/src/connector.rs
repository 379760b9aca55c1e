//! The Oracle source connector. One instance serves all Oracle sources.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::remedy::RESTART_CONNECTOR;
use highwater_connector::rows::{ReadContext, RowReader};
use highwater_connector::{
    Claim, Config, ConfigDef, ConnectorError, ErrorKind, ExactlyOnce, Finding, MovePlan,
    MoveTarget, OffsetChange, OffsetDecision, OperatorAction, Outcome, Problem, RecordForm,
    Retention, Routing, SideTopic, SideTopics, SourceConnector, SourceOffset, SourcePartition,
    SourceTask, Topics, UrlForm, Writers, advice, schema_topic,
};

use crate::mining::MiningError;
use crate::mining::followed_names::FollowedNames;
use crate::position::{Position, check_move};
use crate::row_reader::OracleRows;
use crate::session::SessionError;
use crate::session_factory::{self, Sessions};
use crate::settings::{
    INHERITED_CLASS, Settings, debezium, definition, fingerprint, own_topics, problems, routing,
};
use crate::task::OracleTask;
use crate::{OracleError, Session, operator_actions, reports};

/// Accepted values of `connector.class`.
const CLASSES: &[&str] =
    &["io.highwater.oracle.OracleConnector", "oracle", "OracleConnector", INHERITED_CLASS];

/// Error code for an invalid configuration.
const CONFIG: &str = "CONFIG_INVALID";

/// Time limit for the database checks of the `doctor` command. It is shorter than the worker's
/// timeout, so that partial findings are still shown.
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(8);

/// Source connector that captures changes from Oracle databases with LogMiner.
pub struct OracleConnector {
    definition: ConfigDef,
    sessions: Arc<dyn Sessions>,
}

impl fmt::Debug for OracleConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OracleConnector").finish_non_exhaustive()
    }
}

impl OracleConnector {
    /// Creates a connector that opens its database sessions through `sessions`.
    pub fn new(sessions: Arc<dyn Sessions>) -> Self {
        Self { definition: definition(), sessions }
    }

    async fn check_move(
        &self,
        config: &Config,
        change: &OffsetChange,
        may_advance: bool,
    ) -> Result<OffsetDecision, ConnectorError> {
        if change.wanted.is_none() {
            return Ok(OffsetDecision::Accepted(None));
        }

        let settings = parse_settings(config)?;
        let change = change.clone();
        let sessions = Arc::clone(&self.sessions);
        session_factory::offload(move || {
            let check = |session: &mut dyn Session| {
                check_move(session, &settings.mining, &change, may_advance)
            };
            let (_, verdict) = session_factory::with_new_session(&*sessions, &settings, check)?;
            if let OffsetDecision::Accepted(Some(offset)) = &verdict
                && let Ok(moved) = Position::read(offset)
            {
                let connector = &settings.name;
                let to = moved.lanes.lowest().scn;
                let skip =
                    |from| format!("the new offset skips the changes from SCN {from} to {to}");
                for warning in moved
                    .base
                    .skipped_from
                    .map(skip)
                    .into_iter()
                    .chain(moved.unknown_fields_warning())
                {
                    tracing::warn!(connector, "{warning}");
                }
            }
            Ok(verdict)
        })
        .await
    }
}

#[async_trait]
impl SourceConnector for OracleConnector {
    fn classes(&self) -> &'static [&'static str] {
        CLASSES
    }

    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }

    fn config(&self) -> &ConfigDef {
        &self.definition
    }

    fn url_form(&self) -> Option<&'static dyn UrlForm> {
        Some(&crate::settings::url::Url)
    }

    fn partition(&self, config: &Config) -> SourcePartition {
        SourcePartition::of("server", config.text("cdc.topic.prefix"))
    }

    fn topics(&self, config: &Config) -> Topics {
        let routing = routing(config);
        let mut side = own_topics(config).side();
        // Beside a trail, the worker creates only the topics that are declared.
        if let (Routing::Trail(_), Ok(options)) = (&routing, debezium::options(config)) {
            let names =
                options.heartbeat.map(|it| it.0).into_iter().chain(options.notification_topic);
            side.extend(names.map(|name| SideTopic {
                name: name.to_string(),
                keeps: Retention::For(Duration::from_secs(86_400)),
                writers: Writers::Connector,
            }));
        }
        Topics { routing, schema: Some(schema_topic(config.text("cdc.topic.prefix"))), side }
    }

    fn form(&self) -> RecordForm {
        RecordForm::Either
    }

    fn debezium_defaults(&self) -> &'static [(&'static str, &'static str)] {
        debezium::DEFAULTS
    }

    fn fingerprint(&self, config: &Config) -> String {
        fingerprint(config)
    }

    fn before_open_transaction(&self, offset: &SourceOffset) -> Option<SourceOffset> {
        Position::read(offset).ok()?.before_open_transaction().map(|position| position.write())
    }

    fn explain(&self, offset: &SourceOffset) -> Vec<String> {
        match Position::read(offset) {
            Ok(position) => position.explain(),
            Err(error) => vec![format!("A task cannot resume from this offset: {error}")],
        }
    }

    async fn check_offset_change(
        &self,
        config: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision, ConnectorError> {
        self.check_move(config, change, change.allow_skip).await
    }

    /// Checks an offset change made through Kafka Connect's API. Forward moves are allowed, because
    /// the documented procedure of OSO's Oracle connector makes them through that API (rule P8).
    async fn check_plain_offset_change(
        &self,
        config: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision, ConnectorError> {
        // `true` is `may_advance`.
        self.check_move(config, change, true).await
    }

    fn position_text(&self, offset: &SourceOffset) -> Option<String> {
        Position::read(offset).ok().map(|it| it.lanes.lowest().scn.to_string())
    }

    fn compare_offsets(&self, left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
        operator_actions::move_plan::compare(left, right)
    }

    async fn plan_move(
        &self,
        config: &Config,
        current: Option<&SourceOffset>,
        target: &MoveTarget,
    ) -> Result<MovePlan, ConnectorError> {
        let settings = parse_settings(config)?;
        let current = current.cloned();
        let target = target.clone();
        let sessions = Arc::clone(&self.sessions);
        let plan = move || {
            operator_actions::move_plan::plan(&*sessions, &settings, current.as_ref(), &target)
        };
        session_factory::offload(plan).await
    }

    async fn examine(
        &self,
        config: &Config,
        offset: Option<&SourceOffset>,
    ) -> Result<Vec<Finding>, ConnectorError> {
        let settings = parse_settings_at(config, offset)?;
        let stored = offset.map(Position::read).transpose()?;
        let sessions = Arc::clone(&self.sessions);
        session_factory::offload(move || {
            let mut found = match sessions.examine(&settings, stored.as_ref(), DOCTOR_TIMEOUT) {
                Ok(found) => found,
                Err(error) => return Ok(vec![failed_login(error)]),
            };
            if stored.is_none() && settings.mining.start_scn.is_some() {
                let error = session_factory::try_first_start(&*sessions, &settings).err();
                found.extend(error.map(|error| Finding::from_error(&error.into())));
            }
            Ok(found)
        })
        .await
    }

    async fn definitions(
        &self,
        config: &Config,
        detail: Detail,
    ) -> Result<Option<Definitions>, ConnectorError> {
        let settings = parse_settings(config)?;
        let sessions = Arc::clone(&self.sessions);
        session_factory::offload(move || {
            let read = sessions.definitions(&settings, detail);
            read.map_err(|error| OracleError::from(MiningError::from(error)).into())
        })
        .await
    }

    fn row_reader(
        &self,
        config: &Config,
        context: ReadContext<'_>,
    ) -> Result<Option<Box<dyn RowReader>>, ConnectorError> {
        Ok(Some(Box::new(OracleRows::new(
            Arc::clone(&self.sessions),
            parse_settings(config)?,
            context,
        ))))
    }

    fn finds_every_fault(&self) -> bool {
        true
    }

    async fn report(
        &self,
        config: &Config,
        name: &str,
        offset: Option<&SourceOffset>,
        topics: &dyn SideTopics,
    ) -> Result<Option<serde_json::Value>, ConnectorError> {
        reports::report(
            Arc::clone(&self.sessions),
            parse_settings_at(config, offset)?,
            name,
            offset,
            topics,
        )
        .await
    }

    async fn order(
        &self,
        config: &Config,
        order: &OperatorAction,
    ) -> Result<Option<Outcome>, ConnectorError> {
        let settings = parse_settings_at(config, order.offset.as_ref())?;
        let order = order.clone();
        let sessions = Arc::clone(&self.sessions);
        session_factory::offload(move || operator_actions::outcome(&*sessions, &settings, &order))
            .await
    }

    /// Returns true, because this connector handles undecodable rows itself: `cdc.on.decode.error`
    /// sets the policy, and `cdc.dlq.topic` holds the dead letters.
    fn has_own_error_handling(&self) -> bool {
        true
    }

    fn problems(&self, config: &Config) -> Vec<Problem> {
        problems(config)
    }

    /// Reserves the spill directory for this connector alone, because the directory is cleared at
    /// each start.
    fn claims(&self, config: &Config) -> Vec<Claim> {
        let Ok(settings) = Settings::new(config) else { return Vec::new() };
        let what = format!("the spill directory {}", settings.buffer.spill_dir.display());
        vec![Claim { key: "cdc.buffer.spill.dir", what }]
    }

    /// Supports exactly-once: the offset counts the delivered changes of a commit, and mining the
    /// redo again yields the same changes.
    fn exactly_once(&self, _config: &Config) -> ExactlyOnce {
        ExactlyOnce::Supported
    }

    fn can_define_boundaries(&self, _config: &Config) -> bool {
        true
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SourceTask>, ConnectorError> {
        Ok(Box::new(OracleTask::new(parse_settings(config)?, Arc::clone(&self.sessions))))
    }
}

/// Returns the finding for a session that cannot be opened, with the keys to check as its subject.
fn failed_login(error: SessionError) -> Finding {
    const INVALID_CREDENTIALS: u32 = 1017;
    let keys = match error.ora {
        Some(INVALID_CREDENTIALS) => "cdc.database.user\ncdc.database.password",
        _ => "cdc.database.user\ncdc.database.host",
    };
    Finding::from_error(&OracleError::from(MiningError::from(error)).into()).about(keys)
}

/// Returns the settings with the names that the listed tables have at `offset`.
fn parse_settings_at(
    config: &Config,
    offset: Option<&SourceOffset>,
) -> Result<Settings, ConnectorError> {
    let settings = parse_settings(config)?;
    let renamed = offset.and_then(|it| it.text("renamed_tables"));
    settings.tables.tables.follow(FollowedNames::read(renamed));
    Ok(settings)
}

fn parse_settings(config: &Config) -> Result<Settings, ConnectorError> {
    Settings::new(config).map_err(|problems| {
        let what: Vec<_> =
            problems.iter().map(|problem| format!("{} {}", problem.key, problem.message)).collect();
        let remedy = advice!("correct the configuration and {RESTART_CONNECTOR}");
        ConnectorError::stop(CONFIG, ErrorKind::Configuration, what.join("; "), remedy)
    })
}
