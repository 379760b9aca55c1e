//! The plan's check of the schema registry. It registers nothing.

use highwater_connect_data::{DataError, SubjectAccess};
use highwater_pipeline_traits::operator::Operator;

use crate::error::{Result, invalid_setting, unusable_topic};
use crate::settings::KafkaSinkSettings;
use crate::settings::keys::{REGISTRY_CA, REGISTRY_LOGIN, REGISTRY_URL};

/// Fails unless the registry, if there is one, answers at its URL and accepts the login.
pub(super) async fn check(
    operator: &dyn Operator,
    settings: &KafkaSinkSettings,
    trail: &str,
) -> Result<()> {
    let Some(converter) = settings.registry_probe().map_err(invalid_setting)? else {
        return Ok(());
    };

    // This name has the prefix of the other topics, so the same grants cover its subject.
    let topic = settings.state_topic(trail).name;
    match converter.subject_access(&topic).await {
        Ok(SubjectAccess::Forbidden) => {
            operator.warn(&format!(
                "the schema registry forbids reading subjects such as {topic}-value; without that \
                 right on a table's subjects, the destination cannot continue their schemas"
            ));
            Ok(())
        }
        Ok(_) => Ok(()),
        Err(DataError::RegistryUnreachable(what)) => Err(unusable_topic(
            what,
            &format!("check that the registry runs, {REGISTRY_URL}, and {REGISTRY_CA}"),
        )),
        Err(error) => Err(unusable_topic(
            error.to_string(),
            &format!("check the path in {REGISTRY_URL}, and the login in {REGISTRY_LOGIN}"),
        )),
    }
}
