//! Checks and creates a new pipeline inside the server, for the REST routes and the guided start.
//!
//! `request` validates what is asked, and `outcome` records what happens. `names` finds what
//! exists under a pipeline's name.

mod names;
mod outcome;
mod request;

use std::collections::HashSet;
use std::time::Duration;

use highwater_connector::FindingCause;
use highwater_connector::definitions::Detail;
use highwater_control::connector::PASSWORD;
use highwater_control::error::{CommandError, Exit, within};
use highwater_control::kind::{Kinds, ReplicateOptions};
use highwater_control::operator::Operator as _;
use highwater_control::server::Server;
use highwater_http_sink::AllowedUrls;
use serde_json::Value;

use self::request::Destination;
use crate::capture::WebhookRequest;
use crate::capture::{Attachment, Capture};
use crate::execute::reservation::Reservation;
use crate::observe::catalog::OfferedCatalog;
use crate::replicate::Replication;
use crate::source::plan::{SourceConfigBuilder, SourceRequest};
use crate::source::{checked_config, report_new_warnings};

pub use highwater_api::pipelines::{
    OfferedTable as Table, PipelineAnswer, PipelinePart as Part, PipelineRequest,
};
pub use outcome::{Outcome, Requester};
pub use request::{Admitted, forms};

/// The time for the checks and the start. A new replication slot waits for open transactions.
const TIMEOUT: Duration = Duration::from_secs(180);

/// The further time for listing what a command has created.
const LISTING_TIMEOUT: Duration = Duration::from_secs(30);

/// The operations on a requested pipeline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Action {
    /// Checks the source, and lists its tables.
    Inspect,
    /// Checks the source and the destination.
    Check,
    /// Checks both, and starts the pipeline.
    Create,
}

impl Action {
    /// Returns the path of the action's REST route.
    pub const fn path(self) -> &'static str {
        match self {
            Self::Inspect => "/highwater/v1/pipelines/source",
            Self::Check => "/highwater/v1/pipelines/check",
            Self::Create => "/highwater/v1/pipelines",
        }
    }

    /// Performs the action. `requester` must be the operator of `api`.
    pub async fn perform(
        self,
        api: &dyn Server,
        requester: &Requester,
        kinds: &Kinds,
        allowed_urls: &AllowedUrls,
        request: Admitted,
    ) -> Outcome {
        let mut run = GuidedStart { action: self, api, requester, kinds, allowed_urls, request };
        requester.conclude(within(TIMEOUT + LISTING_TIMEOUT, Box::pin(run.perform())).await)
    }
}

struct GuidedStart<'a> {
    action: Action,
    api: &'a dyn Server,
    requester: &'a Requester,
    kinds: &'a Kinds,
    allowed_urls: &'a AllowedUrls,
    request: Admitted,
}

