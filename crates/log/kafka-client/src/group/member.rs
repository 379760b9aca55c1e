//! Membership in a Kafka group: joining, heartbeats and leaving, for any group protocol.
//!
//! The member runs in its own task, so heartbeats continue while the code that uses it is busy.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_net::Backoff;
use highwater_protocol::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
    JoinGroupResponseMember, LeaveGroupRequest, MemberIdentity, SyncGroupRequest,
    SyncGroupRequestAssignment,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::membership::{Identity, Next};
use crate::KafkaError;
use crate::network::cluster::Failure;
use crate::network::coordinator::{Coordinator, KeyType, has_coordinator_moved};
use crate::{Lease, Reader};

/// Time allowed for the coordinator's response in addition to the rebalance timeout.
const GRACE: Duration = Duration::from_secs(5);

/// Timeout of LeaveGroup. If the request fails, the member is removed after its session timeout.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Capacity of the channel that delivers group events to the application. It can be small, because
/// the member task waits for a reaction to each event.
const EVENTS: usize = 4;

/// Interval between checks whether a missing subscribed topic has been created. Kafka's Java
/// consumer also polls for such topics.
const MISSING_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before joining again after the coordinator responded without an assignment.
const JOIN_PAUSE: Duration = Duration::from_millis(100);

/// Identity and timeouts of a group member.
#[derive(Clone, Debug)]
pub struct MemberSettings {
    /// Group id.
    pub group: String,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<String>,
    /// Time without a heartbeat after which the coordinator removes the member.
    pub session_timeout: Duration,
    /// Interval between heartbeats.
    pub heartbeat_interval: Duration,
    /// Maximum time that a rebalance waits for this member to rejoin. It is also the maximum time
    /// allowed between calls of [`Member::hear`].
    pub rebalance_timeout: Duration,
    /// Interval between checks whether the assignment is out of date, for example because
    /// partitions were added.
    pub refresh_interval: Duration,
    /// Maximum time to retry joining while the coordinator does not respond.
    pub join_timeout: Duration,
}

/// A member as described to the group leader in the JoinGroup response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMember {
    /// Member id in this generation.
    pub member_id: String,
    /// Instance id, if the member is static.
    pub instance_id: Option<String>,
    /// The member's protocol metadata, such as its subscription.
    pub metadata: Bytes,
}

/// A group protocol: the metadata that members send, and the leader's assignment strategy.
#[async_trait]
pub trait GroupProtocol: Send + Sync + 'static {
    /// Returns the protocol type, such as `consumer`.
    fn kind(&self) -> &'static str;

    /// Returns the supported protocols in order of preference, each with this member's metadata for
    /// the leader.
    async fn protocols(&mut self) -> Result<Vec<(String, Bytes)>, KafkaError>;

    /// Computes each member's assignment. Called only on the leader.
    async fn assign(
        &mut self,
        protocol: &str,
        members: Vec<GroupMember>,
    ) -> Result<Vec<(String, Bytes)>, KafkaError>;

    /// Returns true if the member is waiting for something that does not exist yet, such as a
    /// subscribed topic. [`Self::is_stale`] is then called more often.
    fn waits(&self) -> bool {
        false
    }

    /// Returns true if the group must rebalance. `leads` is true if this member computed the
    /// current assignment.
    async fn is_stale(&mut self, leads: bool) -> Result<bool, KafkaError>;
}

/// A member's assignment in one generation.
#[derive(Clone, Debug)]
pub struct Assigned {
    /// The member's id and generation.
    pub identity: Identity,
    /// Whether this member is the group leader.
    pub leads: bool,
    /// The encoded assignment from the leader.
    pub assignment: Bytes,
    /// Limits how long the member may use this assignment without a response from the coordinator.
    ///
    /// Rebalances keep the same lease. A new one is created only after an assignment was lost.
    pub lease: Lease,
}

/// A change in the group membership. After any event except `Assigned`, the member does not rejoin
/// until [`Member::join`] is called.
#[derive(Debug)]
pub enum GroupEvent {
    /// The member received its assignment.
    Assigned(Assigned),
    /// A rebalance has started. The member keeps its assignment until it rejoins.
    Revoking,
    /// The assignment was lost for the given reason and may already have another owner.
    Lost(String),
    /// The member is permanently out of the group.
    Failed(KafkaError),
}

