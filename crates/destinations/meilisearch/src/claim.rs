//! The state document, and the check that a sink task still owns its sink.
//!
//! Each sink has one state document, in an index that all sinks share. A sink task *claims* the
//! sink by storing a random token in it. "Task" means a sink task here. An entry of Meilisearch's
//! queue is a *server task*.
//!
//! Meilisearch has no conditional write, so it cannot reject a change of an earlier task. A task
//! therefore reads its claim before and after it enqueues each change. If the claim is still its
//! own afterwards, the change is in the queue, for which any later claim waits. Otherwise the
//! change can have overwritten newer data, and the task records a *disturbance*: a new random text,
//! which causes all tables to be read again. `late_writes` covers a task that dies before it can do
//! so.

use highwater_connector::ConnectorError;
use highwater_keyed_sink::search::{ERRORS, Method, STATE_INDEX, digest, new_token};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::document::PRIMARY_KEY;
use crate::late_writes::{CheckedTimes, WriteLog};
use crate::tasks::{self, Change, Outcome, Submission};
use crate::{MeilisearchStore, Result};

/// A task's right to write.
#[derive(Clone)]
pub(crate) struct Claim {
    token: String,
    /// The commit that the state document must have. `None` if the sink has never committed.
    commit: Option<Commit>,
    /// The uid of the last server task that was enqueued under this claim, or that preceded it.
    last_server_task: u64,
    /// Tells the writes of this claim from those of anyone else.
    pub(crate) writes: WriteLog,
}

/// Identifies one write of the state, by its task's token and a rising number. A stored format.
#[derive(Clone, PartialEq, Eq, Deserialize)]
struct Commit {
    token: String,
    number: u64,
}

/// A stored format. Its members are written separately, so that a late commit cannot undo a claim.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StateDocument {
    /// The token of the latest claim.
    token: Option<String>,
    commit: Option<Commit>,
    /// The sink's own state, with its checkpoint.
    state: Option<String>,
    /// The times up to which the indexes have been checked for the writes of others.
    checked: CheckedTimes,
    disturbance: String,
}

/// Returns the error that restarts a task whose claim is no longer valid.
pub(crate) fn superseded() -> ConnectorError {
    ERRORS.interrupted("another task has taken over, or the server has lost data of the sink")
}

/// Returns the change that sets some members of a document in the state index.
pub(crate) fn merge_record(id: &str, mut members: Value) -> Change {
    members[PRIMARY_KEY] = id.into();
    let path = format!("/indexes/{STATE_INDEX}/documents?primaryKey={PRIMARY_KEY}");
    Change::new(Method::PUT, path, json!([members]))
}

impl MeilisearchStore {
    /// Returns some members of a document in the state index, or their defaults if it is missing.
    /// `members` is a comma-separated list of names.
    pub(crate) async fn read_record<T>(&self, id: &str, members: &str) -> Result<T>
    where
        T: DeserializeOwned + Default,
    {
        let path = format!("/indexes/{STATE_INDEX}/documents/{id}?fields={members}");
        Ok(self.api.get(&path).await?.parse_if_found()?.unwrap_or_default())
    }

    pub(crate) async fn read_state(&self) -> Result<Option<String>> {
        let document = self.state_document("token,commit,state").await?;
        if self.claim.is_some() {
            self.check_claim(&document).await?;
        }
        Ok(document.state)
    }

    /// Returns a text that changes whenever an earlier task may have written too late.
    pub(crate) async fn disturbance(&self) -> Result<String> {
        Ok(self.state_document("disturbance").await?.disturbance)
    }

    /// Creates the state index if it is missing. A search of it shows only the member `set`, which
    /// names a set of unconfirmed ids, and so reveals no state and no id.
    pub(crate) async fn prepare_state_index(&self) -> Result<()> {
        let settings = json!({
            "displayedAttributes": ["set"],
            "searchableAttributes": ["set"],
            "filterableAttributes": ["set"],
        });
        let path = format!("/indexes/{STATE_INDEX}/settings");
        tasks::run(&self.api, Change::new(Method::PATCH, path, settings)).await
    }

