//! The operations on pipelines, for the command line, the REST routes and the console alike.
//!
//! An operation reaches the server through `highwater_control`'s `Server`, its user through
//! `Operator`, and its destination through `TargetKind`. So it names no database product, and its
//! tests need no server. A file whose first comment says "No I/O" holds only decisions.
//!
//! - [`source`]: plans, checks and starts a source connector.
//! - [`capture`], [`replicate`], [`verify`], [`cutover`]: the commands of those names.
//! - [`guided`]: checks and creates a new pipeline for a request.
//! - [`waiting`]: waits until a destination has caught up.
//! - `membership`: decides which connectors belong together.

pub mod capture;
pub mod cutover;
pub mod guided;
mod membership;
pub mod replicate;
pub mod source;
pub mod verify;
pub mod waiting;