enum MemberCommand {
    Join,
    Leave(oneshot::Sender<()>),
}

/// Handle to a group member's task. Dropping it stops the member without LeaveGroup, so the group
/// waits for the session timeout.
#[derive(Debug)]
pub struct Member {
    events: mpsc::Receiver<GroupEvent>,
    commands: mpsc::Sender<MemberCommand>,
    last_progress: Arc<Mutex<Instant>>,
    member_task: AbortHandle,
}

impl Drop for Member {
    fn drop(&mut self) {
        self.member_task.abort();
    }
}

impl Member {
    /// Joins a group on the cluster of `reader`. Spawns a task, so it must be called within a Tokio
    /// runtime.
    pub fn join_group(
        reader: &Reader,
        settings: MemberSettings,
        protocol: impl GroupProtocol,
    ) -> Self {
        let cluster = Arc::clone(reader.shared_cluster());
        let coordinator = Coordinator::new(cluster, KeyType::Group, &settings.group);
        Self::start(Arc::new(coordinator), settings, protocol)
    }

    /// Spawns the task that joins the group through `coordinator`.
    pub(crate) fn start(
        coordinator: Arc<Coordinator>,
        settings: MemberSettings,
        protocol: impl GroupProtocol,
    ) -> Self {
        let (event_sender, events) = mpsc::channel(EVENTS);
        let (commands, command_receiver) = mpsc::channel(EVENTS);
        let last_progress = Arc::new(Mutex::new(Instant::now()));
        let lease = Lease::from(Instant::now(), lease_span(&settings));
        let heartbeats = Arc::new(coordinator.with_own_connection());
        let member_task = MemberTask {
            identity: Identity::new(settings.instance_id.clone()),
            coordinator,
            settings,
            protocol,
            leads: false,
            heartbeats,
            lease,
            application_progress: Arc::clone(&last_progress),
            events: event_sender,
        };
        let member_task = tokio::spawn(member_task.run(command_receiver)).abort_handle();
        Self { events, commands, last_progress, member_task }
    }

    /// Waits for the next event. No event follows `Failed`.
    pub async fn event(&mut self) -> GroupEvent {
        match self.events.recv().await {
            Some(event) => event,
            None => std::future::pending().await,
        }
    }

    /// Returns a pending event without waiting.
    pub(crate) fn try_event(&mut self) -> Option<GroupEvent> {
        self.events.try_recv().ok()
    }

    /// Tells the member task that the application is still making progress. Without this call for
    /// `rebalance_timeout`, the member gives up its assignment.
    pub fn hear(&self) {
        *self.last_progress.lock() = Instant::now();
    }

    /// Releases the whole assignment and rejoins the group.
    pub async fn join(&self) {
        // A member that has stopped reports this with an event.
        let _ = self.commands.send(MemberCommand::Join).await;
    }

    /// Leaves the group. A static member sends no LeaveGroup, so it keeps its assignment if it
    /// returns within its session timeout.
    pub async fn leave(self) {
        let (left, has_left) = oneshot::channel();
        if self.commands.send(MemberCommand::Leave(left)).await.is_ok() {
            let _ = has_left.await;
        }
    }
}

struct MemberTask<P> {
    coordinator: Arc<Coordinator>,
    settings: MemberSettings,
    protocol: P,
    identity: Identity,
    /// Whether this member is the leader of the current generation.
    leads: bool,
    /// A second coordinator connection for heartbeats. The broker processes no other request on a
    /// connection with a pending JoinGroup.
    heartbeats: Arc<Coordinator>,
    lease: Lease,
    /// The time at which the application last called [`Member::hear`] to show that it is making
    /// progress.
    application_progress: Arc<Mutex<Instant>>,
    events: mpsc::Sender<GroupEvent>,
}

impl<P: GroupProtocol> MemberTask<P> {
    async fn run(mut self, mut commands: mpsc::Receiver<MemberCommand>) {
        loop {
            let joined = tokio::select! {
                joined = self.join() => joined,
                command = next_leave(&mut commands) => {
                    // The broker processes no other request on a connection with a pending
                    // JoinGroup.
                    self.coordinator.forget().await;
                    return self.leave(command).await;
                }
            };
            match joined {
                Ok(assigned) => self.send_event(GroupEvent::Assigned(assigned)),
                Err(error) => return self.fail(error, &mut commands).await,
            }

            if let Some(command) = self.hold(&mut commands).await {
                return self.leave(command).await;
            }
        }
    }

