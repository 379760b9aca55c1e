//! Requests to the group and transaction coordinators.

mod groups;
mod transactions;
