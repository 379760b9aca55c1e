//! Keeps this worker a member of its worker group.
//!
//! All workers read the same state topics, and the group's leader assigns the connectors and tasks.
//! To move a task, its current worker stops it, and the next rebalance assigns it to the new
//! worker. ADR 9 explains the design.

mod bundles;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::join_all;
use highwater_kafka_client::{
    Assigned, GroupEvent, GroupMember, GroupProtocol, KafkaError, Member, MemberSettings,
};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::state::{
    ConfigLog, ConnectorRegistry, GroupWork, Round, Runners, Supervisor, WorkerState,
};
use crate::config::Sharing;
use crate::distributed::{
    Assignments, Claim, KIND, LocalAssignment, Membership, PROTOCOL, Peer, PendingMoves, Share,
    Work, assignment, protocol,
};
use crate::task::Shared;

/// Interval at which a busy worker signals to its Kafka group client (`Member`) that the worker is
/// still alive.
const LIVENESS_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before rejoining after group membership failed.
const REJOIN_PAUSE: Duration = Duration::from_secs(5);

/// Delay before retrying a failed read of the configuration topic.
const READ_PAUSE: Duration = Duration::from_secs(1);

/// Maximum time that a rebalance waits for the leader to apply the configuration changes that it
/// has read.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Timeout of a request to join the worker group. If no broker answers in this time, the worker
/// reports the failure and tries again.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The background task that maintains group membership, and its stop signal.
struct Joined {
    stop: oneshot::Sender<()>,
    membership_task: JoinHandle<Option<Member>>,
}

/// The channel that reports the error if the first attempt to join the worker group fails.
type FirstJoinError = oneshot::Sender<KafkaError>;

/// Joins the worker group, and applies the assignments that this worker receives.
pub(crate) struct GroupMembership {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    runners: Arc<Runners>,
    work: Arc<GroupWork>,
    supervisor: Arc<Supervisor>,
    config_log: Arc<ConfigLog>,
    joined: tokio::sync::Mutex<Option<Joined>>,
}

impl GroupMembership {
    pub(crate) fn new(state: &WorkerState) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            runners: Arc::clone(&state.runners),
            work: Arc::clone(&state.work),
            supervisor: Arc::clone(&state.supervisor),
            config_log: Arc::clone(&state.config_log),
            joined: Default::default(),
        }
    }

    /// Joins the group. Returns when this worker has an assignment or the start timeout expires.
    /// After a timeout, joining continues in the background.
    ///
    /// `owner` is kept until this worker leaves the group, because assigned work must keep running even
    /// if the caller drops every handle.
    ///
    /// # Errors
    /// The group rejects this worker.
    pub(crate) async fn join(
        self: &Arc<Self>,
        sharing: Sharing,
        owner: impl Send + 'static,
    ) -> Result<(), KafkaError> {
        let (failed, failure) = oneshot::channel();
        let (stop, stop_requested) = oneshot::channel();
        let membership = maintain_membership(Arc::clone(self), sharing, failed, stop_requested);
        let membership_task = tokio::spawn(async move {
            let _owner = owner;
            membership.await
        });
        *self.joined.lock().await = Some(Joined { stop, membership_task });
        let mut assignment = self.shared.assignment.subscribe();
        let joined = assignment.wait_for(|assignment| matches!(assignment, LocalAssignment::In(_)));
        let outcome = async {
            tokio::select! {
                Ok(error) = failure => Err(error),
                _ = joined => Ok(()),
            }
        };
        match timeout(self.shared.worker.start_timeout, outcome).await {
            Ok(joined) => joined,
            Err(_) => {
                tracing::warn!(
                    group = self.shared.worker.group_id,
                    "no assignment received from the group yet"
                );
                Ok(())
            }
        }
    }

    /// Stops taking part in rebalances. The returned member still sends heartbeats.
    pub(crate) async fn stop_rebalancing(&self) -> Option<Member> {
        let Joined { stop, membership_task } = self.joined.lock().await.take()?;
        // The task may already have exited.
        let _ = stop.send(());
        membership_task.await.ok().flatten()
    }

    fn peer(&self, sharing: &Sharing) -> Peer {
        Peer { id: self.shared.worker.worker_id.clone(), url: sharing.url.clone() }
    }

    /// Applies a new assignment of connectors and tasks. Returns true if any was revoked. The
    /// worker must then rejoin the group, so that the revoked work can be reassigned.
    async fn apply_assignment(&self, assigned: Assigned) -> bool {
        let Assigned { identity, leads, assignment, lease } = assigned;
        let (leader, workers, assigned_work) = match protocol::decode::<Share>(&assignment) {
            Ok(Share { leader, workers, has: assigned_work }) => {
                (Some(leader), workers, assigned_work)
            }
            Err(error) => {
                // The previous work may have been assigned to other workers.
                tracing::error!(%error, "the leader's assignment cannot be decoded; this worker runs nothing");
                (None, Vec::new(), BTreeSet::new())
            }
        };
        let previous_work = self.shared.assignment().works();
        let kept: BTreeSet<Work> = previous_work.intersection(&assigned_work).cloned().collect();
        let generation = identity.generation;
        let membership = Membership { generation, leader, leads, workers, works: assigned_work };
        let is_revoked = kept != previous_work;
        if is_revoked {
            let narrowed = Membership { works: kept, ..membership.clone() };
            self.stop_revoked_work(LocalAssignment::In(narrowed)).await;
        }
        // The existing writers hold the previous lease, so a new lease needs new writers.
        if self.shared.cluster.write_under(lease.clone()) {
            self.close_journals().await;
        }

        // Catch up with the configuration topic before starting new work: other workers may already
        // use configurations that this worker has not read.
        while let Err(error) = self.config_log.catch_up().await {
            tracing::warn!(%error, "the configuration topic could not be read to the end");
            sleep(READ_PAUSE).await;
            if !lease.holds() {
                return is_revoked;
            }
        }

        self.runners.assign(LocalAssignment::In(membership));
        // Plan concurrently, so that the timeouts of hanging validations overlap.
        join_all(self.registry.names().iter().map(|name| self.registry.replan(name))).await;
        self.work.update_wanted();
        self.supervisor.update_all_runners();
        is_revoked
    }

    /// Stops the work that is not in `assignment`, and waits until it has stopped.
    async fn stop_revoked_work(&self, assignment: LocalAssignment) {
        self.runners.assign(assignment);
        let local_parts = self.runners.portions();
        local_parts.iter().for_each(|(name, ..)| self.supervisor.update_runner(name));
        for (_, mut here, portion) in local_parts {
            // A runner that exits drops its sender, which ends the wait.
            let narrowed = here.wait_for(|here| !portion.is_empty() && here.is_within(&portion));
            drop(narrowed.await);
        }
        self.runners.wait_for_unassigned().await;
    }

    /// Stops all work after the assignment was lost, because other workers may now own it.
    async fn lose_assignment(&self, reason: &str) {
        tracing::warn!(
            group = self.shared.worker.group_id,
            reason,
            "this worker lost its group assignment"
        );
        self.runners.assign(LocalAssignment::Out);
        self.work.set_round(Round::default());
        self.runners.end_all().await;
        self.close_journals().await;
    }

    /// Closes the Kafka writers for state records and active topics. They can no longer write,
    /// because their group membership lease has expired.
    async fn close_journals(&self) {
        self.shared.journal.close().await;
        self.shared.active_topics.close().await;
    }
}

