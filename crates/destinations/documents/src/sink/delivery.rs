//! Sends one root table's documents from the local file to the target, a page at a time.
//!
//! A *mark* is the id of a root row whose document has changed. A row has one id in the file, and
//! its document has another in the target. An *extra* document has no root row. Removing those
//! needs the approval of the *guard on removals* ([`review`]), which keeps them if the source may
//! only have lost or hidden their rows.
//!
//! The root's *copy* is its documents in the target. `record` is the sink's stored description of
//! that copy, which lists the rejected documents for the status.
//!
//! A *postponed* document may be good, although the target has not accepted it. So is one whose delete
//! was refused. The file keeps its id apart from the marks, so that its retries neither delay other
//! documents nor share a failing request with them.

use std::sync::Arc;
use std::time::Duration;

use highwater_keyed_sink::keyed::layer::{Claimant, RejectedRows, key_label};
use highwater_keyed_sink::keyed::{IdPage, KeyedStore, Rejection, Space, Table, Write};
use highwater_sink_task::{KeptRows, Removal, ReplacingRead, review};
use serde_json::Value;
use tokio::time::Instant;

use super::target::{Target, complete_state};
use crate::Result;
use crate::file::{Area, Entries, FileHandle, FileResult};
use crate::join::{Built, Join};
use crate::setting::MAX_DOCUMENT_BYTES;

const PAGE_DOCUMENTS: usize = 5_000;
const PAGE_BYTES: usize = 8 << 20;

/// The size of a retry's first page. It is small enough for Meilisearch to find each good document in it.
const RETRY_DOCUMENTS: usize = 16;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a slow retry, as a multiple of its duration.
const RETRY_PAUSE_FACTOR: u32 = 4;

/// The time and the place at which the retries of one copy's postponed documents continue.
#[derive(Default)]
pub(super) struct RetryProgress {
    due: Option<Instant>,
    /// The file's id of the last row that was retried.
    last: Option<String>,
}

/// The root rows whose documents are sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Marked,
    /// The marked ones that no longer exist.
    Deleted,
    Postponed,
    All,
}

/// The action for the target's documents that have no root row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExtraDocuments {
    Count,
    Delete,
}

#[derive(Default)]
struct Page {
    writes: Vec<Write>,
    /// The file's id of the row of each write.
    row_ids: Vec<String>,
    /// The documents that are too large. `writes` deletes them.
    oversized: Vec<Oversized>,
    /// The file's id of the last row. `None` if the page is after the end.
    last: Option<String>,
}

struct Oversized {
    target_id: String,
    root_row: String,
}

/// A join, and the copy that receives its documents.
pub(super) struct Output {
    pub(super) join: Join,
    pub(super) copy: Table,
}

impl Output {
    fn target_id(&self, id: &str) -> Option<String> {
        self.join.root_key(id).map(|key| self.copy.address.ids.id(&key))
    }

    /// Returns the key of a row, as a warning shows it.
    fn label(&self, id: &str) -> String {
        let fields = &self.copy.fields;
        let names = fields.iter().filter(|field| field.is_key).map(|field| field.name.clone());
        let values = self.join.root_key(id).into_iter().flatten().map(Value::from);
        key_label(fields, &Value::Object(names.zip(values).collect()).to_string())
    }

    /// Returns the page that deletes these documents, unless their ids conceal their keys.
    fn deletes(&self, target_ids: &[String]) -> Option<Page> {
        let mut page = Page::default();
        for id in target_ids {
            page.row_ids.push(self.join.root_id(&self.copy.address.ids.key_of(id)?));
            page.writes.push((id.clone(), None));
        }
        Some(page)
    }

    /// Builds the writes for at most `limit` rows of `scope` whose ids in the file follow `after`.
    fn page(
        &self,
        entries: &Entries<'_>,
        scope: Scope,
        after: Option<&str>,
        limit: usize,
    ) -> FileResult<Page> {
        let root = self.join.root();
        let area = match scope {
            Scope::Marked | Scope::Deleted => Area::Marks(root),
            Scope::Postponed => Area::Postponed(root),
            Scope::All => Area::Rows(root),
        };
        let mut page = Page::default();
        let mut bytes = 0;
        for id in entries.keys(area, "", after, limit)? {
            if bytes >= PAGE_BYTES {
                break;
            }
            // A skipped row also advances the page.
            let id = page.last.insert(id).as_str();
            // A mark from before a change of the key's columns has an id of another form.
            let Some(target_id) = self.target_id(id) else { continue };
            if scope == Scope::Deleted && entries.get(Area::Rows(root), id)?.is_some() {
                continue;
            }

            let document = match self.join.build(entries, id)? {
                Built::Document(document) => Some(document),
                Built::Absent => None,
                Built::Oversized(row) => {
                    bytes += MAX_DOCUMENT_BYTES;
                    page.oversized.push(Oversized { target_id: target_id.clone(), root_row: row });
                    None
                }
            };
            bytes += document.as_ref().map_or(0, String::len);
            page.writes.push((target_id, document));
            page.row_ids.push(id.to_owned());
        }
        Ok(page)
    }

