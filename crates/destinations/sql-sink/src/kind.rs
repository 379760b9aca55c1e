//! The SQL sink's implementation of `TargetKind`: a PostgreSQL, MySQL or MariaDB database as the target
//! of a pipeline. `checks` does the work.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{AllowedPaths, SinkConnector, name_parts};
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::endpoint::{Endpoint, unusable_login};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{
    CutoverLog, DestinationRequest, Draft, Field, Form, Naming, Place, PromotionSource,
    PromotionTarget, Settings, SinkUrl, Target, TargetKind, Verifier, dotted, literal_setting,
};
use highwater_pipeline_traits::login::Login;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::Narrowing;

use crate::checks::cutover;
use crate::checks::cutover::promotion::SqlPromotion;
use crate::checks::plan::{overwrite, schema};
use crate::checks::replication::SqlTarget;
use crate::checks::stored::{self, config, description, rules};
use crate::checks::verify::verifier::StoredVerifier;

/// The kind of the SQL sink's targets. It gets every URL that no other kind claims, because a
/// database's URL can also be a list of properties.
#[derive(Clone, Copy, Debug, Default)]
pub struct SqlKind;

#[async_trait(?Send)]
impl TargetKind for SqlKind {
    fn name(&self) -> &'static str {
        "sql"
    }

    fn scheme(&self) -> &'static str {
        ""
    }

    fn takes_direct_copy(&self) -> bool {
        true
    }

    fn form(&self) -> Form {
        let choice = Field::new(
            "Another database",
            "Tables in PostgreSQL, MySQL or MariaDB are created, filled and kept current.",
        );
        let url = Field::new(
            "Target URL",
            "The database must exist. Check logs in, and examines the user's privileges and the existing tables.",
        );
        let mut form = Form::new("database", choice)
            .with_url(url, "postgres://USER:PASSWORD@HOST:5432/DATABASE");
        form.secret = Some(Field::new("Target password", "Only if the URL has none."));
        form.is_database = true;
        form.passed = "The source passed the checks. The target accepted the login, and its user may write the tables.";
        form
    }

    fn has_class(&self, class: &str) -> bool {
        matches!(class.rsplit('.').next(), Some("SqlSinkConnector" | "JdbcSinkConnector"))
    }

    fn connector(&self, _host: &Host) -> Option<Arc<dyn SinkConnector>> {
        None
    }

    fn target(&self, url: &str, operator: &dyn Operator) -> Result<Box<dyn Target>, CommandError> {
        Ok(Box::new(SqlTarget::new(Endpoint::parse("target", url, operator)?)))
    }

    fn promotion<'a>(
        &self,
        url: &str,
        source: PromotionSource,
        log: &'a CutoverLog<'a>,
        timeout: Duration,
    ) -> Result<Box<dyn PromotionTarget + 'a>, CommandError> {
        let target = Endpoint::parse("target", url, log.operator)?;
        Ok(Box::new(SqlPromotion { source, target, log, timeout }))
    }

    fn stored_target(&self, draft: &mut Draft) -> Result<Option<Box<dyn Target>>, CommandError> {
        if !schema::is_copied(&draft.sink_config) {
            return Ok(None);
        }

        let resolved = config::as_settings(&draft.sink_config);
        if draft.definitions.is_none() {
            draft.source = Some(stored::source_of(&resolved)?);
        }
        Ok(Some(Box::new(SqlTarget::new(stored::target_of(&resolved)?))))
    }

    fn stored_verifier(
        &self,
        _sink: &str,
        resolved: &Settings,
        _host: &Host,
    ) -> Result<Box<dyn Verifier>, CommandError> {
        Ok(Box::new(StoredVerifier::new(resolved).map_err(unusable_login)?))
    }

    fn place(&self, shown: &Settings) -> Place {
        let mut place = description::database(shown);
        place.mode = literal_setting(shown, "write.mode");
        place
    }

    fn url_of(&self, shown: &Settings) -> Option<SinkUrl> {
        stored::url_of(shown)
    }

    async fn forget(&self, sink: &str, resolved: &Settings) -> Result<bool, CommandError> {
        stored::forget(sink, resolved).await.map(|()| true)
    }

    async fn remember_overwrite(
        &self,
        sink: &str,
        resolved: &Settings,
    ) -> Result<(), CommandError> {
        overwrite::remember(sink, resolved).await
    }

    async fn is_cut_over(&self, sink: &str, resolved: &Settings) -> Result<bool, CommandError> {
        stored::is_cut_over(sink, resolved).await
    }

    async fn refresh_standby(
        &self,
        way_back: &Pipeline,
        source: &Endpoint,
    ) -> Result<(), CommandError> {
        cutover::standby::refresh(way_back, source).await
    }

    async fn store_rules(
        &self,
        sink: &str,
        resolved: &Settings,
        trail_id: Option<&str>,
        record: &str,
    ) -> Result<bool, CommandError> {
        rules::store(sink, resolved, trail_id, record).await
    }

    fn copy_name(&self, naming: &Naming<'_>, table: &str, topic: &str) -> Option<String> {
        let mut parts = name_parts(&Narrowing::renamed_table(naming.shown, table));
        let table = parts.pop()?;
        description::copy_name(naming, parts.last()?, &table, topic).map(dotted)
    }

    fn admit(
        &self,
        request: &DestinationRequest,
        allowed: &AllowedPaths,
    ) -> Result<Login, CommandError> {
        Login::target(request.url.trim(), &request.secret, allowed)
    }
}
