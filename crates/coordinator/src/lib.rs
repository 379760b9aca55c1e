//! The coordinators of groups and of transactions, behind the broker.
//!
//! What a coordinator decides, it decides in a plain state machine without I/O, to which time is passed
//! in. What must outlive a crash stands in a topic, in Kafka's own formats, and is on disk before
//! a client hears of it.

mod blocking;
mod clock;
mod coordinator;
mod counters;
mod error;
mod group;
mod pending;
mod state_topic;
mod tasks;
mod transaction;

pub use blocking::blocking;
pub(crate) use clock::Clock;
pub use clock::Now;
pub use coordinator::{Coordinator, CoordinatorConfig};
pub use counters::describe_metrics;
pub use error::CoordinatorError;
pub use group::classic::GroupState;
pub use group::classic::member::Caller;
pub use group::coordinator::GroupCoordinator;
pub use group::offsets::commits::{StillOpen, TransactionalCommit};
pub use group::registry::{CONSUMER_OFFSETS, Groups};
pub use group::settings::GroupSettings;
pub use pending::Waiting;
pub use state_topic::Transaction;
pub(crate) use state_topic::{StateEntry, StateRecord, StateTopic, Written};
pub use transaction::coordinator::{TRANSACTION_STATE, Transactions, TransactionsConfig};
pub use transaction::describe::TransactionFilter;
pub use transaction::metadata::{
    Producer, TransactionMetadata, TransactionResult, TransactionState,
};
