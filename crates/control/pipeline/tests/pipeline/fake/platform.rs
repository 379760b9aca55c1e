//! The state that the operations on whole pipelines read beside the REST API.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use highwater_connector::Problem;
use highwater_pipeline::lifecycle::{Platform, StoredConnector};
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::{GroupReads, LogInspector, TopicClaims, TopicEvidence};
use serde_json::Value;

use super::{Result, Stored, World};

#[async_trait(?Send)]
impl Platform for World {
    fn connectors(&self) -> Vec<StoredConnector> {
        let connector = |(name, stored): (&String, &Stored)| {
            let config: Settings = serde_json::from_value(stored.config.clone()).unwrap();
            StoredConnector {
                name: name.clone(),
                is_source: !config.contains_key("topics"),
                class: config["connector.class"].clone(),
                state: if stored.is_running { "RUNNING" } else { "STOPPED" }.to_owned(),
                shown: config.clone(),
                config,
                ..Default::default()
            }
        };
        self.state().connectors.iter().map(connector).collect()
    }

    fn records(&self) -> BTreeMap<String, Value> {
        self.state().records.clone()
    }

    async fn store(&self, name: &str, record: Option<Value>) -> Result<()> {
        self.call("store record", |state| match record {
            Some(record) => drop(state.records.insert(name.to_owned(), record)),
            None => drop(state.records.remove(name)),
        })
    }

    fn resolve(&self, settings: &Settings) -> std::result::Result<Settings, Vec<Problem>> {
        Ok(settings.clone())
    }

    fn complete_stream(&self, definition: &Value) -> std::result::Result<Value, String> {
        Ok(definition.clone())
    }

    fn follows(&self, _: &str) -> bool {
        false
    }

    async fn delete_topic(&self, topic: &str) -> Result<()> {
        self.call("delete topic", |state| state.topics.retain(|own| own != topic))
    }

    async fn delete_group(&self, _: &str) -> Result<()> {
        self.call("delete group", |_| ())
    }
}

/// A log without consumer groups, whose topics are empty.
#[async_trait(?Send)]
impl LogInspector for World {
    async fn evidence(&self, _: &TopicClaims) -> Result<BTreeMap<String, TopicEvidence>> {
        let evidence = |topic: &String| {
            (topic.clone(), TopicEvidence { id: topic.clone(), ..TopicEvidence::default() })
        };
        Ok(self.state().topics.iter().map(evidence).collect())
    }

    async fn described_tables(&self, _: &str) -> Result<Vec<String>> {
        Ok(vec!["public.t".to_owned()])
    }

    async fn group_names(&self) -> Result<BTreeSet<String>> {
        Ok(BTreeSet::new())
    }

    async fn group_reads(&self, _: &str) -> Result<GroupReads> {
        Ok(GroupReads::default())
    }
}
