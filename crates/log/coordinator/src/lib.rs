//! The group and transaction coordinators, which the broker calls.
//!
//! The `group` and `transaction` modules each make their decisions in a state machine. The state
//! machines do no I/O and receive the time as an argument.
//!
//! Each coordinator stores its state in a compacted topic (see `state_topic`), in Kafka's record
//! formats. It answers a client only after the change is on disk.

mod blocking;
mod clock;
mod coordinator;
mod error;
mod group;
mod pending;
mod state_topic;
mod tasks;
mod transaction;

pub use blocking::blocking;
pub(crate) use clock::Clock;
pub use clock::Now;
pub use coordinator::{Coordinator, CoordinatorConfig, describe_metrics};
pub use error::CoordinatorError;
pub use group::classic::member::Caller;
pub use group::coordinator::GroupCoordinator;
pub use group::offsets::commits::{StillOpen, TransactionalCommit};
pub use group::registry::{CONSUMER_OFFSETS, GroupRegistry, GroupRegistry as Groups};
pub use group::settings::GroupSettings;
pub use pending::{Pending, Pending as Waiting};
pub use state_topic::Transaction;
pub(crate) use state_topic::{StateEntry, StateRecord, StateTopic, Written};
pub use transaction::coordinator::{
    TRANSACTION_STATE, TransactionCoordinator, TransactionCoordinator as Transactions,
    TransactionsConfig,
};
pub use transaction::describe::TransactionFilter;
pub use transaction::metadata::{
    Producer, TransactionMetadata, TransactionResult, TransactionState,
};
