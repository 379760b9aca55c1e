//! Stream health checks for `highwater doctor`.

use highwater_cdc::rules::Warning;
use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{Finding, Severity, advice};

use crate::api_error::ApiError;
use crate::service::Service;
use crate::source::log::TopicPartition;

/// Checks that every stream's definition is readable, its topic exists, and its masks and rules
/// work as written.
pub(crate) async fn examine(service: &Service) -> Vec<Finding> {
    let mut findings = Vec::new();
    for stream in service.registry.all() {
        let TopicPartition { topic: trail, .. } = stream.resource.source();
        let finding = match service.log.topic(&trail).await {
            Ok(Some(_)) => {
                let warnings = service.warnings(&stream).await;
                findings.extend(findings_for_warnings(&stream.name, warnings));
                continue;
            }
            Ok(None) => Finding::new(
                Severity::Error,
                "trail_missing",
                format!("the stream reads topic {trail}, which does not exist"),
                "clients cannot connect to the stream or resume from a saved position",
                advice!(
                    "start the connector that writes the topic; to find it, run: <command>highwater connector list</command>"
                ),
            ),
            Err(error) => Finding::new(
                Severity::Error,
                "log_unavailable",
                format!("topic {trail} cannot be looked up: {error}"),
                "clients cannot read the stream until the log is available",
                advice!("retry in a few seconds: {}", Action::Doctor),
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

/// Returns one finding for each kind of warning.
fn findings_for_warnings(stream: &str, mut warnings: Vec<Warning>) -> Vec<Finding> {
    let finding = |warnings: &[Warning]| {
        let code = warnings.first()?.code;
        let effect = match code {
            Warning::UNDECIDABLE => "clients receive records that the rule was meant to leave out",
            Warning::REVEALS_VALUE => "clients learn something about values that a mask hides",
            Warning::SHARD_KEY => {
                "a row's changes can reach another shard than the one that has it"
            }
            Warning::AMBIGUOUS => "clients receive a table that the rule may not mean",
            _ => "a misspelt mask or rule delivers the values that it was meant to hide",
        };
        let what: Vec<_> = warnings.iter().map(|warning| warning.what.as_str()).collect();
        let mut statements: Vec<_> =
            warnings.iter().filter_map(|warning| warning.sql.as_deref()).collect();
        statements.dedup();
        let sql = (!statements.is_empty()).then(|| statements.join("; ") + ";");
        let remedy = sql.as_ref().map(Advice::sql).unwrap_or_else(|| { advice!( "<command>highwater stream show {stream}</command> lists the patterns; unless the warning has its own \
                 remedy, correct them with highwater stream patch {stream} --set masks=JSON or \
                 --set rules=JSON"
            )
        });
        let finding = Finding::new(Severity::Warning, code, what.join("; "), effect, remedy);
        Some(Finding { sql: sql.map(Into::into), ..finding.about(format!("stream {stream}")) })
    };
    warnings.sort_by_key(|warning| warning.code);
    warnings.chunk_by(|one, other| one.code == other.code).filter_map(finding).collect()
}
