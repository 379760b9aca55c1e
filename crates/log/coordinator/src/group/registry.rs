//! The registry of all groups. It runs each group's state machine, sends the resulting responses,
//! fires the timeouts and writes the group's state to `__consumer_offsets`.
//!
//! The request handlers are in `requests.rs`, `offsets/commits.rs` and `admin.rs`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_protocol::{ErrorCode, JoinGroupResponse, SyncGroupResponse};
use highwater_storage::Log;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::classic::member::Ticket;
use super::classic::{Effects, Group, GroupState, Purpose, Step, Store};
use super::counters;
use super::offsets::Offsets;
use super::record;
use super::settings::GroupSettings;
use crate::clock::{Clock, Now};
use crate::state_topic::StateTopic;
use crate::state_topic::writer::{NotWritten, Write, WriteQueue, Writer, write_queue};

/// Name of the topic that stores groups and their offsets.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";

/// All groups of a log, with the handlers for group requests.
#[derive(Debug)]
pub struct GroupRegistry {
    pub(crate) log: Log,
    pub(crate) topic: StateTopic,
    pub(crate) settings: GroupSettings,
    pub(crate) clock: Clock,
    pub(crate) write_queue: WriteQueue,
    pub(crate) state: Mutex<State>,
    /// Wakes the timer task when a group's deadline moves earlier.
    pub(crate) timer_wakeup: Notify,
}

/// The registry's mutable state.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) phase: Phase,
    pub(crate) slots: BTreeMap<String, Slot>,
    /// Maps a producer id to the groups for which its open transaction has committed offsets.
    pub(crate) open: HashMap<i64, BTreeSet<String>>,
    /// Total resource use of all groups.
    pub(crate) total: ResourceUsage,
    joins: HashMap<Ticket, oneshot::Sender<JoinGroupResponse>>,
    syncs: HashMap<Ticket, oneshot::Sender<SyncGroupResponse>>,
    next_ticket: Ticket,
    /// The next deadline of each group on the monotonic clock, earliest first.
    due: BTreeSet<(i64, String)>,
}

/// The loading status of the registry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Loading,
    Ready,
    /// Loading failed and is being retried.
    Unreadable,
}

/// The resource use of one group or of all groups.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResourceUsage {
    /// Approximate memory use in bytes.
    pub(crate) bytes: usize,
    pub(crate) members: usize,
    /// Number of committed offsets.
    pub(crate) offsets: usize,
}

impl ResourceUsage {
    /// Updates the total for all groups after one group's usage changed from `before` to `after`.
    fn replace(&mut self, before: Self, after: Self) {
        self.bytes = self.bytes - before.bytes + after.bytes;
        self.members = self.members - before.members + after.members;
        self.offsets = self.offsets - before.offsets + after.offsets;
    }
}

/// A group with its offsets.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) group: Group,
    pub(crate) offsets: Offsets,
    /// Whether the group has records in `__consumer_offsets`.
    ///
    /// A stored group without members or offsets stays in memory until the next periodic expiry
    /// check, as in Apache Kafka.
    pub(crate) is_stored: bool,
    /// The resource use that is currently counted for this group in [`State::total`].
    counted: ResourceUsage,
    /// The deadline under which the group is in the timer queue.
    due: Option<i64>,
}

impl Slot {
    pub(crate) fn new(group: Group) -> Self {
        Self {
            group,
            offsets: Offsets::default(),
            is_stored: false,
            counted: ResourceUsage::default(),
            due: None,
        }
    }

    fn usage(&self, group_id: &str) -> ResourceUsage {
        ResourceUsage {
            bytes: self.group.memory() + self.offsets.bytes() + group_id.len(),
            members: self.group.members.len(),
            offsets: self.offsets.len(),
        }
    }

    /// Returns true if the group can be dropped from memory without writing a tombstone.
    fn is_unused(&self) -> bool {
        self.group.is_unused() && self.offsets.is_empty() && !self.is_stored
    }
}

