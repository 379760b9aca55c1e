//! Stream health checks for `highwater doctor`.

use highwater_connector::{Finding, Severity};

use crate::api_error::ApiError;
use crate::registry::unmatched;
use crate::service::Service;
use crate::source::log::TopicPartition;

/// Checks that every stream's definition is readable, its topic exists, and its masks and rules
/// match something.
pub(crate) async fn examine(service: &Service) -> Vec<Finding> {
    let mut findings = Vec::new();
    for stream in service.registry.all() {
        let TopicPartition { topic: trail, .. } = stream.resource.source();
        let finding = match service.log.topic(&trail).await {
            Ok(Some(_)) => {
                let log = service.log.as_ref();
                let warnings = unmatched::warnings(log, &service.schemas, &stream.resource).await;
                if warnings.is_empty() {
                    continue;
                }
                Finding::new(
                    Severity::Warning,
                    unmatched::CODE,
                    warnings.join("; "),
                    "a misspelt mask or rule delivers the values that it was meant to hide",
                    format!("highwater stream show {0} lists the patterns; correct them with highwater stream patch {0} --set masks=JSON or --set rules=JSON", stream.name),
                )
            }
            Ok(None) => Finding::new(
                Severity::Error,
                "trail_missing",
                format!("the stream reads topic {trail}, which does not exist"),
                "clients cannot connect to the stream or resume from a saved position",
                "start the connector that writes the topic; to find it, run: highwater connector list".to_owned(),
            ),
            Err(error) => Finding::new(
                Severity::Error,
                "log_unavailable",
                format!("topic {trail} cannot be looked up: {error}"),
                "clients cannot read the stream until the log is available",
                "retry in a few seconds: highwater doctor",
            ),
        };
        findings.push(finding.about(format!("stream {}", stream.name)));
    }
    findings.extend(service.registry.unreadable().iter().map(|unreadable| {
        let ApiError { code, what, remedy, .. } = unreadable.error();
        let effect = "clients cannot connect to this stream; other streams are not affected";
        Finding::new(Severity::Error, code, what, effect, remedy)
            .about(format!("stream {}", unreadable.stream))
    }));
    findings
}