    /// Joins the group, retrying until it succeeds, fails permanently or exceeds `join_timeout`.
    async fn join(&mut self) -> Result<Assigned, KafkaError> {
        let mut backoff = Backoff::default();
        let mut last_response_at = Instant::now();
        loop {
            let pause = match self.try_join().await {
                Ok(Some(assigned)) => return Ok(assigned),
                Ok(None) => {
                    last_response_at = Instant::now();
                    JOIN_PAUSE
                }
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::Transient(error)) => {
                    if last_response_at.elapsed() >= self.settings.join_timeout {
                        return Err(error);
                    }
                    tracing::debug!(group = self.settings.group, %error, "retrying to join the group");
                    backoff.next_delay()
                }
            };
            sleep(pause).await;
        }
    }

    /// Makes one attempt to join. Returns `None` if it must be repeated.
    async fn try_join(&mut self) -> Result<Option<Assigned>, Failure> {
        let protocols = self.protocol.protocols().await.map_err(Failure::Final)?;
        let was_known = !self.identity.member_id.is_empty();
        let mut answer = self.with_heartbeats(self.ask_to_join(&protocols)).await?;
        let mut next = self.identity.joined(&answer);
        if was_known && self.identity.member_id.is_empty() {
            // The coordinator removed this member, so its assignment may have other owners.
            self.lease.end();
        }
        if next == Next::Rejoin && !self.identity.member_id.is_empty() {
            // The coordinator has just supplied the member id (`MEMBER_ID_REQUIRED`).
            answer = self.with_heartbeats(self.ask_to_join(&protocols)).await?;
            next = self.identity.joined(&answer);
        }

        match next {
            Next::Go => self.sync(answer).await,
            Next::Rejoin | Next::Lost => Ok(None),
            Next::Again | Next::Stop => {
                self.check_code(answer.error_code, "join").await?;
                Ok(None)
            }
        }
    }

    async fn ask_to_join(
        &self,
        protocols: &[(String, Bytes)],
    ) -> Result<JoinGroupResponse, Failure> {
        let protocol = |(name, metadata): &(String, Bytes)| JoinGroupRequestProtocol {
            name: name.clone(),
            metadata: metadata.clone(),
        };
        let request = JoinGroupRequest {
            group_id: self.settings.group.clone(),
            session_timeout_ms: millis(self.settings.session_timeout),
            rebalance_timeout_ms: millis(self.settings.rebalance_timeout),
            member_id: self.identity.member_id.clone(),
            group_instance_id: self.identity.instance_id.clone(),
            protocol_type: self.protocol.kind().to_owned(),
            protocols: protocols.iter().map(protocol).collect(),
            reason: None,
        };
        self.coordinator.ask_within(&request, self.settings.rebalance_timeout + GRACE).await
    }

    async fn sync(&mut self, joined: JoinGroupResponse) -> Result<Option<Assigned>, Failure> {
        let protocol_name = joined.protocol_name.unwrap_or_default();
        self.leads = joined.leader == self.identity.member_id;
        let assignments = if self.leads && !joined.skip_assignment {
            let members = joined.members.into_iter().map(group_member).collect();
            self.assign(&protocol_name, members).await.map_err(Failure::Final)?
        } else {
            Vec::new()
        };
        let share = |(member_id, assignment)| SyncGroupRequestAssignment { member_id, assignment };
        let request = SyncGroupRequest {
            group_id: self.settings.group.clone(),
            generation_id: self.identity.generation,
            member_id: self.identity.member_id.clone(),
            group_instance_id: self.identity.instance_id.clone(),
            protocol_type: Some(self.protocol.kind().to_owned()),
            protocol_name: Some(protocol_name),
            assignments: assignments.into_iter().map(share).collect(),
        };
        let time_limit = self.settings.rebalance_timeout + GRACE;
        let sent_at = Instant::now();
        let answer =
            self.with_heartbeats(self.coordinator.ask_within(&request, time_limit)).await?;
        match self.identity.synced(answer.error_code) {
            Next::Go => {
                // An expired lease cannot be renewed, so the new assignment gets a new one.
                if !self.lease.renew(sent_at) {
                    self.lease = Lease::from(sent_at, lease_span(&self.settings));
                }
                let identity = self.identity.clone();
                let leads = self.leads;
                let lease = self.lease.clone();
                Ok(Some(Assigned { identity, leads, assignment: answer.assignment, lease }))
            }
            Next::Stop => {
                // The code is an error, so the check fails.
                self.check_code(answer.error_code, "get an assignment from").await.map(|()| None)
            }
            _ => {
                self.forget_moved_coordinator(answer.error_code).await;
                Ok(None)
            }
        }
    }

    /// Awaits the request `request` and sends heartbeats meanwhile, so that the current assignment
    /// stays valid. The request may block until the other members have joined.
    async fn with_heartbeats<T>(&self, request: impl Future<Output = T>) -> T {
        tokio::select! {
            answer = request => answer,
            never = keep_lease(&self.heartbeats, &self.settings, &self.identity, &self.lease) => match never {},
        }
    }

    /// Computes the assignments as the leader, sending heartbeats meanwhile.
    async fn assign(
        &mut self,
        protocol: &str,
        members: Vec<GroupMember>,
    ) -> Result<Vec<(String, Bytes)>, KafkaError> {
        let heartbeats = keep_lease(&self.heartbeats, &self.settings, &self.identity, &self.lease);
        tokio::select! {
            shares = self.protocol.assign(protocol, members) => shares,
            never = heartbeats => match never {},
        }
    }

    /// Sends heartbeats and watches for a rebalance while the member has an assignment.
    ///
    /// Returns `None` if the member must rejoin the group, and `Some` if it must stop. The inner
    /// value is the command to leave, or `None` if the `Member` handle was dropped.
    async fn hold(
        &mut self,
        commands: &mut mpsc::Receiver<MemberCommand>,
    ) -> Option<Option<MemberCommand>> {
        let Self { coordinator, settings, protocol, identity, lease, application_progress, .. } =
            self;
        let leads = self.leads;
        let max_poll_interval = settings.rebalance_timeout;
        let event = tokio::select! {
            event = heartbeat_until_event(coordinator, settings, identity, lease, AssignmentUse::On) => event,
            () = wait_until_stale(protocol, settings, leads) => GroupEvent::Revoking,
            silence = wait_for_stalled_application(application_progress, max_poll_interval) => {
                // The owner is stalled, so release the assignment to other members.
                lease.end();
                self.send_event(GroupEvent::Lost(silence));
                self.send_leave_group().await;
                return stop_unless_join(commands.recv().await);
            }
            command = commands.recv() => return stop_unless_join(command),
        };
        let revoking = matches!(event, GroupEvent::Revoking);
        self.send_event(event);
        if revoking {
            self.await_release(commands).await
        } else {
            stop_unless_join(commands.recv().await)
        }
    }

    /// Keeps sending heartbeats at the start of a rebalance, while the application finishes its
    /// work on the revoked assignment.
    async fn await_release(
        &mut self,
        commands: &mut mpsc::Receiver<MemberCommand>,
    ) -> Option<Option<MemberCommand>> {
        let Self { coordinator, settings, identity, lease, .. } = self;
        let usage = AssignmentUse::LettingGo(Instant::now() + time_to_release(settings));
        let event = tokio::select! {
            event = heartbeat_until_event(coordinator, settings, identity, lease, usage) => event,
            command = commands.recv() => return stop_unless_join(command),
        };
        self.send_event(event);
        stop_unless_join(commands.recv().await)
    }

    async fn fail(&mut self, error: KafkaError, commands: &mut mpsc::Receiver<MemberCommand>) {
        self.send_event(GroupEvent::Failed(error));
        if let Some(MemberCommand::Leave(left)) = next_leave(commands).await {
            let _ = left.send(());
        }
    }

    async fn leave(&mut self, command: Option<MemberCommand>) {
        if let Some(MemberCommand::Leave(left)) = command {
            self.send_leave_group().await;
            let _ = left.send(());
        }
    }

    async fn send_leave_group(&mut self) {
        if self.identity.instance_id.is_some() || self.identity.member_id.is_empty() {
            return;
        }
        let member_id = std::mem::take(&mut self.identity.member_id);
        self.identity.generation = -1;
        let member = MemberIdentity { member_id: member_id.clone(), ..Default::default() };
        let group_id = self.settings.group.clone();
        let request = LeaveGroupRequest { group_id, member_id, members: vec![member] };
        if !matches!(timeout(LEAVE_TIMEOUT, self.coordinator.ask(&request)).await, Ok(Ok(_))) {
            tracing::debug!(
                group = self.settings.group,
                "left the group without a response from the coordinator"
            );
        }
    }

    /// Checks a coordinator error code, and rediscovers the coordinator if it has moved.
    async fn check_code(
        &self,
        code: highwater_protocol::ErrorCode,
        what: &str,
    ) -> Result<(), Failure> {
        self.coordinator.check(code, || format!("{what} group {}", self.settings.group)).await
    }

    async fn forget_moved_coordinator(&self, code: highwater_protocol::ErrorCode) {
        if has_coordinator_moved(code) {
            self.coordinator.forget().await;
        }
    }

    fn send_event(&self, event: GroupEvent) {
        // The channel has room, so this fails only if the owner is gone.
        let _ = self.events.try_send(event);
    }
}

