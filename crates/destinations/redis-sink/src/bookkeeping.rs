//! The sink's own keys, and the transactions that fence an earlier task.
//!
//! | Key | Contents |
//! |---|---|
//! | `__highwater:sink:CONNECTOR` | a hash with the sink's state, its fence and its count of eviction periods |
//! | `__highwater:sink:CONNECTOR/unconfirmed:TABLE` | a set of the ids that a running snapshot has yet to deliver |
//! | `__highwater:owners` | a hash with the connectors that may write the keys of each prefix |
//!
//! The *fence* is a random number. A task *claims* the store by writing a new one, and each of its
//! transactions replaces it again. The task writes only while the fence is the one that it wrote last. That
//! fails after another task's claim, and after the server has lost any of the task's transactions.

use std::collections::BTreeMap;

use highwater_connector::ConnectorError;
use redis::{Cmd, Pipeline};

use crate::connection::Connection;
use crate::error::{CODES, Result};
use crate::ownership::Owners;

/// The start of all keys that are not rows.
pub(crate) const NAMESPACE: &str = "__highwater:";

/// The hash that has the [`Owners`] of each prefix, for all connectors.
const OWNERS: &str = "__highwater:owners";

/// The most tries to change [`OWNERS`] while other sinks change it too.
const MAX_OWNER_ATTEMPTS: usize = 100;

// The fields of a connector's hash.
const STATE: &str = "state";
const FENCE: &str = "fence";
const EVICTION_PERIODS: &str = "eviction_periods";

#[derive(Clone, Copy, PartialEq, Eq)]
enum TransactionOutcome {
    Committed,
    /// A watched key has changed, so no command has run.
    Aborted,
}

/// The keys of one connector.
#[derive(Clone)]
pub(crate) struct Bookkeeping {
    hash: String,
    /// The fence that this task wrote last. `None` before its claim.
    fence: Option<u128>,
}

impl Bookkeeping {
    pub(crate) fn new(connector: &str) -> Self {
        Self { hash: format!("{NAMESPACE}sink:{connector}"), fence: None }
    }

    /// Returns the key of the set that has a table's unconfirmed ids.
    pub(crate) fn unconfirmed_key(&self, table: &str) -> String {
        format!("{}/unconfirmed:{table}", self.hash)
    }

    pub(crate) async fn state(&self, connection: &mut Connection) -> Result<Option<String>> {
        connection.query(&self.get(STATE)).await
    }

    /// Returns the command that replaces the state.
    pub(crate) fn set_state(&self, state: &str) -> Cmd {
        self.set(STATE, state)
    }

    /// Returns a number that has risen whenever the server may have evicted rows.
    pub(crate) async fn eviction_periods(&self, connection: &mut Connection) -> Result<u64> {
        let count: Option<u64> = connection.query(&self.get(EVICTION_PERIODS)).await?;
        Ok(count.unwrap_or_default())
    }

    /// Records that the server may have evicted rows.
    pub(crate) async fn count_eviction_period(&self, connection: &mut Connection) -> Result<()> {
        let count = self.eviction_periods(connection).await? + 1;
        connection.query(&self.set(EVICTION_PERIODS, &count.to_string())).await
    }

    /// Makes all later transactions of earlier tasks fail.
    pub(crate) async fn claim(&mut self, connection: &mut Connection) -> Result<()> {
        let fence = rand::random();
        connection.query::<()>(&self.set_fence(fence)).await?;
        self.fence = Some(fence);
        Ok(())
    }

    /// Runs all of these commands, or none if the fence has changed.
    pub(crate) async fn transact(
        &mut self,
        connection: &mut Connection,
        commands: Pipeline,
    ) -> Result<()> {
        // MULTI must have succeeded before the commands are sent, or they would take effect one by one.
        let mut begin = redis::pipe();
        begin.cmd("WATCH").arg(&self.hash).add_command(self.get(FENCE)).cmd("MULTI");
        let ((), stored_fence, ()): ((), Option<String>, ()) = connection.query_all(&begin).await?;
        if self.fence.is_none() || !self.is_own_fence(stored_fence.as_deref()) {
            return Err(fenced());
        }

        // WATCH aborts the transaction if the hash has changed since it was read.
        match self.end_transaction(connection, commands).await? {
            TransactionOutcome::Committed => Ok(()),
            TransactionOutcome::Aborted => Err(fenced()),
        }
    }

