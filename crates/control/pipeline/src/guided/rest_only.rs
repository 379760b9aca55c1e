//! The `Platform` for a guided start that runs outside the server, and has only its REST API.
//!
//! A platform gives the planner the server's state and actions that no route exposes.

use std::collections::BTreeMap;

use async_trait::async_trait;
use highwater_connector::Problem;
use highwater_pipeline_traits::error::{CommandError, not_done};
use highwater_pipeline_traits::kind::Settings;
use serde_json::Value;

use crate::model::{Platform, StoredConnector};

/// Shows no other pipeline, and stores no record. That is enough to create a pipeline under an
/// unused name. The server then recognizes it by its connectors, like one that `capture` or
/// `replicate` has created.
pub(super) struct RestOnly;

#[async_trait(?Send)]
impl Platform for RestOnly {
    fn connectors(&self) -> Vec<StoredConnector> {
        Vec::new()
    }

    fn records(&self) -> BTreeMap<String, Value> {
        BTreeMap::new()
    }

    async fn store(&self, _name: &str, _record: Option<Value>) -> Result<(), CommandError> {
        Ok(())
    }

    fn resolve(&self, settings: &Settings) -> Result<Settings, Vec<Problem>> {
        Ok(settings.clone())
    }

    fn complete_stream(&self, definition: &Value) -> Result<Value, String> {
        Ok(definition.clone())
    }

    fn follows(&self, _path: &str) -> bool {
        false
    }

    async fn delete_topic(&self, topic: &str) -> Result<(), CommandError> {
        Err(not_done(format!("topic {topic} cannot be deleted through the REST API")))
    }

    async fn delete_group(&self, group: &str) -> Result<(), CommandError> {
        Err(not_done(format!("consumer group {group} cannot be deleted through the REST API")))
    }
}
