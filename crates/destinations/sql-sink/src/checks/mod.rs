//! Checks a plan and a cut-over, for `highwater replicate`, `verify` and `cutover`.
//!
//! Each module uses only those that are listed after it:
//!
//! - `replication` has the steps of `highwater replicate`, in their order.
//! - `cutover` hands the target over to the applications, and prepares the way back.
//! - `verify` compares a target's rows, definitions and access with the source's.
//! - `plan` rejects an unsafe target, prepares its schema, and checks the finished copies.
//! - `privileges` compares and copies owners, grants and settings.
//! - `administration` finds out what the first user of a managed service may do.
//! - `stored` reads a sink's configuration and bookkeeping.

mod administration;
pub(crate) mod cutover;
pub(crate) mod plan;
mod privileges;
pub(crate) mod replication;
pub(crate) mod stored;
pub(crate) mod verify;
