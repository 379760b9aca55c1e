//! Writes one record, retrying for as long as necessary. Creates are in `create.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::Method;
use serde_json::json;

use super::applied::{self, Effect};
use super::attempts::{Attempts, Sent};
use super::body::Body;
use super::engine::Engine;
use super::lanes::Job;
use super::outcome::{Outcome, Rejection, WriteFailure, Written};
use super::settings::{Creates, NotFound, OnUnapplied, UnknownFields};
use super::write::{Operation, Write, is_guid};
use crate::answer::{Answer, Fault, Refusal};
use crate::call::Call;
use crate::counters;
use crate::dictionary::Definition;
use crate::error::Error;
use crate::query::escaped;

/// Maximum number of rows that a lookup by column value reads. More than one row can match, because
/// the database's collation may treat different values as equal.
const MAX_LOOKUP_ROWS: usize = 20;

/// Maximum number of field names listed in the error message for a rejected record.
const MAX_NAMED_FIELDS: usize = 10;

/// Maximum length in bytes of the URL parameter that lists the columns to return from a write. If
/// the list would be longer, all columns are requested.
const LONGEST_FIELD_LIST: usize = 2_000;

/// The rows that a lookup by column value matched.
pub(super) struct MatchingRows {
    pub(super) ids: Vec<String>,
    /// The number of matching rows that ServiceNow counted but did not return, for example because
    /// access rules hide them.
    pub(super) hidden: usize,
}

pub(super) struct Writer<'a> {
    pub(super) engine: &'a Engine,
    pub(super) job: &'a Job,
    pub(super) attempts: Attempts<'a>,
    /// The columns and types of the target table, if they were read from ServiceNow's
    /// `sys_dictionary`.
    pub(super) definition: Option<Arc<Definition>>,
}