    /// Applies `edit` to the present owners of a prefix, and returns its result. `edit` runs again if
    /// another sink has changed any owners meanwhile.
    ///
    /// A plan calls this without a claim, so the fence is checked only after one.
    pub(crate) async fn change_owners<T: Send>(
        &mut self,
        connection: &mut Connection,
        prefix: &str,
        edit: impl Fn(&mut Owners) -> T + Send,
    ) -> Result<T> {
        for _ in 0..MAX_OWNER_ATTEMPTS {
            let mut begin = redis::pipe();
            begin.cmd("WATCH").arg(&self.hash).arg(OWNERS).add_command(self.get(FENCE));
            begin.add_command(get_owners(prefix)).cmd("MULTI");
            let ((), stored_fence, json, ()): ((), Option<String>, Option<String>, ()) =
                connection.query_all(&begin).await?;
            if self.fence.is_some() && !self.is_own_fence(stored_fence.as_deref()) {
                return Err(fenced());
            }

            let before = Owners::parse(json.as_deref());
            let mut owners = before.clone();
            let result = edit(&mut owners);
            let mut commands = redis::pipe();
            commands.add_command(set_owners(prefix, &owners));

            // A sink that loses a reservation gets a new fence, so that its task cannot write those keys again.
            for connector in before.connectors_displaced_in(&owners) {
                let displaced = Self::new(&connector);
                if displaced.hash != self.hash {
                    commands.add_command(displaced.set_fence(rand::random()));
                }
            }
            if self.end_transaction(connection, commands).await? == TransactionOutcome::Committed {
                return Ok(result);
            }
        }
        Err(CODES.interrupted(format!("other programs keep changing {OWNERS}")))
    }

    fn is_own_fence(&self, stored_fence: Option<&str>) -> bool {
        stored_fence == self.fence.map(|fence| fence.to_string()).as_deref()
    }

    /// Ends an open transaction with these commands. After a claim, it also replaces the fence.
    async fn end_transaction(
        &mut self,
        connection: &mut Connection,
        mut commands: Pipeline,
    ) -> Result<TransactionOutcome> {
        let fence: Option<u128> = self.fence.is_some().then(rand::random);
        if let Some(fence) = fence {
            commands.add_command(self.set_fence(fence));
        }

        let replies: Vec<Option<()>> = connection.query_all(commands.cmd("EXEC")).await?;
        // The last reply is that of EXEC, which is nil for an aborted transaction.
        if replies.last() != Some(&Some(())) {
            return Ok(TransactionOutcome::Aborted);
        }
        self.fence = fence;
        Ok(TransactionOutcome::Committed)
    }

    /// Checks that the user may run the commands on these keys, without changing any.
    pub(crate) async fn check_permissions(&self, connection: &mut Connection) -> Result<()> {
        let mut reads = redis::pipe();
        reads.cmd("WATCH").arg(&self.hash).add_command(self.get(STATE));
        reads.cmd("HGETALL").arg(OWNERS);
        // Two empty transactions try both ways to end one. EXEC also ends the WATCH.
        reads.cmd("MULTI").cmd("EXEC");
        reads.cmd("MULTI").cmd("DISCARD");
        reads.cmd("SCAN").arg(0).arg("COUNT").arg(1);
        connection.query_all::<()>(&reads).await?;

        // `rehearse` queues these writes in a transaction, which checks the permissions, and discards them.
        let set = self.unconfirmed_key("");
        let mut writes = redis::pipe();
        writes.add_command(self.set_state("")).add_command(set_owners("", &Owners::default()));
        for command in ["SADD", "SREM", "SSCAN"] {
            writes.cmd(command).arg(&set).arg(0);
        }
        connection.rehearse(writes).await
    }

    fn get(&self, field: &str) -> Cmd {
        redis::cmd("HGET").arg(&self.hash).arg(field).take()
    }

    fn set(&self, field: &str, value: &str) -> Cmd {
        redis::cmd("HSET").arg(&self.hash).arg(field).arg(value).take()
    }

    fn set_fence(&self, fence: u128) -> Cmd {
        self.set(FENCE, &fence.to_string())
    }
}

/// Returns the owners of the keys that start with `prefix`.
pub(crate) async fn owners(connection: &mut Connection, prefix: &str) -> Result<Owners> {
    let json: Option<String> = connection.query(&get_owners(prefix)).await?;
    Ok(Owners::parse(json.as_deref()))
}

/// Returns the owners of every prefix.
pub(crate) async fn all_owners(connection: &mut Connection) -> Result<Vec<(String, Owners)>> {
    let all: BTreeMap<String, String> = connection.query(redis::cmd("HGETALL").arg(OWNERS)).await?;
    Ok(all.into_iter().map(|(prefix, json)| (prefix, Owners::parse(Some(&json)))).collect())
}

fn get_owners(prefix: &str) -> Cmd {
    redis::cmd("HGET").arg(OWNERS).arg(prefix).take()
}

fn set_owners(prefix: &str, owners: &Owners) -> Cmd {
    redis::cmd("HSET").arg(OWNERS).arg(prefix).arg(owners.to_json()).take()
}

fn fenced() -> ConnectorError {
    CODES.interrupted("another task has taken over the copy, or Redis has lost recent writes")
}