/// Maintains group membership until asked to stop, or until the first join fails.
async fn maintain_membership(
    group: Arc<GroupMembership>,
    sharing: Sharing,
    failed: FirstJoinError,
    mut stop_requested: oneshot::Receiver<()>,
) -> Option<Member> {
    let mut has_joined = false;
    let mut failed = Some(failed);
    loop {
        let mut member = start_member(&group, &sharing);
        let error = tokio::select! {
            error = follow(&group, &mut member, &mut has_joined) => error,
            _ = &mut stop_requested => return Some(member),
        };
        drop(member);
        group.lose_assignment(&error.to_string()).await;
        // Report the error if startup is still waiting. Otherwise keep trying to rejoin.
        if !has_joined && failed.take().is_some_and(|failed| failed.send(error).is_ok()) {
            return None;
        }
        tokio::select! {
            () = sleep(REJOIN_PAUSE) => {}
            _ = &mut stop_requested => return None,
        }
    }
}

fn start_member(group: &Arc<GroupMembership>, sharing: &Sharing) -> Member {
    let settings = MemberSettings {
        group: group.shared.worker.group_id.clone(),
        instance_id: None,
        session_timeout: sharing.session_timeout,
        heartbeat_interval: sharing.heartbeat_interval,
        rebalance_timeout: sharing.rebalance_timeout,
        // `is_stale` itself waits for changes, so no polling interval is needed.
        refresh_interval: Duration::ZERO,
        join_timeout: JOIN_TIMEOUT,
    };
    let protocol = AssignmentProtocol {
        group: Arc::downgrade(group),
        peer: group.peer(sharing),
        wanted: BTreeSet::new(),
        moves: PendingMoves::new(),
    };
    Member::join_group(&group.shared.cluster.reader, settings, protocol)
}

/// Handles group events until the membership fails, and returns the error.
async fn follow(
    group: &Arc<GroupMembership>,
    member: &mut Member,
    has_joined: &mut bool,
) -> KafkaError {
    // True if the worker has rejoined since its last assignment. Earlier events may still be
    // queued, and a second join would claim none of the work that is being assigned.
    let mut is_rejoining = false;
    loop {
        let must_join = match next_event(member).await {
            GroupEvent::Assigned(assigned) => {
                (*has_joined, is_rejoining) = (true, false);
                with_liveness(member, group.apply_assignment(assigned)).await
            }
            GroupEvent::Revoking => true,
            GroupEvent::Lost(reason) => {
                with_liveness(member, group.lose_assignment(&reason)).await;
                true
            }
            GroupEvent::Failed(error) => return error,
        };
        if must_join && !is_rejoining {
            member.join().await;
            is_rejoining = true;
        }
    }
}