impl State {
    pub(super) fn check_ready(&self) -> Result<(), ErrorCode> {
        match self.phase {
            Phase::Ready => Ok(()),
            Phase::Loading => Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            Phase::Unreadable => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }

    /// Returns the entry that holds a group and its offsets. Creates an empty group if none exists.
    pub(crate) fn slot(&mut self, group_id: &str, now: Now) -> &mut Slot {
        if !self.slots.contains_key(group_id) {
            self.slots.insert(group_id.to_owned(), Slot::new(Group::new(now)));
        }
        #[expect(clippy::unwrap_used, reason = "it was put there above")]
        self.slots.get_mut(group_id).unwrap()
    }

    pub(super) fn join_ticket(&mut self, sender: oneshot::Sender<JoinGroupResponse>) -> Ticket {
        self.next_ticket += 1;
        self.joins.insert(self.next_ticket, sender);
        self.next_ticket
    }

    pub(super) fn sync_ticket(&mut self, sender: oneshot::Sender<SyncGroupResponse>) -> Ticket {
        self.next_ticket += 1;
        self.syncs.insert(self.next_ticket, sender);
        self.next_ticket
    }

    /// Updates the resource totals and the timer queue after a group has changed. Removes the group
    /// from memory if it is unused.
    ///
    /// Returns the group's next deadline if that is now earlier than the scheduled one.
    fn refresh_group(&mut self, group_id: &str) -> Option<i64> {
        let slot = self.slots.get_mut(group_id)?;
        let usage = slot.usage(group_id);
        self.total.replace(slot.counted, usage);
        slot.counted = usage;
        if slot.is_unused() {
            self.remove_group(group_id);
            return None;
        }

        let next = slot.group.next_deadline();
        // A later deadline is picked up when the earlier one fires.
        let sooner = next.filter(|next| slot.due.is_none_or(|due| *next < due))?;
        if let Some(due) = slot.due.replace(sooner) {
            self.due.remove(&(due, group_id.to_owned()));
        }
        self.due.insert((sooner, group_id.to_owned()));
        Some(sooner)
    }

    /// Removes a group from memory.
    pub(crate) fn remove_group(&mut self, group_id: &str) {
        let Some(slot) = self.slots.remove(group_id) else { return };
        self.total.replace(slot.counted, ResourceUsage::default());
        if let Some(due) = slot.due {
            self.due.remove(&(due, group_id.to_owned()));
        }
    }

    /// Removes the earliest deadline from the timer queue if it has passed, and returns the id of
    /// its group.
    fn take_due(&mut self, now: Now) -> Option<String> {
        let (tick, _) = self.due.first()?;
        if *tick > now.tick_ms {
            return None;
        }
        let (_, group_id) = self.due.pop_first()?;
        if let Some(slot) = self.slots.get_mut(&group_id) {
            slot.due = None;
        }
        Some(group_id)
    }
}

impl GroupRegistry {
    /// Creates a registry whose groups are not loaded yet. Also returns the writer for
    /// `__consumer_offsets`, which the caller must run as a task.
    pub(crate) fn new(log: Log, settings: GroupSettings, clock: Clock) -> (Arc<Self>, Writer) {
        let topic = StateTopic::new(log.clone(), CONSUMER_OFFSETS);
        let (write_queue, writer) = write_queue(topic.clone(), clock);
        let groups = Self {
            log,
            topic,
            settings,
            clock,
            write_queue,
            state: Mutex::default(),
            timer_wakeup: Notify::new(),
        };
        (Arc::new(groups), writer)
    }

    /// Returns the settings that apply to all groups.
    pub fn settings(&self) -> &GroupSettings {
        &self.settings
    }

    /// Returns the topic and partition that store group offsets, creating the topic if necessary.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// Fails if the log cannot provide the partition.
    pub fn offsets_partition(&self) -> Result<(&'static str, i32), crate::CoordinatorError> {
        self.topic.partition().map(|_| (CONSUMER_OFFSETS, 0))
    }

    /// Calls `run` on a group's state machine, then sends the resulting responses and queues the
    /// resulting writes. Returns `None` if the group does not exist.
    pub(crate) fn step<T>(
        self: &Arc<Self>,
        state: &mut State,
        group_id: &str,
        run: impl FnOnce(&mut Group, &mut Step<'_>) -> T,
    ) -> Option<T> {
        let slot = state.slots.get_mut(group_id)?;
        let settings = &self.settings;
        let now = self.clock.now();
        let mut step = Step { settings, now, effects: Effects::default() };
        let answer = run(&mut slot.group, &mut step);
        slot.is_stored |= !step.effects.stores.is_empty();
        self.apply_effects(state, group_id, step.effects);
        Some(answer)
    }

    fn apply_effects(self: &Arc<Self>, state: &mut State, group_id: &str, effects: Effects) {
        for (ticket, answer) in effects.joined {
            if let Some(waiting) = state.joins.remove(&ticket) {
                // The client may have closed its connection.
                let _ = waiting.send(answer);
            }
        }

        for (ticket, answer) in effects.synced {
            if let Some(waiting) = state.syncs.remove(&ticket) {
                let _ = waiting.send(answer);
            }
        }

        for store in effects.stores {
            self.store(group_id, store);
        }
        counters::rebalances(effects.generations);
        self.refresh_group(state, group_id);
    }

    /// Updates the totals, the timer and the metrics after a group has changed.
    pub(crate) fn refresh_group(&self, state: &mut State, group_id: &str) {
        if state.refresh_group(group_id).is_some() {
            self.timer_wakeup.notify_one();
        }
        counters::groups(state);
    }

    fn store(self: &Arc<Self>, group_id: &str, store: Store) {
        let Store { value, purpose } = store;
        let record = record::group_record(group_id, Some(&value));
        let groups = Arc::clone(self);
        let group_id = group_id.to_owned();
        let done =
            move |written: Result<i64, NotWritten>| groups.stored(&group_id, purpose, written);
        self.write_queue.submit(Write::Records(vec![record]), Box::new(done));
    }

    fn stored(
        self: &Arc<Self>,
        group_id: &str,
        purpose: Purpose,
        written: Result<i64, NotWritten>,
    ) {
        let stored = written.map(|_| ()).map_err(|error| error.kafka_code());
        let mut state = self.state.lock();
        self.step(&mut state, group_id, |group, step| {
            if group.state != GroupState::Dead {
                group.stored(purpose, stored, step);
            }
        });
    }

    /// Runs the timer loop that processes group timeouts. Never returns.
    pub(super) async fn run_timers(self: Arc<Self>) {
        loop {
            let next = self.handle_timeouts();
            let woken = self.timer_wakeup.notified();
            match next {
                Some(tick) => tokio::select! {
                    () = tokio::time::sleep_until(self.clock.instant(tick)) => {}
                    () = woken => {}
                },
                None => woken.await,
            }
        }
    }

    /// Handles the expired timeouts of all groups. Returns the next deadline, in milliseconds on
    /// the monotonic clock.
    fn handle_timeouts(self: &Arc<Self>) -> Option<i64> {
        let mut state = self.state.lock();
        if state.phase != Phase::Ready {
            return None;
        }
        while let Some(group_id) = state.take_due(self.clock.now()) {
            self.step(&mut state, &group_id, |group, step| group.handle_timeouts(step));
        }
        state.due.first().map(|(tick, _)| *tick)
    }
}