/// Converts the application's command to the member's next step. Returns `None` for a command to
/// rejoin the group, and `Some` if the member must stop.
fn stop_unless_join(command: Option<MemberCommand>) -> Option<Option<MemberCommand>> {
    match command {
        Some(MemberCommand::Join) => None,
        other => Some(other),
    }
}

/// Waits until the application tells the member to leave the group. Returns `None` if the `Member`
/// handle was dropped.
async fn next_leave(commands: &mut mpsc::Receiver<MemberCommand>) -> Option<MemberCommand> {
    loop {
        match commands.recv().await {
            Some(MemberCommand::Join) => {}
            other => return other,
        }
    }
}

/// Whether the assignment is in use or is being released.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AssignmentUse {
    On,
    /// The assignment is being released for a rebalance, and the member must rejoin by this
    /// deadline. After the rebalance timeout, the coordinator removes it even if it sends
    /// heartbeats.
    LettingGo(Instant),
}

impl AssignmentUse {
    /// Returns the time from which a renewed lease of length `span` counts.
    ///
    /// This is normally `sent_at`, the time at which the heartbeat was sent. During a rebalance it
    /// may be earlier, so that the lease ends by the deadline for rejoining.
    fn lease_start(self, sent_at: Instant, span: Duration) -> Instant {
        match self {
            Self::On => sent_at,
            Self::LettingGo(until) => {
                until.checked_sub(span).map_or(sent_at, |latest_start| latest_start.min(sent_at))
            }
        }
    }
}

