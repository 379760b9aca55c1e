//! Writes and deletes documents, and finds those that the server rejects.
//!
//! A *batch* is one request, given as a list of positions in `writes`. One bad document fails its
//! whole batch, so a failed batch is halved until only that document is left. The ids of the writes
//! are distinct, so their order does not matter.

use highwater_table_sink::keyed::{Rejection, Write};
use highwater_table_sink::search::{Batches, Body, Cause, Method};
use serde_json::json;

use crate::document::{self, PRIMARY_KEY};
use crate::tasks::{Change, Outcome, TOO_LARGE};
use crate::{MeilisearchStore, Result};

/// The starts of the error codes that a document causes. Any other failure is the server's.
const DOCUMENT_ERRORS: &[&str] = &[
    "document_fields_limit_reached",
    "invalid_document_",
    "invalid_vector",
    "malformed_payload",
    "max_fields_limit_exceeded",
    TOO_LARGE,
];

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
        while let Some(batch) = batches.pop() {
            let documents: Vec<_> = batch.iter().map(|at| stored[*at].as_str()).collect();
            let body = Body::Json(format!("[{}]", documents.join(",")));
            match self.attempt(Change::new(Method::POST, path.clone(), body)).await? {
                Outcome::Failed(cause) if is_caused_by_document(&cause) => {
                    // Only the code is reported, because the server's message quotes the value.
                    batches.split(batch, &format!("the server rejects it ({})", cause.code));
                }
                outcome => outcome.into_result()?,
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

fn is_caused_by_document(cause: &Cause) -> bool {
    DOCUMENT_ERRORS.iter().any(|start| cause.code.starts_with(start))
}
