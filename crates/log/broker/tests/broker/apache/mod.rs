//! Compares Highwater with Apache Kafka: both receive identical requests and must return the same
//! responses. All these tests share one Kafka node.

// suite: full processes=1

mod administration;
mod batches;
mod client;
mod clusters;
mod compacted;
mod differential;
mod exceptions;
mod groups;
mod in_transactions;
mod list_offsets;
mod names;
mod normalize;
mod normalize_groups;
mod normalize_transactions;
mod pair;
mod production;
mod random;
mod reading;
mod restarted;
mod second_members;
mod tools;
mod transactions;
mod world;