/// Waits for the next group event, and meanwhile signals that the worker is alive.
async fn next_event(member: &mut Member) -> GroupEvent {
    loop {
        member.hear();
        if let Ok(event) = timeout(LIVENESS_INTERVAL, member.event()).await {
            return event;
        }
    }
}

/// Awaits `work`, and meanwhile signals periodically to the Kafka group client `member` that the
/// worker is alive.
async fn with_liveness<T>(member: &Member, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        member.hear();
        if let Ok(done) = timeout(LIVENESS_INTERVAL, &mut work).await {
            return done;
        }
    }
}

/// The group protocol that assigns connectors and tasks.
struct AssignmentProtocol {
    group: Weak<GroupMembership>,
    peer: Peer,
    /// The connectors and tasks that had to be assigned at the last rebalance.
    wanted: BTreeSet<Work>,
    moves: PendingMoves,
}

#[async_trait]
impl GroupProtocol for AssignmentProtocol {
    fn kind(&self) -> &'static str {
        KIND
    }

    async fn protocols(&mut self) -> Result<Vec<(String, Bytes)>, KafkaError> {
        let has = self.group.upgrade().map(|group| group.shared.assignment().works());
        let claim = Claim { worker: self.peer.clone(), has: has.unwrap_or_default() };
        Ok(vec![(PROTOCOL.to_owned(), protocol::encode(&claim))])
    }

    async fn assign(
        &mut self,
        _protocol: &str,
        members: Vec<GroupMember>,
    ) -> Result<Vec<(String, Bytes)>, KafkaError> {
        let Some(group) = self.group.upgrade() else { return Ok(Vec::new()) };
        if let Err(error) = group.config_log.queue_effects().await {
            tracing::warn!(%error, "assigning work from configurations that may be out of date");
        }

        // Changes that take longer to apply are assigned in the next rebalance.
        drop(timeout(APPLY_TIMEOUT, group.config_log.apply_effects()).await);
        group.work.update_wanted();
        self.wanted = group.work.wanted();
        let claims: BTreeMap<String, Claim> =
            members.into_iter().filter_map(decode_claim).collect();
        warn_of_duplicate_urls(&claims);
        let running: Assignments =
            claims.iter().map(|(id, claim)| (id.clone(), claim.has.clone())).collect();
        let bundles = bundles::of_pipelines(&group.registry);
        let shares = assignment::assign(&self.wanted, &bundles, &running, &mut self.moves);
        group.work.set_round(Round::of(&claims, &shares));
        let workers: Vec<Peer> = claims.into_values().map(|claim| claim.worker).collect();
        let mut encoded = Vec::new();
        for (id, has) in shares {
            let share = Share { leader: self.peer.clone(), workers: workers.clone(), has };
            encoded.push((id, protocol::encode(&share)));
        }
        Ok(encoded)
    }

    async fn is_stale(&mut self, leads: bool) -> Result<bool, KafkaError> {
        let group = if leads { self.group.upgrade() } else { None };
        let wanted = group.map(|group| group.work.subscribe());
        let Some(mut wanted) = wanted else { return std::future::pending().await };
        let changed = wanted.wait_for(|wanted| *wanted != self.wanted).await.is_ok();
        // The wait fails only if the worker has shut down.
        if changed { Ok(true) } else { std::future::pending().await }
    }
}

/// Decodes a member's metadata. A member with invalid metadata is assigned no work.
fn decode_claim(member: GroupMember) -> Option<(String, Claim)> {
    match protocol::decode(&member.metadata) {
        Ok(claim) => Some((member.member_id, claim)),
        Err(error) => {
            tracing::error!(member = member.member_id, %error, "a worker's metadata cannot be decoded; that \
                 worker is assigned no work");
            None
        }
    }
}

/// Logs an error if two workers advertise the same URL, because requests for one would reach the
/// other.
fn warn_of_duplicate_urls(claims: &BTreeMap<String, Claim>) {
    let mut urls = BTreeSet::new();
    for Claim { worker, .. } in claims.values() {
        if !urls.insert(&worker.url) {
            let url = &worker.url;
            tracing::error!(url, "two workers advertise the same URL; set worker.advertised_url");
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::herder::test_support::{SINK, herder_with_sink};
    use crate::storage::TargetState;

    #[tokio::test]
    async fn losing_the_assignment_ends_the_runners_and_the_leadership() {
        let (_log, herder) = herder_with_sink(TargetState::Stopped).await;
        herder.group.lose_assignment("the session expired").await;
        assert!(herder.runners.watch(SINK).is_none());
        assert!(!herder.shared.leads());
    }
}
