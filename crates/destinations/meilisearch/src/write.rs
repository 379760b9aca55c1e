//! Writes and deletes documents, and finds those that the server rejects.
//!
//! A *batch* is one request, given as a list of positions in `writes`. One bad document fails its
//! whole batch, so a failed batch is halved until only that document is left. The ids of the writes
//! are distinct, so their order does not matter.

use highwater_keyed_sink::keyed::{Rejection, Write};
use highwater_keyed_sink::search::{Batches, Body, Cause, Method};
use serde_json::json;

use crate::document::{self, PRIMARY_KEY};
use crate::tasks::{Change, Outcome, TOO_LARGE};
use crate::{MeilisearchStore, Result};

/// The starts of the error codes that only a document causes.
const DOCUMENT_ERRORS: &[&str] =
    &["invalid_document_", "invalid_vector", "malformed_payload", "too_many_vectors", TOO_LARGE];

/// The error codes that either a document or the index causes. The limit on fields counts those of
/// all documents, and an embedder can be down.
const AMBIGUOUS_ERRORS: &[&str] =
    &["document_fields_limit_reached", "max_fields_limit_exceeded", "vector_embedding_error"];

/// The number of requests in a row that may fail ambiguously. It suffices to find a few documents in
/// the largest batch. During an outage, halving would otherwise take two requests for each document.
const MAX_AMBIGUOUS_FAILURES: usize = 32;

#[derive(PartialEq, Eq, Debug)]
enum Blame {
    Document,
    Either,
    Server,
}

fn blame(cause: &Cause) -> Blame {
    if DOCUMENT_ERRORS.iter().any(|start| cause.code.starts_with(start)) {
        Blame::Document
    } else if AMBIGUOUS_ERRORS.contains(&cause.code.as_str()) {
        Blame::Either
    } else {
        Blame::Server
    }
}

impl MeilisearchStore {
    /// Applies writes to an index, and returns the rejected ones.
    pub(crate) async fn write_documents(
        &mut self,
        index: &str,
        writes: &[Write],
    ) -> Result<Vec<Rejection>> {
        self.delete_documents(index, writes).await?;

        let (stored, mut batches) = encode(writes);
        // If the index has just been deleted, this recreates it with the key that marks it as
        // Highwater's.
        let path = format!("/indexes/{index}/documents?primaryKey={PRIMARY_KEY}");
        let mut ambiguous_failures = 0;
        while let Some(batch) = batches.pop() {
            let documents: Vec<_> = batch.iter().map(|at| stored[*at].as_str()).collect();
            let body = Body::Json(format!("[{}]", documents.join(",")));
            let change = Change::new(Method::POST, path.clone(), body);
            let Outcome::Failed(cause) = self.attempt(change).await? else {
                ambiguous_failures = 0;
                continue;
            };

            // Only the code is reported, because the server's message quotes the value.
            let reason = format!("the server rejects it ({})", cause.code);
            match blame(&cause) {
                Blame::Document => batches.split(batch, &reason),
                Blame::Either => {
                    ambiguous_failures += 1;
                    if batch.len() > 1 && ambiguous_failures < MAX_AMBIGUOUS_FAILURES {
                        batches.split(batch, &reason);
                    } else {
                        batch.into_iter().for_each(|at| batches.postpone(at, reason.clone()));
                    }
                }
                Blame::Server => Outcome::Failed(cause).into_result()?,
            }
        }
        Ok(batches.into_rejections())
    }

    async fn delete_documents(&mut self, index: &str, writes: &[Write]) -> Result<()> {
        let deletions = writes.iter().enumerate().filter(|(_, (_, document))| document.is_none());
        let mut batches = Batches::new(deletions.map(|(position, (id, _))| (position, id.len())));

        let path = format!("/indexes/{index}/documents/delete-batch");
        while let Some(batch) = batches.pop() {
            let ids: Vec<_> = batch.iter().map(|at| &writes[*at].0).collect();
            let change = Change::new(Method::POST, path.clone(), json!(ids));
            match self.attempt(change).await? {
                Outcome::Failed(cause) if cause.code == TOO_LARGE && batch.len() > 1 => {
                    batches.split(batch, TOO_LARGE);
                }
                outcome => outcome.into_result()?,
            }
        }
        Ok(())
    }
}

/// Returns the text to store for each write, and the batches of those that have one. The text is
/// empty for a delete, and for a document that is rejected here.
fn encode(writes: &[Write]) -> (Vec<String>, Batches) {
    let mut stored = vec![String::new(); writes.len()];
    let mut sizes = Vec::new();
    let mut unreadable = Vec::new();
    for (position, (id, document)) in writes.iter().enumerate() {
        let Some(document) = document else { continue };
        if let Some(text) = document::encode(id, document) {
            sizes.push((position, text.len()));
            stored[position] = text;
        } else {
            unreadable.push(position);
        }
    }

    let mut batches = Batches::new(sizes);
    for position in unreadable {
        batches.reject(position, "the server cannot parse its JSON".to_owned());
    }
    (stored, batches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_blamed_only_for_its_own_errors() {
        for (code, expected) in [
            ("invalid_document_geo_field", Blame::Document),
            ("too_many_vectors", Blame::Document),
            ("vector_embedding_error", Blame::Either),
            ("max_fields_limit_exceeded", Blame::Either),
            ("no_space_left_on_device", Blame::Server),
        ] {
            assert_eq!(blame(&Cause { code: code.to_owned(), ..Cause::default() }), expected);
        }
    }
}
