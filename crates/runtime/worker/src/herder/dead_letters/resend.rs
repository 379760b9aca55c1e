//! Replays dead letters by sending them again, through the sink's current converters and transforms.

use std::sync::Weak;
use std::time::Duration;

use highwater_cdc::columns::Concealment;
use highwater_connector::{ConnectorError, ErrorKind, LogRecord, Resender, SinkRecord};
use tokio::time::{Instant, timeout};

use super::{LetterOutcome, NO_ORIGIN, Outcomes};
use crate::dead_letters::Letter;
use crate::plan::SinkPipeline;
use crate::status::NOT_RUNNING;
use crate::storage::log_error;
use crate::task::Shared;
use crate::task::sink::sink_record;

/// The time after which a request starts no further letter. Together with [`TIMEOUT`], it is below
/// the timeout of a REST request.
const BUDGET: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn all(
    sink: &SinkPipeline,
    shared: &Shared,
    mut resender: Box<dyn Resender>,
    letters: &[Letter],
) -> Outcomes {
    let began = Instant::now();
    let mut outcomes = Outcomes::new();
    for letter in letters {
        let outcome = match letter.original() {
            None => LetterOutcome::Failed(NO_ORIGIN.to_owned()),
            Some(record) => {
                match timeout(TIMEOUT, resend_record(sink, shared, &mut *resender, record)).await {
                    Ok(Ok(true)) => LetterOutcome::Delivered,
                    Ok(Ok(false)) => LetterOutcome::Excluded,
                    Ok(Err(error)) => LetterOutcome::Failed(sink.redactor.text(&error.what)),
                    Err(_) => {
                        LetterOutcome::Failed(format!("no response within {} s", TIMEOUT.as_secs()))
                    }
                }
            }
        };
        outcomes.insert(letter.id, outcome);
        if began.elapsed() > BUDGET {
            break;
        }
    }
    outcomes
}

/// Sends one record again. Returns false if a transform, or the settings of the sink or
/// of the source, drop it.
async fn resend_record(
    SinkPipeline { conversion, .. }: &SinkPipeline,
    shared: &Shared,
    resender: &mut dyn Resender,
    mut original: LogRecord,
) -> Result<bool, ConnectorError> {
    let Some(services) = shared.services.get().and_then(Weak::upgrade) else {
        return Err(ConnectorError::again(
            NOT_RUNNING,
            ErrorKind::Source,
            "the server is stopping",
        ));
    };
    let LogRecord { from, offset, key, value, headers, .. } = &mut original;
    if let Some(backlog) = services.baselines.hidden_backlog(&from.topic).await?
        && backlog.conceal(*offset, key.as_deref(), value, headers) == Concealment::LeftOut
    {
        return Ok(false);
    }

    let cluster = &shared.cluster;
    let topic = cluster.admin.describe_topic(&original.from.topic).await;
    let topic_id = topic.map_err(|error| log_error(&error))?.map(|topic| topic.id.to_string());
    let record = if !conversion.has_transforms() && resender.reads_raw(&original) {
        SinkRecord::raw(original)
    } else {
        let converted =
            conversion.read(&original).await.and_then(|read| conversion.transform(read));
        let Some(converted) = converted.map_err(|failure| failure.error)? else { return Ok(false) };
        sink_record(original, converted)
    };
    resender.resend(&record, &topic_id.unwrap_or_default(), cluster).await
}
