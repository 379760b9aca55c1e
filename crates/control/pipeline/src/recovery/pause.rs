//! Makes a recovery yield to a pause of its pipeline.
//!
//! A recovery that has not started its connectors is cancelled, so that no old consent acts after the
//! pause. A later stage is held instead, because it must still restore the source's settings and
//! compare the copies.

use std::time::Duration;

use async_trait::async_trait;
use highwater_pipeline_traits::ConnectorState;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::{Server, url_flag};
use highwater_pipeline_traits::text::shell_word;
use http::Method;
use serde_json::Value;

use super::{Recovery, Result, Stage, store};
use crate::model::pipeline::Pipeline;
use crate::model::record::Record;
use crate::model::{Context, REFUSED, StoredConnector, refused};

/// The attempts to cancel a recovery whose record a step is changing, and the pause between them.
const ATTEMPTS: usize = 40;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(50);

pub(super) fn is_paused(connector: &StoredConnector) -> bool {
    connector.state == ConnectorState::Paused.as_str()
}

/// Returns the error for a recovery that cannot continue.
pub(super) fn held(context: Context<'_>, name: &str) -> CommandError {
    let remedy = format!("highwater pipeline resume {}{}", shell_word(name), url_flag(context.api));
    refused(format!("a pause has interrupted the recovery of pipeline {name}"), remedy)
}

fn stored(context: Context<'_>, name: &str) -> Option<Recovery> {
    Record::read(context.platform.records().get(name)?).recovery
}

/// Prepares a pause. Returns the connectors that the pipeline's recovery may have stopped.
pub(crate) async fn interrupt(context: Context<'_>, pipeline: &Pipeline) -> Result<Vec<String>> {
    let name = &pipeline.name;
    let mut attempts = 1..ATTEMPTS;
    while let Some(recovery) = stored(context, name).filter(|it| it.stage == Stage::Reset) {
        if recovery.settings.is_empty() {
            match store(context, name, Some(&recovery), None).await {
                Err(error) if error.code == REFUSED && attempts.next().is_some() => {
                    tokio::time::sleep(ATTEMPT_PAUSE).await;
                    continue;
                }
                cancelled => cancelled?,
            }
        }
        let source = recovery.restarts_source.then(|| name.clone());
        return Ok(recovery.sinks.into_iter().chain(source).collect());
    }
    Ok(Vec::new())
}

/// The server's API for the steps of a recovery. It changes nothing after a pause.
pub(super) struct PauseGuard<'a> {
    pub(super) context: Context<'a>,
    pub(super) name: &'a str,
}

#[async_trait(?Send)]
impl Server for PauseGuard<'_> {
    fn url(&self) -> &str {
        self.context.api.url()
    }

    fn operator(&self) -> &dyn Operator {
        self.context.api.operator()
    }

    async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let Self { context, name } = *self;
        let is_held = || {
            stored(context, name).is_none()
                || context.platform.connectors().iter().any(|it| it.name == name && is_paused(it))
        };
        if method != Method::GET && is_held() {
            return Err(held(context, name));
        }
        context.api.call(method, path, body).await
    }
}