/// Returns the time that a member has to release its assignment in a rebalance.
///
/// It is less than the rebalance timeout, because the member may learn of the rebalance up to one
/// session timeout late.
fn time_to_release(settings: &MemberSettings) -> Duration {
    let rebalance = settings.rebalance_timeout;
    rebalance.saturating_sub(settings.session_timeout).max(rebalance / 2)
}

/// Returns how long a member may use its assignment after a successful heartbeat. This is shorter
/// than the session timeout, so the member stops before its work is reassigned.
fn lease_span(settings: &MemberSettings) -> Duration {
    settings.session_timeout * 2 / 3
}

/// Sends heartbeats until the future is dropped. The responses are used only to extend the member's
/// lease on its assignment; errors are ignored.
async fn keep_lease(
    coordinator: &Coordinator,
    settings: &MemberSettings,
    identity: &Identity,
    lease: &Lease,
) -> ! {
    loop {
        sleep(settings.heartbeat_interval).await;
        if identity.member_id.is_empty() {
            continue;
        }
        let sent_at = Instant::now();
        let mut identity = identity.clone();
        let beat = send_heartbeat(coordinator, settings, &mut identity).await;
        if matches!(beat, Ok(Next::Go | Next::Rejoin)) {
            lease.renew(sent_at);
        }
    }
}