impl Writer<'_> {
    pub(super) async fn write(&mut self) -> Outcome {
        let mut write = self.job.write.clone().map_err(Rejection::Record)?;
        self.check_columns(&mut write).await?;
        if write.operation == Operation::Create && write.body.is_empty() && write.had_fields {
            return Err(Rejection::Record(
                "the record has no fields left from which to create a row".into(),
            )
            .into());
        }

        self.attempts.settle_earlier_run(self.job.opened.unsettled_until).await;
        let written = match (write.operation, write.id.as_deref()) {
            (Operation::Create, _) | (_, None) => self.create(&write).await?,
            (Operation::Delete, Some(id)) => self.delete(&write, id).await?,
            (Operation::Patch | Operation::Put, Some(id)) => self.update(&write, id).await?,
        };
        self.check_applied(&write, &written)?;
        Ok(written)
    }

    async fn check_columns(&mut self, write: &mut Write) -> Result<(), WriteFailure> {
        let Engine { settings, columns, client, .. } = self.engine;
        if settings.unknown_fields == UnknownFields::Passthrough || write.body.is_empty() {
            return Ok(());
        }

        let definition = loop {
            match columns.of(client, write).await {
                Err(Error::Unavailable(why)) => self.attempts.pause(&Fault::NotDone(why)).await,
                definition => break self.definition.insert(definition?),
            }
        };
        let is_known = |name: &String| definition.columns.contains_key(name);
        let unknown = listed(write.body.keys().filter(|name| !is_known(name)));
        let rejection = Rejection::Record(format!("{} has no column {unknown}", write.table));
        match (settings.unknown_fields, &definition.gap) {
            _ if write.body.keys().all(is_known) => {}
            // The fields may be columns after all. If not, the instance drops them itself.
            (UnknownFields::Drop, Some(_)) => return Ok(()),
            (_, Some(gap)) => {
                let why = format!("{gap}, so it is unknown whether {unknown} exists");
                return Err(Error::Dictionary { table: write.table.clone(), why }.into());
            }
            (UnknownFields::Fail, None) => return Err(rejection.into()),
            (UnknownFields::Report, None) => {
                self.engine.keep_receipt(settings.reporter.error(self.job, &rejection, 0))
            }
            (UnknownFields::Drop | UnknownFields::Passthrough, None) => {}
        }
        write.body.retain(|name, _| is_known(name));
        Ok(())
    }

    /// Returns true if the sink verifies writes to this column, by comparing the value in the
    /// response with the value that was sent.
    fn is_compared(&self, column: &str) -> bool {
        self.engine.settings.on_unapplied != OnUnapplied::Ignore
            && applied::is_readable(column, self.internal_type(column))
    }

    fn internal_type(&self, column: &str) -> &str {
        self.definition.as_ref().and_then(|it| it.columns.get(column)).map_or("", String::as_str)
    }

    fn check_applied(&self, write: &Write, written: &Written) -> Result<(), Rejection> {
        let effect = |column: &String| {
            let cell = written.row.0.get(column).filter(|_| self.is_compared(column));
            applied::effect(&write.body[column], cell, self.internal_type(column))
        };
        let is_unapplied =
            |it: &&String| matches!(effect(it), Effect::Discarded | Effect::Truncated);
        let columns = listed(write.body.keys().filter(is_unapplied));
        if columns.is_empty() {
            return Ok(());
        }

        let why = format!(
            "the instance answered {}, but did not store the value of {columns} in {}; check \
             access rules, business rules and column lengths",
            written.status, write.table
        );
        // Only a write without any effect can be delivered again without harm.
        let has_no_effect =
            written.status == 200 && write.body.keys().all(|it| effect(it) == Effect::Discarded);
        if has_no_effect && self.engine.settings.on_unapplied == OnUnapplied::Reject {
            self.engine.client.counters.add(counters::UNAPPLIED, 1);
            return Err(Rejection::Unapplied(why));
        }
        self.engine.warn_unapplied(self.job, why);
        Ok(())
    }

    pub(super) async fn update(&mut self, write: &Write, id: &str) -> Outcome {
        let method = if write.operation == Operation::Put { Method::PUT } else { Method::PATCH };
        let call = self.call(method, &format!("{}/{id}", write.table), &write.body);
        loop {
            let missing = match self.attempts.send(&call).await? {
                Sent::Done(answer) => return Ok(answer.into()),
                Sent::Refused(refusal) if refusal.status == 404 => refusal,
                Sent::Refused(refusal) => return Err(Rejection::Refused(refusal).into()),
                Sent::Unknown(fault) => {
                    self.attempts.pause_or_settle(&fault).await;
                    continue;
                }
            };
            // A value such as a ticket number must not become the ID of a new row.
            if self.engine.settings.not_found == NotFound::Create && !is_guid(id) {
                return Err(Rejection::Refused(missing).into());
            }
            if self.engine.settings.not_found != NotFound::Create {
                // On redelivery, a later record of this queue may already have deleted the row.
                let is_repeat = self.job.may_be_repeat()
                    && self.engine.state().lanes.has_later_delete(self.job, write);
                return self.not_found(write, missing, is_repeat.then_some(id)).await;
            }

            match self.post_as(write, id).await? {
                Sent::Done(answer) => return Ok(answer.into()),
                Sent::Unknown(fault) => self.attempts.pause_or_settle(&fault).await,
                Sent::Refused(refusal) if self.find(write, "sys_id", id).await?.ids.is_empty() => {
                    return Err(Rejection::Refused(refusal).into());
                }
                // Another writer created the row first, so retry the update.
                Sent::Refused(refusal) => self.attempts.pause(&Fault::Refused(refusal)).await,
            }
        }
    }

    async fn delete(&mut self, write: &Write, id: &str) -> Outcome {
        let call = Call::new(Method::DELETE, &format!("table/{}/{id}", write.table));
        let mut is_repeat = self.job.may_be_repeat();
        loop {
            match self.attempts.send(&call).await? {
                Sent::Done(answer) => return Ok(answer.into()),
                Sent::Refused(refusal) if refusal.status == 404 => {
                    return self.not_found(write, refusal, is_repeat.then_some(id)).await;
                }
                Sent::Refused(refusal) => return Err(Rejection::Refused(refusal).into()),
                Sent::Unknown(fault) => self.attempts.pause_or_settle(&fault).await,
            }
            // The attempt with the unknown outcome may have deleted the row.
            is_repeat = true;
        }
    }

    /// Handles a 404 response to a write, as `snow.sink.not.found.behavior` specifies.
    ///
    /// `deleted` is the row's ID if the sink itself may have deleted the row before this record was
    /// redelivered. In that case the write counts as successful even with `fail`, provided that a
    /// lookup confirms that the row no longer exists.
    async fn not_found(
        &mut self,
        write: &Write,
        refusal: Refusal,
        deleted: Option<&str>,
    ) -> Outcome {
        let counts_as_written = match (self.engine.settings.not_found, deleted) {
            (NotFound::Ignore | NotFound::Create, _) => true,
            (NotFound::Fail, None) => false,
            (NotFound::Fail, Some(id)) => {
                let MatchingRows { ids, hidden } = self.find(write, "sys_id", id).await?;
                ids.len() + hidden == 0
            }
        };
        if counts_as_written { Ok(refusal.into()) } else { Err(Rejection::Refused(refusal).into()) }
    }

    /// Builds a write request that asks for the row's ID and the written columns in its response.
    pub(super) fn call(&self, method: Method, path: &str, body: &Body) -> Call {
        let settings = &self.engine.settings;
        let mut fields = BTreeSet::from(["sys_id"]);
        if let Creates::Correlated(column) = &settings.creates {
            fields.insert(column);
        }

        fields.extend(body.keys().map(String::as_str).filter(|column| self.is_compared(column)));
        let fields = Vec::from_iter(fields).join(",");
        let compares = settings.on_unapplied != OnUnapplied::Ignore;
        Call::new(method, &format!("table/{path}"))
            .with("sysparm_fields", if fields.len() > LONGEST_FIELD_LIST { "" } else { &fields })
            .with("sysparm_display_value", if compares { "all" } else { "" })
            .with(
                "sysparm_input_display_value",
                if settings.has_display_values { "true" } else { "" },
            )
            .with_body(json!(body))
    }

    /// Looks up the rows whose `column` equals `value`.
    ///
    /// ServiceNow ignores a condition on an unknown column and returns all rows, so this method
    /// checks that each returned row has the column.
    pub(super) async fn find(
        &mut self,
        write: &Write,
        column: &str,
        value: &str,
    ) -> Result<MatchingRows, WriteFailure> {
        let query = format!("{column}={}", escaped(value));
        let call = Call::list(&write.table, &query, MAX_LOOKUP_ROWS)
            .with("sysparm_fields", format!("sys_id,{column}"));
        let (rows, count) = self.attempts.read(&call, Answer::rows).await?;
        if rows.iter().any(|row| row.text(column).is_none() || row.text("sys_id").is_none()) {
            return Err(Error::QueryIgnored(format!(
                "rows looked up by {column} were returned without that column or without sys_id"
            ))
            .into());
        }

        let exact = rows.iter().filter(|row| row.text(column) == Some(value));
        let ids = exact.filter_map(|row| row.text("sys_id")).map(str::to_owned).collect();
        let count = match count {
            Some(count) => count,
            None => {
                self.attempts
                    .read(&Call::count(&write.table, &query), Answer::aggregate_count)
                    .await?
            }
        };
        Ok(MatchingRows { ids, hidden: count.saturating_sub(rows.len()) })
    }
}

fn listed<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.take(MAX_NAMED_FIELDS).map(|name| format!("{name:.80}")).collect::<Vec<_>>().join(", ")
}
