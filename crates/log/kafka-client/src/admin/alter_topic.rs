//! Changes individual topic settings (KIP-339).

use highwater_protocol::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest};

use crate::admin::{TOPIC_RESOURCE, check_existing, missing_from_response};
use crate::network::cluster::{Cluster, Failure};
use crate::{Admin, KafkaError};

/// The `config_operation` value that sets a configuration key in an IncrementalAlterConfigs
/// request.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// A change to one topic setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingChange {
    /// Configuration key.
    pub name: String,
    /// The new value; `None` restores the default.
    pub value: Option<String>,
}

impl Admin {
    /// Changes the given topic settings atomically. Other settings keep their values.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or is unreachable.
    pub async fn alter_topic(
        &self,
        name: &str,
        changes: &[SettingChange],
    ) -> Result<(), KafkaError> {
        let cluster = self.cluster();
        cluster.persist(|| alter(cluster, name, changes)).await
    }
}

async fn alter(cluster: &Cluster, name: &str, changes: &[SettingChange]) -> Result<(), Failure> {
    let change = |change: &SettingChange| AlterableConfig {
        name: change.name.clone(),
        config_operation: if change.value.is_some() { SET } else { DELETE },
        value: change.value.clone(),
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name.to_owned(),
            configs: changes.iter().map(change).collect(),
        }],
        validate_only: false,
    };
    let answer = cluster.ask_controller(&request).await?;
    let result = answer.responses.into_iter().find(|result| result.resource_name == name);
    let result = result.ok_or_else(|| missing_from_response("IncrementalAlterConfigs", name))?;
    let what = || format!("change the settings of topic {name}");
    check_existing(result.error_code, result.error_message.as_deref(), what)
}
