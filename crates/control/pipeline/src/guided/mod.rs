//! Checks and creates a new pipeline inside the server, for the REST routes and the guided start.
//!
//! `request` validates what is asked, and `spec` turns it into a file's specification, which is checked
//! and applied like any file. `outcome` records what happens. `names` finds what exists under a
//! pipeline's name, and `probe` tests a webhook.

mod names;
mod outcome;
mod probe;
mod request;
mod spec;

use std::collections::HashSet;
use std::time::Duration;

use highwater_api::lifecycle::{FileRequest, PipelinePlan};
use highwater_connector::FindingCause;
use highwater_connector::definitions::Detail;
use highwater_http_sink::AllowedUrls;
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::error::{CommandError, Exit, within};
use highwater_pipeline_traits::operator::{Event, Operator as _};
use serde_json::Value;

use self::request::Destination;
use crate::capture::SECRET_VARIABLE;
use crate::execute::reservation::Reservation;
use crate::file::PipelineSpec;
use crate::lifecycle::apply::{apply_spec, plan_spec};
use crate::membership::webhook_name;
use crate::model::Context;
use crate::model::pipeline::{Kind, ObservedPipelines, Pipeline};
use crate::observe::catalog::OfferedCatalog;
use crate::observe::checks::Checks;
use crate::plan::changes::Changes;
use crate::plan::wanted::Wanted;
use crate::source::plan::{SourceConfigBuilder, SourceRequest};
use crate::source::{checked_config, report_new_warnings};
use crate::webhook::generate_secret;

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

    /// Performs the action. `requester` must be the operator of the context's API. Only the leader can
    /// create a pipeline, because it stores the record.
    pub async fn perform(
        self,
        context: Context<'_>,
        requester: &Requester,
        allowed_urls: &AllowedUrls,
        request: Admitted,
    ) -> Outcome {
        let mut run = GuidedStart { action: self, context, requester, allowed_urls, request };
        let result = within(TIMEOUT + LISTING_TIMEOUT, Box::pin(run.perform())).await;
        requester.conclude(result, context.platform)
    }
}

struct GuidedStart<'a> {
    action: Action,
    context: Context<'a>,
    requester: &'a Requester,
    allowed_urls: &'a AllowedUrls,
    request: Admitted,
}

impl GuidedStart<'_> {
    async fn perform(&mut self) -> Result<(), CommandError> {
        let Self { action, context: Context { api, .. }, requester, .. } = *self;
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
        let given_secret = requester.variable(SECRET_VARIABLE);
        let secret = given_secret.clone().map_or_else(generate_secret, Ok)?;
        let spec = spec::of_request(&self.request, &name, &secret)?;
        let result = within(TIMEOUT, Box::pin(self.check_and_start(&spec))).await;
        if action == Action::Check {
            return result;
        }

        // Some sources notice only after their start that a rule matches nothing.
        report_new_warnings(api, &name, &HashSet::new()).await;
        let parts = names::parts(api, &name).await;
        // A webhook that may exist needs its secret, even after a failure.
        let lacks_webhook =
            parts.as_ref().is_ok_and(|all| all.iter().all(|it| it.name != webhook_name(&name)));
        let is_webhook = matches!(self.request.destination, Destination::Webhook { .. });
        if is_webhook && given_secret.is_none() && !lacks_webhook {
            requester.report(Event::SigningSecret(&secret));
        }

        let Ok(parts) = parts else {
            return result.map_err(|error| {
                error.kept("parts of the pipeline may exist; highwater status lists them")
            });
        };

        let result = result.map_err(|error| names::with_parts(error, &parts));
        requester.record(|outcome| outcome.answer.parts = Some(parts));
        result
    }

    fn plan(&self, source: &SourceRequest) -> Result<SourceConfigBuilder, CommandError> {
        SourceConfigBuilder::new(source, self.context.kinds, &|name| self.requester.variable(name))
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
        let checked = checked_config(self.context.api, &mut plan, None).await.map(drop);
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
        let Some(reader) = self.context.kinds.listing(plan.form) else { return Ok(()) };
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
        if let Some(reader) = self.context.kinds.definitions(plan.form) {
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

    async fn check_and_start(&mut self, spec: &PipelineSpec) -> Result<(), CommandError> {
        if self.request.is_exact {
            let catalog = self.read_catalog().await?;
            self.confirm(catalog.as_ref())?;
        }

        let context = self.context;
        let observed = ObservedPipelines::read(context).await?;
        let pipeline = Pipeline { name: spec.name().to_owned(), ..Pipeline::default() };
        let wanted = Wanted::of(context, spec, false)?;
        let changes = Changes::between(context, &wanted, &pipeline, &observed)?;
        // The plan has this check too, but not as its first. The answer needs the findings even if the
        // login or a name is wrong.
        let checks = Checks { context, wanted: &wanted, pipeline: &pipeline };
        Box::pin(checks.check_source(&changes)).await?;

        if self.action == Action::Create {
            // The request is the consent: only its `overwrite` can touch data that exists.
            let consent = FileRequest { yes: true, ..Default::default() };
            let plan = Box::pin(apply_spec(context, &consent, spec, &observed)).await?;
            let sentences = Vec::from_iter(plan.steps.iter().map(|step| step.sentence.as_str()));
            self.requester.record(|outcome| outcome.answer.summary = sentences.join("\n"));
            self.warn_of_risks(&plan);
            return Ok(());
        }

        self.warn_of_risks(&Box::pin(plan_spec(context, spec, &observed)).await?);
        for webhook in changes.destinations.iter().filter(|it| it.wanted.kind == Kind::Webhook) {
            probe::send_test(self.requester, self.allowed_urls, &webhook.change.after).await?;
        }
        Ok(())
    }

    /// Reports the steps for which a file's user would be asked.
    fn warn_of_risks(&self, plan: &PipelinePlan) {
        for step in plan.steps.iter().filter(|step| step.effect.needs_consent()) {
            self.requester.warn(&step.sentence);
        }
    }
}