impl GuidedStart<'_> {
    async fn perform(&mut self) -> Result<(), CommandError> {
        let Self { action, api, requester, .. } = *self;
        self.request.login.report_warnings(requester);
        if let Destination::Copy { login, .. } = &self.request.destination {
            login.report_warnings(requester);
        }

        let name = self.plan(&self.request.source)?.name;
        // Reserved before it is found free, so that no other request creates it in between.
        let _reservation =
            (action == Action::Create).then(|| Reservation::new(&name)).transpose()?;
        let name = match self.request.source.name {
            Some(_) => names::require_free(api, &name).await.map(|()| name)?,
            None => names::first_free(api, &name).await?,
        };
        self.request.source.name = Some(name.clone());
        requester.record(|outcome| outcome.answer.name = Some(name.clone()));
        if action == Action::Inspect {
            return self.inspect().await;
        }

        requester.record(|Outcome { answer, .. }| {
            answer.command = Some(self.request.command_line());
            answer.variables = Some(self.request.variables().keys().cloned().collect());
        });
        let result = within(TIMEOUT, Box::pin(self.check_and_start())).await;
        if action == Action::Check {
            return result;
        }

        // Some sources notice only after their start that a rule matches nothing.
        report_new_warnings(api, &name, &HashSet::new()).await;
        let Ok(parts) = names::parts(api, &name).await else {
            return result.map_err(|error| {
                error.kept("parts of the pipeline may exist; highwater status lists them")
            });
        };

        let result = result.map_err(|error| names::with_parts(error, &parts));
        requester.record(|outcome| outcome.answer.parts = Some(parts));
        result
    }

    fn plan(&self, source: &SourceRequest) -> Result<SourceConfigBuilder, CommandError> {
        SourceConfigBuilder::new(source, self.kinds, &|name| self.requester.variable(name))
    }

    /// Checks the source. Lists its tables even if a check fails, because another choice of tables
    /// may pass.
    async fn inspect(&mut self) -> Result<(), CommandError> {
        let mut plan = self.plan(&self.request.source)?;
        let kind = plan.form.kind();
        self.requester.record(|outcome| {
            outcome.answer.source = Some(self.request.login.shown.clone());
            outcome.keeps_all_columns = kind.unconfirmed_columns().map(|_| kind.product());
        });
        let checked = checked_config(self.api, &mut plan, None).await.map(drop);
        // Without a session there is no list, and a second failed login could lock the account.
        let prevents_listing = |error: &CommandError| {
            ["LOGIN", "CONNECTION", "CONFIG_INVALID"].iter().any(|code| error.code.contains(code))
                || error.is_about(plan.key("database.user"))
        };
        if checked.as_ref().is_err_and(prevents_listing) {
            return checked;
        }
        if plan.form.kind().needs_table_names() && self.request.source.tables.is_empty() {
            self.offer_names(&plan).await?;
        }

        let catalog = match self.read_catalog().await {
            Ok(catalog) => catalog,
            Err(error) => return checked.and(Err(error)),
        };
        let confirmed = self.confirm(catalog.as_ref());
        self.requester.record(|outcome| outcome.answer.tables = Some(catalog.map(|it| it.tables)));
        confirmed.and(checked)
    }

    /// Lists the names of all tables. A user who may not list them can still enter their names.
    async fn offer_names(&self, plan: &SourceConfigBuilder) -> Result<(), CommandError> {
        let Some(reader) = self.kinds.listing(plan.form) else { return Ok(()) };
        let reader = reader.with_secrets(plan.given_secret(PASSWORD));
        let config = Value::from(plan.config(None)?);
        let listing = reader.read(self.requester, &config, Detail::Names);
        match tokio::time::timeout(LISTING_TIMEOUT / 2, listing).await {
            Ok(Ok(listing)) => {
                let names = listing.tables.into_iter().map(|table| table.name.name).collect();
                self.requester.record(|outcome| outcome.table_names = names);
                Ok(())
            }
            Ok(Err(error))
                if error.exit == Exit::Unreachable
                    || plan.form.kind().cause_of(&error.code)
                        == Some(FindingCause::LoginRefused) =>
            {
                Err(error)
            }
            _ => Ok(()),
        }
    }

    /// Lists the tables that the source's URL selects. Returns `None` if the source has no
    /// such list, and for too many tables.
    async fn read_catalog(&mut self) -> Result<Option<OfferedCatalog>, CommandError> {
        let whole = SourceRequest {
            tables: Vec::new(),
            exclude_columns: Vec::new(),
            ..self.request.source.clone()
        };
        let plan = self.plan(&whole)?;
        let everything = Value::from(plan.config(None)?);
        if let Some(reader) = self.kinds.definitions(plan.form) {
            let reader = reader.with_secrets(plan.given_secret(PASSWORD));
            return OfferedCatalog::of_connector(self.requester, &reader, plan.form, &everything)
                .await;
        }
        match &mut self.request.login.endpoint {
            Some(endpoint) => OfferedCatalog::read(self.requester, endpoint, &everything).await,
            None => Ok(None),
        }
    }

    /// Fails if the request's names come from the list, but no longer select exactly those entries.
    fn confirm(&self, catalog: Option<&OfferedCatalog>) -> Result<(), CommandError> {
        let Some(catalog) = catalog.filter(|_| self.request.is_exact) else { return Ok(()) };
        let source = &self.request.source;
        let config = Value::from(self.plan(source)?.config(None)?);
        catalog.confirm(&config, &source.tables, &source.exclude_columns)
    }

    async fn check_and_start(&mut self) -> Result<(), CommandError> {
        if self.request.is_exact {
            let catalog = self.read_catalog().await?;
            self.confirm(catalog.as_ref())?;
        }

        let summary = match &self.request.destination {
            Destination::Stream => self.capture(None).await?,
            Destination::Webhook { url, mode } => {
                let settings = mode.iter().map(|mode| format!("http.mode={mode}")).collect();
                let webhook = WebhookRequest { url: url.clone(), settings, ..Default::default() };
                self.capture(Some(webhook)).await?
            }
            Destination::Copy { login, overwrite } => {
                self.replicate(&login.url, *overwrite).await?
            }
        };
        self.requester.record(|outcome| summary.trim().clone_into(&mut outcome.answer.summary));
        Ok(())
    }

    /// Checks or starts a capture. Returns the summary, which is empty after a check.
    async fn capture(&self, webhook: Option<WebhookRequest>) -> Result<String, CommandError> {
        let capture = Capture::new(self.kinds, self.requester, &self.request.source, webhook)?;
        capture.permissions()?;
        let checked = capture.check(self.api).await?;
        match self.action {
            Action::Create => checked.start(self.api, Attachment::Detached).await,
            _ => checked.probe(self.api, self.allowed_urls).await.map(|()| String::new()),
        }
    }

    /// Checks or starts a replication. Returns the summary, which is empty after a check.
    async fn replicate(&self, url: &str, overwrite: bool) -> Result<String, CommandError> {
        let mut options = ReplicateOptions::default();
        options.overwrite = overwrite;
        options.detach = true;
        let mut replication = Replication::new(
            self.kinds,
            self.requester,
            self.request.source.clone(),
            url,
            options,
        )?;
        replication.check(self.api, false).await?;
        match self.action {
            Action::Create => replication.start(self.api).await,
            _ => Ok(String::new()),
        }
    }
}