    /// Stores the target's id of each root row, because a hashed id cannot be turned back into a
    /// key. That includes the rows with a postponed delete, which needs no approval of the guard.
    fn index_target_ids(&self, entries: &mut Entries<'_>) -> FileResult<()> {
        let root = self.join.root();
        for area in [Area::Rows(root), Area::Postponed(root)] {
            entries.for_each_key(area, "", |entries, id| {
                self.target_id(id).map_or(Ok(()), |id| entries.add(Area::TargetIds, &id))
            })?;
        }
        Ok(())
    }

    /// Forgets the postponed ids from before a change of the key's columns.
    fn forget_outdated_ids(&self, entries: &mut Entries<'_>) -> FileResult<()> {
        let area = Area::Postponed(self.join.root());
        entries.for_each_key(area, "", |entries, id| match self.target_id(id) {
            Some(_) => Ok(()),
            None => entries.remove(area, id).map(drop),
        })
    }
}

/// Returns the ids that have no root row. [`Output::index_target_ids`] must have run.
fn without_rows(entries: &Entries<'_>, target_ids: Vec<String>) -> FileResult<Vec<String>> {
    let mut extra = Vec::new();
    for id in target_ids {
        if entries.get(Area::TargetIds, &id)?.is_none() {
            extra.push(id);
        }
    }
    Ok(extra)
}

/// The work of one commit for one output.
pub(super) struct Delivery<'a, S> {
    pub(super) output: Arc<Output>,
    pub(super) file: &'a mut FileHandle,
    pub(super) target: &'a mut Target<S>,
    pub(super) claimant: &'a Claimant,
    /// Counts the documents that were written or deleted.
    pub(super) written: &'a mut u64,
}