/// Sends heartbeats until a response requires action or the member's lease on its assignment
/// expires. Returns the resulting group event.
async fn heartbeat_until_event(
    coordinator: &Coordinator,
    settings: &MemberSettings,
    identity: &mut Identity,
    lease: &Lease,
    usage: AssignmentUse,
) -> GroupEvent {
    loop {
        sleep(settings.heartbeat_interval).await;
        let lease_start = usage.lease_start(Instant::now(), lease_span(settings));
        // The outer result is the expiry of the lease, and the inner one is the heartbeat's.
        let failure = match timeout(lease.left(), send_heartbeat(coordinator, settings, identity))
            .await
        {
            Ok(Ok(Next::Lost)) => {
                lease.end();
                return GroupEvent::Lost("the group no longer recognizes this member".to_owned());
            }
            Ok(Ok(next)) if lease.renew(lease_start) => {
                if next == Next::Rejoin && usage == AssignmentUse::On {
                    return GroupEvent::Revoking;
                }
                continue;
            }
            Ok(Ok(_)) => "the response arrived too late".to_owned(),
            Ok(Err(Failure::Final(error))) => return GroupEvent::Failed(error),
            Ok(Err(Failure::Transient(error))) => error.to_string(),
            Err(_) => "no response".to_owned(),
        };
        if !lease.holds() {
            return GroupEvent::Lost(match usage {
                AssignmentUse::LettingGo(until) if Instant::now() >= until => {
                    "the member did not release its assignment in time".to_owned()
                }
                _ => {
                    let span = lease_span(settings).as_millis();
                    format!("the group coordinator did not respond for {span} ms: {failure}")
                }
            });
        }
    }
}

async fn send_heartbeat(
    coordinator: &Coordinator,
    settings: &MemberSettings,
    identity: &mut Identity,
) -> Result<Next, Failure> {
    let request = HeartbeatRequest {
        group_id: settings.group.clone(),
        generation_id: identity.generation,
        member_id: identity.member_id.clone(),
        group_instance_id: identity.instance_id.clone(),
    };
    // A short timeout leaves time for a second attempt if the connection hangs.
    let time_limit = settings.session_timeout / 3;
    let code = coordinator.ask_within(&request, time_limit).await?.error_code;
    match identity.held(code) {
        next @ (Next::Go | Next::Rejoin | Next::Lost) => Ok(next),
        Next::Again | Next::Stop => {
            let what = || format!("send a heartbeat to group {}", settings.group);
            coordinator.check(code, what).await.map(|()| Next::Go)
        }
    }
}

/// Completes when the assignment is stale and the group must rebalance.
async fn wait_until_stale(
    protocol: &mut impl GroupProtocol,
    settings: &MemberSettings,
    leads: bool,
) {
    loop {
        let wait = if protocol.waits() { MISSING_INTERVAL } else { settings.refresh_interval };
        sleep(wait.min(settings.refresh_interval)).await;
        match protocol.is_stale(leads).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(group = settings.group, %error, "could not check whether the group's assignment is out of date")
            }
        }
    }
}

/// Completes when the application has not called [`Member::hear`] for the duration `max_poll_interval`.
async fn wait_for_stalled_application(
    application_progress: &Mutex<Instant>,
    max_poll_interval: Duration,
) -> String {
    loop {
        let due = *application_progress.lock() + max_poll_interval;
        if due <= Instant::now() {
            let max_poll_interval = max_poll_interval.as_millis();
            return format!("the member was not polled for {max_poll_interval} ms");
        }
        sleep_until(due).await;
    }
}

fn group_member(member: JoinGroupResponseMember) -> GroupMember {
    let JoinGroupResponseMember { member_id, group_instance_id: instance_id, metadata } = member;
    GroupMember { member_id, instance_id, metadata }
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(session: u64, rebalance: u64) -> MemberSettings {
        MemberSettings {
            group: "g".to_owned(),
            instance_id: None,
            session_timeout: Duration::from_secs(session),
            heartbeat_interval: Duration::from_secs(1),
            rebalance_timeout: Duration::from_secs(rebalance),
            refresh_interval: Duration::from_secs(1),
            join_timeout: Duration::from_secs(1),
        }
    }

    #[test]
    fn assignment_is_released_before_the_rebalance_timeout() {
        assert_eq!(time_to_release(&settings(10, 60)), Duration::from_secs(50));
        assert_eq!(time_to_release(&settings(45, 30)), Duration::from_secs(15));
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_do_not_renew_the_lease_past_the_release_deadline() {
        let span = Duration::from_secs(6);
        let begun = Instant::now();
        let usage = AssignmentUse::LettingGo(begun + Duration::from_secs(50));
        let lease = Lease::from(begun, span);
        for _ in 0..49 {
            tokio::time::advance(Duration::from_secs(1)).await;
            assert!(lease.renew(usage.lease_start(Instant::now(), span)));
        }
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!lease.renew(usage.lease_start(Instant::now(), span)));
        assert_eq!(AssignmentUse::On.lease_start(begun, span), begun);
    }
}