    /// Claims the sink, and waits for all changes that earlier tasks have enqueued.
    pub(crate) async fn take_over(&mut self) -> Result<()> {
        let has_predecessor = self.state_document("token").await?.token.is_some();
        self.prepare_state_index().await?;

        let token = new_token();
        let claim = json!({ "connector": self.connector, "token": token });
        tasks::run(&self.api, merge_record(&self.state_id(), claim)).await?;
        let newest = tasks::drain(&self.api).await?;

        // The commit is read only now, because the previous task may have had one in the queue.
        let StateDocument { commit, checked, .. } = self.state_document("commit,checked").await?;
        self.claim = Some(Claim {
            token,
            commit,
            last_server_task: newest.uid,
            writes: WriteLog::new(newest, has_predecessor, checked),
        });
        Ok(())
    }

    pub(crate) async fn write_state(&mut self, state: &str) -> Result<()> {
        let claim = self.claimed()?;
        let number = claim.commit.as_ref().map_or(0, |commit| commit.number + 1);
        let token = claim.token.clone();

        let members = json!({
            "state": state,
            "commit": { "token": token, "number": number },
            "checked": claim.writes.checked_times(),
        });
        self.apply(merge_record(&self.state_id(), members)).await?;
        self.claimed()?.commit = Some(Commit { token, number });
        Ok(())
    }

    /// Applies a change under the claim. It must succeed.
    pub(crate) async fn apply(&mut self, change: Change) -> Result<()> {
        self.attempt(change).await?.into_result()
    }

    /// Applies a change under the claim, and returns whether the server has accepted it.
    pub(crate) async fn attempt(&mut self, change: Change) -> Result<Outcome> {
        match self.submit(change).await? {
            Submission::Enqueued(uid) => tasks::outcome(&self.api, uid).await,
            Submission::Rejected(cause) => Ok(Outcome::Failed(cause)),
        }
    }

    /// Enqueues a change under the claim, without waiting for it.
    pub(crate) async fn submit(&mut self, change: Change) -> Result<Submission> {
        self.check_claim(&self.state_document("token,commit").await?).await?;
        let uid = match tasks::submit(&self.api, change).await? {
            Submission::Enqueued(uid) => uid,
            rejected @ Submission::Rejected(_) => return Ok(rejected),
        };

        // If another task has claimed the sink meanwhile, this change may follow its writes.
        let Some(owner) = self.state_document("token").await?.token else {
            return Err(superseded());
        };
        if owner != self.claimed()?.token {
            self.record_disturbance().await?;
            return Err(superseded());
        }

        let claim = self.claimed()?;
        // A server that was restored from a backup uses the uids again.
        if uid <= claim.last_server_task {
            return Err(superseded());
        }
        claim.last_server_task = uid;
        claim.writes.add_own(uid);
        Ok(Submission::Enqueued(uid))
    }

    pub(crate) fn claimed(&mut self) -> Result<&mut Claim> {
        self.claim.as_mut().ok_or_else(superseded)
    }

    fn state_id(&self) -> String {
        format!("sink-{}", digest(&[&self.connector]))
    }

    async fn state_document(&self, members: &str) -> Result<StateDocument> {
        self.read_record(&self.state_id(), members).await
    }

    /// Fails unless the document has this task's token, and the last commit that this task knows.
    async fn check_claim(&self, document: &StateDocument) -> Result<()> {
        let claim = self.claim.as_ref().ok_or_else(superseded)?;
        if document.token.as_ref() != Some(&claim.token) {
            return Err(superseded());
        }
        if document.commit == claim.commit {
            return Ok(());
        }

        // An earlier task's commit has arrived late, so the checkpoint no longer describes the
        // indexes.
        if document.commit.as_ref().is_some_and(|commit| commit.token != claim.token) {
            self.record_disturbance().await?;
        }
        Err(superseded())
    }

    async fn record_disturbance(&self) -> Result<()> {
        let members = json!({ "disturbance": new_token() });
        tasks::run(&self.api, merge_record(&self.state_id(), members)).await
    }
}