impl<S: KeyedStore> Delivery<'_, S> {
    pub(super) async fn send_marked(&mut self) -> Result<()> {
        self.send(Scope::Marked, Space::Rows).await
    }

    /// Sends postponed documents again, if that is due. The pages grow while the target accepts them. The
    /// first failure ends the retry, and the next one continues after that page.
    pub(super) async fn retry_postponed(&mut self, progress: &mut RetryProgress) -> Result<()> {
        let began = Instant::now();
        if progress.due.is_some_and(|due| began < due) {
            return Ok(());
        }

        let mut limit = RETRY_DOCUMENTS;
        let mut may_start_over = progress.last.is_some();
        loop {
            let page = self.page(Scope::Postponed, progress.last.take(), limit).await?;
            if page.last.is_none() {
                if std::mem::take(&mut may_start_over) {
                    continue;
                }
                break;
            }
            progress.last.clone_from(&page.last);
            if self.send_page(page, Space::Rows).await? > 0 {
                break;
            }
            limit = PAGE_DOCUMENTS.min(limit * 2);
        }

        let pause = RETRY_INTERVAL.max(began.elapsed() * RETRY_PAUSE_FACTOR);
        progress.due = Some(Instant::now() + pause);
        Ok(())
    }

    /// Removes the documents without a root row, or returns the reason why the guard keeps them.
    /// `read` is the snapshot that lacked those rows.
    pub(super) async fn remove_extra(&mut self, read: &ReplacingRead) -> Result<Option<KeptRows>> {
        // Every document is written or deleted again, so those that are still refused are recorded again.
        if let Some(record) = self.target.copies.get_mut(&self.output.copy.name) {
            record.rejected = RejectedRows::default();
        }
        let output = Arc::clone(&self.output);
        self.file.with_entries(move |entries| output.forget_outdated_ids(entries)).await?;

        // The source has deleted these rows, so the guard must not count them.
        self.send(Scope::Deleted, Space::Rows).await?;
        self.remove_extra_if_allowed(read).await
    }

    /// Sends every document. `kept` is the result of [`Self::remove_extra`].
    pub(super) async fn send_all(&mut self, space: Space, kept: Option<KeptRows>) -> Result<()> {
        if let Some(record) = self.target.copies.get_mut(&self.output.copy.name) {
            record.state = complete_state(kept);
        }
        self.send(Scope::All, space).await
    }

    /// Sends the documents of `scope` to `space`, which is the copy itself or its replacement.
    async fn send(&mut self, scope: Scope, space: Space) -> Result<()> {
        let mut last = None;
        loop {
            let mut page = self.page(scope, last, PAGE_DOCUMENTS).await?;
            last = page.last.take();
            if last.is_none() {
                return Ok(());
            }
            self.send_page(page, space).await?;
        }
    }

    async fn page(&mut self, scope: Scope, after: Option<String>, limit: usize) -> Result<Page> {
        self.claimant.reporter.step()?;
        let output = Arc::clone(&self.output);
        self.file
            .with_entries(move |entries| output.page(entries, scope, after.as_deref(), limit))
            .await
    }

    /// Writes a page, and records which of its documents are postponed now. Returns their number.
    async fn send_page(&mut self, page: Page, space: Space) -> Result<usize> {
        let postponed = self.write(&page, space).await?;
        let count = postponed.len();
        let area = Area::Postponed(self.output.join.root());
        self.file
            .with_entries(move |entries| {
                if !entries.is_empty(area)? {
                    for id in &page.row_ids {
                        entries.remove(area, id)?;
                    }
                }
                postponed.iter().try_for_each(|id| entries.add(area, id))
            })
            .await?;
        Ok(count)
    }

    /// Writes a page. A rejected document is deleted and reported, so that no reader gets an
    /// earlier one. A postponed one is only reported, and the file's id of its row is returned.
    async fn write(&mut self, page: &Page, space: Space) -> Result<Vec<String>> {
        let mut postponed = Vec::new();
        if page.writes.is_empty() {
            return Ok(postponed);
        }
        let copy = &self.output.copy;
        let rejections = self.target.store.write(copy, space, &page.writes).await?;
        *self.written += page.writes.len() as u64;

        let Some(record) = self.target.copies.get_mut(&copy.name) else { return Ok(postponed) };
        // This write supersedes the earlier rejections of its ids.
        if !record.rejected.is_empty() {
            page.writes.iter().for_each(|(id, _)| record.rejected.forget(id));
        }
        for Oversized { target_id, root_row } in &page.oversized {
            let reason = format!("its document is larger than {} MiB", MAX_DOCUMENT_BYTES >> 20);
            record.rejected.add(target_id, key_label(&copy.fields, root_row), &reason);
        }

        let mut outdated = Vec::new();
        let mut rejected = Vec::new();
        for Rejection { index, reason, is_postponed } in rejections {
            match page.writes.get(index) {
                Some((id, Some(document))) if !is_postponed => {
                    record.rejected.add(id, key_label(&copy.fields, document), &reason);
                    rejected.push((index, id));
                }
                _ => outdated.push((index, reason)),
            }
        }
        if !rejected.is_empty() {
            let deletes: Vec<Write> =
                rejected.iter().map(|(_, id)| ((*id).clone(), None)).collect();
            for refused in self.target.store.write(copy, space, &deletes).await? {
                outdated.extend(rejected.get(refused.index).map(|(at, _)| (*at, refused.reason)));
            }
        }

        for (index, reason) in outdated {
            let Some(((id, document), row_id)) =
                page.writes.get(index).zip(page.row_ids.get(index))
            else {
                continue;
            };
            let key = match document {
                Some(document) => key_label(&copy.fields, document),
                None => self.output.label(row_id),
            };
            record.rejected.forget(id);
            record.rejected.postpone(id, key, &reason);
            postponed.push(row_id.clone());
        }
        Ok(postponed)
    }

    /// Counts the extra documents, asks the guard, and deletes them in a second pass if it agrees.
    /// Otherwise returns the reason why they are kept.
    async fn remove_extra_if_allowed(&mut self, read: &ReplacingRead) -> Result<Option<KeptRows>> {
        if self.is_target_empty().await? {
            return Ok(None);
        }
        let output = Arc::clone(&self.output);
        self.file.with_entries(move |entries| output.index_target_ids(entries)).await?;

        let mut removal = self.visit_extra_documents(ExtraDocuments::Count).await?;
        let record = self.target.copies.get(&self.output.copy.name);
        removal.has_known_extra_rows =
            record.is_some_and(|record| record.state.kept_rows().is_some());
        let kept = review(&*self.claimant.context, read, &removal).await?;
        if kept.is_none() && removal.rows > 0 {
            self.visit_extra_documents(ExtraDocuments::Delete).await?;
        }

        self.file.with_entries(|entries| entries.clear(Area::TargetIds)).await?;
        Ok(kept)
    }

    async fn is_target_empty(&mut self) -> Result<bool> {
        let mut cursor = None;
        loop {
            self.claimant.reporter.step()?;
            let page = self.target.own_ids(&self.output.copy, cursor.as_deref()).await?;
            // An empty page proves nothing unless it is the last one.
            if !page.ids.is_empty() || page.next.is_none() {
                return Ok(page.ids.is_empty());
            }
            cursor = page.next;
        }
    }

    /// Counts the target's documents and those without a root row, and applies `action` to the
    /// latter.
    async fn visit_extra_documents(&mut self, action: ExtraDocuments) -> Result<Removal> {
        let output = Arc::clone(&self.output);
        let copy = &output.copy;
        let mut removal = Removal::default();
        let mut cursor = None;
        loop {
            self.claimant.reporter.step()?;
            let IdPage { ids, next, .. } = self.target.own_ids(copy, cursor.as_deref()).await?;
            removal.table_rows += ids.len() as u64;
            let extra = self.file.with_entries(move |entries| without_rows(entries, ids)).await?;
            removal.rows += extra.len() as u64;
            if action == ExtraDocuments::Delete {
                match output.deletes(&extra) {
                    Some(page) => _ = self.send_page(page, Space::Rows).await?,
                    None => self.target.delete(copy, Space::Rows, extra).await?,
                }
            }

            cursor = next;
            if cursor.is_none() {
                return Ok(removal);
            }
        }
    }
}
