//! Row creation. A POST has no idempotency key, so retrying one whose outcome is unknown can create
//! the row twice.

use http::Method;

use highwater_connector::text::row_data;

use super::attempts::Sent;
use super::import;
use super::outcome::{Outcome, Rejection, Written};
use super::settings::Creates;
use super::write::{Write, derived_id};
use super::writer::{MatchingRows, Writer};
use crate::answer::Answer;
use crate::error::Error;
use crate::query::is_literal;
use crate::row::Row;

/// Maximum length in bytes of the value by which the sink looks up an existing row
/// (`snow.sink.correlation.field`). The value must fit into a URL.
const MAX_CORRELATION_BYTES: usize = 1_000;

impl Writer<'_> {
    pub(super) async fn create(&mut self, write: &Write) -> Outcome {
        match &self.engine.settings.creates {
            Creates::Derived => self.create_derived(write).await,
            Creates::Correlated(column) => self.create_correlated(write, column).await,
            Creates::Once | Creates::Repeated => self.create_blindly(write).await,
        }
    }

    /// Creates a row that cannot be looked up afterwards. After an unknown outcome, the request is repeated only
    /// with [`Creates::Repeated`]. Otherwise the record is rejected as ambiguous.
    async fn create_blindly(&mut self, write: &Write) -> Outcome {
        let repeats = matches!(self.engine.settings.creates, Creates::Repeated);
        let imports = self.engine.settings.uses_import_sets;
        let call = if imports {
            import::call(write)
        } else {
            self.call(Method::POST, &write.table, &write.body)
        };
        loop {
            // Wait for the instance first. Otherwise an outage would make every waiting create
            // ambiguous.
            if self.engine.state().is_in_doubt {
                self.attempts.await_instance().await?;
                self.engine.state().is_in_doubt = false;
            }

            let fault = match self.attempts.send(&call).await? {
                Sent::Done(answer) if imports => match import::results(&answer) {
                    Ok(results) => return self.imported(answer, &results),
                    Err(fault) => fault,
                },
                Sent::Done(answer) => return Ok(answer.into()),
                Sent::Refused(refusal) => return Err(Rejection::Refused(refusal).into()),
                Sent::Unknown(fault) => fault,
            };
            self.engine.state().is_in_doubt = true;
            if !repeats || self.attempts.backoff.is_exhausted() {
                return Err(Rejection::Ambiguous(fault.to_string()).into());
            }
            self.attempts.pause(&fault).await;
        }
    }

    /// Creates a row whose `sys_id` is derived from the record. A retry uses the same `sys_id`, so
    /// it cannot create a second row, even if the first request is still running.
    async fn create_derived(&mut self, write: &Write) -> Outcome {
        let record_id = write.body.get("sys_id").filter(|id| !id.is_empty());
        let id = record_id
            .cloned()
            .unwrap_or_else(|| derived_id(&write.table, &self.job.record.original));
        loop {
            let sent = match self.post_as(write, &id).await? {
                Sent::Done(answer) => return Ok(Written { id: Some(id), ..answer.into() }),
                sent => sent,
            };
            // Look the row up, because ServiceNow releases report a duplicate key differently.
            let MatchingRows { ids, hidden } = self.find(write, "sys_id", &id).await?;
            match sent {
                Sent::Refused(refusal) if ids.len() + hidden == 0 => {
                    return Err(Rejection::Refused(refusal).into());
                }
                Sent::Unknown(fault) if ids.len() + hidden == 0 => {
                    self.attempts.pause(&fault).await
                }
                // Another record may have created the row with this ID.
                _ if record_id.is_some() => return self.update(write, &id).await,
                _ => return Ok(Written { status: 200, id: Some(id), ..Written::default() }),
            }
        }
    }

    /// Looks up the row that has the record's value in `column`. Updates that row, or creates it if
    /// there is none.
    ///
    /// An earlier create request may still be running in ServiceNow. To avoid a duplicate row, the
    /// lookup waits until all such requests must have ended.
    async fn create_correlated(&mut self, write: &Write, column: &str) -> Outcome {
        let value =
            write.body.get(column).filter(|it| is_literal(it) && it.len() <= MAX_CORRELATION_BYTES);
        let unusable =
            || Rejection::Record(format!("the record has no {column} value that can be looked up"));
        let value = value.ok_or_else(unusable)?;
        self.attempts.settle_earlier_run(self.job.opened.at + self.engine.settings.settle).await;
        loop {
            let MatchingRows { ids, hidden } = self.find(write, column, value).await?;
            let call = match (&ids[..], hidden) {
                ([], 0) => self.call(Method::POST, &write.table, &write.body),
                ([id], 0) => {
                    self.call(Method::PATCH, &format!("{}/{id}", write.table), &write.body)
                }
                _ => {
                    let why = format!(
                        "{} visible rows and {hidden} hidden rows have the record's {column} value",
                        ids.len()
                    );
                    return Err(Rejection::Ambiguous(why).into());
                }
            };
            match self.attempts.send(&call).await? {
                Sent::Done(answer) => return Ok(check_identity(answer, column, value)?.into()),
                Sent::Refused(refusal) => return Err(Rejection::Refused(refusal).into()),
                Sent::Unknown(fault) => self.attempts.settle(&fault).await,
            }
        }
    }

    /// Sends a POST that sets the new row's `sys_id`.
    pub(super) async fn post_as(&mut self, write: &Write, id: &str) -> Result<Sent, Error> {
        let mut body = write.body.clone();
        body.insert("sys_id".to_owned(), id.to_owned());
        match self.attempts.send(&self.call(Method::POST, &write.table, &body)).await? {
            Sent::Done(answer) => check_identity(answer, "sys_id", id).map(Sent::Done),
            sent => Ok(sent),
        }
    }
}

/// Checks that the returned row has `value` in `column`. The instance drops a value that the user
/// may not set, and truncates one that is too long.
fn check_identity(answer: Answer, column: &str, value: &str) -> Result<Answer, Error> {
    let row = Row::parse(&answer.result);
    match row.text("sys_id").filter(|_| row.text(column) != Some(value)) {
        Some(id) => Err(Error::IdentityIgnored { id: row_data(id), column: column.to_owned() }),
        None => Ok(answer),
    }
}
